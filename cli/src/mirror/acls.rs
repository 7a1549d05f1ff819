//! What `describe` says of the ACLs that a mirror copies: how many were copied or skipped, and what holds that up.

use protocol::mirror::describe_mirrors::AclReport;

/// `None`: the broker that copies the ACLs was not asked, or did not answer.
pub fn lines(mirror: &str, told: Option<&AclReport>) -> Vec<String> {
    let head = format!("ACLs of mirror {mirror}");
    let Some(told) = told else { return vec![format!("{head}: not known, no broker has told of them.")] };
    let Some(round) = &told.round else {
        return vec![format!(
            "{head} are not copied: {}.",
            told.obstacle.as_deref().unwrap_or("no round has ended yet")
        )];
    };
    let mut lines =
        vec![format!("{head}: the last round ended {:.1} s ago.", round.ended_ms_ago as f64 / 1_000.0)];
    lines.extend(told.obstacle.as_deref().map(|obstacle| format!("  held up by: {obstacle}")));
    lines.push(format!("  copied: {}", round.copied));
    let deletion = format!(
        "to be deleted, the first in {} s",
        (round.next_deletion_in_ms - round.ended_ms_ago).max(0) / 1_000
    );
    let counts = [
        ("skipped, because they are protected or not valid", round.skipped),
        ("not copied back, because the source has them from this cluster", round.came_from_here),
        ("kept, because an operator or another mirror made them here", round.only_here),
        ("changes left for the next rounds", round.left_for_later),
        (deletion.as_str(), round.to_delete),
    ];
    lines.extend(
        counts.iter().filter(|(_, count)| *count > 0).map(|(what, count)| format!("  {what}: {count}")),
    );
    lines.extend(round.named_to_delete.iter().map(|acl| format!("    {}", acl.as_str())));
    lines
}
