//! PURE: the finding for a background check that has not run lately: which question stays open, and where to look.

use kagami_mirror::reason::ReasonCode;
use kagami_mirror::reason::evidence::EvidenceKind;
use kagami_mirror::status::answers::MissingEvidence;

use super::command::Command;
use super::finding::{Finding, Severity};

impl From<&MissingEvidence> for Finding {
    fn from(missing: &MissingEvidence) -> Finding {
        use EvidenceKind::*;
        let advice = match missing.kind {
            TopicListing | SourceFetch | SourceRole | ConfigSync | OffsetSync | AclSync | UserCheck
            | PasswordSync => {
                "check the source's load and quotas, and read the logs of this cluster's brokers. If they name no cause, \
                 restart these brokers one at a time."
            }
            DiskScrub => "check the speed of the brokers' disks, and read their logs.",
            ObjectRead | RestorePointRead => "check the object store, and read the brokers' logs.",
            Coordinators => {
                "check that the internal topics have enough in-sync replicas, and read the brokers' logs."
            }
            ControllerWrite => {
                "check the controllers' disks, and that each broker reaches a majority of the controllers."
            }
            ListenerProbe => {
                "check that each broker can connect to its own bootstrap listeners, and read the brokers' logs."
            }
        };
        let severity = if missing.affects_readiness() { Severity::NotReady } else { Severity::Attention };
        Finding::new(
            ReasonCode::NotKnown.name(),
            severity,
            format!("there is no recent {}", missing.kind.text()),
        )
        .detail(missing.detail())
        .so(format!("This question has no answer: {}", missing.kind.question().text()))
        .fix(advice)
        .run(Command::runbook("not-ready"))
    }
}
