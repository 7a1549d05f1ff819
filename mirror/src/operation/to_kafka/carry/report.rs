//! PURE: the plan in words. Each difference that stays gets the command with which an operator makes it by hand.

use std::collections::HashSet;

use protocol::mirror::operations::{ChangeKind, KafkaChange, KafkaPreview};

use super::super::preview::{Preview, on_resource};
use super::{Difference, Item, Left, Plan};
use crate::compatibility::access::revocations::MOST_OF_THE_ACLS;
use crate::reason::kafka_tools::KafkaTools;
use crate::reason::{Reason, ReasonCode};

/// The changes of a preview.
pub(super) struct Listed<'a>(HashSet<(&'static str, &'a str, &'a str)>);

impl<'a> Listed<'a> {
    pub fn of(preview: &'a KafkaPreview) -> Listed<'a> {
        let all = preview.changes.iter().chain(&preview.carried);
        Listed(all.map(|change| (change.kind.name(), change.name.as_str(), change.text.as_str())).collect())
    }

    pub fn has(&self, item: &Item) -> bool {
        let (kind, name) = item.difference.subject();
        self.0.contains(&(kind.name(), name, &*item.text))
    }
}

impl Item {
    fn command(&self, tools: &KafkaTools) -> Option<String> {
        match &self.difference {
            Difference::Config { topic, key, value: Some(value) } => {
                tools.set_configs(topic, &[(key, value)])
            }
            Difference::Config { topic, key, value: None } => tools.remove_config(topic, key),
            Difference::Records { topic, below } => tools.delete_records(topic, below),
            Difference::Offsets { group, is_whole: true, .. } => tools.delete_group(group),
            Difference::Offsets { group, partitions, .. } => tools.delete_offsets(group, partitions),
            Difference::Acl { acl, is_added } => tools.change_acl(acl, *is_added),
        }
    }

    fn why(&self, left: &Left) -> String {
        let (operation, resource) = self.difference.permission();
        match left {
            Left::ByRule(why) => (*why).to_owned(),
            Left::NeedsConsent => "This needs --carry-deletions-and-acls".to_owned(),
            Left::MostOfTheAcls => format!("{MOST_OF_THE_ACLS}. This needs --carry-deletions-and-acls"),
            Left::NotShown => "The preview did not show this change".to_owned(),
            Left::CallerLacksPermission => {
                format!("You lack {} in the Kagami cluster", on_resource(operation, resource))
            }
            Left::MirrorLacksPermission => {
                format!("The mirror's user lacks {} at Kafka", on_resource(operation, resource))
            }
            Left::Refused(code) => format!("Kafka has refused it with {}", code.name()),
        }
    }
}

impl Plan {
    pub fn show(&self, preview: &mut Preview) {
        let mut granted = HashSet::new();
        for item in &self.items {
            let (kind, name) = item.difference.subject();
            let Some(left) = &item.left else {
                preview.change(kind, name, item.text.clone());
                continue;
            };
            let (text, why) = (&item.text, item.why(left));
            // The code, the topic and the group decide who may see a note.
            let (reason, group) = match &item.difference {
                Difference::Acl { acl, is_added } => {
                    let side = if *is_added { "Kagami" } else { "Kafka" };
                    (Reason::new(ReasonCode::AclsDiffer, format!("only {side} has {acl}. {why}")), None)
                }
                Difference::Offsets { .. } => (
                    Reason::new(ReasonCode::NotCarriedOver, format!("group {name}: {text}. {why}")),
                    Some(name),
                ),
                _ => (Reason::new(ReasonCode::NotCarriedOver, format!("{text}. {why}")).of_topic(name), None),
            };
            preview.add_note(&Reason { command: item.command(&preview.tools), ..reason }, false, group);
            let (operation, resource) = item.difference.permission();
            let needs_grant = *left == Left::MirrorLacksPermission
                || (item.mirror_lacks_permission && !matches!(left, Left::ByRule(_)));
            if needs_grant && granted.insert((operation, resource.parts())) {
                preview.add_note(&preview.missing_permission(operation, resource), false, group);
            }
        }
        for (remark, group) in &self.remarks {
            preview.add_note(remark, false, group.as_deref());
        }
    }
}

/// `now` shows `plan`. A change of the check stays listed if `plan` does not have it: an earlier attempt has made it.
pub(super) fn merge(stored: &mut KafkaPreview, plan: &Plan, now: KafkaPreview) {
    // The text of these changes can differ from plan to plan.
    let has_one_line = |kind| matches!(kind, ChangeKind::DeleteRecords | ChangeKind::DeleteGroup);
    let key = |kind: ChangeKind, name: &str, text: &str| {
        (kind.name(), name.to_owned(), if has_one_line(kind) { String::new() } else { text.to_owned() })
    };
    let planned = HashSet::<_>::from_iter(plan.items.iter().map(|item| {
        let (kind, name) = item.difference.subject();
        key(kind, name, &item.text)
    }));
    let stays = |change: &KafkaChange| !planned.contains(&key(change.kind, &change.name, &change.text));
    for (old, new) in [(&mut stored.changes, now.changes), (&mut stored.carried, now.carried)] {
        old.retain(&stays);
        old.extend(new);
    }
    let replaced = [ReasonCode::NotCarriedOver, ReasonCode::AclsDiffer];
    let repeated = HashSet::<_>::from_iter(now.notes.iter().map(|note| note.reason.text.clone()));
    stored.notes.retain(|note| {
        !repeated.contains(&note.reason.text)
            && replaced.iter().all(|code| code.name() != note.reason.code.as_str())
    });
    stored.notes.extend(now.notes);
}
