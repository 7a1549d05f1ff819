//! Where each choice begins, and that it stays there.

use std::fs;

use kagami_tests::group_offset::GroupOffset;
use kagami_tests::idle_groups;
use kagami_tests::transactional::{Producer, Version, read_committed};
use protocol::ErrorCode;
use protocol::messages::CreatePartitionsRequest;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;

use super::*;
use crate::failover::t02_documented::words;
use crate::recovery::DR;
use crate::support::{MIRROR_RESOURCE, TOPIC_RESOURCE, batch, slots, values};

#[tokio::test]
async fn latest_skips_only_what_the_source_had_and_does_not_compact() -> Result<()> {
    let (mut stage, history) = (Stage::small().await?, History::new());
    history.write(&mut stage.paris, TOPIC, &[]).await?;
    history.write(&mut stage.paris, "prices", &[("cleanup.policy", "compact")]).await?;
    let group = GroupOffset { group: "shop", topic: TOPIC };
    group.commit(&stage.paris.bootstrap(), 3, -1).await?;
    stage.sites.kagami(&format!("{CREATE} --topic '.*' --config mirror.start.offset=latest")).await?;
    holds(&stage.berlin, TOPIC, 0, 12..12).await?;
    holds(&stage.berlin, "prices", 0, 0..12).await?;
    group.becomes(&stage.berlin.bootstrap(), 12).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 11")).await?;
    let named = format!("below the start of the copy make 1 group ({})", group.group);
    is_ready(&stage, "berlin", ReasonCode::GroupOffsetsDiffer, Some(&named)).await?;

    // No node remembers more than its files tell, and none sees the new partitions while they are empty.
    stage.berlin.kill(1)?;
    stage.berlin.kill(101)?;
    history.write(&mut stage.paris, "later", &[]).await?;
    let grown =
        CreatePartitionsTopic::default().with_name(topic_name(TOPIC)).with_count(2).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![grown]).with_timeout_ms(10_000);
    stage.paris.call(Request::CreatePartitions(request), |_| 0).await?;
    stage.paris.client.await_leaders(TOPIC, 2).await?;
    for partition in [0, 1] {
        stage.paris.write(TOPIC, partition, batch(&["a", "b"])).await?;
    }
    stage.berlin.restart(101)?;
    stage.berlin.restart(1)?;
    holds(&stage.berlin, TOPIC, 0, 12..14).await?;
    holds(&stage.berlin, TOPIC, 1, 0..2).await?;
    holds(&stage.berlin, "later", 0, 0..12).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 11")).await?;
    assert_eq!(verified(&stage, "berlin", TOPIC).await?, (2, 12));

    stage.paris.set_config(TOPIC_RESOURCE, TOPIC, "cleanup.policy", "compact,delete").await?;
    holds(&stage.berlin, TOPIC, 0, 0..14).await
}

#[tokio::test]
async fn an_exempt_topic_begins_at_its_first_record_also_if_the_key_comes_later() -> Result<()> {
    let (mut stage, history) = (Stage::small().await?, History::new());
    for topic in [TOPIC, "schema-history.shop"] {
        history.write(&mut stage.paris, topic, &[]).await?;
    }
    let exempt = "--config 'mirror.start.exempt.topics=schema-history.*'";
    stage
        .sites
        .kagami(&format!("{CREATE} --topic '.*' --config mirror.start.offset=latest {exempt}"))
        .await?;
    holds(&stage.berlin, "schema-history.shop", 0, 0..12).await?;
    holds(&stage.berlin, TOPIC, 0, 12..12).await?;

    let alter = "mirror alter --cluster berlin --mirror dr --config";
    let refused = stage.sites.run(&format!("{alter} 'mirror.start.exempt.topics=('")).await?;
    ensure!(refused.code != 0 && refused.errors.contains("regular expressions"), "{refused:?}");
    stage.sites.kagami(&format!("{alter} mirror.start.exempt.topics={TOPIC}")).await?;
    holds(&stage.berlin, TOPIC, 0, 0..12).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, None).await?;
    holds(&stage.berlin, "schema-history.shop", 0, 0..12).await
}

#[tokio::test]
async fn a_time_in_a_batch_outlives_leaders_and_holes_and_moves_only_back() -> Result<()> {
    let berlin =
        ClusterSpec::new(1, 2).with("default.replication.factor", "2").with("min.insync.replicas", "1");
    let (mut stage, history) = (Stage::start(ClusterSpec::new(1, 1), berlin).await?, History::new());
    history.write(&mut stage.paris, TOPIC, &[]).await?;
    let time = history.time_of(6);
    stage.sites.kagami(&format!("{CREATE} --topic {TOPIC} --config mirror.start.offset={time}")).await?;
    holds(&stage.berlin, TOPIC, 0, 6..12).await?;
    stage.berlin.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    let (first, second) = (stage.berlin.leader(TOPIC, 0).await?, stage.berlin.follower(TOPIC, 0).await?);
    stage.berlin.stop(first)?;
    stage.berlin.await_led_by(TOPIC, 0, second).await?;
    stage.berlin.restart(first)?;
    stage.berlin.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 5")).await?;
    assert_eq!(verified(&stage, "berlin", TOPIC).await?, (6, 6));

    stage.sites.kagami(&format!("{ALTER}=latest")).await?;
    stage.paris.write(TOPIC, 0, batch(&["a"])).await?;
    holds(&stage.berlin, TOPIC, 0, 6..13).await?;
    stage.sites.kagami(&format!("{ALTER}={}", history.time_of(2))).await?;
    holds(&stage.berlin, TOPIC, 0, 2..13).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 1")).await?;
    stage.sites.kagami(&format!("{ALTER}=")).await?;
    holds(&stage.berlin, TOPIC, 0, 0..13).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, None).await
}

#[tokio::test]
async fn an_earlier_start_point_is_not_ready_at_once_and_gives_idle_groups_their_offsets_back() -> Result<()>
{
    let mut stage = Stage::small().await?;
    idle_groups::fill(&mut stage.paris.client, 1_000, 1).await?;
    stage.sites.kagami(&format!("{CREATE} --topic {TOPIC} --config mirror.start.offset=latest")).await?;
    let here = stage.berlin.client.another();
    idle_groups::await_rounds(&here, |told| told.raised_to_log_start == 1_000).await?;
    idle_groups::await_quiet(&here).await?;

    stage.berlin.set_config(MIRROR_RESOURCE, DR, "mirror.start.offset", "earliest").await?;
    let (code, status) = stage.sites.json("status --cluster berlin").await?;
    ensure!(code != 0 || log_start(&stage.berlin, TOPIC, 0).await? == 0, "{status}");
    idle_groups::await_rounds(&here, |told| told.raised_to_log_start == 0).await?;
    idle_groups::FIRST.becomes(here, 1).await
}

#[tokio::test]
async fn a_hole_behind_the_start_point_is_filled_and_nothing_before_it() -> Result<()> {
    let berlin = ClusterSpec::new(1, 1).with("log.roll.ms", "3600000");
    let (mut stage, history) = (Stage::start(ClusterSpec::new(1, 1), berlin).await?, History::new());
    history.write(&mut stage.paris, TOPIC, &[]).await?;
    let time = history.time_of(6);
    stage.sites.kagami(&format!("{CREATE} --topic {TOPIC} --config mirror.start.offset={time}")).await?;
    stage.paris.write(TOPIC, 0, batch(&["in a new segment"])).await?;
    holds(&stage.berlin, TOPIC, 0, 6..13).await?;
    let whole = stage.berlin.replica(1, TOPIC, 0)?;
    stage.berlin.stop(1)?;
    let first_segment = stage.berlin.cluster.data_directory(1).join(format!("{TOPIC}-0/{:020}.log", 4));
    ensure!(fs::metadata(&first_segment)?.len() > 0);
    fs::write(first_segment, [])?;
    stage.berlin.restart(1)?;
    let is_whole = || async { Ok((stage.berlin.replica(1, TOPIC, 0)? == whole).then_some(())) };
    eventually("the hole is filled", LIMIT, is_whole).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 5")).await?;
    assert_eq!(verified(&stage, "berlin", TOPIC).await?, (7, 6));
    Ok(())
}

#[tokio::test]
async fn a_time_behind_the_last_record_begins_before_an_open_transaction() -> Result<()> {
    let (mut stage, history) = (Stage::small().await?, History::new());
    history.write(&mut stage.paris, TOPIC, &[]).await?;
    let mut producer = Producer::start(&stage.paris.bootstrap(), "shop", Version::Two, 60_000).await?;
    producer.send(TOPIC, 0, &values("open", 2)).await?;
    let file = "[dr]\nsource = 'paris'\ntopics = ['orders']\nconfig = { 'mirror.start.offset' = '2999-01-01T00:00:00Z' }";
    fs::write(stage.sites.directory().join("mirrors.toml"), file)?;
    stage.sites.kagami("mirror apply --cluster berlin -f mirrors.toml").await?;
    holds(&stage.berlin, TOPIC, 0, 12..12).await?;
    producer.end(true).await?;
    holds(&stage.berlin, TOPIC, 0, 12..15).await?;
    assert_eq!(read_committed(&mut stage.berlin.client, TOPIC, 0, 12).await?.values.len(), 2);
    Ok(())
}

#[tokio::test]
async fn create_counts_the_disk_from_the_start_point_and_refuses_a_bad_time() -> Result<()> {
    let (mut stage, history) = (Stage::small().await?, History::new());
    history.write(&mut stage.paris, TOPIC, &[]).await?;
    // Both are the time of offset 9.
    let east = history.time_of(11).replace('Z', "+02:00");
    let west = history.time_of(8).replace('Z', ".000-01:00").to_lowercase();
    for (value, size, left_out) in [("earliest", "12", None), (&east, "3", Some(9)), (&west, "3", Some(9))] {
        let line = format!("{CREATE} --topic {TOPIC} --config mirror.start.offset={value} --dry-run");
        let said = words(&stage.sites.kagami(&line).await?);
        ensure!(
            said.contains(&format!("disk ok {size}")) || said.contains(&format!("disk warn {size}")),
            "{said}"
        );
        let warned =
            said.split_once("leaves out: ").and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
        assert_eq!(warned, left_out, "{said}");
    }
    stage.sites.kagami(CREATE).await?;
    let bad = [
        "",
        "7",
        "Latest",
        "2026-01-31",
        "2026-01-31T00:00:00",
        "2026-02-30T00:00:00Z",
        "1969-12-31T00:00:00Z",
    ];
    for value in bad.into_iter().chain(["2026-01-31T00:00:00+24:00", "2026-01-31T00:00:00+00:00Z", "äääääää"])
    {
        let (code, why) = stage.berlin.set_config(MIRROR_RESOURCE, DR, "mirror.start.offset", value).await?;
        ensure!(code == ErrorCode::InvalidConfig, "{value}: {code:?} {why:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_end_of_a_chain_warns_of_the_start_point_and_follows_it_back() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1);
    let _room = slots::take(&[&spec(), &spec(), &spec()]).await?;
    let (mut paris, mut berlin, mut rome) =
        (Side::launch(spec())?, Side::launch(spec())?, Side::launch(spec())?);
    paris.await_start().await?;
    History::new().write(&mut paris, TOPIC, &[]).await?;
    let middle = berlin.bootstrap();
    for (side, source, start) in
        [(&mut berlin, &paris.bootstrap(), "latest"), (&mut rome, &middle, "earliest")]
    {
        side.await_start().await?;
        side.create_mirror(DR, source).await?;
        side.set_config(MIRROR_RESOURCE, DR, "mirror.start.offset", start).await?;
        side.add(DR, TOPIC).await?;
        holds(side, TOPIC, 0, 12..12).await?;
    }
    eventually("rome warns", LIMIT, || async {
        let status = rome.kagami(&["status", "--bootstrap-server", &rome.bootstrap()]).await?;
        Ok(status.contains(ReasonCode::StartPoint.text()).then_some(()))
    })
    .await?;
    berlin.set_config(MIRROR_RESOURCE, DR, "mirror.start.offset", "earliest").await?;
    holds(&rome, TOPIC, 0, 0..12).await
}
