//! Two partitions, and the writer of their restore points with the product's decisions. A partition is either writable
//! and has transactions, or it is a copy that lags and is sometimes truncated.

mod deadline;
mod log;

use broker_tier::moment::{Ending, Observed, Progress};
use common::ids::Offset;

use self::log::{Entry, Kind, Log};
use super::{Checked, Mutation, Play, require};

const TIME_IS_TRUE: &str = "a point has all records of a partition up to the time that it names";
const ONE_MOMENT: &str = "a complete point that has a record also has those that are a second older";
const OUTCOMES_STAY: &str = "a restore commits the transactions that consumers have seen, and no aborted one";
const RESULTS_FIRST: &str = "a point has the results of its group offsets, or names the partition";
const STEPS: usize = 300;

#[derive(Clone, Copy, Debug)]
enum Event {
    Write,
    Replicate,
    WriteInTransaction,
    Decide,
    SendMarker,
    Upload,
    Writer,
    Pause,
    Elect,
    Cut,
    /// The writer's next request gets no answer.
    Silence,
}

const WORK: &[(Event, usize)] = &[
    (Event::Write, 4),
    (Event::Replicate, 6),
    (Event::Decide, 3),
    (Event::SendMarker, 4),
    (Event::Upload, 8),
    (Event::Writer, 14),
    (Event::Pause, 2),
];
const FAULTS: &[(Event, usize)] =
    &[(Event::WriteInTransaction, 5), (Event::Elect, 1), (Event::Cut, 1), (Event::Silence, 1)];

#[derive(Clone, Copy, Debug, Default)]
enum Step {
    #[default]
    ReadGroups,
    Note(usize),
    Save(usize),
    NoteAgain,
    Conclude,
}

/// The point that is being written.
#[derive(Default)]
struct Point {
    step: Step,
    /// The transactions whose group offsets it has.
    offsets_of: Vec<usize>,
    moment_ms: i64,
    observed: [Observed; 2],
    /// The high watermarks at the moment.
    visible: [usize; 2],
}

#[derive(Default)]
struct World {
    now_ms: i64,
    logs: [Log; 2],
    /// Whether each transaction commits. `None`: it still runs.
    outcomes: Vec<Option<bool>>,
    /// The transactions of the two producers.
    running: [Option<usize>; 2],
    point: Point,
    progress: [Progress; 2],
    /// The offsets that a restore of the last point shows to `read_committed`.
    restored: [Vec<usize>; 2],
}

pub fn play(play: &mut Play) -> Checked {
    let (deck, mut world) = (play.deck(WORK, FAULTS), World::default());
    world.logs.iter_mut().for_each(|log| log.is_copy = play.random.chance(400));
    for _ in 0..STEPS {
        let (event, index) = (play.draw(&deck), play.random.below(2));
        world.now_ms += 1;
        play.note(|| {
            format!(
                "{event:?} at {index}, {} ms, {:?}: {:?}",
                world.now_ms, world.point.step, world.logs[index]
            )
        });
        world.handle(event, index, play)?;
    }
    deadline::play(play)
}

impl World {
    fn handle(&mut self, event: Event, index: usize, play: &mut Play) -> Checked {
        let (log, at_ms, producer) = (&mut self.logs[index], self.now_ms, play.random.below(2));
        match event {
            Event::Write => log.write(Entry { kind: Kind::Plain, at_ms }),
            Event::Replicate => log.replicate(at_ms, play),
            Event::WriteInTransaction if !log.is_copy => {
                let number = *self.running[producer].get_or_insert(self.outcomes.len());
                self.outcomes.extend((number == self.outcomes.len()).then_some(None));
                log.write(Entry { kind: Kind::Of(number), at_ms });
            }
            Event::Decide => {
                if let Some(number) = self.running[producer].take() {
                    self.outcomes[number] = Some(play.random.chance(700));
                }
            }
            Event::SendMarker => {
                let mut open = log.open_at(log.entries.len()).into_iter();
                if let Some(kind) =
                    open.find_map(|(_, number)| Some(Kind::Marker(number, self.outcomes[number]?)))
                {
                    log.write(Entry { kind, at_ms });
                }
            }
            Event::Upload => {
                log.remote_end = log.last_stable().min(log.remote_end + 1 + play.random.below(6))
            }
            Event::Writer => return self.write_point(true, play),
            Event::Silence => return self.write_point(false, play),
            Event::Pause => self.now_ms += play.random.below(2_000) as i64,
            Event::Elect => log.elect(),
            Event::Cut if log.is_copy => {
                log.cut(log.entries.len().saturating_sub(play.random.below(4)), at_ms);
                self.restored[index].clear();
            }
            Event::WriteInTransaction | Event::Cut => {}
        }
        Ok(())
    }

    fn committed(&self) -> Vec<usize> {
        (0..self.outcomes.len()).filter(|number| self.outcomes[*number] == Some(true)).collect()
    }

    fn write_point(&mut self, is_answered: bool, play: &mut Play) -> Checked {
        self.point.step = match self.point.step {
            Step::ReadGroups => {
                self.point = Point { offsets_of: self.committed(), ..Point::default() };
                Step::Note(0)
            }
            Step::Note(index) => {
                let log = &self.logs[index];
                self.point.observed[index].note(is_answered.then(|| log.note(self.now_ms, play)));
                (self.point.moment_ms, self.point.visible[index]) = (self.now_ms, log.high_watermark);
                // The writer's patience can end after any round.
                if index == 0 || play.random.chance(300) { Step::Note(1 - index) } else { Step::Save(0) }
            }
            Step::Save(index) => {
                let observed = &mut self.point.observed[index];
                observed.saved =
                    observed.at_moment.filter(|_| is_answered).and_then(|it| self.logs[index].save(it, play));
                if index == 0 { Step::Save(1) } else { Step::NoteAgain }
            }
            Step::NoteAgain => {
                for (observed, log) in self.point.observed.iter_mut().zip(&self.logs) {
                    observed.later = is_answered.then(|| log.note(self.now_ms, play));
                }
                Step::Conclude
            }
            Step::Conclude => {
                if play.has(Mutation::GroupsFollowMoment) {
                    self.point.offsets_of = self.committed();
                }
                let endings = [0, 1].map(|index| self.conclude(index, play));
                play.note(|| format!("{:?} gives {endings:?}", self.point.observed));
                self.check_moment(&endings)?;
                endings.iter().enumerate().try_for_each(|(index, ending)| self.check(index, ending))?;
                Step::ReadGroups
            }
        };
        Ok(())
    }

    fn conclude(&mut self, index: usize, play: &Play) -> Ending {
        let (log, mut moment_ms) = (&self.logs[index], self.point.moment_ms);
        if play.has(Mutation::TimesAreOnlyCompared) {
            let times = self.point.observed.iter().filter_map(|it| it.at_moment?.complete_ms);
            moment_ms = times.max().unwrap_or(moment_ms);
        }
        if play.has(Mutation::SilentLeaderLosesOutcomes) {
            self.progress[index] = Progress::default();
        }
        let ending = self.progress[index].conclude(
            self.point.observed[index].clone(),
            log.in_snapshot(play),
            moment_ms,
        );
        let end =
            if play.has(Mutation::PointEndsWithUploads) { Offset(log.remote_end as i64) } else { ending.end };
        Ending { end, ..ending }
    }

    fn check_moment(&self, endings: &[Ending; 2]) -> Checked {
        let logs = || self.logs.iter().zip(endings).map(|(log, ending)| (log, ending.end.0 as usize));
        let newest_ms = logs().flat_map(|(log, end)| &log.entries[..end]).map(|entry| entry.at_ms).max();
        let lacked_ms = logs().filter_map(|(log, end)| log.oldest_ms_from(end)).min();
        let is_one =
            newest_ms.zip(lacked_ms).is_none_or(|(newest_ms, lacked_ms)| newest_ms - lacked_ms < 1_000);
        require(is_one || endings.iter().any(|ending| ending.is_late), ONE_MOMENT, || {
            format!("it has a record of {newest_ms:?} ms, and lacks one of {lacked_ms:?} ms")
        })
    }

    fn check(&mut self, index: usize, ending: &Ending) -> Checked {
        let (log, end) = (&self.logs[index], ending.end.0 as usize);
        let detail = || format!("partition {index} has {ending:?}");
        require(
            log.oldest_ms_from(end).is_none_or(|at_ms| Some(at_ms) > ending.complete_ms),
            TIME_IS_TRUE,
            detail,
        )?;

        let (shown, observed) = (log.read_committed(end, &ending.committed), &self.point.observed[index]);
        let mut seen = std::mem::take(&mut self.restored[index]);
        if observed.saved.is_some() && observed.at_moment.is_some_and(|note| note.leader_epoch.0 == log.epoch)
        {
            seen.extend(
                log.read_committed(self.point.visible[index], &[]).into_iter().filter(|at| *at < end),
            );
        }
        let committed = log.records_of(&self.committed());
        let is_right =
            seen.iter().all(|at| shown.contains(at)) && shown.iter().all(|at| committed.contains(at));
        require(is_right, OUTCOMES_STAY, detail)?;

        let has_results = log.records_of(&self.point.offsets_of).iter().all(|at| shown.contains(at));
        self.restored[index] = shown;
        require(has_results || ending.lacks_results, RESULTS_FIRST, detail)
    }
}
