//! Each partition of a mirror, as the brokers tell it.

use axum::Json;
use axum::extract::{Extension, Path};
use common::client::QUICK;
use common::process::concurrent::join_all;
use kagami_mirror::synchronous::status::{SyncStatus, join_sync};
use kagami_mirror::topics::partitions::{Answerer, DescribedPartition, Merged, hidden_topics};
use kagami_report::json::{AclSync, OffsetSync, PartitionRow, Synchronous};
use protocol::messages::BrokerId;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::describe_mirrors::DescribedMirror;
use serde::Serialize;
use utoipa::ToSchema;

use super::error::ApiError;
use super::{Client, incomplete};

/// One mirror at one moment.
pub(super) struct Look {
    /// Without its topics.
    pub head: DescribedMirror,
    pub partitions: Vec<DescribedPartition>,
    /// Says that the client may not see some topics.
    pub hidden: Option<String>,
    sync: SyncStatus,
    /// A broker that has answered.
    pub broker: i32,
}

/// If a leader does not answer, the other brokers still list its partitions.
pub(super) async fn look(client: &Client, mirror: &str) -> Result<Look, ApiError> {
    let mirror_names = Some(vec![mirror.to_owned().into()]);
    let request = DescribeMirrorsRequest { mirror_names, include_led_elsewhere: true, ..Default::default() };
    let (brokers, mut asked) = (client.brokers()?, Vec::new());
    for id in &brokers {
        asked.push(client.ask_broker(*id, request.clone(), QUICK));
    }
    let answers = join_all(asked).await;
    let (mut merged, mut first, mut failure) =
        (Merged::default(), None::<(i32, DescribedMirror)>, None::<ApiError>);
    let mut of_sync = Vec::new();
    for (id, answer) in brokers.into_iter().zip(answers) {
        let mut told = match answer.and_then(|mut response| response.mirrors.pop().ok_or_else(incomplete)) {
            Ok(told) => told,
            Err(refusal) if refusal.status.is_client_error() => return Err(refusal),
            Err(why) => {
                failure = Some(why);
                continue;
            }
        };
        // A broker answers only when it has the controller's metadata, so no answer is behind.
        let topics = std::mem::take(&mut told.topics);
        merged.take(Answerer::Broker(BrokerId(id)), false, mirror, told.warning.as_deref(), topics);
        of_sync.push(told.sync.take());
        match &mut first {
            None => first = Some((id, told)),
            // Only the mirror's coordinator tells these.
            Some((_, head)) => {
                head.group_offsets = head.group_offsets.take().or(told.group_offsets);
                head.acls = head.acls.take().or(told.acls);
            }
        }
    }
    let sync = join_sync(&Vec::from_iter(of_sync.iter().map(Option::as_ref)), failure.is_none());
    let (broker, head) = first.ok_or_else(|| failure.unwrap_or_else(incomplete))?;
    let hidden = (head.hidden_topics > 0).then(|| hidden_topics(mirror, head.hidden_topics));
    Ok(Look { head, partitions: merged.into_partitions(), hidden, sync, broker })
}

#[derive(Serialize, ToSchema)]
pub struct PartitionList {
    partitions: Vec<PartitionRow>,
    warnings: Vec<String>,
}

/// Shows the state, the offsets and the lag of each partition.
#[utoipa::path(
    get, path = "/v1/mirrors/{name}/partitions", params(("name" = String, Path)),
    responses(
        (status = 200, description = "The partitions", body = PartitionList),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn list_partitions(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
) -> Result<Json<PartitionList>, ApiError> {
    let Look { head, partitions, hidden, sync, .. } = Box::pin(look(&client, &name)).await?;
    let mut rows = Vec::from_iter(partitions.iter().map(PartitionRow::of));
    if let Some(first) = rows.first_mut() {
        first.warning = Some(head.warning.as_deref().map(str::to_owned));
        first.group_offsets = Some(head.group_offsets.as_ref().map(OffsetSync::of));
        first.sync = Some(Some(Synchronous::of(&sync)));
        first.acls = Some(head.acls.as_ref().map(AclSync::of));
    }
    Ok(Json(PartitionList { partitions: rows, warnings: Vec::from_iter(hidden) }))
}
