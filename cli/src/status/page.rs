//! PURE: a status as text for people, and as JSON for programs.

use kagami_mirror::reason::ReasonCode;
use kagami_report::status::Status;
use kagami_report::status::command::Access;
use kagami_report::status::mirror::{Condition, Kind, MirrorStatus};
use kagami_report::status::production::Production;
use kagami_report::status::report::Node;
use serde_json::{Map, Value, json};

use super::{headline, synchronous};
use crate::findings;
use crate::words::rfc3339;

/// A few lines for the cluster and for each mirror, and then a paragraph for each finding.
pub fn text(status: &Status) -> String {
    let of_cluster =
        [headline::summary(status).join(" · ")].into_iter().chain(headline::below_summary(status));
    let mut blocks = vec![(status.access.name.clone(), Vec::from_iter(of_cluster))];
    blocks.extend(
        status.mirrors.iter().map(|mirror| (format!("mirror {}", mirror.name), mirror_lines(mirror))),
    );
    let width = blocks.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    let mut page = Vec::new();
    for (label, lines) in &blocks {
        let labels = [label.as_str()].into_iter().chain(std::iter::repeat(""));
        // A reason can hold what a source has sent, which must not steer the terminal.
        let lines = lines.iter().map(|line| line.replace(char::is_control, " "));
        page.extend(labels.zip(lines).map(|(label, line)| format!("{label:width$}  {line}")));
    }
    page.extend(headline::readiness(status));
    page.extend(status.findings().iter().map(|found| {
        let mirror = found.mirror.as_ref().map(|name| format!(" (mirror {name})")).unwrap_or_default();
        format!(
            "\n{}",
            findings::paragraph(&format!("{}{mirror}", found.severity.label()), found, &status.access)
        )
    }));
    page.join("\n")
}

fn mirror_lines(mirror: &MirrorStatus) -> Vec<String> {
    let figure = headline::figure(mirror).map(|figure| format!(", {figure}")).unwrap_or_default();
    let mut lines = vec![format!("{}{figure}.", headline::headline(mirror))];
    lines.extend(headline::sentences(mirror));
    let is_detached = mirror.verdict.with_code(ReasonCode::Detached).next().is_some();
    // The mirror stays like this after a failback. Only a stored role tells that one has run.
    if mirror.condition() == Condition::FailedOver && !mirror.production.is_taken_back() && !is_detached {
        let source = mirror.source_name();
        lines.push(match mirror.production == (Production::ThisCluster { has_standby: true }) {
            true => format!("The standby is now {source}. Its status shows how complete its copy is."),
            false => format!(
                "These topics have no standby, unless {source} copies them already. See `kagami runbook failback`."
            ),
        });
    }
    if !mirror.groups.is_empty() {
        lines.push(format!("Partitions: {}", headline::counts(mirror)));
    }
    lines.extend(headline::remarks(mirror).iter().map(|remark| format!("  {remark}")));
    lines
}

pub fn as_value(status: &Status) -> Value {
    let (facts, access) = (status.report.as_ref(), &status.access);
    let partitions = facts.and_then(|facts| facts.partitions.as_ref()).map(|partitions| {
        json!({
            "all": partitions.all, "without_leader": partitions.without_leader.len(),
            "small_isr": partitions.small_isr.len(),
        })
    });
    let findings = status.findings().into_iter().map(|found| found.as_value(access));
    let mut value = json!({
        "cluster": access.name, "at": rfc3339(status.at_ms), "healthy": status.is_healthy(),
        "cluster_id": facts.map(|facts| &facts.id), "level": facts.and_then(|facts| facts.level()),
        "nodes": facts.map(|facts| facts.nodes.iter().map(node_value).collect::<Value>()),
        "partitions": partitions, "findings": findings.collect::<Value>(),
        "mirrors": facts.map(|_| status.mirrors.iter().map(|mirror| mirror_value(mirror, access)).collect::<Value>()),
        "holds": facts.map(|facts| facts.holds().iter().map(synchronous::hold_value).collect::<Value>()),
        "roles": facts.and_then(|facts| facts.roles_value()),
        "bootstrap_listeners": facts.and_then(|facts| facts.listeners_value()),
        "next": status.next().into_iter().map(|next| next.line(access)).collect::<Value>(),
    });
    if let Some(tier) = facts.and_then(|facts| facts.tier()) {
        value["tier"] = tier.as_value();
    }
    value
}

fn node_value(node: &Node) -> Value {
    let disks = node.disks.iter().map(|disk| {
        json!({
            "path": disk.path, "online": disk.is_online, "size_bytes": disk.size_bytes, "free_bytes": disk.free_bytes,
        })
    });
    json!({
        "node": node.id, "role": node.role.name(), "address": node.address, "answers": node.trouble.is_none(),
        "version": node.program.version, "certificate_ends": node.program.certificate_ends_ms.map(rfc3339),
        "disks": (!node.disks.is_empty()).then(|| disks.collect::<Value>()),
    })
}

fn mirror_value(mirror: &MirrorStatus, access: &Access) -> Value {
    let mut verdict = mirror.verdict.clone();
    verdict.address_commands(access);
    let counts = Kind::ALL.map(|kind| (kind.words().0.to_owned(), json!(mirror.count(kind))));
    let reasons = mirror.remarkable().into_iter().map(|group| {
        json!({
            "kind": group.kind.words().0, "partitions": group.count, "examples": group.names, "reason": group.reason,
            "reason_codes": group.codes.iter().map(|code| code.name()).collect::<Value>(),
        })
    });
    json!({
        "mirror": mirror.name, "source_bootstrap": mirror.described.source_bootstrap.as_deref(),
        "condition": mirror.condition().name(), "partitions": Map::from_iter(counts),
        "behind_ms": mirror.behind_ms(), "complete_at": mirror.complete_ms().map(rfc3339),
        "silent_since": mirror.silent_since_ms().map(rfc3339), "reasons": reasons.collect::<Value>(),
        "readiness": verdict.as_value(), "sync": synchronous::as_value(&mirror.sync),
        "paused_since": mirror.described.pause.as_ref().map(|pause| rfc3339(pause.since_ms)),
        "drill_since": mirror.described.drill.as_ref().map(|drill| rfc3339(drill.since_ms)),
    })
}
