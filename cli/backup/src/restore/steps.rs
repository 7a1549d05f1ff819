//! Carries a plan out, and settles its account. An entry that fails holds up no other, and each step may be repeated.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use cli_support::failure::Failure;
use common::process::clock::{Clock, SystemClock};
use common::process::fault;
use common::words::{count, some_of};
use futures::{StreamExt, TryStreamExt, stream};
use protocol::mirror::push_state::{PushRecord, translate};
use tokio::sync::Semaphore;

use super::account::{Kind, Outcome, partition_name};
use super::backup::{Choice, Position, SavedPartition, SavedTopic};
use super::bucket::Bucket;
use super::disks::Watch;
use super::groups::{self, Commit, GROUPS_AT_ONCE};
use super::kafka::{Kafka, Place, lasting};
use super::meter::Meter;
use super::plan::{Plan, SECONDS_OF_A_PARTITION};
use super::progress::Stage;
use super::push::{self, Partition};
use super::receipt::{Receipt, Restored};
use super::records::PIECE_BYTES;
use super::report::{End, Report};
use super::state::Directory;
use super::topic_run::{GroupOffsets, TopicRun};
use super::{access, compare, configs, fillers, group_configs, offsets, topics};

/// A partition holds a few pieces of its log at a time, so this bounds the memory. Small partitions count by their size.
const PIECES_AT_ONCE: usize = 16;
const SHARES_OF_A_PIECE: u64 = 32;
const AT_ONCE: usize = PIECES_AT_ONCE * SHARES_OF_A_PIECE as usize;

const KEEP_TOPIC: &str = "Do not delete the topic at the target, because it may have records that the bucket has \
    lost. To finish without it, repeat the command with --exclude and its name. To get what the bucket still has, \
    restore it under a new name with --as and another --directory";

pub struct Steps<'a> {
    pub kafka: &'a Kafka,
    pub bucket: &'a Bucket,
    pub directory: &'a Directory,
    pub plan: &'a Plan<'a>,
    pub producer_id: i64,
    pub compares: bool,
    pub accepts_loss: bool,
    pub disks: Watch<'a>,
    pub memory: Semaphore,
    pub choice: &'a Choice,
}

/// One topic, and what has failed of it.
struct Progress<'a> {
    run: TopicRun<'a>,
    /// By partition.
    failures: RefCell<BTreeMap<i32, String>>,
}

impl Progress<'_> {
    fn partitions(&self) -> impl Iterator<Item = (i32, &SavedPartition)> {
        (0..).zip(&self.run.planned.saved.partitions)
    }

    fn is_whole(&self, partition: i32) -> bool {
        !self.run.is_spoiled.get() && !self.failures.borrow().contains_key(&partition)
    }

    fn has_failed(&self) -> bool {
        !self.failures.borrow().is_empty()
    }

    fn fail_all(&self, why: &str) {
        self.partitions().for_each(|(partition, _)| {
            _ = self.failures.borrow_mut().entry(partition).or_insert(why.to_owned())
        });
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Pass {
    Push,
    Compare,
}

pub fn memory() -> Semaphore {
    let shares = common::process::cgroup::memory_limit().scale(AT_ONCE as u64);
    Semaphore::new(shares.max(SHARES_OF_A_PIECE) as usize)
}

/// Kafka's requests name all of them together. Only a stall ends the whole command.
async fn for_each<'i, I, T>(
    items: &'i [I],
    work: impl AsyncFn(&'i I) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    let numbered = stream::iter(items.iter().enumerate()).map(|(index, item)| {
        let work = &work;
        async move { Box::pin(work(item)).await.map(|done| (index, done)) }
    });
    let done: BTreeMap<usize, T> = numbered.buffer_unordered(AT_ONCE).try_collect().await?;
    Ok(done.into_values().collect())
}

impl<'a> Steps<'a> {
    pub fn now_ms(&self) -> i64 {
        SystemClock::new().now_ms()
    }

    pub async fn memory_for(&self, saved: &SavedTopic, log: &SavedPartition) -> impl Sized {
        let shares = (saved.written_bytes(log).min(PIECE_BYTES) * SHARES_OF_A_PIECE).div_ceil(PIECE_BYTES);
        self.memory.acquire_many(shares.max(1) as u32).await
    }

    /// Of a partition whose push has ended.
    pub fn record(&self, topic: &str, partition: i32) -> Result<PushRecord, Failure> {
        let lost =
            || Failure::refused(format!("the command's directory has lost the state of {topic}-{partition}"));
        self.directory.push(topic, partition)?.map(|stored| stored.record).ok_or_else(lost)
    }

    /// `hidden` has the receipts of the skipped topics that this user could not see without a lent ACL.
    async fn close_topics(&self, hidden: &[Receipt], report: &mut Report) -> Result<(), Failure> {
        Box::pin(access::close_topics(self.kafka, self.plan, &mut report.account)).await?;
        for receipt in hidden {
            if Box::pin(receipt.still_holds(self.kafka)).await? != Some(true) {
                return Err(Failure::refused(format!(
                    "{} no longer has what an earlier restore has brought, and its ACLs hide it. Allow this user ALL on it",
                    receipt.name
                )));
            }
        }
        Ok(())
    }

    pub async fn run(&'a self, hidden: &[Receipt]) -> Result<Report, Failure> {
        let (plan, mut report) = (self.plan, Report::new(self.plan));
        fault::point("restore.begin", &plan.target.name).await;
        let lent = self.directory.lend(plan.acls.lent.iter().chain(&plan.acls.lent_last))?;
        if let Err(why) = lasting(Box::pin(self.close_topics(hidden, &mut report)).await)? {
            if self.directory.topics()?.is_empty()
                && lasting(access::reopen_topics(self.kafka, plan).await)?.is_ok()
            {
                self.directory.remove()?;
            }
            return Err(Failure::refused(why));
        }
        let progress = |planned| Progress { run: TopicRun::new(self, planned), failures: RefCell::default() };
        let topics = Vec::from_iter(plan.topics.iter().map(progress));
        let early_offsets = Box::pin(self.early_offsets()).await?;
        for_each(&topics, async |topic| {
            let offsets = early_offsets.get(topic.run.name).cloned().unwrap_or_default();
            let opened = lasting(topic.run.open(offsets).await)?;
            opened.err().inspect(|why| topic.fail_all(why));
            Ok(())
        })
        .await?;
        Box::pin(self.pass(Pass::Push, &topics)).await?;
        if self.compares {
            Box::pin(self.pass(Pass::Compare, &topics)).await?;
        }
        let settled = for_each(&topics, async |topic| self.finish(topic).await).await?;
        for (topic, (is_hidden, configs, replicas)) in topics.iter().zip(settled) {
            report.account.settle(Kind::Configs, topic.run.name, configs);
            report.account.settle(Kind::Replicas, topic.run.name, replicas);
            report.hidden.extend(is_hidden.then(|| topic.run.name.to_owned()));
            self.settle_records(topic, &mut report)?;
        }
        for (group, configs) in &plan.backup.group_configs {
            let outcome = Box::pin(group_configs::restore(self.kafka, group, configs)).await?;
            report.account.settle(Kind::GroupConfigs, group, outcome);
        }
        Box::pin(self.restore_groups(&topics, &mut report)).await?;
        fault::point("restore.access", &plan.target.name).await;
        Box::pin(access::restore(self.kafka, plan, &lent, &mut report.account)).await?;
        Ok(report)
    }

    /// By topic. A topic that does not exist has no offsets.
    async fn early_offsets(&self) -> Result<HashMap<String, GroupOffsets>, Failure> {
        let (plan, mut early) = (self.plan, HashMap::<String, GroupOffsets>::new());
        let is_waiting = |it: &Position| {
            plan.topics[it.topic].there.id.is_some() && plan.topics[it.topic].state.id.is_none()
        };
        let groups = plan.backup.groups.iter().filter(|(_, positions)| positions.iter().any(is_waiting));
        let fetches = stream::iter(groups).map(async |(group, _)| {
            lasting(
                Box::pin(groups::fetch(self.kafka, group, plan.backup.share_groups.contains(group))).await,
            )
            .map(|offsets| (group, offsets))
        });
        for (group, offsets) in fetches.buffer_unordered(AT_ONCE).try_collect::<Vec<_>>().await? {
            for ((topic, partition), offset) in offsets.unwrap_or_default() {
                early.entry(topic).or_default().entry(group.clone()).or_default().insert(partition, offset);
            }
        }
        Ok(early)
    }

    async fn pass(&self, pass: Pass, topics: &[Progress<'_>]) -> Result<(), Failure> {
        let mut due = Vec::new();
        for topic in topics.iter().filter(|topic| topic.run.stage() == Stage::Copying) {
            // What an earlier run has compared may have changed since.
            topic.run.state.borrow_mut().is_compared = pass == Pass::Compare;
            due.extend(
                topic.partitions().filter(|(partition, _)| topic.is_whole(*partition)).map(|it| (topic, it)),
            );
        }
        let all_bytes = due.iter().map(|(_, (_, log))| log.size_bytes).fold(0, u64::saturating_add);
        let gaps = topics.iter().filter(|topic| pass == Pass::Push && topic.run.stage() == Stage::Copying);
        let seconds: f64 = gaps.map(|it| offsets::seconds(it.run.planned.saved, it.run.only_pads())).sum();
        let verb = if pass == Pass::Push { "Restored" } else { "Compared" };
        let meter = Meter::begin(verb, all_bytes, seconds + due.len() as f64 * SECONDS_OF_A_PARTITION);
        let running = for_each(&due, async |&(topic, (partition, log))| {
            let place = Place { topic: topic.run.name, topic_id: topic.run.id(), partition };
            let of = Partition { steps: self, topic: &topic.run, meter: &meter, place, log };
            let _memory = self.memory_for(topic.run.planned.saved, log).await;
            let result = match pass {
                Pass::Push => Box::pin(push::run(&of)).await,
                Pass::Compare => Box::pin(compare::run(&of)).await,
            };
            meter.advance(0, SECONDS_OF_A_PARTITION);
            let stalled = |stall: Failure| match stall {
                Failure::TimedOut(why) => Failure::timed_out(format!("{}: {why}", of.name())),
                other => other,
            };
            if let Err(why) = lasting(result).map_err(stalled)? {
                // The others may take hours.
                if !topic.has_failed() && topics.len() > 1 {
                    eprintln!("warning: {}: {why}. The restore goes on with the rest.", of.name());
                }
                topic.failures.borrow_mut().insert(partition, why);
            }
            Ok(())
        });
        running.await.map(drop)
    }

    /// Gives whether fillers hide its records, and the outcomes of its configs and replicas.
    async fn finish(&self, topic: &Progress<'_>) -> Result<(bool, Outcome, Outcome), Failure> {
        let (run, mut is_hidden, mut changed) = (&topic.run, false, None);
        if !run.id().is_nil() {
            match lasting(Box::pin(self.check_ends(topic)).await)? {
                Ok(hides) => is_hidden = hides,
                Err(why) => topic.fail_all(&why),
            }
            changed = lasting(Box::pin(run.undo_changed_configs()).await)?.unwrap_or_default();
        }
        Box::pin(self.explain_failures(topic, changed.as_deref())).await;
        let configs = if topic.has_failed() {
            Outcome::Missing("they wait for the records of the topic".to_owned())
        } else if let Some(changed) = changed {
            Outcome::Missing(format!("{changed}. Then repeat the command"))
        } else if run.stage() != Stage::Configured
            && let Err(why) = lasting(Box::pin(run.configure()).await)?
        {
            Outcome::Missing(why)
        } else {
            let state = run.state.borrow();
            match state.refused.values().next() {
                None => Outcome::Restored,
                Some(answer) => Outcome::LeftToOperator(format!(
                    "Kafka refuses {}. {answer}",
                    some_of(state.refused.keys())
                )),
            }
        };
        Ok((is_hidden, configs, Box::pin(self.replicas(run)).await?))
    }

    async fn replicas(&self, run: &TopicRun<'_>) -> Result<Outcome, Failure> {
        let found = lasting(self.kafka.patiently(async || topics::find(self.kafka, run.name).await).await)?;
        Ok(
            match (found.unwrap_or_default().filter(|found| found.id == run.id()), run.planned.saved.replicas)
            {
                (None, _) => Outcome::Missing("they wait for the topic".to_owned()),
                (Some(found), Some(wanted)) if found.replicas < wanted => Outcome::LeftToOperator(format!(
                    "each partition has {}, and had {wanted} at the source. A reassignment adds more",
                    count(found.replicas, "replica")
                )),
                _ => Outcome::Restored,
            },
        )
    }

    /// The push of a topic may have ended hours ago. True: Kafka's searches by time miss its records.
    async fn check_ends(&self, topic: &Progress<'_>) -> Result<bool, Failure> {
        let (run, mut is_hidden) = (&topic.run, false);
        fault::point("restore.ends", run.name).await;
        let all_ends = self.kafka.ends(run.name, run.id(), run.planned.saved.partitions.len()).await?;
        let mut searches = Vec::new();
        for (partition, found) in Vec::from_iter((0..).zip(all_ends).filter(|(it, _)| topic.is_whole(*it))) {
            let record = self.record(run.name, partition)?;
            let (start, end) =
                (record.map.first().map_or(0, |first| first.from + first.shift), record.window.kafka_end);
            let difference = match found.log_end.cmp(&end) {
                std::cmp::Ordering::Greater if run.stage() == Stage::Copying => {
                    Some(push::foreign_write(end))
                }
                std::cmp::Ordering::Less => {
                    Some(format!("Kafka has lost the offsets from {} on", found.log_end))
                }
                _ if found.log_start <= start => None,
                _ if run.state.borrow().must_keep_all() => Some(compare::deleted_below(found.log_start)),
                _ => {
                    // The source's retention is at work.
                    run.state.borrow_mut().is_compared = false;
                    None
                }
            };
            if let Some(why) = difference {
                topic.failures.borrow_mut().insert(partition, run.spoil(why).to_string());
            } else if (1..end).contains(&start) {
                searches.push(Place { topic: run.name, topic_id: run.id(), partition });
            }
        }
        for hides in
            for_each(&searches, async |place| fillers::hide_records(self.kafka, *place).await).await?
        {
            is_hidden |= hides;
        }
        Ok(is_hidden)
    }

    /// Only a new topic helps a spoiled one. But its records may be the last ones, so this first looks at the bucket.
    async fn explain_failures(&self, topic: &Progress<'_>, changed: Option<&str>) {
        let (run, mut more) =
            (&topic.run, String::from_iter(changed.map(|it| format!(". The likely cause: {it}"))));
        if run.is_spoiled.get() {
            let state = run.state.borrow().clone();
            let mut may_delete = state.beyond_bucket.is_empty();
            for (partition, log) in topic.partitions() {
                may_delete = may_delete
                    && self.bucket.still_has(&self.plan.backup.key, log, &state.lost_of(partition)).await;
            }
            // A backup that runs may copy the failed topic into a newer point.
            let anew = format!(
                "Delete the topic at the target, and repeat the command with --point {}",
                self.plan.backup.point
            );
            more += &format!(". {}", if may_delete { &anew } else { KEEP_TOPIC });
        }
        topic.failures.borrow_mut().values_mut().for_each(|why| *why += &more);
        if run.is_spoiled.get() {
            topic.fail_all("the topic has failed in another partition");
        }
    }

    fn settle_records(&self, topic: &Progress<'_>, report: &mut Report) -> Result<(), Failure> {
        let (name, state, saved) = (topic.run.name, topic.run.state.borrow(), topic.run.planned.saved);
        let (backup, mut is_shifted, mut partitions) = (self.plan.backup, false, Vec::new());
        for (partition, log) in topic.partitions() {
            let outcome = match (topic.failures.borrow().get(&partition), state.lost.get(&partition)) {
                (Some(why), _) => Outcome::Missing(why.clone()),
                (None, Some(lost)) => Outcome::AcceptedLoss(saved.loss(lost)),
                (None, None) => Outcome::Restored,
            };
            report.account.settle(Kind::Records, &partition_name(name, partition), outcome);
            if !topic.has_failed() {
                let record = self.record(name, partition)?;
                let (start, end) =
                    (record.map.first().map_or(0, |it| it.from + it.shift), record.window.kafka_end);
                is_shifted |= end != log.point_end && !saved.keeps_offsets;
                let (backup_start, backup_end) = (log.start(), log.point_end);
                report.ends.push(End {
                    topic: name.to_owned(),
                    partition,
                    start,
                    end,
                    backup_start,
                    backup_end,
                });
                partitions.push(Restored { saved: backup_start..backup_end, at_kafka: start..end });
            }
        }
        report.uncompared.extend((!state.is_compared).then(|| name.to_owned()));
        report.note_raised(saved, &state.raised);
        report.receipts.push(Receipt {
            name: name.to_owned(),
            id: topic.run.id(),
            saved_id: saved.id,
            point: backup.point,
            since_ms: self
                .choice
                .since_ms
                .filter(|_| saved.partitions.iter().any(|log| log.has_older_records)),
            is_partial: self.choice.before_ms.is_some()
                || !state.lost.is_empty()
                || backup.losses.iter().any(|loss| loss.kind == Kind::Topic && loss.name == saved.name),
            partitions,
            groups: Vec::new(),
            is_shifted,
            had_costly_gaps: self.choice.same_offsets
                && self.choice.topics.is_empty()
                && configs::is_compacted(&saved.configs),
            has_all_access: self.choice.topics.is_empty() && self.plan.acls.adds_all && self.plan.adds_quotas,
        });
        Ok(())
    }

    async fn restore_groups(&self, topics: &[Progress<'_>], report: &mut Report) -> Result<(), Failure> {
        let mut translated = HashMap::new();
        for (index, topic) in topics.iter().enumerate() {
            for (partition, log) in
                topic.partitions().filter(|(it, log)| topic.is_whole(*it) && !log.group_offsets.is_empty())
            {
                let map = self.record(topic.run.name, partition)?.map;
                // Kafka's log can begin above the backup's, if that begins with a long gap.
                let lowest = map.first().map_or(0, |first| first.from);
                let first_offset = translate(&map, lowest);
                for offset in &log.group_offsets {
                    translated.insert(
                        (index, partition, *offset),
                        (translate(&map, lowest.max(*offset)), first_offset),
                    );
                }
            }
        }
        let restore = async |(group, positions): (&String, &Vec<Position>)| {
            let commits = Vec::from_iter(positions.iter().filter_map(|it| {
                let (run, (offset, first_offset)) =
                    (&topics[it.topic].run, *translated.get(&(it.topic, it.partition, it.offset))?);
                let early_offset = run
                    .state
                    .borrow()
                    .early_offsets
                    .get(group)
                    .and_then(|all| all.get(&it.partition).copied());
                Some(Commit {
                    topic: run.name,
                    partition: it.partition,
                    offset,
                    metadata: &it.metadata,
                    first_offset,
                    early_offset,
                })
            }));
            let is_share = self.plan.backup.share_groups.contains(group);
            let kept = match commits.is_empty() {
                true => Ok(Vec::new()),
                false => lasting(
                    Box::pin(
                        self.kafka
                            .patiently(async || groups::restore(self.kafka, group, is_share, &commits).await),
                    )
                    .await,
                )?,
            };
            Ok::<_, Failure>((group.clone(), (kept, commits.len() == positions.len())))
        };
        let results = stream::iter(&self.plan.backup.groups).map(&restore).buffer_unordered(GROUPS_AT_ONCE);
        for (group, (kept, has_all)) in results.try_collect::<BTreeMap<_, _>>().await? {
            // The receipts are in the order of the topics.
            for topic in BTreeSet::from_iter(self.plan.backup.groups[&group].iter().map(|it| it.topic)) {
                report.receipts[topic]
                    .groups
                    .push((group.clone(), self.plan.backup.share_groups.contains(&group)));
            }
            report.refused_groups.extend(kept.is_err().then(|| group.clone()));
            report
                .kept_groups
                .extend(kept.as_ref().is_ok_and(|kept| !kept.is_empty()).then(|| group.clone()));
            let outcome = match kept {
                Err(why) => Outcome::Missing(why),
                Ok(_) if !has_all => {
                    Outcome::Missing("they wait for the records of their partitions".to_owned())
                }
                Ok(kept) if kept.is_empty() => Outcome::Restored,
                Ok(kept) => Outcome::LeftToOperator(format!(
                    "a consumer has committed at the target, so it stays in {}",
                    some_of(kept)
                )),
            };
            report.account.settle(Kind::GroupOffsets, &group, outcome);
        }
        Ok(())
    }
}
