//! A clone and a detached copy leave production alone (ADR 123).

use anyhow::{Result, ensure};
use kagami_tests::bootstrap_listeners::await_open_at;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_status, await_sync, roles};
use serde_json::{Value, json};

use super::Stage;
use super::roles::{add_listeners, await_role};
use crate::http_api::{Api, spec};
use crate::support::{Side, batch};

const ORDERS: &str = "orders";
const NODES: [i32; 2] = [1, 101];
const FAILOVER: &str = "mirror failover --cluster berlin --all --yes";
const DETACH: &str = "mirror failover --cluster berlin --all --yes --detach";
const STRICT: &str = "mirror alter --cluster berlin --config mirror.sync.mode=strict";
const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";

fn is_detached(status: &Value) -> bool {
    status["findings"].as_array().is_some_and(|all| all.iter().any(|found| found["code"] == "detached"))
}

async fn refused(stage: &Stage, line: &str, words: &str) -> Result<()> {
    let told = stage.sites.run(line).await?;
    ensure!(told.code != 0 && told.errors.contains(words), "{line}: {told:?}");
    Ok(())
}

/// A notice raises the generation for good, even if it is withdrawn later.
async fn paris_is_undisturbed(stage: &mut Stage) -> Result<()> {
    stage.paris.write(ORDERS, 0, batch(&["of production"])).await?;
    let (_, status) = await_status(&stage.sites, PARIS, |status| status["healthy"] == true).await?;
    ensure!(roles(&status) == ["production"] && status["roles"][0]["generation"] == 0, "{status}");
    Ok(())
}

async fn clone_of(original: &mut Side) -> Result<Side> {
    NODES.into_iter().try_for_each(|id| original.stop(id))?;
    let mut clone = original.cluster.copy()?;
    for id in NODES {
        let config = clone.properties(id).display().to_string();
        let new_id = "--cluster-id=MkU3OEVBNTcwNTJENDM2Qg";
        let (code, _, errors) =
            clone.kagami(&["storage", "separate", "--config", &config, new_id, "--confirm"])?;
        ensure!(code == 0, "{errors}");
        clone.start_node(id)?;
        original.restart(id)?;
    }
    let mut clone = Side::of(clone);
    clone.await_start().await?;
    Ok(clone)
}

#[tokio::test]
async fn the_clone_of_a_strict_standby_leaves_production_alone() -> Result<()> {
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    add_listeners(&mut stage).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(STRICT).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;

    let mut clone = clone_of(&mut stage.berlin).await?;
    let flag = format!("--bootstrap-server {}", clone.bootstrap());
    let at_clone = |line: &str| line.replace("--cluster berlin", &flag);
    paris_is_undisturbed(&mut stage).await?;
    clone.await_end(ORDERS, 0, stage.paris.end(ORDERS, 0).await?).await?;
    stage.sites.kagami(&at_clone(&format!("{FAILOVER} --fence-source"))).await?;
    clone.write(ORDERS, 0, batch(&["of the test"])).await?;
    await_open_at(&stage.paris.cluster, Some(&clone.cluster)).await?;
    paris_is_undisturbed(&mut stage).await?;
    stage.sites.kagami(&at_clone(&format!("{FAILOVER} --undo"))).await?;
    refused(&stage, &at_clone(STRICT), "detached").await?;
    let switchover = "mirror switchover --cluster berlin --from paris --accept-differences";
    refused(&stage, &at_clone(switchover), "detached").await?;
    paris_is_undisturbed(&mut stage).await?;
    let (_, status) = await_role(&stage, PARIS, "production").await?;
    ensure!(status["holds"].as_array().is_some_and(|holds| holds.len() == 1), "{status}");
    stage.sites.kagami("status --cluster berlin --wait").await.map(drop)
}

#[tokio::test]
async fn a_detached_copy_accepts_writes_and_claims_nothing_until_an_undo() -> Result<()> {
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    let berlin = Api::of(&stage.berlin.cluster, 101);
    let detach = || json!({"kind": "failover", "detach": true});
    add_listeners(&mut stage).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    refused(&stage, &format!("{DETACH} --fence-source"), "--fence-source").await?;
    for (field, value) in
        [("fence_source", json!(true)), ("topics", json!([ORDERS])), ("kind", json!("drill"))]
    {
        let mut request = detach();
        request[field] = value;
        berlin.expect(400, OPERATIONS, request).await?;
    }
    stage.sites.kagami(STRICT).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    refused(&stage, &format!("{DETACH} --dry-run"), "mirror.sync.mode=off").await?;
    berlin.expect(409, OPERATIONS, detach()).await?;
    stage.sites.kagami(&STRICT.replace("strict", "off")).await?;
    stage.sites.run_until(&format!("{DETACH} --dry-run"), |told| told.code == 0).await?;

    for over_http in [false, true] {
        if over_http {
            berlin.operate(OPERATIONS, detach(), "done").await?;
        } else {
            let told = stage.sites.run(DETACH).await?;
            ensure!(told.code == 0 && told.output.contains("Production stays at paris"), "{told:?}");
        }
        stage.berlin.write(ORDERS, 0, batch(&["of staging"])).await?;
        berlin.operate(OPERATIONS, json!({"kind": "failover", "fence_source": true}), "done").await?;
        paris_is_undisturbed(&mut stage).await?;
        await_open_at(&stage.paris.cluster, Some(&stage.berlin.cluster)).await?;
        let (code, status) = await_status(&stage.sites, BERLIN, is_detached).await?;
        ensure!(code == 0 && roles(&status).is_empty(), "{status}");
        stage.sites.kagami(&format!("{FAILOVER} --undo")).await?;
        await_role(&stage, BERLIN, "standby").await?;
    }
    paris_is_undisturbed(&mut stage).await?;

    stage.sites.kagami(FAILOVER).await?;
    await_role(&stage, PARIS, "superseded").await?;
    refused(&stage, DETACH, "Undo that failover").await?;
    stage.sites.kagami(&format!("{FAILOVER} --undo")).await?;
    stage.sites.kagami(DETACH).await?;
    stage.sites.kagami("mirror delete --cluster berlin --mirror dr").await?;
    await_role(&stage, PARIS, "production").await?;
    await_open_at(&stage.paris.cluster, Some(&stage.berlin.cluster)).await
}
