//! A tired operator gives a command at the wrong cluster, or once too often.

use anyhow::{Result, ensure};
use common::metadata::commands::KEPT_COMMANDS;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::proxy::Link;
use kagami_tests::sites::BERLIN;
use protocol::ErrorCode;

use super::{action, ensure_refused};
use crate::recovery::{DR, Stage};
use crate::support::{MIRROR_RESOURCE, Side, Wanted, batch};

/// The source has sealed the ticket, and has not looked at the copy since.
const SEALED: &str = "switchover.turn@sealed";
const TO_BERLIN: &str = "mirror switchover --cluster berlin --from paris --max-pause 80s";
const AT_PARIS: &str = "failback --cluster paris --from berlin --yes";
const AT_BERLIN: &str = "failback --cluster berlin --from paris --yes";
const IN_DOUBT: &str = "cannot tell which cluster took over last";
const DAY_MS: i64 = 86_400_000;

async fn stage() -> Result<Stage> {
    let spec = || ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000");
    let mut stage = Stage::start(spec(), spec()).await?;
    let create = "mirror create --cluster berlin --mirror dr --source paris --topic new-.+";
    stage.sites.kagami(&format!("{create} --config mirror.acl.include=NONE")).await?;
    for topic in ["orders", "payments"] {
        stage.paris.client.create_topic(topic, 1, 1, &[]).await?;
        stage.paris.write(topic, 0, batch(&["shared"])).await?;
        stage.berlin.add(DR, topic).await?;
        stage.berlin.await_partitions(DR, topic, 1, Wanted::State("MIRRORING")).await?;
        stage.caught_up(topic, 0).await?;
    }
    Ok(stage)
}

/// The broker of berlin may see a deletion later than the controller confirms it.
async fn await_unlisted(stage: &Stage, kind: &str, name: &str) -> Result<()> {
    let (line, name) = (format!("{kind} list --cluster berlin -o json"), format!("\"{name}\""));
    stage.sites.run_until(&line, |told| told.code == 0 && !told.output.contains(&name)).await.map(drop)
}

async fn await_copy_of_new_topic(stage: &mut Stage, mirror: &str) -> Result<()> {
    stage.berlin.client.create_topic("new-1", 1, 1, &[]).await?;
    stage.paris.await_partitions(mirror, "new-1", 1, Wanted::State("MIRRORING")).await.map(drop)
}

#[tokio::test]
async fn a_failback_or_a_repeated_undo_does_not_cut_production() -> Result<()> {
    let mut stage = stage().await?;
    for verb in ["failover", "failover --undo", "add", "drill --for 1s", "failback --from paris"] {
        let mistyped = format!("{verb} --cluster berlin --yes --topic orders pya");
        ensure_refused(&stage, &mistyped, 1, "matches pya").await?;
    }
    action(&stage, "failover --cluster berlin --topic payments", 0).await?;
    let mut drill = stage.sites.spawn("mirror drill --cluster berlin --for 1h --yes")?;
    drill.await_text("test now").await?;
    drill.signal("KILL")?;
    drill.finish().await?;
    ensure_refused(&stage, AT_PARIS, 1, "berlin is only in a drill").await?;
    ensure_refused(&stage, "switchover --cluster berlin --from paris", 1, "is in a drill").await?;
    let other = "failback --cluster berlin --from paris --mirror other --topic orders --force --dry-run";
    ensure_refused(&stage, other, 1, "is in a drill of mirror 'dr'").await?;
    let undo = "failover --cluster berlin --undo --yes";
    action(&stage, undo, 0).await?;
    ensure_refused(&stage, undo, 1, "real failover before the drill: payments").await?;

    action(&stage, "failover --cluster berlin --all", 0).await?;
    for flags in ["", " --topic orders"] {
        ensure_refused(&stage, &format!("{AT_BERLIN}{flags}"), 1, "made berlin writable").await?;
    }
    action(&stage, &format!("{AT_BERLIN} --topic orders --force --dry-run"), 0).await?;
    action(&stage, AT_PARIS, 0).await?;
    await_copy_of_new_topic(&mut stage, "from-berlin").await?;

    // Now each cluster has taken over once.
    action(&stage, "failover --cluster paris --all", 0).await?;
    ensure_refused(&stage, AT_PARIS, 1, "made paris writable").await?;
    action(&stage, AT_BERLIN, 0).await?;

    // Both clusters have a mirror now, so the undo of berlin's drill also fits paris.
    let mut drill = stage.sites.spawn("mirror drill --cluster berlin --topic orders --for 1h --yes")?;
    drill.await_text("test now").await?;
    drill.signal("KILL")?;
    drill.finish().await?;
    let production = stage.paris.write("orders", 0, batch(&["production"])).await?;
    for verb in ["failover --undo", "add --delete-local-records", "failback --from berlin --force"] {
        let line = format!("{verb} --cluster paris --topic orders --yes");
        ensure_refused(&stage, &line, 1, "the source is only in a drill").await?;
    }
    assert_eq!(stage.paris.write("orders", 0, batch(&["production"])).await?, production + 1);

    // The drill becomes a real failover while the question of its undo is open.
    let mut asking = stage.sites.spawn_on_terminal("mirror failover --cluster berlin --undo")?;
    asking.await_text("Type the mirror's name").await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    asking.type_keys("dr\n").await?;
    let outcome = asking.finish().await?;
    ensure!(outcome.code == 1 && outcome.output.contains("made its failover final"), "{outcome:?}");

    stage.sites.kagami("mirror delete --cluster berlin").await?;
    await_unlisted(&stage, "mirror", DR).await?;
    ensure_refused(&stage, &format!("{AT_BERLIN} --topic orders"), 1, "made berlin writable").await
}

#[tokio::test]
async fn a_topic_that_cannot_go_back_does_not_keep_the_others_in_a_drill() -> Result<()> {
    let mut stage = stage().await?;
    let mut drill = stage.sites.spawn("mirror drill --cluster berlin --for 1h --yes")?;
    drill.await_text("test now").await?;
    stage.berlin.write("orders", 0, batch(&["test"])).await?;
    stage.paris.delete_topic("payments").await?;
    stage.paris.client.create_topic("payments", 1, 1, &[]).await?;
    let undo = "mirror failover --cluster berlin --undo --dry-run";
    let is_stuck = |errors: &str| errors.contains("another id") && errors.contains("--undo --topic orders\n");
    stage.sites.run_until(undo, |told| told.code == 1 && is_stuck(&told.errors)).await?;
    drill.signal("INT")?;
    let told = drill.finish().await?;
    ensure!(told.code == 1 && told.errors.contains("stay in the drill: payments"), "{told:?}");
    ensure!(
        told.output.contains("1 of 1 partition MIRRORING") && !told.output.contains("--undo"),
        "{told:?}"
    );
    assert_eq!(stage.berlin.end("orders", 0).await?, 1);

    // The way out that the drill names.
    stage.sites.kagami("topic delete --cluster berlin --topic payments").await?;
    await_unlisted(&stage, "topic", "payments").await?;
    stage.sites.kagami("mirror add --cluster berlin --topic payments --wait").await?;
    action(&stage, "failover --cluster berlin --topic orders", 0).await?;

    // The controller accepts a pause only after the end of the drill.
    stage.sites.kagami("mirror pause --cluster berlin").await?;
    for verb in ["failover --undo", "add", "failback --from paris --force"] {
        let line = format!("mirror {verb} --cluster berlin --topic orders --dry-run");
        let is_paused = |texts: [&str; 2]| texts.concat().contains("is paused");
        stage
            .sites
            .run_until(&line, |told| told.code == 1 && is_paused([&told.output, &told.errors]))
            .await?;
    }
    stage.sites.kagami("mirror add --cluster berlin --topic payments --dry-run").await.map(drop)
}

#[tokio::test]
async fn after_a_forced_unfence_a_failback_does_not_cut_the_old_source() -> Result<()> {
    let mut stage = stage().await?;
    let (faults, taken_over) = (stage.sites.faults(), "switchover.step@4");
    faults.hold(taken_over)?;
    stage.paris.faults(1).hold(SEALED)?;
    let running = stage.sites.spawn(TO_BERLIN)?;
    faults.reached(taken_over).await?;
    running.signal("KILL")?;
    running.finish().await?;
    // The command lifts the version of the fence that the broker shows.
    stage.sites.run_until("status --cluster paris", |told| told.output.contains("mirror unfence")).await?;
    stage.sites.set_link_to(BERLIN, 1, Link::Refused);
    let lifted = stage.sites.run("mirror unfence --cluster paris --force --yes").await?;
    ensure!(lifted.code == 0 && lifted.output.contains("--mirror dr --undo --topic "), "{lifted:?}");
    stage.sites.set_link_to(BERLIN, 1, Link::Open);
    stage.paris.faults(1).release(SEALED)?;
    // The broker that takes this write also knows its new writer epoch.
    stage.paris.write("orders", 0, batch(&["production"])).await?;

    for line in [AT_PARIS, AT_BERLIN, "switchover --cluster berlin --from paris"] {
        ensure_refused(&stage, line, 1, IN_DOUBT).await?;
    }
    ensure_refused(&stage, "pause --cluster berlin", 1, "copies nothing here").await?;
    stage.sites.kagami("mirror failback --cluster berlin --from paris --force --dry-run").await?;
    action(&stage, &format!("{AT_BERLIN} --force"), 0).await?;
    stage.caught_up("orders", 0).await?;
    assert_eq!(stage.berlin.end("orders", 0).await?, 2);
    Ok(())
}

#[tokio::test]
async fn unfence_asks_the_other_cluster_and_the_mirror_back_inherits_the_filters() -> Result<()> {
    let mut stage = stage().await?;
    let (faults, taken_over) = (stage.sites.faults(), "switchover.step@4");
    faults.hold(taken_over)?;
    stage.paris.faults(1).hold(SEALED)?;
    let running = stage.sites.spawn(TO_BERLIN)?;
    faults.reached(taken_over).await?;
    // On a busy machine berlin can answer too late for one try.
    let unfence = "mirror unfence --cluster paris --dry-run";
    stage.sites.run_until(unfence, |told| told.code == 1 && told.errors.contains("has taken over")).await?;
    let forced = format!("{unfence} --force");
    stage.sites.run_until(&forced, |told| told.code == 1 && told.errors.contains("has taken over")).await?;
    stage.paris.faults(1).release(SEALED)?;
    faults.release(taken_over)?;
    let outcome = running.finish().await?;
    ensure!(outcome.code == 0 && outcome.output.contains("inherits mirror.acl.include=NONE"), "{outcome:?}");
    await_copy_of_new_topic(&mut stage, DR).await?;

    let (faults, sealed) = (stage.paris.faults(1), "switchover.before@TakeOver");
    faults.hold(sealed)?;
    let running = stage.sites.spawn("mirror switchover --cluster paris --from berlin --max-pause 80s")?;
    faults.reached(sealed).await?;
    let failover = "mirror failover --cluster berlin --all";
    stage.sites.run_until(failover, |told| told.code == 1 && told.errors.contains("lifts no fence")).await?;
    ensure_refused(
        &stage,
        "switchover --cluster paris --from berlin --writers-stopped",
        1,
        "has fenced berlin",
    )
    .await?;
    running.signal("KILL")?;
    running.finish().await.map(drop)
}

#[tokio::test]
async fn a_fenced_topic_that_the_copy_has_deleted_is_named_and_can_still_move() -> Result<()> {
    let mut stage = stage().await?;
    let (faults, taken_over) = (stage.sites.faults(), "switchover.step@4");
    faults.hold(taken_over)?;
    stage.paris.faults(1).hold(SEALED)?;
    let running = stage.sites.spawn(TO_BERLIN)?;
    faults.reached(taken_over).await?;
    running.signal("KILL")?;
    running.finish().await?;
    faults.release(taken_over)?;
    stage.berlin.delete_topic("orders").await?;
    await_unlisted(&stage, "topic", "orders").await?;
    stage.paris.faults(1).release(SEALED)?;
    stage.paris.await_partitions(DR, "payments", 1, Wanted::State("MIRRORING")).await?;

    let add = "mirror add --cluster berlin --mirror dr --topic orders --wait";
    let told = stage.sites.run(TO_BERLIN).await?;
    ensure!(
        told.code == 1 && told.errors.contains(add) && told.output.contains("1 of 1 MIRRORING"),
        "{told:?}"
    );
    let cancel = format!("{TO_BERLIN} --cancel");
    stage.sites.run_until(&cancel, |told| told.code == 1 && told.errors.contains(add)).await?;
    // On a busy machine berlin can answer too late for one try. Each try must refuse.
    let unfence = "mirror unfence --cluster paris --yes";
    let why = "no longer copies these topics from here: orders";
    let told = stage.sites.run_until(unfence, |told| told.code == 0 || told.errors.contains(why)).await?;
    ensure!(told.code == 1, "{told:?}");

    stage.sites.kagami(add).await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;
    stage.sites.kagami(TO_BERLIN).await?;
    ensure!(stage.berlin.write("orders", 0, batch(&["moved"])).await? == 1);
    stage.paris.await_end("orders", 0, 2).await.map(drop)
}

/// The topic comes back with the same id, so only its leader can tell that the records are gone.
#[tokio::test]
async fn a_switchover_notices_a_topic_that_the_copy_has_added_again_after_the_comparison() -> Result<()> {
    let mut stage = stage().await?;
    let (faults, compared) = (stage.sites.faults(), "switchover.step@3");
    faults.hold(compared)?;
    let running = stage.sites.spawn(&format!("{TO_BERLIN} --writers-stopped"))?;
    faults.reached(compared).await?;
    add_orders_again(&mut stage).await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;
    faults.release(compared)?;
    let told = running.finish().await?;
    ensure!(told.code == 1 && told.errors.contains("orders-0 has changed since"), "{told:?}");

    let (broker, compared, preparing) =
        (stage.berlin.faults(1), "switchover.before@Expect", "mirror.cut.send");
    broker.hold(compared)?;
    let mut running = stage.sites.spawn(TO_BERLIN)?;
    broker.reached(compared).await?;
    // Without its first cut, the new copy stays empty.
    broker.hold(preparing)?;
    add_orders_again(&mut stage).await?;
    broker.reached(preparing).await?;
    broker.release(compared)?;
    running.await_text("no leader at the copy says that it copies orders-0").await?;
    broker.release(preparing)?;
    let told = running.finish().await?;
    ensure!(told.code == 0, "{told:?}");
    ensure!(stage.berlin.write("orders", 0, batch(&["moved"])).await? == 1);
    Ok(())
}

#[tokio::test]
async fn a_real_failover_stops_a_drill_before_its_test() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1), ("payments", 1)]).await?;
    let drill = "mirror drill --cluster berlin --for 1h --yes";
    let (faults, asking) = (stage.sites.faults(), "failover.request");
    faults.hold(asking)?;
    let running = stage.sites.spawn(drill)?;
    faults.reached(asking).await?;
    stage.berlin.remove(DR, "orders").await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::Writable).await?;
    faults.release(asking)?;
    let told = running.finish().await?;
    ensure!(told.code == 1 && told.errors.contains("stopped already"), "{told:?}");

    // Now the failover comes while the drill waits for its release.
    let (broker, releasing) = (stage.berlin.faults(1), "mirror.release.send");
    broker.hold(releasing)?;
    let running = stage.sites.spawn(drill)?;
    broker.reached(releasing).await?;
    stage.berlin.remove(DR, "payments").await?;
    broker.release(releasing)?;
    let told = running.finish().await?;
    ensure!(told.code == 1 && told.errors.contains("made its failover final"), "{told:?}");
    ensure!(!told.errors.contains("test now"), "{told:?}");
    Ok(())
}

/// Berlin has taken over. The failback to paris waits before its cut, and its command is dead.
async fn abandoned_failback() -> Result<Stage> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    let broker = stage.paris.faults(1);
    broker.hold("mirror.cut.send")?;
    let running = stage.sites.spawn(&format!("mirror {AT_PARIS}"))?;
    broker.reached("mirror.cut.send").await?;
    running.signal("KILL")?;
    running.finish().await?;
    Ok(stage)
}

#[tokio::test]
async fn after_a_failback_was_given_up_both_directions_need_force() -> Result<()> {
    let mut stage = abandoned_failback().await?;
    stage.paris.remove("from-berlin", "orders").await?;
    stage.paris.faults(1).release("mirror.cut.send")?;
    stage.paris.await_partitions("from-berlin", "orders", 1, Wanted::Writable).await?;
    ensure_refused(&stage, AT_PARIS, 1, IN_DOUBT).await?;
    ensure_refused(&stage, AT_BERLIN, 1, IN_DOUBT).await?;
    action(&stage, &format!("{AT_PARIS} --force"), 0).await.map(drop)
}

#[tokio::test]
async fn a_failback_that_outlives_its_command_counts_as_ended() -> Result<()> {
    let mut stage = abandoned_failback().await?;
    stage.paris.faults(1).release("mirror.cut.send")?;
    stage.paris.await_partitions("from-berlin", "orders", 1, Wanted::State("MIRRORING")).await?;
    action(&stage, "failover --cluster paris --all", 0).await?;
    ensure_refused(&stage, AT_PARIS, 1, "made paris writable").await?;
    action(&stage, AT_BERLIN, 0).await.map(drop)
}

#[tokio::test]
async fn neither_a_wrong_clock_nor_a_full_history_turns_the_direction() -> Result<()> {
    let mut stage = stage().await?;
    // By the clocks, the switchover to paris comes after the last failover.
    for node in [1, 101] {
        stage.paris.faults(node).skew_clock(DAY_MS)?;
    }
    action(&stage, "failover --cluster berlin --all", 0).await?;
    action(&stage, AT_PARIS, 0).await?;
    stage.sites.kagami("mirror switchover --cluster paris --from berlin --max-pause 80s").await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    stage.berlin.write("orders", 0, batch(&["production"])).await?;
    ensure_refused(&stage, &format!("{AT_BERLIN} --dry-run"), 1, "made berlin writable").await?;
    action(&stage, &format!("{AT_PARIS} --dry-run"), 0).await?;

    let (paris, berlin) = (stage.paris.bootstrap(), stage.berlin.bootstrap());
    tokio::try_join!(fill_history(&mut stage.berlin, &paris), fill_history(&mut stage.paris, &berlin))?;
    let history = stage.sites.kagami("mirror history --cluster berlin -o json").await?;
    ensure!(!history.contains("\"failover\""), "the history still has a failover");
    ensure_refused(&stage, AT_BERLIN, 1, "made berlin writable").await?;
    action(&stage, AT_PARIS, 0).await?;
    stage.paris.await_end("orders", 0, 2).await
}

/// A mirror without topics rebuilds no connection when it is altered.
async fn fill_history(side: &mut Side, source: &str) -> Result<()> {
    let mirror = "idle";
    side.create_mirror(mirror, source).await?;
    for value in 1..=KEPT_COMMANDS {
        let set =
            side.set_config(MIRROR_RESOURCE, mirror, "mirror.groups.idle.ms", &value.to_string()).await?;
        ensure!(set.0 == ErrorCode::None, "{set:?}");
    }
    let address = side.bootstrap();
    side.kagami(&["mirror", "delete", "--bootstrap-server", &address, "--mirror", mirror]).await.map(drop)
}

async fn add_orders_again(stage: &mut Stage) -> Result<()> {
    stage.berlin.delete_topic("orders").await?;
    await_unlisted(stage, "topic", "orders").await?;
    stage.berlin.add(DR, "orders").await.map(drop)
}
