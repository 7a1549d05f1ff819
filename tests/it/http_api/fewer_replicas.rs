//! A failover while two of three brokers are down.

use kagami_tests::client::Client;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::transactional::{Producer, Version};

use super::*;

fn names(status: &Value, code: &str, topic: &str) -> bool {
    let mut findings = status["findings"].as_array().into_iter().flatten();
    findings.any(|found| found["code"] == code && found["topics"].to_string().contains(topic))
}

#[tokio::test]
async fn a_failover_names_the_missing_brokers_and_goes_on_without_them_after_the_consent() -> Result<()> {
    let three = ClusterSpec::new(1, 3)
        .with("broker.session.timeout.ms", "30000")
        .with("replica.lag.time.max.ms", "30000");
    let host = ports::cluster_host();
    let three = three.at(&host).with("admin.listener", &format!("{host}:8{{id}}"));
    let Pair { source, mut here } = start(spec(1), three).await?;
    let api = Api::of(&here.cluster, 101);
    api.mirror(&source).await?;
    here.client.create_topic("local", 1, 3, &[]).await?;
    for topic in [TOPIC, "local", "__mirror_state"] {
        here.client.await_isr(topic, 3, LIMIT).await?;
    }
    here.stop(2)?;
    here.stop(3)?;
    here.client = Client::new(&here.cluster.broker_address(1));
    let has_reason = |dr: &Value, code: &str| dr["reasons"].to_string().contains(code);
    api.get_until("/v1/mirrors/dr", |dr| dr["ready"] == false && has_reason(dr, "too_few_replicas")).await?;
    here.await_gauge(1, "mirror_ready", 0.0..=0.0).await?;

    let waiting = api.expect(202, OPERATIONS, json!({"kind": "failover"})).await?;
    let waiting = format!("/v1/operations/{}", waiting["id"].as_str().context("no id")?);
    api.get_until(&waiting, |operation| {
        let (code, text) = (&operation["reason"]["code"], operation["reason"]["text"].to_string());
        *code == "too_few_replicas" && text.contains("broker 2 is down and broker 3 is down")
    })
    .await?;

    let consenting =
        |dry_run: bool| json!({"kind": "failover", "dry_run": dry_run, "consent": {"fewer_replicas": true}});
    let preview = api.operate(OPERATIONS, consenting(true), "done").await?;
    ensure!(preview["warnings"].to_string().contains("min_isr_lowered"), "{preview}");
    assert_eq!(api.get(&waiting).await?["state"], "running");
    api.operate(OPERATIONS, consenting(false), "done").await?;
    let names_topic = |told: &Value| told["reports"][0]["fewer_replicas"].to_string().contains(TOPIC);
    api.get_until("/v1/mirrors/dr/reports", names_topic).await?;
    let history = api.get("/v1/mirrors/dr/history").await?.to_string();
    ensure!(history.contains("accepts fewer replicas") && !history.contains("changed nothing"), "{history}");

    here.write(TOPIC, 0, batch(&["alone"])).await?;
    GroupOffset { group: "billing", topic: TOPIC }.commit(here.client.another(), 1, -1).await?;
    let mut producer = Producer::start(here.client.another(), "teller", Version::One, 60_000).await?;
    producer.send(TOPIC, 0, &["in a transaction".to_owned()]).await?;
    producer.end(true).await?;

    here.client.create_topic("fresh", 1, 3, &[]).await?;
    here.write("fresh", 0, batch(&["in a new topic"])).await?;
    let names_both =
        |status: &Value| names(status, "min_isr_lowered", "fresh") && names(status, "below_min_isr", "local");
    api.get_until("/v1/status", names_both).await?;
    let broker = here.cluster.broker_address(1);
    let (_, status, _) = here.run_kagami(&["status", "-o", "json", "--bootstrap-server", &broker]).await?;
    ensure!(names_both(&serde_json::from_str(&status)?), "{status}");
    let advice =
        format!("topic alter --bootstrap-server {broker} --topic local --config min.insync.replicas=1");
    here.kagami(&Vec::from_iter(advice.split(' '))).await?;
    here.write("local", 0, batch(&["as advised"])).await?;

    here.restart(2)?;
    here.await_told("min.insync.replicas of topic fresh holds again").await?;
    here.await_told(&format!("min.insync.replicas of topic {TOPIC} holds again")).await?;

    here.stop(2)?;
    let refuses = |dr: &Value| dr["healthy"] == false && has_reason(dr, "below_min_isr");
    api.get_until("/v1/mirrors/dr", refuses).await?;
    Ok(())
}
