//! A mirror compares client quotas, and copies them if it is asked to.

use anyhow::{Context, Result};
use kagami_mirror::reason::ReasonCode::{self, MirrorThrottled, QuotasDiffer};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::process::Outcome;
use serde_json::Value;

use crate::recovery::Stage;

fn reason(told: &Outcome, code: ReasonCode, end: &str) -> Option<Value> {
    let status: Value = serde_json::from_str(&told.output).ok()?;
    let reasons = status["mirrors"][0]["readiness"]["reasons"].as_array()?;
    let ends = |found: &Value| found["text"].as_str().is_some_and(|text| text.ends_with(end));
    reasons.iter().find(|reason| reason["code"] == code.name() && ends(reason)).cloned()
}

/// Waits until the site is healthy, and has a warning whose text ends so.
async fn await_warning(stage: &Stage, site: &str, code: ReasonCode, end: &str) -> Result<Value> {
    let has_it = |told: &Outcome| told.code == 0 && reason(told, code, end).is_some();
    let told = stage.sites.run_until(&format!("status --cluster {site} -o json"), has_it).await?;
    reason(&told, code, end).context("no reason")
}

async fn run_remedy(stage: &Stage, reason: &Value) -> Result<()> {
    let line = reason["command"].as_str().and_then(|line| line.strip_prefix("kagami "));
    stage.sites.kagami(line.with_context(|| format!("no command in {reason}"))?).await.map(drop)
}

async fn set(stage: &Stage, site: &str, user: &str, rate: u32) -> Result<()> {
    let line = format!("quota set --cluster {site} --user {user} --config producer_byte_rate={rate}");
    stage.sites.kagami(&line).await.map(drop)
}

/// Waits until the site has exactly these quotas, each as `USER=VALUE`.
async fn await_quotas(stage: &Stage, site: &str, wanted: &[&str]) -> Result<()> {
    let fits = |told: &Outcome| {
        let listed: Value = serde_json::from_str(&told.output).unwrap_or_default();
        let one = |row: &Value| {
            let user = row["entity"]["user"].as_str().unwrap_or_default();
            format!("{user}={}", row["value"].as_f64().unwrap_or_default())
        };
        listed.as_array().is_some_and(|rows| Vec::from_iter(rows.iter().map(one)) == wanted)
    };
    stage.sites.run_until(&format!("quota list --cluster {site} -o json"), fits).await.map(drop)
}

#[tokio::test]
async fn a_mirror_copies_quotas_changes_only_its_own_and_warns_of_the_rest() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1).with("mirror.metadata.refresh.interval.ms", "100");
    let mut stage = Stage::start(spec(), spec()).await?;
    set(&stage, "paris", "shop", 1_000).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.kagami("mirror alter --cluster berlin --config mirror.acl.sync.delete.delay.ms=0").await?;
    let absent = "producer_byte_rate of user shop is 1000 at the source and not set in this cluster";
    run_remedy(&stage, &await_warning(&stage, "berlin", QuotasDiffer, absent).await?).await?;
    for user in ["gone", "own"] {
        set(&stage, "paris", user, 1_000).await?;
    }
    await_quotas(&stage, "berlin", &["gone=1000", "own=1000", "shop=1000"]).await?;

    // An operator takes a quota over, although its value stays.
    set(&stage, "berlin", "own", 1_000).await?;
    for user in ["own", "shop"] {
        set(&stage, "paris", user, 2_000).await?;
    }
    stage.sites.kagami("quota delete --cluster paris --user gone").await?;
    await_quotas(&stage, "berlin", &["own=1000", "shop=2000"]).await?;
    await_warning(&stage, "berlin", QuotasDiffer, "user own is 2000 at the source and 1000 in this cluster")
        .await?;

    // The reverse mirror inherits the filter, and brings back no copy of a quota that paris deletes.
    let switchover = "mirror switchover --cluster berlin --from paris";
    stage.sites.run_until(&format!("{switchover} --dry-run"), |told| told.code == 0).await?;
    stage.sites.kagami(switchover).await?;
    stage.sites.kagami("quota delete --cluster paris --user shop").await?;
    set(&stage, "berlin", "new", 3_000).await?;
    await_quotas(&stage, "paris", &["new=3000", "own=2000"]).await?;
    await_warning(&stage, "paris", QuotasDiffer, "shop is 2000 at the source and not set in this cluster")
        .await?;

    stage
        .sites
        .kagami("quota set --cluster berlin --default-user --config consumer_byte_rate=50000000")
        .await?;
    stage.sites.kagami("mirror alter --cluster paris --config mirror.sync.mode=strict").await?;
    let throttled = "consumer_byte_rate is 50000000 for the mirror's user ANONYMOUS";
    run_remedy(&stage, &await_warning(&stage, "paris", MirrorThrottled, throttled).await?).await?;
    let is_free = |told: &Outcome| told.code == 0 && reason(told, MirrorThrottled, "").is_none();
    stage.sites.run_until("status --cluster paris -o json", is_free).await.map(drop)
}
