//! Finds what compaction has changed while a topic was not mirrored, so that the preview can warn. Even if both logs
//! end in equal batches, the log here may lack records, or keep a key whose tombstone has expired at the source.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use common::ids::Offset;
use common::metadata::commands::is_release;
use common::metadata::record::ConfigResourceType;
use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic};
use protocol::mirror::{DescribeMirrorHistoryRequest, DescribeMirrorHistoryResponse};
use protocol::{ApiKey, ErrorCode, Response};

use super::configs::SourceConfigs;
use super::{Plan, gone, source_code, unknown};
use crate::manager::{Planned, Positions};
use crate::source::comparing::{Compared, Gap};
use crate::source::lineage::At;
use crate::source::policy;
use crate::state::{SourceFailure, SourcePosition};

const CLEANUP_POLICY: &str = "cleanup.policy";

impl Plan {
    /// Only for topics of which the source has just answered, so that a silent source costs no second time-out.
    pub(super) async fn ask_policies(
        &self,
        asked: &[Planned],
        positions: &Positions,
        told: &mut SourceConfigs,
    ) {
        let answered = asked.iter().filter(|one| positions.get(&one.id).is_some_and(Result::is_ok));
        let topics: BTreeSet<_> = answered.map(|one| one.facts.topic.clone()).collect();
        if self.request.include_cuts {
            told.ask(&self.client, topics).await;
        }
    }

    pub(super) async fn with_cleaners(
        &self,
        one: &Planned,
        position: &SourcePosition,
        told: &SourceConfigs,
        planned: PlannedPartition,
    ) -> PlannedPartition {
        let kept_end = position.local.log_end.plus(-planned.records_to_delete);
        if !self.request.include_cuts || planned.records_to_delete < 0 || kept_end <= position.local.log_start
        {
            return planned;
        }
        let Some(partition) = self.mirroring.replicas.partition(one.id) else { return gone(one.id) };
        let (here, was_compacted) = partition.cleaning();
        // If the source does not tell its configs, those that the mirror has copied are the best guess.
        let source = told.of(&one.facts.topic).ok().and_then(policy::of_answer);
        if source.map_or(here.compact, |source| source.compacts) && planned.records_to_copy > 0 {
            let stay_ms = source.and_then(|source| source.delete_retention_ms);
            return PlannedPartition {
                tombstones_stay_ms: stay_ms.unwrap_or(here.delete_retention_ms),
                ..planned
            };
        }
        // If this cluster compacts by its own choice, its cleaner would thin a new copy too.
        let stays_compacted = here.compact && !self.follows_policy_of_source(&one.facts.topic);
        if !was_compacted || stays_compacted || !source.is_some_and(|source| source.keeps_all()) {
            return planned;
        }
        match self.first_gap(one, position.log_start..kept_end).await {
            Ok(gap) => PlannedPartition { lacks_records: gap == Gap::OnlyHere, ..planned },
            Err(why) => unknown(one.id.partition, source_code(&why), why.to_string()),
        }
    }

    /// A topic without a time gets the warning of tombstones, so a history that cannot be read hides nothing.
    pub(super) async fn add_failover_times(&self, topics: &mut [PlannedTopic]) {
        // With configs, the client adds the partitions of the other leaders later.
        let may_expire = |one: &PlannedPartition| {
            one.tombstones_stay_ms >= 0
                || (self.has_configs && one.error_code == ErrorCode::NotLeaderOrFollower.code())
        };
        if !topics.iter().flat_map(|topic| &topic.partitions).any(may_expire) {
            return;
        }
        let ages = if self.request.undo { self.released_here() } else { self.released_at_source().await };
        for topic in topics {
            topic.failed_over_ms_ago = ages.get(topic.name.as_str()).copied().unwrap_or(-1);
        }
    }

    /// How long ago each topic was last made writable. A history has its oldest entry first.
    fn released_here(&self) -> HashMap<String, i64> {
        let (mut ages, now_ms) = (HashMap::new(), self.mirroring.clock.now_ms());
        for entry in self.image.commands.iter().filter(|entry| *entry.mirror == *self.mirror) {
            let topics = entry.released.iter().flatten().filter_map(|id| self.image.topic_by_id(*id));
            ages.extend(topics.map(|topic| (topic.name.to_string(), age_ms(entry.at_ms, now_ms))));
        }
        ages
    }

    async fn released_at_source(&self) -> HashMap<String, i64> {
        if self.client.serves(ApiKey::DescribeMirrorHistory).await != Ok(true) {
            return HashMap::new();
        }
        match self.client.call(DescribeMirrorHistoryRequest::default().into()).await {
            Ok((Response::DescribeMirrorHistory(history), _)) => ages_in(&history),
            _ => HashMap::new(),
        }
    }

    /// Whether the mirror will replace the policy that is in force here.
    fn follows_policy_of_source(&self, topic: &str) -> bool {
        let configs = self.image.config(ConfigResourceType::Topic, topic);
        configs.is_some_and(|configs| configs.contains_key(CLEANUP_POLICY)) && !self.excludes(CLEANUP_POLICY)
    }

    async fn first_gap(&self, one: &Planned, there: Range<Offset>) -> Result<Gap, SourceFailure> {
        let (client, topic) = (&*self.client, &one.facts.topic);
        let leader = client.metadata(Some(std::slice::from_ref(topic))).await?.leader_of(topic, one.id)?;
        let address = leader.address();
        let at = At { topic: topic.clone(), partition: one.id.partition, epoch: leader.epoch };
        let logs = Compared {
            client,
            address: &address,
            at: &at,
            topic_id: one.id.topic_id,
            local: &*one.local,
            ahead: None,
        };
        logs.first_gap(there).await
    }
}

/// Both times are the source's, so the clocks of the two clusters need not agree. An older source tells no age.
fn ages_in(history: &DescribeMirrorHistoryResponse) -> HashMap<String, i64> {
    let mut ages = HashMap::new();
    for entry in history.entries.iter().filter(|entry| is_release(&entry.verb, entry.released.as_deref())) {
        let topics = entry.released.as_ref().unwrap_or(&entry.topics);
        ages.extend(topics.iter().map(|name| (name.to_string(), age_ms(entry.at_ms, history.now_ms))));
    }
    ages
}

/// -1: not known. An entry from the future shows that a clock is wrong, and must not pass for a new one.
fn age_ms(at_ms: i64, now_ms: i64) -> i64 {
    if now_ms < 0 { -1 } else { now_ms.saturating_sub(at_ms).max(-1) }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::mirror_commands::HistoryEntry;

    use super::*;

    #[test]
    fn the_age_of_a_failover_at_the_source_comes_from_the_clock_of_the_source() {
        let age = |now_ms| {
            let released = Some(vec!["orders".into()]);
            let entry =
                HistoryEntry { verb: "failover".into(), at_ms: 1_000, released, ..Default::default() };
            let history =
                DescribeMirrorHistoryResponse { entries: vec![entry], now_ms, ..Default::default() };
            ages_in(&history)["orders"]
        };
        assert_eq!([1_250, 1_000, 400, -1].map(age), [250, 0, -1, -1]);
    }
}
