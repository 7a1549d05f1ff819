//! PURE: the ways out for a copy whose topic the source has deleted. The copy may have the last of its records.
//!
//! A failover alone keeps nothing, because it starts the topic's retention. So the first choice is a restore under
//! another name, which has no retention and leaves the mirror as it is. Only the brokers know whether the bucket has
//! the topic, and then their reason has that command.

use kagami_mirror::reason::ReasonCode;
use kagami_mirror::status::past_retention::UNLIMITED;

use super::command::Command;
use super::finding::Finding;
use super::mirror::MirrorStatus;

const RESTORE: &str = "to keep the records, restore them under another name. Delete the copy only after that, or if \
    nobody needs them. One restore is enough: this finding stays until you delete the copy.";
const READ: &str = "no restore point has the old records, so first let a consumer read those that you need. Delete the \
    copy only after that.";
const LIFT_RETENTION: &str = "to keep the records, lift the topic's retention, and only then fail the topic over. If \
    nobody needs them, delete the topic in this cluster.";

impl MirrorStatus {
    /// The steps for one topic of a finding with this code. The next status names the next topic.
    pub(super) fn with_ways_out_of_deletion(&self, found: Finding, code: ReasonCode) -> Finding {
        let reason = self.verdict.with_code(code).find(|reason| reason.topic.is_some());
        let topic = reason.and_then(|reason| reason.topic.as_deref());
        let Some(topic) = topic.map(str::to_owned).or_else(|| found.topics.first().cloned()) else {
            return found;
        };
        let of_topic = |verb: &str| Command::kagami(verb).option("--topic", &topic);
        let is_replaced = code == ReasonCode::SourceReplaced;
        let (advice, mut remedy) = match reason.and_then(Command::of_reason) {
            Some(restore) => (RESTORE, vec![restore.to("shows the restore that keeps the records")]),
            // After a failover, the old topic would still keep the new one from being copied.
            None if is_replaced => (READ, Vec::new()),
            None => {
                let alter = of_topic("topic alter").with(UNLIMITED).to("keeps the records after a failover");
                let failover = self.command("failover").option("--topic", &topic).with("--dry-run");
                (LIFT_RETENTION, vec![alter, failover.to("then shows the failover")])
            }
        };
        remedy.push(
            of_topic("topic delete").with("--dry-run").to("shows what a deletion of the copy would remove"),
        );
        let add = || {
            self.command("add").option("--topic", &topic).to("after a real deletion: copies the new topic")
        };
        remedy.extend(is_replaced.then(add));
        Finding { remedy, ..found }.fix(advice)
    }
}
