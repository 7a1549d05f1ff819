//! The routes of the controller quorum.

use kagami_tests::json_schema;

use super::*;

const TRANSFER: &str = "POST /v1/quorum/transfer-leader";

#[tokio::test]
async fn any_controller_describes_the_quorum_and_moves_its_leadership() -> Result<()> {
    let spec = spec(3);
    let room = slots::take(&[&spec]).await?;
    let mut side = Side::launch(spec)?;
    side.hold(room);
    side.await_start().await?;
    let api = Api::of(&side.cluster, 101);
    let quorum = api.get_until("/v1/quorum", |quorum| quorum["nodes"][3]["role"] == "observer").await?;
    json_schema::check("quorum describe", &quorum);
    let printed =
        side.kagami(&["quorum", "describe", "--bootstrap-server", &side.bootstrap(), "--json"]).await?;
    let members = |quorum: &Value| {
        let nodes = quorum["nodes"].as_array().into_iter().flatten();
        Vec::from_iter(nodes.map(|node| (node["node"].clone(), node["directory_id"].clone())))
    };
    assert_eq!(members(&quorum), members(&serde_json::from_str(&printed)?));

    // The asked controller is the target, the leader, and a third one in turn.
    for node_id in [102, 101, 103, 102, 102] {
        eventually("the voter leads", LIMIT, || async {
            api.expect(200, TRANSFER, json!({"node_id": node_id})).await.map(Some)
        })
        .await?;
        assert_eq!(api.get("/v1/quorum").await?["leader"], node_id);
    }
    let preview = json!({"node_id": 103, "dry_run": true});
    eventually("the dry run passes", LIMIT, || async {
        api.expect(200, TRANSFER, preview.clone()).await.map(Some)
    })
    .await?;

    side.kill(103)?;
    eventually("the dry run fails", LIMIT, || async {
        api.expect(409, TRANSFER, preview.clone()).await.map(Some)
    })
    .await?;
    let nodes = &api.get("/v1/quorum").await?["nodes"];
    let lag_of = |id: i32| nodes.as_array()?.iter().find(|node| node["node"] == id)?["lag"].as_i64();
    assert_eq!((lag_of(102), lag_of(103)), (Some(0), Some(-1)), "{nodes}");
    for node_id in [103, 1, -1] {
        api.expect(409, TRANSFER, json!({"node_id": node_id})).await?;
    }
    api.expect(422, TRANSFER, json!({})).await?;
    assert_eq!(api.get("/v1/quorum").await?["leader"], 102);
    Ok(())
}
