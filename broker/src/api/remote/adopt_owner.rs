//! AdoptOwner: the broker looks at the bucket and asks the leaders, and the controller decides.

use std::time::Duration;

use common::ids::{BrokerId, OwnerId};
use common::metadata::MetadataImage;
use common::metadata::tier::{Adoption, Owner, TierProposal};
use common::process::concurrent::join_all;
use protocol::ErrorCode;
use protocol::restore::{AdoptOwnerRequest, AdoptOwnerResponse, AssistRestoreRequest};
use tokio::time::Instant;
use tracing::info;

use super::assist_restore::ask;
use super::{Refusal, objects, propose, time_limit};
use crate::api::BrokerContext;
use crate::tier::owner_object::OwnerObject;
use crate::tier::paths::owner_key;
use crate::tier::points::folders::{newest_point_age_ms, owners_of, unnamed_objects};

const LEADER_PATIENCE: Duration = Duration::from_secs(10);

pub(super) async fn handle(
    broker: &BrokerContext,
    request: &AdoptOwnerRequest,
) -> Result<AdoptOwnerResponse, Refusal> {
    let count_until = Instant::now() + time_limit(request.timeout_ms) / 2;
    let (image, id) = (broker.metadata.image(), OwnerId(request.owner));
    let unknown =
        || Refusal::new(ErrorCode::ResourceNotFound, format!("this cluster has no earlier owner {id}"));
    let present = image.tiers.owner.clone().ok_or_else(unknown)?;
    // With another bucket, the broker would overlook the points of a running cluster.
    broker.replicas.tiering().ownership.check(&image)?;
    let objects = objects(broker)?;
    let store = objects.store();
    let mut others = owners_of(store, &present.cluster_id).await?;
    let owner = find(&image, &others, id).ok_or_else(unknown)?;
    others.retain(|other| *other != present);
    let newest_point_age_ms = newest_point_age_ms(store, &others).await?;
    let incomplete_partitions = incomplete_partitions(broker, &image).await;
    let adoption =
        Adoption { owner: owner.clone(), adopter: present.id, newest_point_age_ms, incomplete_partitions };
    propose(broker, TierProposal::Adopt { adoption: adoption.clone(), validate_only: true }).await?;

    let mut response = AdoptOwnerResponse {
        was_adopted: image.tiers.adopted_ms(&owner).is_some(),
        window_ms: broker.config.current().tiering.restore_window_ms,
        ..Default::default()
    };
    if request.validate_only {
        response.unnamed = Some(unnamed_objects(store, &image, &owner, count_until).await?);
        return Ok(response);
    }
    let (key, object) = (owner_key(&owner), OwnerObject { owner, adopter: Some(present.id) });
    store.put(&key, vec![object.encode().into()]).await?;
    propose(broker, TierProposal::Adopt { adoption, validate_only: false }).await?;
    info!(owner = %id, "adopted a folder of the bucket");
    Ok(response)
}

/// A recovery can forget an owner, and an owner may have written nothing.
fn find(image: &MetadataImage, in_bucket: &[Owner], id: OwnerId) -> Option<Owner> {
    let earlier = image.tiers.earlier_owners.iter().map(|earlier| &earlier.owner);
    earlier.chain(in_bucket).find(|owner| owner.id == id).cloned()
}

/// A broker that does not answer counts with the tiered partitions that it leads, and at least with one.
async fn incomplete_partitions(broker: &BrokerContext, image: &MetadataImage) -> u32 {
    let brokers: Vec<BrokerId> =
        image.brokers.iter().filter(|(_, it)| !it.fenced).map(|(id, _)| *id).collect();
    let request = AssistRestoreRequest {
        metadata_offset: image.offset.0,
        counts_incomplete: true,
        ..Default::default()
    };
    let asked: Vec<_> = brokers.iter().map(|id| ask(broker, *id, request.clone(), LEADER_PATIENCE)).collect();
    let answers = join_all(asked).await;
    let led_by = |id: BrokerId| {
        let tiered = image.tiers.partitions.keys().filter_map(|partition| image.partition(*partition));
        tiered.filter(|partition| partition.registration.leader == Some(id)).count() as u32
    };
    let counts = brokers.into_iter().zip(answers).map(|(id, answer)| match answer {
        Ok(answer) => answer.incomplete_partitions.unsigned_abs(),
        Err(_) => led_by(id).max(1),
    });
    counts.fold(0, u32::saturating_add)
}
