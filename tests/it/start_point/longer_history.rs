//! A copy that `mirror.own.retention.topics` names keeps what its source lets expire.

use kagami_tests::group_offset::GroupOffset;
use kagami_tests::s3::S3;
use protocol::messages::AlterConfigsRequest;
use protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{ApiKey, ErrorCode};
use serde_json::json;

use super::*;
use crate::http_api::{self, Api};
use crate::mirror::await_config;
use crate::mirror::relay::Relay;
use crate::recovery::remedies::run_remedies;
use crate::support::{MIRROR_RESOURCE, Pair, TOPIC_RESOURCE, batch};
use crate::tier::{EVICTING, await_eviction, committed_from, configure};

const KEY: &str = "mirror.own.retention.topics";
const HOUR: &str = "3600000";
const YEAR: &str = "31536000000";

/// Offsets 0 to 11 of `orders` and `plain` have expired at paris. Berlin keeps them only in `orders`.
async fn after_expiry(configs: &str) -> Result<Stage> {
    let spec = || with_quick_retention(ClusterSpec::new(1, 1));
    let mut stage = Stage::start(spec(), spec().with("log.retention.ms", YEAR)).await?;
    for topic in [TOPIC, "plain", "purged"] {
        History::new().write(&mut stage.paris, topic, &[("retention.ms", "-1")]).await?;
    }
    stage.sites.kagami(&format!("{CREATE} --topic '.*' --config {KEY}=orders,purged {configs}")).await?;
    holds(&stage.berlin, "purged", 0, 0..12).await?;
    for (topic, start) in [(TOPIC, 0), ("plain", 12)] {
        holds(&stage.berlin, topic, 0, 0..12).await?;
        configure(&mut stage.paris, topic, "retention.ms", HOUR).await?;
        holds(&stage.paris, topic, 0, 12..12).await?;
        // The answer that brings these records also tells the new log start.
        stage.paris.write(topic, 0, batch(&["a", "b"])).await?;
        holds(&stage.berlin, topic, 0, start..14).await?;
    }
    Ok(stage)
}

#[tokio::test]
async fn a_longer_history_survives_a_restart_a_pause_and_both_changes_of_sides() -> Result<()> {
    let mut stage = after_expiry("").await?;
    // A new copy keeps no less than its source.
    await_config(&mut stage.berlin, TOPIC_RESOURCE, TOPIC, "retention.ms", "-1").await?;
    stage
        .sites
        .kagami(&format!("topic alter --cluster berlin --topic {TOPIC} --config retention.ms={YEAR}"))
        .await?;
    stage.paris.delete_records("purged", 0, 5).await?;
    holds(&stage.berlin, "purged", 0, 5..12).await?;
    let billing = GroupOffset { group: "billing", topic: TOPIC };
    billing.commit(&stage.paris.bootstrap(), 4, -1).await?;
    billing.becomes(&stage.berlin.bootstrap(), 4).await?;

    stage.berlin.kill(1)?;
    stage.berlin.restart(1)?;
    is_ready(&stage, "berlin", ReasonCode::OlderRecordsKept, Some("offsets 0 to 11")).await?;
    ensure!(verified(&stage, "berlin", TOPIC).await? == (2, 0));
    stage.sites.kagami("mirror pause --cluster berlin").await?;
    stage.sites.kagami("mirror resume --cluster berlin").await?;
    is_ready(&stage, "berlin", ReasonCode::ConfigDiffers, Some("each cluster has its own retention")).await?;

    stage.sites.kagami("mirror failover --cluster berlin --all --yes").await?;
    stage.berlin.write(TOPIC, 0, batch(&["c"])).await?;
    stage.sites.kagami("mirror failback --cluster paris --from berlin --yes").await?;
    // The smaller site takes neither the year nor its records.
    is_ready(&stage, "paris", ReasonCode::ShorterRetention, Some("offsets 0 to 11")).await?;
    holds(&stage.paris, TOPIC, 0, 12..15).await?;
    stage.sites.kagami("mirror switchover --cluster paris --from berlin --max-pause 80s --yes").await?;
    stage.paris.write(TOPIC, 0, batch(&["d"])).await?;
    holds(&stage.berlin, TOPIC, 0, 0..16).await?;
    await_config(&mut stage.paris, TOPIC_RESOURCE, TOPIC, "retention.ms", HOUR).await?;
    await_config(&mut stage.berlin, TOPIC_RESOURCE, TOPIC, "retention.ms", YEAR).await?;

    configure(&mut stage.berlin, TOPIC, "retention.ms", HOUR).await?;
    holds(&stage.berlin, TOPIC, 0, 12..16).await
}

#[tokio::test]
async fn a_limit_of_size_that_both_clusters_have_is_named_if_only_the_brokers_keep_longer() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1).with("log.retention.bytes", "1000000");
    let mut stage = Stage::start(spec(), spec().with("log.retention.ms", YEAR)).await?;
    History::new().write(&mut stage.paris, TOPIC, &[]).await?;
    stage.sites.kagami(&format!("{CREATE} --topic {TOPIC} --config {KEY}={TOPIC}")).await?;
    is_ready(&stage, "berlin", ReasonCode::SizeLimitsHistory, Some("to 1000000 bytes")).await?;
    run_remedies(&stage.sites, "berlin", "size_limits_history").await?;
    await_config(&mut stage.berlin, TOPIC_RESOURCE, TOPIC, "retention.bytes", "-1").await?;
    is_ready(&stage, "berlin", ReasonCode::SizeLimitsHistory, None).await
}

#[tokio::test]
async fn no_way_of_altering_the_mirror_deletes_a_longer_history_without_consent() -> Result<()> {
    const EXCLUDED: &str = "mirror.topic.properties.exclude=retention.ms";
    let mut stage = after_expiry(&format!("--config {EXCLUDED}")).await?;
    // The exclusion alone has kept nothing of `plain`.
    is_ready(&stage, "berlin", ReasonCode::ConfigDiffers, Some(&format!("longer history, use {KEY}")))
        .await?;
    stage.paris.delete_records(TOPIC, 0, 13).await?;
    is_ready(&stage, "berlin", ReasonCode::DeletedRecordsKept, Some("offsets 12 to 12")).await?;

    let told = stage.berlin.set_config(MIRROR_RESOURCE, "dr", KEY, "purged").await?;
    ensure!(told.0 == ErrorCode::PolicyViolation, "{told:?}");
    // Kafka's older request removes each key that it leaves out.
    let source =
        stage.berlin.configs(MIRROR_RESOURCE, "dr", None).await?.remove("bootstrap.servers").flatten();
    let source = source.context("no source")?;
    let only =
        AlterableConfig::default().with_name("bootstrap.servers".into()).with_value(Some(source.into()));
    let resource =
        AlterConfigsResource::default().with_resource_type(MIRROR_RESOURCE).with_resource_name("dr".into());
    let request = AlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![only])]);
    let told = stage.berlin.call(request.into(), |_| 0).await?;
    let code = ErrorCode::PolicyViolation.code();
    ensure!(
        matches!(&told, Response::AlterConfigs(told) if told.responses[0].error_code == code),
        "{told:?}"
    );

    let file = format!("[dr]\nsource = 'paris'\nconfig = {{ '{KEY}' = 'purged' }}\n");
    std::fs::write(stage.sites.directory().join("mirrors.toml"), file)?;
    let alter = format!("mirror alter --cluster berlin --yes --config {KEY}=");
    for line in [
        alter.clone(),
        format!("{alter}purged --config mirror.topic.properties.exclude="),
        "mirror apply --cluster berlin -f mirrors.toml --force --yes".to_owned(),
    ] {
        let told = stage.sites.run(&line).await?;
        let is_counted =
            ["13 older records", "--delete-older-records"].iter().all(|words| told.errors.contains(words));
        ensure!(told.code == 1 && is_counted, "{line}: {told:?}");
    }
    // `purged` has no older records, so it leaves without the flag.
    stage.sites.kagami(&format!("{alter}orders")).await?;
    stage.sites.kagami(&format!("{alter} --delete-older-records --dry-run")).await?;
    stage.paris.write(TOPIC, 0, batch(&["c"])).await?;
    holds(&stage.berlin, TOPIC, 0, 0..15).await?;
    stage.sites.kagami(&format!("{alter} --delete-older-records")).await?;
    holds(&stage.berlin, TOPIC, 0, 13..15).await
}

#[tokio::test]
async fn a_program_keeps_the_history_of_a_source_that_reports_no_deletions_in_the_bucket() -> Result<()> {
    const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";
    let s3 = S3::start()?;
    let backup = s3.tiering(with_quick_retention(http_api::spec(1)));
    let Pair { source, here } = &mut http_api::start(ClusterSpec::new(1, 1), backup).await?;
    let (api, relay) =
        (Api::of(&here.cluster, 101), Relay::start(source.cluster.host(), source.bootstrap()).await?);
    // Like Apache Kafka, this source cannot be asked why its log start has moved.
    relay.script().hidden_api = Some(ApiKey::LastMirroredOffsets);
    let with = |list: &str| json!({"configs": {"bootstrap.servers": relay.address.to_string(), KEY: list}});
    api.expect(400, "PUT /v1/mirrors/dr", with("ord(")).await?;
    api.expect(201, "PUT /v1/mirrors/dr", with("ord.*")).await?;
    api.operate(OPERATIONS, json!({"kind": "add"}), "done").await?;
    for value in ["second", "third"] {
        source.write(TOPIC, 0, batch(&[value])).await?;
    }
    holds(here, TOPIC, 0, 0..3).await?;
    for (key, value) in EVICTING {
        configure(here, TOPIC, key, value).await?;
    }
    await_eviction(here, 1, TOPIC, 3).await?;

    source.delete_records(TOPIC, 0, 3).await?;
    source.write(TOPIC, 0, batch(&["fourth"])).await?;
    let status =
        api.get_until("/v1/status", |status| status.to_string().contains("repeat each erasure")).await?;
    ensure!(!status.to_string().contains("kafka-delete-records"), "{status}");
    delete_at_copy(here, 1).await?;

    // The undo of a failover keeps the history, so it needs no consent.
    holds(here, TOPIC, 0, 1..4).await?;
    api.operate(OPERATIONS, json!({"kind": "failover", "topics": [TOPIC]}), "done").await?;
    api.operate(OPERATIONS, json!({"kind": "undo", "topics": [TOPIC]}), "done").await?;

    let refused = api.expect(409, "PUT /v1/mirrors/dr", with("other")).await?;
    ensure!(refused.to_string().contains("needs_consent"), "{refused}");
    let mut alter = json!({"kind": "alter", "configs": {KEY: null}});
    let refused = api.operate(OPERATIONS, alter.clone(), "failed").await?;
    ensure!(refused["loss"][0]["older_records"] == 2, "{refused}");
    ensure!(committed_from(here, TOPIC, 1).await? == ["second", "third", "fourth"]);
    alter["consent"] = json!({"delete_older_records": true, "up_to": refused["loss"]});
    api.operate(OPERATIONS, alter, "done").await?;
    holds(here, TOPIC, 0, 3..4).await
}
