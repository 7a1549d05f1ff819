//! A request that its client has abandoned can run much later. With an `id`, it then changes nothing.

use protocol::ErrorCode;
use uuid::Uuid;

use super::*;

#[tokio::test]
async fn a_late_failover_of_a_source_does_not_take_back_an_undo() -> Result<()> {
    const FAILOVER: &str = "POST /v1/failover";
    let mut pair = start(spec(1), spec(1)).await?;
    let api = Api::of(&pair.here.cluster, 101);
    api.mirror(&pair.source).await?;
    let source = pair.source.bootstrap();
    api.expect(400, FAILOVER, json!({"source": source, "id": Uuid::nil()})).await?;
    let request = json!({"source": source, "fence_source": true, "id": Uuid::new_v4()});
    let first = api.expect(200, FAILOVER, request.clone()).await?;
    let path = format!("/v1/operations/{}", request["id"].as_str().unwrap_or_default());
    let found = api.get(&path).await?;
    ensure!(found["state"] == "done" && found["per_mirror"][0]["mirror"] == "dr", "{found}");
    api.expect(404, &format!("GET /v1/operations/{}", Uuid::new_v4()), Value::Null).await?;
    api.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;

    let late = api.expect(200, FAILOVER, request.clone()).await?;
    let operation = &late["per_mirror"][0]["operation"];
    ensure!(late["state"] == "failed" && operation["reason"]["code"] == "replaced", "{late}");
    let id_of = |told: &Value| told["per_mirror"][0]["operation"]["id"].as_str().map(str::to_owned);
    ensure!(id_of(&first).is_some() && id_of(&late) == id_of(&first), "{late}");
    let refused = pair.here.client.another().produce(TOPIC, 0, batch(&["at the copy"])).await?;
    assert_eq!(refused.error_code, ErrorCode::ReadOnlyTopic.code());
    pair.source.write(TOPIC, 0, batch(&["production goes on"])).await?;
    pair.caught_up(TOPIC, 0).await?;

    let other = api
        .expect(200, FAILOVER, json!({"source": source, "id": request["id"], "fence_source": false}))
        .await?;
    assert_eq!(other["per_mirror"][0]["error"]["reason"], "id_in_use");
    Ok(())
}

#[tokio::test]
async fn a_late_unsync_or_unfence_lifts_no_later_guard() -> Result<()> {
    const UNSYNC: &str = "POST /v1/holds/dr/unsync";
    const UNFENCE: &str = "POST /v1/roles/dr/unfence";
    let pair = start(spec(1), spec(1)).await?;
    let (paris, berlin) = (Api::of(&pair.source.cluster, 101), Api::of(&pair.here.cluster, 101));
    berlin.mirror(&pair.source).await?;
    berlin.expect(200, "PUT /v1/mirrors/dr", json!({"configs": {"mirror.sync.mode": "strict"}})).await?;
    let is_holding = |status: &Value| status["holds"][0]["state"] == "holding";
    paris.get_until("/v1/status", is_holding).await?;

    // One id for both routes, which must not mistake each other's request for a repetition.
    let request = json!({"force": true, "despite_failover": true, "id": Uuid::new_v4()});
    assert_eq!(paris.expect(200, UNSYNC, request.clone()).await?["lifted"], true);
    paris.get_until("/v1/status", is_holding).await?;
    assert_eq!(paris.expect(200, UNSYNC, request.clone()).await?["lifted"], false);
    assert_eq!(paris.get("/v1/history").await?.to_string().matches("goes on without cluster").count(), 1);

    for role in ["production", "superseded"] {
        berlin.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
        paris.get_until("/v1/status", |status| status["roles"][0]["role"] == "superseded").await?;
        assert_eq!(paris.expect(200, UNFENCE, request.clone()).await?["role"], role);
        assert_eq!(paris.get("/v1/status").await?["roles"][0]["role"], role);
        berlin.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
        for site in [&paris, &berlin] {
            site.get_until("/v1/status", |status| status["ready"] == true).await?;
        }
    }
    Ok(())
}
