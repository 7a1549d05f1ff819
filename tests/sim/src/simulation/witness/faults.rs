//! Faults, storms of them, and the repair after each episode.

use common::metadata::witness::Mode;
use kagami_mirror::synchronous::witness::operators::Assurance;

use super::network::Cuts;
use super::oracle::{ARMED_AGAIN, Event};
use super::site::{Broker, Node, State};
use super::store::Bucket;
use super::{Checked, Mutation, World};

pub const OUTAGES: [State; 3] = [State::Down, State::Frozen, State::Suspended];
/// Late messages have to arrive, and the copy may wait for a stable minute more than once.
const RECOVERY_MS: i64 = 200_000;

impl World {
    pub(super) fn set_broker(&mut self, node: Node, state: State) {
        if self[node].state == state {
            return;
        }
        self.trace(format_args!("{node:?} is {state:?}"));
        if self[node].state == State::Down {
            let (stored, stopped_ms) = (self[node].handover, self[node].clock_ms);
            self[node] = Broker::boot(self[node].image, self.next_serial(), &mut self.random);
            if self.is(Mutation::HandoverSurvivesRestart) {
                self.load_handover(node, stored, stopped_ms);
            }
        }
        self.sites[node.site].needs_election |= state == State::Down && self.leader(node.site) == node;
        self[node].state = state;
        self.network.retry_unread(self.now_ms);
    }

    pub(super) fn set_quorum(&mut self, site: usize, state: State) {
        if self.sites[site].quorum != state {
            self.trace(format_args!("the quorum of site {site} is {state:?}"));
            self.sites[site].quorum = state;
            self.network.retry_unread(self.now_ms);
        }
    }

    pub(super) fn set_site(&mut self, site: usize, state: State) {
        self.set_quorum(site, state);
        Node::of(site).into_iter().for_each(|node| self.set_broker(node, state));
    }

    pub(super) fn lose_site(&mut self, site: usize) {
        let state = self.any(&OUTAGES);
        self.set_site(site, state);
    }

    pub(super) fn set_link_cuts(&mut self, cuts: [bool; 2]) {
        self.trace(format_args!("packets to the other site are lost: {cuts:?}"));
        self.network.cuts.to_other_site = cuts;
    }

    pub(super) fn cut_link(&mut self) {
        self.set_link_cuts([true; 2]);
    }

    pub(super) fn cut_link_in_any_direction(&mut self) {
        let cuts = self.any(&[[true, true], [true, false], [false, true]]);
        self.set_link_cuts(cuts);
    }

    pub(super) fn cut_witness(&mut self, site: usize) {
        self.trace(format_args!("site {site} loses the witness"));
        self.network.cuts.to_store[site] = true;
    }

    pub(super) fn stop_witness(&mut self) {
        (0..2).for_each(|site| self.cut_witness(site));
    }

    pub(super) fn reconnect_witness(&mut self, site: usize) {
        self.trace(format_args!("site {site} reaches the witness"));
        (self.network.cuts.to_store[site], self.network.cuts.from_store[site]) = (false, false);
    }

    pub(super) fn empty_bucket(&mut self) {
        self.note(Event::EmptiedBucket);
        self.store.bucket = Bucket::default();
    }

    pub(super) fn lose_copied_records(&mut self) {
        if !self.has_failed_over() {
            let log = &mut self.sites[1 - self.source].log;
            log.truncate(log.len().saturating_sub(5));
        }
    }

    /// The copy confirms without an fsync, and its proof stays.
    pub(super) fn cut_power_of_standby(&mut self) {
        self.trace(format_args!("the standby loses its power"));
        self.set_site(self.standby(), State::Down);
        self.lose_copied_records();
    }

    pub(super) fn elect_uncleanly(&mut self) {
        let site = self.standby();
        if self.sites[site].has_quorum() {
            self.trace(format_args!("an unclean election at the standby"));
            self.lose_copied_records();
            self.renew(site, self.end_of_proof(site));
            self.sites[site].needs_election = true;
        }
    }

    pub(super) fn break_or_repair_something(&mut self) {
        if !self.random.chance((80_000 / self.settings().timeout_ms) as u32) {
            return;
        }
        let (node, outage) = (self.any(&Node::ALL), self.any(&OUTAGES));
        match self.random.below(26) {
            0..4 => self.cut_link_in_any_direction(),
            4 | 5 => self.lose_site(self.source),
            6 => self.lose_site(self.standby()),
            7 => self.set_broker(node, outage),
            8 => self.set_quorum(node.site, outage),
            9 | 10 => self.cut_witness(node.site),
            11 => self.network.cuts.from_store[node.site] = true,
            12 => self.network.cuts.without_other_site = Some(node),
            13 => self.network.cuts.without_controller = Some(node),
            14 => self.sites[node.site].has_replicas = false,
            15 if self.random.chance(300) => self.empty_bucket(),
            15 => self.cut_power_of_standby(),
            16 | 17 => self.set_link_cuts([false; 2]),
            18 => self.reconnect_witness(node.site),
            19..22 => self.set_site(node.site, State::Running),
            _ => self.repair(),
        }
    }

    pub(super) fn storm(&mut self) -> Checked {
        self.trace(format_args!("== a storm"));
        (self.is_stormy, self.network.unreliability) = (true, self.any(&[0, 30, 100, 300]));
        for _ in 0..10 {
            self.pass_up_to(2 * self.settings().standby_wait_ms())?;
            match self.random.below(20) {
                0 => self.fail_over(false)?,
                1 => self.fail_over(true)?,
                2 => self.unsync(Assurance::Nothing)?,
                3 => {
                    let assurance = self.any(&[Assurance::StandbyIsDisarmed, Assurance::DespiteFailover]);
                    self.unsync(assurance)?;
                }
                4 => self.add_topic(true),
                5 => self.elect_uncleanly(),
                6 => {
                    let mode = self.any(&[Mode::On, Mode::On, Mode::Observe, Mode::Off]);
                    let timeout_ms = self.any(&[2_000, 3_000]);
                    self.configure(mode, timeout_ms);
                }
                7 | 8 if self.operation.is_none() => {
                    let site = self.random.below(2);
                    if let Some(backup) = self.random.pick(&self.sites[site].backups) {
                        self.restore(site, backup);
                    }
                }
                9..12 => {
                    self.begin_switchover();
                    self.pass_up_to(2_000)?;
                    if self.random.chance(400) {
                        self.cancel_switchover();
                    }
                }
                12 | 13 => self.cancel_switchover(),
                14..18 => self.undo(),
                _ => self.fail_back(),
            }
        }
        (self.is_stormy, self.network.unreliability) = (false, 0);
        Ok(())
    }

    pub(super) fn repair(&mut self) {
        self.trace(format_args!("all machines and links are repaired"));
        self.network.cuts = Cuts::default();
        for site in 0..2 {
            self.set_site(site, State::Running);
            self.sites[site].has_replicas = true;
        }
    }

    /// The operator only turns the witness on, replaces an emptied folder, and ends a failover.
    pub(super) fn recover(&mut self) -> Checked {
        self.repair();
        (self.finding, self.store.namesake, self.store.ignores_condition) = (None, None, false);
        self.has_open_transaction = false;
        let end_ms = self.now_ms + RECOVERY_MS;
        // A call that is on its way could still disturb the pair, so it must stay armed for a while.
        while self.wait(1_500, |world| !world.is_protected())? {
            self.expect(ARMED_AGAIN, self.now_ms < end_ms)?;
            let settings = self.settings();
            if settings.mode != Mode::On || !self.store.bucket.anchors.contains(&settings.folder) {
                self.configure(Mode::On, settings.timeout_ms);
            }
            self.pass(500)?;
            match self.random.below(4) {
                0 => self.undo(),
                1 => self.fail_back(),
                _ => {}
            }
        }
        // This stands for ten minutes without a lift.
        for node in Node::ALL {
            self[node].image.request.recent_lifts = 0;
            self.sites[node.site].image.request.recent_lifts = 0;
        }
        self.oracle.end_episode();
        Ok(())
    }
}
