//! What a drill proves and what it removes, through the command and through HTTP.

use anyhow::{Result, ensure};
use common::names::{DRILL_TOPIC_PREFIX, OFFSETS_TOPIC};
use kagami_tests::client::text;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::raw::{RawConnection, request};
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::{GroupId, JoinGroupRequest};
use protocol::{ApiKey, ErrorCode};
use serde_json::{Value, json};

use super::{Api, OPERATIONS, TOPIC, spec, start};
use crate::support::{LIMIT, Pair, Side, TOPIC_RESOURCE, batch};

const DRILL: &str = "/v1/mirrors/dr/drill";
const OTHER: &str = "other";
#[cfg(debug_assertions)]
const REMOVAL: &str = "drill.client.remove";

async fn standby(here: ClusterSpec) -> Result<(Pair, Api)> {
    let pair = start(spec(1), here).await?;
    let api = Api::of(&pair.here.cluster, 101);
    api.mirror(&pair.source).await?;
    Ok((pair, api))
}

async fn command(side: &Side, code: i32, line: &str) -> Result<String> {
    let line = format!("{line} --bootstrap-server {}", side.bootstrap());
    let (found, output, errors) = side.run_kagami(&Vec::from_iter(line.split(' '))).await?;
    ensure!(found == code, "{line}: exit code {found}: {output}{errors}");
    Ok(output)
}

async fn whole_drill(side: &Side, code: i32) -> Result<Value> {
    let told = serde_json::from_str(&command(side, code, "mirror drill --for 1s --yes -o json").await?)?;
    json_schema::check("mirror drill", &told);
    Ok(told)
}

async fn await_drill(api: &Api, field: &str, value: &str) -> Result<Value> {
    Ok(api.get_until(DRILL, |told| told["drill"][field] == value).await?["drill"].clone())
}

async fn await_result(api: &Api) -> Result<Value> {
    Ok(api.get_until(DRILL, |told| told["result"] != "running").await?["result"].clone())
}

async fn commit(side: &Side, group: &str, topic: &str) -> Result<()> {
    GroupOffset { group, topic }.commit(side.client.another(), 1, -1).await
}

async fn has_offset(side: &Side, group: &str) -> Result<bool> {
    Ok(GroupOffset { group, topic: TOPIC }.read(side.client.another()).await?.0 >= 0)
}

/// For each topic of a test client: whether it is listed as internal.
async fn client_topics(side: &Side) -> Result<Vec<bool>> {
    let mut topics = side.client.another().metadata(None).await?.topics;
    topics.retain(|topic| topic.name.as_ref().is_some_and(|name| name.starts_with(DRILL_TOPIC_PREFIX)));
    Ok(topics.iter().map(|topic| topic.is_internal).collect())
}

async fn await_no_client_topic(side: &Side) -> Result<()> {
    eventually("the removal of the client's topic", LIMIT, || async {
        Ok(client_topics(side).await?.is_empty().then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_drill_runs_a_client_and_its_report_names_what_was_tested() -> Result<()> {
    let (mut pair, api) = standby(spec(1).with("delete.topic.enable", "false")).await?;
    assert_eq!(api.get(DRILL).await?, json!({"drill": null, "result": null}));
    pair.here.consume(TOPIC, 0).await?;
    let told = whole_drill(&pair.here, 0).await?;
    let (details, report) = (&told["details"], told["report"].as_str().unwrap_or_default());
    ensure!(details["test_client"] == "passed" && details["topics"] == json!([TOPIC]), "{told}");
    ensure!(details["applications"] == json!([]) && details["gaps"] == json!([]), "{told}");
    ensure!(details["refused_clients"] == json!([]) && !report.contains("clients_refused"), "{told}");
    assert_eq!(api.get(DRILL).await?["drill"], *details);
    assert_eq!(await_result(&api).await?, "undone");
    for side in [&pair.here, &pair.source] {
        let id = side.client.another().metadata(None).await?.cluster_id;
        ensure!(id.is_some_and(|id| report.contains(id.as_str())), "{report}");
    }
    ensure!(report.contains(env!("CARGO_PKG_VERSION")) && report.contains(TOPIC), "{report}");
    assert_eq!((told["answers"].as_array().map(Vec::len), report.matches("? ").count()), (Some(7), 7));
    assert_eq!(told["answers"][1]["answer"], "yes", "during the drill, the copy is not current");
    await_no_client_topic(&pair.here).await?;
    ensure!(!command(&pair.here, 0, "group list").await?.contains(DRILL_TOPIC_PREFIX));

    let (_, started) = api.send(OPERATIONS, &json!({"kind": "drill"})).await?;
    ensure!(started["copy"]["answers"][1]["answer"] == "yes", "{started}");
    await_drill(&api, "state", "open").await?;
    await_drill(&api, "test_client", "passed").await?;
    pair.here.write(TOPIC, 0, batch(&["test"])).await?;
    let writer = api.get(DRILL).await?["drill"]["applications"][0].clone();
    ensure!(
        writer["principal"] == "User:ANONYMOUS" && writer["wrote"] == true && writer["read"] == false,
        "{writer}"
    );
    pair.here.consume(TOPIC, 0).await?;
    let all = api.get(DRILL).await?["drill"]["applications"].clone();
    ensure!(all[0]["read"] == true && all[0]["client_id"] != "" && all[1].is_null(), "{all}");
    Ok(())
}

/// Meets one limit at the broker, and one at the controller.
async fn exceed_limits(side: &mut Side) -> Result<()> {
    let large = batch(&["x".repeat(2 << 20)]);
    assert_eq!(side.refusal(TOPIC, 0, large).await?, ErrorCode::MessageTooLarge);
    let (code, message) = side.client.try_create_topic("wide", 1, 3, &[]).await?;
    ensure!(code == ErrorCode::InvalidReplicationFactor.code(), "{code}: {message:?}");
    Ok(())
}

#[tokio::test]
async fn refused_clients_warn_in_the_undo_of_a_drill_and_in_the_status_after_a_failover() -> Result<()> {
    let (mut pair, api) = standby(spec(1)).await?;
    api.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    await_drill(&api, "test_client", "passed").await?;
    exceed_limits(&mut pair.here).await?;
    let undo = api.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    ensure!(undo["warnings"].to_string().contains("clients_refused"), "{undo}");
    assert_eq!(await_result(&api).await?, "undone");
    let refused = api.get(DRILL).await?["drill"]["refused_clients"].clone();
    let details = ["CreateTopics: INVALID_REPLICATION_FACTOR", "Produce: MESSAGE_TOO_LARGE"];
    ensure!(refused.as_array().map(Vec::len) == Some(details.len()), "{refused}");
    for (place, detail) in details.into_iter().enumerate() {
        let one = &refused[place];
        ensure!(one["detail"] == detail && one["cause"] == "limit" && one["count"] == 1, "{refused}");
        ensure!(one["principal"] == "User:ANONYMOUS" && one["client_id"] == "kagami-tests", "{refused}");
    }

    api.get_until("/v1/status", |status| status["ready"] == true).await?;
    api.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    let status = api.get("/v1/status").await?;
    ensure!(!status.to_string().contains("clients_refused"), "{status}");
    pair.here.write(TOPIC, 0, batch(&["small"])).await?;
    exceed_limits(&mut pair.here).await?;
    let mut old_client = RawConnection::open(&pair.here.cluster.broker_address(1)).await?;
    old_client.send(&request(ApiKey::Fetch.code(), 0, 1, false, &[])).await;
    let details = [details[0], details[1], "version (version 0 of Fetch is not supported)"];
    api.get_until("/v1/status", |status| {
        status["findings"].as_array().into_iter().flatten().any(|found| {
            found["severity"] == "warning" && details.iter().all(|detail| found.to_string().contains(detail))
        })
    })
    .await
    .map(drop)
}

#[tokio::test]
async fn the_undo_of_a_drill_removes_only_new_idle_groups_that_the_source_lacks() -> Result<()> {
    let (mut pair, api) = standby(spec(1)).await?;
    api.operate(OPERATIONS, json!({"kind": "alter", "configs": {"mirror.topics.include": TOPIC}}), "done")
        .await?;
    pair.source.client.create_topic("not-copied", 1, 1, &[]).await?;
    pair.here.client.create_topic(OTHER, 1, 1, &[]).await?;
    commit(&pair.source, "at-source", "not-copied").await?;
    commit(&pair.here, "older", TOPIC).await?;
    api.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    let staying = ["at-source", "older", "wider", "with-member"];
    for group in staying.into_iter().chain(["test", "test"]) {
        commit(&pair.here, group, TOPIC).await?;
    }
    commit(&pair.here, "wider", OTHER).await?;
    pair.here.stop(1)?;
    pair.here.restart(1)?;
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text("with-member")))
        .with_group_instance_id(Some(text("one")))
        .with_session_timeout_ms(300_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type(text("test"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("test"))]);
    GroupOffset { group: "with-member", topic: TOPIC }.ask(pair.here.client.another(), join).await?;

    let open = api.get_until(DRILL, |told| told["drill"]["groups_to_remove"] == json!(["test"])).await?;
    ensure!(open["drill"]["gaps"].to_string().contains("started during the drill"), "{open}");
    let preview = api.operate(OPERATIONS, json!({"kind": "undo", "dry_run": true}), "done").await?;
    assert_eq!(preview["drill"]["groups_to_remove"], json!(["test"]));
    let preview = command(&pair.here, 0, "mirror failover --undo --dry-run").await?;
    ensure!(preview.contains("will remove:\n  test\n") && has_offset(&pair.here, "test").await?, "{preview}");

    api.operate(OPERATIONS, json!({"kind": "undo", "topics": [TOPIC]}), "done").await?;
    let ended = await_drill(&api, "state", "ended").await?;
    assert_eq!(ended["groups_removed"], json!(["test"]));
    assert_eq!(ended["groups_kept"], json!(["at-source", "wider", "with-member"]));
    ensure!(!has_offset(&pair.here, "test").await?);
    for group in staying {
        ensure!(has_offset(&pair.here, group).await?, "{group} is gone");
    }
    Ok(())
}

#[tokio::test]
async fn a_drill_that_has_become_a_failover_removes_no_group() -> Result<()> {
    let (pair, api) = standby(spec(1)).await?;
    api.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    commit(&pair.here, "production", TOPIC).await?;
    api.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    command(&pair.here, 0, "mirror failover --undo --all --yes").await?;
    assert_eq!(await_drill(&api, "state", "ended").await?["groups_kept"], json!(["production"]));
    assert_eq!(await_result(&api).await?, "became_failover");

    // For the next drill, the group is not new.
    api.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    for group in ["production", "test"] {
        commit(&pair.here, group, TOPIC).await?;
    }
    assert_eq!(api.get(DRILL).await?["result"], "running");
    let undone = command(&pair.here, 0, "mirror failover --undo --yes").await?;
    ensure!(undone.contains("removed:\n  test\n"), "{undone}");
    assert_eq!(await_result(&api).await?, "undone");
    ensure!(has_offset(&pair.here, "production").await? && !has_offset(&pair.here, "test").await?);
    Ok(())
}

#[tokio::test]
async fn a_drill_passes_untested_in_a_cluster_that_is_too_small_for_transactions() -> Result<()> {
    const KEY: &str = "transaction.state.log.replication.factor";
    let (pair, _) = standby(spec(1).with(KEY, "3")).await?;
    let told = whole_drill(&pair.here, 0).await?;
    ensure!(
        told["details"]["test_client"] == "not_tested" && told["report"].to_string().contains(KEY),
        "{told}"
    );
    await_no_client_topic(&pair.here).await
}

#[tokio::test]
async fn a_drill_passes_untested_without_the_permissions_of_its_client() -> Result<()> {
    let here = spec(1)
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("allow.everyone.if.no.acl.found", "true");
    let (pair, _) = standby(here).await?;
    // With an ACL on a resource, all that it does not allow is denied.
    for resource in [
        "--cluster --operation describe,alter,cluster-action".to_owned(),
        format!("--topic {DRILL_TOPIC_PREFIX} --pattern prefixed --operation describe"),
    ] {
        command(&pair.here, 0, &format!("acl add --principal User:ANONYMOUS {resource}")).await?;
    }
    let report = whole_drill(&pair.here, 0).await?["report"].to_string();
    ensure!(report.contains("not tested: the brokers' user lacks a permission"), "{report}");
    await_no_client_topic(&pair.here).await
}

#[tokio::test]
async fn a_drill_fails_if_the_cluster_refuses_a_request_of_its_client() -> Result<()> {
    let (mut pair, api) = standby(spec(1)).await?;
    ensure!(!has_offset(&pair.here, "creates-the-offsets-topic").await?);
    pair.here.set_config(TOPIC_RESOURCE, OFFSETS_TOPIC, "max.message.bytes", "150").await?;
    let told = whole_drill(&pair.here, 1).await?;
    ensure!(told["details"]["test_client"] == "failed" && told["readiness"]["ready"] == true, "{told}");

    api.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    await_drill(&api, "state", "open").await?;
    await_drill(&api, "test_client", "failed").await?;
    let undo = api.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    ensure!(
        undo["warnings"][0]["code"] == "test_client_failed" && undo["drill"]["test_client"] == "failed",
        "{undo}"
    );
    assert_eq!(await_result(&api).await?, "test_client_failed");
    await_no_client_topic(&pair.here).await
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn a_broker_that_dies_in_a_drill_leaves_no_topic_behind() -> Result<()> {
    let (mut pair, api) = standby(spec(1)).await?;
    let faults = pair.here.faults(1);
    faults.hold(REMOVAL)?;
    api.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    faults.reached(REMOVAL).await?;
    api.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
    assert_eq!(client_topics(&pair.here).await?, [true], "mirrors copy no internal topic");
    pair.here.kill(1)?;
    pair.here.restart(1)?;
    await_no_client_topic(&pair.here).await
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn a_broker_gives_up_on_a_topic_that_it_cannot_delete_and_names_it() -> Result<()> {
    let (mut pair, api) = standby(spec(1)).await?;
    let faults = pair.here.faults(1);
    faults.hold(REMOVAL)?;
    api.operate(OPERATIONS, json!({"kind": "drill"}), "done").await?;
    faults.reached(REMOVAL).await?;
    pair.here.kill(101)?;
    faults.release(REMOVAL)?;
    eventually("the broker's warning", LIMIT, || async {
        Ok(pair.here.cluster.log(1).contains("client was not deleted").then_some(()))
    })
    .await?;
    pair.here.restart(101)?;
    api.get_until(DRILL, |told| told["drill"]["gaps"].to_string().contains(DRILL_TOPIC_PREFIX))
        .await
        .map(drop)
}
