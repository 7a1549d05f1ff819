//! PURE: what a restore will do at the target, and what stands in its way.

use std::collections::{BTreeMap, BTreeSet};

use common::config::tiering::REMOTE_STORAGE_ENABLE;
use common::metadata::image::ConfigMap;
use common::security::acl::restored::{OpensWider, Original};
use common::security::acl::wire::allows;
use common::security::acl::{Acl, Acls, Operation, Policy, ResourceType};
use common::words::{bytes, count, flag, some_of};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::backup::{Backup, Choice, SavedTopic};
use super::configs::{self, BEHIND, MIN_ISR, Overdue, RETENTION_BYTES};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    #[default]
    Copying,
    Copied,
    /// The topic has the source's configs, and applications may use it.
    Configured,
}

/// How far the restore of one topic has come.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TopicState {
    /// At the target. `None`: the topic may not have the borrowed configs yet.
    pub id: Option<Uuid>,
    /// The values that an existing topic had for the borrowed keys.
    pub former: ConfigMap,
    /// What the bucket had of the topic when its restore began.
    pub offsets: i64,
    pub stage: Stage,
    /// Some run has found all its records equal to the backup.
    pub is_compared: bool,
}

/// The groups that have members, each with the topics that they subscribe to. `None`: Kafka does not show them.
pub type BusyGroups = BTreeMap<String, Option<BTreeSet<String>>>;

#[derive(Default)]
pub struct Target {
    pub name: String,
    /// They name the target in a command.
    pub flags: String,
    pub began_empty: bool,
    /// `None`: not known.
    pub free_bytes: Option<u64>,
    pub has_authorizer: bool,
    /// `None`: the target does not list them.
    pub acls: Option<Acls>,
    pub cluster_operations: i32,
    pub may_pad: bool,
    /// The id of each topic there, by its name.
    pub topic_ids: BTreeMap<String, Uuid>,
    /// One for each topic of the backup.
    pub topics: Vec<TargetTopic>,
    pub busy_groups: BusyGroups,
    /// The user lacks READ on these groups of the backup.
    pub denied_groups: Vec<String>,
}

/// A topic as it is, or as Kafka would create it.
#[derive(Default)]
pub struct TargetTopic {
    /// `None`: it does not exist.
    pub id: Option<Uuid>,
    pub partitions: usize,
    pub replicas: i16,
    pub has_had_records: bool,
    /// All values in force. Empty if Kafka does not tell them.
    pub configs: ConfigMap,
    pub lacks: Vec<Operation>,
    /// Why Kafka would not create it.
    pub refusal: Option<String>,
    /// An earlier run of this restore has begun with this very topic.
    pub begun: Option<TopicState>,
}

pub struct PlannedTopic<'a> {
    pub saved: &'a SavedTopic,
    pub keeps_offsets: bool,
    pub replicas: i16,
    pub borrowed: ConfigMap,
    /// For the end, apart from a raised `retention.ms`.
    pub configs: ConfigMap,
    pub overdue: Overdue,
}

pub struct Plan<'a> {
    pub backup: &'a Backup,
    pub target: &'a Target,
    pub topics: Vec<PlannedTopic<'a>>,
    /// The bytes that the brokers still have to store, with all replicas.
    pub needed_bytes: u64,
    /// They close a new name before its first record arrives.
    pub first_acls: Vec<Acl>,
    /// The source's ACLs that the target lacks.
    pub last_acls: Vec<Acl>,
    /// Otherwise the command only prints how to add them.
    pub adds_acls: bool,
    pub adds_quotas: bool,
    pub notes: Vec<(&'static str, String)>,
    pub obstacles: Vec<String>,
}

/// -1 stands for the target's default.
pub fn replication_factor(saved: &SavedTopic, brokers: usize) -> i16 {
    saved.replicas.map_or(-1, |replicas| replicas.min(i16::try_from(brokers).unwrap_or(i16::MAX)))
}

/// A name to suggest for `--as`. It is short enough for Kafka.
fn free_name(saved: &SavedTopic, target: &Target) -> String {
    let usual = format!("{:.230}-restored", saved.name.trim_end_matches("-restored"));
    let mut names = (1..u32::MAX).map(|it| if it == 1 { usual.clone() } else { format!("{usual}-{it}") });
    names.find(|name| *name != saved.new_name && !target.topic_ids.contains_key(name)).unwrap_or_default()
}

impl<'a> Plan<'a> {
    pub fn of(backup: &'a Backup, target: &'a Target, choice: &Choice) -> Plan<'a> {
        let may = |operation| allows(target.cluster_operations, operation) != Some(false);
        let mut plan = Plan {
            backup,
            target,
            topics: Vec::new(),
            needed_bytes: 0,
            first_acls: Vec::new(),
            last_acls: Vec::new(),
            adds_acls: target.began_empty && may(Operation::Alter),
            adds_quotas: target.began_empty && may(Operation::AlterConfigs),
            notes: backup.notes.clone(),
            obstacles: Vec::new(),
        };
        for (saved, there) in backup.topics.iter().zip(&target.topics) {
            let topic = plan.fit(saved, there, choice);
            if there.begun.is_none() {
                let stored =
                    saved.size_bytes().saturating_mul(u64::from(topic.replicas.max(1).unsigned_abs()));
                plan.needed_bytes = plan.needed_bytes.saturating_add(stored);
            }
            plan.topics.push(topic);
        }
        plan.check_topics();
        plan.check_permissions();
        plan.choose_acls(choice);
        if !plan.first_acls.is_empty() && !may(Operation::Alter) {
            plan.obstacles
                .push("This user lacks ALTER on the cluster, for the ACLs of the new name.".to_owned());
        }
        if let Some(free) = target.free_bytes.filter(|free| *free < plan.needed_bytes) {
            plan.obstacles.push(format!(
                "The topics need about {}, and the brokers have {} free. Add disks, or choose topics with --topic.",
                bytes(plan.needed_bytes),
                bytes(free)
            ));
        }
        plan
    }

    fn fit(&mut self, saved: &'a SavedTopic, there: &TargetTopic, choice: &Choice) -> PlannedTopic<'a> {
        let (name, overdue) = (&saved.new_name, Overdue::of(saved));
        let (mut wanted, mut borrowed) = (saved.configs.clone(), configs::borrowed(&there.configs));
        let is_known = |key: &String| there.configs.is_empty() || there.configs.contains_key(key);
        let unknown = some_of(wanted.keys().filter(|key| !is_known(key)));
        if !unknown.is_empty() {
            self.notes
                .push(("Not restored", format!("{name}: the target does not know the configs {unknown}.")));
        }
        wanted.retain(|key, _| is_known(key));
        // Kafka 3 takes no write with acks=all if a topic has fewer replicas than it needs in sync.
        for values in [&mut wanted, &mut borrowed] {
            let needed = configs::number(values, MIN_ISR).or(configs::number(&there.configs, MIN_ISR));
            if there.replicas > 0 && needed > Some(i64::from(there.replicas)) {
                values.insert(MIN_ISR.to_owned(), there.replicas.to_string());
            }
        }
        if there.replicas > 0 && configs::number(&saved.configs, MIN_ISR) > Some(i64::from(there.replicas)) {
            let text = format!("{name} gets {MIN_ISR}={}, because it has no more replicas.", there.replicas);
            self.notes.push(("Replicas", text));
        }
        if overdue.lifts_size {
            wanted.insert(RETENTION_BYTES.to_owned(), "-1".to_owned());
        }
        let is_named = !choice.topics.is_empty();
        let keeps_offsets = choice.same_offsets && (is_named || !configs::is_compacted(&saved.configs));
        PlannedTopic { saved, keeps_offsets, replicas: there.replicas, borrowed, configs: wanted, overdue }
    }

    fn check_topics(&mut self) {
        let (target, mut used) = (self.target, Vec::new());
        for (topic, there) in self.topics.iter().zip(&target.topics) {
            let (saved, name) = (topic.saved, &topic.saved.new_name);
            if let Some(begun) = &there.begun {
                if begun.stage == Stage::Copying && begun.offsets != saved.offsets() {
                    self.obstacles.push(format!(
                        "The bucket has gained or lost records of {name} since its restore began. Delete the topic at \
                         the target, and repeat the command."
                    ));
                }
                continue;
            }
            let has_fillers = topic.keeps_offsets && saved.partitions.iter().any(|log| log.start() > 0);
            if there.has_had_records {
                used.push(saved);
            } else if there.id.is_some() && there.partitions != saved.partitions.len() {
                self.obstacles.push(format!(
                    "{name} has {} at the target, and {} in the backup. Delete it there, or use --as.",
                    count(there.partitions, "partition"),
                    saved.partitions.len()
                ));
            } else if has_fillers && there.configs.get(REMOTE_STORAGE_ENABLE).is_some_and(|it| it == "true") {
                self.obstacles.push(format!(
                    "{name} uses Kafka's tiered storage, which would upload the filler records. Delete it there."
                ));
            }
            self.obstacles.extend(there.refusal.clone());
        }
        let subscribed = self.subscribers(&target.busy_groups);
        self.obstacles.extend(subscribed);
        if let Some(first) = used.first() {
            self.obstacles.push(format!(
                "These topics have or had records at the target: {}. Restore each under a new name, as in {} {}. If an \
                 unfinished restore has written them and its directory is lost, delete them at the target, and repeat \
                 the command.",
                some_of(used.iter().map(|saved| &saved.new_name)),
                flag("--topic", &first.name),
                flag("--as", &free_name(first, target))
            ));
        }
        if target.topics.iter().any(|there| !there.configs.is_empty() && !there.configs.contains_key(BEHIND))
        {
            self.obstacles.push("The target is older than Kafka 3.6.".to_owned());
        }
    }

    /// One obstacle for each topic that has not begun, and to which groups subscribe.
    pub fn subscribers(&self, busy: &BusyGroups) -> Vec<String> {
        let mut obstacles = Vec::new();
        for (index, (saved, there)) in self.backup.topics.iter().zip(&self.target.topics).enumerate() {
            let name = &saved.new_name;
            let groups =
                busy.iter().filter(|(group, topics)| match (topics, self.backup.groups.get(*group)) {
                    (Some(topics), _) => topics.contains(name),
                    // The group is taken to read what it read at the time of the point.
                    (None, Some(positions)) => {
                        saved.name == *name && positions.iter().any(|it| it.topic == index)
                    }
                    (None, None) => false,
                });
            let groups = some_of(groups.map(|(group, _)| group));
            if there.begun.is_none() && !groups.is_empty() {
                obstacles.push(format!("These groups subscribe to {name}: {groups}. Stop their consumers."));
            }
        }
        obstacles
    }

    fn check_permissions(&mut self) {
        let (target, mut lacking, mut pads) = (self.target, BTreeMap::<Operation, Vec<&str>>::new(), false);
        for (topic, there) in self.topics.iter().zip(&target.topics) {
            if there.begun.as_ref().is_some_and(|begun| begun.stage == Stage::Configured) {
                continue;
            }
            pads |= topic.keeps_offsets;
            for operation in there.lacks.iter().filter(|it| **it != Operation::Delete || topic.keeps_offsets)
            {
                lacking.entry(*operation).or_default().push(&topic.saved.new_name);
            }
        }
        for (operation, topics) in lacking {
            self.obstacles.push(format!(
                "This user lacks {} on the topics {}.",
                operation.name(),
                some_of(topics)
            ));
        }
        if !target.denied_groups.is_empty() {
            self.obstacles
                .push(format!("This user lacks READ on the groups {}.", some_of(&target.denied_groups)));
        }
        if pads && !target.may_pad {
            self.obstacles.push(
                "This user lacks ALTER on the cluster (before Kafka 3.8: CLUSTER_ACTION), which --same-offsets needs."
                    .to_owned(),
            );
        }
    }

    fn choose_acls(&mut self, choice: &Choice) {
        let (backup, target) = (self.backup, self.target);
        if !target.has_authorizer {
            let mut text =
                "The target has no authorizer, so the topics are open to all its clients.".to_owned();
            if backup.acls.count() > 0 {
                text += &format!(" It cannot take the backup's {}.", count(backup.acls.count(), "ACL"));
            }
            self.notes.push(("ACLs", text));
            return;
        }
        let covers = |acl: &Acl, name: &str| acl.resource_type == ResourceType::Topic && acl.fits_name(name);
        let present = || target.acls.iter().flat_map(|acls| acls.iter()).map(|(acl, _)| acl);
        if choice.new_name.is_none() {
            let is_meant =
                |acl: &Acl| choice.topics.is_empty() || choice.topics.iter().any(|name| covers(acl, name));
            let is_there = |acl: &Acl| target.acls.as_ref().is_some_and(|acls| acls.origin(acl).is_some());
            let saved = backup.acls.iter().map(|(acl, _)| acl);
            self.last_acls = saved.filter(|acl| is_meant(acl) && !is_there(acl)).cloned().collect();
        } else if let (Some(saved), Some(now)) = (backup.topics.first(), &target.acls)
            && target.topics.iter().all(|there| there.begun.is_none())
        {
            let is_replaced = target.topic_ids.get(&saved.name).is_some_and(|id| *id != saved.id);
            let original = Original { name: &saved.name, acls_at_point: &backup.acls, is_replaced };
            // Kafka hides its allow.everyone.if.no.acl.found (ADR 80).
            let policy = Policy { allow_if_no_acl: true, ..Policy::default() };
            match original.acls_for(&saved.new_name, now, &policy) {
                Ok(acls) => self.first_acls = acls,
                Err(OpensWider(wider)) => self.obstacles.push(format!(
                    "{} would be more open than {}, because these ACLs apply to the new name: {}. Choose another name, \
                     or remove these ACLs.",
                    saved.new_name,
                    saved.name,
                    some_of(wider)
                )),
            }
        }
        let added = self.last_acls.iter().filter(|_| self.adds_acls).chain(&self.first_acls);
        let closing = Vec::from_iter(present().chain(added));
        let names = backup.topics.iter().map(|saved| &saved.new_name);
        let open = some_of(names.filter(|name| !closing.iter().any(|acl| covers(acl, name))));
        if !open.is_empty() {
            let text = format!("No known ACL covers these topics, so they may be open to all: {open}.");
            self.notes.push(("ACLs", text));
        }
    }
}
