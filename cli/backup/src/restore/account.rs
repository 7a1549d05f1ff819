//! PURE: the account of a restore (ADR 167). It has an entry for everything that the point should hold and that the
//! operator has chosen. The last lines, the JSON and the exit code come from it alone.
//!
//! Each entry is missing until a step has read it back from the target. So a step that is left out fails the restore.

use std::collections::BTreeMap;

use common::words::some_of;
use serde_json::{Value, json};

use super::plan::Plan;

const MOST_LINES: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// One that the restore cannot bring back as a whole.
    Topic,
    /// Of a partition.
    Records,
    Configs,
    Replicas,
    GroupOffsets,
    GroupConfigs,
    Acl,
    Quota,
}

/// Each text is a cause, and may go on with advice.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Restored,
    LeftToOperator(String),
    /// It is missing, and the operator has agreed with `--accept-loss`.
    AcceptedLoss(String),
    Missing(String),
}

#[derive(Default)]
pub struct Account(BTreeMap<(Kind, String), Outcome>);

impl Kind {
    /// Its name in JSON, and what stands before the names in a line.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Kind::Topic => ("topic", ""),
            Kind::Records => ("records", ""),
            Kind::Configs => ("configs", "the configs of "),
            Kind::Replicas => ("replicas", "the replicas of "),
            Kind::GroupOffsets => ("group_offsets", "the offsets of "),
            Kind::GroupConfigs => ("group_configs", "the configs of the group "),
            Kind::Acl => ("acl", "the ACL "),
            Kind::Quota => ("quota", "the quota "),
        }
    }

    pub fn name(self) -> &'static str {
        self.words().0
    }

    pub fn line(self, names: &str, cause: &str) -> String {
        format!("{}{names}: {cause}", self.words().1)
    }
}

impl Outcome {
    fn cause(&self) -> Option<&str> {
        match self {
            Outcome::Restored => None,
            Outcome::LeftToOperator(cause) | Outcome::AcceptedLoss(cause) | Outcome::Missing(cause) => {
                Some(cause)
            }
        }
    }
}

pub fn partition_name(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

impl Account {
    /// The plan has no obstacle, so the operator has accepted its losses.
    pub fn of(plan: &Plan<'_>) -> Account {
        let (backup, mut due) = (plan.backup, Vec::new());
        for saved in &backup.topics {
            let (name, partitions) = (&saved.new_name, (0..).take(saved.partitions.len()));
            due.extend(partitions.map(|partition| (Kind::Records, partition_name(name, partition))));
            due.extend([Kind::Configs, Kind::Replicas].map(|kind| (kind, name.clone())));
        }
        due.extend(backup.groups.keys().map(|group| (Kind::GroupOffsets, group.clone())));
        due.extend(backup.group_configs.keys().map(|group| (Kind::GroupConfigs, group.clone())));
        due.extend(plan.acls.all().map(|acl| (Kind::Acl, acl.to_string())));
        due.extend(backup.quotas.keys().map(|quota| (Kind::Quota, super::access::quota_name(quota))));
        let unreached = Outcome::Missing("the restore has not come so far".to_owned());
        let mut account = Account(due.into_iter().map(|entry| (entry, unreached.clone())).collect());
        if !plan.target.has_authorizer && backup.acls.count() > 0 {
            let cause = "the target has no authorizer".to_owned();
            account.settle(Kind::Acl, "entries of the source", Outcome::LeftToOperator(cause));
        }
        for loss in &backup.losses {
            account.settle(loss.kind, &loss.name, Outcome::AcceptedLoss(loss.cause.clone()));
        }
        account
    }

    pub fn settle(&mut self, kind: Kind, name: &str, outcome: Outcome) {
        self.0.insert((kind, name.to_owned()), outcome);
    }

    /// Whether only ACLs are left to do.
    pub fn lacks_only_acls(&self) -> bool {
        self.0
            .iter()
            .all(|((kind, _), outcome)| *kind == Kind::Acl || !matches!(outcome, Outcome::Missing(_)))
    }

    pub fn missing(&self) -> Vec<String> {
        self.lines(|outcome| matches!(outcome, Outcome::Missing(_)))
    }

    pub fn accepted_losses(&self) -> Vec<String> {
        self.lines(|outcome| matches!(outcome, Outcome::AcceptedLoss(_)))
    }

    pub fn left_to_operator(&self) -> Vec<String> {
        self.lines(|outcome| matches!(outcome, Outcome::LeftToOperator(_)))
    }

    /// Entries with the same cause share a line.
    fn lines(&self, is_meant: impl Fn(&Outcome) -> bool) -> Vec<String> {
        let mut names = BTreeMap::<(Kind, &str), Vec<&str>>::new();
        for ((kind, name), outcome) in self.0.iter().filter(|(_, outcome)| is_meant(outcome)) {
            names.entry((*kind, outcome.cause().unwrap_or_default())).or_default().push(name);
        }
        let more = names.len().saturating_sub(MOST_LINES);
        let lines = names
            .into_iter()
            .take(MOST_LINES)
            .map(|((kind, cause), names)| kind.line(&some_of(names), cause));
        lines.chain((more > 0).then(|| format!("and {more} more. -o json names all"))).collect()
    }

    pub fn value(&self) -> Value {
        let entries = self.0.iter().map(|((kind, name), outcome)| {
            let state = match outcome {
                Outcome::Restored => "restored",
                Outcome::LeftToOperator(_) => "left_to_operator",
                Outcome::AcceptedLoss(_) => "accepted_loss",
                Outcome::Missing(_) => "missing",
            };
            json!({ "kind": kind.name(), "name": name, "state": state, "cause": outcome.cause() })
        });
        entries.collect()
    }
}
