//! A mirror is set up: the checks of `create`, and `apply`.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::json_schema;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};

use super::{DR, Stage};
use crate::failover::t02_documented::words;
use crate::support::{MIRROR_RESOURCE, Wanted, batch, now_ms};

const CREATE: &str = "mirror create --cluster berlin --mirror dr";
const APPLY: &str = "mirror apply --cluster berlin -f mirrors.toml";

/// Repeats a command that changes nothing, until the brokers have heard what the test has done before.
async fn comes_to(stage: &Stage, line: &str, code: i32, wanted: &[&str]) -> Result<()> {
    let outcome = stage.sites.run_until(line, |outcome| {
        let said = words(&format!("{} {}", outcome.output, outcome.errors));
        outcome.code == code && wanted.iter().all(|word| said.contains(word))
    });
    outcome.await.map(drop)
}

/// Only a silent link can tell the brokers here apart. The check waits 8 s for that link, so it runs only once.
async fn one_broken_pair_is_named(stage: &Stage, dry_run: &str) -> Result<()> {
    stage.sites.set_link_to(PARIS, 2, Link::SilentFor { pid: stage.berlin.cluster.pid(2)? });
    let told = stage.sites.run(dry_run).await?;
    let said = words(&format!("{} {}", told.output, told.errors));
    let names_the_pair = said.contains("reachable FAILED broker 2 here does not reach broker 2 there");
    let names_another = said.contains("broker 1 here does not reach") || said.contains("broker 1 there");
    ensure!(told.code == 1 && names_the_pair && !names_another, "{told:?}");
    Ok(())
}

#[tokio::test]
async fn cases_01_03_create_checks_the_source_and_may_be_repeated() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 2), ClusterSpec::new(1, 2)).await?;
    stage.paris.client.create_topic("orders", 2, 1, &[]).await?;
    stage.paris.client.create_topic("taken", 1, 1, &[]).await?;
    stage.berlin.client.create_topic("taken", 1, 1, &[]).await?;
    let create = format!("{CREATE} --source paris --topic 'ord.*'");
    let dry_run = format!("{create} --dry-run");
    let good = [
        "ok 2 of 2 brokers here reach 2 of 2",
        "rights ok",
        "ok 1 topic, 2 partitions",
        "% left",
        "clock ok",
    ];
    comes_to(&stage, &dry_run, 0, &good).await?;

    let mut early = BatchBuilder::new();
    early.push(now_ms() + 1_800_000, None, Some(b"from a clock that is fast"), &[]);
    stage.paris.write("orders", 1, early.build()).await?;
    comes_to(&stage, &dry_run, 0, &["clock warn a record of orders"]).await?;
    comes_to(&stage, &format!("{dry_run} --topic taken"), 1, &["topics FAILED taken (the name exists here"])
        .await?;
    comes_to(&stage, &format!("{CREATE} --source berlin"), 1, &["identity FAILED"]).await?;
    comes_to(&stage, &format!("{CREATE} --source [fe80::1]:80"), 1, &["mirror.source.allowed.hosts"]).await?;

    one_broken_pair_is_named(&stage, &dry_run).await?;
    stage.sites.set_link_to(PARIS, 2, Link::Refused);
    let broken =
        ["reachable FAILED broker 1 here does not reach broker 2", "broker 2 here does not reach broker 2"];
    comes_to(&stage, &dry_run, 1, &broken).await?;
    comes_to(&stage, &create, 1, &broken).await?;
    assert_eq!(stage.sites.json("mirror list --cluster berlin").await?, (0, json!([])));

    let (code, first) = stage.sites.json(&format!("{create} --force")).await?;
    ensure!(code == 0 && first["created"] == true, "{first}");
    comes_to(&stage, "mirror add --cluster berlin --topic orders --dry-run", 1, &broken).await?;
    stage.sites.set_link(Link::Open);
    stage.berlin.await_partitions(DR, "orders", 2, Wanted::State("MIRRORING")).await?;
    let configs = stage.berlin.configs(MIRROR_RESOURCE, DR, None).await?;
    comes_to(&stage, &create, 0, &["exists already"]).await?;
    for end in ["", "--dry-run", "--force"] {
        comes_to(&stage, &format!("{CREATE} --source other:9092 {end}"), 1, &["use mirror alter"]).await?;
    }
    assert_eq!(stage.berlin.configs(MIRROR_RESOURCE, DR, None).await?, configs);
    Ok(())
}

async fn apply(stage: &Stage) -> Result<Value> {
    let (code, applied) = stage.sites.json(APPLY).await?;
    json_schema::check("mirror apply", &applied);
    ensure!(code == 0, "{applied}");
    Ok(applied["changed"].clone())
}

#[tokio::test]
async fn case_30_apply_finds_drift_and_leaves_alone_what_the_file_does_not_name() -> Result<()> {
    let mut stage = Stage::small().await?;
    for topic in ["orders-eu", "orders-test", "payments"] {
        stage.paris.client.create_topic(topic, 1, 1, &[]).await?;
    }
    let path = stage.sites.directory().join("mirrors.toml");
    let config = "{ 'request.timeout.ms' = 20000, 'mirror.topics.exclude' = '.*-test' }";
    let write = |topics| {
        std::fs::write(&path, format!("[dr]\nsource = 'paris'\ntopics = {topics}\nconfig = {config}"))
    };
    let dry_run = &format!("{APPLY} --dry-run");
    write("['orders-.*', 'payments']")?;
    comes_to(&stage, dry_run, 4, &["mirror dr - - create", "orders-eu - - add", "payments - - add"]).await?;
    assert_eq!(apply(&stage).await?, 3);
    for topic in ["orders-eu", "payments"] {
        stage.berlin.await_partitions(DR, topic, 1, Wanted::State("MIRRORING")).await?;
    }
    assert_eq!(stage.sites.kagami(dry_run).await?, "Nothing to change.\n");

    let by_hand = "--config request.timeout.ms=25000 --config mirror.fetch.min.bytes=2";
    stage.sites.kagami(&format!("mirror alter --cluster berlin {by_hand}")).await?;
    comes_to(&stage, dry_run, 4, &["request.timeout.ms 25000 20000 set", "min.bytes 2 - left alone"]).await?;
    write("['orders-.*']")?;
    assert_eq!(apply(&stage).await?, 2);
    comes_to(&stage, dry_run, 0, &["payments copied - left alone"]).await?;
    stage.paris.write("payments", 0, batch(&["still copied"])).await?;
    assert_eq!(stage.caught_up("payments", 0).await?, 1);

    // A nightly job must not take production away from the site that has taken over.
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    comes_to(&stage, dry_run, 0, &["orders-eu writable - left alone"]).await?;
    assert_eq!(apply(&stage).await?, 0);
    stage.sites.kagami(&format!("{CREATE} --source paris --topic 'orders-.*'")).await?;
    stage.berlin.write("orders-eu", 0, batch(&["written here"])).await?;

    // Nor may the job bring back, read-only, a topic that production has deleted.
    stage.berlin.delete_topic("orders-eu").await?;
    comes_to(&stage, dry_run, 0, &["orders-eu absent - left alone"]).await?;
    assert_eq!(apply(&stage).await?, 0);
    let again = stage.sites.kagami(&format!("{CREATE} --source paris --topic 'orders-.*'")).await?;
    ensure!(again.contains("Added 0 topics"), "{again}");
    Ok(())
}

fn write_file(stage: &Stage, source: &str, topic: &str, config: &str) -> Result<()> {
    let text = format!("[dr]\nsource = '{source}'\ntopics = ['{topic}']\nconfig = {{ {config} }}");
    Ok(std::fs::write(stage.sites.directory().join("mirrors.toml"), text)?)
}

async fn applied_stage() -> Result<Stage> {
    let mut stage = Stage::small().await?;
    stage.paris.client.create_topic("orders", 1, 1, &[]).await?;
    write_file(&stage, "paris", "orders", "")?;
    apply(&stage).await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;
    Ok(stage)
}

#[tokio::test]
async fn apply_does_not_create_the_deleted_mirror_of_a_site_that_took_over() -> Result<()> {
    let stage = applied_stage().await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    stage.sites.kagami("mirror delete --cluster berlin").await?;
    for link in [Link::Open, Link::Refused] {
        stage.sites.set_link(link);
        let said = stage.sites.kagami(&format!("{APPLY} --force")).await?;
        ensure!(said.contains("Mirror dr is not created again"), "{said}");
        assert_eq!(apply(&stage).await?, 0);
        assert_eq!(stage.sites.json("mirror list --cluster berlin").await?, (0, json!([])));
    }
    Ok(())
}

#[tokio::test]
async fn apply_lets_a_first_source_create_a_mirror_with_the_name_of_its_role() -> Result<()> {
    let mut stage = applied_stage().await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    comes_to(&stage, "status --cluster paris", 1, &["SUPERSEDED"]).await?;
    stage.sites.kagami("mirror failover --cluster berlin --all --undo --yes").await?;
    comes_to(&stage, "status --cluster paris", 0, &["dr: production"]).await?;
    stage.berlin.client.create_topic("payments", 1, 1, &[]).await?;
    write_file(&stage, "berlin", "payments", "")?;
    stage.sites.kagami("mirror apply --cluster paris -f mirrors.toml").await?;
    stage.paris.await_partitions(DR, "payments", 1, Wanted::State("MIRRORING")).await.map(drop)
}

#[tokio::test]
async fn apply_sets_configs_without_the_source_but_refuses_an_address_that_stops_the_mirror() -> Result<()> {
    let stage = applied_stage().await?;
    // This address is the link to berlin, which first leads to a wrong cluster, and then to none.
    write_file(&stage, &stage.sites.far_address(BERLIN), "orders", "")?;
    for link in [Link::Open, Link::Refused] {
        stage.sites.set_link_to(BERLIN, 1, link);
        let refused = stage.sites.run(APPLY).await?;
        ensure!(refused.code == 1 && refused.output.contains("FAILED"), "{refused:?}");
    }

    stage.sites.set_link(Link::Refused);
    write_file(&stage, "paris", "orders", "'mirror.groups.exclude' = 'test-.*'")?;
    assert_eq!(apply(&stage).await?, 1);
    comes_to(&stage, &format!("{APPLY} --dry-run"), 0, &["could not be checked", "Nothing to change"]).await
}
