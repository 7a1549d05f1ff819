//! What happens to the topics of one cluster. `partition` has the replicas, so a leader here always has its batches.

use super::super::ranges::{Open, Range, Run};
use super::super::{Checked, Mutation, Violation, require};
use super::image::{Object, Topic};
use super::{Event, PRODUCTION, World};

const RESTORED_LOG: &str =
    "a restored log has its last batch as the mark, and no batch above its leader epoch";
const NO_GROUP_SKIPS: &str = "a restored group skips no record that it has not read";
const MOST_TOPICS: usize = 3;

/// An object that waits for its commit.
pub struct Pending {
    topic: usize,
    epoch: u32,
    range: Range,
    seen_start: i64,
}

impl World<'_> {
    pub fn change_topic(&mut self, cluster: usize, event: Event) -> Checked {
        let image = &mut self.clusters[cluster].image;
        let (index, position) = (self.play.random.below(image.topics.len()), image.position());
        let term = if self.play.has(Mutation::RunNameLacksTerm) { 0 } else { position.term };
        let Some(topic) = image.topics.get_mut(index) else {
            image.topics.push(Topic { id: self.ids.next().unwrap_or_default(), ..Topic::default() });
            return Ok(());
        };
        if !topic.gap.is_empty() {
            if matches!(event, Event::Mend | Event::Elect) {
                for range in std::mem::take(&mut topic.gap) {
                    topic.tier.append(range, topic.batches[range.to as usize - 1].0);
                }
            }
            return Ok(());
        }
        let opened = Open { run: Run { term, ..position }, epoch: topic.epoch };
        let Topic { tier, batches, .. } = topic;
        let range = match event {
            Event::Upload => {
                batches.extend(self.ids.by_ref().take(2).map(|id| (id, topic.epoch)));
                topic.group = self.play.random.between(topic.group, batches.len() as i64);
                // An inherited run is given up if it has an object beyond the remote end.
                let is_clear = |run: Run| {
                    !self.bucket.objects.iter().any(|it| it.range.run == run && it.range.to > tier.end)
                };
                let inherited =
                    tier.open.filter(|it| self.play.has(Mutation::RunOutlivesItsLeader) && is_clear(it.run));
                let run = tier.run_of(topic.epoch).or(inherited.map(|open| open.run)).unwrap_or(opened.run);
                tier.open = Some(Open { run, ..opened });
                Range {
                    run,
                    from: tier.end,
                    to: self.play.random.between(tier.end + 1, batches.len() as i64),
                }
            }
            Event::Mend if tier.mark.is_some() && tier.mend.is_none_or(|open| open.epoch != topic.epoch) => {
                tier.mend = Some(opened);
                let from = (tier.start - 2).max(0);
                Range { run: opened.run, from, to: (from + 2).min(tier.end) }
            }
            _ => {
                let mut give_up = |topic: &Topic, offsets: std::ops::Range<i64>| {
                    if cluster == PRODUCTION {
                        self.promises.give_up(topic, offsets);
                    }
                };
                match event {
                    Event::Elect => elect(topic),
                    Event::Cut => {
                        let offset = (batches.len() as i64 - self.play.random.between(0, 6)).max(0);
                        give_up(topic, offset..i64::MAX);
                        topic.batches.truncate(offset as usize);
                        topic.tier.cut(offset, topic.batches.last().map(|(id, _)| *id));
                        topic.cuts.push((position.offset, offset));
                        (topic.epoch, topic.group) = (topic.epoch + 1, topic.group.min(offset));
                    }
                    Event::Expire => {
                        tier.raise_start(self.play.random.between(tier.start, batches.len() as i64));
                        give_up(topic, 0..topic.tier.start);
                    }
                    Event::DeleteTopic => give_up(&image.topics.remove(index), 0..i64::MAX),
                    _ => {}
                }
                return Ok(());
            }
        };
        let batches =
            Vec::from_iter(batches[range.from as usize..range.to as usize].iter().map(|(id, _)| *id));
        self.bucket.objects.push(Object { range, epoch: topic.epoch, batches });
        let pending = Pending { topic: topic.id, epoch: topic.epoch, range, seen_start: tier.start };
        self.clusters[cluster].pending.push(pending);
        Ok(())
    }

    pub fn commit(&mut self, cluster: usize) -> Checked {
        let held = &mut self.clusters[cluster];
        let index = self.play.random.below(held.pending.len());
        let Some(&Pending { topic, epoch, range, seen_start }) = held.pending.get(index) else {
            return Ok(());
        };
        let topic = held.image.topics.iter_mut().find(|it| it.id == topic && it.epoch == epoch);
        let is_mend = topic.as_ref().is_some_and(|it| it.tier.mend.is_some_and(|open| open.run == range.run));
        // A mend can take longer than the window.
        if is_mend && self.play.random.chance(900) {
            return Ok(());
        }
        held.pending.remove(index);
        let Some(topic) = topic else { return Ok(()) };
        let Topic { tier, batches, .. } = topic;
        if is_mend && seen_start == tier.start {
            tier.replace(range);
            // A lower log start comes with a new leader epoch, which ends the open run.
            topic.epoch += u32::from(range.from < seen_start);
        } else if is_mend {
            tier.mend = None;
            return Ok(());
        } else if tier.run_of(epoch) == Some(range.run) && tier.end == range.from {
            tier.append(range, batches[range.to as usize - 1].0);
            if cluster == PRODUCTION && !self.lost.contains(&range) {
                self.promises.add(topic, range);
            }
        } else {
            return Ok(());
        }
        self.check_present(cluster, &[range])
    }

    pub fn restore_topic(&mut self, cluster: usize) -> Checked {
        let image = &self.clusters[cluster].image;
        let Some((point, _)) = self.bucket.points.get(self.play.random.below(self.bucket.points.len()))
        else {
            return Ok(());
        };
        let old = point.topics.get(self.play.random.below(point.topics.len())).filter(|old| {
            image.lists(point.position())
                || self.has_anchor(cluster, &old.tier.ranges)
                || self.play.has(Mutation::RestoresUnlistedPoint)
        });
        let Some(old) = old.cloned() else { return Ok(()) };
        if image.has_passed(point.position()) {
            self.check_group_at_original(cluster, &old, point.offset)?;
        }
        if image.topics.len() == MOST_TOPICS {
            return Ok(());
        }
        let end = self.play.random.between(old.tier.start, old.tier.end + 4).min(old.tier.end);
        let batches = old.batches[..end as usize].to_vec();
        let (mut tier, last) = (old.tier.clone(), batches.last().map(|(id, _)| *id));
        tier.cut(end, if self.play.has(Mutation::RestoreKeepsMark) { tier.mark } else { last });
        let epoch = if self.play.has(Mutation::RestoreBeginsAtEpochZero) { 0 } else { old.epoch + 1 };
        if self.play.has(Mutation::RestoreContinuesRun) {
            tier.open = old.tier.open.map(|open| Open { epoch, ..open });
        }
        let is_sound = batches.iter().all(|(_, written)| *written <= epoch)
            && (tier.mark.is_none() || tier.mark == last);
        require(is_sound, RESTORED_LOG, || format!("{tier:?} under epoch {epoch}"))?;
        let id = self.ids.next().unwrap_or_default();
        let mut topic = Topic { id, epoch, tier, batches, ..Topic::default() };
        // Producers are quicker than the restore of the group.
        topic.batches.extend(self.ids.next().map(|id| (id, epoch)));
        topic.group = self.restored_offset(&old, &topic, end)?;
        self.clusters[cluster].image.topics.push(topic);
        Ok(())
    }

    fn check_group_at_original(&self, cluster: usize, old: &Topic, point: u64) -> Checked {
        let Some(topic) = self.clusters[cluster].image.topics.iter().find(|it| it.id == old.id) else {
            return Ok(());
        };
        let later = topic
            .cuts
            .iter()
            .filter(|(id, _)| *id > point && !self.play.has(Mutation::GroupIgnoresLaterCuts));
        self.restored_offset(old, topic, later.fold(old.tier.end, |end, (_, cut)| end.min(*cut))).map(drop)
    }

    fn restored_offset(&self, old: &Topic, topic: &Topic, end: i64) -> Result<i64, Violation> {
        let end =
            if self.play.has(Mutation::GroupIsLoweredToLogEnd) { topic.batches.len() as i64 } else { end };
        let offset = old.group.min(end) as usize;
        let has_read = topic.batches.get(..offset) == Some(&old.batches[..offset]);
        require(has_read, NO_GROUP_SKIPS, || format!("offset {offset} of {old:?} in {topic:?}"))?;
        Ok(offset as i64)
    }
}

/// Uncleanly: what is not uploaded is lost.
pub fn elect(topic: &mut Topic) {
    topic.epoch += 1;
    topic.batches.truncate(topic.gap.last().map_or(topic.tier.end, |range| range.to) as usize);
    topic.group = topic.group.min(topic.batches.len() as i64);
}
