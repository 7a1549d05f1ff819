//! Clients that still run when the sides change.

use anyhow::{Result, bail, ensure};
use common::client::Dialer;
use protocol::Response;
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use super::operations::{failed_over, join, leave};
use super::trip::{GO_HOME, LEAVE};
use super::{Case, Kafka, Side, Trip};
use crate::client::{Client, topic_name};
use crate::group_offset::GroupOffset;

const FETCH_BY_NAME: i16 = 12;

pub(super) fn cases() -> Vec<Case> {
    cases![
        a_group_member_here_stops_the_way_home_and_counts_no_more_when_it_has_left,
        an_idle_fetch_session_stops_the_way_home_unless_it_is_forced,
    ]
}

async fn a_group_member_here_stops_the_way_home_and_counts_no_more_when_it_has_left(
    kafka: Kafka,
) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.paris.write(topic, 0, "shared", 5).await?;
    trip.mirror().await?;
    let printed = trip.sites.kagami(LEAVE).await?;
    ensure!(printed.contains("take paris's addresses out of the clients' bootstrap lists"), "{printed}");
    let group = GroupOffset { group: trip.name("billing"), topic };
    let bystander = GroupOffset { group: trip.name("bystander"), topic: "another-topic" };
    group.commit(&trip.berlin, 3, -1).await?;
    trip.fail_back("").await?;
    let (member, _) = tokio::try_join!(join(&trip.berlin, group), join(&trip.berlin, bystander))?;
    for flags in ["--dry-run", ""] {
        let refusal = trip.refused(&format!("{GO_HOME} {flags}")).await?;
        let named = format!("group {} reads {topic}", group.group);
        ensure!(refusal.contains("consumers_run") && refusal.contains(&named), "{refusal}");
        ensure!(!refusal.contains(bystander.group), "{refusal}");
    }
    trip.berlin.write(topic, 0, "still-open", 1).await?;

    leave(&trip.berlin, group, member).await?;
    let printed = trip.sites.kagami(GO_HOME).await?;
    ensure!(printed.contains("Start the consumers at paris"), "{printed}");
    // Long before the end of mirror.groups.idle.ms.
    group.commit(&trip.paris, 5, -1).await?;
    group.becomes(&trip.berlin, 5).await?;
    trip.sites.kagami("status --cluster berlin --wait").await.map(drop)
}

/// Reads at the end of partition 0. Only the first request of the session names the topic.
async fn poll(side: &Side, topic: &str, dialer: Dialer) -> Result<()> {
    let wanted = FetchPartition::default()
        .with_fetch_offset(side.end(topic, 0).await?)
        .with_partition_max_bytes(1 << 20);
    let mut topics = vec![FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![wanted])];
    let (mut client, mut session_id) = (Client::with_dialer(&side.bootstrap, dialer), 0);
    for epoch in 0..i32::MAX {
        let request = FetchRequest::default()
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_session_id(session_id)
            .with_session_epoch(epoch)
            .with_topics(std::mem::take(&mut topics));
        match client.call_any(request.into(), FETCH_BY_NAME).await? {
            Response::Fetch(answer) if answer.error_code == 0 && answer.session_id != 0 => {
                session_id = answer.session_id;
            }
            other => bail!("{other:?}"),
        }
    }
    Ok(())
}

async fn an_idle_fetch_session_stops_the_way_home_unless_it_is_forced(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = failed_over(&trip, &[]).await?;
    let (dry_run, named) = (format!("{GO_HOME} --dry-run"), format!("client 'dashboard' fetches {topic}"));
    let application = || poll(&trip.berlin, topic, Dialer { software: "other", ..Dialer::new("dashboard") });
    // The session is older than the push.
    let refusal = tokio::select! {
        ended = application() => bail!("the consumer has ended: {ended:?}"),
        refusal = async { trip.fail_back("").await?; trip.refused(GO_HOME).await } => refusal?,
    };
    ensure!(refusal.contains("consumers_run") && refusal.contains(&named), "{refusal}");
    // The check outwaits a consumer that has just stopped.
    tokio::select! {
        ended = poll(&trip.berlin, topic, Dialer::new("own")) => bail!("our own reader has ended: {ended:?}"),
        told = trip.succeed(&dry_run) => told?,
    };
    let forced = format!("{GO_HOME} --force");
    let printed = tokio::select! {
        printed = trip.sites.kagami(&forced) => printed?,
        // The cut may end the session.
        () = async { let _ = application().await; std::future::pending().await } => bail!("it never ends"),
    };
    ensure!(printed.contains(&named) && printed.contains("skip or repeat"), "{printed}");
    trip.await_equal().await
}
