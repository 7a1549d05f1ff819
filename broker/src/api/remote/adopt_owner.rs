//! AdoptOwner: an operator lets the sweep clean an earlier owner's folder. The broker refuses if that cluster may still
//! run, or if forgotten records would be lost without the operator's agreement. Then the controller decides.

use std::time::Duration;

use common::adoption::loss_sentences;
use common::ids::{BrokerId, OwnerId};
use common::metadata::MetadataImage;
use common::metadata::tier::{Adoption, Owner, TierProposal};
use common::process::concurrent::join_all;
use common::words::{duration_ms, some_of};
use protocol::ErrorCode;
use protocol::restore::{AdoptOwnerRequest, AdoptOwnerResponse, AdoptionLoss, AssistRestoreRequest};
use tokio::time::Instant;
use tracing::{info, warn};

use super::assist_restore::ask;
use super::{Refusal, objects, present_owner, propose, time_limit};
use crate::api::BrokerContext;
use broker_tier::owner_object::OwnerObject;
use broker_tier::paths::{adoption_key, owner_key};
use broker_tier::points::audit::{self, Audit};
use broker_tier::points::catalog::Catalog;
use broker_tier::points::folders::{Silence, catalog, is_adopted, silences, unnamed_objects};
use broker_tier::points::release::Release;

const LEADER_PATIENCE: Duration = Duration::from_secs(10);
const MOST_NAMED: usize = 1_000;

pub(super) async fn handle(
    broker: &BrokerContext,
    request: &AdoptOwnerRequest,
) -> Result<AdoptOwnerResponse, Refusal> {
    let count_until = Instant::now() + time_limit(request.timeout_ms) / 2;
    let (image, id) = (broker.metadata.image(), OwnerId(request.owner));
    let unknown =
        || Refusal::new(ErrorCode::ResourceNotFound, format!("this cluster has no earlier owner {id}"));
    let present = image.tiers.owner.clone().ok_or_else(unknown)?;
    if id == present.id {
        return present_owner::handle(broker, &image, &present, request).await;
    }
    // With another bucket, the broker would overlook the points of a running cluster.
    broker.replicas.tiering().ownership.check(&image)?;
    let objects = objects(broker)?;
    let store = objects.store();
    let catalog = catalog(store, &image).await?;
    let owner = find(&image, &catalog, id).ok_or_else(unknown)?;
    if let Some(newest) = catalog.lacks_newest_listed(&image) {
        let why = format!(
            "the store's listing lacks the restore point {}, so it may also lack those of a running cluster. Repeat \
             the command after the next restore point",
            newest.key()
        );
        return Err(Refusal::new(ErrorCode::KafkaStorageError, why));
    }
    let interval_ms = broker.config.current().tiering.restore_interval_ms;
    let silences = silences(store, &catalog, &present, interval_ms).await?;
    let was_adopted = is_adopted(store, &image, &catalog, &owner).await?;
    // The controller refuses an owner of another cluster id.
    let found = match was_adopted || owner.cluster_id != present.cluster_id {
        true => Audit::default(),
        false => audit::of_folder(&objects, &image, &catalog, &owner).await?,
    };
    let loss = loss_of(&found, &catalog, &image);
    let objections = Vec::from_iter(running(&silences).into_iter().chain(unaccepted(&loss, request)));
    if !objections.is_empty() {
        return Err(Refusal::new(ErrorCode::PolicyViolation, objections.join(". Also, ")));
    }
    let adoption = Adoption {
        owner: owner.clone(),
        adopter: present.id,
        newest_point_age_ms: silences.iter().map(|silence| silence.age_ms).min(),
        incomplete_partitions: incomplete_partitions(broker, &image).await,
    };
    propose(broker, TierProposal::Adopt { adoption: adoption.clone(), validate_only: true }).await?;

    let mut response = AdoptOwnerResponse {
        was_adopted,
        window_ms: broker.config.current().tiering.restore_window_ms,
        loss: Some(Box::new(loss)),
        ..Default::default()
    };
    if request.validate_only {
        response.unnamed = Some(unnamed_objects(store, &image, &owner, count_until).await?);
        return Ok(response);
    }
    if !was_adopted {
        let release = Release::new(present.id, broker.metadata.image().offset.next(), &catalog);
        store.put(&adoption_key(&owner), vec![release.encode().into()]).await?;
    }
    let (key, object) = (owner_key(&owner), OwnerObject { owner, adopter: Some(present.id) });
    store.put(&key, vec![object.encode().into()]).await?;
    propose(broker, TierProposal::Adopt { adoption, validate_only: false }).await?;
    info!(owner = %id, "adopted a folder of the bucket");
    note_accepted(&response);
    Ok(response)
}

/// A recovery can forget an owner, and an owner may have written nothing.
fn find(image: &MetadataImage, catalog: &Catalog, id: OwnerId) -> Option<Owner> {
    let earlier = image.tiers.earlier_owners.iter().map(|earlier| &earlier.owner);
    earlier.chain(catalog.0.keys()).find(|owner| owner.id == id).cloned()
}

pub(super) fn running(silences: &[Silence]) -> Option<String> {
    let short = silences.iter().filter(|it| it.age_ms < it.needed_ms);
    let Silence { owner, age_ms, needed_ms } =
        short.max_by_key(|it| it.needed_ms.saturating_sub(it.age_ms))?;
    Some(format!(
        "owner {owner} of this cluster id wrote a restore point {} ago. Its cluster may still run and use these \
         objects. Stop it, and repeat the command {} after its last restore point",
        duration_ms((*age_ms).max(0)),
        duration_ms(*needed_ms)
    ))
}

pub(super) fn loss_of(found: &Audit, catalog: &Catalog, image: &MetadataImage) -> AdoptionLoss {
    let mut forgotten = found.described(catalog, image);
    let more = i32::try_from(forgotten.len().saturating_sub(MOST_NAMED)).unwrap_or(i32::MAX);
    forgotten.truncate(MOST_NAMED);
    let unreadable_points = found.unreadable.iter().take(MOST_NAMED).map(|name| name.key().into()).collect();
    AdoptionLoss { forgotten, more, unreadable_points }
}

pub(super) fn unaccepted(loss: &AdoptionLoss, request: &AdoptOwnerRequest) -> Option<String> {
    let sentences = loss_sentences(loss);
    (!sentences.is_empty() && !request.accepts_loss).then(|| {
        format!(
            "the sweep would delete records that none of this cluster's logs has in the bucket: \
             {}. `kagami status` tells how to get them back. To give them up, \
             add --accept-loss, or accept_loss over HTTP. With --dry-run, that lists them",
            some_of(sentences)
        )
    })
}

pub(super) fn note_accepted(response: &AdoptOwnerResponse) {
    for records in response.loss.iter().flat_map(|loss| loss_sentences(loss)) {
        warn!("an operator lets the sweep delete {records}");
    }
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
