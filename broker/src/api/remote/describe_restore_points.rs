//! DescribeRestorePoints: lists the points of the bucket, from which an operator chooses one to restore.

use common::metadata::tier::Owner;
use common::service::Call;
use protocol::restore::{DescribeRestorePointsRequest, DescribeRestorePointsResponse, DescribedOwner};
use protocol::rights::{Kind, Verb};

use super::{Refusal, objects};
use crate::api::BrokerContext;
use broker_tier::points::folders::catalog;
use broker_tier::points::reading::describe_catalog;

fn described(owner: &Owner, is_present: bool, adopted_ms: Option<i64>) -> DescribedOwner {
    let cluster_id = owner.cluster_id.to_string().into();
    DescribedOwner { cluster_id, id: owner.id.0, is_present, adopted_ms: adopted_ms.unwrap_or(-1) }
}

pub(super) async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: &DescribeRestorePointsRequest,
) -> Result<DescribeRestorePointsResponse, Refusal> {
    if let Some(topic) = request.topic.as_deref() {
        call.require(Verb::Describe, Kind::Topic, topic)
            .map_err(|denied| Refusal::new(denied.code(), denied))?;
    }
    let image = broker.metadata.image();
    let mut response = DescribeRestorePointsResponse {
        window_ms: broker.config.current().tiering.restore_window_ms,
        ..Default::default()
    };
    response
        .owners
        .extend(image.tiers.earlier_owners.iter().map(|it| described(&it.owner, false, it.adopted_ms)));
    response.owners.extend(image.tiers.owner.as_ref().map(|owner| described(owner, true, None)));
    // A restore of the metadata can forget all points, and the owner too.
    if !image.tiers.points.is_empty() || broker.replicas.tiering().objects.is_some() {
        let objects = objects(broker)?;
        let catalog = catalog(objects.store(), &image).await?;
        let forgotten = catalog.0.keys().filter(|owner| response.owners.iter().all(|it| it.id != owner.id.0));
        let forgotten = Vec::from_iter(forgotten.map(|owner| described(owner, false, None)));
        response.owners.extend(forgotten);
        let topic = request.topic.as_deref();
        response.points = describe_catalog(objects.store(), &catalog, topic, Some(&image)).await?;
    }
    Ok(response)
}
