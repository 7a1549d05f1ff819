//! The dry run of the command and that of HTTP give the same numbers and codes, and both predict the real run.

use kagami_tests::eventually::eventually;
use kagami_tests::remedy::{command_below, command_of, paste_and_confirm, try_paste};
use protocol::ErrorCode;
use serde_json::json;
use uuid::Uuid;

use super::*;
use crate::support::{LIMIT, Wanted, batch};

const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";

/// A dry run changes nothing, so both interfaces can ask the same clusters. `berlin` copies `TOPIC`.
async fn mirrored() -> Result<(Site, Site)> {
    let Pair { source, here } = start(spec(1), spec(1)).await?;
    let (paris, mut berlin) = (Site::of(source), Site::of(here));
    let mirror = json!({"configs": {"bootstrap.servers": paris.side.bootstrap()}});
    berlin.api.expect(201, "PUT /v1/mirrors/dr", mirror).await?;
    berlin.api.operate(OPERATIONS, json!({"kind": "add", "topics": [TOPIC]}), "done").await?;
    berlin.side.await_end(TOPIC, 0, 1).await?;
    Ok((paris, berlin))
}

/// Both clusters also have the writable topic `twin`. Its logs have one topic id, and share no record.
async fn with_twin() -> Result<(Site, Site)> {
    let (mut paris, mut berlin) = mirrored().await?;
    let id = paris.side.client.create_topic("twin", 1, 1, &[]).await?;
    paris.side.write("twin", 0, batch(&["paris"])).await?;
    let mut pair = Pair { source: paris.side, here: berlin.side };
    pair.create_here("twin", 1).await?;
    (paris.side, berlin.side) = (pair.source, pair.here);
    ensure!(berlin.side.client.topic_id("twin").await? == id, "the topic has another id");
    berlin.side.write("twin", 0, batch(&["berlin", "berlin"])).await?;
    Ok((paris, berlin))
}

/// Without the commands, which have the connection flags of their interface.
fn numbers_and_codes(plan: &Value) -> Value {
    let findings = plan["findings"].as_array().into_iter().flatten();
    let findings = findings.map(|found| json!([found["code"], found["severity"], found["topics"]]));
    json!({"topics": plan["topics"], "findings": findings.collect::<Value>()})
}

impl Site {
    /// Both dry runs must end in `state`, with the same plan.
    async fn same_plan(&self, line: &str, mut body: Value, state: &str) -> Result<Value> {
        body["dry_run"] = json!(true);
        // A broker may hear of a change a moment later.
        eventually(line, LIMIT, || async {
            let (code, told) = self.command(&format!("mirror {line} --dry-run")).await?;
            ensure!(code == i32::from(state == "failed"), "{told}");
            let stored = self.api.operate(OPERATIONS, body.clone(), state).await?;
            let plan = numbers_and_codes(&told["plan"]);
            ensure!(plan == numbers_and_codes(&stored["plan"]), "the command: {told}\nHTTP: {stored}");
            Ok(Some(plan))
        })
        .await
    }
}

#[tokio::test]
async fn both_dry_runs_of_a_switchover_an_undo_and_a_failback_have_the_same_plan() -> Result<()> {
    let (mut paris, mut berlin) = mirrored().await?;
    let (at_paris, at_berlin) = (paris.side.bootstrap(), berlin.side.bootstrap());
    let reverse = json!({"way_back": true, "configs": {"bootstrap.servers": at_berlin}});
    paris.api.expect(201, "PUT /v1/mirrors/dr", reverse).await?;
    paris.side.client.create_topic("local", 1, 1, &[]).await?;
    let (code, told) = berlin.command(&format!("mirror switchover --from {at_paris} --dry-run")).await?;
    ensure!(code == 0, "{told}");
    let stored =
        paris.api.operate(OPERATIONS, json!({"kind": "switchover_source", "dry_run": true}), "done").await?;
    let plan = numbers_and_codes(&told["plan"]);
    assert_eq!(plan, numbers_and_codes(&stored["plan"]));
    assert_eq!(plan["findings"], json!([["topic_stays", "warning", ["local"]]]));

    berlin.api.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    berlin.side.write(TOPIC, 0, batch(&["a", "b", "c"])).await?;
    paris.side.write(TOPIC, 0, batch(&["x", "y"])).await?;
    let cutting = |kind: &str| json!({"kind": kind, "consent": {"delete_local_records": true}});
    let counts = |plan: &Value| {
        json!([plan["topics"][0]["cut_records"], plan["topics"][0]["to_copy"], plan["findings"]])
    };
    let undo = berlin.same_plan("failover --undo", cutting("undo"), "done").await?;
    assert_eq!(counts(&undo), json!([3, 2, []]));
    let failback =
        paris.same_plan(&format!("failback --from {at_berlin}"), cutting("failback"), "done").await?;
    assert_eq!(counts(&failback), json!([2, 3, []]));

    berlin.side.client.create_topic("later", 1, 1, &[]).await?;
    let dry_run = json!({"kind": "failback", "dry_run": true, "consent": {"delete_local_records": true}});
    let stored = paris.api.operate(OPERATIONS, dry_run, "done").await?;
    assert_eq!(
        numbers_and_codes(&stored["plan"])["findings"],
        json!([["only_at_source", "warning", ["later"]]])
    );
    let mut warnings = stored["warnings"].as_array().into_iter().flatten();
    ensure!(warnings.any(|one| one["code"] == "only_at_source" && one["topic"] == "later"), "{stored}");
    Ok(())
}

#[tokio::test]
async fn no_interface_begins_an_add_that_would_hang_or_a_drill_of_a_failed_partition() -> Result<()> {
    let (mut paris, mut berlin) = with_twin().await?;
    for (dry_run, flag) in [(true, "--dry-run"), (false, "")] {
        let add = json!({"kind": "add", "topics": ["twin"], "dry_run": dry_run});
        let stored = berlin.api.operate(OPERATIONS, add, "failed").await?;
        assert_eq!(stored["reason"]["code"], "source_differs", "{stored}");
        let (code, told) = berlin.command(&format!("mirror add --topic twin {flag}")).await?;
        ensure!(code == 1 && told.to_string().contains("--recopy"), "{told}");
    }
    berlin.side.write("twin", 0, batch(&["still writable"])).await?;

    // The source comes back from a backup that lacks a copied record.
    let data = paris.side.cluster.data_directory(1);
    let backup = data.with_extension("backup");
    paris.side.stop(1)?;
    ensure!(
        std::process::Command::new("cp").arg("-a").arg(&data).arg(&backup).status()?.success(),
        "no backup"
    );
    paris.side.restart(1)?;
    paris.side.await_start().await?;
    paris.side.write(TOPIC, 0, batch(&["lost"])).await?;
    berlin.side.await_end(TOPIC, 0, 2).await?;
    paris.side.stop(1)?;
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(&backup, &data)?;
    paris.side.restart(1)?;
    paris.side.await_start().await?;
    paris.side.write(TOPIC, 0, batch(&["other", "records"])).await?;
    berlin.side.await_partitions(MIRROR, TOPIC, 1, Wanted::State("FAILED")).await?;
    let plan = berlin.same_plan("drill --for 1s", json!({"kind": "drill"}), "failed").await?;
    let real = berlin.api.operate(OPERATIONS, json!({"kind": "drill"}), "failed").await?;
    assert_eq!(plan["findings"], json!([[real["reason"]["code"], "not_ready", [TOPIC]]]));

    let (_, drill) = berlin.command("mirror drill --for 1s --dry-run").await?;
    let code = real["reason"]["code"].as_str().context("no code")?;
    let status = try_paste(command_of(&drill["plan"], code)?).await?;
    ensure!(
        status.code == 1 && status.output.contains("runbook") && status.output.contains(TOPIC),
        "{status:?}"
    );

    let add = format!("kagami mirror add --bootstrap-server {} --topic twin", berlin.side.bootstrap());
    let refused = try_paste(&format!("{add} --dry-run")).await?;
    paste_and_confirm(command_below(&refused.errors, "cannot find the last offset")?).await?;
    berlin.side.await_end("twin", 0, 1).await
}

#[tokio::test]
async fn the_dry_run_of_an_add_predicts_the_real_run_for_a_topic_that_waits_already() -> Result<()> {
    let (_paris, mut berlin) = with_twin().await?;
    // The request of KIP-1279 lets a partition wait.
    assert_eq!(berlin.side.try_add(MIRROR, "twin", Uuid::nil(), false).await?, ErrorCode::None);
    let waits = |told: &Value| told["partitions"].to_string().contains("--recopy");
    berlin.api.get_until("/v1/mirrors/dr/partitions", waits).await?;

    let add = |consent: &Value, dry_run: bool| json!({"kind": "add", "topics": ["twin"], "consent": consent, "dry_run": dry_run});
    for (dry_run, flag) in [(true, "--dry-run"), (false, "")] {
        for (consent, code) in [
            (json!({}), "source_differs"),
            (json!({"delete_local_records": true}), "source_differs"),
            (json!({"recopy": true, "up_to": []}), "needs_consent"),
        ] {
            let stored = berlin.api.operate(OPERATIONS, add(&consent, dry_run), "failed").await?;
            assert_eq!(stored["reason"]["code"], code, "{stored}");
        }
        for consent in ["", "--delete-local-records"] {
            let (code, told) = berlin.command(&format!("mirror add --topic twin {consent} {flag}")).await?;
            ensure!(code == 1 && told.to_string().contains("--recopy"), "{told}");
        }
    }

    let (code, told) = berlin.command("mirror add --topic twin --recopy --dry-run").await?;
    ensure!(code == 0, "{told}");
    for dry_run in [true, false] {
        berlin.api.operate(OPERATIONS, add(&json!({"recopy": true}), dry_run), "done").await?;
    }
    berlin.side.await_end("twin", 0, 1).await
}
