//! PURE: the group offsets that a client has deleted here, and that Kafka still has.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::TopicIdPartition;
use common::metadata::operations::Step;

use super::super::preview::counted;
use super::super::{Answers, GroupSides, Homeward, Question, Rules, Turn, answer};
use super::{Difference, Item, Left, Plan};
use crate::reason::{Reason, ReasonCode};

const HAS_MEMBERS: &str = "The group has members at Kafka";

impl Homeward<'_> {
    pub(super) fn deleted_groups(&self, rules: &Rules) -> BTreeSet<Arc<str>> {
        let deleted = self.topics().flat_map(|topic| self.image.deleted_here.groups_of(topic.id));
        deleted.filter(|group| rules.chooses_group(group)).cloned().collect()
    }

    /// Writers wait during the later steps, so only the check reads the groups that this cluster does not know.
    pub(super) fn group_sides<'b>(&self, answers: &'b Answers, rules: &Rules) -> Turn<&'b GroupSides> {
        let with_unknown = self.operation.progress.step == Step::Checking;
        answer(&answers.group_sides, || Question::GroupSides {
            deleted: self.deleted_groups(rules),
            with_unknown,
        })
    }

    pub(super) fn plan_groups(&self, answers: &Answers, rules: &Rules, plan: &mut Plan) -> Turn {
        let deleted = self.deleted_groups(rules);
        if rules.groups.is_none() || (deleted.is_empty() && self.operation.progress.step != Step::Checking) {
            return Ok(());
        }
        let sides = self.group_sides(answers, rules)?;
        let moving =
            std::collections::HashMap::<_, _>::from_iter(self.topics().map(|topic| (&topic.name, topic.id)));
        for (group, there) in &sides.at_kafka {
            let mut remark =
                |code, detail| plan.remarks.push((Reason::new(code, detail), Some(group.clone())));
            let Some(offsets) = &there.offsets else {
                if deleted.contains(group) {
                    remark(
                        ReasonCode::NotChecked,
                        format!(
                            "group {group} was deleted in Kagami, and its offsets at Kafka cannot be read"
                        ),
                    );
                }
                continue;
            };
            let here = sides.here.get(group);
            let is_deleted = |(topic, partition): &&(Arc<str>, i32)| {
                moving.get(topic).is_some_and(|id| {
                    self.image.deleted_here.has_group(*id, group)
                        && here.is_none_or(|here| !here.contains(&TopicIdPartition::new(*id, *partition)))
                })
            };
            let partitions = Vec::from_iter(offsets.iter().filter(is_deleted).cloned());
            if partitions.is_empty() {
                if here.is_none() && offsets.iter().any(|(topic, _)| moving.contains_key(topic)) {
                    let detail = format!("only Kafka has offsets of group {group}, and they stay");
                    remark(ReasonCode::GroupOffsetsDiffer, detail);
                }
                continue;
            }
            let is_whole = here.is_none() && partitions.len() == offsets.len();
            let mut topics = Vec::from_iter(partitions.iter().map(|(topic, _)| topic));
            topics.dedup();
            let text = match is_whole {
                true => "delete the group".to_owned(),
                false => format!(
                    "delete its offsets in {} of {}",
                    counted(partitions.len() as i64, "partition"),
                    counted(topics.len() as i64, "topic")
                ),
            };
            let (group, coordinator) = (group.clone(), there.coordinator.clone());
            plan.items.push(Item {
                difference: Difference::Offsets { group, coordinator, partitions, is_whole },
                text,
                needs_consent: true,
                mirror_lacks_permission: there.lacks_delete,
                left: there.has_members.then_some(Left::ByRule(HAS_MEMBERS)),
            });
        }
        Ok(())
    }
}
