//! The controllers' test writes, and the test connections to the bootstrap listeners.

use std::fs;

use kagami_tests::bootstrap_listeners;
use tokio::net::{TcpListener, TcpStream};

use super::status::await_one_answer;
use super::*;

fn answer<'a>(status: &'a Value, question: &str) -> &'a Value {
    let mut answers = status["answers"].as_array().into_iter().flatten();
    answers.find(|answer| answer["id"] == question).unwrap_or(&Value::Null)
}

async fn await_answer(api: &Api, question: &str, wanted: &str) -> Result<Value> {
    api.get_until("/v1/status", |status| answer(status, question)["answer"] == wanted).await
}

fn gauge(mirror: &str, question: &str, answer: &str) -> String {
    format!(r#"readiness_answer{{mirror="{mirror}",question="{question}",answer="{answer}"}}"#)
}

async fn await_log(side: &Side, text: &str) -> Result<()> {
    eventually(text, LIMIT, || async { Ok(side.cluster.log(1).contains(text).then_some(())) }).await
}

fn add_listener(side: &Side, production: &Side) -> Result<()> {
    side.cluster.set_properties(1, &[("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT")])?;
    bootstrap_listeners::add(&side.cluster, Some(&production.cluster))
}

/// Not even root can write to a directory.
fn break_probe_file(side: &Side, controller: i32) -> Result<()> {
    let directory = side.cluster.data_directory(controller);
    std::os::unix::fs::symlink(".", directory.join("link"))?;
    Ok(fs::rename(directory.join("link"), directory.join("disk.probe"))?)
}

#[tokio::test]
async fn a_failed_test_write_fails_the_check_and_the_previews_but_not_the_failover() -> Result<()> {
    let Pair { source, mut here } = start(spec(1), spec(1)).await?;
    let api = Api::of(&here.cluster, 101);
    api.mirror(&source).await?;
    let status = await_answer(&api, "failover", "yes").await?;
    ensure!(answer(&status, "clients")["answer"] == "not_used", "{status}");

    break_probe_file(&here, 101)?;
    here.await_gauge(1, &gauge("dr", "failover", "no"), 1.0..).await?;
    ensure!(!await_one_answer(&here, Some("quorum_cannot_write")).await?);
    let drill = api.operate(OPERATIONS, json!({"kind": "drill", "dry_run": true}), "done").await?;
    let copy = &drill["copy"];
    ensure!(copy["ready"] == false && copy["reasons"].to_string().contains("quorum_cannot_write"), "{drill}");
    let bootstrap = here.bootstrap();
    let failover = ["mirror", "failover", "--bootstrap-server", &bootstrap, "--all"];
    let (_, preview, errors) = here.run_kagami(&[&failover[..], &["--dry-run"]].concat()).await?;
    ensure!(preview.contains("disk.probe"), "{preview}{errors}");

    here.kagami(&failover).await?;
    here.write(TOPIC, 0, batch(&["after"])).await?;
    await_answer(&api, "failover", "not_used").await.map(drop)
}

#[tokio::test]
async fn the_test_write_of_a_majority_stays_known_during_an_election() -> Result<()> {
    let Pair { source, mut here } = start(spec(1), spec(3)).await?;
    Api::of(&here.cluster, 101).mirror(&source).await?;
    let yes = gauge("dr", "failover", "yes");
    here.await_gauge(1, &yes, 1.0..).await?;
    let (survivor, active) = (standby(&mut here).await?, here.active_controller().await?);
    here.kill(active)?;

    // Only the next active controller can report this fault.
    break_probe_file(&here, survivor)?;
    let page = eventually("another answer", LIMIT, || async {
        let page = kagami_tests::http::get(&here.cluster.metrics_address(1), "/metrics").await?.body;
        Ok((!page.contains(&yes)).then_some(page))
    })
    .await?;
    ensure!(page.contains(&gauge("dr", "failover", "no")), "{page}");

    here.restart(active)?;
    here.await_gauge(1, &yes, 1.0..).await
}

#[tokio::test]
async fn another_program_on_the_bootstrap_port_fails_the_check_before_and_after_a_failover() -> Result<()> {
    let Pair { source, mut here } = start(spec(1), spec(1)).await?;
    here.stop(1)?;
    add_listener(&here, &source)?;
    here.restart(1)?;
    here.await_start().await?;
    let api = Api::of(&here.cluster, 101);
    api.mirror(&source).await?;
    await_answer(&api, "clients", "yes").await?;

    let other_program = TcpListener::bind(&bootstrap_listeners::addresses(&here.cluster)[0]).await?;
    here.await_gauge(1, &gauge("dr", "clients", "no"), 1.0..).await?;
    ensure!(!await_one_answer(&here, Some("listener_faulty")).await?);
    here.await_gauge(1, &gauge("", "clients", "no"), 1.0..).await?;
    let told = here.kagami(&["mirror", "failover", "--bootstrap-server", &here.bootstrap(), "--all"]).await?;
    ensure!(
        told.contains("is FAULTY") && told.contains("bootstrap.servers=") && !told.contains("is open"),
        "{told}"
    );
    await_log(&here, "cannot open the bootstrap listener").await?;
    let status = await_answer(&api, "clients", "no").await?;
    ensure!(status["findings"].to_string().contains("BOOT at broker 1: another program"), "{status}");

    drop(other_program);
    await_answer(&api, "clients", "yes").await?;
    ensure!(bootstrap_listeners::is_open_at(&here.cluster, 0).await);
    Ok(())
}

#[tokio::test]
async fn production_without_a_mirror_finds_a_full_listener_and_counts_no_test_connection() -> Result<()> {
    let mut side = Side::start(spec(1)).await?;
    side.stop(1)?;
    add_listener(&side, &side)?;
    let settings = [("listener.name.boot.max.connections", "1"), ("mirror.bootstrap.wait.ms", "0")];
    side.cluster.set_properties(1, &settings)?;
    side.restart(1)?;
    await_log(&side, "the bootstrap listener is open").await?;
    let address = bootstrap_listeners::addresses(&side.cluster).remove(0);
    let client =
        eventually("the port", LIMIT, || async { Ok(Some(TcpStream::connect(&address).await?)) }).await?;

    side.await_gauge(1, &gauge("", "clients", "no"), 1.0..).await?;
    await_one_answer(&side, Some("listener_faulty")).await?;

    // A mirror that the listener does not follow neither gets the fault nor hides it.
    let (api, third) = (Api::of(&side.cluster, 101), Side::start(spec(1)).await?);
    api.expect(201, "PUT /v1/mirrors/other", json!({"configs": {"bootstrap.servers": third.bootstrap()}}))
        .await?;
    side.await_gauge(1, &gauge("other", "clients", "not_used"), 1.0..).await?;
    let status = await_answer(&api, "clients", "no").await?;
    ensure!(answer(&status["mirrors"][0], "clients")["answer"] == "not_used", "{status}");
    side.kagami(&["mirror", "delete", "--bootstrap-server", &side.bootstrap(), "--mirror", "other"]).await?;

    drop(client);
    await_answer(&api, "clients", "yes").await?;
    await_one_answer(&side, None).await?;
    side.await_gauge(1, r#"connections_accepted_total{listener="BOOT"}"#, 1.0..=1.0).await?;
    side.await_gauge(1, r#"connections_refused_total{listener="BOOT"}"#, ..=0.0).await
}
