//! PURE: gathers what an operation writes at Kafka, and all that stands in its way.

use common::metadata::image::TopicImage;
use common::security::acl::{Operation, Resource};
use protocol::ErrorCode;
use protocol::mirror::operations::{ChangeKind, KafkaChange, KafkaPreview, PreviewNote, PreviewedTopic};

use super::{Groups, Rules, STOP_MEMBERS, Turn, passing, require_none};
use crate::reason::kafka_tools::KafkaTools;
use crate::reason::{Reason, ReasonCode, Refusal};

/// The limit for the changes, and again for the notes. The record of an operation must fit in a batch.
const MOST_BYTES: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Preview {
    pub tools: KafkaTools,
    gathered: KafkaPreview,
    obstacles: Vec<Refusal>,
    change_bytes: usize,
    note_bytes: usize,
    left_out: usize,
}

pub(super) fn uncounted(topic: &TopicImage) -> PreviewedTopic {
    PreviewedTopic {
        name: topic.name.to_string().into(),
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        to_push: -1,
        kept_there: -1,
        repairs: -1,
        pads: -1,
        ..Default::default()
    }
}

pub(super) fn counted(count: i64, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// Words from Kafka or from a client must not steer the operator's terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

/// Such as "DELETE on topic orders".
pub(super) fn on_resource(operation: Operation, resource: Resource<'_>) -> String {
    match resource {
        Resource::Topic(name) => format!("{} on topic {name}", operation.name()),
        Resource::Group(name) => format!("{} on group {name}", operation.name()),
        _ => format!("{} on the cluster", operation.name()),
    }
}

impl Preview {
    pub fn new(rules: &Rules) -> Preview {
        Preview { tools: rules.tools.clone(), ..Preview::default() }
    }

    pub fn topic(&mut self, topic: PreviewedTopic) {
        self.gathered.topics.push(topic);
    }

    pub fn change(&mut self, kind: ChangeKind, name: &str, text: String) {
        self.change_bytes += name.len() + text.len();
        if self.change_bytes > MOST_BYTES {
            self.left_out += 1;
            return;
        }
        let (name, text) = (name.to_owned().into(), printable(&text).into());
        let list = match kind {
            ChangeKind::DeleteRecords
            | ChangeKind::DeleteGroup
            | ChangeKind::AddAcl
            | ChangeKind::RemoveAcl => &mut self.gathered.carried,
            _ => &mut self.gathered.changes,
        };
        list.push(KafkaChange { kind, name, text });
    }

    pub fn add_note(&mut self, reason: &Reason, fails: bool, group: Option<&str>) {
        let mut reason = Reason { detail: printable(&reason.detail), ..reason.clone() }.described();
        reason.fails = fails;
        self.note_bytes +=
            reason.text.len() + reason.command.as_deref().map_or(0, str::len) + group.map_or(0, str::len);
        if self.note_bytes > MOST_BYTES {
            self.left_out += 1;
            return;
        }
        self.gathered.notes.push(PreviewNote { reason, group: group.map(|group| group.to_owned().into()) });
    }

    pub fn warn(&mut self, reason: Reason) {
        self.add_note(&reason, false, None);
    }

    pub fn warn_of_group(&mut self, code: ReasonCode, group: &str, words: &str) {
        self.add_note(&Reason::new(code, format!("group {group}{words}")), false, Some(group));
    }

    pub fn refuse(&mut self, refusal: Refusal) {
        self.add_note(&refusal.reason, true, None);
        self.obstacles.push(refusal);
    }

    /// Records the obstacle, and adds no note.
    pub fn obstruct(&mut self, refusal: Refusal) {
        self.obstacles.push(refusal);
    }

    /// The reason has the command that gives the permission to the mirror's user.
    pub fn missing_permission(&self, operation: Operation, resource: Resource<'_>) -> Reason {
        let topic = if let Resource::Topic(name) = resource { Some(name.into()) } else { None };
        let reason = Reason::new(ReasonCode::KafkaRightMissing, on_resource(operation, resource));
        Reason { topic, command: self.tools.grant(operation, resource), ..reason }
    }

    pub fn lacks(&mut self, right: Operation, topic: &str) {
        let reason = self.missing_permission(right, Resource::Topic(topic));
        self.refuse(Refusal { code: ErrorCode::TopicAuthorizationFailed, reason });
    }

    /// Each client of the mirror sees the reason of an operation, so only the notes name groups.
    pub fn groups(&mut self, groups: &Groups) {
        for group in &groups.copied {
            let (id, partitions) = (&*group.id, counted(group.offsets.len() as i64, "partition"));
            self.change(ChangeKind::GroupOffsets, id, format!("its offsets in {partitions} are replaced"));
            if group.lacks_read {
                self.add_note(&self.missing_permission(Operation::Read, Resource::Group(id)), true, Some(id));
                self.obstruct(Reason::new(ReasonCode::KafkaRightMissing, "READ on a group").into());
            }
            if group.has_members_at_kafka {
                self.add_note(
                    &Reason::new(ReasonCode::GroupHasMembers, format!("group {id}")),
                    true,
                    Some(id),
                );
                self.obstruct(Reason::new(ReasonCode::GroupHasMembers, STOP_MEMBERS).into());
            }
        }
        for (group, why) in &groups.left {
            self.warn_of_group(ReasonCode::StaysHere, group, &format!(": {why}"));
        }
    }

    pub fn wait(&mut self, reason: Reason) {
        self.refuse(passing(reason));
    }

    pub fn is_clear(&self) -> bool {
        self.obstacles.is_empty()
    }

    pub fn is_refused(&self) -> bool {
        self.obstacles.iter().any(|refusal| !refusal.may_pass())
    }

    pub fn finished(mut self) -> KafkaPreview {
        if self.left_out > 0 {
            let detail = format!("the preview is too long, and leaves out {} lines", self.left_out);
            let reason = Reason::new(ReasonCode::NotChecked, detail).described();
            self.gathered.notes.push(PreviewNote { reason, group: None });
        }
        self.gathered
    }

    /// The preview is stored even if the operation fails.
    pub fn judge(mut self, shown: &mut Option<KafkaPreview>) -> Turn {
        let obstacles = std::mem::take(&mut self.obstacles);
        *shown = Some(self.finished());
        require_none(obstacles)
    }
}
