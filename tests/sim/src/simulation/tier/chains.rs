//! The backup of a compacted copy, with the broker's own rules and the metadata's own chain. Each replica has its own
//! cleaner, which ignores the chain, as it does while the store hangs.
//!
//! The model relies on `delete.retention.ms`: a cleaner removes only what each replica that has records has seen.

use std::collections::{BTreeMap, VecDeque};

use broker_tier::chains::rules::{Cause, LeaderLog, Next};
use broker_tier::points::Needed;
use common::ids::*;
use common::metadata::tier::{Chain, ChainCommit, ChainState, Mark, OpenRun, Owner, Run};

use super::{Checked, Mutation, Play, require};

const LAST_VALUES: &str = "a point restores each key's last committed value, and no deleted key";
const OBJECTS_STAY: &str = "the objects of a point's chain stay";
const BACKUP_STAYS: &str = "a new chain has all offsets that the old one shares with the log";
const KEYS: usize = 3;
const PRODUCERS: usize = 2;
const KEPT_POINTS: usize = 3;
const STEPS: usize = 300;

#[derive(Clone, Copy, Debug)]
enum Event {
    Write,
    Fetch,
    Acknowledge,
    Clean,
    Upload,
    Point,
    Transact,
    Elect,
    Wipe,
    Sweep,
    Expire,
    Failback,
    ForgottenCut,
    Damage,
    CopyAnew,
    CopyOlder,
}

const WORK: &[(Event, usize)] = &[
    (Event::Write, 8),
    (Event::Fetch, 12),
    (Event::Acknowledge, 8),
    (Event::Clean, 8),
    (Event::Upload, 12),
    (Event::Point, 5),
];
const FAULTS: &[(Event, usize)] = &[
    (Event::Transact, 10),
    (Event::Elect, 4),
    (Event::Wipe, 3),
    (Event::Sweep, 2),
    (Event::Expire, 1),
    (Event::Failback, 1),
    (Event::ForgottenCut, 1),
    (Event::Damage, 2),
    (Event::CopyAnew, 1),
    (Event::CopyOlder, 1),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Content {
    Data { key: usize, is_tombstone: bool },
    Marker { commits: bool },
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Record {
    /// No two records have the same.
    crc: u32,
    epoch: i32,
    /// Of a transaction.
    producer: Option<usize>,
    content: Content,
}

/// By offset. `None` is a gap.
type Records = Vec<Option<Record>>;
type Table = [Option<u32>; KEYS];

#[derive(Clone, Default)]
struct Replica {
    records: Records,
    compacted_end: usize,
    /// Also by the cleaner of a log that it has copied. No broker knows this.
    relied_on: usize,
}

/// The log without any cleaning.
#[derive(Clone, Default)]
struct Truth {
    start: usize,
    records: Records,
}

struct Upload {
    run: Run,
    commit: ChainCommit,
    next: usize,
    may_have_gaps: bool,
    pinned: Records,
    truth: Truth,
}

#[derive(Default)]
struct Leader {
    replica: usize,
    high_watermark: usize,
    inherited_end: usize,
    has_begun_chain: bool,
    flaw: Option<Cause>,
    /// The log lacks this record, and knows that.
    lost: Option<usize>,
    run: Option<Run>,
    upload: Option<Upload>,
}

#[derive(Default)]
struct World {
    truth: Truth,
    replicas: [Replica; 3],
    leader: Leader,
    leader_epoch: i32,
    batch_epoch: i32,
    stale_below: Option<Offset>,
    state: ChainState,
    /// When the last committed upload began.
    uploaded: Truth,
    bucket: BTreeMap<(RunId, usize), Option<Record>>,
    points: VecDeque<(Chain, Table)>,
}

fn offset(index: usize) -> Offset {
    Offset(index as i64)
}

fn owner() -> Owner {
    Owner { cluster_id: "here".into(), id: OwnerId::ZERO }
}

fn run(number: RunId) -> Run {
    Run { owner: owner(), number, term: Term(1) }
}

/// Where the record is decided, and whether it counts. `None`: its transaction is open.
fn outcome(records: &[Option<Record>], at: usize) -> Option<(usize, bool)> {
    let Some(producer) = records[at].and_then(|record| record.producer) else { return Some((at, true)) };
    records.iter().enumerate().skip(at).find_map(|(later, record)| match (*record)? {
        Record { content: Content::Marker { commits }, producer: Some(own), .. } if own == producer => {
            Some((later, commits))
        }
        _ => None,
    })
}

fn stable_end(records: &[Option<Record>]) -> usize {
    (0..records.len()).find(|at| outcome(records, *at).is_none()).unwrap_or(records.len())
}

fn table(records: &[Option<Record>], open_counts: bool) -> Table {
    let mut table = Table::default();
    for (at, record) in records.iter().enumerate() {
        if let Some(Record { crc, content: Content::Data { key, is_tombstone }, .. }) = *record
            && outcome(records, at).map_or(open_counts, |(_, counts)| counts)
        {
            table[key] = (!is_tombstone).then_some(crc);
        }
    }
    table
}

pub fn play(play: &mut Play) -> Checked {
    let deck = play.deck(WORK, FAULTS);
    let mut world = World::default();
    for _ in 0..STEPS {
        let (event, replica) = (play.draw(&deck), play.random.below(world.replicas.len()));
        play.note(|| format!("{event:?} at {replica}: {:?}, {:?}", world.leader_log(), world.state));
        world.handle(event, replica, play)?;
    }
    Ok(())
}

impl World {
    fn handle(&mut self, event: Event, replica: usize, play: &mut Play) -> Checked {
        let (start, end) = (self.truth.start, self.truth.records.len());
        let recent = end.saturating_sub(play.random.below(6)).max(start);
        let data = Content::Data { key: play.random.below(KEYS), is_tombstone: play.random.chance(400) };
        let record =
            Record { crc: play.steps as u32, epoch: self.batch_epoch, producer: None, content: data };
        match event {
            Event::Write => self.append(record),
            Event::Transact => {
                let marker = Content::Marker { commits: play.random.chance(600) };
                let content = if play.random.chance(500) { marker } else { data };
                self.append(Record { producer: Some(play.random.below(PRODUCERS)), content, ..record });
            }
            Event::Fetch => {
                let leader = self.replicas[self.leader.replica].clone();
                let held = &mut self.replicas[replica];
                held.records.extend_from_slice(&leader.records[held.records.len()..]);
                held.relied_on = held.relied_on.max(leader.relied_on);
            }
            Event::Acknowledge => self.leader.high_watermark = end,
            Event::Clean => self.clean(replica),
            Event::Upload => return self.upload(play),
            Event::Point => return self.write_point(recent, play),
            Event::Sweep => return self.sweep(play),
            Event::Elect if self.replicas[replica].records.len() == end => self.elect(replica, recent),
            Event::Wipe if replica != self.leader.replica => self.replicas[replica] = Replica::default(),
            Event::Expire => self.truth.start = recent.min(self.leader.high_watermark),
            Event::Failback => {
                // The other cluster has written its records under the same epoch.
                if !play.has(Mutation::ChainOutlivesCut) {
                    self.state.cut(offset(recent));
                }
                self.truncate(recent);
            }
            Event::ForgottenCut => {
                self.batch_epoch += 1;
                self.truncate(recent);
            }
            Event::Damage => {
                self.leader.lost = (self.leader.lost.is_none() && recent < end).then_some(recent)
            }
            Event::CopyAnew if recent < end => {
                self.truth.records[recent] = Some(record);
                self.stale_below = Some(Offset(play.steps as i64));
                self.refill();
            }
            Event::CopyOlder if start > 0 => {
                self.truth.start = 0;
                self.refill();
            }
            _ => {}
        }
        Ok(())
    }

    fn append(&mut self, record: Record) {
        self.truth.records.push(Some(record));
        self.replicas[self.leader.replica].records.push(Some(record));
    }

    fn elect(&mut self, replica: usize, known_high_watermark: usize) {
        let high_watermark = self.leader.high_watermark.min(known_high_watermark);
        self.leader =
            Leader { replica, high_watermark, inherited_end: self.truth.records.len(), ..Leader::default() };
        self.leader_epoch += 1;
    }

    fn refill(&mut self) {
        self.replicas.fill(Replica { records: self.truth.records.clone(), ..Replica::default() });
        let leader = &mut self.leader;
        (leader.inherited_end, leader.has_begun_chain, leader.upload) =
            (self.truth.records.len(), false, None);
    }

    fn truncate(&mut self, end: usize) {
        self.truth.records.truncate(end);
        self.replicas.iter_mut().for_each(|replica| replica.records.truncate(end));
        self.elect(self.leader.replica, end);
        if self.replicas.iter().any(|replica| replica.relied_on > end) {
            // The logs are emptied. The records that the mirror copies again count from the next acknowledgement.
            self.refill();
            (self.leader.high_watermark, self.leader.inherited_end) = (self.truth.start, self.truth.start);
        }
    }

    fn clean(&mut self, replica: usize) {
        let seen = self.replicas.iter().map(|it| it.records.len()).filter(|end| *end > 0).min().unwrap_or(0);
        let held = &mut self.replicas[replica];
        let committed = &self.truth.records[..self.leader.high_watermark.min(held.records.len())];
        let bound = stable_end(committed).min(seen);
        let (mut is_replaced, mut needed_markers) = ([false; KEYS], Vec::new());
        for at in (0..bound).rev() {
            let Some((decided_at, counts)) = outcome(committed, at) else { continue };
            held.compacted_end = held.compacted_end.max(decided_at + 1);
            let Some(Content::Data { key, is_tombstone }) = held.records[at].map(|it| it.content) else {
                continue;
            };
            if counts && !std::mem::replace(&mut is_replaced[key], true) && !is_tombstone {
                needed_markers.push(decided_at);
            } else {
                held.records[at] = None;
            }
        }
        for (at, record) in held.records[..bound].iter_mut().enumerate() {
            record
                .take_if(|it| matches!(it.content, Content::Marker { .. }) && !needed_markers.contains(&at));
        }
        held.relied_on = held.relied_on.max(held.compacted_end);
    }

    fn leader_log(&self) -> LeaderLog {
        let (leader, held) = (&self.leader, &self.replicas[self.leader.replica]);
        // As `Log::standing`: only the epoch tells of a batch that a cleaner has removed.
        let holds = |mark: Mark| match held.records.get(mark.last_offset.0 as usize) {
            Some(Some(own)) => own.crc == mark.crc,
            Some(None) => self.truth.records[mark.last_offset.0 as usize]
                .is_some_and(|it| it.epoch <= mark.leader_epoch.0),
            None => false,
        };
        LeaderLog {
            log_start: offset(self.truth.start),
            high_watermark: offset(leader.high_watermark),
            compacted_end: offset(held.compacted_end),
            inherited_end: offset(leader.inherited_end),
            stale_below: self.stale_below,
            size_bytes: held.records.iter().flatten().count() as u64,
            is_whole: leader.lost.is_none(),
            is_copy: true,
            has_marked_batch: self
                .state
                .complete
                .as_ref()
                .and_then(|chain| chain.tier.mark)
                .is_some_and(holds),
            has_begun_chain: leader.has_begun_chain,
            flaw: leader.flaw,
        }
    }

    /// A mutation hides one fact from the rules.
    fn decide(&self, play: &Play) -> (Next, LeaderLog) {
        let (mut log, chain) = (self.leader_log(), self.state.complete.as_ref());
        match play.mutation {
            Some(Mutation::ChainIgnoresMark) => log.has_marked_batch = true,
            Some(Mutation::ChainOutlivesRefill) => log.stale_below = None,
            Some(Mutation::ChainOfDamagedLog) => log.is_whole = true,
            Some(Mutation::ChainTrustsCompactedEnd) => log.has_begun_chain = true,
            Some(Mutation::ChainIgnoresOtherCleaners) => log.inherited_end = Offset::ZERO,
            Some(Mutation::EmptiedCopyReplacesChain) => log.is_copy = false,
            Some(Mutation::ChainLacksOlderRecords) => {
                log.log_start = chain
                    .map_or(log.log_start, |it| it.tier.log_start.max(log.log_start))
                    .min(log.high_watermark);
            }
            _ => {}
        }
        (log.next(chain, &owner()), log)
    }

    fn begin_upload(&mut self, play: &Play) -> Option<Upload> {
        let (next, log) = self.decide(play);
        let (from, base, may_have_gaps) = match next {
            Next::Begin(_) => (log.log_start, Some(log.base()), true),
            Next::Continue { from, may_have_gaps } => {
                (from, None, may_have_gaps || play.has(Mutation::ChainPassesGaps))
            }
            Next::Rest | Next::AwaitRefill | Next::AwaitReplicas => return None,
        };
        let run = self
            .leader
            .run
            .take()
            .filter(|_| base.is_none())
            .unwrap_or_else(|| run(RunId(play.steps as i64)));
        self.state.open_run =
            Some(OpenRun { run: run.clone(), leader_epoch: LeaderEpoch(self.leader_epoch) });
        let (next, mut end) = (from.0 as usize, self.leader.high_watermark);
        if play.has(Mutation::ChainEndsAtStableOffset) {
            end = stable_end(&self.truth.records[..end]).max(next);
        }
        let mark = self.truth.records[next..end].last().copied().flatten().map(|last| {
            let at = offset(end - 1);
            Mark { base_offset: at, last_offset: at, leader_epoch: LeaderEpoch(last.epoch), crc: last.crc }
        });
        let mut pinned = self.replicas[self.leader.replica].records.clone();
        if let Some(lost) = self.leader.lost {
            pinned[lost] = None;
        }
        let log_start = if play.has(Mutation::ChainKeepsLogStart) { Offset::ZERO } else { log.log_start };
        let commit = ChainCommit {
            run: run.number,
            base,
            log_start,
            from,
            end: offset(end),
            mark,
            bytes: 0,
            objects: 0,
            counts: None,
        };
        Some(Upload { run, commit, next, may_have_gaps, pinned, truth: self.truth.clone() })
    }

    /// Sends one object, and commits after the last.
    fn upload(&mut self, play: &mut Play) -> Checked {
        let Some(mut upload) = self.leader.upload.take().or_else(|| self.begin_upload(play)) else {
            return Ok(());
        };
        if play.has(Mutation::ChainReadsLiveLog) {
            upload.pinned.clone_from(&self.replicas[self.leader.replica].records);
        }
        let full_bytes = upload.commit.bytes + 1 + play.random.below(6) as u64;
        while offset(upload.next) < upload.commit.end {
            if upload.commit.bytes == full_bytes {
                self.leader.upload = Some(upload);
                return Ok(());
            }
            let record = upload.pinned[upload.next];
            if record.is_none() && !upload.may_have_gaps {
                self.leader.flaw = Some(Cause::Cleaned);
                return Ok(());
            }
            self.bucket.insert((upload.run.number, upload.next), record);
            upload.commit.bytes += u64::from(record.is_some());
            upload.next += 1;
        }
        let Upload { run, commit, truth, .. } = upload;
        let shared_end = self.state.complete.as_ref().map(|old| old.cut_to.unwrap_or(old.end()));
        let committed = self.state.commit(&commit);
        let has_all = shared_end.min(Some(offset(truth.records.len()))) <= Some(commit.end);
        let is_excused = play.has(Mutation::ChainEndsAtStableOffset);
        require(committed.is_ok() && (has_all || is_excused), BACKUP_STAYS, || {
            format!("{commit:?}: {committed:?}")
        })?;
        (self.uploaded, self.leader.run, self.leader.flaw) = (truth, Some(run), None);
        self.leader.has_begun_chain |= commit.base.is_some();
        Ok(())
    }

    /// A chain that cannot end at the moment is late, and shows the log as it was at its last upload.
    fn write_point(&mut self, moment: usize, play: &Play) -> Checked {
        let Some(mut chain) = self.state.complete.clone() else { return Ok(()) };
        if play.has(Mutation::ChainEndsInCleanedPart) {
            chain.base.lowest_end = Offset::ZERO;
        }
        let mut records = &self.uploaded.records;
        if self.decide(play).0.is_chain_current() && chain.can_end_at(offset(moment)) {
            chain.tier.shorten(offset(moment));
            records = &self.truth.records;
        }
        let end = chain.end().0 as usize;
        let expected = table(&records[self.uploaded.start.min(end)..end], false);
        self.restore(&chain, &expected, play)?;
        self.points.push_front((chain, expected));
        self.points.truncate(KEPT_POINTS);
        Ok(())
    }

    fn sweep(&mut self, play: &Play) -> Checked {
        let mut needed = Needed::default();
        let epoch = if play.has(Mutation::SweepTakesUnfinishedChain) { -1 } else { self.leader_epoch };
        needed.add(self.state.needs(LeaderEpoch(epoch)));
        for (chain, _) in self.points.iter().filter(|_| !play.has(Mutation::SweepTakesReplacedChain)) {
            needed.add(chain.tier.ranges.clone());
        }
        self.bucket.retain(|(number, at), _| needed.touches(&run(*number), offset(*at)..offset(at + 1)));
        self.points.iter().try_for_each(|(chain, expected)| self.restore(chain, expected, play))
    }

    fn restore(&self, chain: &Chain, expected: &Table, play: &Play) -> Checked {
        let mut records = Records::new();
        for range in &chain.tier.ranges {
            for at in range.from.0 as usize..range.end.0 as usize {
                let found = self.bucket.get(&(range.run.number, at));
                require(found.is_some(), OBJECTS_STAY, || format!("offset {at} of {range:?} is gone"))?;
                records.extend(found.copied());
            }
        }
        let restored = table(&records, play.has(Mutation::LoadKeepsOpenTransactions));
        require(restored == *expected, LAST_VALUES, || {
            format!("{chain:?} gives {restored:?}, not {expected:?}")
        })
    }
}
