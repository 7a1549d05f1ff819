//! Types the tutorial's last example on a terminal: a topic of Kafka goes over to Kagami, and comes home.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use common::network::ports::unused_ports;
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;

use super::{LIMIT, NEWEST, Side};
use crate::cluster::ClusterSpec;
use crate::group_offset::GroupOffset;
use crate::json_schema;
use crate::kafka::RealKafka;
use crate::process::Outcome;
use crate::sites::Sites;
use crate::transactional::{Producer, Version, batch_of, read_to_end};

const PAGE: &str = "../docs/start/tutorial.md";
const HEADING: &str = "## Mirror your own Kafka";
const QUESTION: &str = "to go on (";

pub async fn run() -> Result<()> {
    let with_acls = ClusterSpec::new(0, 1)
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:ANONYMOUS");
    let kafka = RealKafka::start_as(NEWEST, &with_acls).await?;
    let topic: &str = format!("orders-{}", std::process::id()).leak();
    let (paris, group) = (Side::new(&kafka.bootstrap()), GroupOffset { group: topic, topic });
    paris.client().create_topic(topic, 2, -1, &[]).await?;
    paris.write(topic, 0, "first", 10).await?;
    group.commit(&paris, 4, -1).await?;

    let (sites, port) = (Sites::without_clusters()?, unused_ports(3)?);
    let acl = format!("--principal User:shop --operation read --topic {topic}");
    sites.kagami(&format!("acl add --bootstrap-server {} {acl}", paris.bootstrap)).await?;
    let berlin = Side::new(&format!("127.0.0.1:{port}"));
    let lines = example()?.into_iter().map(|line| {
        line.replace("$kafka", &paris.bootstrap).replace("$here", &berlin.bootstrap).replace("orders", topic)
    });
    let [dev, create, skip_acls, status, leave, fail_back, go_home]: [String; 7] =
        Vec::from_iter(lines).try_into().ok().context("the example has other commands")?;
    let data = sites.directory().join("data");
    let mut dev = sites.spawn(&format!("{dev} --directory {} --port {port}", data.display()))?;
    dev.await_text("Ctrl-C ends it").await?;
    berlin.client().await_brokers(1, LIMIT).await?;
    let addresses = (paris.bootstrap.as_str(), berlin.bootstrap.as_str());
    try_swapped(&sites, &create, addresses).await?;
    sites.kagami(&create).await?;
    sites.kagami(&skip_acls).await?;
    sites.kagami(&status).await?;
    for flag in ["--dry-run", "--yes"] {
        let early = sites.kagami(&format!("{go_home} {flag}")).await?;
        ensure!(early.contains("No topic moves") && !early.contains("Clients may move"), "{early}");
    }

    try_swapped(&sites, &leave, addresses).await?;
    let shown = answer(&sites, &leave).await?;
    ensure!(shown.contains("kafka-configs.sh"), "the lines that lift the fence are missing: {shown}");
    ensure!(refusal(&paris, topic).await? == ErrorCode::MessageTooLarge.code(), "Kafka is not fenced");
    ensure!(group.read(&berlin).await?.0 == 4, "the group's offset did not go over");
    let mut producer = Producer::start(&berlin, topic, Version::Two, 60_000).await?;
    for (value, commits) in [("committed", true), ("aborted", false), ("last", true)] {
        producer.send(topic, 0, &[value.to_owned()]).await?;
        producer.end(commits).await?;
    }
    let written = read_to_end(&mut berlin.client(), topic, 0).await?;
    group.commit(&berlin, 14, -1).await?;

    try_swapped(&sites, &fail_back, addresses).await?;
    let (code, previewed) = sites.json(&format!("{fail_back} --dry-run")).await?;
    json_schema::check("mirror failback", &previewed);
    ensure!(code == 0 && paris.end(topic, 0).await? == 10, "{previewed:#}");
    let shown = answer(&sites, &fail_back).await?;
    ensure!(shown.contains("PADDING") && shown.contains("pads"), "the preview names no pads: {shown}");
    berlin.write(topic, 1, "during the push", 3).await?;
    let here = format!("--bootstrap-server {}", berlin.bootstrap);
    for (verb, flags) in [("mirror describe", ""), ("status", "--wait")] {
        let (code, told) = sites.json(&format!("{verb} {here} {flags}")).await?;
        json_schema::check(verb, &told);
        ensure!(code == 0 && told.to_string().to_lowercase().contains(r#":"pushing""#), "{told:#}");
    }

    try_swapped(&sites, &go_home, addresses).await?;
    answer(&sites, &go_home).await?;
    let at_kafka = paris.records(topic, 0, 0).await?.into_iter();
    let at_kafka: Vec<_> = at_kafka.map(|record| (record.offset, record.value.unwrap_or_default())).collect();
    ensure!(at_kafka == written, "Kafka has {at_kafka:?} in place of {written:?}");
    ensure!(group.read(&paris).await?.0 == 14, "the group's offset did not come home");
    ensure!(refusal(&berlin, topic).await? == ErrorCode::ReadOnlyTopic.code(), "Kagami still takes writes");
    paris.await_configs(topic, &[]).await?;
    ensure!(paris.write(topic, 1, "home", 1).await? == 3, "the records of the push are missing");
    let (code, repeated) = sites.json(&format!("{go_home} --yes")).await?;
    json_schema::check("mirror switchover", &repeated);
    ensure!(code == 0, "{repeated:#}");
    sites.run_until(&format!("mirror verify {here}"), |outcome| outcome.code == 0).await.map(drop)
}

/// The arguments of each `kagami` in the first block of commands below the heading.
fn example() -> Result<Vec<String>> {
    let page = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE))?;
    let lines = page.split_once(HEADING).context(HEADING)?.1.lines();
    let is_code = |line: &&str| line.starts_with("    ");
    let block = lines.skip_while(|line| !is_code(line)).take_while(|line| is_code(line) || line.is_empty());
    let commands = block.filter_map(|line| line.split(['#', '&']).next()?.split_once("kagami "));
    Ok(commands.map(|(_, arguments)| arguments.trim().to_owned()).collect())
}

/// With swapped clusters, the command must print this line.
async fn try_swapped(sites: &Sites, line: &str, (one, other): (&str, &str)) -> Result<()> {
    let swapped = Vec::from_iter(line.split(one).map(|part| part.replace(other, one))).join(other);
    let advises = |told: &Outcome| told.errors.contains(&format!("kagami {line}"));
    let errors = sites.run_until(&format!("{swapped} --dry-run"), advises).await?.errors;
    let advice = errors.lines().find_map(|text| text.split_once("other direction: kagami "));
    sites.run_until(advice.context("no advice")?.1, |told| told.code == 0).await.map(drop)
}

/// Runs a command that asks for a name, and types that name. Returns all that the terminal has shown.
async fn answer(sites: &Sites, line: &str) -> Result<String> {
    let mut running = sites.spawn_on_terminal(line)?;
    running.await_text(QUESTION).await?;
    let shown = running.await_text("): ").await?;
    let name = shown.split_once(QUESTION).and_then(|(_, rest)| rest.split_once("): "));
    running.type_keys(&format!("{}\n", name.context("no name to type")?.0)).await?;
    running.finish().await?.success(line)
}

async fn refusal(side: &Side, topic: &str) -> Result<i16> {
    Ok(side.client().produce(topic, 0, batch_of(BatchBuilder::new(), &["x".to_owned()])).await?.error_code)
}
