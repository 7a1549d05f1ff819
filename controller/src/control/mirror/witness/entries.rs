//! The entries of the history that name the witness as their actor.

use common::metadata::MetadataRecord;
use common::metadata::commands::MirrorCommand;
use kagami_mirror::synchronous::witness::ACTOR;
use kagami_mirror::synchronous::witness::claims::Side;
use kagami_mirror::synchronous::witness::proposal::WitnessProposal;

use crate::control::mirror::history::{self, Asker};
use crate::control::mirror::operation::Deciding;

/// Several brokers observe one outage, and they share an entry.
const SAME_OUTAGE_MS: i64 = 60_000;

pub(super) fn asker() -> Asker {
    Asker { principal: ACTOR.to_owned(), ..Asker::default() }
}

/// W3, W11: only a commit shows that the site has its quorum. A repetition commits the same entry again.
pub(super) fn intent(deciding: &Deciding<'_>, proposal: &WitnessProposal) -> Vec<MetadataRecord> {
    let detail = format!("asks the witness for permission to {} (term {})", aim(proposal), proposal.term);
    match newest(deciding, proposal, &detail) {
        Some(entry) => vec![MetadataRecord::MirrorCommand { command: entry.clone() }],
        None => done(deciding, proposal, "claim", &detail),
    }
}

pub(super) fn observed(deciding: &Deciding<'_>, proposal: &WitnessProposal) -> Vec<MetadataRecord> {
    let detail = format!("would have tried to {}", aim(proposal));
    match newest(deciding, proposal, &detail) {
        Some(entry) if (0..SAME_OUTAGE_MS).contains(&(deciding.wall_ms - entry.at_ms)) => Vec::new(),
        _ => done(deciding, proposal, "observe", &detail),
    }
}

pub(super) fn done(
    deciding: &Deciding<'_>,
    proposal: &WitnessProposal,
    verb: &str,
    detail: &str,
) -> Vec<MetadataRecord> {
    vec![history::done(deciding.image, &asker(), deciding.wall_ms, &proposal.mirror, verb, detail)]
}

fn aim(proposal: &WitnessProposal) -> &'static str {
    match proposal.side {
        Side::Source => "continue without the standby",
        Side::Standby => "fail over",
    }
}

fn newest<'a>(
    deciding: &Deciding<'a>,
    proposal: &WitnessProposal,
    detail: &str,
) -> Option<&'a MirrorCommand> {
    let mut entries = deciding.image.commands.iter();
    entries
        .rfind(|entry| entry.principal == ACTOR && entry.mirror == proposal.mirror && entry.detail == detail)
}
