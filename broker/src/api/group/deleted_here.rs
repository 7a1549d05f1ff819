//! Before a group's offsets in failed-over topics are deleted, the controller records that. A later switchover back to
//! Apache Kafka then deletes them there too, so they do not return (ADR 80).

use std::time::Duration;

use common::ids::TopicId;
use protocol::messages::GroupId;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::mirror::ControlMirrorRequest;
use protocol::mirror::mirror_commands::{DeletedOffsets, action};
use tracing::warn;

use crate::api::BrokerContext;
use broker_mirroring::report::report;

/// Groups can be deleted without a controller too.
const PATIENCE: Duration = Duration::from_secs(3);

/// Comes before the deletion, so no crash loses the entry. An entry does nothing while the offsets are still here.
pub async fn announce(broker: &BrokerContext, groups: &[GroupId], is_meant: impl Fn(&str) -> bool) {
    let (image, mut deleted_offsets) = (broker.metadata.image(), Vec::new());
    if image.mirrors.is_empty() {
        return;
    }
    for group in groups {
        let all_offsets = OffsetFetchRequestGroup::default().with_group_id(group.clone()).with_topics(None);
        let Ok(offsets) = broker.groups.fetch(all_offsets, false).await else { continue };
        for topic in offsets.topics.iter().filter(|topic| is_meant(&topic.name)) {
            if !image.records_of_deleted_offsets([(TopicId(topic.topic_id), group.as_str())]).is_empty() {
                deleted_offsets.push(DeletedOffsets { topic_id: topic.topic_id, group: group.0.clone() });
            }
        }
    }
    if deleted_offsets.is_empty() {
        return;
    }
    let request =
        ControlMirrorRequest { action: action::NOTE_DELETIONS, deleted_offsets, ..Default::default() };
    let reported =
        tokio::time::timeout(PATIENCE, report(&broker.mirroring, &broker.controller, request)).await;
    if !matches!(reported, Ok(Ok(()))) {
        warn!(
            "no controller has recorded the deletion of a group, so a switchover to Kafka may leave that group there"
        );
    }
}
