//! The source grows or creates a topic, and the standby cannot do the same.

use anyhow::{Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::cluster::ClusterSpec;
use protocol::Response;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::{CreatePartitionsRequest, TopicName};
use serde_json::{Value, json};

use crate::recovery::Stage;
use crate::support::batch;

const STATUS: &str = "status --cluster berlin";

async fn outgrown_standby() -> Result<Stage> {
    let mut stage = Stage::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 3)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.sites.run_until(STATUS, |told| told.code == 0).await?;
    stage.berlin.kill(3)?;
    let unregister = "quorum unregister-broker --cluster berlin --node-id 3";
    stage.sites.run_until(unregister, |told| told.code == 0).await?;

    let topic = CreatePartitionsTopic::default()
        .with_name(TopicName("orders".into()))
        .with_count(2)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let code_of = |response: &Response| match response {
        Response::CreatePartitions(answer) => answer.results[0].error_code,
        _ => -1,
    };
    ensure!(code_of(&stage.paris.call(request.into(), code_of).await?) == 0);
    stage.paris.client.await_leaders("orders", 2).await?;
    stage.paris.write("orders", 1, batch(&["new"])).await?;
    stage
        .sites
        .run_until(STATUS, |told| {
            [ReasonCode::PartitionsMissing.text(), "broker(s)"]
                .iter()
                .all(|words| told.output.contains(words))
        })
        .await?;
    Ok(stage)
}

#[tokio::test]
async fn a_refused_partition_fails_the_check_until_the_missing_broker_is_back() -> Result<()> {
    let mut stage = outgrown_standby().await?;
    let page = stage.sites.run(STATUS).await?.output;
    let page = Vec::from_iter(page.split_whitespace()).join(" ");
    ensure!(page.contains("only 2 broker(s) are registered") && !page.contains("complete up to"), "{page}");
    let status: Value = serde_json::from_str(&stage.sites.run(&format!("{STATUS} -o json")).await?.output)?;
    let mirror = &status["mirrors"][0];
    ensure!(
        mirror["readiness"]["ready"] == false && mirror.get("complete_at") == Some(&Value::Null),
        "{mirror:#}"
    );

    ensure!(page.contains("start the missing broker"), "{page}");
    stage.berlin.restart(3)?;
    stage.sites.run_until(STATUS, |told| told.code == 0 && told.output.contains("complete up to")).await?;
    stage.berlin.await_end("orders", 1, 1).await
}

#[tokio::test]
async fn a_failover_does_not_call_a_topic_with_a_refused_partition_complete() -> Result<()> {
    let mut stage = outgrown_standby().await?;
    stage.paris.kill(1)?;
    // Afterwards only the metadata knows of the partition.
    for broker in [1, 2] {
        stage.berlin.stop(broker)?;
        stage.berlin.restart(broker)?;
    }
    stage.berlin.await_isr_of("orders", 0, &[1, 2]).await?;
    for flags in ["--all --dry-run", "--all"] {
        let page = stage.sites.kagami(&format!("mirror failover --cluster berlin {flags}")).await?;
        ensure!(page.contains("the new partitions of orders") && !page.contains("complete up to"), "{page}");
    }
    let history = "mirror history --cluster berlin -o json";
    let told = stage.sites.run_until(history, |told| told.output.contains("absent_topics")).await?;
    let is_incomplete = |entry: &Value| {
        let report = &entry["failover_report"];
        report["absent_topics"]["names"] == json!(["orders"]) && report["records"]["complete_up_to"].is_null()
    };
    ensure!(serde_json::from_str::<Vec<Value>>(&told.output)?.iter().any(is_incomplete), "{told:?}");
    Ok(())
}

#[tokio::test]
async fn a_failover_names_a_topic_that_could_not_be_created_before_a_restart() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    for side in [&mut stage.berlin, &mut stage.paris] {
        side.client.create_topic("audit", 1, 1, &[]).await?;
    }
    stage.sites.kagami("mirror alter --cluster berlin --mirror dr --config mirror.topics.include=.*").await?;
    let preview = "mirror failover --cluster berlin --all --fence-source --dry-run";
    let squeezed = |page: &str| Vec::from_iter(page.split_whitespace()).join(" ");
    stage
        .sites
        .run_until(preview, |told| squeezed(&told.output).contains("leaves out 1 topic without a copy"))
        .await?;

    stage.paris.kill(1)?;
    stage.berlin.stop(1)?;
    stage.berlin.restart(1)?;
    stage.sites.run_until(preview, |told| told.output.contains("audit")).await?;
    stage.sites.run_until(STATUS, |told| told.output.contains(ReasonCode::TopicSkipped.text())).await?;
    let page = stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    ensure!(page.contains("audit"), "{page}");
    let history = "mirror history --cluster berlin -o json";
    let told = stage.sites.run_until(history, |told| told.output.contains("absent_topics")).await?;
    let names_it = |entry: &Value| entry["failover_report"]["absent_topics"]["names"] == json!(["audit"]);
    ensure!(serde_json::from_str::<Vec<Value>>(&told.output)?.iter().any(names_it), "{told:?}");
    Ok(())
}
