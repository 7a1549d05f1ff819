//! Reads where Kafka's groups stand, before the push replaces their offsets. Only these offsets tell which records of
//! the tail were processed. The push writes no offset of a partition before that partition is prepared.

use std::collections::HashMap;
use std::sync::Arc;

use common::ids::TopicIdPartition;
use common::metadata::MetadataImage;
use kagami_mirror::reason::Refusal;
use tokio::sync::Mutex;

use super::{not_answered, not_known};
use crate::metadata_sync::offsets::node::Node;
use crate::metadata_sync::offsets::plan::Topics;
use crate::source::SourceClient;

#[derive(Default)]
struct Offsets {
    by_partition: HashMap<TopicIdPartition, Vec<(Arc<str>, i64)>>,
    /// The groups that Kafka has refused to show.
    unread: Vec<Arc<str>>,
}

/// A mirror, and the id of the starts of one failback.
type Failback = (Arc<str>, i64);

/// One reading serves all partitions of a failback.
static NEWEST: Mutex<Option<(Failback, Offsets)>> = Mutex::const_new(None);

/// As text, with a line for each group. `None`: no group has an offset in this partition.
pub async fn table(
    client: &SourceClient,
    image: &MetadataImage,
    (topic, id): (&str, TopicIdPartition),
    start_id: i64,
) -> Result<Option<String>, Refusal> {
    let (mut newest, failback) = (NEWEST.lock().await, (client.mirror.clone(), start_id));
    let (_, offsets) = match &mut *newest {
        Some(known) if known.0 == failback => known,
        other => other.insert((failback, read(client, image).await?)),
    };
    let known =
        offsets.by_partition.get(&id).into_iter().flatten().map(|(group, at)| (group, at.to_string()));
    let all = known.chain(offsets.unread.iter().map(|group| (group, "unknown".to_owned())));
    let lines = all.map(|(group, at)| format!("{}\t{topic}\t{}\t{at}\n", group.escape_debug(), id.partition));
    let lines = String::from_iter(lines);
    Ok((!lines.is_empty()).then(|| format!("GROUP\tTOPIC\tPARTITION\tCURRENT-OFFSET\n{lines}")))
}

async fn read(client: &SourceClient, image: &MetadataImage) -> Result<Offsets, Refusal> {
    let (settings, mut offsets) = (client.settings(), Offsets::default());
    // The push leaves the other groups as they are.
    let Some(filter) = &settings.groups else { return Ok(offsets) };
    let pushed = image.pushes.keys().filter_map(|id| image.topic_by_id(*id));
    let topics = Topics::default().with_coming(pushed.map(|it| (it.name.clone(), it.id, i32::MAX)).collect());
    let brokers = client.metadata(Some(&[])).await.map_err(not_answered)?.brokers;
    for address in Vec::from_iter(brokers.values().map(|(host, port)| format!("{host}:{port}"))) {
        let node = Node::Source(client, &address);
        let list = || async {
            node.list(filter).await.map_err(|why| not_known(format!("the groups at Kafka: {why}")))
        };
        let mut groups = list().await?.chosen;
        groups.retain(|group| !group.is_share);
        let mut read = node.read(groups.clone(), &topics).await;
        // A coordinator that is lost or loading fails the listing. An error that outlasts it is a refusal.
        if read.iter().any(|(_, positions)| positions.is_err()) {
            list().await?;
            read = node.read(groups, &topics).await;
        }
        for (group, positions) in read {
            offsets.unread.extend(positions.is_err().then(|| group.id.clone()));
            for (id, position) in positions.unwrap_or_default() {
                offsets.by_partition.entry(id).or_default().push((group.id.clone(), position.offset.0));
            }
        }
    }
    Ok(offsets)
}
