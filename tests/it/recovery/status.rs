//! `kagami status`. The benchmark `commands` measures how fast it is; no test here asks for speed.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use common::client::{Dialer, NodeIdentity};
use common::mirror_state::MIRROR_STATE_TOPIC;
use kagami_mirror::reason::{ReasonCode, codes_in};
use kagami_tests::client::topic_name;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::process::Outcome;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, Sites};
use kagami_tests::status::{STATUS, await_condition, time_ms};
use protocol::mirror::read_mirror_states::{PartitionState, ReadMirrorStatesRequest, TopicState};
use tokio::time::sleep;

use super::{DR, Stage};
use crate::support::{LIMIT, Partition, batch, now_ms};

const WAIT: &str = "status --cluster berlin --wait";

/// A loaded machine must not fence the broker here: a fenced broker forgets what it has heard.
pub async fn steady_stage() -> Result<Stage> {
    let spec = || ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000");
    Stage::start(spec(), spec()).await
}

async fn await_recorded_silence(stage: &Stage) -> Result<()> {
    let probe = || async {
        let partitions =
            [0, 1].map(|partition_index| PartitionState { partition_index, ..Default::default() });
        let topics = vec![TopicState { name: topic_name("orders"), partitions: partitions.into() }];
        let request = ReadMirrorStatesRequest { mirror_name: DR.into(), topics, ..Default::default() };
        let node = NodeIdentity { cluster_id: stage.berlin.cluster.cluster_id().into(), node_id: 1 };
        let mut connection = Dialer::new("test").connect_to_node(&stage.berlin.bootstrap(), node).await?;
        let answer = connection.ask(request).await?;
        let states = answer.topics.iter().flat_map(|topic| &topic.partitions);
        Ok((states.filter(|state| state.last_heard.is_some()).count() == 2).then_some(()))
    };
    eventually("the silence is recorded", LIMIT, probe).await
}

async fn await_event(stage: &Stage, event: &str) -> Result<()> {
    eventually(event, LIMIT, || async { Ok(stage.berlin.cluster.log(1).contains(event).then_some(())) }).await
}

async fn age_grows_through_a_restart(stage: &mut Stage) -> Result<()> {
    let asked = Instant::now();
    let before = await_condition(&stage.sites, "source_silent").await?;
    let restart = Instant::now();
    stage.berlin.kill(1)?;
    stage.berlin.restart(1)?;
    stage.sites.run_until(STATUS, |outcome| outcome.output.contains("2 waiting for the source")).await?;
    let least_growth = restart.elapsed().as_millis() as i64 - 1_000;
    let after = await_condition(&stage.sites, "source_silent").await?;
    let most_growth = asked.elapsed().as_millis() as i64 + 2_000;
    let growth =
        after["behind_ms"].as_i64().zip(before["behind_ms"].as_i64()).map(|(after, before)| after - before);
    assert!(growth >= Some(least_growth) && growth <= Some(most_growth), "{before} {after}");
    Ok(())
}

/// The next steps of all findings, without the program's name. Each has its purpose as a comment.
pub fn next_commands(page: &str) -> Result<Vec<&str>> {
    let commands = page.lines().filter_map(|line| line.strip_prefix("    kagami "));
    let commands = Vec::from_iter(commands.filter(|line| line.contains("  # ")));
    ensure!(!commands.is_empty(), "no command to type next: {page}");
    Ok(commands)
}

pub async fn run_next_commands(sites: &Sites, page: &str) -> Result<()> {
    for line in next_commands(page)? {
        sites.kagami(line).await?;
    }
    Ok(())
}

/// Case 6: waits until `status` advises the command, and until all next steps succeed. The lines may run
/// several times, so they must change nothing.
pub async fn await_advice(sites: &Sites, status: &str, command: &str) -> Result<()> {
    eventually(command, LIMIT, || async {
        let page = sites.run(status).await?.output;
        ensure!(next_commands(&page)?.iter().any(|line| line.starts_with(command)), "{page}");
        run_next_commands(sites, &page).await.map(Some)
    })
    .await
}

#[tokio::test]
async fn case_06_the_advice_for_a_certificate_that_ends_soon_runs() -> Result<()> {
    let mut stage = steady_stage().await?;
    let Stage { sites, berlin, .. } = &mut stage;
    let node = format!("--cluster-id={} --host {}", berlin.cluster.cluster_id(), berlin.cluster.host());
    sites.kagami("certificate ca --dir ca").await?;
    sites.kagami(&format!("certificate node broker-1 --dir ca --days 2 {node}")).await?;
    let [keystore, ca] =
        ["ca/broker-1.pem", "ca/ca.pem"].map(|name| sites.directory().join(name).display().to_string());
    berlin.stop(1)?;
    berlin.cluster.set_properties(
        1,
        &[
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,FAR:SSL"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", keystore.as_str()),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", ca.as_str()),
        ],
    )?;
    berlin.restart(1)?;
    let settings = format!(
        "bootstrap.servers={}\nsecurity.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={ca}\n",
        sites.far_address(BERLIN)
    );
    std::fs::write(sites.cluster_files(BERLIN).join("secured.properties"), settings)?;
    await_advice(sites, "status --cluster secured", "runbook certificate-expired").await
}

#[tokio::test]
async fn cases_05_06_36_a_lost_source_is_named_and_its_time_survives_a_restart() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 2)]).await?;
    let page = stage.sites.kagami(WAIT).await?;
    assert!(page.contains("2 of 2 nodes answer") && page.contains(env!("CARGO_PKG_VERSION")), "{page}");
    let alive_ms = now_ms();
    stage.paris.write("orders", 0, batch(&["last"])).await?;
    let end = stage.caught_up("orders", 0).await?;
    stage.paris.kill(1)?;

    let silent = await_condition(&stage.sites, "source_silent").await?;
    assert!(time_ms(&silent["silent_since"])? >= alive_ms - 1_000, "{silent}");
    let outcome =
        stage.sites.run_until(STATUS, |outcome| outcome.output.contains("2 waiting for the source")).await?;
    let page = outcome.output;
    assert!(outcome.code == 1 && page.contains("paris has been unreachable since"), "{page}");
    assert!(page.matches("Not ready").count() == 1 && !page.contains(" 0 records"), "{page}");
    run_next_commands(&stage.sites, &page).await?;
    let of_paris = stage.sites.json("status --cluster paris").await?;
    assert!(of_paris.0 == 1 && of_paris.1["mirrors"].is_null(), "{of_paris:?}");
    json_schema::check("status", &of_paris.1);

    await_recorded_silence(&stage).await?;
    await_event(&stage, "mirror.source_silent").await?;
    age_grows_through_a_restart(&mut stage).await?;
    let (_, rows) = stage.sites.json("mirror describe --cluster berlin").await?;
    json_schema::check("mirror describe", &rows);
    assert!(
        rows[0]["source_offset"] == end && rows[0]["destination_offset"] == end && rows[0]["lag"] == -1,
        "{rows}"
    );
    let waited = stage.sites.run(&format!("{WAIT} --timeout 3")).await?;
    let lines: Vec<&str> = waited.errors.lines().collect();
    assert!(waited.code == 3 && lines.windows(2).all(|pair| pair[0] != pair[1]), "{waited:?}");
    // The restart has ended the broker's report of the rounds.
    let preview = "mirror failover --cluster berlin --all --dry-run";
    stage.sites.run_until(preview, |told| told.output.contains("NOT KNOWN when they were last")).await?;
    let tells_how_far = |told: &Outcome| {
        let words = ["0 of 2 partitions compared", "Give more time with --timeout"];
        told.code == 3 && words.iter().all(|words| told.errors.contains(words))
    };
    stage.sites.run_until("mirror verify --cluster berlin --timeout 1", tells_how_far).await?;

    let is_logged_again = |_: &_| stage.berlin.cluster.log(1).matches("mirror.source_silent").count() > 1;
    stage.sites.run_until(STATUS, is_logged_again).await?;
    stage.paris.restart(1)?;
    stage.sites.kagami(WAIT).await?;
    await_event(&stage, "mirror.source_back").await
}

#[tokio::test]
async fn case_36_the_time_of_a_source_that_hangs_survives_a_restart() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 2)]).await?;
    // The leader must store the time while its fetch still hangs.
    stage.sites.kagami("mirror alter --cluster berlin --config request.timeout.ms=600000").await?;
    for partition in [0, 1] {
        stage.paris.write("orders", partition, batch(&["last"])).await?;
        stage.caught_up("orders", partition).await?;
    }
    stage.sites.kagami(WAIT).await?;
    stage.paris.pause(1)?;
    await_recorded_silence(&stage).await?;
    age_grows_through_a_restart(&mut stage).await?;
    stage.paris.resume(1)?;
    stage.sites.kagami(WAIT).await.map(drop)
}

/// ADR 57. The test uses no fault point: a write that is held never fails, so the leader would name no obstacle.
#[tokio::test]
async fn a_leader_that_cannot_write_its_state_blames_the_source_only_while_the_source_is_gone() -> Result<()>
{
    let needs_both = ClusterSpec::new(1, 2)
        .with("mirror.state.topic.min.isr", "2")
        .with("broker.session.timeout.ms", "9000");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), needs_both).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&["before"])).await?;
    stage.caught_up("orders", 0).await?;
    stage.berlin.client.await_isr(MIRROR_STATE_TOPIC, 2, LIMIT).await?;

    // The leader must stay, because only the leader has an answer to store.
    let leader = stage.berlin.leader("orders", 0).await?;
    let other = if leader == 1 { 2 } else { 1 };
    stage.berlin.stop(other)?;
    stage.berlin.ignore(other);
    stage.berlin.client.await_isr(MIRROR_STATE_TOPIC, 1, LIMIT).await?;
    stage.sites.set_link(Link::Refused);
    let write_has_failed = |all: &[Partition]| {
        all.iter().any(|one| {
            one.reason.as_deref().is_some_and(|reason| codes_in(reason).contains(&ReasonCode::Coordinator))
        })
    };
    stage.berlin.await_described(DR, "the leader cannot store the last answer", write_has_failed).await?;

    stage.sites.set_link(Link::Open);
    stage.paris.write("orders", 0, batch(&["meanwhile"])).await?;
    // The leader says these words only when the source's answer is overdue. An earlier page would prove nothing.
    let names_the_topic = |told: &Outcome| {
        let page = told.output.split_whitespace().collect::<Vec<_>>().join(" ");
        page.contains("copies nothing until it can use __mirror_state")
            && !page.contains("SOURCE UNREACHABLE")
    };
    let told = stage.sites.run_until(STATUS, names_the_topic).await?;
    assert!(told.code == 1 && told.output.contains("NOT KNOWN"), "{told:?}");

    stage.sites.set_link(Link::Refused);
    stage.sites.run_until(STATUS, |told| told.output.contains("SOURCE UNREACHABLE")).await?;

    stage.sites.set_link(Link::Open);
    stage.berlin.restart(other)?;
    assert_eq!(stage.caught_up("orders", 0).await?, 2);
    await_condition(&stage.sites, "copying").await.map(drop)
}

#[tokio::test]
async fn a_restart_raises_no_alarm_about_the_coordinators() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.kagami(WAIT).await?;
    stage.berlin.stop(1)?;
    stage.berlin.restart(1)?;
    let waited = stage.sites.run(WAIT).await?;
    assert!(waited.code == 0 && !waited.errors.contains("cannot load"), "{waited:?}");
    let log = stage.berlin.cluster.log(1);
    assert!(!log.contains("coordinator shard cannot be served"), "{log}");
    Ok(())
}

#[tokio::test]
async fn case_07_a_short_stall_of_the_source_raises_no_alarm() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.kagami(WAIT).await?;
    let stall = Instant::now();
    stage.paris.write("orders", 0, batch(&["last"])).await?;
    stage.caught_up("orders", 0).await?;
    stage.paris.pause(1)?;
    sleep(Duration::from_secs(3)).await;
    let outcome = stage.sites.run(STATUS).await?;
    // On a loaded machine the stall can become a real silence.
    assert!(outcome.code == 0 || stall.elapsed() > Duration::from_secs(5), "{outcome:?}");
    stage.paris.resume(1)?;
    stage.sites.kagami(WAIT).await?;
    for wrong in ["status", "status --cluster rome", "status --cluster berlin --watch --wait"] {
        assert_eq!(stage.sites.run(wrong).await?.code, 2, "{wrong}");
    }
    Ok(())
}

#[tokio::test]
async fn case_08_the_partitions_of_a_broker_that_hangs_are_shown_with_that_reason() -> Result<()> {
    let never_fences = ClusterSpec::new(1, 2).with("broker.session.timeout.ms", "300000");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), never_fences).await?;
    stage.mirror(&[("orders", 4)]).await?;
    stage.sites.kagami(WAIT).await?;
    // The cluster's file names this broker first.
    stage.berlin.pause(1)?;
    let (status, preview) = tokio::try_join!(
        stage
            .sites
            .run_until(STATUS, |outcome| outcome.output.contains("Partitions: 2 UNKNOWN · 2 MIRRORING")),
        stage.sites.kagami("mirror failover --cluster berlin --all --dry-run"),
    )?;
    assert!(
        status.code == 1 && status.output.contains("broker 1 is the leader and did not answer"),
        "{status:?}"
    );
    assert!(status.output.contains("For the others no time is known"), "{status:?}");
    assert!(
        preview.contains("4 partitions") && preview.contains("broker 1 leads it and did not answer"),
        "{preview}"
    );
    stage.berlin.resume(1)?;
    run_next_commands(&stage.sites, &status.output).await
}
