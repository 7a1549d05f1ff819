//! PURE: what a restore will do at the target, and what stands in its way.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use common::config::tiering::REMOTE_STORAGE_ENABLE;
use common::metadata::image::ConfigMap;
use common::security::acl::wire::allows;
use common::security::acl::{Acls, Operation};
use common::words::{count, flag, rfc3339, some_of};
use protocol::ApiKey;
use uuid::Uuid;

use super::account::{Kind, partition_name};
use super::backup::{Backup, Choice, SavedPartition, SavedTopic};
use super::closing::{AclMode, AclPlan};
use super::configs::{self, MIN_ISR};
use super::offsets;
use super::overdue::Overdue;
use super::progress::{Stage, TopicState};
use super::room::{self, LogDirectory};

/// Of a restore with the comparison, while the bucket and Kafka are each 50 ms away (docs/reference/benchmarks.md).
pub const BYTES_A_SECOND: f64 = 50e6;
pub const SECONDS_OF_A_PARTITION: f64 = 0.015;

/// The groups that have members, each with the topics that they subscribe to. `None`: Kafka does not show them.
pub type BusyGroups = BTreeMap<String, Option<BTreeSet<String>>>;

#[derive(Default)]
pub struct Target {
    pub name: String,
    /// They name the target in a command.
    pub flags: String,
    pub began_empty: bool,
    /// An earlier run has begun this restore.
    pub is_begun: bool,
    /// It is the cluster that was backed up.
    pub is_source: bool,
    pub has_strimzi: bool,
    pub unserved: Vec<ApiKey>,
    /// Of this user, unless the target has rules that map names. `None`: an issuer of tokens chooses it.
    pub principal: Option<String>,
    pub acl_mode: AclMode,
    /// `None`: not known.
    pub directories: Option<Vec<LogDirectory>>,
    pub is_too_old: bool,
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

impl Target {
    pub fn serves(&self, key: ApiKey) -> bool {
        !self.unserved.contains(&key)
    }

    /// On the cluster.
    pub fn may(&self, operation: Operation) -> bool {
        allows(self.cluster_operations, operation) != Some(false)
    }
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
    /// What Kafka has agreed to for the time of the restore.
    pub borrowed: ConfigMap,
    /// Why Kafka would not take it.
    pub refusal: Option<String>,
    /// Kafka refuses a config of the source, and would compact the topic sooner.
    pub compacts_sooner: Option<String>,
    /// Its `cleanup.policy` cannot change, or probably cannot.
    pub has_fixed_policy: bool,
    /// An earlier run of this restore has begun with this very topic.
    pub begun: Option<TopicState>,
}

impl TargetTopic {
    /// Kafka's tiered storage lets the topic outgrow the disks, but only with a local retention of its own.
    pub fn frees_its_disks(&self) -> bool {
        let is_limited = |key| configs::number(&self.configs, key).is_some_and(|limit| limit >= 0);
        self.is_tiered() && (is_limited("local.retention.ms") || is_limited("local.retention.bytes"))
    }

    pub fn is_tiered(&self) -> bool {
        self.configs.get(REMOTE_STORAGE_ENABLE).is_some_and(|it| it == "true")
    }
}

pub struct PlannedTopic<'a> {
    pub saved: &'a SavedTopic,
    pub there: &'a TargetTopic,
    pub state: TopicState,
    /// For the end, apart from a raised retention.
    pub configs: ConfigMap,
    /// At the time of the plan.
    pub overdue: Overdue,
}

pub struct Plan<'a> {
    pub backup: &'a Backup,
    pub target: &'a Target,
    pub topics: Vec<PlannedTopic<'a>>,
    /// The bytes that the brokers still have to store, with all replicas.
    pub needed_bytes: u64,
    /// An estimate for the whole restore.
    pub seconds: f64,
    /// If these topics shift, the others can keep their offsets.
    pub must_shift: Vec<String>,
    /// The id and the time of the point to advise, because losses stand in the way.
    pub better_point: Option<(i64, i64)>,
    pub acls: AclPlan,
    /// Otherwise the command only prints how to add them.
    pub adds_quotas: bool,
    pub notes: Vec<(&'static str, String)>,
    /// As in `Backup`.
    pub limits: Vec<(&'static str, String)>,
    /// What the point should hold, and the restore cannot bring.
    pub losses: Vec<String>,
    pub obstacles: Vec<String>,
}

/// Each cause once, with the names that share it.
pub fn by_cause<C: Ord, N: Display>(
    entries: impl Iterator<Item = (C, N)>,
) -> impl Iterator<Item = (C, String)> {
    let mut names = BTreeMap::<C, Vec<N>>::new();
    entries.for_each(|(cause, name)| names.entry(cause).or_default().push(name));
    names.into_iter().map(|(cause, names)| (cause, some_of(names)))
}

/// A name to suggest for `--as`. It is short enough for Kafka.
fn free_name(saved: &SavedTopic, target: &Target) -> String {
    let usual = format!("{:.230}-restored", saved.name.trim_end_matches("-restored"));
    let mut names = (1..u32::MAX).map(|it| if it == 1 { usual.clone() } else { format!("{usual}-{it}") });
    names.find(|name| *name != saved.new_name && !target.topic_ids.contains_key(name)).unwrap_or_default()
}

impl<'a> Plan<'a> {
    pub fn of(backup: &'a Backup, target: &'a Target, choice: &Choice, accepts_loss: bool) -> Plan<'a> {
        let serves_quotas =
            target.serves(ApiKey::AlterClientQuotas) && target.serves(ApiKey::DescribeClientQuotas);
        let mut plan = Plan {
            backup,
            target,
            topics: Vec::new(),
            needed_bytes: 0,
            seconds: 0.0,
            must_shift: Vec::new(),
            better_point: None,
            acls: AclPlan::of(backup, target, choice),
            adds_quotas: target.began_empty && target.may(Operation::AlterConfigs) && serves_quotas,
            notes: backup.notes.clone(),
            limits: backup.limits.clone(),
            losses: Vec::new(),
            obstacles: Vec::new(),
        };
        for (saved, there) in backup.topics.iter().zip(&target.topics) {
            let topic = plan.fit(saved, there);
            plan.topics.push(topic);
        }
        plan.check_losses(accepts_loss);
        plan.check_topics(choice);
        plan.check_permissions();
        plan.check_times(choice);
        plan.obstacles.extend(plan.acls.obstacles.clone());
        plan.check_room();
        let (obstacles, must_shift) = offsets::obstacles(&plan.topics, target, choice);
        plan.obstacles.extend(obstacles);
        Plan { must_shift, ..plan }
    }

    /// Empty topics would stand in the way of the corrected command.
    fn check_times(&mut self, choice: &Choice) {
        let logs = || self.backup.topics.iter().flat_map(|saved| &saved.partitions);
        let is_empty = |log: &SavedPartition| log.start() >= log.point_end;
        let is_late =
            choice.since_ms > Some(self.backup.time_ms) && logs().filter(|log| !log.is_chain).all(is_empty);
        let has_times = choice.since_ms.or(choice.before_ms).is_some() && !self.topics.is_empty();
        if has_times && !self.target.is_begun && (is_late || logs().all(is_empty)) {
            let flags = [choice.since_ms.map(|_| "--since"), choice.before_ms.map(|_| "--before")];
            let flags = Vec::from_iter(flags.into_iter().flatten()).join(" and ");
            let time = rfc3339(self.backup.time_ms);
            self.obstacles
                .push(format!("The point of {time} has no record within {flags}. Choose another time."));
        }
    }

    fn fit(&mut self, saved: &'a SavedTopic, there: &'a TargetTopic) -> PlannedTopic<'a> {
        let mut wanted = saved.configs.clone();
        // Kafka 3 takes no write with acks=all if a topic has fewer replicas than it needs in sync.
        let needed = configs::number(&wanted, MIN_ISR).or(configs::number(&there.configs, MIN_ISR));
        if there.replicas > 0 && needed > Some(i64::from(there.replicas)) {
            wanted.insert(MIN_ISR.to_owned(), there.replicas.to_string());
        }
        let overdue = Overdue::of(saved, &Vec::from_iter(saved.partitions.iter().map(|log| log.ages)));
        let only_pads = there.has_fixed_policy && saved.needs_other_policy();
        let state = there.begun.clone().unwrap_or_else(|| TopicState { only_pads, ..TopicState::new(saved) });
        if state.stage == Stage::Copying {
            self.seconds += saved.size_bytes() as f64 / BYTES_A_SECOND
                + saved.partitions.len() as f64 * SECONDS_OF_A_PARTITION
                + offsets::seconds(saved, state.only_pads);
        }
        PlannedTopic { saved, there, state, configs: wanted, overdue }
    }

    fn check_losses(&mut self, accepts_loss: bool) {
        let mut names = BTreeMap::<(Kind, String), Vec<String>>::new();
        for topic in &self.topics {
            if let Some(cause) = &topic.there.compacts_sooner {
                names.entry((Kind::Configs, cause.clone())).or_default().push(topic.saved.new_name.clone());
            }
            for (partition, lost) in &topic.state.lost {
                names
                    .entry((Kind::Records, topic.saved.loss(lost)))
                    .or_default()
                    .push(partition_name(&topic.saved.new_name, *partition));
            }
        }
        for loss in &self.backup.losses {
            names.entry((loss.kind, loss.cause.clone())).or_default().push(loss.name.clone());
        }
        let is_accepted = accepts_loss
            || (self.backup.are_losses_accepted && names.keys().all(|(kind, _)| *kind == Kind::Records));
        self.losses = names
            .into_iter()
            .map(|((kind, cause), names)| kind.line(&some_of(names), &cause) + ".")
            .collect();
        let has_begun = self.topics.iter().any(|topic| topic.there.begun.is_some());
        self.better_point = self.backup.better_point.filter(|_| !has_begun && !self.losses.is_empty());
        self.notes.extend(self.losses.iter().map(|line| ("Missing", line.clone())));
        if self.topics.is_empty() && self.backup.skipped.is_empty() {
            self.obstacles.push("No topic of the point is left to restore.".to_owned());
        } else if !self.losses.is_empty() && !is_accepted {
            self.obstacles.push(format!(
                "The restore cannot bring what the plan lists as missing. To restore the rest of point {}, add --accept-loss.",
                self.backup.point
            ));
        } else {
            self.better_point = None;
        }
    }

    fn check_room(&mut self) {
        let mut partitions = Vec::new();
        for PlannedTopic { saved, there, .. } in
            self.topics.iter().filter(|topic| topic.there.begun.is_none())
        {
            let replicas = there.replicas.max(1).unsigned_abs();
            for size_bytes in saved.partitions.iter().map(|log| saved.written_bytes(log)) {
                self.needed_bytes =
                    self.needed_bytes.saturating_add(size_bytes.saturating_mul(replicas.into()));
                partitions.extend((!there.frees_its_disks()).then_some((size_bytes, usize::from(replicas))));
            }
        }
        if let Some(why) = self.target.directories.as_ref().and_then(|all| room::shortage(all, &partitions)) {
            self.obstacles.push(format!(
                "The topics do not fit on the target's disks: {why}. Add disks, or restore less with --since, --exclude or --topic."
            ));
        }
    }

    fn check_topics(&mut self, choice: &Choice) {
        let (target, mut used) = (self.target, Vec::new());
        for PlannedTopic { saved, there, .. } in
            self.topics.iter().filter(|topic| topic.there.begun.is_none())
        {
            let name = &saved.new_name;
            if there.has_had_records {
                used.push(*saved);
            } else if there.id.is_some() && there.partitions != saved.partitions.len() {
                self.obstacles.push(format!(
                    "{name} has {} at the target, and {} in the backup. Delete it there, or use --as.",
                    count(there.partitions, "partition"),
                    saved.partitions.len()
                ));
            }
        }
        let new = self.topics.iter().filter(|topic| topic.there.begun.is_none());
        let refusals = by_cause(new.filter_map(|it| Some((it.there.refusal.clone()?, &it.saved.new_name))));
        self.obstacles.extend(refusals.map(|(cause, names)| format!("{names}: {cause}")));
        let subscribed = self.subscribers(&target.busy_groups);
        self.obstacles.extend(subscribed);
        if let Some(first) = used.first() {
            let flags = Vec::from_iter(used.iter().map(|saved| flag("--exclude", &saved.name))).join(" ");
            let leaving_out = choice.topics.is_empty().then(|| format!(" To leave them out, add {flags}"));
            self.obstacles.push(format!(
                "These topics have or had records at the target: {}. If they are left from a rehearsal, delete them there. \
                 Otherwise restore each under a new name, as in {} {}.{}",
                some_of(used.iter().map(|saved| &saved.new_name)),
                flag("--topic", &first.name),
                flag("--as", &free_name(first, target)),
                leaving_out.unwrap_or_default()
            ));
        }
        if target.is_too_old {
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
        let (target, mut lacking) = (self.target, BTreeMap::<Operation, Vec<&str>>::new());
        for (topic, there) in self.topics.iter().zip(&target.topics) {
            if there.begun.as_ref().is_some_and(|begun| begun.stage == Stage::Configured) {
                continue;
            }
            // Only fillers need DELETE.
            for operation in there.lacks.iter().filter(|it| **it != Operation::Delete) {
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
    }
}
