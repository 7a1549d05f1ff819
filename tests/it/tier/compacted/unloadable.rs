//! A rebuilt standby has a damaged chain in one partition.

use kagami_tests::client::topic_name;
use kagami_tests::site_loss::{self, next_point};
use kagami_tests::sites::{BERLIN, Sites};
use protocol::ErrorCode;
use protocol::messages::DeleteRecordsRequest;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::outcome::first_error;

use super::losses::{LOAD, advised_offset, inner_object};
use super::*;
use crate::tier::forgotten::{await_status, follow_advice};

const READER: GroupOffset<'_> = GroupOffset { group: "reader", topic: TABLE };
const CAME_BACK_EMPTY: &str = "table-0 came back empty";

#[derive(PartialEq)]
enum FoundBy {
    Command,
    Leader,
}

/// Partition 0 of `TABLE` is damaged, and partition 1 has one record. Also gives the keys and the lost owner.
async fn rebuilt_standby(s3: &S3, found_by: FoundBy) -> Result<(Stage, Table, String)> {
    let standby = backing_up(spec(s3, 1)).with("remote.log.restore.interval.ms", "500");
    let (mut stage, mut journal) = (Stage::start(ClusterSpec::new(1, 1), standby).await?, Journal::default());
    let Stage { sites, paris, berlin } = &mut stage;
    paris.client.create_topic(TABLE, 2, 1, &[COMPACT]).await?;
    journal.fill(paris, 30).await?;
    READER.commit(&paris.bootstrap(), 20, -1).await?;
    berlin.create_mirror(DR, &sites.far_address(PARIS)).await?;
    berlin.add(DR, TABLE).await?;
    berlin.await_end(TABLE, 0, 30).await?;
    READER.becomes(&berlin.bootstrap(), 20).await?;
    await_saved(berlin).await?;
    let damaged = inner_object(s3)?;
    paris.write(TABLE, 1, keyed(&[("sound", Some("old"))])).await?;
    await_point(berlin, TABLE, |point| point["topic"]["offsets"] == 31).await?;
    let point = next_point(sites, BERLIN).await?;
    [1, 101].into_iter().try_for_each(|node| berlin.cluster.kill(node))?;

    berlin.faults(1).hold(LOAD)?;
    if found_by == FoundBy::Command {
        s3.flip_bit(&damaged, 100)?;
    }
    site_loss::rebuild(sites, &mut berlin.cluster, &point.flags()).await?;
    if found_by == FoundBy::Leader {
        s3.flip_bit(&damaged, 100)?;
    }
    berlin.faults(1).release(LOAD)?;
    berlin.client = berlin.client.another();
    berlin.await_end(TABLE, 1, 1).await?;
    Ok((stage, journal.below(i64::MAX), point.owner))
}

/// Returns the error code. A copy begins at 0 again, so its low watermark is not the offset.
async fn delete_below(side: &mut Side, offset: i64) -> Result<Option<i16>> {
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(TABLE))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    Ok(first_error(&side.client.call_any(request.into(), 2).await?).map(|(code, _)| code))
}

async fn await_end_of_warning(sites: &Sites) -> Result<()> {
    let status = sites.run_until("status --cluster berlin -o json", |told| {
        told.output.contains("findings") && !told.output.contains(CAME_BACK_EMPTY)
    });
    status.await.map(drop)
}

#[tokio::test]
async fn the_other_partitions_resume_and_the_damaged_one_is_copied_again_after_the_advice() -> Result<()> {
    let s3 = S3::start()?;
    let (mut stage, table, _) = Box::pin(rebuilt_standby(&s3, FoundBy::Leader)).await?;
    let Stage { sites, paris, berlin } = &mut stage;
    paris.write(TABLE, 1, keyed(&[("sound", Some("new"))])).await?;
    sites.run_until("mirror resume --cluster berlin", |told| told.code == 0).await?;
    berlin.await_end(TABLE, 1, 2).await?;

    let end = advised_offset(berlin, TABLE).await?;
    assert_eq!(delete_below(berlin, end - 1).await?, Some(ErrorCode::OffsetOutOfRange.code()));
    assert_eq!(delete_below(berlin, end).await?, None);
    berlin.await_end(TABLE, 0, end).await?;
    assert_eq!(table_of(berlin, TABLE).await?, table);
    READER.becomes(&berlin.bootstrap(), 20).await?;
    await_end_of_warning(sites).await?;
    sites.run_until("status --cluster berlin", |told| told.code == 0).await.map(drop)
}

#[tokio::test]
async fn the_other_partitions_fail_over_and_the_damaged_one_follows_empty_after_the_advice() -> Result<()> {
    let s3 = S3::start()?;
    let (mut stage, ..) = Box::pin(rebuilt_standby(&s3, FoundBy::Leader)).await?;
    let Stage { sites, paris, berlin } = &mut stage;
    paris.kill(1)?;
    let failover = sites.spawn("mirror failover --cluster berlin --all -o json")?;
    eventually("a write to the sound partition", LIMIT, || async {
        let produced = berlin.client.another().produce(TABLE, 1, keyed(&[("sound", Some("new"))])).await?;
        Ok((produced.error_code == 0).then_some(()))
    })
    .await?;

    let end = advised_offset(berlin, TABLE).await?;
    assert_eq!(delete_below(berlin, end).await?, None);
    let told: Value = serde_json::from_str(&failover.finish().await?.success("the failover")?)?;
    ensure!(told["report"]["records"].get("complete_up_to") == Some(&Value::Null), "{told}");
    assert_eq!(berlin.write(TABLE, 0, keyed(&[("first", Some("new"))])).await?, 0);
    assert_eq!(table_of(berlin, TABLE).await?.len(), 1);
    assert_eq!(READER.read(&berlin.bootstrap()).await?.0, 0, "the group must not skip the new records");
    await_status(berlin, CAME_BACK_EMPTY).await.map(drop)
}

#[tokio::test]
async fn a_chain_that_the_rebuild_has_left_out_is_named_until_its_loss_is_accepted() -> Result<()> {
    let s3 = S3::start()?;
    let (stage, _, owner) = Box::pin(rebuilt_standby(&s3, FoundBy::Command)).await?;
    let status = await_status(&stage.berlin, CAME_BACK_EMPTY).await?;
    s3.age(&format!("/{owner}/"), Duration::from_secs(3_700));
    let adoption = || async { follow_advice(&stage.berlin, &status, "--accept-loss").await.map(Some) };
    eventually("the adoption", LIMIT, adoption).await?;
    await_end_of_warning(&stage.sites).await
}
