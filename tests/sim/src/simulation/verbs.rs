//! Runs in which operators use only the planned verbs: switchover, pause, resume and drill. Without a failover, two
//! more rules must hold: rules.md#one-writable-side and rules.md#switchover-loses-nothing.

use common::metadata::fences::FenceStage;
use common::metadata::record::{CutKind, LeaderRecoveryState};
use common::metadata::{MetadataImage, MetadataRecord};
use controller::control::mirror::history::Asker;
use controller::control::mirror::lookup::every_partition_writable;
use controller::control::mirror::sides::fence;
use controller::control::mirror::topics::membership::{
    AddPermissions, TopicState, add_topics, remove_topics,
};
use controller::control::mirror::topics::pause_and_drill;
use protocol::mirror::CommandNote;
use uuid::Uuid;

use super::event::{Node, Timer};
use super::log::Batch;
use super::mutation::Mutation;
use super::profile::Profile;
use super::quorum::Reply;
use super::switchover::Command;
use super::world::{TOPIC, World, cluster_name, mirror_name, partition_id, topic_id};

/// A switchover and the way back need more events than a failover.
pub const STEPS_FACTOR: u64 = 3;
const TICK_MS: i64 = 15;
const MOST_COMMANDS: usize = 5;

/// No failure of this profile loses a committed record.
pub fn profile(any: Profile) -> Profile {
    Profile { clusters: 2, unclean_elections: false, loses_power: false, drills: false, ..any }
}

impl Mutation {
    pub fn needs_verbs(self) -> bool {
        let rules = ["#one-writable-side", "#switchover-loses-nothing", "#pauses-and-drills"];
        rules.iter().any(|rule| self.rule().contains(rule))
    }
}

fn is_drilled(image: &MetadataImage) -> bool {
    image.mirrors.values().any(|mirror| mirror.mode.drill.is_some())
}

fn is_sealed(image: &MetadataImage) -> bool {
    image.fence_stage(topic_id()) == Some(FenceStage::Permanent)
}

fn is_copied(image: &MetadataImage) -> bool {
    image.topic(TOPIC).and_then(|topic| topic.mirror.as_ref()).is_some_and(|mirror| !mirror.removed)
}

impl World {
    /// The second cluster becomes the copy before any client writes.
    pub fn set_up_verbs(&mut self) {
        self.healing = true;
        for (cluster, source) in [(0, 1), (1, 0)] {
            let (name, source_cluster_id) = (mirror_name(source).into(), cluster_name(source));
            self.decide(cluster, |_, _| Some(vec![MetadataRecord::MirrorSource { name, source_cluster_id }]));
        }
        self.add(1, 0, AddPermissions::NONE);
        let until_ms = self.now_ms + 300;
        while self.now_ms < until_ms && self.step() {}
        self.healing = false;
        self.commands = Some(Vec::new());
        self.after(TICK_MS, Timer::Verbs);
    }

    /// Each active controller has a wall clock of its own.
    pub fn controller_clock_ms(&self, cluster: usize) -> i64 {
        let skew_ms = (self.clusters[cluster].term as i64 * 1_777) % 5_000;
        self.now_ms + if self.profile.skews_clocks { skew_ms } else { 0 }
    }

    fn decide(
        &mut self,
        cluster: usize,
        decision: impl FnOnce(&MetadataImage, i64) -> Option<Vec<MetadataRecord>>,
    ) {
        let Some(active) = &self.clusters[cluster].active else { return };
        let records = decision(active.draft.image(), self.controller_clock_ms(cluster)).unwrap_or_default();
        if !records.is_empty() {
            self.run_operation(cluster, records, None, Reply::Nothing);
        }
    }

    pub fn verbs_tick(&mut self) {
        self.after(TICK_MS, Timer::Verbs);
        self.check_sides();
        for cluster in 0..2 {
            self.decide(cluster, |image, now_ms| Some(fence::lift_expired(image, now_ms)));
            self.decide(cluster, |image, now_ms| {
                let lapsed = pause_and_drill::lapsed(image, now_ms).next();
                Some(
                    lapsed
                        .map(|mirror| pause_and_drill::end_by_timer(image, now_ms, mirror))
                        .unwrap_or_default(),
                )
            });
        }
        if self.healing {
            return;
        }
        let mut commands = self.commands.replace(Vec::new()).unwrap_or_default();
        commands.retain_mut(|command| self.go_on(command));
        let copy = self.random.below(2);
        let (here, there) = (self.clusters[copy].image().clone(), self.clusters[1 - copy].image().clone());
        let may_start = is_copied(&here) && commands.len() < MOST_COMMANDS;
        let (name, asker) = (mirror_name(1 - copy), Asker::default());
        match self.random.below(1_000) {
            0..60 if may_start => commands.extend(Command::switchover(copy, &there)),
            60..110 if may_start && is_sealed(&there) => commands.extend(Command::cancel(copy, &there)),
            160..166 => {
                let duration_ms = self.random.chance(700).then(|| self.random.between(100, 1_500));
                self.decide(copy, |image, now| {
                    Some(pause_and_drill::pause(image, &asker, now, &name, duration_ms).ok()?.records)
                });
            }
            166..190 => {
                self.decide(copy, |image, now_ms| pause_and_drill::resume(image, &asker, now_ms, &name).ok())
            }
            190..194 => self.start_rehearsal(copy),
            200..300 if is_drilled(&here) => self.end_rehearsal(copy),
            300..380 if is_sealed(&there) && !is_drilled(&here) => self.reverse(copy, &here),
            _ => {}
        }
        self.commands = Some(commands);
    }

    /// Step 5.
    fn reverse(&mut self, copy: usize, at_copy: &MetadataImage) {
        if at_copy.topic(TOPIC).is_some_and(|topic| every_partition_writable(topic)) {
            self.add(1 - copy, copy, AddPermissions::NONE);
        }
    }

    /// `kagami mirror drill`.
    fn start_rehearsal(&mut self, copy: usize) {
        let note =
            CommandNote { id: Uuid::from_u128(self.number().into()), drill_ms: 1_000, ..Default::default() };
        let (asker, name, topics) =
            (Asker { note, ..Asker::default() }, mirror_name(1 - copy), topics_of(copy));
        let is_unmarked = self.is(Mutation::DrillIsNotMarked);
        self.decide(copy, |image, now_ms| {
            let removed = remove_topics(image, &name, &topics).ok()?;
            if is_unmarked {
                return Some(removed.records);
            }
            Some(
                pause_and_drill::after_removal(image, &asker, now_ms, (&name, &topics, false), removed)
                    .ok()?
                    .records,
            )
        });
    }

    fn end_rehearsal(&mut self, copy: usize) {
        let (name, topics) = (mirror_name(1 - copy), topics_of(copy));
        self.decide(copy, |image, now_ms| {
            let ends_drill = image.mirrors.get(name.as_str())?.mode.drill.as_ref()?.id;
            let asker = Asker { note: CommandNote { ends_drill, ..Default::default() }, ..Asker::default() };
            let undo = AddPermissions { undo: true, ..AddPermissions::NONE };
            let added = add_topics(image, &topics, undo);
            Some(pause_and_drill::after_addition(image, &asker, now_ms, (&topics, true), added).ok()?.records)
        });
    }

    /// When a leader starts a fetcher.
    pub fn check_not_paused(&mut self, node: Node, mirror: &str) {
        let image = self.broker(node).mirror_image.as_ref();
        if image.is_some_and(|image| image.is_paused(mirror) && is_copied(image)) {
            let rule = "rules.md#pauses-and-drills: a leader that knows of a pause starts no fetcher";
            self.violate(rule, || node.to_string());
        }
    }

    /// After each batch of metadata, and at each tick. A drill makes the copy writable on purpose.
    pub fn check_sides(&mut self) {
        if self.commands.is_none() || self.clusters.iter().any(|cluster| is_drilled(cluster.image())) {
            return;
        }
        for partition in 0..self.profile.partitions {
            let is_released =
                |image: &MetadataImage| image.topic(TOPIC).is_some_and(|it| it.is_writable(partition as i32));
            if !self.clusters.iter().all(|cluster| is_released(cluster.image())) {
                continue;
            }
            let Some(old) = self.clusters.iter().position(|cluster| is_sealed(cluster.image())) else {
                let rule = "rules.md#one-writable-side: never two writable sides after a switchover";
                return self.violate(rule, || format!("partition {partition}"));
            };
            if let Some(batch) = self.left_behind(old, partition) {
                let rule = "rules.md#switchover-loses-nothing: a switchover loses nothing acknowledged";
                return self
                    .violate(rule, || format!("only {}/{partition} has {batch:?}", cluster_name(old)));
            }
        }
    }

    /// A batch that only the old source has. Its leader's whole log counts, because of acks=1.
    fn left_behind(&self, old: usize, partition: usize) -> Option<Batch> {
        let image = self.clusters[old].image();
        let (known, fence) = (image.partition(partition_id(partition))?, image.fences.get(&topic_id())?);
        // An unclean election can bring back records that a deposed leader has never replicated.
        let is_unclean = known.registration.leader_recovery_state == LeaderRecoveryState::Recovering
            || known.mirror.cuts.iter().any(|cut| cut.kind == CutKind::Loss && cut.id.0 > fence.version.0);
        let leader = known.registration.leader.filter(|_| !is_unclean)?;
        let log = self.disk_log(Node { cluster: old, broker: (leader.0 - 1) as usize }, partition)?;
        let taken = self.truth(1 - old, partition);
        log.batches.iter().find(|batch| taken.at(batch.base) != Some(*batch)).copied()
    }

    pub fn await_lifted_fences(&mut self) {
        self.settle("a fence lifts itself", |world| {
            let mut stages =
                world.clusters.iter().filter_map(|cluster| cluster.image().fence_stage(topic_id()));
            let waiting = stages.find(|stage| matches!(stage, FenceStage::Closing | FenceStage::Closed));
            waiting.map_or(Ok(()), |stage| Err(format!("{stage:?}")))
        });
    }
}

fn topics_of(copy: usize) -> Vec<TopicState> {
    vec![TopicState { topic_id: topic_id(), name: TOPIC.to_owned(), mirror: Some(mirror_name(1 - copy)) }]
}
