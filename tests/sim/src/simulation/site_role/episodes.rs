//! What operators do and what happens to sites. `old` is production when an episode begins, and `new` is its standby.

use std::sync::Arc;

use common::metadata::operations::{Kind, Step};
use common::metadata::roles::{Role, RoleChange};
use common::metadata::{MetadataImage, MetadataRecord};
use controller::control::mirror::topics::membership::TopicState;
use kagami_mirror::sides::role::{asking, change};
use kagami_tests::client::text;
use protocol::mirror::AlterSiteRoleRequest;
use protocol::mirror::alter_fence::FenceAction;
use protocol::mirror::roles::RoleAction;
use uuid::Uuid;

use super::network::Link;
use super::oracle::{AT_LEAST_ONE, AT_MOST_ONE, NEEDS_NO_SOURCE, STATUS_IS_TRUE};
use super::site::{MIRROR, NAMES, Site, asker, creation, topic};
use super::{Checked, Mutation, World};

const EPISODES: usize = 8;
/// The first topics are never deleted.
const LASTING_TOPICS: usize = 2;

impl World {
    pub(super) fn play(&mut self) -> Checked {
        let reverse = if self.random.chance(500) { MIRROR } else { "back" };
        self.note(|| {
            format!("berlin copies paris in mirror '{MIRROR}', and the reverse mirror is '{reverse}'")
        });
        self.sites = vec![Site::new(0, reverse, 1), Site::new(1, MIRROR, 0)];
        for _ in 0..LASTING_TOPICS {
            self.create_topic()?;
        }
        self.create_mirror(1)?;
        self.refresh(1)?;
        self.come_to_rest()?;
        for _ in 0..EPISODES {
            let (old, new) = (self.production, self.standby());
            self.set_link(Link::Lossy);
            self.change_topics()?;
            match self.random.below(12) {
                0..3 => self.rehearsal(old, new),
                3..6 => self.disaster(old, new),
                6..9 => self.switchover(old, new),
                9 => self.overruling(old, new),
                10 => self.drill(new),
                _ => self.power_failure(),
            }?;
            self.come_to_rest()?;
        }
        let (old, new) = (self.production, self.standby());
        let at_rest = self.sites.clone();
        match self.random.below(3) {
            0 => self.two_copies(old, new),
            1 => self.standby_goes_back(new),
            _ => self.fenced_failover(old, new),
        }?;
        self.rebuild_beside(at_rest)
    }

    fn come_to_rest(&mut self) -> Checked {
        let (production, standby) = (self.production, self.standby());
        self.settle(|world| {
            world.require_only(production)?;
            world.require(
                world.named_by(standby).is_empty(),
                STATUS_IS_TRUE,
                "the status of the standby fails",
            )
        })?;
        (self.is_exclusive, self.stays_open) = (true, Some(production));
        // Topics without a copy, or in the other direction, belong to the simulation of patterns from here on.
        let (writable, copies) = (self.sites[production].writable(), self.sites[standby].copies());
        for site in [production, standby] {
            let topics = self.sites[site].topics().into_iter();
            let strays = topics.filter(|topic| !(writable.contains(topic) && copies.contains(topic)));
            let records = strays.map(|topic| MetadataRecord::RemoveTopic { topic_id: topic.topic_id });
            self.act(site, "deletes the topics that are not mirrored", Ok(records.collect()))?;
            let site = &mut self.sites[site];
            site.backups.push(site.image.clone());
        }
        Ok(())
    }

    /// The failover is undone, whether or not the source has heard of it.
    fn rehearsal(&mut self, old: usize, new: usize) -> Checked {
        self.note(|| "a rehearsal".to_owned());
        let link = [Link::Up, Link::Lossy, Link::Slow, Link::Cut][self.random.below(4)];
        self.set_link(link);
        self.fail_over(new)?;
        self.some_rounds()?;
        (self.is_exclusive, self.stays_open) = (false, None);
        self.release_failover(new)?;
        self.some_rounds()?;
        if link == Link::Up {
            self.settle_after_failover(old, new)?;
        }
        self.undo(old, new)
    }

    fn disaster(&mut self, old: usize, new: usize) -> Checked {
        self.note(|| "a failover and its failback".to_owned());
        self.set_link(Link::Cut);
        (self.is_exclusive, self.stays_open) = (false, None);
        self.fail_over(new)?;
        if self.random.chance(500) {
            self.release_failover(new)?;
        }
        let fate = self.random.below(4);
        match fate {
            0 => self.note(|| format!("{} was only cut off", NAMES[old])),
            1 => self.start(old, "starts with its disks")?,
            2 => self.restore_any(old)?,
            _ => self.format(old)?,
        }
        // A site that was down stays closed if it hears of the failover during its wait.
        self.is_exclusive = fate != 0 && self.random.chance(700);
        if !self.is_exclusive {
            self.end_waits()?;
        }
        self.set_link(Link::Lossy);
        self.some_rounds()?;
        self.release_failover(new)?;
        self.some_rounds()?;
        self.settle_after_failover(old, new)?;
        (self.production, self.is_exclusive, self.stays_open) = (new, true, Some(new));
        self.create_mirror(old)?;
        let (mut topics, copies) = (self.sites[new].writable(), self.sites[old].copies());
        topics.retain(|topic| !copies.contains(topic));
        self.add(old, "failback", &topics)?;
        self.refresh(old)
    }

    fn switchover(&mut self, old: usize, new: usize) -> Checked {
        let is_whole = self.random.chance(800);
        self.note(|| format!("a switchover of {}", if is_whole { "the whole mirror" } else { "one topic" }));
        let (lagging, extra) = (self.sites[old].image.clone(), self.create_topic()?);
        self.refresh(new)?;
        let topics = if is_whole { self.sites[new].copies() } else { vec![extra] };
        let (id, mirror) = (self.new_id(), self.sites[new].mirror);
        let fence = |world: &World, site: usize, verb: &str, action: FenceAction, ticket: i64| {
            world.sites[site].fence(&asker(verb, id), action, (mirror, &topics, ticket))
        };

        let mut at_copy = self.sites[new].half(id, Kind::SwitchoverCopy, &topics, is_whole);
        let mut at_source = self.sites[old].half(id, Kind::SwitchoverSource, &topics, is_whole);
        let agreed = match self.mutation {
            Some(Mutation::PartMovesRoles) => RoleChange::Moves,
            _ => change::of_switchover(&self.sites[new].image, &at_copy),
        };
        (at_source.progress.step, at_source.progress.role_change) = (Step::Sealed, agreed);
        if !self.is(Mutation::HalvesDoNotAgree) {
            at_copy.progress.role_change = agreed;
        }
        self.act(
            new,
            "begins its half",
            Ok(vec![MetadataRecord::MirrorOperation { operation: Arc::new(at_copy) }]),
        )?;
        self.create_mirror(old)?;
        self.act(old, "sets the fence", fence(self, old, "switchover", FenceAction::Set, -1))?;
        self.act(old, "closes the fence", fence(self, old, "switchover", FenceAction::Close, -1))?;
        if self.random.chance(400) {
            self.create_topic()?;
            self.refresh(new)?;
        }
        self.act(new, "makes a ticket", fence(self, new, "switchover", FenceAction::Expect, -1))?;
        let ticket = self.sites[new].fence_version(&topics);
        self.some_rounds()?;

        if self.random.chance(400) {
            self.set_link(Link::Cut);
        }
        self.stays_open.take_if(|_| is_whole);
        let sealed = fence(self, old, "switchover", FenceAction::Seal, ticket).map(|mut records| {
            records.push(MetadataRecord::MirrorOperation { operation: Arc::new(at_source) });
            records
        });
        self.act(old, "seals the fence", sealed)?;
        self.some_rounds()?;

        let end = self.random.below(10);
        if end < 3 {
            self.act(new, "withdraws its ticket", fence(self, new, "switchover", FenceAction::Withdraw, -1))?;
            self.stays_open = Some(old);
            self.act(old, "lifts the fence", fence(self, old, "switchover", FenceAction::Lift, ticket))?;
            return if self.link == Link::Cut { self.disaster(old, new) } else { self.some_rounds() };
        }
        let is_forced = is_whole && end < 5;
        if is_forced {
            self.set_link(Link::Cut);
            (self.is_exclusive, self.stays_open) = (false, Some(old));
            self.act(
                old,
                "lifts the fence by force",
                fence(self, old, "unfence", FenceAction::Lift, ticket),
            )?;
        }
        self.act(new, "takes over", fence(self, new, "switchover", FenceAction::TakeOver, ticket))?;
        self.some_rounds()?;
        self.release(new)?;
        if is_forced {
            self.settle(World::require_claims_are_named)?;
            return self.undo(old, new);
        }
        if is_whole {
            (self.production, self.stays_open) = (new, Some(new));
        }
        self.some_rounds()?;
        self.add(old, "switchover", &topics)?;
        if is_whole && self.random.chance(400) { self.recovery(old, lagging) } else { Ok(()) }
    }

    /// The controller that is left has seen nothing of the switchover, and no notice comes to help.
    fn recovery(&mut self, site: usize, lagging: MetadataImage) -> Checked {
        self.set_link(Link::Cut);
        let has_broker = !self.is(Mutation::RecoveryForgetsRoles);
        self.sites[site].go_on_from(lagging, has_broker);
        self.start(site, "recovers its quorum from a controller that has lagged")?;
        self.end_waits()
    }

    /// `unfence --force` at a superseded site.
    fn overruling(&mut self, old: usize, new: usize) -> Checked {
        self.note(|| "an overruling".to_owned());
        let before = self.sites[new].image.clone();
        (self.is_exclusive, self.stays_open) = (false, None);
        self.fail_over(new)?;
        self.release_failover(new)?;
        self.some_rounds()?;
        self.settle_after_failover(old, new)?;
        let mut request = AlterSiteRoleRequest {
            action: RoleAction::Overrule,
            mirror_name: text(MIRROR),
            ..Default::default()
        };
        let is_claimed = self.random.chance(500);
        self.set_link(Link::Lossy);
        if is_claimed {
            let tried = self.judge(old, &request, !self.is(Mutation::OverrulingIgnoresClaim));
            self.require(tried.is_err(), AT_MOST_ONE, "a second listener would open without consent")?;
            request.despite_failover = true;
        } else {
            self.sites[new].go_on_from(before, false);
            self.start(new, "is restored from before its failover")?;
            self.some_rounds()?;
            self.require(!self.named_by(old).is_empty(), STATUS_IS_TRUE, "the notice stands unseen")?;
        }
        self.stays_open = Some(old);
        self.act(
            old,
            "overrules the notice",
            self.judge(old, &request, is_claimed).map(|judged| judged.records),
        )?;
        self.some_rounds()?;
        if !is_claimed {
            return Ok(());
        }
        self.settle(World::require_claims_are_named)?;
        self.undo(old, new)
    }

    fn drill(&mut self, site: usize) -> Checked {
        self.note(|| "a drill".to_owned());
        let (mut asker, topics) = (asker("drill", self.new_id()), self.sites[site].copies());
        asker.note.drill_ms = if self.is(Mutation::DrillChangesRole) { 0 } else { 60_000 };
        self.act(site, "begins a drill", self.sites[site].removal(&asker, &topics))?;
        self.release(site)?;
        self.some_rounds()?;
        self.act(site, "ends the drill", self.sites[site].addition("undo", &topics))
    }

    fn power_failure(&mut self) -> Checked {
        self.note(|| "a power failure".to_owned());
        let site = self.random.below(2);
        self.stays_open.take_if(|open| *open == site);
        self.start(site, "starts with its disks")?;
        self.some_rounds()
    }

    /// The last episode of a seed: rome also copies the production site, and both copies fail over.
    fn two_copies(&mut self, old: usize, new: usize) -> Checked {
        self.note(|| "two copies fail over".to_owned());
        let rome = self.sites.len();
        self.sites.push(Site::new(rome, MIRROR, old));
        self.create_mirror(rome)?;
        self.refresh(rome)?;
        self.settle(|world| world.require_only(old))?;
        self.set_link(Link::Cut);
        (self.is_exclusive, self.stays_open) = (false, None);
        for site in [new, rome] {
            self.fail_over(site)?;
            self.release_failover(site)?;
        }
        self.set_link(Link::Lossy);
        self.some_rounds()?;
        self.settle(|world| {
            world.require(!world.is_open(old), AT_MOST_ONE, "the old source has not given way")?;
            world.require_claims_are_named()
        })?;
        let is_sender = self.sites[old].role().is_some_and(|role| *role.peer_cluster_id == *NAMES[rome]);
        let topics = self.sites[rome].failed_over();
        self.act(rome, "undoes its failover", self.sites[rome].addition("undo", &topics))?;
        self.settle(
            |world| if is_sender { world.require_claims_are_named() } else { world.require_only(new) },
        )
    }

    /// The last episode of a seed: the standby forgets its role or its generation, and may then fail over.
    fn standby_goes_back(&mut self, site: usize) -> Checked {
        self.note(|| "the standby goes back in time".to_owned());
        self.set_link(Link::Cut);
        self.is_exclusive = false;
        if self.random.chance(700) { self.restore_any(site) } else { self.format(site) }?;
        if !self.sites[site].copies().is_empty() && self.random.chance(500) {
            self.stays_open = None;
            self.fail_over(site)?;
            self.release_failover(site)?;
        }
        self.set_link(Link::Lossy);
        self.some_rounds()?;
        self.settle(World::require_claims_are_named)
    }

    pub(super) fn fail_over(&mut self, site: usize) -> Checked {
        let (asker, topics) = (asker("failover", Uuid::nil()), self.sites[site].copies());
        let (first, rest) = topics.split_at(self.random.below(2));
        if !first.is_empty() {
            self.act(site, "fails one topic over", self.sites[site].removal(&asker, first))?;
            let is_standby = self.sites[site].role().is_some_and(|role| role.role == Role::Standby);
            self.require(is_standby, AT_MOST_ONE, "one topic has changed the role")?;
        }
        self.act(site, "fails over", self.sites[site].removal(&asker, rest))?;
        self.require(!self.is_open(site), NEEDS_NO_SOURCE, "the listener is open before the release")
    }

    fn release(&mut self, site: usize) -> Checked {
        self.act(site, "releases its partitions", Ok(self.sites[site].releases()))
    }

    pub(super) fn release_failover(&mut self, site: usize) -> Checked {
        self.release(site)?;
        self.require(self.is_open(site), NEEDS_NO_SOURCE, "the listener is closed after the release")
    }

    pub(super) fn settle_after_failover(&mut self, old: usize, new: usize) -> Checked {
        self.settle(|world| {
            world.require_only(new)?;
            // A restore can have made a standby of the old site.
            let is_told = world.names(old, new) || !world.sites[old].copies().is_empty();
            world.require(is_told, STATUS_IS_TRUE, "the old site does not name its successor")
        })
    }

    pub(super) fn undo(&mut self, old: usize, new: usize) -> Checked {
        let topics = self.sites[new].failed_over();
        let (first, rest) = topics.split_at(self.random.below(2));
        if !first.is_empty() {
            // A site that had taken over and has overruled the notice sends its own.
            let is_superseded = self.sites[new].role().is_some_and(|role| role.role == Role::Superseded);
            self.act(new, "undoes the failover of one topic", self.sites[new].addition("undo", first))?;
            if !is_superseded {
                self.require_open(new)?;
            }
        }
        self.act(new, "undoes the failover", self.sites[new].addition("undo", rest))?;
        let has_ended = |world: &World| {
            let site = &world.sites[new];
            world.is(Mutation::UndoEndsUnheard) || asking::unwithdrawn(&site.image, site.mirror).is_none()
        };
        for link in [Link::Lossy, Link::Lossy, Link::Up] {
            if !has_ended(self) {
                self.set_link(link);
                self.round()?;
            }
        }
        self.require(has_ended(self), AT_LEAST_ONE, "the undo does not end")?;
        (self.is_exclusive, self.stays_open) = (true, Some(old));
        self.step(|| "the undo ends".to_owned())?;
        self.set_link(Link::Lossy);
        self.some_rounds()
    }

    fn add(&mut self, site: usize, verb: &str, topics: &[TopicState]) -> Checked {
        self.ask_before_adding(site, &Vec::from_iter(topics.iter().map(|topic| topic.name.as_str())))?;
        self.act(site, &format!("becomes a copy by the {verb}"), self.sites[site].addition(verb, topics))
    }

    fn start(&mut self, site: usize, how: &str) -> Checked {
        self.disconnect(site);
        self.sites[site].start();
        self.step(|| format!("{} {how}", NAMES[site]))
    }

    pub(super) fn restore_any(&mut self, site: usize) -> Checked {
        let index = self.random.below(self.sites[site].backups.len());
        let backup = self.sites[site].backups[index].clone();
        self.sites[site].go_on_from(backup, false);
        self.start(site, &format!("is restored from its backup after episode {index}"))
    }

    fn format(&mut self, site: usize) -> Checked {
        self.sites[site].format();
        self.start(site, "is formatted anew under its id")
    }

    fn create_mirror(&mut self, site: usize) -> Checked {
        self.act(site, "has its mirror", Ok(self.sites[site].mirror_creation()))
    }

    fn refresh(&mut self, site: usize) -> Checked {
        let records = self.sites[site].refresh(&self.sites[self.sites[site].source]);
        self.act(site, "lists the topics of its source", Ok(records))
    }

    fn create_topic(&mut self) -> Checked<TopicState> {
        self.made_topics += 1;
        let topic = topic(self.made_topics);
        self.act(self.production, &format!("creates {}", topic.name), Ok(creation(&topic)))?;
        Ok(topic)
    }

    /// The standby need not hear of it.
    fn change_topics(&mut self) -> Checked {
        if self.random.chance(400) {
            self.create_topic()?;
        }
        let topics = self.sites[self.production].topics();
        if let Some(topic) = topics.get(LASTING_TOPICS).filter(|_| self.random.chance(600)) {
            let record = MetadataRecord::RemoveTopic { topic_id: topic.topic_id };
            self.act(self.production, &format!("deletes {}", topic.name), Ok(vec![record]))?;
        }
        if self.random.chance(700) {
            self.refresh(self.standby())?;
        }
        self.some_rounds()
    }

    fn new_id(&self) -> Uuid {
        Uuid::from_u128(u128::from(self.outcome.steps))
    }
}
