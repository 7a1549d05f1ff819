//! Warns of records that only one broker's disks hold, before that broker is removed: stray logs, and the salvage files
//! to which it has saved records before a truncation (ADR 127).

use std::time::Duration;

use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use common::words;
use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::describe_log_dirs_response::{INCLUDE_SET_ASIDE_TAG, SetAsideFiles};
use serde_json::json;

/// Short, because the key of a stolen broker is revoked only after this question.
const PATIENCE: Duration = Duration::from_secs(5);

/// The salvage files and stray logs of one broker.
pub struct SetAside {
    broker: i32,
    pub folders: Vec<SetAsideFiles>,
    /// Why there may be further ones.
    pub unknown: Option<String>,
    /// The broker still lists replicas, each of which can become a stray log.
    pub has_replicas: bool,
}

impl SetAside {
    pub fn unknown(broker: i32, why: &str) -> SetAside {
        SetAside { broker, folders: Vec::new(), unknown: Some(why.to_owned()), has_replicas: false }
    }

    /// A broker without an address is not running.
    pub async fn ask(session: &Session, broker: i32, address: Option<&String>) -> SetAside {
        let Some(address) = address else { return SetAside::unknown(broker, "it is not running") };
        let request = DescribeLogDirsRequest::default()
            .with_topics(None)
            .with_unknown_tagged_field(INCLUDE_SET_ASIDE_TAG, Default::default());
        let answer = session.call_at(address, request, PATIENCE).await.and_then(|response| {
            Failure::check("its log directories", response.error_code, None).map(|()| response)
        });
        let response = match answer {
            Ok(response) => response,
            Err(failure) => return SetAside::unknown(broker, &failure.to_string()),
        };
        let Some(found) = response.set_aside else {
            return SetAside::unknown(
                broker,
                "it has not listed its files, which needs version 0.5 or later",
            );
        };
        let (unreadable, folders): (Vec<_>, Vec<_>) = found.into_iter().partition(|folder| folder.files < 0);
        let unknown = unreadable.first().map(|folder| format!("it cannot read {}", folder.path.as_str()));
        let has_replicas = response.results.iter().any(|directory| !directory.topics.is_empty());
        SetAside { broker, folders, unknown, has_replicas }
    }

    /// `None`: the broker has looked at all its disks, and has found no such file.
    pub fn warning(&self) -> Option<String> {
        let (broker, mut lines) = (self.broker, Vec::new());
        if !self.folders.is_empty() {
            lines.push(format!(
                "Broker {broker} has salvage files or stray logs. They are not replicated, and may be the only copy of \
                 their records:"
            ));
            lines.extend(self.folders.iter().map(|folder| {
                let (files, bytes) =
                    (words::count(folder.files, "file"), words::bytes(folder.bytes.unsigned_abs()));
                format!("  {} ({files}, {bytes})", folder.path.as_str())
            }));
            lines.push("Move them off the broker, or delete those that you do not need.".to_owned());
        }
        if let Some(why) = &self.unknown {
            lines.push(format!("The disks of broker {broker} could not be checked: {why}."));
            lines.push(
                "They may have the only copy of some records: salvage files, or tiered records that the bucket has lost."
                    .to_owned(),
            );
            lines.push(
                "Keep the disks, unless a drain of the running broker has found nothing on them.".to_owned(),
            );
        }
        (!lines.is_empty()).then(|| lines.join("\n  "))
    }

    /// Prints the warning, and adds the same to the JSON output.
    pub fn report(&self) {
        if let Some(warning) = self.warning() {
            eprintln!("warning: {warning}");
        }
        let folder = |one: &SetAsideFiles| json!({ "path": one.path.as_str(), "files": one.files, "bytes": one.bytes });
        let folders = Vec::from_iter(self.folders.iter().map(folder));
        output::fields(json!({ "disks_checked": self.unknown.is_none(), "set_aside": folders }));
    }
}
