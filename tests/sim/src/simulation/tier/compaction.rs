//! A copy whose source gains and loses `compact`. Each replica has its own cleaner, and metadata that may be old.
//!
//! As Kafka does, the model relies on `delete.retention.ms`: a tombstone stays until each replica that has records has
//! it, and a cleaner with old metadata removes none that is newer than this metadata.

use super::{Checked, Mutation, Play, require};

const NO_KEY_RETURNS: &str = "no deleted key returns, and no older value";
const KEYS: usize = 2;
const STEPS: usize = 250;

#[derive(Clone, Copy, Debug)]
enum Event {
    Write,
    Fetch,
    CatchUp,
    Upload,
    Commit,
    Evict,
    Clean,
    Elect,
    ChangePolicy,
    Wipe,
    Expire,
    Mend,
}

const WORK: &[(Event, usize)] = &[
    (Event::Write, 6),
    (Event::Fetch, 10),
    (Event::CatchUp, 8),
    (Event::Upload, 4),
    (Event::Commit, 2),
    (Event::Evict, 4),
    (Event::Clean, 4),
    (Event::Elect, 3),
    (Event::ChangePolicy, 2),
];
const FAULTS: &[(Event, usize)] = &[(Event::Wipe, 2), (Event::Expire, 2), (Event::Mend, 1)];

#[derive(Clone, Copy, Debug)]
struct Record {
    key: usize,
    is_tombstone: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Image {
    compacts: bool,
    start: usize,
    remote_end: usize,
    /// Some replica may have been cleaned below this offset. `usize::MAX` until the leader has told it.
    cleaned_below: usize,
}

impl Image {
    fn has_ranges(&self) -> bool {
        self.start < self.remote_end
    }
}

#[derive(Clone, Debug, Default)]
struct Replica {
    /// For each offset, whether a cleaner has left the record.
    kept: Vec<bool>,
    local_start: usize,
    compacted_end: usize,
    image: Image,
    /// The log end when it last got metadata.
    informed_at: usize,
}

#[derive(Default)]
struct World {
    records: Vec<Record>,
    image: Image,
    replicas: [Replica; 3],
    leader: usize,
    bucket: Vec<bool>,
    /// The first offset and the content of an object that waits for its commit.
    upload: Option<(usize, Vec<bool>)>,
}

pub fn play(play: &mut Play) -> Checked {
    let deck = play.deck(WORK, FAULTS);
    let mut world = World::default();
    for _ in 0..STEPS {
        let (event, replica) = (play.draw(&deck), play.random.below(world.replicas.len()));
        world.handle(event, replica, play);
        if world.image.compacts && !world.image.has_ranges() {
            world.image.cleaned_below = usize::MAX;
        }
        play.note(|| format!("{event:?} at {replica}: {:?}, {:?}", world.image, world.replicas[replica]));
        world.check(replica)?;
    }
    Ok(())
}

impl World {
    fn handle(&mut self, event: Event, replica: usize, play: &mut Play) {
        let end = self.records.len();
        let shortest = self.replicas.iter().map(|it| it.kept.len()).filter(|end| *end > 0).min().unwrap_or(0);
        match event {
            Event::Write => {
                self.records
                    .push(Record { key: play.random.below(KEYS), is_tombstone: play.random.chance(400) });
                self.replicas[self.leader].kept.push(true);
            }
            Event::Fetch => self.fetch(replica),
            Event::CatchUp => {
                (self.replicas[replica].image, self.replicas[replica].informed_at) = (self.image, end)
            }
            Event::Upload => self.upload(play),
            Event::Commit => self.commit(play),
            Event::Evict => {
                let held = &mut self.replicas[replica];
                if held.compacted_end <= held.image.start && held.kept.len() >= held.image.remote_end {
                    held.local_start = held.local_start.max(held.image.remote_end);
                }
            }
            Event::Clean => {
                let held = &mut self.replicas[replica];
                if held.image.compacts
                    && (!held.image.has_ranges() || play.has(Mutation::CleansLogWithRanges))
                {
                    held.compacted_end =
                        held.compacted_end.max(shortest.min(held.informed_at).min(held.kept.len()));
                    clean(&self.records, &mut held.kept[..held.compacted_end], held.local_start);
                }
            }
            Event::Elect if self.replicas[replica].kept.len() == end => {
                (self.leader, self.upload) = (replica, None)
            }
            Event::ChangePolicy => self.image.compacts = !self.image.compacts,
            Event::Wipe if replica != self.leader => self.replicas[replica] = Replica::default(),
            Event::Expire => {
                self.image.start = (self.image.start + play.random.below(8)).min(end);
                self.image.remote_end = self.image.remote_end.max(self.image.start);
                self.bucket.resize(self.image.remote_end, false);
            }
            Event::Mend if self.image.has_ranges() => {
                let mut source = vec![true; end];
                if self.image.compacts {
                    clean(&self.records, &mut source, 0);
                }
                let lost = self.image.start + play.random.below(self.image.remote_end - self.image.start);
                if source[lost] || play.has(Mutation::MendTakesCleanedBatches) {
                    self.bucket[lost] = source[lost];
                }
            }
            _ => {}
        }
    }

    fn fetch(&mut self, follower: usize) {
        let leader = self.replicas[self.leader].clone();
        let held = &mut self.replicas[follower];
        if held.kept.len() < leader.local_start {
            let end = self.image.remote_end;
            *held = Replica { kept: vec![false; end], local_start: end, compacted_end: 0, ..held.clone() };
        } else {
            held.kept.extend_from_slice(&leader.kept[held.kept.len()..]);
        }
    }

    fn upload(&mut self, play: &mut Play) {
        if !self.image.compacts && self.image.cleaned_below == usize::MAX {
            self.image.cleaned_below = self.records.len();
        }
        let (leader, from) = (&self.replicas[self.leader], self.image.remote_end);
        // The leader's metadata may be old.
        let may_begin = self.image.has_ranges() || !leader.image.compacts;
        if may_begin && leader.compacted_end <= self.image.start && from < leader.kept.len() {
            let to = (from + 1 + play.random.below(4)).min(leader.kept.len());
            self.upload = Some((from, leader.kept[from..to].to_vec()));
        }
    }

    fn commit(&mut self, play: &Play) {
        let Some((from, object)) = self.upload.take() else { return };
        let may_begin = match play.mutation {
            Some(Mutation::OnlyCleanedReplicaWaits) => !self.image.compacts,
            Some(Mutation::CompactedTopicCommits) if self.image.compacts => true,
            _ => self.image.cleaned_below <= self.image.start,
        };
        if from == self.image.remote_end && (self.image.has_ranges() || may_begin) {
            self.bucket.extend(object);
            self.image.remote_end = self.bucket.len();
        }
    }

    fn check(&self, replica: usize) -> Checked {
        let held = &self.replicas[replica];
        let is_served = |at: &usize| if *at < held.local_start { self.bucket[*at] } else { held.kept[*at] };
        (0..KEYS).try_for_each(|key| {
            let mut newest_first =
                (self.image.start..held.kept.len()).rev().filter(|at| self.records[*at].key == key);
            let value = |at: Option<usize>| at.filter(|at| !self.records[*at].is_tombstone);
            let (written, served) = (value(newest_first.clone().next()), value(newest_first.find(is_served)));
            require(served.is_none() || served == written, NO_KEY_RETURNS, || {
                format!(
                    "key {key} has the value at {served:?} at replica {replica}, and should have {written:?}"
                )
            })
        })
    }
}

/// Leaves the last value of each key from `from` on, and no tombstone.
fn clean(records: &[Record], kept: &mut [bool], from: usize) {
    let mut is_replaced = [false; KEYS];
    for offset in (from..kept.len()).rev() {
        let record = records[offset];
        if kept[offset] {
            kept[offset] = !is_replaced[record.key] && !record.is_tombstone;
            is_replaced[record.key] = true;
        }
    }
}
