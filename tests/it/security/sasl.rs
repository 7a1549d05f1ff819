//! Logins at real brokers and controllers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use common::security::sasl::Mechanism::{OAuthBearer, Plain, ScramSha256, ScramSha512};
use futures::future::try_join_all;
use kagami_tests::client::{text, topic_name};
use kagami_tests::eventually::eventually;
use kagami_tests::login::{
    Issuer, REFUSED, Talk, as_kafka, authenticate, bearer_message, claims, counted, handshake,
};
use kagami_tests::raw;
use kagami_tests::secured::{Protocol, Secured, SecuredSpec, password};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::*;
use protocol::{Request, encode_request};
use tokio::sync::OwnedSemaphorePermit;

use crate::support::{LIMIT, batch};

/// Also returns the SASL_PLAINTEXT address of broker 1.
async fn start(spec: SecuredSpec) -> Result<(OwnedSemaphorePermit, Secured, String)> {
    let (room, secured) = super::start(spec).await?;
    let address = secured.address(Protocol::SaslPlaintext, 1);
    Ok((room, secured, address))
}

/// In one write, without a wait for any answer.
async fn send_together(talk: &mut Talk, requests: &[(Request, i16)]) -> Result<()> {
    let mut bytes = Vec::new();
    for (request, version) in requests {
        bytes.extend(encode_request(request, *version, 1, None)?);
    }
    talk.raw.send(&bytes).await;
    Ok(())
}

#[tokio::test]
async fn case_15_case_16_case_17_case_18_case_19_the_conversation_is_that_of_kafka() -> Result<()> {
    let (_room, secured, address) = start(as_kafka::spec()).await?;
    tokio::try_join!(
        as_kafka::case_15_wrong_password(&address),
        as_kafka::case_16_other_mechanism(&address),
        as_kafka::case_17_requests_out_of_order(&address),
        as_kafka::case_18_api_versions_once(&address),
        as_kafka::case_19_bare_tokens(&address),
        as_kafka::no_delegation_tokens(&secured),
    )?;
    Ok(())
}

#[tokio::test]
async fn case_20_threat_acting_as_another_user_and_threat_replayed_scram() -> Result<()> {
    let (_room, _secured, address) = start(as_kafka::spec()).await?;
    tokio::try_join!(as_kafka::case_20_headers(&address), as_kafka::replayed_scram(&address)).map(drop)
}

#[tokio::test]
async fn threat_requests_pushed_past_the_login() -> Result<()> {
    let (_room, secured, address) = start(SecuredSpec::new(1, 1)).await?;
    for (topic, password) in [("stolen", "wrong"), ("made", "alice-secret")] {
        let new = CreatableTopic::default().with_name(topic_name(topic)).with_num_partitions(1);
        let creation = CreateTopicsRequest::default()
            .with_topics(vec![new.with_replication_factor(1)])
            .with_timeout_ms(20_000);
        let token = authenticate(format!("\0alice\0{password}").as_bytes());
        let mut talk = Talk::open(&address).await?;
        send_together(&mut talk, &[(handshake("PLAIN").into(), 1), (token.into(), 2), (creation.into(), 7)])
            .await?;
        talk.receive::<SaslHandshakeRequest>(1).await?;
        match talk.receive::<SaslAuthenticateRequest>(2).await?.error_code {
            REFUSED => talk.expect_close().await?,
            _ => ensure!(talk.receive::<CreateTopicsRequest>(7).await?.topics[0].error_code == 0),
        }
    }
    let mut client = secured.client(Protocol::Plaintext, "admin")?;
    client.await_leaders("made", 1).await?;
    ensure!(client.metadata(None).await?.topics.iter().all(|topic| topic.name != Some(topic_name("stolen"))));

    let tags = (128_u16..385).flat_map(|tag| [tag as u8 | 0x80, (tag >> 7) as u8, 0]);
    let with_257_tags: Vec<u8> = [2, b'a', 2, b'1', 0x81, 2].into_iter().chain(tags).collect();
    for bytes in [65_537_i32.to_be_bytes().to_vec(), raw::request(18, 3, 1, true, &with_257_tags)] {
        let mut talk = Talk::open(&address).await?;
        talk.raw.send(&bytes).await;
        talk.expect_close().await?;
    }
    let mut talk = Talk::after_handshake(&address, Plain).await?;
    talk.send(MetadataRequest::default().with_topics(Some(vec![Default::default(); 1000])), 12).await?;
    talk.expect_close().await?;
    let long_nonce = format!("n,,n=alice,r={}", "r".repeat(10_000));
    Talk::after_handshake(&address, ScramSha256).await?.expect_refusal(long_nonce.as_bytes()).await?;
    // The limit on the length ends with the login.
    let mut talk = Talk::logged_in(&address, Plain, "alice").await?;
    ensure!(talk.token(&vec![0; 100_000]).await?.error_code == 34);
    Ok(())
}

#[tokio::test]
async fn threat_strangers_hold_the_memory_for_requests() -> Result<()> {
    let spec = SecuredSpec::new(1, 1).with("queued.max.request.bytes", "2097152");
    let (_room, _secured, address) = start(spec.with("socket.request.max.bytes", "2097152")).await?;
    let mut strangers = Vec::new();
    // Together they announce more than the whole budget.
    for _ in 0..40 {
        let mut stranger = Talk::after_handshake(&address, Plain).await?;
        stranger.raw.send(&65_536_i32.to_be_bytes()).await;
        strangers.push(stranger);
    }
    Talk::logged_in(&address, Plain, "alice").await?.expect_service().await
}

struct Guess {
    /// Salt and iterations.
    stretch: String,
    refusal: SaslAuthenticateResponse,
    /// Until the challenge, and from there until the refusal.
    times: [Duration; 2],
}

async fn guess(address: &str, user: &str) -> Result<Guess> {
    let mut talk = Talk::after_handshake(address, ScramSha256).await?;
    let began = Instant::now();
    let challenge = talk.token(format!("n,,n={user},r=r").as_bytes()).await?.auth_bytes;
    let challenged = Instant::now();
    let (nonce, stretch) = std::str::from_utf8(&challenge)?.split_once(',').context("no challenge")?;
    let proof = format!("c=biws,{nonce},p={}", BASE64_STANDARD.encode([7; 32]));
    let refusal = talk.expect_refusal(proof.as_bytes()).await?;
    Ok(Guess { stretch: stretch.to_owned(), refusal, times: [challenged - began, challenged.elapsed()] })
}

#[tokio::test]
async fn case_22_threat_guessed_passwords_do_not_show_which_users_exist() -> Result<()> {
    let spec = as_kafka::spec().with("connection.failed.authentication.delay.ms", "20");
    let (_room, secured, address) = start(spec).await?;
    let mut guesses = Vec::new();
    // Both kinds are mixed, so that a loaded machine slows both.
    for _ in 0..40 {
        guesses.extend(
            try_join_all(["alice", "alica"].repeat(25).into_iter().map(|user| guess(&address, user))).await?,
        );
    }
    ensure!(guesses.iter().all(|guess| guess.refusal == guesses[0].refusal));
    ensure!(guesses.iter().all(|guess| guess.times[1] >= Duration::from_millis(20)));
    ensure!(guesses.windows(3).all(|three| three[0].stretch == three[2].stretch), "a name keeps its salt");
    for step in 0..2 {
        let [known, unknown] = [0, 1].map(|kind| {
            let mut times: Vec<_> =
                guesses.iter().skip(kind).step_by(2).map(|guess| guess.times[step]).collect();
            times.sort();
            times
        });
        ensure!((known[100]..known[900]).contains(&unknown[500]), "{:?} and {:?}", known[500], unknown[500]);
    }
    ensure!(counted(&secured.cluster, 1, r#"mechanism="SCRAM-SHA-256",result="refused""#).await? == 2000);
    Ok(())
}

#[tokio::test]
async fn case_24_case_25_a_login_ends_unless_the_same_user_renews_it() -> Result<()> {
    let (_room, secured, address) = start(as_kafka::spec()).await?;
    tokio::try_join!(as_kafka::case_24_no_renewal(&address), as_kafka::case_25_renewals(&address))?;
    for (part, count) in [("kagami_logins_expired_total", 1), ("\"renewed\"", 2), ("\"renewal_refused\"", 3)]
    {
        ensure!(counted(&secured.cluster, 1, part).await? == count, "{part}");
    }

    // A fetch that waits gets its answer before a renewal, even if the renewal fails.
    secured.client(Protocol::Plaintext, "admin")?.create_topic("t", 1, 1, &[]).await?;
    let topic =
        FetchTopic::default().with_topic(topic_name("t")).with_partitions(vec![FetchPartition::default()]);
    let fetch = FetchRequest::default().with_topics(vec![topic]).with_min_bytes(1).with_max_wait_ms(300);
    let mut talk = Talk::logged_in(&address, Plain, "alice").await?;
    let token = authenticate(b"\0alice\0wrong");
    send_together(&mut talk, &[(fetch.into(), 12), (handshake("PLAIN").into(), 1), (token.into(), 2)])
        .await?;
    ensure!(talk.receive::<FetchRequest>(12).await?.responses.len() == 1);
    ensure!(talk.receive::<SaslHandshakeRequest>(1).await?.error_code == 0);
    ensure!(talk.receive::<SaslAuthenticateRequest>(2).await?.error_code == REFUSED);
    talk.expect_close().await
}

async fn await_login(address: &str, user: &str, code: i16) -> Result<Talk> {
    eventually(&format!("{user} hears {code} from {address}"), LIMIT, || async move {
        let mut talk = Talk::open(address).await?;
        Ok((talk.log_in(ScramSha256, user, &password(user)).await?.error_code == code).then_some(talk))
    })
    .await
}

#[tokio::test]
async fn case_26_a_new_user_logs_in_at_every_broker_until_the_user_is_deleted() -> Result<()> {
    let (_room, secured, first) = start(SecuredSpec::new(1, 2)).await?;
    let (user, second) = ("a=b,\u{e9}", secured.address(Protocol::SaslPlaintext, 2));
    let without_key = guess(&first, "nobody").await?.stretch;
    let mut admin = Talk::logged_in(&first, Plain, "admin").await?;
    let change = AlterUserScramCredentialsRequest::default;
    ensure!(
        admin.ask(change().with_upsertions(vec![as_kafka::new_user(user)]), 0).await?.results[0].error_code
            == 0
    );
    let live = [await_login(&first, user, 0).await?, await_login(&second, user, 0).await?];
    ensure!(
        admin.ask(DescribeUserScramCredentialsRequest::default(), 0).await?.results[0].user == text(user)
    );
    ensure!(counted(&secured.cluster, 101, "kagami_scram_credentials ").await? == 1);
    let decoy = guess(&first, "nobody").await?.stretch;
    ensure!(decoy == guess(&second, "nobody").await?.stretch && decoy != without_key);

    ensure!(
        admin.ask(change().with_deletions(vec![as_kafka::deletion(user)]), 0).await?.results[0].error_code
            == 0
    );
    for (address, mut talk) in [first, second].into_iter().zip(live) {
        await_login(&address, user, REFUSED).await?;
        talk.expect_service().await?;
    }
    Ok(())
}

#[tokio::test]
async fn case_27_each_bad_change_of_a_user_has_its_error() -> Result<()> {
    let (_room, _secured, address) = start(as_kafka::spec()).await?;
    as_kafka::case_27_bad_changes(&address).await
}

#[tokio::test]
async fn case_28_the_first_users_come_from_storage_format_once() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    let entries =
        ["admin", "bob"].map(|user| format!("SCRAM-SHA-256=[name={user},password={}]", password(user)));
    std::fs::write(&file, format!("# people\n\n{}\n", entries.join("\n")))?;
    let mut spec = SecuredSpec::new(1, 2)
        .with_authorizer()
        .with_scram_user("SCRAM-SHA-512", "broker")
        .with("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512")
        .with("listener.name.controller.sasl.enabled.mechanisms", "SCRAM-SHA-256");
    spec.cluster.format_arguments.extend(["--add-scram-file".to_owned(), file.path().display().to_string()]);
    let (_room, mut secured, address) = start(spec).await?;
    let mut client = secured.client(Protocol::SaslSsl, "admin")?;
    client.create_topic("t", 1, 2, &[("min.insync.replicas", "2")]).await?;
    // The leader may hear of the topic later than the broker that has created the topic.
    eventually("the follower has the record", LIMIT, || async {
        let produced = client.another().produce("t", 0, batch(&["copied after a login by SCRAM"])).await?;
        Ok((produced.error_code == 0).then_some(()))
    })
    .await?;
    ensure!(
        Talk::open(&address).await?.log_in(ScramSha512, "admin", &password("admin")).await?.error_code
            == REFUSED
    );

    // The controller judges by the name of the login. After its restart, the deleted user is still absent (91).
    let controller = &secured.cluster.controller_address(101);
    let delete_bob = |user: &'static str| {
        eventually("an active controller answers", LIMIT, move || async move {
            let request =
                AlterUserScramCredentialsRequest::default().with_deletions(vec![as_kafka::deletion("bob")]);
            let response = Talk::logged_in(controller, ScramSha256, user).await?.ask(request, 0).await?;
            Ok(Some(response.results[0].error_code).filter(|code| [0, 31, 91].contains(code)))
        })
    };
    ensure!([delete_bob("bob").await?, delete_bob("admin").await?] == [31, 0]);
    secured.cluster.kill(101)?;
    secured.cluster.start_node(101)?;
    ensure!(delete_bob("admin").await? == 91);
    Ok(())
}

#[tokio::test]
async fn threat_tokens_of_other_services_or_with_forged_headers() -> Result<()> {
    let (issuer, successor) = (Issuer::new()?, Issuer::new()?);
    let (_room, _secured, address) = start(issuer.trusted_by(SecuredSpec::new(1, 1))).await?;
    as_kafka::bearer_tokens(&address, &issuer).await?;

    std::fs::rename(successor.key_set(), issuer.key_set())?;
    let old = issuer.token(&claims("alice"))?;
    eventually("the old key is gone", LIMIT, || async {
        as_kafka::refused_bearer(&address, &old).await.map(Some)
    })
    .await?;
    let mut talk = Talk::after_handshake(&address, OAuthBearer).await?;
    talk.token(&bearer_message("", &successor.token(&claims("alice"))?)).await?;
    talk.expect_service().await
}
