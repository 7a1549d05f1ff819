//! A switchover of the whole mirror. A proposal reaches its controller some time after its driver has decided. In a
//! rough seed the link fails, drivers restart, an operator cancels, and the longest pause is short.

use std::collections::BTreeSet;

use common::ids::*;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, State, Step};
use controller::control::mirror::operation::{cancel, take_step};
use kagami_mirror::operation::switchover::{
    Answers, Ends, Half, Memory, Next, Question, Side, partition_end, view,
};
use protocol::mirror::DescribeDrainResponse;
use protocol::mirror::alter_fence::FenceAction;
use protocol::mirror::describe_drain::{PartitionEnd, SwitchoverQuestion};
use protocol::mirror::operations::StepProposal;

use super::sites::{FIRST, OPERATION, PERMISSIONS, SECRET, Site, Sites, fits};
use super::{Mutation, Seed, require};
use crate::simulation::world::Violation;

const ONE_SIDE: &str = "rules.md#one-writable-side: no topic takes writes at both sites";
const NOTHING_LOST: &str = "rules.md#switchover-loses-nothing: a topic that has moved has all its records";
const WAITS: &str = "rules.md#patterns-are-covered: a fitting topic behind the fence takes no writes";
const MOVES: &str =
    "rules.md#patterns-are-covered: with time enough, each fitting topic from before the seal moves";
const IS_NAMED: &str = "rules.md#patterns-are-covered: a switchover names each fitting topic that stays";
const ENDS: &str = "rules.md#patterns-are-covered: both halves end, and with the same result";

/// The operator has no permission on this name at berlin.
const GUARDED: &str = "t-guarded";
const STEPS_WITH_FAULTS: usize = 300;
const MOST_STEPS: usize = 10_000;
const AN_HOUR_MS: i64 = 3_600_000;

#[derive(Default)]
struct Driver {
    memory: Memory,
    proposal: Option<Box<StepProposal>>,
}

struct Scene<'a> {
    seed: &'a mut Seed,
    sites: Sites,
    /// By `Side`.
    drivers: [Driver; 2],
    is_rough: bool,
    born_after_seal: BTreeSet<TopicId>,
}

pub(super) fn play(seed: &mut Seed) -> Result<(), Violation> {
    let mut sites = Sites::new(seed);
    if seed.random.chance(300) {
        sites.create(seed);
    }
    sites.paris.guard(seed, SECRET);
    sites.berlin.guard(seed, GUARDED);
    sites.odd_names = vec![SECRET, GUARDED];
    sites.paris.settings.acl.policy.take_if(|_| seed.is(Mutation::FenceIgnoresPermission));
    sites.berlin.settings.acl.policy.take_if(|_| seed.is(Mutation::TakeOverIgnoresPermission));
    let is_rough = seed.random.chance(400);
    let pause_ms = if is_rough { seed.random.between(2_000, 20_000) } else { AN_HOUR_MS };
    sites.berlin.start(seed, Kind::SwitchoverCopy, pause_ms);
    sites.paris.start(seed, Kind::SwitchoverSource, pause_ms);
    let mut scene =
        Scene { seed, sites, drivers: Default::default(), is_rough, born_after_seal: BTreeSet::new() };
    for step in 0..MOST_STEPS {
        if !half(&scene.sites.paris).is_running() && !half(&scene.sites.berlin).is_running() {
            break;
        }
        scene.act(step < STEPS_WITH_FAULTS)?;
        scene.check()?;
    }
    scene.check_end()
}

fn half(site: &Site) -> &MirrorOperation {
    site.image.operations.get(OPERATION).expect("the controller keeps the operation")
}

fn site_of(sites: &mut Sites, side: Side) -> &mut Site {
    match side {
        Side::Source => &mut sites.paris,
        Side::Copy => &mut sites.berlin,
    }
}

fn may_stop(topic: &TopicImage) -> bool {
    fits(topic) && *topic.name != *SECRET
}

fn ends(site: &Site, topics: &[OperationTopic]) -> Ends {
    let partitions = topics.iter().filter_map(|topic| {
        let id = TopicIdPartition::new(TopicId(topic.topic_id), 0);
        let end = site.end(id.topic_id);
        let log = PartitionEnd {
            leader_epoch: site.image.partition(id)?.registration.leader_epoch.0,
            log_end_offset: end,
            high_watermark: end,
            last_stable_offset: end,
            ..Default::default()
        };
        partition_end(&site.image, id, log)
    });
    Ends::from_iter([DescribeDrainResponse { partitions: partitions.collect(), ..Default::default() }])
}

impl Scene<'_> {
    fn is_fenced(&self) -> bool {
        self.sites.paris.image.fences.contains_key(&FIRST)
    }

    fn act(&mut self, has_faults: bool) -> Result<(), Violation> {
        self.seed.pass_time();
        let side = if self.seed.random.chance(500) { Side::Source } else { Side::Copy };
        let has_faults = has_faults && self.is_rough;
        self.sites.is_linked |= !has_faults;
        match self.seed.random.below(1_000) {
            0..300 => self.decide(side),
            300..600 => return self.deliver(side),
            600..700 => site_of(&mut self.sites, side).work(self.seed),
            700..770 => self.sites.refresh(self.seed),
            770..850 => self.sites.fetch(),
            850..900 => self.sites.write(self.seed),
            900..912 => self.create(),
            // A deletion before the fence makes the checks fail.
            912..922 if self.is_rough || self.is_fenced() => self.sites.paris.delete_one(self.seed),
            922..932 if has_faults => self.sites.is_linked = false,
            932..980 => self.sites.is_linked = true,
            980..998 if has_faults => self.drivers[side as usize].memory = Memory::default(),
            998.. if has_faults => self.cancel(side),
            _ => {}
        }
        Ok(())
    }

    fn create(&mut self) {
        let is_sealed =
            !matches!(half(&self.sites.paris).progress.step, Step::Checking | Step::Ready | Step::Fenced);
        let created = self.sites.create(self.seed);
        self.born_after_seal.extend(created.filter(|_| is_sealed));
    }

    fn cancel(&mut self, side: Side) {
        self.seed.note(|| format!("an operator cancels at {side:?}"));
        let site = site_of(&mut self.sites, side);
        let operation = half(site).clone();
        if let Ok(cancelled) = site.decide(self.seed, |deciding| cancel(deciding, operation)) {
            site.commit(self.seed, cancelled.records);
        }
    }

    fn decide(&mut self, side: Side) {
        let (seed, Sites { paris, berlin, is_linked, .. }) = (&*self.seed, &self.sites);
        let (here, there) = if side == Side::Source { (paris, berlin) } else { (berlin, paris) };
        let (operation, driver) = (half(here), &mut self.drivers[side as usize]);
        if !operation.is_running() || driver.proposal.is_some() {
            return;
        }
        let mut own = Half::of(operation, &here.image);
        own.image.take_if(|_| side == Side::Copy && seed.is(Mutation::CopyKeepsFirstList));
        let mut answers = Answers::default();
        driver.proposal = loop {
            match own.next(&answers, &mut driver.memory, seed.now_ms()) {
                Next::Propose(proposal) => break Some(proposal),
                Next::Wait(_) => break None,
                Next::Ask(Question::Peer) if !*is_linked => {
                    answers.peer = Some(Err("the link is down".to_owned()))
                }
                Next::Ask(Question::Peer) => {
                    let topics = operation.topics.clone();
                    let asked = SwitchoverQuestion { id: OPERATION, kind: half(there).kind, topics };
                    let mut told = view(&there.image, &asked, |_| true);
                    if operation.progress.step == Step::Fenced
                        && seed.is(Mutation::SealTakesUnconfirmedTopics)
                    {
                        told.moved = asked.topics.iter().map(|topic| topic.topic_id).collect();
                    }
                    answers.peer = Some(Ok(told));
                }
                Next::Ask(Question::Ends(Side::Source)) => {
                    answers.source_ends = Some(ends(paris, &operation.topics))
                }
                Next::Ask(Question::Ends(Side::Copy)) => {
                    answers.copy_ends = Some(ends(berlin, &operation.topics))
                }
                Next::Ask(Question::Rounds { .. }) => answers.rounds = Some(Ok(())),
                Next::Ask(Question::Verdict) => answers.verdict = Some(Vec::new()),
                Next::Ask(Question::WayBack) => answers.way_back = Some(Ok(Vec::new())),
            }
        };
    }

    fn deliver(&mut self, side: Side) -> Result<(), Violation> {
        let Some(proposal) = self.drivers[side as usize].proposal.take() else { return Ok(()) };
        let site = site_of(&mut self.sites, side);
        let (real, step) = (site.image.clone(), proposal.progress.step);
        let action = proposal.fence.as_ref().map(|request| request.action);
        if action == Some(FenceAction::Set) && self.seed.is(Mutation::FenceKeepsFirstList) {
            let own = BTreeSet::from_iter(half(site).topics.iter().map(|topic| TopicId(topic.topic_id)));
            for (name, _) in real.topics.by_name.iter().filter(|(_, id)| !own.contains(*id)) {
                site.image.topics.by_name.remove(name);
            }
        }
        let taken = site.decide(self.seed, |deciding| take_step(deciding, site.mirror, *proposal));
        site.image = real;
        self.seed.note(|| {
            format!("{side:?} proposes {step:?} with {action:?}: {:?}", taken.as_ref().map(Vec::len))
        });
        let Ok(records) = taken else { return Ok(()) };
        site.commit(self.seed, records);
        if half(site).progress.step == Step::Preparing {
            require_named(site)?;
        }
        // The moments between two steps are too short for chance alone.
        if self.seed.random.chance(200) {
            self.create();
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Violation> {
        let Sites { paris, berlin, .. } = &self.sites;
        let source = half(paris);
        for topic in paris.topics() {
            let (id, name) = (topic.id, &*topic.name);
            require(name != SECRET || paris.takes_writes(id), PERMISSIONS, name)?;
            if berlin.takes_writes(id) {
                require(name != GUARDED, PERMISSIONS, name)?;
                require(!paris.takes_writes(id), ONE_SIDE, name)?;
                require(berlin.end(id) == paris.end(id), NOTHING_LOST, name)?;
            }
            // The seal frees the older topics that stay.
            let waits = source.progress.step == Step::Fenced || self.born_after_seal.contains(&id);
            if waits && may_stop(topic) && source.is_running() && self.is_fenced() {
                require(!paris.takes_writes(id), WAITS, name)?;
            }
        }
        Ok(())
    }

    fn check_end(&mut self) -> Result<(), Violation> {
        self.sites.is_linked = true;
        self.sites.refresh(self.seed);
        let Sites { paris, berlin, .. } = &self.sites;
        let states = [paris, berlin].map(|site| half(site).progress.state);
        let have_failed =
            self.is_rough && !states.contains(&State::Done) && !states.contains(&State::Running);
        require(states == [State::Done; 2] || have_failed, ENDS, &format!("{states:?}"))?;
        for topic in paris.topics().into_iter().filter(|_| !self.is_rough) {
            let is_due =
                may_stop(topic) && *topic.name != *GUARDED && !self.born_after_seal.contains(&topic.id);
            require(!is_due || berlin.takes_writes(topic.id), MOVES, &topic.name)?;
        }
        self.sites.require_nothing_unseen()
    }
}

/// When the moved topics have become copies at the source.
fn require_named(source: &Site) -> Result<(), Violation> {
    let reasons = half(source).progress.plan.iter().flat_map(|plan| &plan.reasons);
    let named = BTreeSet::from_iter(reasons.filter_map(|one| one.reason.topic.as_deref()));
    let mut staying = source.topics().into_iter().filter(|topic| fits(topic) && topic.is_writable(0));
    staying.try_for_each(|topic| require(named.contains(&*topic.name), IS_NAMED, &topic.name))
}
