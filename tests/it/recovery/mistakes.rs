//! Right commands at the wrong moment, and files in the wrong place.

use anyhow::{Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::salvage;
use kagami_tests::transactional::{Producer, Version};

use super::status::run_next_commands;
use super::{DR, Stage};
use crate::support::{LIMIT, MIRROR_RESOURCE, Wanted, batch, values, values_of};

const UNDO: &str = "mirror failover --cluster berlin --undo --yes";

async fn says(stage: &Stage, line: &str, code: i32, words: &str) -> Result<()> {
    let told = stage.sites.run(line).await?;
    ensure!(
        told.code == code && (told.output.contains(words) || told.errors.contains(words)),
        "{line}: {told:?}"
    );
    Ok(())
}

#[tokio::test]
async fn no_command_mistakes_a_drill_for_a_real_failover() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("drilled", 1), ("moved", 1)]).await?;
    stage.paris.write("drilled", 0, batch(&values("shared", 10))).await?;
    let group = GroupOffset { group: "billing", topic: "drilled" };
    group.commit(stage.paris.client.another(), 4, -1).await?;
    group.becomes(stage.berlin.client.another(), 4).await?;
    stage.caught_up("drilled", 0).await?;
    stage.sites.kagami("mirror failover --cluster berlin --topic moved").await?;
    stage.berlin.write("moved", 0, batch(&["production"])).await?;

    let mut drill = stage.sites.spawn("mirror drill --cluster berlin --for 1h --yes")?;
    drill.await_text("test now").await?;
    drill.signal("KILL")?;
    group.commit(stage.berlin.client.another(), 10, -1).await?;
    for flags in ["", "--topic drilled"] {
        let failback = format!("mirror failback --cluster paris --from berlin --yes {flags}");
        says(&stage, &failback, 1, "only in a drill").await?;
    }
    says(&stage, "mirror failover --cluster berlin --topic moved --dry-run", 0, "(1 topic) goes on").await?;
    says(&stage, "mirror failover --cluster berlin --all --dry-run", 0, "becomes a real failover").await?;
    stage.sites.kagami(UNDO).await?;
    says(&stage, UNDO, 1, "before the drill: moved").await?;
    assert_eq!(stage.berlin.write("moved", 0, batch(&["production"])).await?, 1);

    // The source's offset returns. Then a consumer of the test commits once more.
    group.becomes(stage.berlin.client.another(), 4).await?;
    group.commit(stage.berlin.client.another(), 10, -1).await?;
    group.becomes(stage.berlin.client.another(), 4).await?;

    // A reader that begins after the undo keeps its offset.
    let reader = GroupOffset { group: "reports", ..group };
    reader.commit(stage.berlin.client.another(), 10, -1).await?;
    reader.commit(stage.paris.client.another(), 4, -1).await?;
    let preview = "mirror failover --cluster berlin --all --dry-run";
    stage
        .sites
        .run_until(preview, |told| told.output.contains("own offsets") && told.output.contains("reports"))
        .await?;
    Ok(())
}

#[tokio::test]
async fn an_undo_cuts_an_open_transaction_only_after_every_broker_has_confirmed_the_undo() -> Result<()> {
    let berlin = ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "120000");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), berlin).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    let mut producer = Producer::start(stage.berlin.client.another(), "till", Version::Two, 600_000).await?;
    producer.send("orders", 0, &["open".to_owned()]).await?;
    let (faults, place) = (stage.berlin.cluster.faults(1), "broker.heartbeat");
    faults.hold(place)?;
    faults.reached(place).await?;
    let undo = stage.sites.spawn(UNDO)?;
    let describe = "mirror describe --cluster berlin";
    stage.sites.run_until(describe, |told| told.output.contains("the cut waits until broker 1")).await?;
    faults.release(place)?;
    undo.finish().await?.success("the undo")?;
    ensure!(producer.end(true).await.is_err(), "the undo has cut the record");
    Ok(())
}

#[tokio::test]
async fn a_failover_takes_the_topic_that_a_pattern_brings_at_the_last_moment() -> Result<()> {
    let spec = ClusterSpec::new(1, 1).with("mirror.metadata.refresh.interval.ms", "100");
    let mut stage = Stage::start(spec.clone(), spec).await?;
    stage.mirror(&[]).await?;
    stage.berlin.set_config(MIRROR_RESOURCE, DR, "mirror.topics.include", ".*").await?;
    stage.paris.client.create_topic("early", 1, 1, &[]).await?;
    stage.berlin.await_partitions(DR, "early", 1, Wanted::State("MIRRORING")).await?;
    let (faults, place) = (stage.sites.faults(), "failover.request");
    faults.hold(place)?;
    let failover = stage.sites.spawn("mirror failover --cluster berlin --all")?;
    faults.reached(place).await?;
    stage.paris.client.create_topic("late", 1, 1, &[]).await?;
    stage.berlin.await_partitions(DR, "late", 1, Wanted::State("MIRRORING")).await?;
    faults.release(place)?;
    let page = failover.finish().await?.success("the failover")?;
    ensure!(page.contains("2 of 2 partitions writable"), "{page}");
    stage.berlin.write("late", 0, batch(&["ours"])).await.map(drop)
}

#[tokio::test]
async fn no_flag_makes_a_cluster_its_own_source() -> Result<()> {
    let stage = Stage::small().await?;
    std::fs::write(
        stage.sites.directory().join("mirrors.toml"),
        "[dr]\nsource = 'berlin'\ntopics = ['orders']",
    )?;
    let (create, apply) = ("create --mirror dr --source berlin", "apply -f mirrors.toml");
    for (verb, flag) in [(create, ""), (create, " --force"), (apply, ""), (apply, " --force")] {
        let line = format!("mirror {verb} --cluster berlin{flag}");
        let told = stage.sites.run(&line).await?;
        ensure!(told.code == 1 && told.errors.contains("cannot copy from itself"), "{told:?}");
        ensure!(!told.errors.contains("--force"), "{told:?}");
    }
    Ok(())
}

#[tokio::test]
async fn status_names_a_topic_that_a_pattern_skips_until_it_is_excluded() -> Result<()> {
    let mut stage = Stage::small().await?;
    for side in [&mut stage.paris, &mut stage.berlin] {
        side.client.create_topic("orders", 1, 1, &[]).await?;
    }
    let (sites, status) = (&stage.sites, "status --cluster berlin");
    sites.kagami("mirror create --cluster berlin --mirror dr --source paris --force").await?;
    sites.kagami("mirror alter --cluster berlin --mirror dr --config 'mirror.topics.include=o.*'").await?;
    let why = "orders: another topic has its name here";
    sites.run_until(status, |told| told.code == 1 && told.output.contains(why)).await?;
    sites.kagami("mirror alter --cluster berlin --mirror dr --config mirror.topics.exclude=orders").await?;
    sites.run_until(status, |told| told.code == 0).await.map(drop)
}

#[tokio::test]
async fn status_tells_of_stopped_patterns_and_of_a_failover_that_is_stuck() -> Result<()> {
    let mut stage = Stage::small().await?;
    let create = "mirror create --cluster berlin --mirror dr --source paris --topic 'o.*' --force";
    let (failover, status) = ("mirror failover --cluster berlin --all", "status --cluster berlin");
    stage.sites.kagami(create).await?;
    let tells_stop =
        |page: &str| page.contains("nothing to fail over") && page.contains("from now on are not copied");
    stage.sites.run_until(&format!("{failover} --dry-run"), |told| tells_stop(&told.output)).await?;
    let page = stage.sites.kagami(failover).await?;
    ensure!(tells_stop(&page) && !page.contains("Clients"), "{page}");
    let stopped =
        stage.sites.run_until(status, |told| told.code == 1 && told.output.contains("NEW TOPICS")).await?;
    ensure!(stopped.output.contains(ReasonCode::PatternsStopped.row().problem), "{stopped:?}");
    ensure!(stopped.output.contains("If the source is gone"), "{stopped:?}");
    let page = stage.sites.kagami(create).await?;
    ensure!(page.contains("stopped the patterns") && !page.contains("add each new topic"), "{page}");
    // Case 6. The lines change the mirror, and `create` advises the same lines. So they run only once.
    let advised = page.lines().filter_map(|line| line.strip_prefix("  kagami ")?.split(" #").next());
    assert_eq!(advised.filter(|command| stopped.output.contains(command.trim())).count(), 2, "{page}");
    run_next_commands(&stage.sites, &stopped.output).await?;
    stage.paris.client.create_topic("orders", 1, 1, &[]).await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;

    let (faults, place) = (stage.berlin.cluster.faults(1), "mirror.state.write");
    faults.hold(place)?;
    says(&stage, "mirror failover --cluster berlin --all --yes --timeout 2", 3, "from now on are not copied")
        .await?;
    stage.sites.run_until(status, |told| told.code == 1 && told.output.contains("orders-0 STOPPING")).await?;
    faults.release(place)?;
    stage
        .sites
        .run_until(status, |told| told.output.contains("Writable in this cluster: nothing is copied"))
        .await
        .map(drop)
}

#[tokio::test]
async fn a_released_log_is_flushed_and_never_holds_a_salvage_file() -> Result<()> {
    let spec = ClusterSpec::new(1, 1).with("replica.high.watermark.checkpoint.interval.ms", "100");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), spec).await?;
    let data = stage.berlin.cluster.data_directory(1);
    stage.berlin.stop(1)?;
    stage.berlin.cluster.set_properties(1, &[("mirror.salvage.dir", &*data.to_string_lossy())])?;
    stage.berlin.restart(1)?;
    stage.berlin.await_start().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("shared", 10))).await?;
    stage.caught_up("orders", 0).await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    eventually("the recovery point", LIMIT, || async {
        let points = std::fs::read_to_string(data.join("recovery-point-offset-checkpoint"))?;
        Ok(points.contains("orders 0 10").then_some(()))
    })
    .await?;
    stage.berlin.write("orders", 0, batch(&["test"])).await?;
    stage.sites.kagami(UNDO).await?;
    assert_eq!(values_of(&salvage::batches(&data.join("salvage"), "orders", 0)?)?, ["test"]);
    Ok(())
}

#[tokio::test]
async fn a_drill_does_not_pass_while_a_group_is_left_ahead() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("read", 1), ("unread", 1)]).await?;
    for topic in ["read", "unread"] {
        stage.paris.write(topic, 0, batch(&values("shared", 10))).await?;
        stage.caught_up(topic, 0).await?;
    }
    let group = GroupOffset { group: "billing", topic: "read" };
    group.commit(stage.paris.client.another(), 4, -1).await?;
    group.becomes(stage.berlin.client.another(), 4).await?;
    for (topic, code, words) in [("read", 0, "1 group copied again"), ("unread", 1, "NOT COPIED: 1 group")] {
        let mut drill = stage.sites.spawn("mirror drill --cluster berlin --for 1h --yes")?;
        drill.await_text("test now").await?;
        GroupOffset { topic, ..group }.commit(stage.berlin.client.another(), 10, -1).await?;
        drill.signal("INT")?;
        let told = drill.finish().await?;
        ensure!(told.code == code && told.output.contains(words), "{told:?}");
        assert_eq!(told.output.contains("NOT PASSED"), code != 0);
        assert_eq!(group.read(stage.berlin.client.another()).await?, (4, -1));
    }
    Ok(())
}
