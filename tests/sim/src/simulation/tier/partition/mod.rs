//! One partition with up to three replicas, its transactions, its controller and a bucket. It is a copy at times. No
//! sweep runs here: `points` has that.

mod batches;
mod control;
mod last_copies;
mod leader;
mod log;
mod oracle;
mod reader;
mod replica;
mod writers;

use super::ranges::{BatchId, Tier};
use super::{Checked, Mutation, Play, require};
use batches::Batches;
use control::{Image, Request};
use leader::Put;
use oracle::{GETS_LEVEL, Oracle};
use reader::Object;
use replica::Replica;
use writers::Clients;

const REPLICAS: usize = 3;
const FAULTY_STEPS: usize = 900;
const HEALING_STEPS: usize = 30_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Write,
    Follow,
    CatchUp,
    WriteSnapshot,
    AbortLate,
    BeginUpload,
    RetryPut,
    FinishPut,
    Deliver,
    Evict,
    Read,
    Repair,
    DeleteRecords,
    Mend,
    AddOlderRecords,
    Freeze,
    Isolate,
    ElectCleanly,
    ElectAnybody,
    ElectBest,
    PowerCut,
    Wipe,
    FailBack,
    FailOver,
    SourceLosesRecords,
    StoreFails,
    WrongBucket,
    LoseObject,
    StoreGoesBack,
    DamageBatch,
    Recover,
    TurnOff,
}

const WORK: &[(Event, usize)] = &[
    (Event::Write, 30),
    (Event::Follow, 45),
    (Event::CatchUp, 50),
    (Event::WriteSnapshot, 20),
    (Event::AbortLate, 5),
    (Event::BeginUpload, 22),
    (Event::RetryPut, 3),
    (Event::FinishPut, 26),
    (Event::Deliver, 45),
    (Event::Evict, 12),
    (Event::Read, 5),
    (Event::Repair, 6),
];

const FAULTS: &[(Event, usize)] = &[
    (Event::DeleteRecords, 3),
    (Event::Mend, 5),
    (Event::AddOlderRecords, 6),
    (Event::Freeze, 2),
    (Event::Isolate, 2),
    (Event::ElectCleanly, 3),
    (Event::ElectAnybody, 2),
    (Event::ElectBest, 1),
    (Event::PowerCut, 2),
    (Event::Wipe, 2),
    (Event::FailBack, 2),
    (Event::FailOver, 2),
    (Event::SourceLosesRecords, 1),
    (Event::StoreFails, 1),
    (Event::WrongBucket, 1),
    (Event::LoseObject, 2),
    (Event::DamageBatch, 1),
    (Event::Recover, 1),
    (Event::TurnOff, 1),
];

/// Some situations need several faults close together. Each second seed has only one of these sets.
const THEMES: &[&[(Event, usize)]] = &[
    &[(Event::FailBack, 6), (Event::FailOver, 8), (Event::RetryPut, 25), (Event::ElectCleanly, 4)],
    &[
        (Event::ElectAnybody, 5),
        (Event::ElectBest, 3),
        (Event::Isolate, 15),
        (Event::StoreFails, 3),
        (Event::Write, 30),
    ],
    &[
        (Event::Recover, 2),
        (Event::FailBack, 3),
        (Event::FailOver, 12),
        (Event::Evict, 30),
        (Event::Repair, 10),
        (Event::WriteSnapshot, 20),
        (Event::BeginUpload, 20),
    ],
    &[(Event::DeleteRecords, 8), (Event::Wipe, 4), (Event::ElectCleanly, 14), (Event::FailOver, 9)],
    &[(Event::LoseObject, 4), (Event::Mend, 10), (Event::SourceLosesRecords, 3), (Event::FailBack, 2)],
    &[
        (Event::AddOlderRecords, 30),
        (Event::DeleteRecords, 5),
        (Event::Wipe, 4),
        (Event::FailBack, 4),
        (Event::FailOver, 2),
    ],
];

/// Each seed has a second, shorter run with these events, and with some of the others.
const LOSSES: &[(Event, usize)] = &[(Event::StoreGoesBack, 3), (Event::Mend, 6), (Event::Isolate, 4)];
const BESIDE_LOSSES: &[(Event, usize)] = &[
    (Event::LoseObject, 3),
    (Event::StoreFails, 2),
    (Event::ElectCleanly, 3),
    (Event::ElectAnybody, 3),
    (Event::PowerCut, 2),
    (Event::Wipe, 1),
    (Event::DeleteRecords, 1),
    (Event::FailBack, 1),
    (Event::FailOver, 2),
    (Event::Recover, 1),
];

struct World<'a> {
    play: &'a mut Play,
    batches: Batches,
    image: Image,
    /// The images since the last recovery.
    past: Vec<Image>,
    replicas: Vec<Replica>,
    bucket: Vec<Object>,
    store_is_down: bool,
    puts: Vec<Put>,
    requests: Vec<Request>,
    source: Vec<BatchId>,
    clients: Clients,
    /// Nothing is written under the present leader.
    writers_pause: bool,
    /// In thousandths, how likely a transaction ends at its next step.
    short_transactions: u32,
    oracle: Oracle,
}

pub fn play(play: &mut Play) -> Checked {
    let faulty = match THEMES.get(play.random.below(2 * THEMES.len())) {
        Some(theme) => play.deck(&[WORK, theme].concat(), &[]),
        None => play.deck(WORK, FAULTS),
    };
    run(play, &faulty, FAULTY_STEPS)?;
    let with_losses = play.deck(&[WORK, LOSSES].concat(), BESIDE_LOSSES);
    run(play, &with_losses, FAULTY_STEPS / 3)
}

fn run(play: &mut Play, faulty: &[Event], steps: usize) -> Checked {
    play.note(|| "a new partition".to_owned());
    let healing = play.deck(WORK, &[]);
    let mut world = World::new(play);
    for _ in 0..steps {
        world.step(faulty, false)?;
    }
    for _ in 0..HEALING_STEPS {
        world.step(&healing, true)?;
        if world.is_level() {
            return world.check_reads();
        }
    }
    require(false, GETS_LEVEL, || format!("{:?}", world.replicas))
}

impl World<'_> {
    fn new(play: &mut Play) -> World<'_> {
        let count =
            if play.random.chance(200) { 1 } else { play.random.between(2, REPLICAS as i64) as usize };
        let image =
            Image { is_copy: play.random.chance(400), isr: [true, count > 1, count > 2], ..Image::default() };
        let mut world = World {
            short_transactions: play.random.between(150, 800) as u32,
            play,
            batches: Batches::default(),
            image,
            past: Vec::new(),
            replicas: vec![Replica::default(); count],
            bucket: Vec::new(),
            store_is_down: false,
            puts: Vec::new(),
            requests: Vec::new(),
            source: Vec::new(),
            clients: Clients::default(),
            writers_pause: false,
            oracle: Oracle { disks_suffice: count == 1, ..Oracle::default() },
        };
        if world.image.is_copy {
            // The copy has a start point.
            world.oracle.deletable = world.play.random.between(0, 20);
            (0..world.oracle.deletable).for_each(|_| world.write_at_source());
            world
                .replicas
                .iter_mut()
                .for_each(|it| it.log.delete_below(world.oracle.deletable, &world.batches));
        }
        world.name_leader(Some(0));
        world
    }

    fn is_level(&self) -> bool {
        let Some((id, leader)) = self.image.leader.map(|id| (id, &self.replicas[id])) else { return false };
        let uploaded = self.image.remote_end().unwrap_or(leader.start());
        leader.serving == Some(self.image.epoch)
            && !self.image.is_copy
            && uploaded == leader.log.end()
            && self.image.isr[..self.replicas.len()].iter().all(|is_in_sync| *is_in_sync)
            && self.image.tier.iter().all(|tier| !(tier.start..tier.end).any(|at| self.is_lost(id, tier, at)))
    }

    fn step(&mut self, deck: &[Event], calm: bool) -> Checked {
        let event = self.play.draw(deck);
        let replica = self.play.random.below(self.replicas.len());
        let leaders = (0..self.replicas.len()).map(|step| (replica + step) % self.replicas.len());
        let leader =
            leaders.into_iter().find(|it| self.replicas[*it].serves() && !self.replicas[*it].is_frozen);
        self.play.note(|| format!("{event:?} at {replica}, or at the leader {leader:?}"));
        let before = self.play.trace.is_some().then(|| self.describe_logs());
        let checked = match event {
            Event::Repair => self.repair(replica, leader, calm),
            _ => leader
                .map_or(Ok(()), |leader| self.lead(event, leader, calm))
                .and_then(|()| self.work(event, replica))
                .and_then(|()| self.disturb(event, replica)),
        };
        if let Some(before) = before {
            for changed in self.describe_logs().into_iter().filter(|line| !before.contains(line)) {
                self.play.note(|| changed);
            }
        }
        checked?;
        (0..self.replicas.len()).try_for_each(|replica| self.check_dropped(replica))
    }

    fn lead(&mut self, event: Event, leader: usize, calm: bool) -> Checked {
        match event {
            Event::Write if calm || !self.writers_pause => self.write(leader, calm),
            Event::BeginUpload => self.begin_upload(leader),
            Event::DeleteRecords => self.delete_records(leader),
            Event::Mend => return self.mend(leader),
            Event::AddOlderRecords => return self.add_older_records(leader),
            Event::FailBack => return self.fail_back(leader),
            Event::FailOver => return self.fail_over(leader),
            Event::AbortLate if self.replicas[leader].owes_aborts => return self.abort_abandoned(leader),
            _ => {}
        }
        Ok(())
    }

    fn describe_logs(&self) -> Vec<String> {
        Vec::from_iter(self.replicas.iter().enumerate().map(|(replica, held)| {
            let last = held.log.last().map(|last| self.batches[last]);
            format!(
                "  replica {replica}: {:?}, high watermark {}, last {last:?}",
                held.log, held.high_watermark
            )
        }))
    }

    fn work(&mut self, event: Event, replica: usize) -> Checked {
        match event {
            Event::FinishPut => return self.finish_put(),
            Event::Deliver if !self.requests.is_empty() => {
                let index = self.play.soon(self.requests.len());
                let is_repeated = self.play.random.chance(150);
                let request =
                    if is_repeated { self.requests[index].clone() } else { self.requests.remove(index) };
                return self.decide(request);
            }
            Event::Read => return self.check_reads(),
            _ if self.replicas[replica].is_frozen => {}
            Event::Follow | Event::CatchUp if self.replicas[replica].is_isolated => {}
            Event::Follow => return self.follow(replica),
            Event::CatchUp => {
                self.catch_up(replica);
                return self.take_over(replica);
            }
            Event::WriteSnapshot => self.replicas[replica].snapshot = self.replicas[replica].image.clone(),
            Event::RetryPut => self.retry_put(replica),
            Event::Evict => return self.evict(replica),
            _ => {}
        }
        Ok(())
    }

    /// Faults end, and the controller finds a leader.
    fn repair(&mut self, replica: usize, leader: Option<usize>, calm: bool) -> Checked {
        let held = &mut self.replicas[replica];
        (held.is_frozen, held.has_wrong_bucket, held.log.hole) = (false, false, None);
        held.is_isolated &= !calm && self.image.leader != Some(replica) && self.play.random.chance(600);
        self.store_is_down &= !calm && self.play.random.chance(500);
        if self.image.is_turned_off && (calm || self.play.random.chance(300)) {
            self.image.is_turned_off = false;
            self.publish();
        }
        match (self.image.leader, leader) {
            (None, _) if self.image.isr.contains(&true) => self.disturb(Event::ElectCleanly, replica),
            (None, _) => self.disturb(Event::ElectAnybody, replica),
            (_, Some(leader)) if calm => {
                self.mend(leader)?;
                self.give_up_lost_records(leader)?;
                self.raise_high_watermark(leader);
                self.fail_over(leader)
            }
            _ => Ok(()),
        }
    }

    fn disturb(&mut self, event: Event, replica: usize) -> Checked {
        match event {
            Event::Freeze | Event::Isolate => {
                let held = &mut self.replicas[replica];
                (held.is_frozen, held.is_isolated) = (event == Event::Freeze, true);
                if self.image.leader != Some(replica) && self.image.leader.is_some() {
                    self.image.isr[replica] = false;
                    self.publish();
                }
            }
            Event::ElectCleanly if self.image.isr[replica] => self.name_leader(Some(replica)),
            Event::ElectAnybody => self.elect_uncleanly(replica),
            Event::ElectBest => {
                (0..self.replicas.len()).for_each(|replica| self.catch_up(replica));
                let best =
                    (0..self.replicas.len()).max_by_key(|replica| self.report(*replica)).unwrap_or(replica);
                self.check_election(best)?;
                self.elect_uncleanly(best);
            }
            Event::PowerCut => {
                let log = &mut self.replicas[replica].log;
                log.truncate(self.play.random.between(log.synced, log.end()));
                log.dropped.clear();
                self.restart(replica);
            }
            Event::Wipe => {
                self.replicas[replica] = Replica::default();
                self.oracle.disks_suffice = false;
                self.restart(replica);
            }
            Event::SourceLosesRecords => {
                self.source.truncate(self.source.len().saturating_sub(self.play.random.below(16)));
                (0..16).for_each(|_| self.write_at_source());
            }
            Event::StoreFails => self.store_is_down = true,
            Event::WrongBucket => self.replicas[replica].has_wrong_bucket = true,
            Event::LoseObject if !self.bucket.is_empty() => {
                let place = self.play.random.below(self.bucket.len());
                self.lose_objects(place..place + 1);
            }
            Event::StoreGoesBack => {
                let kept = self.bucket.len().saturating_sub(1 + self.play.random.below(5));
                self.lose_objects(kept..self.bucket.len());
            }
            Event::DamageBatch => {
                let log = &mut self.replicas[replica].log;
                log.hole = (!log.batches.is_empty()).then(|| log.end() - 1);
            }
            Event::Recover => self.recover(),
            Event::TurnOff => {
                self.image.is_turned_off = true;
                if self.play.has(Mutation::TurningOffDropsRanges) {
                    self.image.tier = self.image.tier.as_ref().map(|tier| Tier::at(tier.end));
                }
                self.publish();
            }
            _ => {}
        }
        Ok(())
    }

    /// The LOSS that follows cuts nothing, and followers here always compare.
    fn elect_uncleanly(&mut self, replica: usize) {
        self.replicas[replica].is_isolated = false;
        self.writers_pause = self.play.random.chance(400) && !self.writers_pause;
        self.image.isr = std::array::from_fn(|other| other == replica);
        if let Some(tier) = self.image.tier.as_mut().filter(|_| self.play.has(Mutation::LossShortensRanges)) {
            let log = &self.replicas[replica].log;
            tier.cut(log.end(), log.last());
        }
        self.name_leader(Some(replica));
    }

    fn restart(&mut self, replica: usize) {
        let Replica { log, snapshot, .. } = std::mem::take(&mut self.replicas[replica]);
        self.replicas[replica] = Replica { log, snapshot, ..Replica::default() };
        self.image.isr[replica] = false;
        if self.image.leader == Some(replica) {
            self.name_leader(None);
        } else {
            self.publish();
        }
        self.catch_up(replica);
    }

    /// The quorum goes on from an older image, under a new owner.
    fn recover(&mut self) {
        let recent = self.past.len() - 1 - self.play.random.below(self.past.len().min(12));
        let before_cut = self.past.windows(2).rposition(|pair| pair[1].remote_end() < pair[0].remote_end());
        let older =
            self.past.swap_remove(before_cut.filter(|_| self.play.random.chance(600)).unwrap_or(recent));
        let Image { offset, owner, epoch, .. } = self.image;
        self.image = Image { offset, owner: owner + 1, epoch, isr: [false; REPLICAS], ..older };
        if let Some(tier) = &mut self.image.tier {
            (tier.open, tier.mend) = (None, None);
        }
        self.past.clear();
        self.oracle.disks_suffice = false;
        self.clients.forget_transactions();
        self.name_leader(None);
        for replica in 0..self.replicas.len() {
            self.restart(replica);
            self.replicas[replica].snapshot = self.image.clone();
        }
    }
}
