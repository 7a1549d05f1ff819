//! Control characters in names and in error texts reach no terminal and no page.

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use kagami_tests::client::text;
use kagami_tests::cluster::{ClusterSpec, binary};
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::process::{self, Outcome};
use kagami_tests::sites::{BERLIN, Sites};
use kagami_tests::transactional::{Producer, Version};
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::metadata_response::MetadataResponseBroker;
use protocol::messages::{ApiVersionsResponse, DescribeAclsResponse, MetadataResponse};
use protocol::{ApiKey, ErrorCode, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use super::Stage;
use super::console::{Visitor, between};
use crate::support::{LIMIT, batch, values};

/// Reverses its line, and clears the screen.
const NAME: &str = "pay\u{202e}lla\u{1b}[2J";
const SHOWN: &str = r"pay\u202ella";

fn is_harmless(text: &str) -> bool {
    !text.contains(['\u{202e}', '\u{1b}'])
}

/// The text shows the name, and steers nothing.
fn check(Outcome { output, errors, .. }: &Outcome) -> Result<()> {
    let said = format!("{output}{errors}");
    ensure!(is_harmless(&said) && said.contains(SHOWN), "{said:?}");
    Ok(())
}

#[tokio::test]
async fn control_characters_in_names_reach_no_terminal_and_no_page() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000");
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let berlin = spec().with("authorizer.class.name", authorizer).with("super.users", "User:ANONYMOUS");
    let mut stage = Stage::start(spec(), berlin).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("order", 10))).await?;
    let group = GroupOffset { group: NAME, topic: "orders" };
    group.commit(&stage.paris.bootstrap(), 4, -1).await?;
    group.becomes(&stage.berlin.bootstrap(), 4).await?;

    // A group id, in a table and in JSON.
    check(&stage.sites.run_until("group list --cluster berlin", |told| told.code == 0).await?)?;
    let told = stage.sites.run_until("group list --cluster berlin -o json", |told| told.code == 0).await?;
    check(&told)?;
    let rows: serde_json::Value = serde_json::from_str(&told.output)?;
    ensure!(rows[0].as_object().is_some_and(|row| row.values().any(|value| value == NAME)), "{rows:?}");

    // A principal, and a word that the parser does not know.
    let principal = "--principal 'User:pay\u{202e}lla'";
    stage
        .sites
        .kagami(&format!("acl add --cluster berlin {principal} --operation read --topic other"))
        .await?;
    check(&stage.sites.run_until("acl list --cluster berlin", |told| told.output.contains("other")).await?)?;
    let unknown = stage.sites.run("mirror 'pay\u{202e}lla'").await?;
    ensure!(unknown.code == 2, "{unknown:?}");
    check(&unknown)?;

    // The console shows the group, with a command that a shell can run.
    let visitor = Visitor::of(&stage, "").await?;
    let page = visitor.await_page("/groups", SHOWN).await?;
    ensure!(is_harmless(&page), "{page:?}");
    let link = between(&page, r#"class="wraps"><a href=""#, "\"")?.replace("&amp;", "&");
    let page = visitor.await_page(&link, "group describe").await?;
    ensure!(is_harmless(&page), "{page:?}");
    let offered = between(&page, "<code>kagami ", "</code>")?;
    let mut bash = Command::new("bash");
    bash.arg("-c").arg(format!("'{}' {offered}", binary("kagami")?.display()));
    bash.env("KAGAMI_CLUSTERS", stage.sites.cluster_files(BERLIN));
    let described = process::run("bash", bash, LIMIT).await?;
    ensure!(described.code == 0 && described.output.contains("orders"), "{offered}: {described:?}");
    check(&described)?;

    // The transactional id of a transaction that holds the group offsets back.
    let mut producer = Producer::start(&stage.paris.bootstrap(), NAME, Version::Two, 600_000).await?;
    producer.send("orders", 0, &values("open", 3)).await?;
    group.commit(&stage.paris.bootstrap(), 13, -1).await?;
    let names_it = |told: &Outcome| told.output.contains("pay");
    let status = stage.sites.run_until("status --cluster berlin", names_it).await?;
    ensure!(is_harmless(&status.output) && status.output.contains("transactional id"), "{status:?}");
    let page = visitor.await_page("/", "pay").await?;
    ensure!(is_harmless(&page) && page.contains("transactional id"), "{page:?}");
    Ok(())
}

/// A broker that refuses to list its ACLs, with `NAME` as the reason.
async fn refuse(mut stream: TcpStream) -> Result<()> {
    let served = [(ApiKey::ApiVersions, 3), (ApiKey::Metadata, 12), (ApiKey::DescribeAcls, 3)];
    let port = stream.local_addr()?.port();
    loop {
        let mut frame = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut frame).await?;
        let header = protocol::frame::decode_request_header(&mut Bytes::from(frame))?;
        let answer = match served.into_iter().find(|(key, _)| key.code() == header.api_key) {
            Some((ApiKey::ApiVersions, _)) => {
                let keys = served
                    .map(|(key, max)| ApiVersion::default().with_api_key(key.code()).with_max_version(max));
                Response::ApiVersions(ApiVersionsResponse::default().with_api_keys(keys.to_vec()))
            }
            Some((ApiKey::Metadata, _)) => {
                let own =
                    MetadataResponseBroker::default().with_host(text("127.0.0.1")).with_port(port.into());
                Response::Metadata(MetadataResponse::default().with_brokers(vec![own]))
            }
            Some(_) => {
                let refusal =
                    DescribeAclsResponse::default().with_error_code(ErrorCode::InvalidRequest.code());
                Response::DescribeAcls(refusal.with_error_message(Some(text(NAME))))
            }
            None => bail!("API {}", header.api_key),
        };
        let answer = protocol::encode_response_frame(&answer, header.api_version, header.correlation_id)?;
        stream.write_all(&[&(answer.len() as u32).to_be_bytes()[..], &answer[..]].concat()).await?;
    }
}

#[tokio::test]
async fn control_characters_in_the_error_text_of_another_cluster_reach_no_terminal() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let list = format!("acl list --bootstrap-server {}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(refuse(stream));
        }
    });
    let sites = Sites::without_clusters()?;
    check(&sites.run(&list).await?)?;
    let told = sites.run(&format!("{list} -o json")).await?;
    check(&told)?;
    let result: serde_json::Value = serde_json::from_str(&told.output)?;
    ensure!(result["error"].as_str().is_some_and(|error| error.contains(NAME)), "{result:?}");
    Ok(())
}
