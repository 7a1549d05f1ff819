//! The operator's shell, and what `kagami status` shows in it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::process::{self, Outcome};
use crate::remedy;
use crate::sites::{BERLIN, PARIS, Sites};

const LIMIT: Duration = Duration::from_secs(90);
/// They leave the exit code at 0, but name something that a restore would lack, a client that may be refused, or a
/// weakened copy.
const GRAVE_WARNINGS: [&str; 9] = [
    "uploads_off",
    "upload_behind",
    "restore_point_old",
    "clients_in_doubt",
    "used_without_acl",
    "source_allows_everyone",
    "source_rules_hidden",
    "protocol_missing",
    "less_durable",
];

#[derive(Clone)]
pub struct Operator {
    directory: PathBuf,
    faults: PathBuf,
    /// At paris, and at berlin.
    cluster_files: [PathBuf; 2],
}

impl Operator {
    pub fn of(sites: &Sites) -> Operator {
        Operator {
            directory: sites.directory().to_owned(),
            faults: sites.faults().directory().to_owned(),
            cluster_files: [PARIS, BERLIN].map(|site| sites.cluster_files(site)),
        }
    }

    /// As in `Sites`, a line runs at the site that its first `--cluster` names.
    pub async fn shell(&self, line: &str) -> Result<Outcome> {
        let named = line.split_whitespace().skip_while(|word| *word != "--cluster").nth(1);
        let mut shell = remedy::shell(line)?;
        shell
            .env("KAGAMI_CLUSTERS", &self.cluster_files[usize::from(named != Some(PARIS))])
            .env("KAGAMI_FAULTS", &self.faults)
            .current_dir(&self.directory);
        process::run(line, shell, LIMIT).await
    }

    pub async fn succeed(&self, line: &str) -> Result<String> {
        self.shell(line).await?.success(line)
    }

    pub async fn status(&self, site: &str) -> Result<Status> {
        let outcome = self.shell(&format!("kagami status --cluster {site} -o json")).await?;
        serde_json::from_str(&outcome.output).with_context(|| format!("the status of {site}: {outcome:?}"))
    }
}

#[derive(Debug, Deserialize)]
pub struct Status {
    pub healthy: bool,
    pub findings: Vec<Finding>,
    pub mirrors: Option<Vec<Mirror>>,
    /// Older programs give none.
    answers: Option<Vec<Answer>>,
}

#[derive(Debug, Deserialize)]
pub struct Mirror {
    pub behind_ms: Option<u64>,
    answers: Option<Vec<Answer>>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Finding {
    pub code: String,
    pub needs_person: bool,
    pub text: String,
    pub remedy: Vec<Remedy>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Remedy {
    pub command: String,
    pub purpose: String,
}

#[derive(Debug, Deserialize)]
pub struct Answer {
    pub id: String,
    pub answer: String,
    #[serde(default)]
    pub evidence: Value,
}

impl Answer {
    fn lacks_only_passwords(&self) -> bool {
        let evidence = self.evidence.as_array().into_iter().flatten();
        let missing = Vec::from_iter(evidence.filter(|it| it["state"] != "seen"));
        matches!(missing[..], [one] if one["kind"] == "password_sync" && one["state"] == "unavailable")
    }

    /// Kafka shows its passwords to nobody, so that gap is no false alarm.
    pub fn is_unexpectedly_unknown(&self, is_source_kafka: bool) -> bool {
        self.answer == "unknown" && !(is_source_kafka && self.lacks_only_passwords())
    }
}

impl Status {
    /// The findings on which the operator acts.
    pub fn alarms(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|found| found.needs_person || GRAVE_WARNINGS.contains(&found.code.as_str()))
    }

    /// Of the cluster and of each mirror.
    pub fn answers(&self) -> impl Iterator<Item = &Answer> {
        let of_mirrors = self.mirrors.iter().flatten().flat_map(|mirror| &mirror.answers);
        self.answers.iter().chain(of_mirrors).flatten()
    }

    /// The answers `no` and `unknown`, each with its evidence.
    pub fn doubts(&self, is_source_kafka: bool) -> BTreeSet<String> {
        let doubtful =
            self.answers().filter(|it| it.answer == "no" || it.is_unexpectedly_unknown(is_source_kafka));
        doubtful.map(|it| format!("{} is {}: {}", it.id, it.answer, it.evidence)).collect()
    }
}
