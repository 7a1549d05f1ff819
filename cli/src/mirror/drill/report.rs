//! What a drill has measured. A step that was not measured is shown as such. The summary names no topic, because
//! everybody who may see the mirror can read it in the history.

use std::collections::BTreeSet;
use std::time::Duration;

use cli_support::admin::history::milliseconds;
use cli_support::failure::Failure;
use common::words;
use kagami_mirror::reason::{ReasonCode, is_note};
use kagami_report::drill::{DrillDetails, client_text, names_text};
use kagami_report::json::Answer;
use kagami_report::refusals;
use kagami_report::status::verdict::{Verdict, code, sentence};
use protocol::mirror::describe_drill::{ClientResult, DescribedDrill};
use serde_json::json;

use crate::mirror::results::tell;
use crate::verify::totals::Totals;

#[derive(Debug, Default)]
pub struct Report {
    pub mirror: String,
    pub cluster: String,
    pub began_ms: i64,
    /// As the history has recorded the user.
    pub principal: Option<String>,
    pub partitions: usize,
    pub writable_after: Option<Duration>,
    pub missing: Option<String>,
    pub tested: Option<Duration>,
    pub mirroring_after: Option<Duration>,
    pub cut_records: Option<i64>,
    pub verified: Option<Totals>,
    pub groups: Groups,
    pub readiness: Option<Verdict>,
    /// Another run has begun the drill, so `readiness` is from after the undo.
    pub has_joined: bool,
    pub details: Option<Box<DescribedDrill>>,
}

/// The group offsets after the undo.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Groups {
    #[default]
    Unknown,
    /// The mirror copies no offsets.
    NotWanted,
    Copied(i32),
    /// So many groups do not have the source's offsets.
    Own(usize),
}

impl Groups {
    fn verdict(self) -> Result<(), Failure> {
        let why = match self {
            Groups::NotWanted | Groups::Copied(_) => return Ok(()),
            Groups::Unknown => "the groups are not shown to have the source's offsets again",
            Groups::Own(_) => {
                "some groups keep their own offsets, and can skip records after a real failover"
            }
        };
        Err(Failure::refused(format!("{why}. `kagami mirror describe` tells more")))
    }

    fn text(self) -> Option<String> {
        Some(match self {
            Groups::Unknown => return None,
            Groups::NotWanted => "this mirror copies no group offsets".to_owned(),
            Groups::Copied(groups) => format!("{} copied again", words::count(groups, "group")),
            Groups::Own(groups) => format!("NOT COPIED: {} with own offsets", words::count(groups, "group")),
        })
    }
}

impl Report {
    pub fn verdict(&self) -> Result<(), Failure> {
        if let Some(reason) = self.readiness.iter().flat_map(Verdict::reasons).find(|reason| reason.fails) {
            return Err(Failure::refused(format!(
                "the copy was not ready: {}. `kagami status` tells more",
                sentence(&reason)
            )));
        }
        if let Some(drill) = &self.details
            && matches!(drill.client_result, ClientResult::Failed | ClientResult::Running)
        {
            return Err(Failure::refused(format!("the drill's test client {}", client_text(drill))));
        }
        match self.verified {
            Some(Totals { differing: 0, partitions_not_compared: 0, .. }) => self.groups.verdict(),
            _ => Err(Failure::refused(
                "the copy is not shown to equal the source. `kagami mirror verify` tells more",
            )),
        }
    }

    pub fn text(&self) -> String {
        match &self.details {
            Some(drill) => format!("{}\n\n{}", self.summary(), names_text(drill).trim_end()),
            None => self.summary(),
        }
    }

    pub fn summary(&self) -> String {
        let details = self.details.as_deref();
        let client = details.map_or_else(
            || "not tested: the brokers have not reported on this drill".to_owned(),
            client_text,
        );
        let versions = details.map(|drill| {
            let brokers = words::some_of(drill.broker_versions.iter().map(|version| version.as_str()));
            format!(
                "brokers {brokers}, metadata level {}, command {}",
                drill.metadata_level,
                env!("CARGO_PKG_VERSION")
            )
        });
        let partitions = words::count(self.partitions, "partition");
        let after =
            |state: &str, took: Duration| format!("{partitions} {state} after {}", words::duration(took));
        let verified = self.verified.map(|totals| {
            let mut differ = format!(
                "{} of {} differ",
                words::number(totals.differing),
                words::count(totals.records, "record")
            );
            if totals.missing_at_start > 0 {
                differ += &format!("; the copy lacks the oldest {}", words::number(totals.missing_at_start));
            }
            if totals.expired_here > 0 {
                let older = words::count(totals.expired_here, "older offset");
                differ += &format!("; the retention here is shorter, so only the source has {older}");
            }
            match totals.partitions_not_compared {
                0 => differ,
                left => format!("{differ}; {} could not be compared", words::count(left, "partition")),
            }
        });
        let ready = self.readiness.as_ref().and_then(|verdict| {
            let failed = verdict
                .reasons()
                .into_iter()
                .filter(|reason| reason.fails)
                .map(|reason| reason.code.to_string());
            let codes = words::some_of(BTreeSet::from_iter(failed));
            Some(if verdict.is_ready()? { "yes".to_owned() } else { format!("NO: {codes}") })
        });
        let warnings =
            self.readiness.iter().flat_map(Verdict::reasons).filter(|it| !it.fails && !is_note(it));
        // The status does not show this one, because groups come and go at a running source.
        let warnings = warnings.filter(|reason| code(reason) != Some(ReasonCode::RemovedAtSource));
        let warnings =
            Vec::from_iter(BTreeSet::from_iter(warnings.map(|reason| reason.code.to_string()))).join(", ");
        let refused = details.and_then(|drill| refusals::total(drill.refused_clients.as_deref()?));
        let refused = refused.map(|total| format!("{} ({total})", ReasonCode::ClientsRefused.name()));
        let of_status = (!warnings.is_empty()).then(|| format!("{warnings} (see `kagami status`)"));
        let warnings = Vec::from_iter(refused.into_iter().chain(of_status)).join(", ");
        let warnings = match warnings.is_empty() {
            true => ready.as_ref().map(|_| "none".to_owned()),
            false => Some(warnings),
        };
        let rows = [
            ("cluster id", details.map(|drill| drill.cluster_id.to_string())),
            ("source id", details.and_then(|drill| drill.source_cluster_id.as_deref()).map(str::to_owned)),
            ("versions", versions),
            ("ready", ready),
            ("warnings", warnings),
            ("failover", self.writable_after.map(|took| after("writable", took))),
            ("missing here", self.missing.clone()),
            ("test client", Some(client)),
            ("test", self.tested.map(words::duration)),
            ("undo", self.mirroring_after.map(|took| after("MIRRORING", took))),
            ("truncated", self.cut_records.map(|records| words::count(records, "record"))),
            ("verify", verified),
            ("offsets", self.groups.text()),
            ("result", Some(if self.verdict().is_ok() { "passed" } else { "NOT PASSED" }.to_owned())),
        ];
        let by = self.principal.as_ref().map(|principal| format!(", {principal}")).unwrap_or_default();
        let head = format!(
            "Drill of mirror {} at {}, {}{by}",
            self.mirror,
            self.cluster,
            words::rfc3339(self.began_ms)
        );
        let rows =
            rows.map(|(name, value)| format!("  {name:<14}{}", value.as_deref().unwrap_or("not measured")));
        let mut text = format!("{head}\n{}", rows.join("\n"));
        if let Some(verdict) = &self.readiness {
            text +=
                if self.has_joined { "\nReadiness after the undo:" } else { "\nReadiness before the drill:" };
            text.extend(verdict.answers().iter().map(|answer| format!("\n  {}", answer.line())));
        }
        text
    }

    /// For the JSON output.
    pub fn tell(&self) {
        let verify = self.verified.map(|totals| {
            json!({
                "records": totals.records, "differing": totals.differing, "missing_at_start": totals.missing_at_start,
                "expired_here": totals.expired_here, "partitions_not_compared": totals.partitions_not_compared,
            })
        });
        let answers =
            self.readiness.as_ref().map(|verdict| Vec::from_iter(verdict.answers().iter().map(Answer::from)));
        tell!(Drill {
            answers: json!(answers),
            details: json!(self.details.as_deref().map(DrillDetails::from)),
            began: words::rfc3339(self.began_ms),
            failover_ms: self.writable_after.map(milliseconds),
            test_ms: self.tested.map(milliseconds),
            undo_ms: self.mirroring_after.map(milliseconds),
            cut_records: self.cut_records,
            verify: json!(verify),
            report: self.text(),
            readiness: json!(self.readiness.as_ref().map(Verdict::as_value)),
        });
    }
}
