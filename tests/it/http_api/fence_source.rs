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
