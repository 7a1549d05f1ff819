//! Two logs of a backup upload into shared packs. A sweep that can die at any step merges them, and a slow reader reads
//! a restore point meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use super::{Checked, LAST_COPY_STAYS, Mutation, Play, require};

const NO_FALSE_LOSS: &str = "a reader finds all records of a point that is kept";
const ERASED_LEAVE: &str =
    "after a whole sweep, an unneeded record stays only with erased ones that a point has";
const LOGS: usize = 2;
const KEPT_POINTS: usize = 3;
const STEPS: usize = 300;

#[derive(Clone, Copy, Debug)]
enum Event {
    Upload,
    Commit,
    Point,
    Sweep,
    Read,
    Wipe,
    Kill,
    /// The answer to a PUT is lost, so the uploads are repeated.
    Repeat,
}

const WORK: &[(Event, usize)] =
    &[(Event::Upload, 4), (Event::Commit, 4), (Event::Point, 1), (Event::Sweep, 12), (Event::Read, 6)];
const FAULTS: &[(Event, usize)] = &[(Event::Wipe, 1), (Event::Kill, 1), (Event::Repeat, 1)];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Object {
    log: usize,
    from: usize,
    to: usize,
}

type Point = [Range<usize>; LOGS];

#[derive(Debug)]
enum Step {
    PutOwn(Object),
    PutPack(Vec<Object>),
    DeleteOwn(Object),
    DeletePack(usize),
    /// With the offsets that only points had when the sweep began. Nothing below them was needed.
    End(Point),
}

/// It reads the first log of a point, one object after the other.
#[derive(Debug, Default)]
struct Reader {
    left: Range<usize>,
    list_from: usize,
    members: Option<Vec<Object>>,
    own: Option<Vec<Object>>,
    chosen: Option<Object>,
}

#[derive(Debug, Default)]
struct World {
    logs: Point,
    uploaded: [usize; LOGS],
    points: VecDeque<Point>,
    own: BTreeSet<Object>,
    packs: BTreeMap<usize, Vec<Object>>,
    last_pack: usize,
    sweep: VecDeque<Step>,
    reader: Reader,
}

pub fn play(play: &mut Play) -> Checked {
    let (deck, mut world) = (play.deck(WORK, FAULTS), World::default());
    for _ in 0..STEPS {
        let event = play.draw(&deck);
        world.handle(event, play)?;
        play.note(|| format!("{event:?}: {world:?}"));
        for (log, offsets) in world.points.iter().chain([&world.logs]).flat_map(|it| it.iter().enumerate()) {
            let has = |offset| world.objects().any(|it| it.log == log && (it.from..it.to).contains(&offset));
            require(offsets.clone().all(has), LAST_COPY_STAYS, || {
                format!("log {log} lacks a part of {offsets:?}")
            })?;
        }
    }
    Ok(())
}

impl World {
    fn members(&self) -> impl Iterator<Item = Object> {
        self.packs.values().flatten().copied()
    }

    fn objects(&self) -> impl Iterator<Item = Object> {
        self.members().chain(self.own.iter().copied())
    }

    fn put_pack(&mut self, members: Vec<Object>) {
        self.last_pack += 1;
        self.packs.insert(self.last_pack, members);
    }

    fn needed_from(&self) -> [usize; LOGS] {
        self.points.front().unwrap_or(&self.logs).clone().map(|offsets| offsets.start)
    }

    fn handle(&mut self, event: Event, play: &mut Play) -> Checked {
        let log = play.random.below(LOGS);
        match event {
            Event::Upload => {
                self.uploaded = self.uploaded.map(|end| end + 1);
                let next = |log: usize| Object { log, from: self.uploaded[log] - 1, to: self.uploaded[log] };
                let (large, small): (Vec<_>, _) = (0..LOGS).map(next).partition(|_| play.random.chance(150));
                self.own.extend(large);
                self.put_pack(small);
            }
            Event::Repeat => {
                let waiting = |log: usize| Object { log, from: self.logs[log].end, to: self.uploaded[log] };
                self.put_pack((0..LOGS).map(waiting).filter(|it| it.from < it.to).collect());
            }
            Event::Commit => self.logs[log].end = self.uploaded[log],
            Event::Point => {
                self.points.push_back(self.logs.clone());
                self.points.drain(..self.points.len().saturating_sub(KEPT_POINTS));
            }
            // Only a deletion up to the end of an object can promise that all its records leave.
            Event::Wipe if self.logs[log].end == self.uploaded[log] => {
                self.logs[log].start = self.uploaded[log]
            }
            Event::Wipe => {}
            Event::Kill => self.sweep.clear(),
            Event::Sweep => return self.sweep(play),
            Event::Read => return self.read(play),
        }
        Ok(())
    }

    fn sweep(&mut self, play: &mut Play) -> Checked {
        match self.sweep.pop_front() {
            None if play.random.chance(200) => self.plan(play),
            None => {}
            Some(Step::PutOwn(object)) => drop(self.own.insert(object)),
            Some(Step::PutPack(members)) => self.put_pack(members),
            Some(Step::DeleteOwn(object)) => drop(self.own.remove(&object)),
            Some(Step::DeletePack(pack)) => drop(self.packs.remove(&pack)),
            Some(Step::End(erased)) => {
                // The records of two deletions between two sweeps may be merged, and then leave with the later one.
                let left = self
                    .objects()
                    .find(|it| it.from < erased[it.log].start && !erased[it.log].contains(&(it.to - 1)));
                return require(left.is_none(), ERASED_LEAVE, || format!("{left:?} begins below {erased:?}"));
            }
        }
        Ok(())
    }

    fn plan(&mut self, play: &mut Play) {
        let starts = self.needed_from();
        let is_needed = |it: &Object| it.to > starts[it.log];
        let is_live =
            |it: &Object| it.to > self.logs[it.log].start || play.has(Mutation::MergeCrossesLogStart);
        let mut kept =
            Vec::from_iter(self.members().filter(|it| is_needed(it) || play.has(Mutation::RepackCopiesAll)));
        kept.retain(|it| it.from < self.logs[it.log].end || !play.has(Mutation::RepackDropsUncommitted));
        kept.sort_by_key(|it| (it.log, it.from, std::cmp::Reverse(it.to)));
        let mut merged = Vec::<Object>::new();
        for next in kept {
            match merged.last_mut().filter(|last| last.log == next.log) {
                Some(last) if next.to <= last.to => {}
                Some(last) if last.to == next.from && is_live(last) == is_live(&next) => last.to = next.to,
                _ => merged.push(next),
            }
        }
        let (due, small): (Vec<_>, _) = merged.into_iter().partition(|_| play.random.chance(400));
        let puts = Vec::from_iter(due.into_iter().map(Step::PutOwn).chain([Step::PutPack(small)]));
        let deletions = Vec::from_iter(self.packs.keys().copied().map(Step::DeletePack));
        let order =
            if play.has(Mutation::RepackDeletesFirst) { [deletions, puts] } else { [puts, deletions] };
        let unneeded = self.own.iter().copied().filter(|it| !is_needed(it)).map(Step::DeleteOwn);
        let end = Step::End(std::array::from_fn(|log| starts[log]..self.logs[log].start));
        self.sweep = unneeded.chain(order.into_iter().flatten()).chain([end]).collect();
    }

    fn read(&mut self, play: &mut Play) -> Checked {
        let Reader { left, list_from, members, own, chosen } = std::mem::take(&mut self.reader);
        if left.is_empty() || left.start < self.needed_from()[0] {
            self.reader.left = self.points.back().map(|point| point[0].clone()).unwrap_or_default();
            return Ok(());
        }
        let anew = |left, list_from| Reader { left, list_from, ..Reader::default() };
        let lost = || require(false, NO_FALSE_LOSS, || format!("it has not found offset {}", left.start));
        self.reader = match (chosen, members, own) {
            (Some(object), ..) if self.objects().any(|it| it == object) => {
                anew(object.to..left.end, object.to)
            }
            (Some(_), ..) if play.has(Mutation::MovedObjectIsLost) => return lost(),
            (Some(_), ..) => anew(left, 0),
            (None, Some(members), Some(own)) => {
                let serving =
                    members.into_iter().chain(own).filter(|it| it.log == 0 && it.from <= left.start);
                match serving.max_by_key(|it| it.to).filter(|it| it.to > left.start) {
                    None if list_from == 0 || play.has(Mutation::ResumedListingProvesGap) => return lost(),
                    None => anew(left, 0),
                    chosen => Reader { chosen, ..anew(left, list_from) },
                }
            }
            (None, None, own) if own.is_some() || !play.has(Mutation::ReaderListsFolderFirst) => {
                Reader { members: Some(self.members().collect()), own, ..anew(left, list_from) }
            }
            (None, members, _) => {
                let own = Some(self.own.iter().copied().filter(|it| it.from >= list_from).collect());
                Reader { members, own, ..anew(left, list_from) }
            }
        };
        Ok(())
    }
}
