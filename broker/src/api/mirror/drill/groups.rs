//! After the undo of a drill, this broker deletes those of its groups that only the tests have used.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::client::QUICK;
use common::names::OFFSETS_TOPIC;
use protocol::StrBytes;
use protocol::messages::{GroupId, ListGroupsRequest};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use uuid::Uuid;

use crate::api::BrokerContext;
use broker_mirroring::metadata_sync::offsets::node::{Node, check};
use broker_mirroring::source::{SourceClient, sight};

/// For each broker. Further groups stay, because no preview and no report would name them.
pub const MOST_GROUPS: usize = 1_000;
const PATIENCE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub async fn remove(broker: Arc<BrokerContext>, mirror: Arc<str>, drill: Uuid) {
    let (notes, began) = (&broker.mirroring.drills, Instant::now());
    while let Err(why) = try_to_remove(&broker, &mirror, drill).await {
        if began.elapsed() >= PATIENCE {
            warn!(%mirror, %why, "the groups of a drill's tests were not removed");
            notes.change(drill, |notes| notes.add_gap(&format!("could not remove its groups: {why}")));
            break;
        }
        sleep(RETRY_PAUSE).await;
    }
    notes.change(drill, |notes| notes.running_removals = notes.running_removals.saturating_sub(1));
}

async fn try_to_remove(broker: &BrokerContext, mirror: &str, drill: Uuid) -> Result<(), String> {
    for group in survey(broker, mirror, drill, BTreeSet::new()).await?.removable {
        let deleted = broker.groups.delete_test_group(GroupId(group.clone()), drill).await;
        if deleted.map_err(|code| code.name().to_owned())? {
            info!(mirror, group = group.as_str(), "the undo of a drill has removed the group of a test");
            broker.mirroring.drills.change(drill, |notes| notes.described.groups_removed.push(group));
        }
    }
    Ok(())
}

#[derive(Default)]
pub struct Survey {
    pub removable: Vec<StrBytes>,
    pub kept: Vec<StrBytes>,
    pub has_more: bool,
}

/// The preview and the removal both choose here. `to_undo` are the topics of a preview.
pub async fn survey(
    broker: &BrokerContext,
    mirror: &str,
    drill: Uuid,
    to_undo: BTreeSet<String>,
) -> Result<Survey, String> {
    let mut groups =
        broker.groups.test_groups(drill, to_undo).await.map_err(|code| code.name().to_owned())?;
    let mut survey = Survey { has_more: groups.len() > MOST_GROUPS, ..Survey::default() };
    groups.sort_unstable_by(|one, other| one.id.cmp(&other.id));
    groups.truncate(MOST_GROUPS);
    let mut at_source = BTreeSet::new();
    if groups.iter().any(|group| group.is_removable) {
        let client = broker
            .mirroring
            .manager
            .mirrors()
            .own_client(&Arc::<str>::from(mirror), &broker.metadata.image());
        at_source = timeout(QUICK, Box::pin(source_groups(&client)))
            .await
            .map_err(|_| "the source is unreachable")??;
    }
    for group in groups {
        let is_removable = group.is_removable && !at_source.contains(group.id.as_str());
        let list = if is_removable { &mut survey.removable } else { &mut survey.kept };
        list.push(group.id);
    }
    Ok(survey)
}

/// Fails unless the list is known to be complete (rules.md#could-not-ask).
async fn source_groups(client: &SourceClient) -> Result<BTreeSet<String>, String> {
    let names = [Arc::<str>::from(OFFSETS_TOPIC)];
    sight::check(client, &names).await.map_err(|why| why.to_string())?;
    let metadata = client.metadata(Some(&names[..])).await.map_err(|why| why.to_string())?;
    let has_coordinators = metadata.topics.get(OFFSETS_TOPIC).is_none_or(|topic| {
        topic.partitions.values().all(|one| one.leader.is_some_and(|id| metadata.brokers.contains_key(&id)))
    });
    if !has_coordinators || metadata.brokers.is_empty() {
        return Err("some groups of the source have no coordinator".to_owned());
    }
    let mut groups = BTreeSet::new();
    for (host, port) in metadata.brokers.values() {
        let address = format!("{host}:{port}");
        let listed = Node::Source(client, &address).ask(ListGroupsRequest::default()).await?;
        check(listed.error_code)?;
        groups.extend(listed.groups.iter().map(|group| group.group_id.as_str().to_owned()));
    }
    Ok(groups)
}
