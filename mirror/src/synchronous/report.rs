//! PURE: what the coordinator of a synchronous mirror has learned, such as that the source waits or that the copy has
//! caught up, and the request that has its own controller store this. Controllers never ask a source themselves.

use bytes::Bytes;
use common::metadata::witness::{Folder, Term};
use protocol::proto::controller::{ProposeMirrorRequest, propose_mirror_request as wire};

/// `request_id` names the request that the coordinator knew before it asked. Late and repeated reports do no harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncReport {
    /// The source holds under this id. A source that cannot hold has accepted `off`.
    Accepted { request_id: i64 },
    /// Each partition that the source had at its hold has caught up, in all topics that the request still copies.
    InSync { request_id: i64 },
    /// The source shows a lift that the request does not name.
    Lifted { request_id: i64, lift: i64 },
    /// The source's hold is missing, or is not the hold that this cluster has asked for. Without `request_id`, the
    /// mirror has no request and the source holds topics for it. `term` is that of the hold.
    HoldLost { request_id: Option<i64>, hold_id: Option<i64>, term: Option<Term> },
    /// Under this request, the source holds all topics that fit the patterns, or no longer does.
    Covered { request_id: i64, is_covered: bool },
    /// The hold lacks the patterns, or has a new topic that this cluster will not take. Only a new request changes that.
    AskAgain { request_id: i64 },
    /// This new folder of the witness has an anchor, and the source has read it.
    Anchored { request_id: i64, folder: Folder },
    /// The source's controller shows the hold without a lift, but the sync period has an object at the witness.
    Spent { request_id: i64 },
    /// The coordinator has seen ten minutes without a lift.
    LiftsExpired { request_id: i64 },
}

impl SyncReport {
    /// The answer has one result.
    pub fn proposal(self, mirror: &str) -> ProposeMirrorRequest {
        let (kind, request_id, at_source) = match self {
            SyncReport::Accepted { request_id } => (0, request_id, -1),
            SyncReport::InSync { request_id } => (1, request_id, -1),
            SyncReport::Lifted { request_id, lift } => (2, request_id, lift),
            SyncReport::HoldLost { request_id, hold_id, .. } => {
                (3, request_id.unwrap_or(-1), hold_id.unwrap_or(-1))
            }
            SyncReport::Covered { request_id, is_covered } => (4 + i32::from(is_covered), request_id, -1),
            SyncReport::AskAgain { request_id } => (6, request_id, -1),
            SyncReport::Anchored { request_id, .. } => (7, request_id, -1),
            SyncReport::Spent { request_id } => (8, request_id, -1),
            SyncReport::LiftsExpired { request_id } => (9, request_id, -1),
        };
        let witness_id = match self {
            SyncReport::HoldLost { term: Some(Term(id)), .. }
            | SyncReport::Anchored { folder: Folder(id), .. } => Bytes::copy_from_slice(&id.to_be_bytes()),
            _ => Bytes::new(),
        };
        let report = wire::SyncReport { mirror: mirror.to_owned(), kind, request_id, at_source, witness_id };
        ProposeMirrorRequest { sync_reports: vec![report], ..Default::default() }
    }

    pub fn of_proposal(report: &wire::SyncReport) -> Option<SyncReport> {
        let (request_id, known) = (report.request_id, |id: i64| (id >= 0).then_some(id));
        let witness_id = report.witness_id[..].try_into().ok().map(u128::from_be_bytes);
        Some(match report.kind {
            0 => SyncReport::Accepted { request_id },
            1 => SyncReport::InSync { request_id },
            2 => SyncReport::Lifted { request_id, lift: known(report.at_source)? },
            3 => SyncReport::HoldLost {
                request_id: known(request_id),
                hold_id: known(report.at_source),
                term: witness_id.map(Term),
            },
            4 | 5 => SyncReport::Covered { request_id, is_covered: report.kind == 5 },
            6 => SyncReport::AskAgain { request_id },
            7 => SyncReport::Anchored { request_id, folder: Folder(witness_id?) },
            8 => SyncReport::Spent { request_id },
            9 => SyncReport::LiftsExpired { request_id },
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_report_reaches_the_controller_as_it_was_made() {
        for report in [
            SyncReport::Accepted { request_id: 7 },
            SyncReport::InSync { request_id: 7 },
            SyncReport::Lifted { request_id: 7, lift: 9 },
            SyncReport::HoldLost { request_id: Some(7), hold_id: None, term: None },
            SyncReport::HoldLost { request_id: None, hold_id: Some(5), term: Some(Term(3)) },
            SyncReport::Anchored { request_id: 7, folder: Folder(4) },
            SyncReport::Spent { request_id: 7 },
            SyncReport::LiftsExpired { request_id: 7 },
            SyncReport::Covered { request_id: 7, is_covered: false },
            SyncReport::Covered { request_id: 7, is_covered: true },
            SyncReport::AskAgain { request_id: 7 },
        ] {
            assert_eq!(SyncReport::of_proposal(&report.proposal("m").sync_reports[0]), Some(report));
        }
        assert_eq!(SyncReport::of_proposal(&wire::SyncReport { kind: 10, ..Default::default() }), None);
    }
}
