//! scripts/there-and-back.sh, while controllers die.

use anyhow::{Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::process;
use protocol::ErrorCode;
use serde_json::json;
use tokio::process::Command;

use super::{Api, TOPIC, spec, start};
use crate::structure::root;
use crate::support::{LIMIT, Pair, Side, batch, values_of};

const SCRIPT: &str = "scripts/there-and-back.sh";
/// Each of these operations needs a cut, so none can end while its leader waits here.
const CUT: &str = "mirror.cut.send";

fn script(step: &str, paris: &Side, berlin: &Side) -> Command {
    let mut command = Command::new(root().join(SCRIPT));
    command.arg(step).env("no_proxy", "*");
    for (name, side) in [("PARIS", paris), ("BERLIN", berlin)] {
        let urls =
            Vec::from_iter(side.cluster.controllers().into_iter().map(|id| Api::of(&side.cluster, id).url));
        command.env(format!("{name}_API"), urls.join(" ")).env(format!("{name}_BROKERS"), side.bootstrap());
    }
    command
}

/// Kills the active controller of each side in the middle of that side's operation.
async fn run_with_kills(script: Command, sides: &mut [&mut Side]) -> Result<()> {
    sides.iter().try_for_each(|side| side.faults(1).hold(CUT))?;
    let running = async { process::run(SCRIPT, script, 3 * LIMIT).await?.success(SCRIPT) };
    let killing = async {
        let mut killed = Vec::new();
        for side in sides.iter_mut() {
            side.faults(1).reached(CUT).await?;
            let active = side.active_controller().await?;
            side.kill(active)?;
            killed.push(active);
            side.faults(1).release(CUT)?;
        }
        anyhow::Ok(killed)
    };
    let (_, killed) = tokio::try_join!(running, killing)?;
    sides.iter_mut().zip(killed).try_for_each(|(side, id)| side.restart(id))
}

#[tokio::test]
async fn curl_fails_over_back_and_home_while_the_active_controller_dies_in_each_operation() -> Result<()> {
    let Pair { source: paris, here: berlin } = &mut start(spec(3), spec(3)).await?;
    run_with_kills(script("create", paris, berlin), &mut [berlin]).await?;
    paris.client.create_topic("later", 1, 1, &[]).await?;
    paris.write("later", 0, batch(&["is protected too"])).await?;
    berlin.await_end("later", 0, 1).await?;
    run_with_kills(script("failover", paris, berlin), &mut [berlin]).await?;
    berlin.write(TOPIC, 0, batch(&["in berlin"])).await?;
    paris.write(TOPIC, 0, batch(&["stranded"])).await?;

    let refused = process::run(SCRIPT, script("failback", paris, berlin), LIMIT).await?;
    ensure!(
        refused.code == 1 && refused.output.contains("needs_consent"),
        "{}{}",
        refused.output,
        refused.errors
    );
    let preview = json!({"kind": "failback", "dry_run": true, "consent": {"delete_local_records": true}});
    let preview =
        Api::of(&paris.cluster, 101).operate("POST /v1/mirrors/back/operations", preview, "done").await?;
    let mut failback = script("failback", paris, berlin);
    failback.env("CONSENT", json!({"delete_local_records": true, "up_to": preview["loss"]}).to_string());
    run_with_kills(failback, &mut [paris]).await?;

    run_with_kills(script("home", paris, berlin), &mut [paris, berlin]).await?;
    paris.write(TOPIC, 0, batch(&["at home"])).await?;
    assert_ne!(berlin.refusal(TOPIC, 0, batch(&["too late"])).await?, ErrorCode::None);
    berlin.await_end(TOPIC, 0, 3).await?;
    for side in [paris, berlin] {
        assert_eq!(values_of(&side.consume(TOPIC, 0).await?)?, ["first", "in berlin", "at home"]);
    }
    Ok(())
}

#[tokio::test]
async fn a_frozen_first_controller_costs_the_script_one_probe() -> Result<()> {
    let Pair { source: paris, here: berlin } = &mut start(spec(1), spec(3)).await?;
    process::run(SCRIPT, script("create", paris, berlin), LIMIT).await?.success(SCRIPT)?;
    let api = Api::of(&berlin.cluster, 101);
    eventually("controller 102 leads", LIMIT, || async {
        api.expect(200, "POST /v1/quorum/transfer-leader", json!({"node_id": 102})).await.map(Some)
    })
    .await?;
    berlin.pause(101)?;
    let told = process::run(SCRIPT, script("failover", paris, berlin), LIMIT).await?;
    ensure!(told.code == 0 && told.errors.matches("timed out after 2").count() == 1, "{told:?}");
    berlin.write(TOPIC, 0, batch(&["in berlin"])).await.map(drop)
}
