use anyhow::{Result, ensure};
use kagami_tests::s3::S3;
use kagami_tests::sites::PARIS;
use serde_json::{Value, json};

use super::super::EVICTING;
use super::{TOPIC, point_with};
use crate::http_api::{self, Api};
use crate::recovery::{DR, Stage};
use crate::support::{Wanted, batch};

fn left_behind(mirror: &Value) -> Vec<&str> {
    let reasons = mirror["reasons"].as_array().into_iter().flatten();
    reasons.filter(|one| one["code"] == "left_behind").filter_map(|one| one["topic"].as_str()).collect()
}

#[tokio::test]
async fn a_restore_at_a_standby_that_was_production_leaves_its_mirror_ready() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = Stage::start(s3.tiering(http_api::spec(1)), http_api::spec(1)).await?;
    let Stage { sites, paris, berlin } = &mut stage;
    let apis = [Api::of(&paris.cluster, 101), Api::of(&berlin.cluster, 101)];
    paris.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    paris.write(TOPIC, 0, batch(&["first"])).await?;
    let point = point_with(paris, 1).await?;
    let (source, patterns) = (sites.far_address(PARIS), "mirror.topics.include=orders.*");
    sites
        .kagami(&format!("mirror create {DR} --cluster berlin --source {source} --config {patterns}"))
        .await?;
    berlin.await_partitions(DR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
    sites.run_until("status --cluster berlin", |told| told.code == 0).await?;
    sites.kagami("mirror switchover --cluster berlin --from paris --max-pause 80s").await?;

    sites
        .kagami(&format!("topic restore --cluster paris --topic orders --as orders-old --point {point}"))
        .await?;
    apis[0]
        .expect(200, "POST /v1/topics/orders/restore", json!({"as": "orders-older", "point": point}))
        .await?;
    // A site that names this topic has seen the restored topics too.
    paris.client.create_topic("orders-stray", 1, 1, &[]).await?;
    for api in &apis {
        let mirror =
            api.get_until("/v1/mirrors/dr", |mirror| left_behind(mirror).contains(&"orders-stray")).await?;
        ensure!(left_behind(&mirror) == ["orders-stray"], "{mirror}");
    }
    paris.delete_topic("orders-stray").await?;
    for site in ["paris", "berlin"] {
        sites.run_until(&format!("status --cluster {site}"), |told| told.code == 0).await?;
    }

    // At production they are ordinary topics, and get a copy.
    sites.kagami("mirror switchover --cluster paris --from berlin --max-pause 80s").await?;
    berlin.await_partitions(DR, "orders-old", 1, Wanted::State("MIRRORING")).await?;
    berlin.await_end("orders-old", 0, 1).await
}
