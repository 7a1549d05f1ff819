//! Carries a plan out. A topic that fails holds up no other topic, and each step may be repeated.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};

use common::process::clock::{Clock, SystemClock};
use common::process::fault;
use common::words::{count, flag, some_of};
use futures::{StreamExt, stream};
use protocol::mirror::push_state::{PushRecord, translate};
use serde_json::json;

use super::bucket::Bucket;
use super::configs::{self, RETENTION_BYTES, RETENTION_MS};
use super::groups::{self, Commit};
use super::kafka::{Kafka, Place, patiently};
use super::meter::Meter;
use super::plan::{Plan, PlannedTopic, Stage, TopicState};
use super::push::{self, BEGIN_ANEW, Partition, foreign_write};
use super::records::Records;
use super::state::Directory;
use super::{access, compare, fillers, topics};
use crate::failure::{self, Failure};
use crate::output;

/// Each holds a few pieces of 4 MiB, so this bounds the memory.
const PARTITIONS_AT_ONCE: usize = 16;
const MOST_FAILURES_SHOWN: usize = 20;
const OUTSIDE_KAFKA: [&str; 2] = [
    "  - If an offset that is stored outside Kafka lies above the listed end, lower it to that end.",
    "  - Wipe the local state of Kafka Streams applications.",
];
const RESUMING: [&str; 3] = [
    "The topics have new ids, so the backup does not follow them by itself. To resume it:",
    "  - For a new Kafka, set up a new backup, with another prefix in remote.log.store.url.",
    "  - For a topic that has its old name in the old Kafka, delete its old copy at the backup machine.",
];

pub struct Steps<'a> {
    pub kafka: &'a Kafka,
    pub bucket: &'a Bucket,
    pub directory: &'a Directory,
    pub plan: &'a Plan<'a>,
    pub producer_id: i64,
    pub compares: bool,
}

#[derive(Clone, Copy)]
enum Pass {
    Push,
    Compare,
}

/// The first failure of each topic, by the topic's index.
type Failures = BTreeMap<usize, Failure>;

/// Notes the failure of one topic. If Kafka or the bucket stays away, the whole command ends.
fn fail(failures: &mut Failures, index: usize, failure: Failure) -> Result<(), Failure> {
    if matches!(failure, Failure::TimedOut(_)) {
        return Err(failure::and(failure, "To continue the restore, repeat the command"));
    }
    failures.entry(index).or_insert(failure);
    Ok(())
}

fn about(name: &str, failure: Failure) -> Failure {
    match failure {
        Failure::TimedOut(why) => Failure::timed_out(format!("{name}: {why}")),
        other => Failure::refused(format!("{name}: {other}")),
    }
}

impl Steps<'_> {
    pub fn now_ms(&self) -> i64 {
        SystemClock::new().now_ms()
    }

    /// Of a partition whose push has ended.
    pub fn record(&self, topic: &str, partition: i32) -> Result<PushRecord, Failure> {
        let lost =
            || format!("the state of {topic}-{partition} is lost. {}", self.directory.how_to_begin_anew());
        self.directory
            .push(topic, partition)?
            .map(|stored| stored.record)
            .ok_or_else(|| Failure::refused(lost()))
    }

    pub async fn run(&self) -> Result<(), Failure> {
        let (plan, mut states, mut failures) = (self.plan, Vec::<TopicState>::new(), Failures::new());
        access::add_acls(self.kafka, &plan.first_acls).await?;
        for topic in &plan.topics {
            states.push(Box::pin(topics::open(self.kafka, self.directory, topic)).await?);
        }
        Box::pin(self.pass(Pass::Push, &states, &mut failures)).await?;
        if self.compares {
            Box::pin(self.pass(Pass::Compare, &states, &mut failures)).await?;
            for (index, (topic, state)) in plan.topics.iter().zip(&mut states).enumerate() {
                if state.stage == Stage::Copying {
                    state.is_compared = !failures.contains_key(&index);
                    self.directory.store_topic(&topic.saved.new_name, state)?;
                }
            }
        }
        let (mut finished, mut hidden) = (Vec::new(), Vec::<&str>::new());
        for (index, (topic, state)) in plan.topics.iter().zip(&mut states).enumerate() {
            if state.stage == Stage::Copying && !failures.contains_key(&index) {
                match Box::pin(self.check_ends(topic, state)).await {
                    Ok(is_hidden) => hidden.extend(is_hidden.then_some(topic.saved.new_name.as_str())),
                    Err(failure) => fail(&mut failures, index, failure)?,
                }
            }
            if !failures.contains_key(&index) {
                Box::pin(self.configure(topic, state)).await?;
                finished.push(index);
            }
        }
        let mut troubles = Vec::from_iter(failures.values().map(Failure::to_string));
        Box::pin(self.restore_groups(&finished, &mut troubles)).await?;
        if troubles.is_empty() {
            fault::point("restore.access", &plan.target.name).await;
            Box::pin(access::add_last(self.kafka, plan)).await?;
        }
        self.report(&finished, &hidden)?;
        if troubles.is_empty() {
            access::print_commands(plan);
            let others = plan.topics.iter().zip(&states).filter(|(_, state)| !state.is_compared);
            let others = some_of(others.map(|(topic, _)| &topic.saved.new_name));
            let compared = match others.as_str() {
                "" => " Kafka's records equal the backup.".to_owned(),
                _ if states.iter().all(|state| !state.is_compared) => String::new(),
                names => format!(" These were not compared: {names}. The others equal the backup."),
            };
            let line =
                format!("Restored {} to {}.{compared}", count(finished.len(), "topic"), plan.target.name);
            return output::done(&line, json!({ "compared": others.is_empty() }));
        }
        let more = troubles.len().saturating_sub(MOST_FAILURES_SHOWN);
        troubles.truncate(MOST_FAILURES_SHOWN);
        troubles.extend((more > 0).then(|| format!("and {more} more")));
        Err(Failure::refused(format!("the restore is not finished:\n  {}", troubles.join("\n  "))))
    }

    async fn pass(&self, pass: Pass, states: &[TopicState], failures: &mut Failures) -> Result<(), Failure> {
        let all = self.plan.topics.iter().zip(states).enumerate();
        let due =
            Vec::from_iter(all.filter(|(index, (_, state))| {
                state.stage == Stage::Copying && !failures.contains_key(index)
            }));
        let all_bytes =
            due.iter().map(|(_, (topic, _))| topic.saved.size_bytes()).fold(0, u64::saturating_add);
        let meter = Meter::begin(if matches!(pass, Pass::Push) { "Restored" } else { "Compared" }, all_bytes);
        let abandoned = vec![Cell::new(false); states.len()];
        let mut partitions = Vec::new();
        for (index, (topic, state)) in due {
            for (partition, log) in (0..).zip(&topic.saved.partitions) {
                let place =
                    Place { topic: &topic.saved.new_name, topic_id: state.id.unwrap_or_default(), partition };
                let (keeps_offsets, is_abandoned) = (topic.keeps_offsets, &abandoned[index]);
                let of = Partition { steps: self, meter: &meter, place, log, keeps_offsets, is_abandoned };
                partitions.push((index, of));
            }
        }
        let runs = stream::iter(&partitions).map(|(index, of)| async move {
            let result = match pass {
                Pass::Push => Box::pin(push::run(of)).await,
                Pass::Compare => Box::pin(compare::run(of)).await,
            };
            (*index, result.map_err(|failure| about(&of.name(), failure)))
        });
        let mut results = runs.buffer_unordered(PARTITIONS_AT_ONCE);
        while let Some((index, result)) = results.next().await {
            let Err(failure) = result else { continue };
            fail(failures, index, failure)?;
            // The other topics may take hours.
            if !abandoned[index].replace(true) && states.len() > 1 {
                eprintln!("warning: {}. The other topics go on.", failures[&index]);
            }
        }
        Ok(())
    }

    /// The push of a topic may have ended hours ago. True: Kafka's searches by time miss its records.
    async fn check_ends(&self, topic: &PlannedTopic<'_>, state: &TopicState) -> Result<bool, Failure> {
        let (name, topic_id) = (topic.saved.new_name.as_str(), state.id.unwrap_or_default());
        fault::point("restore.ends", name).await;
        let ends = self.kafka.log_ends(name, topic_id, topic.saved.partitions.len()).await;
        let mut is_hidden = false;
        for (partition, found) in (0..).zip(ends.map_err(|failure| about(name, failure))?) {
            let (record, place) = (self.record(name, partition)?, Place { topic: name, topic_id, partition });
            let end = record.window.kafka_end;
            if found != end {
                let lost =
                    || Failure::refused(format!("Kafka has lost the offsets from {found} on. {BEGIN_ANEW}"));
                let failure = if found > end { foreign_write(end) } else { lost() };
                return Err(about(&format!("{name}-{partition}"), failure));
            }
            if record.map.first().is_some_and(|first| (1..end).contains(&(first.from + first.shift))) {
                is_hidden = is_hidden || fillers::hide_records(self.kafka, place).await?;
            }
        }
        Ok(is_hidden)
    }

    async fn configure(&self, topic: &PlannedTopic<'_>, state: &mut TopicState) -> Result<(), Failure> {
        let name = topic.saved.new_name.as_str();
        if state.stage == Stage::Configured {
            return Ok(());
        }
        // Once Kafka has the source's configs, it may delete records, and no comparison would hold.
        state.stage = Stage::Copied;
        self.directory.store_topic(name, state)?;
        let mut wanted = topic.configs.clone();
        if topic.overdue.raises_age {
            let mut first_ms = self.now_ms();
            for log in &topic.saved.partitions {
                let first = Records::new(self.bucket, log).first().await?;
                first_ms = first.map_or(first_ms, |(_, time_ms)| time_ms.min(first_ms));
            }
            let raised = configs::raised_retention_ms(&wanted, first_ms, self.now_ms());
            wanted.insert(RETENTION_MS.to_owned(), raised.to_string());
        }
        let changes = configs::giving_back(&wanted, &topic.borrowed, &state.former);
        let refused = some_of(topics::give_back(self.kafka, name, changes).await?);
        if !refused.is_empty() {
            eprintln!(
                "warning: Kafka refuses the source's values of these configs of {name}. Set them yourself: {refused}"
            );
        }
        fault::point("restore.configured", name).await;
        state.stage = Stage::Configured;
        self.directory.store_topic(name, state)
    }

    async fn restore_groups(&self, finished: &[usize], troubles: &mut Vec<String>) -> Result<(), Failure> {
        let backup = self.plan.backup;
        let mut translated = HashMap::new();
        for &index in finished {
            let saved = &backup.topics[index];
            for (partition, log) in (0..).zip(&saved.partitions) {
                let map = self.record(&saved.new_name, partition)?.map;
                // Kafka's log can begin above the backup's, if that begins with a long gap.
                let lowest = map.first().map_or(0, |first| first.from);
                for offset in &log.group_offsets {
                    translated.insert((index, partition, *offset), translate(&map, lowest.max(*offset)));
                }
            }
        }
        let (mut kept, mut refused) = (Vec::<&String>::new(), Vec::<&String>::new());
        for (group, positions) in &backup.groups {
            let commits = Vec::from_iter(positions.iter().filter_map(|it| {
                let offset = *translated.get(&(it.topic, it.partition, it.offset))?;
                let topic = backup.topics[it.topic].new_name.as_str();
                Some(Commit { topic, partition: it.partition, offset, metadata: &it.metadata })
            }));
            if commits.is_empty() {
                continue;
            }
            match Box::pin(patiently(async || groups::restore(self.kafka, group, &commits).await)).await {
                Ok(offsets) if offsets.is_empty() => {}
                Ok(offsets) => {
                    if kept.len() < MOST_FAILURES_SHOWN {
                        println!("Group {} stays in {}.", crate::admin::printable(group), some_of(&offsets));
                    }
                    kept.push(group);
                }
                Err(stall @ Failure::TimedOut(_)) => return Err(stall),
                Err(failure) => {
                    troubles.push(failure.to_string());
                    refused.push(group);
                }
            }
        }
        if !kept.is_empty() {
            println!(
                "These groups keep the offsets that they already had at the target: {}.",
                some_of(&kept)
            );
        }
        output::fields(json!({ "kept_groups": kept, "refused_groups": refused }));
        Ok(())
    }

    fn report(&self, finished: &[usize], hidden: &[&str]) -> Result<(), Failure> {
        let (mut rows, mut ends, mut shifted) = (Vec::new(), Vec::new(), Vec::<&str>::new());
        for &index in finished {
            let saved = &self.plan.backup.topics[index];
            let name = saved.new_name.as_str();
            for (partition, log) in (0..).zip(&saved.partitions) {
                let end = self.record(name, partition)?.window.kafka_end;
                rows.push(vec![
                    name.to_owned(),
                    partition.to_string(),
                    end.to_string(),
                    log.end().to_string(),
                ]);
                ends.push(
                    json!({ "topic": name, "partition": partition, "end": end, "backup_end": log.end() }),
                );
                if end < log.end() && shifted.last() != Some(&name) {
                    shifted.push(name);
                }
            }
        }
        output::fields(json!({ "ends": ends }));
        if rows.is_empty() {
            return Ok(());
        }
        output::print_table(&["topic", "partition", "end", "end in the backup"], rows);
        let renamed = self.plan.backup.topics.iter().find(|saved| saved.name != saved.new_name);
        let moving = renamed.map(|it| format!("If applications move from {} to {}:", it.name, it.new_name));
        let mut lines = vec![moving.unwrap_or_else(|| "Before producers start:".to_owned())];
        if !shifted.is_empty() {
            let names = some_of(shifted);
            lines.push(format!(
                "  - Reset all offsets that applications store outside Kafka for these topics: {names}."
            ));
        }
        lines.extend(OUTSIDE_KAFKA.map(str::to_owned));
        match renamed.map(|saved| &saved.new_name) {
            Some(name) => lines.push(format!("The backup copies {name} only if its mirror includes it.")),
            None => lines.extend(RESUMING.map(str::to_owned)),
        }
        if !hidden.is_empty() {
            lines.push(format!(
                "Start no consumer from a time until Kafka's next retention check, by default within five minutes. \
                 Until then, filler records hide these topics from searches by time: {}.",
                some_of(hidden)
            ));
        }
        let commands = finished.iter().filter_map(|index| self.lowering_command(&self.plan.topics[*index]));
        let commands = Vec::from_iter(commands.map(|command| format!("  {}", output::next(command))));
        if !commands.is_empty() {
            lines.push(
                "A raised retention keeps overdue records. In three days, set the source's again:".to_owned(),
            );
            lines.extend(commands);
        }
        println!("\n{}\n", lines.join("\n"));
        output::fields(json!({ "advice": lines }));
        Ok(())
    }

    /// `None`: the topic has the source's retention already.
    fn lowering_command(&self, topic: &PlannedTopic<'_>) -> Option<String> {
        let keys = [(RETENTION_MS, topic.overdue.raises_age), (RETENTION_BYTES, topic.overdue.lifts_size)];
        let raised = keys.into_iter().filter(|(_, is_raised)| *is_raised);
        let values = String::from_iter(raised.filter_map(|(key, _)| {
            configs::number(&topic.saved.configs, key).map(|value| format!(" --config {key}={value}"))
        }));
        let (flags, name) = (&self.plan.target.flags, flag("--topic", &topic.saved.new_name));
        (!values.is_empty()).then(|| format!("kagami topic alter {flags} {name}{values}"))
    }
}
