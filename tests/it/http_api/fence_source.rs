//! A failover that fences its old source, by the command and over HTTP.

use protocol::ErrorCode;

use super::*;

const TOPIC_FENCED: &str = "fenced_by_failover";

async fn await_fence(paris: &Api, source: &Side) -> Result<()> {
    let is_told_once = |status: &Value| {
        let findings = status["findings"].to_string();
        findings.contains(TOPIC_FENCED) && !findings.contains("can still write")
    };
    paris.get_until("/v1/status", is_told_once).await?;
    eventually("the old source refuses writes", LIMIT, || async {
        let produced = source.client.another().produce(TOPIC, 0, batch(&["late"])).await?;
        Ok((produced.error_code != ErrorCode::None.code()).then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_returned_source_is_fenced_until_an_undo_or_a_failback() -> Result<()> {
    let mut pair = start(spec(1), spec(1)).await?;
    let (paris, berlin) = (Api::of(&pair.source.cluster, 101), Api::of(&pair.here.cluster, 101));
    berlin.mirror(&pair.source).await?;
    pair.caught_up(TOPIC, 0).await?;
    berlin.expect(400, OPERATIONS, json!({"kind": "drill", "fence_source": true})).await?;

    pair.source.stop(1)?;
    let here = pair.here.bootstrap();
    pair.here.kagami(&["mirror", "failover", "--bootstrap-server", &here, "--all", "--fence-source"]).await?;
    let is_due = |dr: &Value| dr["reasons"].to_string().contains("fence_due");
    berlin.get_until("/v1/mirrors/dr", is_due).await?;
    pair.source.restart(1)?;
    await_fence(&paris, &pair.source).await?;
    berlin.get_until("/v1/mirrors/dr", |dr| !is_due(dr)).await?;

    berlin.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    pair.source.write(TOPIC, 0, batch(&["after the undo"])).await?;
    pair.caught_up(TOPIC, 0).await?;

    berlin.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    berlin.operate(OPERATIONS, json!({"kind": "failover", "fence_source": true}), "done").await?;
    await_fence(&paris, &pair.source).await?;

    paris
        .expect(
            201,
            "PUT /v1/mirrors/back",
            json!({"way_back": true, "configs": {"bootstrap.servers": here}}),
        )
        .await?;
    let failback = json!({"kind": "failback", "consent": {"delete_local_records": true}});
    paris.operate("POST /v1/mirrors/back/operations", failback, "done").await?;
    paris.get_until("/v1/status", |status| !status.to_string().contains(TOPIC_FENCED)).await?;
    paris.operate("POST /v1/mirrors/back/operations", json!({"kind": "failover"}), "done").await?;
    pair.source.write(TOPIC, 0, batch(&["at home"])).await.map(drop)
}

async fn mirrored() -> Result<(Pair, Api)> {
    let mut pair = start(spec(1), spec(1)).await?;
    let berlin = Api::of(&pair.here.cluster, 101);
    berlin.mirror(&pair.source).await?;
    pair.caught_up(TOPIC, 0).await?;
    Ok((pair, berlin))
}

/// The exit code, and all that the command has printed.
async fn fail_over(pair: &Pair, flags: &str) -> Result<(i32, String)> {
    let line = format!("mirror failover --bootstrap-server {} {flags}", pair.here.bootstrap());
    let (code, out, errors) = pair.here.run_kagami(&Vec::from_iter(line.split(' '))).await?;
    Ok((code, out + &errors))
}

async fn has_pending_fence(berlin: &Api) -> Result<bool> {
    Ok(berlin.get("/v1/mirrors/dr").await?["reasons"].to_string().contains("fence_due"))
}

#[tokio::test]
async fn a_plain_failover_fences_only_a_source_whose_leaders_do_not_answer() -> Result<()> {
    let (mut pair, berlin) = mirrored().await?;
    let paris = Api::of(&pair.source.cluster, 101);
    let (code, page) = fail_over(&pair, "--all --yes").await?;
    ensure!(code == 0 && page.contains("has NOT fenced") && !has_pending_fence(&berlin).await?, "{page}");
    berlin.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    let rehearsal = berlin.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    ensure!(rehearsal["fence_source"] == false, "{rehearsal}");
    berlin.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    pair.source.write(TOPIC, 0, batch(&["production goes on"])).await?;
    pair.caught_up(TOPIC, 0).await?;

    // No fetch has timed out yet, so only a new question shows that the source is frozen.
    pair.source.pause(1)?;
    let (code, page) = fail_over(&pair, "--all --dry-run").await?;
    ensure!(code == 0 && page.contains("REFUSES writes") && page.contains("--no-fence-source"), "{page}");
    let (code, page) = fail_over(&pair, "--all --yes").await?;
    ensure!(code == 0 && page.contains("The mirror fences"), "{page}");
    pair.source.resume(1)?;
    pair.source.heed(1);
    await_fence(&paris, &pair.source).await?;

    berlin.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    pair.source.write(TOPIC, 0, batch(&["after the undo"])).await?;
    pair.caught_up(TOPIC, 0).await?;
    pair.source.kill(1)?;
    let request = json!({"source": pair.source.bootstrap()});
    let outage = berlin.expect(200, "POST /v1/failover", request).await?;
    ensure!(outage["per_mirror"][0]["operation"]["fence_source"] == true, "{outage}");
    pair.source.restart(1)?;
    await_fence(&paris, &pair.source).await
}

#[tokio::test]
async fn a_pending_fence_is_withdrawn_without_the_source() -> Result<()> {
    let (mut pair, berlin) = mirrored().await?;
    pair.source.stop(1)?;
    let (code, page) = fail_over(&pair, "--all --yes --no-fence-source").await?;
    ensure!(code == 0 && !has_pending_fence(&berlin).await?, "{page}");
    ensure!(page.contains("If production stays at") && !page.contains("1. Point the clients"), "{page}");
    for way in ["the flag", "the field", "the command's undo", "the API's undo"] {
        let (code, page) = fail_over(&pair, "--all --yes").await?;
        ensure!(code == 0 && has_pending_fence(&berlin).await?, "before {way}: {page}");
        match way {
            "the flag" => drop(fail_over(&pair, "--all --yes --no-fence-source").await?),
            "the field" => {
                berlin
                    .operate(OPERATIONS, json!({"kind": "failover", "fence_source": false}), "done")
                    .await?;
            }
            "the command's undo" => {
                let (_, page) = fail_over(&pair, "--undo --dry-run --timeout 2").await?;
                ensure!(page.contains("first withdraws") && has_pending_fence(&berlin).await?, "{page}");
                let (code, page) = fail_over(&pair, "--undo --yes --timeout 2").await?;
                ensure!(page.contains("--mirror dr --all --fence-source"), "{page}");
                ensure!(code != 0 && page.contains("The pending fence is withdrawn"), "{page}");
            }
            _ => drop(berlin.expect(202, OPERATIONS, json!({"kind": "undo"})).await?),
        }
        ensure!(!has_pending_fence(&berlin).await?, "{way} has left the fence");
    }
    pair.source.restart(1)?;
    pair.source.write(TOPIC, 0, batch(&["production goes on"])).await?;
    pair.caught_up(TOPIC, 0).await?;
    let history = Api::of(&pair.source.cluster, 101).get("/v1/history").await?;
    ensure!(!history.to_string().contains("topics fenced"), "{history}");
    Ok(())
}
