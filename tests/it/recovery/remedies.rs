//! The commands that findings print run as printed. Other tests do the same for the states that they reach anyway.

use anyhow::{Context, Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::bootstrap_listeners;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::process::Outcome;
use kagami_tests::proxy::Link;
use kagami_tests::remedy::command_below;
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::status::{await_status, await_sync};
use serde_json::{Value, json};

use super::Stage;
use super::roles::{add_listeners, await_role};
use crate::http_api::{Api, spec};
use crate::support::{LIMIT, TOPIC_RESOURCE, batch, values};

/// What an operator would put in place of the placeholders.
const FILLED: [(&str, &str); 3] =
    [("MIRROR_USER", "User:ANONYMOUS"), ("=LIST", "=orders"), ("=POLICY", "=delete")];
const ALTER: &str = "mirror alter --cluster berlin --mirror dr --config";
const FAILOVER: &str = "mirror failover --cluster berlin --all";

fn findings<'a>(status: &'a Value, code: &'a str) -> impl Iterator<Item = &'a Value> {
    status["findings"].as_array().into_iter().flatten().filter(move |found| found["code"] == code)
}

/// Waits for a finding with this code. Gives its commands without the program's name.
pub async fn await_remedies(sites: &Sites, site: &str, code: &str) -> Result<Vec<String>> {
    eventually(code, LIMIT, || async {
        let (_, status) = sites.json(&format!("status --cluster {site}")).await?;
        let mut lines = Vec::new();
        for remedy in findings(&status, code).filter_map(|found| found["remedy"].as_array()).flatten() {
            let line = remedy["command"].as_str().and_then(|line| line.strip_prefix("kagami "));
            let line = line.with_context(|| format!("another program: {remedy}"))?.to_owned();
            lines.push(FILLED.iter().fold(line, |line, (name, value)| line.replace(name, value)));
        }
        ensure!(!lines.is_empty(), "{}", status["findings"]);
        Ok(Some(lines))
    })
    .await
}

/// Gives the commands. Each must succeed, but a status may be unhealthy, and `unfence` is only for a lost site.
pub async fn run_remedies(sites: &Sites, site: &str, code: &str) -> Result<Vec<String>> {
    let lines = await_remedies(sites, site, code).await?;
    for line in &lines {
        let has_worked = |told: &Outcome| {
            told.code == 0
                || (line.starts_with("status") && told.output.contains("Not ready"))
                || (line.starts_with("mirror unfence") && told.errors.contains("--despite-failover"))
        };
        sites.run_until(line, has_worked).await?;
    }
    Ok(lines)
}

/// Also repeats a dry run in earnest, and waits until the finding has gone.
async fn repair(sites: &Sites, site: &str, code: &str) -> Result<()> {
    if let Some(line) = run_remedies(sites, site, code).await?[0].strip_suffix(" --dry-run") {
        sites.kagami(&format!("{line} --yes")).await?;
    }
    await_status(sites, site, |status| findings(status, code).next().is_none()).await.map(drop)
}

/// Waits until a preview has an obstacle with these words. Gives its command without the program's name.
async fn await_obstacle(sites: &Sites, preview: &str, words: &str) -> Result<String> {
    let told = sites.run_until(preview, |told| told.code == 1 && told.errors.contains(words)).await?;
    Ok(command_below(&told.errors, words)?.replacen("kagami ", "", 1))
}

fn with_authorizer() -> ClusterSpec {
    ClusterSpec::new(1, 1)
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("allow.everyone.if.no.acl.found", "true")
}

async fn mirrored() -> Result<Stage> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    Ok(stage)
}

/// Paris lets the mirror copy `orders`, and change nothing.
async fn with_few_permissions() -> Result<Stage> {
    let mut stage = Stage::start(with_authorizer(), ClusterSpec::new(1, 1)).await?;
    add_listeners(&mut stage).await?;
    stage.mirror(&[("orders", 1)]).await?;
    for acl in ["--mirror dr --operation describe", "--topic orders --operation read,describe-configs"] {
        stage.sites.kagami(&format!("acl add --cluster paris --principal User:ANONYMOUS {acl}")).await?;
    }
    Ok(stage)
}

#[tokio::test]
async fn the_printed_grants_let_a_failover_notify_and_fence_its_source() -> Result<()> {
    let stage = with_few_permissions().await?;
    let sites = &stage.sites;
    let before = await_remedies(sites, BERLIN, "source_stays_open").await?;
    sites.kagami(&format!("{FAILOVER} --fence-source")).await?;
    assert_eq!(await_remedies(sites, BERLIN, "source_not_fenced").await?, before);
    assert_eq!(run_remedies(sites, BERLIN, "old_source_not_told").await?, before);
    await_role(&stage, PARIS, "superseded").await?;

    let names_topic = |found: &Value| found["topics"] == json!(["orders"]);
    await_status(sites, BERLIN, |status| findings(status, "source_not_fenced").any(names_topic)).await?;
    repair(sites, BERLIN, "source_not_fenced").await?;
    await_status(sites, PARIS, |status| status.to_string().contains("fenced_by_failover")).await.map(drop)
}

#[tokio::test]
async fn the_printed_failover_sets_the_fence_that_its_user_was_not_allowed_to_order() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 1), with_authorizer()).await?;
    stage.mirror(&[("orders", 1)]).await?;
    let (sites, acl) = (&stage.sites, "--cluster berlin --principal User:ANONYMOUS --topic orders");
    let denial = format!("{acl} --operation alter-configs --permission deny");
    // Only a repeated failover goes on without that permission.
    sites.kagami(FAILOVER).await?;
    sites.kagami(&format!("acl add {acl} --operation all")).await?;
    sites.kagami(&format!("acl add {denial}")).await?;
    sites.kagami(&format!("{FAILOVER} --fence-source")).await?;
    await_remedies(sites, BERLIN, "source_not_fenced").await?;
    sites.kagami(&format!("acl remove {denial}")).await?;
    repair(sites, BERLIN, "source_not_fenced").await?;
    await_status(sites, PARIS, |status| status.to_string().contains("fenced_by_failover")).await.map(drop)
}

#[tokio::test]
async fn the_printed_commands_of_a_preview_end_a_pause_and_name_a_missing_leader() -> Result<()> {
    let berlin = ClusterSpec::new(1, 2).with("default.replication.factor", "1");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), berlin).await?;
    stage.mirror(&[("orders", 1), ("payments", 2)]).await?;
    stage.sites.kagami("mirror failover --cluster berlin --topic payments --yes").await?;
    let add = "mirror add --cluster berlin --topic payments --dry-run";

    stage.sites.kagami("mirror pause --cluster berlin").await?;
    let resume = await_obstacle(&stage.sites, add, "end the pause first").await?;
    stage.sites.kagami(&resume).await?;
    stage.sites.kagami(&resume.replace(" --dry-run", "")).await?;
    stage.sites.run_until(add, |told| told.code == 0).await?;

    stage.berlin.stop(2)?;
    let status =
        await_obstacle(&stage.sites, &format!("{add} --timeout 4"), "the brokers cannot count").await?;
    let told = stage.sites.run(&status).await?;
    ensure!(told.code == 1 && told.output.contains("broker 2"), "{told:?}");
    Ok(())
}

#[tokio::test]
async fn the_printed_commands_correct_lists_that_match_no_topic() -> Result<()> {
    let stage = mirrored().await?;
    stage.sites.kagami(&format!("{ALTER} 'mirror.topics.include=orders,pay.*'")).await?;
    repair(&stage.sites, BERLIN, "pattern_fits_nothing").await?;
    stage
        .sites
        .kagami(&format!("{ALTER} mirror.sync.mode=strict --config mirror.sync.topics=odrers"))
        .await?;
    repair(&stage.sites, BERLIN, "sync_topic_missing").await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await.map(drop)
}

#[tokio::test]
async fn the_printed_command_ends_a_synchronous_mode_that_the_source_refuses() -> Result<()> {
    let mut stage = with_few_permissions().await?;
    // A source that answers would refuse the change itself.
    stage.paris.stop(1)?;
    stage.sites.kagami(&format!("{ALTER} mirror.sync.mode=strict")).await?;
    stage.paris.restart(1)?;
    repair(&stage.sites, BERLIN, "sync_refused").await
}

#[tokio::test]
async fn the_printed_commands_after_a_failover_fail_back_and_fetch_a_topic_that_was_left_behind() -> Result<()>
{
    let mut stage = mirrored().await?;
    stage.sites.kagami(&format!("{ALTER} 'mirror.topics.include=.*'")).await?;
    stage.sites.kagami(FAILOVER).await?;
    stage.berlin.set_config(TOPIC_RESOURCE, "orders", "cleanup.policy", "").await?;
    repair(&stage.sites, BERLIN, "source_keeps_less").await?;
    stage.paris.client.create_topic("late", 1, 1, &[]).await?;
    repair(&stage.sites, PARIS, "superseded").await?;
    run_remedies(&stage.sites, BERLIN, "left_behind").await?;
    stage.paris.write("late", 0, batch(&["left"])).await?;
    stage.berlin.await_end("late", 0, 1).await
}

#[tokio::test]
async fn the_printed_command_shows_what_the_end_of_a_pause_would_delete() -> Result<()> {
    let mut stage = mirrored().await?;
    stage.paris.write("orders", 0, batch(&values("paris", 5))).await?;
    stage.caught_up("orders", 0).await?;
    stage.sites.kagami("mirror pause --cluster berlin --for 8s").await?;
    stage.paris.delete_records("orders", 0, 5).await?;
    let lines = await_remedies(&stage.sites, BERLIN, "needs_consent").await?;
    let told = stage.sites.run(&lines[0]).await?;
    ensure!(told.errors.contains("(orders 5)") && told.errors.contains("--delete-older-records"), "{told:?}");
    Ok(())
}

#[tokio::test]
async fn the_printed_commands_of_a_drill_work_without_the_source() -> Result<()> {
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.kagami("status --cluster berlin --wait").await?;
    let _drill = stage.sites.spawn("mirror drill --cluster berlin --for 1h --yes")?;
    await_remedies(&stage.sites, BERLIN, "drill").await?;
    stage.sites.set_link(Link::Refused);
    run_remedies(&stage.sites, BERLIN, "source_silent").await?;
    run_remedies(&stage.sites, BERLIN, "drill").await.map(drop)
}

#[tokio::test]
async fn the_printed_drain_moves_the_replicas_of_an_unregistered_broker() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 3)).await?;
    stage.berlin.client.create_topic("orders", 3, 2, &[]).await?;
    stage.berlin.stop(3)?;
    let unregister = "quorum unregister-broker --cluster berlin --node-id 3";
    stage.sites.run_until(unregister, |told| told.code == 0).await?;
    let names_key = |found: &Value| found["advice"].to_string().contains("new key");
    await_status(&stage.sites, BERLIN, |status| findings(status, "unregistered_broker").any(names_key))
        .await?;
    repair(&stage.sites, BERLIN, "unregistered_broker").await
}

#[tokio::test]
async fn a_source_whose_listener_does_not_know_the_first_cluster_says_so() -> Result<()> {
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    bootstrap_listeners::add(&stage.paris.cluster, None)?;
    stage.paris.stop(1)?;
    stage.paris.restart(1)?;
    stage.paris.await_start().await?;
    stage.mirror(&[("orders", 1)]).await?;
    let is_told = |status: &Value| findings(status, ReasonCode::SourceListenerClosed.name()).next().is_some();
    await_status(&stage.sites, PARIS, is_told).await?;
    stage.paris.await_gauge(1, r#"readiness_answer{mirror="",question="clients",answer="no"}"#, 1.0..).await
}

#[tokio::test]
async fn http_gives_the_codes_for_a_copy_on_both_sides_and_for_a_failback_without_topics() -> Result<()> {
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.create_mirror("back", &stage.sites.far_address(BERLIN)).await?;
    let (paris, add) = (Api::of(&stage.paris.cluster, 101), json!({"kind": "add", "topics": ["orders"]}));
    let ended = paris.operate("POST /v1/mirrors/back/operations", add, "failed").await?;
    assert_eq!(ended["reason"]["code"], "copied_from_here");

    // Without any topic at the source, a failback has nothing to take.
    stage.sites.kagami(&format!("{FAILOVER} --yes")).await?;
    stage.berlin.delete_topic("orders").await?;
    let ended =
        paris.operate("POST /v1/mirrors/back/operations", json!({"kind": "failback"}), "failed").await?;
    assert_eq!(ended["reason"]["code"], ReasonCode::Refused.name(), "{ended}");
    Ok(())
}
