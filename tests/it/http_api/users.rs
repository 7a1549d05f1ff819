//! A standby that lacks the SCRAM users of its source is not ready, for the command, the API and the metric alike.

use anyhow::{Result, ensure};
use common::security::acl::{Acl, Operation, Resource};
use kagami_mirror::reason::ReasonCode::{
    self, MechanismMissing, SourceAccessHidden, UsersDiffer, UsersMissing,
};
use kagami_tests::acls::{self, kagami, small_cluster};
use kagami_tests::eventually::eventually;
use kagami_tests::http::get;
use kagami_tests::secured::mirror::{SCRAM_512, SecuredMirror, admin, rights};
use kagami_tests::secured::{Access, Protocol, Secured, SecuredSpec};
use serde_json::Value;

use super::{Api, TOPIC};
use crate::support::{LIMIT, slots};

const CODES: [ReasonCode; 4] = [UsersMissing, UsersDiffer, MechanismMissing, SourceAccessHidden];

struct Standby<'a> {
    access: &'a Access,
    api: Api,
    metrics: String,
}

impl Standby<'_> {
    /// Waits until each interface has exactly these reasons among `CODES`, each with this end of its text.
    async fn shows(&self, is_ready: bool, wanted: &[(ReasonCode, &str)]) -> Result<()> {
        let fits = |verdict: &Value| {
            let reasons = verdict["reasons"].as_array().cloned().unwrap_or_default();
            let found = Vec::from_iter(
                reasons.iter().filter(|one| CODES.iter().any(|code| one["code"] == code.name())),
            );
            let has = |(code, end): &(ReasonCode, &str)| {
                let ends = |one: &Value| one["text"].as_str().is_some_and(|text| text.ends_with(*end));
                found.iter().any(|one| one["code"] == code.name() && ends(one))
            };
            verdict["ready"] == is_ready && found.len() == wanted.len() && wanted.iter().all(has)
        };
        eventually(&format!("{wanted:?}"), LIMIT, || async {
            let told = self.access.kagami("admin", &["status", "-o", "json"]).await?;
            let status: Value = serde_json::from_str(&told.output)?;
            ensure!(fits(&status["mirrors"][0]["readiness"]) && (told.code == 0) == is_ready, "{status}");
            let by_http = self.api.get("/v1/status").await?;
            ensure!(fits(&by_http["mirrors"][0]), "{by_http}");
            let sample = format!(r#"kagami_mirror_ready{{mirror="{TOPIC}"}} {}"#, u8::from(is_ready));
            ensure!(get(&self.metrics, "/metrics").await?.body.contains(&sample), "no {sample}");
            Ok(Some(()))
        })
        .await
    }
}

#[tokio::test]
async fn a_missing_user_fails_the_check_also_without_the_source_and_stops_no_failover() -> Result<()> {
    let users = ["alice", "idle", "legacy", "other", "shop"];
    let source = users.into_iter().fold(small_cluster(), |spec, user| spec.with_scram_user(SCRAM_512, user));
    let here = SecuredSpec::new(1, 1)
        .with("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512")
        .with("mirror.metadata.refresh.interval.ms", "100");
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (mut source, mut here) = (Secured::format(source)?, Secured::format(here)?);
    here.cluster.set_properties(101, &[("admin.listener", &format!("{}:8101", here.host()))])?;
    tokio::try_join!(source.launch(), here.launch())?;
    let Secured { cluster: mut paris, access: source } = source;
    let Secured { cluster: mut berlin, access: here } = here;
    admin(&source)?.create_topic(TOPIC, 1, 1, &[]).await?;
    let readers = [("User:shop", TOPIC), ("User:legacy", TOPIC), ("User:other", "elsewhere")];
    acls::set(
        &source,
        &readers.map(|(user, topic)| Acl::allow(user, Operation::Read, Resource::Topic(topic))),
    )
    .await?;

    // The mirror's user has all permissions but DESCRIBE_CONFIGS on the cluster.
    let mirror = SecuredMirror { source: &source, here: &here, name: TOPIC };
    mirror.grant(&rights(TOPIC)[..5]).await?;
    let checks = mirror.await_check("warn", "cannot compare or copy quotas").await?.to_string();
    ensure!(checks.contains("--operation DescribeConfigs --cluster"), "{checks}");
    ensure!(checks.contains("lacks SCRAM users of the source: legacy, shop"), "{checks}");
    mirror.create(Protocol::SaslSsl, SCRAM_512).await?;
    mirror.command(&["mirror", "alter", "--config", "mirror.acl.include=NONE"]).await?;
    mirror.add().await?;
    let standby = Standby { access: &here, api: Api::of(&berlin, 101), metrics: berlin.metrics_address(1) };
    let mechanism = (MechanismMissing, ": SCRAM-SHA-256");
    let only_warned = (UsersDiffer, ": alice (the mirror's own user), idle (named by no ACL)");
    let hidden = (SourceAccessHidden, "to list quotas");
    let unchecked = (SourceAccessHidden, "DESCRIBE_CONFIGS on the source cluster");
    standby
        .shows(false, &[(UsersMissing, ": legacy, shop"), only_warned, mechanism, hidden, unchecked])
        .await?;

    mirror.grant(&rights(TOPIC)[5..]).await?;
    mirror.command(&["mirror", "alter", "--config", "mirror.users.exclude=.*"]).await?;
    standby.shows(true, &[mechanism]).await?;
    mirror.command(&["mirror", "alter", "--config", "mirror.users.exclude=alice,idle,leg.*"]).await?;
    let missing = [(UsersMissing, ": shop"), mechanism];
    standby.shows(false, &missing).await?;

    // The new coordinator has never reached the source.
    paris.kill(1)?;
    berlin.stop(1)?;
    berlin.start_node(1)?;
    standby.shows(false, &missing).await?;
    let preview = mirror.command(&["mirror", "failover", "--all", "--dry-run"]).await?;
    ensure!(preview.contains("lacks SCRAM users") && preview.contains("shop"), "{preview}");
    mirror.command(&["mirror", "failover", "--all", "--yes"]).await?;
    standby.shows(true, &[(UsersDiffer, ": shop")]).await?;
    let password = here.write("shop.password", "secret\n")?;
    kagami(&here, &format!("user create --user shop --password-file {}", password.display())).await?;
    standby.shows(true, &[]).await
}
