//! Synchronous mirroring as an operator and clients see it. Berlin copies from paris over a delayed line.

mod changing_sides;
mod cut_off_leader;
mod group_offsets;
mod hanging_leader;
mod joining;
mod journal;
mod leaving;
mod line_down;
pub mod load;
mod lost_in_commit;
mod lost_site;
mod refusals;
mod settling;
mod stopped_broker;
mod teller;
mod unclean_elections;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kagami_tests::client::Client;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_hold, await_status, await_sync};
use protocol::ErrorCode;
use protocol::mirror::describe_mirrors::DescribeMirrorsRequest;
use protocol::mirror::synchronous::DescribedSync;
use serde_json::{Value, json};

use crate::recovery::Stage;
use crate::support::{LIMIT, Side, batch, values, values_of};

const ORDERS: &str = "orders";
const PAYMENTS: &str = "payments";
const STATE_TOPIC: &str = "__mirror_state";
/// An asynchronous copy behind this line always lacks the newest records.
const LINE: Link = Link::Distant { delay: Duration::from_millis(15) };
const STRICT: &str = "--config mirror.sync.mode=strict";
/// Paris soon gives up waiting.
const IMPATIENT: &str = "--config mirror.sync.mode=strict --config mirror.sync.timeout.ms=1000";
/// Paris goes on waiting, however slow the machine is.
const PATIENT: &str = "--config mirror.sync.mode=strict --config mirror.sync.timeout.ms=120000";
const OFF: &str = "--config mirror.sync.mode=off";
const FAILOVER: &str = "mirror failover --cluster berlin --all";
/// Many round trips of the line.
const SHORT_WAIT_MS: i32 = 400;

fn small() -> ClusterSpec {
    ClusterSpec::new(1, 1)
}

/// One broker at each site. The mirror has these flags of `mirror alter`, and is in sync.
async fn in_sync(topics: &[(&str, i32)], flags: &str) -> Result<Stage> {
    let mut stage = Stage::small().await?;
    synchronise(&mut stage, topics, flags).await?;
    Ok(stage)
}

async fn synchronise(stage: &mut Stage, topics: &[(&str, i32)], flags: &str) -> Result<()> {
    stage.sites.set_link(LINE);
    stage.mirror(topics).await?;
    alter(stage, flags).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await.map(drop)
}

pub async fn alter(stage: &Stage, flags: &str) -> Result<()> {
    stage.sites.kagami(&format!("mirror alter --cluster berlin --mirror dr {flags}")).await.map(drop)
}

/// The JSON output of a command that must succeed.
pub async fn done(stage: &Stage, line: &str) -> Result<Value> {
    let (code, told) = stage.sites.json(line).await?;
    ensure!(code == 0, "kagami {line}: exit code {code}: {told:#}");
    json_schema::check(told["command"].as_str().context("the output names no command")?, &told);
    Ok(told)
}

/// A dry run of the failover that the mirror's coordinator has answered in time.
pub async fn preview(stage: &Stage) -> Result<Value> {
    eventually("the answer of the mirror's coordinator", LIMIT, || async {
        let told = done(stage, &format!("{FAILOVER} --dry-run")).await?;
        Ok((told["sync_topics"] == json!([]) || !told["groups_in_use"].is_null()).then_some(told))
    })
    .await
}

async fn claims_nothing_lost(stage: &Stage) -> Result<bool> {
    let preview = preview(stage).await?;
    preview["nothing_lost"].as_bool().with_context(|| format!("{preview:#}"))
}

async fn sync_at_berlin(stage: &Stage) -> Result<Value> {
    let (_, status) = await_status(&stage.sites, BERLIN, |status| status["mirrors"][0].is_object()).await?;
    json_schema::check("status", &status);
    Ok(status["mirrors"][0]["sync"].clone())
}

/// What one broker tells of the only mirror.
async fn described_sync(berlin: &Side) -> Result<DescribedSync> {
    eventually("the description of the mirror", LIMIT, || async {
        let request = DescribeMirrorsRequest::default().into();
        match berlin.client.another().call_any(request, i16::MAX).await? {
            protocol::Response::DescribeMirrors(mut answer) => {
                Ok(answer.mirrors.pop().and_then(|it| it.sync))
            }
            _ => Ok(None),
        }
    })
    .await
}

async fn await_no_hold(stage: &Stage, site: &str) -> Result<()> {
    await_status(&stage.sites, site, |status| status["holds"] == json!([])).await.map(drop)
}

/// Kills all processes of a site.
pub fn lose(side: &mut Side) -> Result<()> {
    [side.awake_brokers(), side.cluster.controllers()].concat().into_iter().try_for_each(|id| side.kill(id))
}

pub fn revive(side: &mut Side) -> Result<()> {
    [side.cluster.controllers(), side.cluster.brokers()]
        .concat()
        .into_iter()
        .try_for_each(|id| side.restart(id))
}

/// The first answer of a leader to a batch with acks=all. The leader waits only briefly.
pub async fn answer_to(client: &Client, topic: &str, partition: i32, records: Bytes) -> Result<ErrorCode> {
    eventually("the answer of a leader", LIMIT, || async {
        let produced =
            client.another().produce_with(topic, partition, records.clone(), -1, SHORT_WAIT_MS).await?;
        let code = ErrorCode::from_code(produced.error_code).context("an unknown error code")?;
        let is_no_leader =
            matches!(code, ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition);
        ensure!(!is_no_leader, "{}", code.name());
        Ok(Some(code))
    })
    .await
}

/// The leader waits for the copy in vain, or has given up and refuses the batch.
pub async fn ensure_waits(side: &Side, topic: &str, partition: i32, records: Bytes) -> Result<()> {
    let code = answer_to(&side.client, topic, partition, records).await?;
    let waits = matches!(code, ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicas);
    ensure!(waits, "{topic}-{partition} answers {} without its copy", code.name());
    Ok(())
}

/// All that a consumer gets from a partition without transactions.
pub async fn consumed(side: &mut Side, topic: &str, partition: i32) -> Result<Vec<String>> {
    side.end(topic, partition).await?;
    values_of(&side.consume(topic, partition).await?)
}

/// The source acknowledges a record only when consumers of the copy can read that record.
pub async fn ensure_synchronous(source: &mut Side, copy: &mut Side, topic: &str) -> Result<()> {
    for value in values("synchronous", 3) {
        let offset = source.write(topic, 0, batch(&[value])).await?;
        let end = copy.end(topic, 0).await?;
        ensure!(end > offset, "offset {offset} of {topic} is acknowledged, and the copy ends at {end}");
    }
    Ok(())
}
