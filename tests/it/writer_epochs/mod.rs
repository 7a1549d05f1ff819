//! The cluster knows which side took over last, and holds raw requests to that.

use anyhow::{Context, Result, ensure};
use common::config::mirror::failback::TRUNCATION_ENABLE;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::sides::direction::Force;
use kagami_tests::client::{Client, text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::salvage;
use kagami_tests::sites::{BERLIN, salvage_directory};
use protocol::ErrorCode;
use protocol::mirror::add_topics_to_mirror::TopicState;
use protocol::mirror::{AddTopicsToMirrorRequest, LastMirroredOffsetsRequest, last_mirrored_offsets};
use protocol::outcome::first_error;

use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, MIRROR_RESOURCE, Side, Wanted, batch, slots, values_of};

const ORDERS: &str = "orders";
const BACK: &str = "back";

/// Has only the fields of KIP-1279.
fn addition(mirror: &str) -> AddTopicsToMirrorRequest {
    let topic =
        TopicState { topic_name: topic_name(ORDERS), mirror_name: Some(text(mirror)), ..Default::default() };
    AddTopicsToMirrorRequest { topics: vec![topic], ..Default::default() }
}

fn failback(mirror: &str, force: Force) -> AddTopicsToMirrorRequest {
    AddTopicsToMirrorRequest { delete_local_records: true, failback: force.code(), ..addition(mirror) }
}

/// `None`: accepted.
async fn refusal(side: &mut Side, request: AddTopicsToMirrorRequest) -> Result<Option<String>> {
    let answer = side.call(request.into(), |answer| first_error(answer).map_or(0, |error| error.0)).await?;
    Ok(first_error(&answer).map(|error| format!("{error:?}")))
}

async fn ensure_refused(side: &mut Side, request: AddTopicsToMirrorRequest, words: &str) -> Result<()> {
    let why = refusal(side, request).await?.context("the request was accepted")?;
    ensure!(why.contains(words), "{why}");
    Ok(())
}

async fn copy(side: &mut Side, mirror: &str, request: AddTopicsToMirrorRequest) -> Result<()> {
    assert_eq!(refusal(side, request).await?, None);
    side.await_partitions(mirror, ORDERS, 1, Wanted::State("MIRRORING")).await.map(drop)
}

async fn fail_over(side: &mut Side, mirror: &str) -> Result<()> {
    side.remove(mirror, ORDERS).await?;
    side.await_partitions(mirror, ORDERS, 1, Wanted::Writable).await?;
    side.write(ORDERS, 0, batch(&["production"])).await.map(drop)
}

/// Both sides have written since berlin took over. Paris has the mirror back.
async fn split(stage: &mut Stage) -> Result<()> {
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.paris.write(ORDERS, 0, batch(&["shared"])).await?;
    stage.caught_up(ORDERS, 0).await?;
    fail_over(&mut stage.berlin, DR).await?;
    stage.paris.write(ORDERS, 0, batch(&["left behind"])).await?;
    stage.paris.create_mirror(BACK, &stage.sites.far_address(BERLIN)).await
}

async fn consent(side: &mut Side, mirror: &str) -> Result<ErrorCode> {
    Ok(side.set_config(MIRROR_RESOURCE, mirror, TRUNCATION_ENABLE, "true").await?.0)
}

#[tokio::test]
async fn standing_consent_lets_a_plain_add_fail_back_but_never_in_the_wrong_direction() -> Result<()> {
    let mut stage = Stage::small().await?;
    split(&mut stage).await?;
    let Stage { paris, berlin, .. } = &mut stage;
    ensure_refused(paris, addition(BACK), "only in this cluster, and copying would delete").await?;
    assert_eq!([consent(paris, BACK).await?, consent(berlin, DR).await?], [ErrorCode::None; 2]);

    let mut of_older_command = AddTopicsToMirrorRequest { delete_local_records: true, ..addition(DR) };
    of_older_command.command.verb = text("failback");
    for request in
        [addition(DR), failback(DR, Force::No), failback(DR, Force::IfUnrecorded), of_older_command]
    {
        ensure_refused(berlin, request, ReasonCode::WrongDirection.text()).await?;
    }
    berlin.write(ORDERS, 0, batch(&["goes on"])).await?;

    copy(paris, BACK, addition(BACK)).await?;
    paris.await_end(ORDERS, 0, 3).await?;
    assert_eq!(values_of(&paris.consume(ORDERS, 0).await?)?, ["shared", "production", "goes on"]);
    let saved = salvage::batches(&salvage_directory(&paris.cluster, 1), ORDERS, 0)?;
    assert_eq!(values_of(&saved)?, ["left behind"]);
    Ok(())
}

#[tokio::test]
async fn an_add_with_only_the_consent_to_cut_is_refused_in_the_wrong_direction() -> Result<()> {
    let mut stage = Stage::small().await?;
    split(&mut stage).await?;
    let Stage { paris, berlin, .. } = &mut stage;
    let cutting = |mirror| AddTopicsToMirrorRequest { delete_local_records: true, ..addition(mirror) };
    for request in [cutting(DR), AddTopicsToMirrorRequest { recopy: true, ..cutting(DR) }] {
        ensure_refused(berlin, request, ReasonCode::WrongDirection.text()).await?;
    }
    berlin.write(ORDERS, 0, batch(&["goes on"])).await?;
    copy(paris, BACK, cutting(BACK)).await?;
    paris.await_end(ORDERS, 0, 3).await
}

#[tokio::test]
async fn the_copy_of_a_copy_follows_a_failover_and_then_succeeds_both_clusters() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1);
    let _room = slots::take(&[&spec(), &spec(), &spec()]).await?;
    let (mut paris, mut berlin, mut rome) =
        (Side::launch(spec())?, Side::launch(spec())?, Side::launch(spec())?);
    for side in [&mut paris, &mut berlin, &mut rome] {
        side.await_start().await?;
    }
    paris.client.create_topic(ORDERS, 1, 1, &[]).await?;
    for (source, side) in [paris.bootstrap(), berlin.bootstrap()].into_iter().zip([&mut berlin, &mut rome]) {
        side.create_mirror(DR, &source).await?;
        copy(side, DR, addition(DR)).await?;
    }
    fail_over(&mut berlin, DR).await?;
    rome.await_end(ORDERS, 0, 1).await?;
    let address = rome.bootstrap();
    eventually("rome follows the chain", LIMIT, || async {
        let topic = last_mirrored_offsets::TopicState { name: topic_name(ORDERS), ..Default::default() };
        let request = LastMirroredOffsetsRequest { topics: vec![topic], ..Default::default() };
        let answer = Client::new(&address).connection(&address).await?.ask(request).await?;
        let writers = answer
            .topics
            .iter()
            .flat_map(|topic| &topic.writer_epochs)
            .map(|epoch| epoch.cluster_id.as_str());
        let has_both = writers.eq([paris.cluster.cluster_id(), berlin.cluster.cluster_id()]);
        Ok(has_both.then_some(()))
    })
    .await?;

    fail_over(&mut rome, DR).await?;
    ensure_refused(&mut rome, failback(DR, Force::No), ReasonCode::WrongDirection.text()).await?;
    for side in [&mut paris, &mut berlin] {
        side.create_mirror(BACK, &address).await?;
        copy(side, BACK, failback(BACK, Force::No)).await?;
    }
    Ok(())
}
