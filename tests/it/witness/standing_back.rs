//! Paris sends its clients away while berlin may have taken over.

use anyhow::{Context, Result, ensure};
use common::client::Dialer;
use kagami_tests::bootstrap_listeners::{addresses, await_closed_at, await_open_at};
use kagami_tests::client::{Client, error_name, text, topic_name};
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::proxy::Link;
use kagami_tests::sites::BERLIN;
use kagami_tests::witness::await_armed;
use protocol::ErrorCode::{NotCoordinator, NotLeaderOrFollower, RebootstrapRequired};
use protocol::Request;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use protocol::messages::{GroupId, MetadataRequest, OffsetCommitRequest, TxnOffsetCommitRequest};
use protocol::outcome::first_error;

use super::fixture::{ORDERS, armed};
use crate::support::{LIMIT, batch};
use crate::synchronous::{consumed, done};

const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: ORDERS };
const NOT_MIRRORED: &str = "logs";
/// The test's client gives up sooner than the leader would.
const LONG_WAIT_MS: i32 = 600_000;

fn application(address: &str) -> Client {
    Client::with_dialer(address, Dialer { software: "apache-kafka-java", ..Dialer::new("billing") })
}

/// Asks the client's own address, as with old metadata.
async fn produce(client: &Client, topic: &str, acks: i16) -> Result<i16> {
    let mut other = client.another();
    other.assume_leader(topic, 0, &client.bootstrap());
    Ok(other.produce_with(topic, 0, batch(&["late"]), acks, LONG_WAIT_MS).await?.error_code)
}

async fn error_of(client: &Client, request: impl Into<Request>, version: i16) -> Result<i16> {
    let answer = client.another().call_at(&client.bootstrap(), request.into(), version).await?;
    Ok(first_error(&answer).map_or(0, |(code, _)| code))
}

async fn ensure_no_write(client: &Client) -> Result<()> {
    let group_id = GroupId(text(BILLING.group));
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(ORDERS));
    let topics = vec![topic.with_partitions(vec![Default::default()])];
    let plain = OffsetCommitRequest::default().with_group_id(group_id.clone()).with_topics(topics.clone());
    let in_transaction =
        TxnOffsetCommitRequest { transactional_id: text("teller"), group_id, topics, ..Default::default() };
    let codes = [
        produce(client, ORDERS, 1).await?,
        error_of(client, plain, 7).await?,
        error_of(client, in_transaction, 3).await?,
    ];
    let expected = [NotLeaderOrFollower, NotCoordinator, NotCoordinator].map(|error| error.code());
    ensure!(codes == expected, "{:?}", codes.map(error_name));
    Ok(())
}

#[tokio::test]
async fn a_source_that_hears_nobody_stands_back_until_its_standby_returns() -> Result<()> {
    let (mut stage, witness) = armed().await?;
    stage.paris.client.create_topic(NOT_MIRRORED, 1, 1, &[]).await?;
    BILLING.commit(stage.paris.client.another(), 0, -1).await?;
    await_open_at(&stage.paris.cluster, None).await?;
    let told = application(&addresses(&stage.paris.cluster)[0]).metadata(Some(ORDERS)).await?;
    let broker = told.brokers.first().context("the bootstrap listener names no broker")?;
    let guided = application(&format!("{}:{}", broker.host.as_str(), broker.port));
    let (direct, own) = (application(&stage.paris.bootstrap()), Client::new(&stage.paris.bootstrap()));

    await_armed(&stage.sites, BERLIN).await?;
    witness.links.set_both(Link::Silent);
    stage.sites.set_link(Link::Silent);
    let code = produce(&guided, ORDERS, -1).await?;
    ensure!(code == NotLeaderOrFollower.code(), "a producer that waits gets {}", error_name(code));
    await_closed_at(&stage.paris.cluster).await?;
    for client in [&guided, &direct, &own] {
        ensure_no_write(client).await?;
    }
    for client in [&guided, &direct] {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(ORDERS)));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        ensure!(error_of(client, request, 13).await? == RebootstrapRequired.code());
    }
    ensure!(produce(&direct, NOT_MIRRORED, 1).await? == 0, "a topic outside the mirror is refused");

    // The timeout does not begin anew with a restart.
    stage.paris.stop(1)?;
    stage.paris.restart(1)?;
    eventually("the broker leads again", LIMIT, || async {
        Ok((produce(&direct, NOT_MIRRORED, 1).await? == 0).then_some(()))
    })
    .await?;
    ensure_no_write(&own).await?;

    stage.sites.set_link(Link::Open);
    await_open_at(&stage.paris.cluster, Some(&stage.berlin.cluster)).await?;
    stage.paris.write(ORDERS, 0, batch(&["again"])).await.map(drop)
}

#[tokio::test]
async fn a_source_without_its_quorum_leaves_the_term_to_the_standby_and_stands_back() -> Result<()> {
    let (mut stage, _witness) = armed().await?;
    stage.paris.write(ORDERS, 0, batch(&["before"])).await?;
    await_open_at(&stage.paris.cluster, None).await?;
    await_armed(&stage.sites, BERLIN).await?;
    stage.paris.kill(101)?;
    stage.sites.set_link(Link::Silent);
    await_open_at(&stage.berlin.cluster, Some(&stage.paris.cluster)).await?;
    ensure_no_write(&Client::new(&stage.paris.bootstrap())).await?;

    stage.berlin.write(ORDERS, 0, batch(&["after"])).await?;
    stage.paris.restart(101)?;
    stage.sites.set_link(Link::Open);
    stage.paris.active_controller().await?;
    done(&stage, "mirror failback --cluster paris --from berlin --yes").await?;
    done(&stage, "mirror switchover --cluster paris --from berlin --max-pause 80s").await?;
    await_open_at(&stage.paris.cluster, Some(&stage.berlin.cluster)).await?;
    stage.paris.write(ORDERS, 0, batch(&["home"])).await?;
    let records = consumed(&mut stage.paris, ORDERS, 0).await?;
    ensure!(records == ["before", "after", "home"], "{records:?}");
    Ok(())
}
