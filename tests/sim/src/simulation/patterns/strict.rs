//! A strict mirror, a failover to berlin, a failback, and the return of production to paris. The requests and the
//! reports of the mirror's coordinator arrive late, twice, and in any order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::config::mirror::synchronous::{MODE, TOPICS};
use common::ids::TopicId;
use common::metadata::MetadataRecord;
use common::metadata::operations::Kind;
use common::metadata::record::ConfigResourceType;
use common::metadata::synchronous::SyncHold;
use controller::control::mirror::history::Asker;
use controller::control::mirror::operation::changes::{Addition, add};
use controller::control::mirror::synchronous::new_topics::tell_pattern_state;
use controller::control::mirror::synchronous::{alter_hold, report};
use controller::control::mirror::topics::membership::TopicState;
use controller::control::{ControlError, ControllerResult};
use kagami_mirror::operation::loss::LossKinds;
use kagami_mirror::synchronous::claim::failover_claim;
use kagami_mirror::synchronous::report::SyncReport;
use kagami_mirror::synchronous::step::{Coordinator, Next, Seen, Source};
use protocol::mirror::synchronous::{HoldAction, TopicProgress, WantedHold};
use protocol::mirror::{AlterSyncHoldRequest, AlterSyncHoldResponse};
use uuid::Uuid;

use super::sites::{BACK, MIRROR, PATTERN, PERMISSIONS, SECRET, Sites, config, fits, new_topic};
use super::{Mutation, Seed, require};
use crate::simulation::world::Violation;

const WAITS: &str =
    "rules.md#patterns-are-covered: a new topic under a strict hold acknowledges only what is copied";
const CLAIM: &str =
    "rules.md#patterns-are-covered: a claim that covers the patterns holds for each fitting topic";
const NO_ENDLESS_WAIT: &str =
    "rules.md#patterns-are-covered: production waits for no topic that the other site lacks";

/// berlin has a topic of its own with this name.
const TAKEN: &str = "t-taken";
const MOST_UNDER_WAY: usize = 3;
const MOST_ROUNDS: usize = 30;

struct Scene<'a> {
    seed: &'a mut Seed,
    sites: Sites,
    coordinator: Coordinator,
    under_way: Vec<Next>,
    /// The end of what paris has acknowledged.
    acknowledged: BTreeMap<TopicId, i64>,
    /// The fitting topics that were created while the hold had its patterns.
    promised: BTreeSet<TopicId>,
}

pub(super) fn play(seed: &mut Seed) -> Result<(), Violation> {
    let mut sites = Sites::new(seed);
    sites.berlin.commit(seed, new_topic(TAKEN, TopicId(Uuid::from_u128(2))));
    (sites.odd_names, sites.unlisted) = (vec![TAKEN], Some(SECRET));
    if seed.random.chance(400) {
        sites.paris.guard(seed, SECRET);
        sites.odd_names.push(SECRET);
    }
    sites.paris.settings.acl.policy.take_if(|_| seed.is(Mutation::HoldIgnoresPermission));
    let keys = [(MODE, "strict"), (TOPICS, PATTERN)];
    let keys = keys.map(|(key, value)| config(ConfigResourceType::Mirror, MIRROR, key, value));
    sites.berlin.commit(seed, keys.into());
    let mut scene = Scene {
        seed,
        sites,
        coordinator: Coordinator::default(),
        under_way: Vec::new(),
        acknowledged: BTreeMap::new(),
        promised: BTreeSet::new(),
    };
    for _ in 0..2 {
        if scene.seed.random.chance(600) {
            scene.calm_down()?;
            scene.require_no_endless_wait()?;
        }
        scene.live(45)?;
    }
    scene.fail_over()?;
    scene.fail_back()?;
    scene.sites.paris.start(scene.seed, Kind::Failover, 0);
    scene.sites.paris.work(scene.seed);
    scene.require_no_endless_wait()
}

impl Scene<'_> {
    fn hold(&self) -> Option<&SyncHold> {
        self.sites.paris.image.sync_hold("berlin", MIRROR).map(Arc::as_ref)
    }

    fn live(&mut self, steps: usize) -> Result<(), Violation> {
        for _ in 0..steps {
            self.seed.pass_time();
            match self.seed.random.below(100) {
                0..22 => _ = self.decide(),
                22..48 => self.deliver(),
                48..58 => self.sites.refresh(self.seed),
                58..68 => self.sites.fetch(),
                68..80 => self.sites.write(self.seed),
                80..88 => self.create(),
                88..90 => self.sites.paris.delete_one(self.seed),
                90..94 => self.sites.berlin.work(self.seed),
                94..96 => self.sites.is_linked = false,
                96..99 => self.sites.is_linked = true,
                _ => self.coordinator = Coordinator::default(),
            }
            self.check()?;
        }
        Ok(())
    }

    /// Until both clusters agree.
    fn calm_down(&mut self) -> Result<(), Violation> {
        self.sites.is_linked = true;
        self.under_way.clear();
        for _ in 0..MOST_ROUNDS {
            self.seed.pass_time();
            self.sites.refresh(self.seed);
            self.sites.berlin.work(self.seed);
            self.sites.fetch();
            if self.decide() {
                break;
            }
            self.deliver();
            self.check()?;
        }
        Ok(())
    }

    fn create(&mut self) {
        let has_patterns = self.hold().is_some_and(|hold| hold.patterns.is_some());
        let created = self.sites.create(self.seed).and_then(|id| self.sites.paris.image.topic_by_id(id));
        let promised =
            created.filter(|topic| has_patterns && fits(topic) && ![SECRET, TAKEN].contains(&&*topic.name));
        self.promised.extend(promised.map(|topic| topic.id));
    }

    fn ask(
        &self,
        action: HoldAction,
        hold: Option<WantedHold>,
    ) -> Result<ControllerResult<AlterSyncHoldResponse>, ControlError> {
        let (copy_cluster_id, mirror_name) = ("berlin".into(), MIRROR.into());
        let request =
            AlterSyncHoldRequest { action, copy_cluster_id, mirror_name, hold, ..Default::default() };
        let asker = Asker { principal: "User:mirror".to_owned(), ..Asker::default() };
        alter_hold(&self.sites.paris.image, &request, &asker, self.seed.now_ms(), &|_, _| true)
    }

    /// One turn of the coordinator. True: it has nothing to do.
    fn decide(&mut self) -> bool {
        if !self.sites.is_linked || self.under_way.len() == MOST_UNDER_WAY {
            return false;
        }
        let Sites { paris, berlin, .. } = &self.sites;
        let mut answer = self.ask(HoldAction::Look, None).expect("the copy may look").response;
        let mut settings = paris.settings.clone();
        settings.acl.policy.take_if(|_| self.seed.is(Mutation::ClaimIgnoresPermission));
        tell_pattern_state(&paris.image, &settings, &mut answer);
        let request_id = berlin.image.synchronous.requests.get(MIRROR).map_or(-1, |request| request.id);
        let leaders = berlin.topics().into_iter().map(|topic| {
            let has_all = self.acknowledged.get(&topic.id).is_none_or(|end| berlin.end(topic.id) >= *end);
            let caught_up = Vec::from_iter(has_all.then_some(0));
            (
                request_id,
                TopicProgress { topic_id: topic.id.0, close_behind: vec![0], caught_up, empty: Vec::new() },
            )
        });
        let seen = Seen {
            now_ms: self.seed.now_ms(),
            source: Source::Hold(answer.hold),
            leaders: leaders.collect(),
            source_partitions: BTreeMap::new(),
            older_commits_ended: Some(request_id),
            offsets_round_began_ms: Some(i64::MAX),
        };
        match self.coordinator.next(&berlin.image, MIRROR, &seen) {
            Next::Rest => return true,
            Next::Wait(_) | Next::AwaitOffsets => {}
            next => self.under_way.push(next),
        }
        false
    }

    fn deliver(&mut self) {
        if self.under_way.is_empty() {
            return;
        }
        let index = self.seed.random.below(self.under_way.len());
        let next = self.under_way.swap_remove(index);
        self.seed.note(|| format!("{next:?}"));
        match next {
            Next::Send(wanted) if self.sites.is_linked => {
                // The source refuses a request that names a deleted topic.
                if let Ok(accepted) = self.ask(HoldAction::Request, Some(self.forged(wanted))) {
                    self.sites.paris.commit(self.seed, accepted.records);
                }
            }
            Next::Report(told) => {
                let mut records = report(&self.sites.berlin.image, MIRROR, told, Default::default());
                if matches!(told, SyncReport::AskAgain { .. }) && self.seed.is(Mutation::DeclinesUnderClaim) {
                    records.retain(|record| !matches!(record, MetadataRecord::InSync { .. }));
                }
                self.sites.berlin.commit(self.seed, records);
            }
            _ => {}
        }
    }

    fn forged(&self, mut wanted: WantedHold) -> WantedHold {
        let paris = &self.sites.paris;
        match self.seed.mutation {
            Some(Mutation::RequestFreesNewTopics) => {
                wanted.declined.extend(self.promised.iter().map(|id| id.0))
            }
            Some(Mutation::DeclinesUnderClaim) => {
                wanted.declined.extend(paris.image.topic(TAKEN).map(|it| it.id.0))
            }
            Some(Mutation::DeclinedTopicWaits) => wanted.declined.clear(),
            Some(Mutation::DeletionIsNotTold) => wanted.deleted.clear(),
            _ => {}
        }
        wanted
    }

    /// paris still runs, and its clients go on.
    fn fail_over(&mut self) -> Result<(), Violation> {
        self.sites.berlin.start(self.seed, Kind::Failover, 0);
        self.sites.berlin.work(self.seed);
        self.live(15)?;
        if self.seed.random.chance(700) {
            self.sites.berlin.delete_one(self.seed);
        }
        self.live(15)?;
        self.calm_down()
    }

    fn fail_back(&mut self) -> Result<(), Violation> {
        let shared = self.sites.paris.topics().into_iter();
        let shared = shared.filter(|topic| self.sites.berlin.image.topic_by_id(topic.id).is_some());
        let topics = Vec::from_iter(shared.map(|topic| TopicState {
            topic_id: topic.id,
            name: topic.name.to_string(),
            mirror: Some(BACK.to_owned()),
        }));
        let mut asker = Asker::default();
        asker.note.verb = "failback".into();
        let addition =
            Addition { topics: &topics, kinds: LossKinds::default(), shown: None, skip_mirrored: true };
        let added = self.sites.paris.decide(self.seed, |deciding| add(deciding, &asker, addition));
        self.sites.paris.commit(self.seed, added.expect("paris can become the copy").records);
        self.sites.paris.work(self.seed);
        if let Some(hold) = self.hold().filter(|_| self.seed.is(Mutation::HoldEndsAtFailback)) {
            let hold = Arc::new(SyncHold { topics: BTreeMap::new(), ..hold.clone() });
            self.sites.paris.commit(self.seed, vec![MetadataRecord::SyncHold { hold }]);
        }
        self.check()?;
        self.sites.require_nothing_unseen()
    }

    /// paris acknowledges all that no hold keeps back. The claim must hold at each moment, because a failover can come.
    fn check(&mut self) -> Result<(), Violation> {
        let Sites { paris, berlin, .. } = &self.sites;
        let is_covered =
            failover_claim(&berlin.image, MIRROR, |_| true).is_some_and(|claim| claim.covers_patterns);
        for topic in paris.topics().into_iter().filter(|topic| topic.is_writable(0)) {
            let (name, copied) = (&*topic.name, berlin.end(topic.id));
            let is_held = paris.image.sync_hold_of(topic, 0).is_some();
            let acknowledged = self.acknowledged.entry(topic.id).or_default();
            *acknowledged = (*acknowledged).max(if is_held { copied } else { paris.end(topic.id) });
            require(!is_held || name != SECRET, PERMISSIONS, name)?;
            if *acknowledged > copied {
                require(!self.promised.contains(&topic.id), WAITS, name)?;
                require(!(is_covered && fits(topic)), CLAIM, name)?;
            }
        }
        Ok(())
    }

    fn require_no_endless_wait(&self) -> Result<(), Violation> {
        let Sites { paris, berlin, .. } = &self.sites;
        let mut held =
            paris.topics().into_iter().filter(|topic| paris.image.sync_hold_of(topic, 0).is_some());
        held.try_for_each(|topic| {
            let is_copied = berlin.image.topic_by_id(topic.id).is_some_and(|there| there.is_copy_in(MIRROR));
            require(is_copied, NO_ENDLESS_WAIT, &topic.name)
        })
    }
}
