//! PURE: carries the changes that are not records over to Kafka, at the end of a switchover (ADR 80).
//!
//! While this cluster was production, operators changed configs and ACLs, and deleted records and groups. The push
//! brings only new records, so these changes would be undone when the topics follow Kafka again. The *plan* lists each
//! *difference* between the clusters. A difference is either *carried* over, or *left* with a reason.
//!
//! `configs`, `records`, `groups` and `acls` each find one kind of difference. `report` puts the plan into words. The
//! check of a switchover shows the plan. The step before the seal makes the plan again, and applies it.
//!
//! Invariant: each change can be repeated without harm. A change that deletes data, shortens a retention or alters a
//! permission needs the operator's consent, unless it is one of a few revocations (ADR 184). The mirror does nothing at
//! Kafka that its caller may not do here.

mod acls;
mod configs;
mod groups;
mod records;
mod report;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use common::metadata::acls::REVOCATIONS_LEVEL;
use common::security::acl::{Acl, Asker, Operation, Permission, Resource};
use common::words::count;
use protocol::ErrorCode;
use protocol::mirror::operations::{ChangeKind, KafkaPreview};
use protocol::mirror::plan_mirror::PlannedTopic;

use super::preview::Preview;
use super::{Answers, Homeward, KafkaTopics, Question, Rules, Turn, answer};
use crate::compatibility::access::revocations::DECIDE;
use crate::operation::loss::Losses;
use crate::reason::{Reason, ReasonCode};

/// One change at Kafka. A repetition does no harm.
#[derive(Clone, Debug, PartialEq)]
pub enum Difference {
    /// `None` removes the key from the topic.
    Config {
        topic: Arc<str>,
        key: &'static str,
        value: Option<String>,
    },
    /// By partition: Kafka's new log start.
    Records {
        topic: Arc<str>,
        below: Vec<(i32, i64)>,
    },
    /// `is_whole`: the group has no other offsets, so the group itself goes.
    Offsets {
        group: Arc<str>,
        coordinator: String,
        partitions: Vec<(Arc<str>, i32)>,
        is_whole: bool,
    },
    Acl {
        acl: Acl,
        is_added: bool,
    },
}

impl Difference {
    /// What the caller needs here, and the mirror's user at Kafka.
    fn permission(&self) -> (Operation, Resource<'_>) {
        match self {
            Difference::Config { topic, .. } => (Operation::AlterConfigs, Resource::Topic(topic)),
            Difference::Records { topic, .. } => (Operation::Delete, Resource::Topic(topic)),
            Difference::Offsets { group, .. } => (Operation::Delete, Resource::Group(group)),
            Difference::Acl { .. } => (Operation::Alter, Resource::Cluster),
        }
    }

    fn is_revocation(&self) -> bool {
        matches!(self, Difference::Acl { acl, is_added: false } if acl.permission == Permission::Allow)
    }

    fn subject(&self) -> (ChangeKind, &str) {
        match self {
            Difference::Config { topic, .. } => (ChangeKind::SetConfig, topic),
            Difference::Records { topic, .. } => (ChangeKind::DeleteRecords, topic),
            Difference::Offsets { group, .. } => (ChangeKind::DeleteGroup, group),
            Difference::Acl { acl, is_added: true } => (ChangeKind::AddAcl, &acl.name),
            Difference::Acl { acl, is_added: false } => (ChangeKind::RemoveAcl, &acl.name),
        }
    }
}

/// Why a difference stays.
#[derive(Clone, Debug, PartialEq)]
enum Left {
    /// No flag and no permission would change that.
    ByRule(&'static str),
    NeedsConsent,
    /// The revocations need the consent too.
    MostOfTheAcls,
    /// The operator has agreed to a preview that did not list it.
    NotShown,
    CallerLacksPermission,
    MirrorLacksPermission,
    Refused(ErrorCode),
}

#[derive(Debug)]
struct Item {
    difference: Difference,
    /// An order, such as "delete the group". It follows the name of the topic or group.
    text: String,
    /// It deletes data, shortens a retention or changes a permission.
    needs_consent: bool,
    /// This is only what Kafka reports before the change is tried.
    mirror_lacks_permission: bool,
    left: Option<Left>,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    items: Vec<Item>,
    /// What else the operator should know, each with the group that it names.
    remarks: Vec<(Reason, Option<Arc<str>>)>,
    revokes_most: bool,
}

impl Plan {
    fn carried(&self) -> impl Iterator<Item = &Difference> {
        self.items.iter().filter(|item| item.left.is_none()).map(|item| &item.difference)
    }

    pub fn has_refused_configs(&self) -> bool {
        self.items.iter().any(|item| {
            matches!(item.left, Some(Left::Refused(_) | Left::MirrorLacksPermission))
                && matches!(item.difference, Difference::Config { .. })
        })
    }

    /// What the topics here lose as copies, once Kafka has the configs of this plan.
    pub fn losses_after(&self, way_back: &[PlannedTopic]) -> Losses {
        let set = self.carried().filter_map(|difference| match difference {
            Difference::Config { topic, key, .. } => Some((&**topic, *key)),
            _ => None,
        });
        let (set, mut way_back) = (std::collections::HashSet::<_>::from_iter(set), way_back.to_vec());
        for topic in &mut way_back {
            for partition in &mut topic.partitions {
                partition
                    .stricter_configs
                    .retain(|config| !set.contains(&(topic.name.as_str(), config.name.as_str())));
            }
        }
        Losses::of_following(&way_back)
    }

    /// Asks the driver to make the changes. What Kafka refuses for good is left.
    pub fn apply(&mut self, answers: &Answers) -> Turn {
        if self.carried().next().is_none() {
            return Ok(());
        }
        let codes = answer(&answers.carried, || Question::Carry(self.carried().cloned().collect()))?;
        for (item, code) in self.items.iter_mut().filter(|item| item.left.is_none()).zip(codes) {
            item.left = match *code {
                ErrorCode::None => None,
                ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed => Some(Left::MirrorLacksPermission),
                code => Some(Left::Refused(code)),
            };
        }
        Ok(())
    }
}

impl Homeward<'_> {
    pub(super) fn rules<'b>(&self, answers: &'b Answers) -> Turn<&'b Rules> {
        answer(&answers.rules, || Question::Rules)
    }

    /// `shown`: the preview of the check, once the switchover has passed that step.
    pub(super) fn plan_differences(&self, answers: &Answers, shown: Option<&KafkaPreview>) -> Turn<Plan> {
        let (kafka, rules) = (self.kafka(answers)?, self.rules(answers)?);
        let (logs, mut plan) = (answer(&answers.logs, || Question::Logs)?, Plan::default());
        for topic in self.topics() {
            let Some(there) = kafka.get(&topic.name) else { continue };
            let sides = self.sides_of(topic, logs, rules)?;
            let has_own_records = sides.iter().any(records::Sides::kafka_has_own_records);
            plan.items.extend(self.config_items(topic, there, rules, has_own_records));
            plan.items.extend(records::items(&topic.name, &sides, there));
        }
        self.plan_groups(answers, rules, &mut plan)?;
        self.plan_acls(answers, rules, &mut plan)?;
        let shown = shown.filter(|_| self.operation.consent.up_to.is_some()).map(report::Listed::of);
        for item in &mut plan.items {
            item.left =
                item.left.take().or_else(|| self.obstacle(item, rules, shown.as_ref(), plan.revokes_most));
        }
        Ok(plan)
    }

    /// A failback raises the retention. A push can last weeks, and Kafka must keep its records as long as this cluster.
    pub(super) fn plan_longer_retention(&self, kafka: &KafkaTopics, rules: &Rules) -> Plan {
        let of_topic = |topic| Some(self.longer_retention(topic, kafka.get(&topic.name)?, rules));
        let mut items = Vec::from_iter(self.topics().filter_map(of_topic).flatten());
        items.iter_mut().for_each(|item| item.left = self.obstacle(item, rules, None, false));
        Plan { items, ..Plan::default() }
    }

    /// The operator has said neither that the deletions and ACLs are carried over, nor that they are left.
    fn is_undecided(&self) -> bool {
        let consent = &self.operation.consent;
        self.image.metadata_level() >= REVOCATIONS_LEVEL
            && !consent.carry_deletions_and_acls
            && !consent.leave_deletions_and_acls
    }

    /// A switchover brings no erased record and no revoked permission back unasked.
    pub(super) fn lacking_decision(&self, plan: &Plan) -> Option<Reason> {
        let returns = |item: &&Item| match &item.difference {
            Difference::Config { .. } => false,
            Difference::Acl { acl, is_added: true } => {
                acl.permission == Permission::Deny && item.left == Some(Left::NeedsConsent)
            }
            Difference::Acl { acl, .. } => acl.permission == Permission::Allow && item.left.is_some(),
            Difference::Records { .. } | Difference::Offsets { .. } => true,
        };
        let undone = plan.items.iter().filter(returns).count();
        (undone > 0 && self.is_undecided()).then(|| {
            let undone = count(undone, "deletion");
            let detail = format!(
                "Kafka would undo {undone} of records, groups or permissions, as the preview shows. {DECIDE}"
            );
            Reason::new(ReasonCode::Refused, detail)
        })
    }

    fn obstacle(
        &self,
        item: &Item,
        rules: &Rules,
        shown: Option<&report::Listed<'_>>,
        revokes_most: bool,
    ) -> Option<Left> {
        let is_default = self.is_undecided() && item.difference.is_revocation();
        let guarded = [
            (is_default && revokes_most, Left::MostOfTheAcls),
            (!is_default && !self.operation.consent.carry_deletions_and_acls, Left::NeedsConsent),
            (!self.caller_may(&item.difference, rules), Left::CallerLacksPermission),
        ];
        let guarded =
            guarded.into_iter().find(|(holds, _)| *holds && item.needs_consent).map(|(_, left)| left);
        let is_unseen = item.needs_consent && !is_default && shown.is_some_and(|shown| !shown.has(item));
        guarded
            .or(item.mirror_lacks_permission.then_some(Left::MirrorLacksPermission))
            .or(is_unseen.then_some(Left::NotShown))
    }

    /// The mirror's user must not do at Kafka what the caller may not do here.
    fn caller_may(&self, difference: &Difference, rules: &Rules) -> bool {
        let address = self.operation.address.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let (caller, (operation, resource)) =
            (Asker { principal: &self.operation.principal, address }, difference.permission());
        rules
            .policy
            .as_ref()
            .is_none_or(|policy| policy.decide(&self.image.acls, caller, operation, resource).allows())
    }

    /// Adds to the stored preview what the plan has come to.
    pub(super) fn report_applied(&self, plan: &Plan, rules: &Rules, stored: &mut Option<KafkaPreview>) {
        let mut now = Preview::new(rules);
        plan.show(&mut now);
        report::merge(stored.get_or_insert_default(), plan, now.finished());
    }
}
