//! Drills, pauses, standing patterns and the history.

use anyhow::{Context, Result, ensure};
use common::security::acl::{Acl, Operation, Pattern, Resource};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::proxy::Link;
use kagami_tests::secured::Secured;
use kagami_tests::sites::{BERLIN, PARIS, Running};
use kagami_tests::{acls, json_schema};
use protocol::ErrorCode;
use serde_json::Value;

use super::status::run_next_commands;
use super::{DR, Stage};
use crate::mirror::await_config;
use crate::support::{LIMIT, MIRROR_RESOURCE, Side, TOPIC_RESOURCE, Wanted, batch, records_of, values};

const ORDERS: &str = "orders";
const INCLUDE: &str = "mirror.topics.include";
const MIRRORING: Wanted = Wanted::State("MIRRORING");

async fn copied() -> Result<Stage> {
    copied_with_refresh_at_paris("100").await
}

async fn copied_with_refresh_at_paris(interval_ms: &str) -> Result<Stage> {
    copied_between(spec(1, interval_ms), spec(1, "100")).await
}

fn spec(controllers: i32, refresh_interval_ms: &str) -> ClusterSpec {
    ClusterSpec::new(controllers, 1).with("mirror.metadata.refresh.interval.ms", refresh_interval_ms)
}

/// Berlin has copied ten records of `orders`.
async fn copied_between(paris: ClusterSpec, berlin: ClusterSpec) -> Result<Stage> {
    let mut stage = Stage::start(paris, berlin).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.paris.write(ORDERS, 0, batch(&values("shared", 10))).await?;
    stage.caught_up(ORDERS, 0).await?;
    Ok(stage)
}

/// Runs a verb for the mirror `dr` at berlin, and checks exit code and schema.
async fn mirror(stage: &Stage, code: i32, line: &str) -> Result<Value> {
    let (found, told) = stage.sites.json(&format!("mirror {line} --cluster berlin --mirror dr")).await?;
    ensure!(found == code, "{line}: exit code {found}: {told}");
    json_schema::check(&format!("mirror {}", line.split(' ').next().unwrap_or(line)), &told);
    Ok(told)
}

/// Waits until the history, as `verb:result` words, is this.
async fn history(stage: &Stage, wanted: &str) -> Result<Vec<Value>> {
    eventually("the history", LIMIT, || async {
        let entries = mirror(stage, 0, "history").await?.as_array().context("no list")?.clone();
        let words: Vec<String> =
            entries.iter().map(|of| format!("{}:{}", of["verb"], of["result"])).collect();
        let found = words.join(" ").replace('"', "");
        ensure!(found == wanted, "{found}");
        Ok(Some(entries))
    })
    .await
}

/// Returns the page.
async fn status_warns(stage: &Stage, word: &str) -> Result<String> {
    let told = stage
        .sites
        .run_until("status --cluster berlin", |told| told.code == 1 && told.output.contains(word))
        .await?;
    Ok(told.output)
}

/// Begins or joins a drill of an hour, and writes three records.
async fn long_drill(stage: &mut Stage) -> Result<Running> {
    let mut drill = stage.sites.spawn("mirror drill --cluster berlin --for 1h --yes")?;
    drill.await_text("test now").await?;
    stage.berlin.write(ORDERS, 0, batch(&values("test", 3))).await?;
    Ok(drill)
}

#[tokio::test]
async fn cases_26_27_29_drills_end_in_three_ways_and_the_history_survives_a_restart() -> Result<()> {
    // A busy machine must not start an election in the middle of a drill.
    let quorum = spec(3, "100").with("quorum.election.timeout.ms", "1500");
    let mut stage = copied_between(spec(1, "100"), quorum).await?;
    for (code, line) in [
        (2, "--for 1s"),
        (2, "--for 0s --yes"),
        (2, "--for 15 --yes"),
        (2, "--for 9999999years --yes"),
        (2, "--for 1s --yes --topic '('"),
        (1, "--for 1s --yes --topic other"),
        (1, "--for 1s --yes --mirror other"),
        (1, "--for 1s --yes --report no/such/folder"),
    ] {
        let told = stage.sites.run(&format!("mirror drill --cluster berlin {line}")).await?;
        ensure!(told.code == code, "{line}: {} {}", told.code, told.errors);
    }
    let preview = stage.sites.kagami("mirror drill --cluster berlin --for 1s --dry-run").await?;
    ensure!(preview.contains("The drill makes 1 partition writable"), "{preview}");
    ensure!(preview.contains("only until the drill ends"), "{preview}");

    let told = mirror(&stage, 0, "drill --for 1s --yes --report drill.txt").await?;
    ensure!(told["failover_ms"].is_i64() && told["undo_ms"].is_i64(), "{told}");
    ensure!(told["test_ms"].as_i64() >= Some(1_000), "{told}");
    let report = std::fs::read_to_string(stage.sites.directory().join("drill.txt"))?;
    ensure!(report.contains("0 of 10 records differ") && report.contains("User:ANONYMOUS"), "{report}");
    assert_eq!(stage.berlin.partitions(DR).await?[0].state, "MIRRORING");

    long_drill(&mut stage).await?.signal("KILL")?;
    run_next_commands(&stage.sites, &status_warns(&stage, "DRILL").await?).await?;
    mirror(&stage, 1, "pause").await?;
    mirror(&stage, 0, "failover --undo --yes").await?;
    stage.sites.run_until("status --cluster berlin", |told| told.code == 0).await?;

    long_drill(&mut stage).await?.signal("KILL")?;
    let joined = long_drill(&mut stage).await?;
    stage.paris.write(ORDERS, 0, batch(&values("meanwhile", 2))).await?;
    joined.signal("INT")?;
    let page = joined.finish().await?.success("the joined drill")?;
    ensure!(page.contains("joins") && page.contains("truncated     6 records"), "{page}");
    assert_eq!(stage.caught_up(ORDERS, 0).await?, 12);

    let wanted =
        "create:done add:accepted drill:done undo:done drill:accepted undo:done drill:accepted undo:done";
    let before = history(&stage, wanted).await?;
    // Everybody who sees the mirror can read its history, so the names stay out of it.
    let (summary, names) = report.split_once("\n\n").context("the report has no names")?;
    ensure!(names.contains(ORDERS) && !summary.contains(ORDERS), "{report}");
    assert_eq!(before[2]["report"], summary);
    ensure!(before[7]["missing"].as_str().is_some_and(|cut| cut.starts_with("cut: 6 records")), "{before:?}");
    let is_named =
        |entry: &Value| entry["address"].as_str().is_some_and(|address| address.starts_with("127."));
    ensure!(before.iter().all(is_named), "{before:?}");
    ensure!(stage.berlin.told("mirror.command") >= before.len());
    // No controller is left that could hand the history over from its memory.
    let controllers = stage.berlin.cluster.controllers();
    controllers.iter().try_for_each(|id| stage.berlin.kill(*id))?;
    controllers.iter().try_for_each(|id| stage.berlin.restart(*id))?;
    assert_eq!(history(&stage, wanted).await?, before);
    Ok(())
}

#[tokio::test]
async fn a_drill_that_becomes_a_disaster_is_not_undone() -> Result<()> {
    let mut stage = copied().await?;
    let drill = long_drill(&mut stage).await?;
    stage.sites.set_link(Link::Refused);
    drill.signal("INT")?;
    let told = drill.finish().await?;
    ensure!(
        told.code != 0 && told.output.contains("The drill is not over"),
        "{} {}",
        told.output,
        told.errors
    );

    // The source is back, so only the real failover keeps the drill from its undo.
    stage.sites.set_link(Link::Open);
    let drill = long_drill(&mut stage).await?;
    mirror(&stage, 0, "failover --all").await?;
    let told = drill.finish().await?;
    ensure!(told.code == 1 && told.errors.contains("undid nothing"), "{}", told.errors);
    assert_eq!(stage.berlin.write(ORDERS, 0, batch(&["production"])).await?, 16);
    let page = stage.sites.kagami("mirror history --cluster berlin --reports").await?;
    ensure!(page.contains("makes the drill final") && page.contains("NOT PASSED"), "{page}");
    Ok(())
}

async fn await_paused(berlin: &mut Side) -> Result<()> {
    let is_paused = |all: &[crate::support::Partition]| {
        all.iter().any(|of| of.lag == -1 && of.reason.as_deref() == Some("the mirror is paused"))
    };
    berlin.await_described(DR, "paused", is_paused).await.map(drop)
}

#[tokio::test]
async fn cases_28_53_54_a_pause_freezes_the_copy_and_a_deleted_mirror_leaves_its_topics() -> Result<()> {
    let mut stage = copied().await?;
    mirror(&stage, 0, "pause --dry-run").await?;
    assert_eq!(mirror(&stage, 0, "resume").await?["changed"], false);
    mirror(&stage, 0, "pause --for 1h").await?;
    await_paused(&mut stage.berlin).await?;
    status_warns(&stage, "PAUSED").await?;
    let group = GroupOffset { group: "readers", topic: ORDERS };
    stage.paris.write(ORDERS, 0, batch(&values("later", 5))).await?;
    group.commit(stage.paris.client.another(), 7, -1).await?;
    stage.paris.set_config(TOPIC_RESOURCE, ORDERS, "segment.bytes", "123456789").await?;

    // A new process must keep the pause too. The restart also gives the copy time to go wrong.
    stage.berlin.stop(1)?;
    stage.berlin.restart(1)?;
    stage.berlin.await_partitions(DR, ORDERS, 1, MIRRORING).await?;
    await_paused(&mut stage.berlin).await?;
    mirror(&stage, 1, "drill --for 1s --yes").await?;
    mirror(&stage, 1, "delete --dry-run").await?;
    ensure!(mirror(&stage, 1, "delete").await?.to_string().contains(ORDERS));
    assert_eq!(group.read(stage.berlin.client.another()).await?.0, -1);
    let configs = stage.berlin.configs(TOPIC_RESOURCE, ORDERS, None).await?;
    assert_ne!(configs["segment.bytes"].as_deref(), Some("123456789"));
    assert_eq!(stage.berlin.refusal(ORDERS, 0, batch(&["no"])).await?, ErrorCode::ReadOnlyTopic);
    assert_eq!(stage.berlin.end(ORDERS, 0).await?, 10);

    mirror(&stage, 0, "pause --for 300ms").await?;
    assert_eq!(stage.caught_up(ORDERS, 0).await?, 15);
    group.becomes(stage.berlin.client.another(), 7).await?;
    assert_eq!(stage.berlin.told("orders-0 cut to"), 1, "only the cut before the first fetch");

    await_config(&mut stage.berlin, TOPIC_RESOURCE, ORDERS, "segment.bytes", "123456789").await?;
    for line in ["pause", "resume", "pause"] {
        assert_eq!(mirror(&stage, 0, line).await?["changed"], true);
    }
    // The page advises `resume`.
    run_next_commands(&stage.sites, &status_warns(&stage, "PAUSED").await?).await?;
    assert_eq!(mirror(&stage, 0, "pause").await?["changed"], true);
    await_paused(&mut stage.berlin).await?;
    mirror(&stage, 0, "failover --all").await?;
    mirror(&stage, 0, "delete --dry-run").await?;
    mirror(&stage, 0, "delete").await?;
    assert_eq!(stage.berlin.write(ORDERS, 0, batch(&["ours"])).await?, 15);
    eventually("the tombstone of the state", LIMIT, || async {
        let logs: Result<Vec<_>> =
            (0..3).map(|index| stage.berlin.replica(1, "__mirror_state", index)).collect();
        Ok(records_of(&logs?.concat())?.pop().filter(|(_, _, value)| value.is_none()))
    })
    .await?;
    let wanted = "create:done add:accepted resume:done pause:done pause:done resume:done pause:done resume:done \
                  pause:done resume:done pause:done failover:done delete:done";
    let entries = history(&stage, wanted).await?;
    assert_eq!(entries[5]["principal"], "(timer)");
    ensure!(entries[11]["took_ms"].is_i64() && entries[11]["missing"].is_string(), "{}", entries[11]);
    Ok(())
}

/// A new topic arrives by a pattern. So the mirror has seen a listing with all older topics.
async fn arrives(from: &mut Side, to: &mut Side, mirror: &str, topic: &str) -> Result<()> {
    from.client.create_topic(topic, 1, 1, &[]).await?;
    from.write(topic, 0, batch(&["first"])).await?;
    to.await_partitions(mirror, topic, 1, MIRRORING).await?;
    to.await_end(topic, 0, 1).await
}

async fn topics_of(side: &mut Side, mirror: &str) -> Result<Vec<String>> {
    Ok(side.partitions(mirror).await?.into_iter().filter(|of| !of.writable).map(|of| of.topic).collect())
}

#[tokio::test]
async fn patterns_take_new_topics_and_never_a_topic_that_was_here() -> Result<()> {
    // The pattern of the mirror `back` must not wait for the next refresh.
    let mut stage = copied_with_refresh_at_paris("3600000").await?;
    let Stage { sites, paris, berlin } = &mut stage;
    for side in [&mut *paris, &mut *berlin] {
        side.client.create_topic("o-local", 1, 1, &[]).await?;
    }
    paris.create_mirror("back", &sites.far_address(BERLIN)).await?;
    berlin.create_mirror("witness", &sites.far_address(PARIS)).await?;
    assert_eq!(berlin.set_config(MIRROR_RESOURCE, DR, INCLUDE, "(").await?.0, ErrorCode::InvalidConfig);
    berlin.set_config(MIRROR_RESOURCE, DR, "mirror.topics.exclude", "o-not").await?;
    berlin.set_config(MIRROR_RESOURCE, DR, INCLUDE, "o.*").await?;
    berlin.set_config(MIRROR_RESOURCE, "witness", INCLUDE, "w").await?;
    paris.set_config(MIRROR_RESOURCE, "back", INCLUDE, ".*").await?;
    paris.client.create_topic("o-not", 1, 1, &[]).await?;
    arrives(paris, berlin, DR, "o-deleted").await?;
    arrives(berlin, paris, "back", "o-from-berlin").await?;
    arrives(paris, berlin, DR, "o-kept").await?;

    berlin.delete_topic("o-deleted").await?;
    sites.kagami("mirror failover --cluster berlin --mirror dr --topic orders").await?;
    arrives(paris, berlin, DR, "o-new").await?;
    assert_eq!(topics_of(berlin, DR).await?, ["o-kept", "o-new"]);
    assert_eq!(topics_of(paris, "back").await?, ["o-from-berlin"]);

    sites.kagami("mirror failover --cluster berlin --mirror dr --all").await?;
    paris.client.create_topic("o-late", 1, 1, &[]).await?;
    arrives(paris, berlin, "witness", "w").await?;
    assert_eq!(topics_of(berlin, DR).await?, [""; 0]);
    sites.kagami("mirror failover --cluster berlin --mirror dr --undo --yes").await?;
    berlin.await_partitions(DR, "o-late", 1, MIRRORING).await?;
    Ok(())
}

#[tokio::test]
async fn the_history_names_the_user_behind_a_broker_and_a_pattern_needs_the_rights_of_an_add() -> Result<()> {
    let spec = acls::small_cluster();
    let _room = crate::support::slots::take(&[&spec.cluster]).await?;
    let here = Secured::start(spec).await?;
    let shop = Acl::allow("User:alice", Operation::AlterConfigs, Resource::Topic("shop-"));
    let own = Acl::allow("User:alice", Operation::All, Resource::Mirror(DR));
    acls::set(&here.access, &[Acl { pattern: Pattern::Prefixed, ..shop }, own]).await?;
    let source = format!("{}:1", here.cluster.host());
    let create = format!("create --force --source {source}");
    for (line, refusal) in [
        (format!("{create} --config {INCLUDE}=.*"), "ALTER_CONFIGS on all topics"),
        (create, ""),
        (format!("alter --config {INCLUDE}=shop.* --dry-run"), "begins with 'shop'"),
        (format!("alter --config {INCLUDE}=shop-a.* --dry-run"), ""),
        (format!("alter --config {INCLUDE}=shop-.*"), ""),
    ] {
        let line = format!("mirror {line} --mirror dr");
        let told = here.access.kagami("alice", &line.split(' ').collect::<Vec<_>>()).await?;
        ensure!(
            (told.code == 0) == refusal.is_empty() && told.errors.contains(refusal),
            "{line}: {}",
            told.errors
        );
    }
    let page = acls::kagami(&here.access, "mirror history").await?;
    ensure!(
        page.matches("User:alice").count() == 2 && page.contains(INCLUDE) && !page.contains("shop"),
        "{page}"
    );
    let hidden = here.access.kagami("bob", &["mirror", "history"]).await?.success("history")?;
    ensure!(!hidden.contains("alice"), "{hidden}");
    Ok(())
}

#[tokio::test]
async fn a_resume_tells_what_it_did_to_the_pause_and_promises_no_copying() -> Result<()> {
    let stage = copied().await?;
    mirror(&stage, 0, "pause").await?;
    // Each answer also proves what the command before it has left.
    for (line, does) in [
        ("resume --dry-run", "would no longer be paused"),
        ("resume", "is no longer paused"),
        ("resume --dry-run", "is not paused"),
        ("resume", "is not paused"),
    ] {
        let page = stage.sites.kagami(&format!("mirror {line} --cluster berlin --mirror dr")).await?;
        ensure!(
            page.contains(&format!("Mirror dr {does}. To see its state: kagami status ")),
            "{line}: {page}"
        );
    }
    Ok(())
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn a_drill_that_purged_records_passes_when_they_are_back() -> Result<()> {
    const SWAP: &str = "replica.refill.swap";
    let mut stage = super::status::steady_stage().await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    for prefix in ["old", "new"] {
        stage.paris.write(ORDERS, 0, batch(&values(prefix, 10))).await?;
    }
    stage.caught_up(ORDERS, 0).await?;
    let mut drill = long_drill(&mut stage).await?;
    stage.berlin.delete_records(ORDERS, 0, 10).await?;
    let faults = stage.berlin.faults(1);
    faults.hold(SWAP)?;
    drill.signal("INT")?;
    faults.reached(SWAP).await?;
    // A drill that does not wait compares within this time.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    ensure!(!drill.has_ended(), "{}", drill.output());
    faults.release(SWAP)?;
    let told = drill.finish().await?;
    ensure!(told.code == 0 && told.output.contains("0 of 20 records differ"), "{told:?}");
    Ok(())
}

#[tokio::test]
async fn a_copy_that_expires_holds_up_no_switchover() -> Result<()> {
    let mut stage = super::status::steady_stage().await?;
    stage.mirror(&[(ORDERS, 1), ("test", 1)]).await?;
    stage.berlin.set_config(MIRROR_RESOURCE, DR, "mirror.deleted.topics.retention.ms", "3600000").await?;
    stage.paris.delete_topic("test").await?;
    let only_warns =
        |told: &kagami_tests::process::Outcome| told.code == 0 && told.output.contains("copy_expires");
    stage.sites.run_until("status --cluster berlin -o json", only_warns).await?;
    let (code, told) = stage.sites.json("mirror switchover --cluster berlin --from paris").await?;
    ensure!(code == 0 && told["topics"] == serde_json::json!([ORDERS]), "{told}");
    stage.berlin.write(ORDERS, 0, batch(&["moved"])).await.map(drop)
}

#[tokio::test]
async fn an_empty_partition_that_begins_again_beside_a_deleted_topic_hears_its_source() -> Result<()> {
    let mut stage = super::status::steady_stage().await?;
    stage.mirror(&[(ORDERS, 1), ("test", 1)]).await?;
    stage.paris.delete_topic("test").await?;
    stage.berlin.set_config(MIRROR_RESOURCE, DR, "mirror.fetch.backoff.ms", "200").await?;
    // The source must not turn silent. A partition that begins again has 5 s for its first answer.
    tokio::time::sleep(std::time::Duration::from_secs(7)).await;
    let hears = |all: &[crate::support::Partition]| all.iter().any(|one| one.topic == ORDERS && one.lag == 0);
    stage.berlin.await_described(DR, "the source is heard", hears).await.map(drop)
}
