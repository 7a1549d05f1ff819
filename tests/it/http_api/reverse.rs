//! What a reverse mirror does not inherit. `parity` has the ordinary case.

use kagami_tests::remedy::paste;

use super::*;
use crate::mirror::await_config;
use crate::support::TOPIC_RESOURCE;

const BACK: &str = "POST /v1/mirrors/back/operations";

/// Berlin has failed over with these keys, and paris has a new reverse mirror.
async fn failed_over(mut configs: Value) -> Result<(Pair, Api, Api)> {
    let mut pair = start(spec(1), spec(1)).await?;
    let (paris, berlin) = (Api::of(&pair.source.cluster, 101), Api::of(&pair.here.cluster, 101));
    configs["bootstrap.servers"] = pair.source.bootstrap().into();
    berlin.expect(201, "PUT /v1/mirrors/dr", json!({"configs": configs})).await?;
    berlin.operate(OPERATIONS, json!({"kind": "add", "topics": [TOPIC]}), "done").await?;
    pair.caught_up(TOPIC, 0).await?;
    berlin.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    let own = json!({"bootstrap.servers": pair.here.bootstrap(), "mirror.groups.exclude": "own"});
    paris.expect(201, "PUT /v1/mirrors/back", json!({"way_back": true, "configs": own})).await?;
    Ok((pair, paris, berlin))
}

#[tokio::test]
async fn a_dry_run_predicts_the_inherited_keys_and_the_others_only_warn() -> Result<()> {
    let (acls, excluded) = ("mirror.acl.include", "mirror.topic.properties.exclude");
    let first =
        json!({acls: "TOPIC;orders,CLUSTER", excluded: "retention.*", "mirror.groups.exclude": "test"});
    let (mut pair, paris, _) = failed_over(first).await?;
    // Without the inherited exclusion, this retention would need a consent.
    pair.here.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", "3600000").await?;
    await_config(&mut pair.here, TOPIC_RESOURCE, TOPIC, "retention.ms", "3600000").await?;
    for dry_run in [true, false] {
        let ended = paris.operate(BACK, json!({"kind": "failback", "dry_run": dry_run}), "done").await?;
        assert_eq!(ended["inherited"], json!({acls: "TOPIC;orders", excluded: "retention.*"}));
        let warnings = ended["warnings"].as_array().context("no warnings")?;
        ensure!(warnings.len() == 2 && warnings.iter().all(|one| one["code"] == "not_inherited"), "{ended}");
        for setting in ["mirror.groups.exclude=test", "mirror.acl.include=TOPIC;orders,CLUSTER"] {
            ensure!(warnings.iter().any(|one| one["command"].to_string().contains(setting)), "{ended}");
        }
        let configs = paris.get("/v1/mirrors/back").await?["configs"].take();
        assert_eq!(configs[acls], if dry_run { Value::Null } else { json!("TOPIC;orders") });
        assert_eq!(configs["mirror.groups.exclude"], "own");
        for command in warnings.iter().filter(|_| !dry_run).filter_map(|one| one["command"].as_str()) {
            paste(&command.replace("HOST:PORT", &pair.source.bootstrap())).await?;
        }
    }
    let configs = paris.get("/v1/mirrors/back").await?["configs"].take();
    ensure!(
        configs[acls] == "TOPIC;orders,CLUSTER" && configs["mirror.groups.exclude"] == "test",
        "{configs}"
    );
    Ok(())
}

#[tokio::test]
async fn keys_that_cannot_be_read_stop_no_failback() -> Result<()> {
    let (pair, paris, berlin) = failed_over(json!({})).await?;
    berlin.expect(204, "DELETE /v1/mirrors/dr", Value::Null).await?;
    // The broker answers only when it knows of the deletion.
    berlin.get_until("/v1/status", |status| status["brokers"][0]["trouble"].is_null()).await?;
    let ended = paris.operate(BACK, json!({"kind": "failback"}), "done").await?;
    assert_eq!((&ended["inherited"], &ended["warnings"][0]["code"]), (&json!({}), &json!("not_inherited")));
    ensure!(ended["warnings"][0]["text"].to_string().contains("mirror.sync.mode"), "{ended}");
    let line = ended["warnings"][0]["command"].as_str().context("no command")?;
    let line = line.replace("HOST:PORT", &pair.source.bootstrap());
    paste(&line.replace("KEY=VALUE", "mirror.sync.mode=strict")).await?;
    assert_eq!(paris.get("/v1/mirrors/back").await?["configs"]["mirror.sync.mode"], "strict");
    Ok(())
}
