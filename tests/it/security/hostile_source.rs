//! What a mirror's source, or a mirror's owner, may try against the brokers that copy.

use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common::security::authority::{Authority, Holder};
use kagami_tests::client::{text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::secured::mirror::{SCRAM_512, SecuredMirror};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec, jaas};
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::messages::{
    ApiVersionsResponse, DescribeConfigsResponse, MetadataResponse, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use protocol::mirror::list_source_topics::ListSourceTopicsRequest;
use protocol::{ApiKey, ErrorCode, Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use uuid::Uuid;

use crate::support::{LIMIT, MIRROR, MIRROR_RESOURCE, Side, slots};

/// No text that a person reads may contain these bytes of a peer.
const PEER_TEXT: &str = "EVIL";
const SERVED: [(ApiKey, i16); 5] = [
    (ApiKey::ApiVersions, 3),
    (ApiKey::Metadata, 12),
    (ApiKey::DescribeConfigs, 4),
    (ApiKey::SaslHandshake, 1),
    (ApiKey::SaslAuthenticate, 2),
];

/// A source whose leader has the address of a cloud's metadata service, and which knows no password. The text is the
/// end of its SCRAM challenge. With an empty text it refuses the login.
#[derive(Clone, Default)]
struct Impostor(Arc<Mutex<String>>);

impl Impostor {
    async fn listen(self, listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(self.clone().serve(stream));
        }
    }

    async fn serve(self, mut stream: TcpStream) -> Result<()> {
        loop {
            let mut frame = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut frame).await?;
            let mut frame = Bytes::from(frame);
            let header = protocol::frame::decode_request_header(&mut frame)?;
            let (key, _) =
                SERVED.into_iter().find(|(key, _)| key.code() == header.api_key).context("another API")?;
            let answer = self.answer(protocol::decode_request(key, header.api_version, frame)?)?;
            let answer = protocol::encode_response_frame(&answer, header.api_version, header.correlation_id)?;
            stream.write_all(&[&(answer.len() as u32).to_be_bytes()[..], &answer[..]].concat()).await?;
        }
    }

    fn answer(&self, request: Request) -> Result<Response> {
        Ok(match request {
            Request::ApiVersions(_) => {
                let keys = SERVED
                    .map(|(key, max)| ApiVersion::default().with_api_key(key.code()).with_max_version(max));
                Response::ApiVersions(ApiVersionsResponse::default().with_api_keys(keys.to_vec()))
            }
            Request::Metadata(_) => {
                let leader = MetadataResponseBroker::default().with_host(text("fe80::1")).with_port(80);
                let topic = MetadataResponseTopic::default()
                    .with_name(Some(topic_name("orders")))
                    .with_topic_id(Uuid::from_bytes([7; 16]))
                    .with_partitions(vec![MetadataResponsePartition::default().with_leader_epoch(0)]);
                let cluster =
                    MetadataResponse::default().with_cluster_id(Some(text("MkU3OEVBNTcwNTJENDM2Qg")));
                Response::Metadata(cluster.with_brokers(vec![leader]).with_topics(vec![topic]))
            }
            Request::DescribeConfigs(_) => {
                let result = DescribeConfigsResult::default().with_resource_name(text("orders"));
                Response::DescribeConfigs(DescribeConfigsResponse::default().with_results(vec![result]))
            }
            Request::SaslHandshake(_) => Response::SaslHandshake(SaslHandshakeResponse::default()),
            Request::SaslAuthenticate(request) => {
                let challenge = self.0.lock().unwrap();
                let token = match std::str::from_utf8(&request.auth_bytes)?.strip_prefix("n,,n=alice,") {
                    Some(nonce) => format!("{nonce}more,{challenge}"),
                    None => format!("v={}AA==", PEER_TEXT.repeat(21)),
                };
                let code =
                    if challenge.is_empty() { ErrorCode::SaslAuthenticationFailed } else { ErrorCode::None };
                let answer = SaslAuthenticateResponse::default().with_error_message(Some(text(PEER_TEXT)));
                Response::SaslAuthenticate(answer.with_error_code(code.code()).with_auth_bytes(token.into()))
            }
            other => bail!("{}", other.key().name()),
        })
    }
}

async fn await_failure(here: &mut Side, words: &str) -> Result<()> {
    let says = |reason: &str| reason.contains(words) && !reason.contains(PEER_TEXT);
    here.await_described(MIRROR, words, |all| {
        all.iter().any(|one| one.state == "FAILED" && one.reason.as_deref().is_some_and(says))
    })
    .await
    .map(drop)
}

#[tokio::test]
async fn case_54_and_threat_a_hostile_source_only_fails_its_mirror() -> Result<()> {
    let spec = ClusterSpec::new(1, 1).with_master_key().with("mirror.failed.retry.initial.backoff.ms", "100");
    let mut here = Side::start(spec.with("mirror.failed.retry.max.backoff.ms", "100")).await?;
    let (source, listener) = (Impostor::default(), TcpListener::bind("127.0.0.1:0").await?);
    here.create_mirror(MIRROR, &listener.local_addr()?.to_string()).await?;
    tokio::spawn(source.clone().listen(listener));
    here.add(MIRROR, "orders").await?;
    await_failure(&mut here, ":80: the address is link-local").await?;

    let file = tempfile::NamedTempFile::new()?;
    let login = format!("sasl.mechanism={SCRAM_512}\nsasl.jaas.config={}", jaas(SCRAM_512, "alice", "word"));
    std::fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\n{login}"))?;
    let (server, path) = (here.bootstrap(), file.path().display().to_string());
    here.kagami(&[
        "mirror",
        "alter",
        "--bootstrap-server",
        &server,
        "--mirror",
        MIRROR,
        "--mirror-config",
        &path,
    ])
    .await?;
    // Neighbours differ in their words, so the reason of the row before cannot satisfy a row.
    for (challenge, words) in [
        ("", "refused the user name or the password"),
        ("s=EVIL,i=1", "iterations outside"),
        ("s=EVIL,i=4096", "signature is wrong"),
        ("s=EVIL,i=2147483648", "iterations outside"),
        (&*format!("s={},i=4096", PEER_TEXT.repeat(350_000)), "does not follow"),
    ] {
        *source.0.lock().unwrap() = challenge.to_owned();
        await_failure(&mut here, words).await?;
    }
    Ok(())
}

/// Creates a mirror, and gives what its owner reads about the source, without the address.
async fn told_of(here: &mut Side, address: &str, more: &[(&str, &str)]) -> Result<String> {
    let name = format!("m{}", Uuid::new_v4().simple());
    let created =
        here.try_create_mirror(Some(&name), &[&[("bootstrap.servers", address)][..], more].concat()).await?;
    ensure!(created.0 == ErrorCode::None, "{created:?}");
    let request =
        ListSourceTopicsRequest { mirror_name: text(&name), patterns: vec![text(".*")], groups: None };
    let server = here.bootstrap();
    eventually("the new mirror", LIMIT, || async {
        let answer = here.client.another().connection(&server).await?.ask(request.clone()).await?;
        let told = answer.error_message.unwrap_or_default().replace(address, "ADDRESS");
        Ok((answer.error_code != ErrorCode::UnknownMirror.code()).then_some(told))
    })
    .await
}

#[tokio::test]
async fn threat_a_mirror_is_no_scanner_of_the_brokers_network() -> Result<()> {
    let mut here =
        Side::start(ClusterSpec::new(1, 1).with("mirror.source.allowed.hosts", "127.0.0.0/8")).await?;
    let (silent, other) = (TcpListener::bind("127.0.0.1:0").await?, TcpListener::bind("127.0.0.1:0").await?);
    let open_ports = [silent.local_addr()?.to_string(), other.local_addr()?.to_string()];
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = other.accept().await {
            let _ = stream.write_all(PEER_TEXT.as_bytes()).await;
            let _ = stream.read_to_end(&mut Vec::new()).await;
        }
    });
    let closed = told_of(&mut here, "127.0.0.1:19", &[]).await?;
    assert!(closed.contains("cannot connect to ADDRESS"), "{closed}");
    for address in open_ports {
        assert_eq!(
            told_of(&mut here, &address, &[("socket.connection.setup.timeout.ms", "200")]).await?,
            closed
        );
    }
    for (address, words) in [("192.0.2.1:22", "does not list this host"), ("[fe80::1]:80", "link-local")] {
        let told = told_of(&mut here, address, &[]).await?;
        assert!(told.contains(words), "{told}");
    }
    Ok(())
}

/// The cluster is its own source. So a mirror that gets through TLS ends at the check of the cluster id.
#[tokio::test]
async fn threat_a_source_must_pass_chain_host_name_and_cluster_id() -> Result<()> {
    let spec = SecuredSpec::new(1, 1);
    let _room = slots::take(&[&spec.cluster]).await?;
    let mut secured = Secured::format(spec.with("listener.name.ssl.ssl.client.auth", "none"))?;
    secured.issue("server.pem", &Holder::server("other", &["other.example"]))?;
    secured.launch().await?;
    let (mut here, access) = (Side::of(secured.cluster), secured.access);
    let foreign = Authority::create("foreign", 1)?;
    for (authority, host_check, words) in [
        (&foreign, "", "authentication failed: TLS with ADDRESS"),
        (&access.authority, "https", "authentication failed: TLS with ADDRESS"),
        (&access.authority, "", "source is this cluster"),
    ] {
        let settings = [
            ("security.protocol", "SSL"),
            ("ssl.truststore.certificates", authority.certificate()),
            ("ssl.endpoint.identification.algorithm", host_check),
        ];
        let told = told_of(&mut here, &access.bootstrap(Protocol::Ssl), &settings).await?;
        assert!(told.contains(words), "{told}");
    }
    Ok(())
}

#[tokio::test]
async fn case_53_and_threat_a_stored_secret_cannot_be_led_to_another_machine() -> Result<()> {
    let spec = SecuredSpec::new(1, 1);
    let _room = slots::take(&[&spec.cluster]).await?;
    let Secured { cluster, access } = Secured::start(spec).await?;
    let (mut here, foreign) = (Side::of(cluster), Authority::create("foreign", 1)?);
    for (name, protocol, secret) in
        [("a", Protocol::SaslSsl, "sasl.jaas.config"), ("b", Protocol::Ssl, "ssl.keystore.key")]
    {
        let mirror = SecuredMirror { source: &access, here: &access, name };
        mirror.create_at("127.0.0.1:1", protocol, SCRAM_512).await?;
        for (key, value) in [
            ("bootstrap.servers", "thief.example:9092"),
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("ssl.truststore.certificates", foreign.certificate()),
            ("ssl.endpoint.identification.algorithm", ""),
        ] {
            let (code, message) = here.set_config(MIRROR_RESOURCE, name, key, value).await?;
            assert_eq!(code, ErrorCode::InvalidRequest, "{key}");
            assert!(message.unwrap_or_default().contains(&format!("give {secret} again")), "{key}");
        }
        // Without a truststore every public CA would count.
        let deletion = ["mirror", "alter", "--mirror", name, "--config", "ssl.truststore.certificates="];
        assert!(access.kagami("admin", &deletion).await?.errors.contains(secret));
        assert_eq!(
            here.set_config(MIRROR_RESOURCE, name, "request.timeout.ms", "9000").await?.0,
            ErrorCode::None
        );

        let mut moved = access.scram_settings(protocol, SCRAM_512, "alice")?;
        moved.insert("bootstrap.servers".to_owned(), "127.0.0.1:2".to_owned());
        // The command reads stores and sends their content.
        moved.retain(|key, _| !key.starts_with("ssl.keystore"));
        moved.insert("ssl.keystore.location".to_owned(), access.path("alice.pem").display().to_string());
        mirror.alter(&moved).await?;
    }
    Ok(())
}
