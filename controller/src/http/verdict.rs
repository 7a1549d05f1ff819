//! PURE: the brokers' verdict on readiness, joined and as JSON. A part that is missing fails (ADR 57).

use common::mirror::readiness::shortened;
use common::mirror::reason::{self, ReasonCode};
use common::mirror_summary::{NAMED, Spoken};
use protocol::mirror::cluster_report::BrokerReport;
use protocol::mirror::describe_mirrors::PartitionGroup;
use protocol::mirror::reason::DescribedReason;
use serde::Serialize;
use utoipa::ToSchema;

use super::known;

#[derive(Serialize, ToSchema)]
pub struct Reason {
    /// For programs.
    pub code: String,
    /// False: the reason only warns.
    fails: bool,
    topic: Option<String>,
    /// For people.
    pub text: String,
    /// A command line that mends the difference.
    command: Option<String>,
    /// So many more reasons with this code are left out.
    more: i32,
}

impl From<DescribedReason> for Reason {
    fn from(reason: DescribedReason) -> Reason {
        Reason {
            code: reason.code.to_string(),
            fails: reason.fails,
            topic: reason.topic.map(|topic| topic.to_string()),
            text: reason.text.to_string(),
            command: reason.command.map(|command| command.to_string()),
            more: reason.more,
        }
    }
}

#[derive(Serialize, ToSchema)]
pub struct Verdict {
    /// Production could move here now. False also if that is not known.
    pub ready: bool,
    reasons: Vec<Reason>,
}

impl Verdict {
    pub fn of(reasons: Vec<DescribedReason>) -> Verdict {
        let ready = reasons.iter().all(|reason| !reason.fails);
        Verdict { ready, reasons: shortened(reasons, NAMED).into_iter().map(Into::into).collect() }
    }
}

pub fn not_known(what: impl Into<String>) -> DescribedReason {
    reason::Reason::new(ReasonCode::NotKnown, what).described()
}

/// A fenced broker leads nothing, so the verdict needs no part of it.
pub fn missing_parts(
    brokers: &[BrokerReport],
    has_told: impl Fn(&BrokerReport) -> bool,
) -> Vec<DescribedReason> {
    if brokers.iter().all(|broker| broker.is_fenced) {
        return vec![not_known("no broker is alive")];
    }
    let silent = brokers.iter().filter(|broker| !broker.is_fenced && !has_told(broker));
    silent.map(|broker| not_known(format!("broker {} has not told its part", broker.broker_id))).collect()
}

#[derive(Serialize, ToSchema)]
pub struct MirrorStatus {
    name: String,
    #[serde(flatten)]
    pub verdict: Verdict,
    /// Null: no broker has answered.
    partitions: Option<Vec<Partitions>>,
}

/// Partitions with the same leader, state and reason. A number that is null is not known.
#[derive(Serialize, ToSchema)]
struct Partitions {
    count: i32,
    /// The first few, as `topic-index`.
    names: Vec<String>,
    leader: Option<i32>,
    state: String,
    writable: bool,
    /// For people.
    reason: Option<String>,
    /// The records that the source has told of, and that the copy lacks.
    missing_records: Option<i64>,
    /// How long ago the copy had everything that the source had.
    behind_ms: Option<i64>,
}

impl From<PartitionGroup> for Partitions {
    fn from(group: PartitionGroup) -> Partitions {
        Partitions {
            count: group.count,
            names: group.names.iter().map(|name| name.to_string()).collect(),
            leader: known(group.like.leader_id.0),
            state: group.like.state.to_string(),
            writable: group.like.writable,
            reason: group.like.reason.map(|reason| reason.to_string()),
            missing_records: known(group.missing_records),
            behind_ms: known(group.like.complete_ms_ago),
        }
    }
}

impl MirrorStatus {
    pub fn of(name: &str, brokers: &[BrokerReport]) -> MirrorStatus {
        let parts = Vec::from_iter(brokers.iter().filter_map(|broker| {
            let mirror = broker.mirrors.iter().find(|mirror| mirror.mirror_name.as_str() == name)?;
            mirror.readiness.is_some().then_some((broker.broker_id, mirror))
        }));
        let mut reasons =
            missing_parts(brokers, |broker| parts.iter().any(|(id, _)| *id == broker.broker_id));
        reasons.extend(parts.iter().flat_map(|(_, mirror)| mirror.readiness.iter().flatten().cloned()));
        let spoken = Spoken::by(&parts);
        if spoken.by_nobody > 0 {
            reasons.push(not_known("a leader changes at this moment"));
        }
        if parts.iter().any(|(_, mirror)| mirror.hidden_topics > 0) {
            reasons.push(not_known("the client lacks DESCRIBE on topics of the mirror"));
        }
        let partitions = spoken.by_broker.into_iter().flatten().map(Partitions::from);
        MirrorStatus {
            name: name.to_owned(),
            verdict: Verdict::of(reasons),
            partitions: (!parts.is_empty()).then(|| partitions.collect()),
        }
    }
}
