//! PURE: gathers what an operation writes at Kafka, and all that stands in its way.

use protocol::ErrorCode;
use protocol::mirror::operations::{ChangeKind, KafkaChange, KafkaPreview, PreviewNote, PreviewedTopic};

use super::{Groups, STOP_MEMBERS, Turn, passing, require_none};
use crate::metadata::image::TopicImage;
use crate::mirror::reason::{Reason, ReasonCode, Refusal};
use crate::security::acl::Operation;

/// Of the changes, and again of the notes. The record of an operation must fit in a batch.
const MOST_BYTES: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Preview {
    told: KafkaPreview,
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

impl Preview {
    pub fn topic(&mut self, topic: PreviewedTopic) {
        self.told.topics.push(topic);
    }

    pub fn change(&mut self, kind: ChangeKind, name: &str, text: String) {
        self.change_bytes += name.len() + text.len();
        if self.change_bytes > MOST_BYTES {
            self.left_out += 1;
            return;
        }
        let (name, text) = (name.to_owned().into(), printable(&text).into());
        self.told.changes.push(KafkaChange { kind, name, text });
    }

    pub fn add_note(&mut self, reason: &Reason, fails: bool, group: Option<&str>) {
        let mut reason = Reason { detail: printable(&reason.detail), ..reason.clone() }.described();
        reason.fails = fails;
        self.note_bytes += reason.text.len() + group.map_or(0, str::len);
        if self.note_bytes > MOST_BYTES {
            self.left_out += 1;
            return;
        }
        self.told.notes.push(PreviewNote { reason, group: group.map(|group| group.to_owned().into()) });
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

    /// Without a note.
    pub fn obstruct(&mut self, refusal: Refusal) {
        self.obstacles.push(refusal);
    }

    pub fn lacks(&mut self, right: Operation, topic: &str) {
        let reason = Reason::new(ReasonCode::KafkaRightMissing, format!("{} on topic {topic}", right.name()));
        self.refuse(Refusal { code: ErrorCode::TopicAuthorizationFailed, reason: reason.of_topic(topic) });
    }

    /// Each client of the mirror sees the reason of an operation, so only the notes name groups.
    pub fn groups(&mut self, groups: &Groups) {
        for group in &groups.copied {
            let (id, partitions) = (&*group.id, counted(group.offsets.len() as i64, "partition"));
            self.change(ChangeKind::GroupOffsets, id, format!("its offsets in {partitions} are replaced"));
            let obstacles = [
                (
                    group.lacks_read,
                    ReasonCode::KafkaRightMissing,
                    format!("READ on group {id}"),
                    "READ on a group",
                ),
                (
                    group.has_members_at_kafka,
                    ReasonCode::GroupHasMembers,
                    format!("group {id}"),
                    STOP_MEMBERS,
                ),
            ];
            for (_, code, named, nameless) in obstacles.into_iter().filter(|obstacle| obstacle.0) {
                self.add_note(&Reason::new(code, named), true, Some(id));
                self.obstacles.push(Reason::new(code, nameless).into());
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
            self.told.notes.push(PreviewNote { reason, group: None });
        }
        self.told
    }

    /// Also an operation that fails shows its preview.
    pub fn judge(mut self, shown: &mut Option<KafkaPreview>) -> Turn {
        let obstacles = std::mem::take(&mut self.obstacles);
        *shown = Some(self.finished());
        require_none(obstacles)
    }
}
