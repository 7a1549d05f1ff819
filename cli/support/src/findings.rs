//! PURE: prints findings for a terminal. A finding is one problem of a status or a preview, its effect, and its fix.

use common::words::count;
use kagami_report::status::command::Access;
use kagami_report::status::finding::{Finding, SHOWN};

/// Each finding as a paragraph, with the user's connection flags (`Site::access`) in its commands. Empty if there is
/// no finding. Otherwise the text ends without a line break.
pub fn text(findings: &[Finding], access: &Access) -> String {
    let paragraphs = findings
        .iter()
        .cloned()
        .map(|found| paragraph(found.severity.label(), &found.for_standby_file(access), access));
    Vec::from_iter(paragraphs).join("\n\n")
}

/// For a preview, in which a finding that is "Not ready" may be an "Obstacle" or only a "Warning".
pub fn paragraph(label: &str, finding: &Finding, access: &Access) -> String {
    let mut lines = vec![format!("{label}: {}.", finding.problem)];
    lines.extend(finding.detail_lines().iter().map(|detail| format!("  - {detail}")));
    lines.extend((!finding.consequence.is_empty()).then(|| format!("  {}", finding.consequence)));
    lines.extend((!finding.advice.is_empty()).then(|| format!("  Fix: {}", finding.advice)));
    // The purpose is a comment of the shell, so that a person can copy the whole line.
    lines.extend(finding.remedy.iter().take(SHOWN).map(|command| match command.purpose.as_str() {
        "" => format!("    {}", command.line(access)),
        purpose => format!("    {}  # {purpose}", command.line(access)),
    }));
    if let more @ 1.. = finding.remedy.len().saturating_sub(SHOWN) {
        lines.push(format!("    # -o json has {}", count(more, "more command")));
    }
    // A name or an error of a source must not begin a line of its own.
    Vec::from_iter(lines.iter().map(|line| line.replace(char::is_control, " "))).join("\n")
}
