//! The operator's verbs, as lines of the command and as requests of the HTTP API.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use kagami_mirror::operation::reverse_configs::FAMILIES;
use serde_json::{Map, Value, json};
use tokio::time::sleep;
use uuid::Uuid;

use super::LIMIT;
use super::check::Site;
use super::features::{AUTOMATIC, Mode};
use super::floor::NAMES;
use crate::http;

/// The patterns of both mirrors.
const PATTERNS: [&str; 3] = ["orders.*", "payments", "archive"];
const PARIS: Site = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Create,
    Failover { fences_source: bool, accepts_two_writers: bool },
    Undo,
    Failback,
    Switchover { max_pause_s: u32 },
    Drill,
    Pause,
    Resume,
    SetMode(Mode),
    SwitchoverFromKafka,
    FailbackToKafka,
    SwitchoverToKafka,
}

/// What the operator knows of the sites. Both sites call their mirror `dr`.
pub struct Operator {
    /// For each site: its brokers, as the other site reaches them.
    pub far_addresses: [String; 2],
    /// For each site: the HTTP addresses of its controllers.
    pub apis: [Vec<String>; 2],
    /// Of the mirrors of both directions.
    pub keys: Vec<(&'static str, &'static str)>,
    /// `mirror.start.offset` at berlin.
    pub start_point: Option<String>,
}

impl Operator {
    /// `source` has been production before the round.
    pub fn line(&self, verb: Verb, source: Site) -> String {
        let (from, copy) = (NAMES[source], NAMES[1 - source]);
        let at_copy = |words: &str| format!("mirror {words} --cluster {copy} --mirror dr");
        match verb {
            Verb::Create => {
                let topics = PATTERNS.map(|pattern| format!(" --topic '{pattern}'")).concat();
                let keys = self.keys_at(1 - source).map(|(key, value)| format!(" --config {key}={value}"));
                let keys: String = keys.collect();
                at_copy(&format!("create --source {}{topics}{keys}", self.far_addresses[source]))
            }
            Verb::Failover { fences_source, accepts_two_writers } => {
                let fence = if fences_source { " --fence-source" } else { " --no-fence-source" };
                let consent = if accepts_two_writers { " --accept-two-writers" } else { "" };
                at_copy(&format!("failover --all{fence}{consent}"))
            }
            Verb::Undo => at_copy("failover --undo --all --yes"),
            Verb::Failback => format!("mirror failback --cluster {from} --mirror dr --from {copy} --yes"),
            Verb::Switchover { max_pause_s } => {
                at_copy(&format!("switchover --from {from} --max-pause {max_pause_s}s"))
            }
            Verb::Drill => at_copy("drill --for 1s --yes"),
            Verb::Pause => at_copy("pause"),
            Verb::Resume => at_copy("resume"),
            Verb::SetMode(mode) => {
                let keys = self.keys_of(mode).map(|(key, value)| format!(" --config {key}={value}"));
                at_copy(&format!("alter{}", String::from_iter(keys)))
            }
            // The writers still run.
            Verb::SwitchoverFromKafka => at_copy("switchover --from paris --force --yes"),
            Verb::FailbackToKafka => "mirror failback --cluster paris --from berlin --yes".to_owned(),
            Verb::SwitchoverToKafka => {
                "mirror switchover --cluster paris --from berlin --carry-deletions-and-acls --yes".to_owned()
            }
        }
    }

    /// `None`: only the command gives the verb. The API has no drill that ends by itself.
    pub fn script(&self, verb: Verb, source: Site) -> Option<Script> {
        let (copy, berlin) = (1 - source, 1 - PARIS);
        let cutting = |kind: &str| json!({"kind": kind, "consent": {"delete_local_records": true}});
        let operations = match verb {
            Verb::Drill | Verb::Pause => return None,
            Verb::Create => Vec::new(),
            Verb::Failover { fences_source, accepts_two_writers } => {
                let mut body = json!({"kind": "failover", "fence_source": fences_source});
                if accepts_two_writers {
                    body["consent"] = json!({"two_writers": true});
                }
                vec![(copy, body)]
            }
            Verb::Undo => vec![(copy, cutting("undo"))],
            Verb::Failback => vec![(source, cutting("failback"))],
            Verb::Switchover { max_pause_s } => vec![
                (copy, json!({"kind": "switchover_copy"})),
                (source, json!({"kind": "switchover_source", "duration_ms": 1000 * max_pause_s})),
            ],
            Verb::Resume => vec![(copy, json!({"kind": "resume"}))],
            Verb::SetMode(mode) => {
                vec![(copy, json!({"kind": "alter", "configs": Value::from_iter(self.keys_of(mode))}))]
            }
            Verb::SwitchoverFromKafka => {
                vec![(berlin, json!({"kind": "switchover_from_kafka", "force": true}))]
            }
            Verb::FailbackToKafka => vec![(berlin, json!({"kind": "failback_to_kafka"}))],
            Verb::SwitchoverToKafka => {
                let consent = json!({"carry_deletions_and_acls": true});
                vec![(berlin, json!({"kind": "switchover_to_kafka", "consent": consent}))]
            }
        };
        let mirror = match verb {
            Verb::Create => Some(berlin),
            Verb::Failback | Verb::Switchover { .. } if source == PARIS => Some(PARIS),
            _ => None,
        };
        let mirror = mirror.map(|site| (site, self.mirror_at(site)));
        Some(Script { apis: self.apis.clone(), id: Uuid::new_v4(), mirror, operations })
    }

    pub async fn status(&self, site: Site) -> Result<Value> {
        self.call(site, "GET /v1/status", "").await
    }

    /// A request that must succeed.
    pub async fn call(&self, site: Site, line: &str, body: &str) -> Result<Value> {
        let (code, answer) = ask(&self.apis, site, line, body).await?;
        ensure!(code == 200, "{line}: {code} {answer}");
        Ok(answer)
    }

    /// Only a strict mirror can fail over automatically, so both keys change together.
    fn keys_of(&self, mode: Mode) -> impl Iterator<Item = (&str, &str)> {
        let automatic = if mode == Mode::Strict { AUTOMATIC } else { (AUTOMATIC.0, "off") };
        [("mirror.sync.mode", mode.value())]
            .into_iter()
            .chain(self.keys.contains(&AUTOMATIC).then_some(automatic))
    }

    fn keys_at(&self, site: Site) -> impl Iterator<Item = (&str, &str)> {
        let start_point = self.start_point.as_deref().filter(|_| site != PARIS);
        self.keys.iter().copied().chain(start_point.map(|point| ("mirror.start.offset", point)))
    }

    /// The body of a PUT. The reverse mirror at paris gets only the keys that it cannot inherit.
    fn mirror_at(&self, site: Site) -> Value {
        let patterns = PATTERNS.join(",");
        let own =
            [("bootstrap.servers", &*self.far_addresses[1 - site]), ("mirror.topics.include", &patterns)];
        let is_inherited = |key: &str| site == PARIS && FAMILIES.iter().any(|family| family.contains(&key));
        let keys = self.keys_at(site).chain(own).filter(|(key, _)| !is_inherited(key));
        let keys = keys.map(|(key, value)| (key.to_owned(), value.into()));
        json!({"way_back": site == PARIS, "configs": Map::from_iter(keys)})
    }
}

/// The requests for one attempt at a verb. They may be sent again from the beginning, because they keep their id.
#[derive(Clone)]
pub struct Script {
    apis: [Vec<String>; 2],
    id: Uuid,
    /// A mirror that must exist first.
    mirror: Option<(Site, Value)>,
    operations: Vec<(Site, Value)>,
}

impl Script {
    /// Returns why the verb has to be given again, if it has to.
    pub async fn run(self) -> Result<Option<String>> {
        if let Some((site, body)) = &self.mirror {
            let (status, answer) = ask(&self.apis, *site, "PUT /v1/mirrors/dr", &body.to_string()).await?;
            if !matches!(status, 200 | 201) {
                return Ok(Some(format!("PUT: {status} {answer}")));
            }
        }
        let (mut running, mut failure) = (Vec::new(), None);
        for (site, mut body) in self.operations.clone() {
            body["id"] = self.id.to_string().into();
            match ask(&self.apis, site, "POST /v1/mirrors/dr/operations", &body.to_string()).await? {
                (200..300, _) => running.push(site),
                (409, answer) => {
                    failure = Some(format!("{body}: {answer}"));
                    break;
                }
                (status, answer) => bail!("{body}: {status} {answer}"),
            }
        }
        let (path, began) = (format!("/v1/operations/{}", self.id), Instant::now());
        while let Some(site) = running.pop() {
            // One half of a switchover would wait long for the other half.
            if failure.is_some() {
                ask(&self.apis, site, &format!("DELETE {path}"), "").await?;
            }
            let (status, told) = ask(&self.apis, site, &format!("GET {path}?wait_ms=200"), "").await?;
            ensure!(status == 200 && began.elapsed() < LIMIT, "an operation does not end: {status} {told}");
            match told["state"].as_str().context("no state")? {
                "done" => {}
                "running" => running.insert(0, site),
                state => failure = failure.or(Some(format!("{} {state}: {}", told["kind"], told["reason"]))),
            }
        }
        Ok(failure)
    }
}

/// Asks one controller after the other, until the outcome is known.
pub async fn ask(apis: &[Vec<String>; 2], site: Site, line: &str, body: &str) -> Result<(u16, Value)> {
    let began = Instant::now();
    for address in apis[site].iter().cycle() {
        let host = format!("Host: {address}");
        let headers = [&*host, "Content-Type: application/json"];
        let last = match http::send(address, line, &headers, body, LIMIT / 3).await {
            Ok(answer) if answer.status != 503 => {
                let value = serde_json::from_str(&answer.body).with_context(|| format!("{answer:?}"))?;
                return Ok((answer.status, value));
            }
            Ok(answer) => answer.body,
            Err(error) => format!("{error:#}"),
        };
        ensure!(began.elapsed() < LIMIT, "{line} at {}: {last}", NAMES[site]);
        sleep(Duration::from_millis(100)).await;
    }
    bail!("{} has no HTTP API", NAMES[site])
}
