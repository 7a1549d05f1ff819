//! The operations that add topics and change sides.

use kagami_tests::eventually::eventually;
use serde_json::json;
use uuid::Uuid;

use super::*;
use crate::support::{LIMIT, Wanted, batch};

const MODE: &str = "mirror.sync.mode";
const STRICT_WITH_FILTERS: [(&str, &str); 9] = [
    ("mirror.topics.include", "orders.*"),
    ("mirror.topics.exclude", "orders-test"),
    ("mirror.acl.include", "TOPIC;orders.*;READ"),
    ("mirror.groups.include", "shop-.*"),
    ("mirror.groups.exclude", "shop-test"),
    ("mirror.topic.properties.exclude", "min.insync.replicas,segment.ms"),
    (MODE, "strict"),
    ("mirror.sync.topics", "orders"),
    ("mirror.sync.timeout.ms", "20000"),
];

#[derive(Debug, PartialEq)]
enum Outcome {
    Done,
    Refused,
}

pub(super) fn operations(mirror: &str) -> String {
    format!("POST /v1/mirrors/{mirror}/operations")
}

pub(super) fn cutting(kind: &str) -> Value {
    json!({"kind": kind, "consent": {"delete_local_records": true}})
}

impl Site {
    /// One verb, as a command or as operations one after the other.
    async fn order(&self, via: Via, mirror: &str, line: &str, bodies: &[Value]) -> Result<Outcome> {
        if via == Via::Command {
            let (code, told) = self.command(&format!("mirror {line} --mirror {mirror}")).await?;
            ensure!(code <= 1, "{line}: {told}");
            return Ok(if code == 0 { Outcome::Done } else { Outcome::Refused });
        }
        for body in bodies {
            let (status, told) = self.api.send(&operations(mirror), body).await?;
            if status == 409 {
                return Ok(Outcome::Refused);
            }
            let id = told["id"].as_str().with_context(|| format!("{body}: {told}"))?;
            let path = format!("/v1/operations/{id}?wait_ms=5000");
            let ended = self.api.get_until(&path, |told| told["state"] != "running").await?;
            if ended["state"] != "done" {
                return Ok(Outcome::Refused);
            }
            ensure!(ended["warnings"] == json!([]), "{ended}");
        }
        Ok(Outcome::Done)
    }

    pub(super) async fn carry_out(&self, via: Via, mirror: &str, line: &str, body: Value) -> Result<()> {
        let outcome = self.order(via, mirror, line, &[body]).await?;
        ensure!(outcome == Outcome::Done, "{line} is refused");
        Ok(())
    }

    pub(super) async fn create(&self, via: Via, source: &Site, keys: &[(&str, &str)]) -> Result<()> {
        let source = source.side.bootstrap();
        if via == Via::Command {
            let keys = String::from_iter(keys.iter().map(|(key, value)| format!(" --config {key}={value}")));
            let (code, told) =
                self.command(&format!("mirror create {MIRROR} --source {source}{keys}")).await?;
            ensure!(code == 0, "{told}");
            return Ok(());
        }
        let configs = BTreeMap::from_iter(keys.iter().copied().chain([("bootstrap.servers", &*source)]));
        self.api
            .expect(201, &format!("PUT /v1/mirrors/{MIRROR}"), json!({"configs": configs}))
            .await
            .map(drop)
    }

    /// The command creates the reverse mirror itself.
    pub(super) async fn prepare_reverse(&self, via: Via, source: &Site) -> Result<()> {
        if via == Via::Http {
            let body = json!({"way_back": true, "configs": {"bootstrap.servers": source.side.bootstrap()}});
            self.api.expect(201, &format!("PUT /v1/mirrors/{MIRROR}"), body).await?;
        }
        Ok(())
    }

    /// This site is the copy, and takes over.
    async fn switch_over(&self, via: Via, source: &Site) -> Result<()> {
        if via == Via::Command {
            let line = format!("switchover --from {}", source.side.bootstrap());
            return self.carry_out(via, MIRROR, &line, Value::Null).await;
        }
        let id = Uuid::new_v4();
        let (at_copy, at_source) = tokio::join!(
            Box::pin(self.carry_out(via, MIRROR, "copy", json!({"kind": "switchover_copy", "id": id}))),
            Box::pin(source.carry_out(via, MIRROR, "source", json!({"kind": "switchover_source", "id": id}))),
        );
        at_copy.and(at_source)
    }

    /// Waits until the interface shows the mirror with this synchronous state, and with exactly these failing reasons.
    pub(super) async fn shows(&self, via: Via, sync: &str, failing: &[&str]) -> Result<()> {
        eventually("the reasons", LIMIT, || async {
            let (mirror, path) = match via {
                Via::Command => (self.command("status").await?.1["mirrors"][0].take(), "/readiness/reasons"),
                Via::Http => (self.api.get(&format!("/v1/mirrors/{MIRROR}")).await?, "/reasons"),
            };
            let reasons = mirror.pointer(path).and_then(Value::as_array).context("no reasons")?;
            let codes = reasons.iter().filter(|one| one["fails"] == true).map(|one| &one["code"]);
            ensure!(Vec::from_iter(codes) == failing && mirror["sync"]["state"] == sync, "{mirror}");
            Ok(Some(()))
        })
        .await
    }

    /// This site is the copy.
    async fn copies_a_new_topic(&mut self, source: &mut Site) -> Result<()> {
        source.side.client.create_topic("orders-new", 1, 1, &[]).await?;
        self.side.await_partitions(MIRROR, "orders-new", 1, Wanted::State("MIRRORING")).await.map(drop)
    }
}

fn strict_with_filters() -> BTreeMap<String, String> {
    STRICT_WITH_FILTERS.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

#[tokio::test]
async fn after_a_failback_a_strict_mirror_is_strict_and_has_its_filters() -> Result<()> {
    let configs = same(async |Sites { via, paris, berlin }: &mut Sites| {
        let via = *via;
        berlin.create(via, paris, &STRICT_WITH_FILTERS).await?;
        berlin.shows(via, "in_sync", &[]).await?;
        berlin.carry_out(via, MIRROR, "failover --all", json!({"kind": "failover"})).await?;
        berlin.side.write(TOPIC, 0, batch(&["second"])).await?;

        paris.prepare_reverse(via, berlin).await?;
        let line = format!("failback --from {} --yes", berlin.side.bootstrap());
        paris.carry_out(via, MIRROR, &line, cutting("failback")).await?;
        paris.shows(via, "in_sync", &[]).await?;
        berlin.side.write(TOPIC, 0, batch(&["third"])).await?;
        ensure!(paris.side.end(TOPIC, 0).await? == 3, "berlin has not waited for paris");
        paris.copies_a_new_topic(berlin).await?;
        paris.mirror_configs(MIRROR).await
    })
    .await?;
    assert_eq!(configs, strict_with_filters());
    Ok(())
}

#[tokio::test]
async fn a_switchover_hands_all_keys_to_a_new_mirror_and_only_the_mode_to_an_old_one() -> Result<()> {
    let (new, old) = same(async |Sites { via, paris, berlin }: &mut Sites| {
        let via = *via;
        berlin.create(via, paris, &STRICT_WITH_FILTERS).await?;
        berlin.shows(via, "in_sync", &[]).await?;
        let drill = berlin.order(via, MIRROR, "drill --for 1s --yes", &[json!({"kind": "drill"})]).await?;
        ensure!(drill == Outcome::Refused, "a drill would stop the producers at paris");

        paris.prepare_reverse(via, berlin).await?;
        berlin.switch_over(via, paris).await?;
        paris.copies_a_new_topic(berlin).await?;
        paris.shows(via, "in_sync", &[]).await?;
        let new = paris.mirror_configs(MIRROR).await?;

        let alter = json!({"kind": "alter", "configs": {MODE: "fallback"}});
        paris.carry_out(via, MIRROR, &format!("alter --config {MODE}=fallback"), alter).await?;
        paris.shows(via, "in_sync", &[]).await?;
        paris.switch_over(via, berlin).await?;
        Ok((new, berlin.mirror_configs(MIRROR).await?))
    })
    .await?;
    let mut wanted = strict_with_filters();
    assert_eq!(new, wanted);
    wanted.insert(MODE.to_owned(), "fallback".to_owned());
    assert_eq!(old, wanted);
    Ok(())
}

#[tokio::test]
async fn a_topic_is_added_drilled_removed_and_comes_back_only_with_consent() -> Result<()> {
    let seen = same(async |Sites { via, paris, berlin }: &mut Sites| {
        let (via, mut seen) = (*via, Vec::new());
        let of_topic = |kind: &str| json!({"kind": kind, "topics": [TOPIC]});
        berlin.create(via, paris, &[]).await?;
        for (line, bodies) in [
            ("add --topic absent", vec![json!({"kind": "add", "topics": ["absent"]})]),
            ("add --topic orders --wait", vec![of_topic("add")]),
        ] {
            seen.push(berlin.order(via, MIRROR, line, &bodies).await?);
        }
        berlin.side.await_end(TOPIC, 0, 1).await?;
        berlin.shows(via, "off", &[]).await?;
        seen.push(
            berlin.order(via, MIRROR, "drill --for 1s --yes", &[of_topic("drill"), cutting("undo")]).await?,
        );
        berlin.shows(via, "off", &[]).await?;

        seen.push(berlin.order(via, MIRROR, "failover --topic orders --yes", &[of_topic("failover")]).await?);
        berlin.side.write(TOPIC, 0, batch(&["only at berlin"])).await?;
        seen.push(berlin.order(via, MIRROR, "add --topic orders", &[of_topic("add")]).await?);
        berlin.side.await_end(TOPIC, 0, 2).await?;
        seen.push(berlin.order(via, MIRROR, "failover --all --undo --yes", &[cutting("undo")]).await?);
        berlin.side.await_end(TOPIC, 0, 1).await?;
        berlin.shows(via, "off", &[]).await?;
        Ok((seen, berlin.mirror_configs(MIRROR).await?))
    })
    .await?;
    use Outcome::{Done, Refused};
    assert_eq!(seen, (vec![Refused, Done, Done, Done, Refused, Done], BTreeMap::new()));
    Ok(())
}
