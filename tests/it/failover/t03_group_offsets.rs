//! The offsets of groups travel with a mirror: to the copy, through a failover, and back.

use anyhow::{Result, ensure};
use kagami_tests::client::{text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use protocol::ErrorCode;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId, JoinGroupRequest,
};
use serde_json::{Value, json};

use crate::support::{LIMIT, MIRROR, MIRROR_RESOURCE, Pair, Side, Wanted, batch, values};

const TOPIC: &str = "orders";
const READERS: GroupOffset<'_> = group("readers");

const fn group(group: &str) -> GroupOffset<'_> {
    GroupOffset { group, topic: TOPIC }
}

async fn set(side: &mut Side, mirror: &str, key: &str, value: &str) -> Result<()> {
    let (code, message) = side.set_config(MIRROR_RESOURCE, mirror, key, value).await?;
    ensure!(code == ErrorCode::None, "{key}: {message:?}");
    Ok(())
}

/// 80 records are copied. Gives the addresses of the source and of the copy too.
async fn mirrored(brokers_here: i32) -> Result<(Pair, String, String)> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, brokers_here)).await?;
    set(&mut pair.here, MIRROR, "mirror.groups.sync.interval.ms", "100").await?;
    set(&mut pair.here, MIRROR, "mirror.groups.exclude", "test-.*").await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    pair.source.write(TOPIC, 0, batch(&values("first", 80))).await?;
    pair.mirror(TOPIC, 1).await?;
    let (source, here) = (pair.source.bootstrap(), pair.here.bootstrap());
    Ok((pair, source, here))
}

/// Waits until `mirror describe --json` tells something of group offsets.
async fn await_told(side: &Side, is_met: impl Fn(&Value) -> bool) -> Result<()> {
    let server = side.bootstrap();
    eventually("mirror describe", LIMIT, || async {
        let told = side.kagami(&["mirror", "describe", "--json", "--bootstrap-server", &server]).await?;
        ensure!(is_met(&serde_json::from_str::<Value>(&told)?[0]["group_offsets"]), "{told}");
        Ok(Some(()))
    })
    .await
}

fn left_alone(told: &Value) -> Value {
    let groups = told["left_alone"].as_array().into_iter().flatten();
    groups.map(|left| json!([left["group"], left["cause"]])).collect()
}

/// Mirror case 32.
#[tokio::test]
async fn case_57_58_offsets_follow_a_failover_and_a_failback() -> Result<()> {
    let (mut pair, source, here) = mirrored(1).await?;
    let (local, excluded) = (group("local"), group("test-1"));
    local.commit(&here, 90, 0).await?;
    for group in [local, excluded, READERS] {
        group.commit(&source, 70, 0).await?;
    }
    READERS.becomes(&here, 70).await?;
    let expected = json!([["local", "in_use"], ["test-1", "excluded"]]);
    await_told(&pair.here, |told| left_alone(told) == expected && told["full_round_ended_ms_ago"].is_i64())
        .await?;
    assert_eq!((local.read(&here).await?, excluded.read(&here).await?), ((90, 0), (-1, -1)));

    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    assert_eq!(local.read(&here).await?, (80, -1), "the cut");
    local.commit(&here, 85, 1).await?;
    assert_eq!(local.read(&here).await?, (80, -1), "a late commit");
    // The source goes on for a while. The failback deletes these records.
    pair.source.write(TOPIC, 0, batch(&values("lost", 30))).await?;
    READERS.commit(&source, 110, 0).await?;
    excluded.commit(&source, 110, 0).await?;
    pair.here.write(TOPIC, 0, batch(&values("new", 40))).await?;
    assert_eq!(READERS.read(&here).await?, (70, -1));
    READERS.commit(&here, 95, -1).await?;
    pair.here.kill(1)?;
    pair.here.restart(1)?;
    assert_eq!(READERS.read(&here).await?, (95, -1), "the next coordinator does not apply the cut again");

    pair.here.await_end(TOPIC, 0, 120).await?;
    pair.source.create_mirror("back", &here).await?;
    pair.source.add("back", TOPIC).await?;
    excluded.becomes(&source, 80).await?;
    READERS.becomes(&source, 95).await
}

/// Mirror case 33.
#[tokio::test]
async fn the_offsets_of_a_stopped_topic_stay_while_the_group_goes_on_at_the_source() -> Result<()> {
    let (mut pair, source, here) = mirrored(1).await?;
    let witness = GroupOffset { group: READERS.group, topic: "payments" };
    pair.source.client.create_topic(witness.topic, 1, 1, &[]).await?;
    pair.source.write(witness.topic, 0, batch(&values("payment", 10))).await?;
    pair.mirror(witness.topic, 1).await?;
    READERS.commit(&source, 70, 0).await?;
    READERS.becomes(&here, 70).await?;

    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    READERS.commit(&source, 75, 0).await?;
    // The round that copies this later commit of the group could also have copied the commit before it.
    witness.commit(&source, 5, 0).await?;
    witness.becomes(&here, 5).await?;
    assert_eq!(READERS.read(&here).await?, (70, -1));
    Ok(())
}

/// Mirror case 31.
#[tokio::test]
async fn case_56_offsets_stay_within_the_copy_whichever_broker_is_killed() -> Result<()> {
    let (mut pair, source, here) = mirrored(3).await?;
    READERS.commit(&source, 100, 0).await?;
    READERS.becomes(&here, 80).await?;
    let cluster = &pair.here.cluster;
    let coordinates = |id: &i32| cluster.log(*id).contains("this broker coordinates the mirror");
    let coordinator =
        cluster.brokers().into_iter().find(coordinates).expect("a broker has copied the offset");
    pair.here.kill(coordinator)?;
    pair.source.write(TOPIC, 0, batch(&values("more", 40))).await?;
    READERS.becomes(&here, 100).await?;
    READERS.commit(&source, 20, 0).await?;
    READERS.becomes(&here, 20).await?;

    pair.source.kill(1)?;
    await_told(&pair.here, |told| told["obstacle"].is_string()).await?;
    assert_eq!(READERS.read(&here).await?, (20, -1), "a source that cannot be asked changes nothing");
    Ok(())
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn case_60_an_offset_waits_for_the_results_that_were_written_before_it() -> Result<()> {
    let (mut pair, source, here) = mirrored(1).await?;
    READERS.commit(&source, 10, 0).await?;
    READERS.becomes(&here, 10).await?;
    pair.source.client.create_topic("results", 1, 1, &[]).await?;
    pair.create_here("results", 1).await?;
    let preparing = pair.here.place("mirror.cut.send", "results", 0).await?;
    let faults = pair.here.faults(1);
    faults.hold(&preparing)?;
    pair.source.write("results", 0, batch(&values("result", 70))).await?;
    pair.here.add(MIRROR, "results").await?;
    faults.reached(&preparing).await?;

    READERS.commit(&source, 80, 0).await?;
    await_told(&pair.here, |told| told["obstacle"] == "newer offsets wait for the records of results-0")
        .await?;
    assert_eq!(READERS.read(&here).await?, (10, -1));
    faults.release(&preparing)?;
    READERS.becomes(&here, 80).await?;
    assert_eq!(pair.here.end("results", 0).await?, 70);
    Ok(())
}

#[tokio::test]
async fn case_60_an_offset_waits_for_a_new_topic_that_fits_a_pattern() -> Result<()> {
    let (mut pair, source, here) = mirrored(1).await?;
    READERS.commit(&source, 10, 0).await?;
    pair.source.client.create_topic("results-1", 1, 1, &[]).await?;
    set(&mut pair.here, MIRROR, "mirror.topics.include", "results-.*").await?;
    // The mirror has just looked for new topics, so the next rounds come before its next look.
    pair.here.client.await_leaders("results-1", 1).await?;
    pair.source.client.create_topic("results-2", 1, 1, &[]).await?;
    pair.source.write("results-2", 0, batch(&values("result", 70))).await?;
    READERS.commit(&source, 80, 0).await?;
    READERS.becomes(&here, 80).await?;
    pair.source.kill(1)?;
    pair.here.await_end("results-2", 0, 70).await
}

#[tokio::test]
async fn the_questions_of_the_mirror_do_not_keep_the_group_of_a_dead_member_in_use() -> Result<()> {
    let (_pair, source, here) = mirrored(1).await?;
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text(READERS.group)))
        .with_group_instance_id(Some(text("dead")))
        .with_session_timeout_ms(6_000)
        .with_rebalance_timeout_ms(6_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    READERS.ask(&here, join).await?;
    READERS.commit(&source, 30, 0).await?;
    READERS.becomes(&here, 30).await
}

/// Mirror case 34.
#[tokio::test]
async fn a_share_group_gets_its_start_offset_unless_its_id_has_another_type_here() -> Result<()> {
    let (pair, source, here) = mirrored(1).await?;
    let (workers, taken) = (group("workers"), group("taken"));
    taken.commit(&here, 5, 0).await?;
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(60);
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(TOPIC));
    let alter =
        AlterShareGroupOffsetsRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
    for group in [workers, taken] {
        group.ask(&source, alter.clone().with_group_id(GroupId(text(group.group)))).await?;
    }
    let expected = json!([["taken", "other_type"]]);
    await_told(&pair.here, |told| told["groups_copied"] == 1 && left_alone(told) == expected).await?;
    let all = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text(workers.group)));
    let describe = DescribeShareGroupOffsetsRequest::default().with_groups(vec![all.with_topics(None)]);
    assert_eq!(workers.ask(&here, describe).await?.groups[0].topics[0].partitions[0].start_offset, 60);
    assert_eq!(taken.read(&here).await?, (5, 0));
    Ok(())
}
