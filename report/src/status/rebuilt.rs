//! PURE: the steps that the status offers after a lost cluster was rebuilt from its backup. Its mirrors are paused, and
//! it does not act as production, because only the operator knows which other sites still run (ADR 134).

use common::words::clock;
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::mirror::roles::DescribedRole;

use super::command::Command;
use super::finding::{Finding, Severity};
use super::mirror::MirrorStatus;
use super::report::ClusterReport;
use super::verdict::code;

fn reason(role: &DescribedRole) -> Reason {
    let detail = format!("in the restore point, it was production for mirror {}", role.mirror_name.as_str());
    Reason::new(ReasonCode::RebuiltProduction, detail)
}

impl ClusterReport {
    pub(super) fn is_rebuilt(&self) -> bool {
        self.sites().any(|(_, site)| site.is_rebuilt)
    }

    /// The finding of the rebuild tells why nothing has a leader.
    pub(super) fn awaits_placement(&self) -> bool {
        let mut told = self.nodes.iter().flat_map(|node| &node.tier).flat_map(|tier| &tier.reasons);
        told.any(|reason| code(reason) == Some(ReasonCode::Rebuilding))
            && self.partitions.as_ref().is_some_and(|it| it.without_leader.len() == it.all)
    }

    fn has_listener(&self, role: &DescribedRole) -> bool {
        self.listeners().into_iter().any(|(_, listener)| match listener.pair_id.as_deref() {
            Some(id) => id == role.id(),
            None => role.has_name(&listener.mirror_name),
        })
    }

    pub(super) fn closed_by_rebuild(&self) -> Vec<Reason> {
        self.roles()
            .into_iter()
            .filter(|role| role.is_unaffirmed && self.has_listener(role))
            .map(reason)
            .collect()
    }

    /// Without a listener no client waits, and only the notice of an earlier failover is held back.
    pub(super) fn unaffirmed_roles(&self) -> Vec<Finding> {
        let findings = self.roles().into_iter().filter(|role| role.is_unaffirmed).filter_map(|role| {
            let severity = match self.has_listener(role) {
                true => Severity::NotReady,
                false if role.is_first_source => return None,
                false => Severity::Warning,
            };
            let unfence = self.unfence_preview(role).to("only if no other site has taken over");
            Some(Finding { severity, ..Finding::from(&reason(role)) }.run(unfence))
        });
        findings.collect()
    }
}

impl MirrorStatus {
    /// `None`: the cluster was not rebuilt, or its point has left the restore window.
    pub(super) fn restore_history(&self, topic: &str) -> Option<Command> {
        let point = self.described.rebuilt.as_ref().filter(|rebuilt| rebuilt.point_id >= 0)?.point_id;
        let restore = Command::kagami("topic restore").option("--topic", topic);
        Some(restore.option("--as", &format!("{topic}-history")).with(&format!("--point {point} --dry-run")))
    }

    pub(super) fn with_steps_after_rebuild(&self, paused: Finding) -> Finding {
        let Some(rebuilt) = self.described.rebuilt.as_ref().filter(|rebuilt| rebuilt.is_waiting) else {
            return paused;
        };
        let problem = "the mirror is paused, because this cluster was rebuilt".to_owned();
        let paused = Finding { problem, details: Vec::new(), ..paused }
            .detail(format!("the restore point is from {}", clock(rebuilt.point_ms, self.at_ms)));
        let source = self.source_name();
        if self.read_only().next().is_none() {
            return paused
                .so(format!("The mirror has no read-only topics, and does not contact {source}."))
                .fix("if the lost cluster has stopped, resume the mirror.");
        }
        let mut remedy = vec![
            self.command("resume").with("--dry-run").to(format!("if {source} is still production")),
            self.command("failover").with("--all --dry-run").to(format!("only if {source} is lost too")),
        ];
        let restore = rebuilt.tiered_topic.as_deref().and_then(|topic| self.restore_history(topic));
        remedy.extend(
            restore.map(|command| command.to("an example: the dry run of the resume names the topics")),
        );
        Finding { remedy, ..paused }
            .so(format!("This cluster does not contact {source}, and its copies stay read-only."))
            .fix(
                "resume the mirror, or fail over. If the source's log now starts beyond the end of a copy, the resume \
                 deletes that copy's records and copies it anew. To keep them, first restore them under another name.",
            )
    }
}
