//! PURE: tells the operator which configs a switchover changes at Apache Kafka, and what it warns of.

use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::borrowed::{BorrowChange, BorrowedKey};
use protocol::mirror::operations::{ChangeKind, KafkaChange, KafkaPreview, PreviewNote, PreviewedTopic};
use protocol::mirror::reason::DescribedReason;

use crate::reason::kafka_tools::KafkaTools;
use crate::reason::{Reason, ReasonCode};
use crate::sides::borrowed_configs::lift_command;

/// `fences` has the old values, in the order of `topics`.
pub(super) fn of(topics: &[TopicStanding], fences: &[BorrowChange], tools: &KafkaTools) -> KafkaPreview {
    let mut preview = KafkaPreview::default();
    for (topic, fence) in topics.iter().zip(fences) {
        let name = &fence.topic;
        preview.topics.push(PreviewedTopic {
            name: name.clone(),
            partitions: topic.partitions,
            ..Default::default()
        });
        preview.changes.extend(fence.keys.iter().map(|key| KafkaChange {
            kind: ChangeKind::SetConfig,
            name: name.clone(),
            text: changed(key).into(),
        }));
        let lift = Reason::new(
            ReasonCode::KafkaStaysFenced,
            "if the Kagami cluster is lost, lift the fence by hand",
        );
        preview.notes.push(note(&lift.of_topic(name.as_str()).mended_by(lift_command(
            tools,
            name,
            &fence.keys,
        ))));
    }
    preview
}

fn changed(key: &BorrowedKey) -> String {
    let old = match (key.old.as_deref(), key.inherited.as_deref()) {
        (Some(old), _) => old.to_owned(),
        (None, Some(default)) => format!("the default {default}"),
        (None, None) => "the default".to_owned(),
    };
    format!("gets {}={} in place of {old}, as a fence", key.name.as_str(), key.value.as_str())
}

pub(super) fn note(reason: &Reason) -> PreviewNote {
    PreviewNote { reason: reason.described(), group: None }
}

/// For an obstacle that `--force` has passed over.
pub(super) fn warning(reason: &Reason) -> PreviewNote {
    PreviewNote { reason: DescribedReason { fails: false, ..reason.described() }, group: None }
}

/// The ACLs that Kafka lacks, and that stay in force here. Such a reason has a topic only if it is about a group.
pub(super) fn acls_only_here<'a>(reasons: impl Iterator<Item = &'a DescribedReason>) -> Vec<PreviewNote> {
    let names_acl = |reason: &&DescribedReason| match ReasonCode::from_name(&reason.code) {
        Some(ReasonCode::RemovedAtSource) => reason.topic.is_none(),
        Some(ReasonCode::AclsDiffer) => reason.command.is_some(),
        _ => false,
    };
    // The driver compares its proposal with the stored progress, which has no arguments.
    let stored =
        reasons.filter(names_acl).map(|reason| DescribedReason { arguments: None, ..reason.clone() });
    stored.map(|reason| PreviewNote { reason, group: None }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_the_readiness_check_only_acls_that_kafka_lacks_become_notes() {
        let removed = Reason::new(ReasonCode::RemovedAtSource, "an ACL");
        let differs = Reason::new(ReasonCode::AclsDiffer, "an ACL");
        let reasons = [removed.clone(), differs.clone().mended_by("remove"), removed.of_topic("t"), differs]
            .map(|reason| reason.described());
        assert_eq!(acls_only_here(reasons[..2].iter()).len(), 2);
        assert!(acls_only_here(reasons[2..].iter()).is_empty());
    }

    #[test]
    fn each_fenced_topic_gets_the_command_that_lifts_its_fence() {
        let fence = crate::sides::borrowed_configs::take_fence("orders", &Default::default());
        let tools = KafkaTools { bootstrap: "paris:9092".to_owned(), ..KafkaTools::default() };
        let told = of(&[TopicStanding::default()], &[fence], &tools).notes.remove(0).reason;
        assert_eq!(told.code.as_str(), ReasonCode::KafkaStaysFenced.name());
        assert!(told.command.unwrap().contains("paris:9092 --alter --topic orders --delete-config"));
    }
}
