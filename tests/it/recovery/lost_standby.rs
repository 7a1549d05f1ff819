//! A lost source is often a lost standby too, and a failover is done only when writes are acknowledged (ADR 169).

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::dance::teams::{Company, Interface, Move, Team};
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use serde_json::{Value, json};
use uuid::Uuid;

use super::whole_source::{FAILOVER, TEAMS, of_each};
use crate::http_api::Api;
use crate::support::{LIMIT, slots};

const PARIS: usize = 0;
const BERLIN: usize = 1;

/// The strict mirror `pay` has switched over to berlin, where it has got the topic pay-1. The shop stays at paris.
pub async fn with_payments_at_berlin() -> Result<Company> {
    let mut company = Company::start(&[Team { is_strict: true, ..TEAMS[0] }, TEAMS[1]]).await?;
    company.carry_out(Move::Switchover, 0, Interface::Command).await?;
    company.check().await?;
    Ok(company)
}

pub fn lose_paris(company: &mut Company) -> Result<()> {
    [1, 101].into_iter().try_for_each(|node| company.clusters[PARIS].kill(node))
}

pub async fn await_payments(company: &Company) -> Result<()> {
    let is_acknowledged = || async { Ok((company.write(BERLIN, "pay-0").await? == 0).then_some(())) };
    eventually("berlin acknowledges a payment", LIMIT, is_acknowledged).await
}

fn ensure_payments_blocked(told: &Value, fails: bool) -> Result<()> {
    let [blocked] = &told["blocked"].as_array().context("no field")?[..] else { anyhow::bail!("{told}") };
    ensure!(blocked["topics"] == json!(["pay-0", "pay-1"]) && blocked["fails"] == fails, "{told}");
    Ok(())
}

#[tokio::test]
async fn the_command_is_not_done_while_payments_wait_for_the_lost_site_and_its_advice_frees_them()
-> Result<()> {
    let _room = slots::take(&[&ClusterSpec::new(2, 2)]).await?;
    let mut company = with_payments_at_berlin().await?;
    let (code, alive) = company.sites.json("mirror failover --cluster berlin --mirror pay --all").await?;
    ensure!(code == 0 && alive["blocked"] == json!([]), "{alive}");

    lose_paris(&mut company)?;
    let sites = &company.sites;
    let (code, told) = sites.json(FAILOVER).await?;
    json_schema::check("mirror failover", &told);
    ensure!(code == 1 && of_each(&told, "result") == json!(["refused", "done"]), "{told}");
    ensure_payments_blocked(&told, true)?;
    assert_eq!(company.write(BERLIN, "shop-0").await?, 0);
    assert_ne!(company.write(BERLIN, "pay-0").await?, 0, "the failover has lifted the hold");

    let page = sites.kagami("mirror failover --cluster berlin --mirror shop --all").await?;
    ensure!(page.contains("Warning: berlin acknowledges no writes to pay-0, pay-1."), "{page}");
    let controller = company.clusters[BERLIN].controller_address(101);
    let alone =
        sites.run(&format!("mirror failover --bootstrap-controller {controller} --mirror pay --all")).await?;
    ensure!(alone.code == 1 && alone.errors.contains("acknowledges no writes"), "{alone:?}");
    ensure!(!alone.output.contains("Point the clients"), "{alone:?}");

    let advice = sites.follow_advice(FAILOVER, 1).await?;
    ensure!(advice.starts_with("mirror unsync --cluster berlin --mirror pay"), "{advice}");
    await_payments(&company).await?;
    let (code, told) = sites.json(FAILOVER).await?;
    ensure!(code == 0 && told["blocked"] == json!([]), "{told}");
    Ok(())
}

#[tokio::test]
async fn http_is_not_done_while_payments_wait_for_the_lost_site_and_its_advice_frees_them() -> Result<()> {
    let _room = slots::take(&[&ClusterSpec::new(2, 2)]).await?;
    let mut company = with_payments_at_berlin().await?;
    let api = Api::of(&company.clusters[BERLIN], 101);
    let of_mirror = |mirror: &str| format!("POST /v1/mirrors/{mirror}/operations");
    let alive = api.operate(&of_mirror("pay"), json!({"kind": "failover"}), "done").await?;
    assert_eq!(alive["blocked"], json!([]));

    let request = json!({"source": company.clusters[PARIS].cluster_id(), "id": Uuid::new_v4()});
    lose_paris(&mut company)?;
    let told = api.expect(200, "POST /v1/failover", request.clone()).await?;
    let pay = &told["per_mirror"][0]["operation"];
    ensure!(told["state"] == "failed" && pay["reason"]["code"] == "sync_blocked", "{told}");
    ensure_payments_blocked(&told, true)?;
    ensure_payments_blocked(
        &api.operate(&of_mirror("shop"), json!({"kind": "failover"}), "done").await?,
        false,
    )?;
    ensure_payments_blocked(
        &api.operate(&of_mirror("pay"), json!({"kind": "failover"}), "failed").await?,
        true,
    )?;
    assert_eq!(company.write(BERLIN, "shop-0").await?, 0);
    assert_ne!(company.write(BERLIN, "pay-0").await?, 0, "the failover has lifted the hold");

    let advice = pay["reason"]["text"].as_str().and_then(|text| text.strip_suffix('.')?.rsplit_once("send "));
    let copy = &told["blocked"][0]["unsync"]["copy_cluster_id"];
    api.expect(200, advice.context("no advice")?.1, json!({"force": true, "copy_cluster_id": copy})).await?;
    await_payments(&company).await?;
    let told = api.expect(200, "POST /v1/failover", request).await?;
    ensure!(told["state"] == "done" && told["blocked"] == json!([]), "{told}");
    Ok(())
}

#[tokio::test]
async fn nobody_advises_unsync_after_the_other_site_has_taken_over() -> Result<()> {
    let _room = slots::take(&[&ClusterSpec::new(2, 2)]).await?;
    let mut company = with_payments_at_berlin().await?;
    company.fail_over(0, false, Interface::Command).await?;
    company.await_superseded(&[0], false).await?;
    let source = company.clusters[PARIS].cluster_id().to_owned();
    lose_paris(&mut company)?;

    let page = company.sites.run(FAILOVER).await?;
    ensure!(page.code == 1 && page.errors.contains("paris has taken over these topics"), "{page:?}");
    let advises_unsync = |text: &str| text.contains("mirror unsync") || text.contains("/unsync");
    ensure!(!advises_unsync(&page.output) && !advises_unsync(&page.errors), "{page:?}");
    let told = company.call(BERLIN, "POST /v1/failover", json!({"source": source})).await?;
    ensure_payments_blocked(&told, true)?;
    ensure!(told["state"] == "failed" && told["blocked"][0]["unsync"].is_null(), "{told}");
    ensure!(!advises_unsync(&told.to_string()), "{told}");

    let advice = page.errors.rsplit(" kagami ").next().unwrap_or_default().trim_end();
    let status = company.sites.run(advice).await?.output;
    ensure!(
        status.contains("kagami mirror failback") && status.contains("kagami mirror unfence"),
        "{status}"
    );
    ensure!(!advises_unsync(&status), "{status}");

    // Once the operator has overruled the takeover, the wait for the copy is all that is left.
    let unfence =
        status.lines().find_map(|line| line.split_once("kagami mirror unfence ")).context("no unfence")?;
    let flags = Vec::from_iter(unfence.1.split_whitespace().take(4)).join(" ");
    // The cluster refuses as long as the last answer of paris is recent.
    let line = format!("mirror unfence {flags} --force --yes");
    let overruled = company.sites.run_until(&line, |told| told.code == 0).await?.output;
    let (_, advice) = overruled.trim_end().rsplit_once("run: kagami ").with_context(|| overruled.clone())?;
    company.sites.run_until(advice, |told| told.code == 0).await.map(drop)
}

/// berlin is the source of a synchronous copy at paris, and also the standby of another topic there.
#[tokio::test]
async fn the_last_broker_of_a_lost_site_does_not_pass_for_a_copy_that_confirms() -> Result<()> {
    let paris = ClusterSpec::new(1, 3).with("replica.lag.time.max.ms", "120000");
    let mut stage = super::Stage::start(paris, ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[("shop", 1)]).await?;
    stage.berlin.client.create_topic("pay", 1, 1, &[]).await?;
    let sync = "--config mirror.sync.mode=strict";
    stage
        .sites
        .kagami(&format!("mirror create pay --cluster paris --source berlin --topic pay {sync}"))
        .await?;
    stage.paris.client.await_isr("pay", 3, LIMIT).await?;
    let is_holding = |text: &str| text.contains(r#""holding""#);
    stage.sites.run_until("status --cluster berlin -o json", |told| is_holding(&told.output)).await?;
    stage.berlin.write("pay", 0, crate::support::batch(&["confirmed"])).await?;
    let failover = "mirror failover --cluster berlin --mirror dr --all";
    let (_, alive) = stage.sites.json(&format!("{failover} --dry-run")).await?;
    ensure!(alive["blocked"] == json!([]), "{alive}");

    let survivor = stage.paris.leader("pay", 0).await?;
    [101, 1, 2, 3].into_iter().filter(|id| *id != survivor).try_for_each(|id| stage.paris.kill(id))?;
    for flag in ["--dry-run", "--yes"] {
        let (_, told) = stage.sites.json(&format!("{failover} {flag}")).await?;
        ensure!(told["blocked"][0]["topics"] == json!(["pay"]), "{flag}: {told}");
    }
    Ok(())
}
