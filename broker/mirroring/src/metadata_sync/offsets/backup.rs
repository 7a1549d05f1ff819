//! How the rounds differ for a backup (ADR 180). A restore point must not have an offset whose results it lacks, so a
//! round waits for the records however long that takes. A restore should bring no group that the source has deleted.

use std::collections::BTreeMap;

use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::{DeleteShareGroupOffsetsRequest, TopicName};

use super::barrier::Copies;
use super::here::Here;
use super::ledger::Ledger;
use super::leftovers::Leftovers;
use super::node::{Node, group_id};
use super::plan::{BelowStart, Difference, Position};
use super::report::Round;
use super::{OffsetSync, source};

/// So long a round waits before it looks for groups without offsets, and at least so long between two such looks.
pub const HOLDING_PAUSE_MS: i64 = 3_000;
/// After so long a round asks the source again where its partitions end. Kafka allows no longer transaction by default.
pub const STANDSTILL_MS: i64 = 900_000;
/// A look reads all groups, so it gets only a share of the time.
const PAUSE_PER_LOOK_TIME: i64 = 20;

impl OffsetSync {
    /// While a round waits, it gives a group the log start wherever only the source has an offset. Without any offset,
    /// a restored group could begin at the end. Returns the time of the next look, which also repeats what has failed.
    pub(super) async fn hold_at_log_starts(&self, here: Here<'_>, copies: &Copies) -> i64 {
        let (began_ms, mut round) = (self.clock.steady_ms(), Round::default());
        if let Ok(metadata) = source::coordinators(&self.client, &mut round).await {
            let listings = source::listings(&self.client, &self.config, &metadata, &mut round).await;
            let all = BTreeMap::from_iter(listings.into_iter().map(|(id, listing)| (id, listing.chosen)));
            let (mut at_source, _) =
                source::offsets(&self.client, &metadata, all, here.topics, &mut round).await;
            for (group, stored) in here.offsets(at_source.keys().cloned().collect()).await {
                let Some((mut wanted, stored)) = at_source.remove(&group).zip(stored.ok()) else { continue };
                wanted.retain(|id, _| stored.get(id).is_none_or(|position| position.is_gone_at_source));
                for (id, position) in &mut wanted {
                    let log_start = copies.get(id).map_or(position.offset, |copy| copy.log_start);
                    *position = Position::at(log_start, Default::default());
                }
                let Some(difference) = Difference::of(wanted, stored) else { continue };
                let plan = difference.plan(copies, BelowStart::of(&group));
                let _ = here.write(&group, &plan.writes, false, BTreeMap::new()).await;
            }
        }
        let now_ms = self.clock.steady_ms();
        now_ms + HOLDING_PAUSE_MS.max((now_ms - began_ms) * PAUSE_PER_LOOK_TIME)
    }
}

/// A start offset has no field for a mark, as a committed offset has. The earlier points keep these groups, and the
/// next search finds those that are left.
pub async fn delete_share_groups(here: Here<'_>, found: &Leftovers, ledger: &Ledger) {
    for (group, ids) in found.iter().filter(|(group, _)| group.is_share && !ledger.has_offsets(group)) {
        let Some(broker) = here.coordinator(group) else { continue };
        let topics = ids.chunk_by(|one, next| one.topic_id == next.topic_id).filter_map(|ids| {
            let name = here.topics.by_id.get(&ids[0].topic_id)?.name.to_string();
            Some(DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(name.into())))
        });
        let request = DeleteShareGroupOffsetsRequest::default().with_group_id(group_id(group));
        let _ = Node::Here(here.peers, broker).ask(request.with_topics(topics.collect())).await;
    }
}
