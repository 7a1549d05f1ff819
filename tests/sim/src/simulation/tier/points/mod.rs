//! Clusters that share a bucket: production, its clones and its rehearsals. They write points, sweep, restore and
//! adopt. Time counts in the shortest interval between points.

mod adoption;
mod audit;
mod image;
mod promises;
mod sweep;
mod topics;

use std::ops::RangeFrom;
use std::rc::Rc;

use super::ranges::{Range, between};
use super::{Checked, Mutation, Play, require};
use image::{Bucket, Image, Listed};
use promises::Promises;
use sweep::Sweep;
use topics::Pending;

const NEEDED_STAYS: &str = "no sweep deletes what a range or a listed point of production needs";
const SAME_BYTES: &str = "no reader or restore sees other bytes";
const POINTS_STAY: &str = "one wrong reading of the clock costs at most two points";
const DELETED_LEAVES: &str = "deleted records leave the bucket in the end";

const STEPS: usize = 300;
const WINDOW: i64 = 3;
const HOUR: i64 = 2;
const MISSED_POINTS: i64 = 3;
/// Longer than an hour and a window together.
const LONG_INTERVAL: i64 = 8;
const PRODUCTION: usize = 0;

#[derive(Clone, Copy, Debug)]
enum Event {
    Tick,
    Upload,
    Commit,
    PlanSweep,
    Sweep,
    Adopt,
    Elect,
    Cut,
    Expire,
    Mend,
    DeleteTopic,
    Restore,
    StalePoint,
    WrongClock,
    Clone,
    Rehearse,
    PutBack,
    Recover,
    Stop,
    AcceptLoss,
    NewTerm,
    /// Production writes no point for longer than an adoption waits, but not for a window more.
    FallSilent,
    BackUpStore,
    StoreGoesBack,
}

const WORK: &[(Event, usize)] = &[
    (Event::Tick, 12),
    (Event::Upload, 16),
    (Event::Commit, 20),
    (Event::PlanSweep, 10),
    (Event::Sweep, 10),
    (Event::Adopt, 6),
];

const FAULTS: &[(Event, usize)] = &[
    (Event::Elect, 4),
    (Event::Cut, 3),
    (Event::Expire, 3),
    (Event::Mend, 3),
    (Event::DeleteTopic, 2),
    (Event::Restore, 5),
    (Event::StalePoint, 3),
    (Event::WrongClock, 1),
    (Event::Clone, 1),
    (Event::Rehearse, 1),
    (Event::PutBack, 1),
    (Event::Recover, 1),
    (Event::Stop, 1),
];

/// Each third seed has only one of these sets of faults.
const THEMES: &[&[(Event, usize)]] = &[
    &[(Event::Mend, 10), (Event::Expire, 1), (Event::Tick, 10)],
    &[
        (Event::Recover, 1),
        (Event::Rehearse, 1),
        (Event::Stop, 2),
        (Event::DeleteTopic, 1),
        (Event::Tick, 25),
    ],
    &[(Event::Clone, 4), (Event::Stop, 2), (Event::PlanSweep, 10), (Event::Sweep, 10)],
];

/// Each seed has a second run, with some of these events and one of the `SETBACKS`.
const BESIDE_SETBACKS: &[(Event, usize)] = &[
    (Event::Elect, 4),
    (Event::Cut, 1),
    (Event::Expire, 1),
    (Event::Mend, 1),
    (Event::DeleteTopic, 1),
    (Event::Restore, 4),
    (Event::NewTerm, 1),
    (Event::AcceptLoss, 1),
    (Event::Tick, 20),
];

/// Each with production's interval between points.
const SETBACKS: &[(i64, &[(Event, usize)])] = &[
    (1, &[(Event::Recover, 2)]),
    (1, &[(Event::PutBack, 2)]),
    (
        1,
        &[
            (Event::Recover, 3),
            (Event::PutBack, 2),
            (Event::Restore, 10),
            (Event::Mend, 2),
            (Event::Adopt, 30),
        ],
    ),
    (1, &[(Event::PutBack, 3), (Event::Recover, 1)]),
    (1, &[(Event::BackUpStore, 6), (Event::StoreGoesBack, 2), (Event::PutBack, 1), (Event::Recover, 1)]),
    (1, &[(Event::Rehearse, 1), (Event::FallSilent, 3), (Event::AcceptLoss, 20)]),
    (LONG_INTERVAL, &[(Event::Rehearse, 1), (Event::Tick, 30), (Event::AcceptLoss, 20)]),
    (LONG_INTERVAL, &[(Event::Clone, 1), (Event::Tick, 30)]),
];

#[derive(Default)]
struct Cluster {
    image: Image,
    /// What its brokers may still believe, and what its backups hold.
    past: Vec<Rc<Image>>,
    pending: Vec<Pending>,
    sweep: Option<Sweep>,
}

struct World<'a> {
    play: &'a mut Play,
    clusters: Vec<Cluster>,
    bucket: Bucket,
    ids: RangeFrom<usize>,
    terms: u32,
    now: i64,
    /// How wrong production's clock is at its next point, and when that last happened.
    clock_error: (i64, i64),
    /// Production writes no point before this time.
    silent_until: i64,
    /// Or a rehearsal.
    had_clone: bool,
    store_backup: Option<Bucket>,
    /// The objects that the store has lost.
    lost: Vec<Range>,
    promises: Promises,
}

pub fn play(play: &mut Play) -> Checked {
    let deck = match THEMES.get(play.random.below(3 * THEMES.len())) {
        Some(theme) => play.deck(&[WORK, theme].concat(), &[]),
        None => play.deck(WORK, FAULTS),
    };
    run(play, &deck, 1)?;
    let (interval, setbacks) = SETBACKS[play.random.below(SETBACKS.len())];
    let deck = play.deck(&[WORK, setbacks].concat(), BESIDE_SETBACKS);
    run(play, &deck, interval)
}

fn run(play: &mut Play, deck: &[Event], interval: i64) -> Checked {
    play.note(|| format!("a new bucket, and production has the interval {interval}"));
    let mut world = World {
        play,
        clusters: vec![Cluster { image: Image { interval, ..Image::default() }, ..Cluster::default() }],
        bucket: Bucket { releases: vec![None], ..Bucket::default() },
        ids: 0..,
        terms: 0,
        now: 0,
        clock_error: (0, 0),
        silent_until: 0,
        had_clone: false,
        store_backup: None,
        lost: Vec::new(),
        promises: Promises::default(),
    };
    // A new owner writes its first point at once.
    if interval > 1 {
        world.write_point(PRODUCTION, Rc::new(world.clusters[PRODUCTION].image.clone()))?;
    }
    for step in 0..STEPS {
        let (event, cluster) = (world.play.draw(deck), world.play.random.below(world.clusters.len()));
        world.handle(event, cluster)?;
        if step % 16 == 0 {
            world.check_bytes()?;
        }
    }
    world.check_bytes()?;
    world.heal()
}

impl World<'_> {
    fn handle(&mut self, event: Event, cluster: usize) -> Checked {
        self.play.note(|| format!("{event:?} at {cluster}"));
        match event {
            Event::Tick => {
                self.now += 1;
                for cluster in 0..self.clusters.len() {
                    let image = &self.clusters[cluster].image;
                    if self.now % image.interval == 0
                        && (cluster != PRODUCTION || self.now >= self.silent_until)
                    {
                        self.write_point(cluster, Rc::new(image.clone()))?;
                    }
                }
            }
            Event::StalePoint => {
                let image = self.older_image(cluster, 4);
                self.write_point(cluster, image)?;
            }
            Event::WrongClock if self.now > self.clock_error.1 + 2 * WINDOW => {
                self.clock_error = (if self.play.random.chance(500) { 1_000 } else { -1_000 }, self.now);
            }
            Event::PlanSweep => {
                let image = self.older_image(cluster, 3);
                let unreadable =
                    self.play.random.pick(&image.points).filter(|_| self.play.random.chance(200));
                let unreadable = unreadable.map(|listed| listed.name);
                self.clusters[cluster].sweep = Sweep::plan(&image, &self.bucket, unreadable, self.play);
            }
            Event::Sweep => self.sweep(cluster)?,
            Event::Clone | Event::Rehearse if self.clusters.len() < 3 => {
                let mut copy = self.fork(matches!(event, Event::Rehearse), 6);
                copy.image.interval = 1;
                self.had_clone = true;
                self.clusters.push(copy);
            }
            Event::PutBack | Event::Recover => self.go_back(matches!(event, Event::Recover), 8),
            Event::Stop if cluster != PRODUCTION => drop(self.clusters.remove(cluster)),
            Event::FallSilent if self.now > self.silent_until => self.silent_until = self.now + HOUR + WINDOW,
            Event::BackUpStore => self.store_backup = Some(self.bucket.clone()),
            Event::StoreGoesBack => self.restore_store(),
            Event::WrongClock | Event::Clone | Event::Rehearse | Event::Stop | Event::FallSilent => {}
            _ => {
                self.clusters[cluster].image.offset += 1;
                match event {
                    Event::Commit => self.commit(cluster)?,
                    Event::Restore => self.restore_topic(cluster)?,
                    Event::NewTerm => {
                        let image = &mut self.clusters[cluster].image;
                        self.terms += 1;
                        image.terms.push((image.offset, self.terms));
                    }
                    Event::Adopt | Event::AcceptLoss => {
                        let owner = self.play.random.below(self.bucket.releases.len());
                        self.adopt(cluster, owner, matches!(event, Event::AcceptLoss));
                    }
                    _ => self.change_topic(cluster, event)?,
                }
                self.publish(cluster);
            }
        }
        Ok(())
    }

    fn publish(&mut self, cluster: usize) {
        let held = &mut self.clusters[cluster];
        if self.play.random.chance(400) {
            held.past.push(Rc::new(held.image.clone()));
        }
        self.play.note(|| format!("  {cluster}: {:?}", held.image));
    }

    fn older_image(&mut self, cluster: usize, most: usize) -> Rc<Image> {
        let held = &self.clusters[cluster];
        let older =
            self.play.random.below(most).checked_sub(1).and_then(|age| held.past.iter().rev().nth(age));
        older.cloned().unwrap_or_else(|| Rc::new(held.image.clone()))
    }

    fn write_point(&mut self, cluster: usize, point: Rc<Image>) -> Checked {
        let (name, image) = (point.position(), &mut self.clusters[cluster].image);
        let is_current = image.points.last().is_none_or(|newest| point.lists(newest.name));
        self.bucket.points.retain(|(other, _)| other.position() != name);
        self.bucket.points.push((point, self.now));
        if !is_current && !self.play.has(Mutation::StalePointIsListed) {
            return Ok(());
        }
        let time = self.now + if cluster == PRODUCTION { std::mem::take(&mut self.clock_error.0) } else { 0 };
        let is_old = |listed: &&Listed| {
            time - listed.time > WINDOW
                || (listed.time - time > WINDOW && !self.play.has(Mutation::FuturePointStays))
        };
        let most = if self.play.has(Mutation::WrongClockDropsAllPoints) { usize::MAX } else { 2 };
        let dropped = image.points.iter().take(most).take_while(is_old).count();
        let young =
            image.points.drain(..dropped).filter(|listed| self.now - listed.true_time <= WINDOW).count();
        require(young <= 2, POINTS_STAY, || format!("{young} points within the window are dropped"))?;
        image.points.push(Listed { name, time, true_time: self.now });
        image.offset += 1;
        self.publish(cluster);
        Ok(())
    }

    fn sweep(&mut self, cluster: usize) -> Checked {
        let Some(sweep) = self.clusters[cluster].sweep.take() else { return Ok(()) };
        let production = &self.clusters[PRODUCTION].image;
        let listed = Vec::from_iter(production.points.iter().filter_map(|it| self.bucket.point(it.name)));
        let (deleted, kept): (Vec<_>, _) = std::mem::take(&mut self.bucket.objects)
            .into_iter()
            .partition(|it| sweep.deletes(&it.range, self.play));
        self.bucket.objects = kept;
        self.bucket.points.retain(|(point, _)| !sweep.deletes_point(point.position(), self.play));
        let gone = listed.iter().find(|point| self.bucket.point(point.position()).is_none());
        require(gone.is_none(), NEEDED_STAYS, || format!("cluster {cluster} deletes the point {gone:?}"))?;
        deleted.iter().try_for_each(|object| {
            let in_gap =
                production.topics.iter().flat_map(|it| &it.gap).any(|range| range.touches(&object.range));
            let is_needed =
                in_gap || production.names(&object.range) || listed.iter().any(|it| it.names(&object.range));
            require(!is_needed, NEEDED_STAYS, || format!("cluster {cluster} deletes {object:?}"))?;
            self.promises.check_deletion(object, &self.bucket)
        })
    }

    fn restore_store(&mut self) {
        let Some(mut older) = self.store_backup.take() else { return };
        older.releases.resize(self.bucket.releases.len(), None);
        for object in std::mem::replace(&mut self.bucket, older).objects {
            if self.bucket.objects.iter().all(|it| it.range != object.range) {
                self.promises.lose(&object);
                self.lost.push(object.range);
            }
        }
        self.promises.keep_named(&self.clusters[PRODUCTION].image, &self.bucket.points, &self.bucket);
    }

    /// A cluster that starts from the disks or a backup of production.
    fn fork(&mut self, is_recovered: bool, most_forgotten: usize) -> Cluster {
        let mut image = Image::clone(&self.older_image(PRODUCTION, most_forgotten));
        self.terms += 1;
        image.offset += 1;
        image.terms.push((image.offset, self.terms));
        image.topics.iter_mut().for_each(topics::elect);
        if is_recovered && !self.play.has(Mutation::RecoveryKeepsOwner) {
            image.earlier.push(image.owner);
            image.owner = self.bucket.releases.len();
            self.bucket.releases.push(None);
            image.topics.iter_mut().for_each(|topic| (topic.tier.open, topic.tier.mend) = (None, None));
            if !self.play.has(Mutation::NewOwnerKeepsAdoptions) {
                image.adopted.clear();
            }
        }
        Cluster { image, ..Cluster::default() }
    }

    /// Production loses its newest metadata. Its clones stop, because a former cluster sweeps as it likes.
    fn go_back(&mut self, is_recovered: bool, most_forgotten: usize) {
        let mut successor = self.fork(is_recovered, most_forgotten);
        let former = self.clusters.remove(PRODUCTION).image;
        self.clusters.retain(|cluster| cluster.image.owner != former.owner);
        for topic in successor.image.topics.iter_mut().filter(|_| is_recovered) {
            let Some(newer) = former.topics.iter().find(|it| it.id == topic.id) else { continue };
            if topic.gap.is_empty()
                && newer.tier.start <= topic.tier.end
                && newer.batches.starts_with(&topic.batches)
            {
                topic.gap = between(&newer.tier.ranges, topic.tier.end, newer.tier.end);
                topic.batches.clone_from(&newer.batches);
                topic.epoch = topic.epoch.max(newer.epoch);
            }
        }
        self.excuse_known_limits(&successor.image, is_recovered);
        self.clusters.insert(PRODUCTION, successor);
        self.publish(PRODUCTION);
    }

    /// What no audit can find after production has gone back to this image (testing.md#known-gaps).
    fn excuse_known_limits(&mut self, image: &Image, is_recovered: bool) {
        let witness = image.points.last().and_then(|newest| self.bucket.point(newest.name));
        if self.had_clone {
            self.promises.keep_named(image, &[], &self.bucket);
        } else if witness.is_none_or(|point| point.owner != image.owner) && !is_recovered {
            self.promises.keep_named(image, &self.bucket.points, &self.bucket);
        }
        image.topics.iter().for_each(|topic| self.promises.give_up(topic, ..topic.tier.start));
    }

    fn check_present(&self, cluster: usize, ranges: &[Range]) -> Checked {
        let is_missing =
            |range: &&Range| (range.from..range.to).any(|at| self.bucket.read(range.run, at).is_none());
        let missing = ranges
            .iter()
            .filter(|range| !self.lost.contains(range))
            .find(is_missing)
            .filter(|_| cluster == PRODUCTION);
        require(missing.is_none(), NEEDED_STAYS, || format!("{missing:?} is committed and gone"))
    }

    fn check_bytes(&self) -> Checked {
        for topic in self.clusters.iter().flat_map(|cluster| &cluster.image.topics) {
            for (run, offset) in
                topic.tier.ranges.iter().flat_map(|it| (it.from..it.to).map(|at| (it.run, at)))
            {
                let is_same =
                    self.bucket.read(run, offset).is_none_or(|it| it == topic.batches[offset as usize].0);
                require(is_same, SAME_BYTES, || format!("offset {offset} of {topic:?}"))?;
            }
        }
        Ok(())
    }

    /// Production runs alone. After a clone or put-back disks, the operator recovers. All owners are
    /// adopted, and the forgotten records are given up.
    fn heal(&mut self) -> Checked {
        self.clusters.truncate(1);
        if self.terms > 0 {
            self.go_back(true, 1);
        }
        for topic in &mut self.clusters[PRODUCTION].image.topics {
            topic.gap.clear();
            topics::elect(topic);
        }
        self.clusters[PRODUCTION].image.offset += 1;
        let interval = std::mem::replace(&mut self.clusters[PRODUCTION].image.interval, 1);
        self.silent_until = 0;
        for _ in 0..MISSED_POINTS * interval + 4 * WINDOW {
            self.handle(Event::Tick, PRODUCTION)?;
            (0..self.bucket.releases.len()).for_each(|owner| self.adopt(PRODUCTION, owner, true));
        }
        let image = Rc::new(self.clusters[PRODUCTION].image.clone());
        self.clusters[PRODUCTION].sweep = Sweep::plan(&image, &self.bucket, None, self.play);
        self.sweep(PRODUCTION)?;
        let left = self.bucket.objects.iter().find(|it| !self.clusters[PRODUCTION].image.names(&it.range));
        require(left.is_none(), DELETED_LEAVES, || format!("{left:?}"))
    }
}
