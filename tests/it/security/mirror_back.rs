//! Where the login for a mirror back may go, and what a plan for such a mirror may cost.

use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::client::{Client, text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::message;
use kagami_tests::secured::jaas;
use kagami_tests::sites::{BERLIN, PARIS};
use protocol::ErrorCode;
use protocol::mirror::{LastMirroredOffsetsRequest, PlanMirrorRequest, VerifyMirrorRequest};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, batch};

fn plan_with(source: &str) -> PlanMirrorRequest {
    message!(PlanMirrorRequest {
        mirror_name: text("back"),
        topics: [name: topic_name("orders")],
        config: [name: text("bootstrap.servers"), value: Some(text(source))]
    })
}

#[tokio::test]
async fn threat_a_login_reaches_no_bare_address_and_no_other_broker() -> Result<()> {
    // If a busy machine fenced a broker of paris, the other broker would lead both partitions.
    let steady = |brokers| ClusterSpec::new(1, brokers).with("broker.session.timeout.ms", "30000");
    let mut stage = Stage::start(steady(2), steady(1)).await?;
    stage.mirror(&[("orders", 2)]).await?;
    let login = format!("security.protocol=PLAINTEXT\nsasl.jaas.config={}", jaas("PLAIN", "admin", "word"));
    std::fs::write(stage.sites.directory().join("login"), login)?;
    std::fs::write(stage.sites.directory().join("empty"), "")?;
    let paris = stage.sites.far_address(PARIS);
    let refused = async |stage: &Stage, line: String| {
        let told = stage.sites.run(&line).await?;
        ensure!(told.code == 1 && told.errors.contains("named only by its address"), "{line}: {told:?}");
        anyhow::Ok(())
    };
    let switchover = format!("mirror switchover --cluster berlin --from {paris} --dry-run");
    refused(&stage, format!("{switchover} --command-config login")).await?;
    stage.sites.run_until(&switchover, |told| told.code == 0).await?;

    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    for partition in [0, 1] {
        stage.paris.write("orders", partition, batch(&["late"])).await?;
    }
    let failback = format!("mirror failback --bootstrap-server {paris} --from berlin --dry-run");
    refused(&stage, format!("{failback} --from-config login")).await?;
    for flags in ["", "--from-config login --command-config empty"] {
        let (code, told) = stage.sites.json(&format!("{failback} {flags}")).await?;
        ensure!(code == 0 && told["cut"]["records"] == json!(2), "{flags}: {told:#}");
    }

    // The command has asked both leaders, because a broker keeps the configs to itself.
    let leader = stage.paris.client.leader("orders", 0).await?;
    let request = plan_with(&stage.sites.far_address(BERLIN));
    let plan = stage.paris.client.connection(&leader).await?.ask(request).await?;
    let codes: Vec<i16> = plan.topics[0].partitions.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [0, ErrorCode::NotLeaderOrFollower.code()]);

    let broker = stage.berlin.bootstrap();
    let berlin = stage.berlin.client.connection(&broker).await?;
    let verify = message!(VerifyMirrorRequest { mirror_name: text(DR), topics: [partitions: (0..=100_000).collect()] });
    assert_eq!(berlin.ask(verify).await?.error_code, ErrorCode::InvalidRequest.code());
    let mut offsets =
        message!(LastMirroredOffsetsRequest { cluster_id: Some(text("c")), topics: [partitions: []] });
    offsets.topics[0].name = topic_name(&"x".repeat(30_000));
    let answer = berlin.ask(offsets).await?;
    assert!(answer.topics[0].partitions[0].error_message.as_ref().is_some_and(|why| why.len() < 300));
    Ok(())
}

#[tokio::test]
async fn threat_plans_wait_for_a_silent_source() -> Result<()> {
    let here = Side::start(ClusterSpec::new(1, 1)).await?;
    let source = TcpListener::bind("127.0.0.1:0").await?;
    for _ in 0..5 {
        let (broker, request) = (here.bootstrap(), plan_with(&source.local_addr()?.to_string()));
        tokio::spawn(async move { Client::new(&broker).call_any(request.into(), 0).await.map(drop) });
    }
    let mut held = Vec::new();
    for _ in 0..4 {
        held.push(timeout(LIMIT, source.accept()).await??);
    }
    ensure!(timeout(Duration::from_millis(300), source.accept()).await.is_err(), "five plans run at once");
    drop(held);
    timeout(LIMIT, source.accept()).await??;
    Ok(())
}
