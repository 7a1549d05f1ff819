//! What only looks at a mirror, and its pause. One pair of clusters is enough, so the JSON can be compared as it is.

use anyhow::{Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use serde_json::Value::Null;
use serde_json::{Value, json};

use super::{Site, TOPIC};
use crate::http_api::{spec, start};
use crate::support::{LIMIT, Pair, batch};

const VERIFY: &str = "POST /v1/mirrors/dr/verify";
const PAUSE: &str = "POST /v1/mirrors/dr/pause";
const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";

/// Without what depends on the moment, or on the names in the command's files.
fn comparable(mut value: Value) -> Value {
    match &mut value {
        Value::Object(fields) => {
            let varies = |name: &str| name.ends_with("_ms_ago") || name == "cluster";
            fields.retain(|name, _| !varies(name));
            fields.values_mut().for_each(|field| *field = comparable(field.take()));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| *item = comparable(item.take())),
        _ => {}
    }
    value
}

/// Waits until `part` of the route's answer is what the command prints. An answer with warnings does not count.
async fn agreed(site: &Site, command: &str, path: &str, part: &str) -> Result<Value> {
    eventually(path, LIMIT, || async {
        let ((_, printed), answer) = (site.command(command).await?, site.api.get(path).await?);
        ensure!(answer["warnings"].as_array().is_none_or(Vec::is_empty), "{answer}");
        let told = answer.pointer(part).cloned().unwrap_or_default();
        ensure!(comparable(printed.clone()) == comparable(told.clone()), "{printed} is not {answer}");
        Ok(Some(told))
    })
    .await
}

#[tokio::test]
async fn partitions_groups_comparisons_pauses_and_the_history_are_those_of_the_command() -> Result<()> {
    let Pair { mut source, here } = start(spec(1), spec(1)).await?;
    let (mut site, billing) = (Site::of(here), GroupOffset { group: "billing/eu", topic: TOPIC });
    let api = site.api.clone();
    source.write(TOPIC, 0, batch(&["second", "third"])).await?;
    billing.commit(&source.bootstrap(), 1, -1).await?;
    api.mirror(&source).await?;
    billing.becomes(&site.side.bootstrap(), 1).await?;

    let rows = agreed(&site, "mirror describe", "/v1/mirrors/dr/partitions", "/partitions").await?;
    json_schema::check("mirror describe", &rows);
    assert_eq!(rows[0]["destination_offset"], 3);

    let verified = api.expect(200, VERIFY, json!({})).await?;
    assert_eq!(verified["partitions"], site.command("mirror verify").await?.1);
    assert_eq!((&verified["equal"], &verified["partitions"][0]["equal"]), (&json!(true), &json!(3)));
    api.expect(404, VERIFY, json!({"topic": "none"})).await?;
    api.expect(400, VERIFY, json!({"next": "invented"})).await?;

    let list = format!("group list --from {}", source.bootstrap());
    let rows = agreed(&site, &list, "/v1/mirrors/dr/groups", "/groups").await?;
    assert_eq!([&rows[0]["here"]["lag"], &rows[0]["source"]["lag"]], [&json!(2), &json!(2)]);
    let describe = format!("group describe billing/eu --from {}", source.bootstrap());
    agreed(&site, &describe, "/v1/mirrors/dr/groups/billing%2Feu", "/group").await?;
    api.expect(404, "GET /v1/mirrors/dr/groups/none", Null).await?;
    api.expect(409, "GET /v1/mirrors/dr/groups?not_arrived=true", Null).await?;

    assert_eq!(api.expect(200, PAUSE, json!({"dry_run": true})).await?["changed"], true);
    api.expect(400, PAUSE, json!({"duration_ms": 0})).await?;
    let paused = api.expect(200, PAUSE, json!({})).await?;
    assert_eq!((&paused["changed"], &paused["until"]), (&json!(true), &Null));
    let rows = api.get("/v1/mirrors/dr/partitions").await?["partitions"].take();
    assert_eq!(rows[0]["reason_codes"], json!(["paused"]));
    let (_, again) = site.command("mirror pause").await?;
    assert_eq!((&again["changed"], &again["since"]), (&json!(false), &paused["since"]));
    assert!(api.expect(200, PAUSE, json!({"duration_ms": 3_600_000})).await?["until"].is_string());
    api.operate(OPERATIONS, json!({"kind": "resume"}), "done").await?;

    // The source gains a partition that the copy will never have.
    api.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    source.add_second_partition(TOPIC).await?;
    let verified = api.expect(200, VERIFY, json!({"topic": "ord.*"})).await?;
    assert_eq!(
        (&verified["equal"], &verified["partitions"]),
        (&json!(false), &site.command("mirror verify").await?.1)
    );
    api.expect(409, PAUSE, json!({})).await?;
    assert_eq!(site.command("mirror pause").await?.0, 1);

    // Nobody waits for a group that the mirror excludes.
    GroupOffset { group: "local", topic: TOPIC }.commit(&source.bootstrap(), 1, -1).await?;
    let local = "/v1/mirrors/dr/groups/local";
    api.get_until(local, |told| told["group"]["arrival"] == "not_arrived").await?;
    api.expect(200, "PUT /v1/mirrors/dr", json!({"configs": {"mirror.groups.exclude": "local"}})).await?;
    api.get_until(local, |told| told["group"]["arrival"] == "not_expected").await?;

    source.kill(1)?;
    let late = api.get("/v1/mirrors/dr/groups?not_arrived=true").await?;
    assert_eq!(
        (&late["groups"][0]["arrival"], &late["groups"][0]["source"]["exists"]),
        (&json!("not_arrived"), &Null)
    );
    ensure!(late["warnings"][0].to_string().contains("the source"), "{late}");
    site.side.write(TOPIC, 0, batch(&["production"])).await?;
    billing.commit(&site.side.bootstrap(), 4, -1).await?;
    assert_eq!(api.get("/v1/mirrors/dr/groups?not_arrived=true").await?["groups"], json!([]));

    let history = agreed(&site, "mirror history", "/v1/history", "").await?;
    assert_eq!(
        (&history[0]["verb"], &api.get("/v1/mirrors/dr/history").await?[0]),
        (&json!("create"), &history[0])
    );
    Ok(())
}
