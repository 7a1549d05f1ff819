//! AdoptOwner for the cluster's own folder, as a repair. It rewrites a lost object `owner`, which marks the folder as
//! this cluster's, or lets the sweep delete the forgotten uploads that it has spared there.

use common::metadata::MetadataImage;
use common::metadata::tier::Owner;
use protocol::ErrorCode;
use protocol::restore::{AdoptOwnerRequest, AdoptOwnerResponse};
use tracing::warn;

use super::adopt_owner::{loss_of, note_accepted, unaccepted};
use super::{Refusal, objects};
use crate::api::BrokerContext;
use broker_tier::owner_object::OwnerObject;
use broker_tier::ownership::OwnerProblem;
use broker_tier::paths::owner_key;
use broker_tier::points::audit::{self, TermChange};
use broker_tier::points::catalog::Catalog;
use broker_tier::points::folders::{catalog, owner_object, stored_release};
use broker_tier::points::reading::{self, ReadError};
use broker_tier::store::{Store, StoreError};

pub(super) async fn handle(
    broker: &BrokerContext,
    image: &MetadataImage,
    owner: &Owner,
    request: &AdoptOwnerRequest,
) -> Result<AdoptOwnerResponse, Refusal> {
    if let Err(problem @ OwnerProblem::OtherUrl { .. }) = broker.replicas.tiering().ownership.check(image) {
        return Err(problem.into());
    }
    let objects = objects(broker)?;
    let (store, window_ms) = (objects.store(), broker.config.current().tiering.restore_window_ms);
    let catalog = catalog(store, image).await?;
    let mut response = AdoptOwnerResponse {
        window_ms,
        is_present_owner: true,
        loss: Some(Box::default()),
        ..Default::default()
    };
    let Some(object) = owner_object(store, owner).await? else {
        check_bucket(store, image, &catalog, owner, request).await?;
        if !request.validate_only {
            let object = OwnerObject { owner: owner.clone(), adopter: None };
            store.put(&owner_key(owner), vec![object.encode().into()]).await?;
            warn!(owner = %owner.id, "an operator has let this broker write the object `owner` again");
        }
        return Ok(AdoptOwnerResponse { writes_owner_object: true, ..response });
    };
    if let Some(adopter) = object.adopter {
        return Err(OwnerProblem::Adopted(adopter).into());
    }
    let changes = expired_term_changes(store, image, &catalog, owner).await?;
    let found = audit::of_term_changes(&objects, image, owner, &changes).await?;
    if found.is_clean() {
        let why = format!("{} is this cluster's present owner", owner.id);
        return Err(Refusal::new(ErrorCode::InvalidRequest, why));
    }
    let loss = loss_of(&found, &catalog, image);
    if let Some(why) = unaccepted(&loss, request) {
        return Err(Refusal::new(ErrorCode::PolicyViolation, why));
    }
    response.loss = Some(Box::new(loss));
    if !request.validate_only {
        // The sweep spares these uploads only as long as it has the points that prove them.
        let keys = Vec::from_iter(changes.iter().map(|change| change.before.key()));
        store.delete(&keys).await?;
        note_accepted(&response);
    }
    Ok(response)
}

/// Those whose earlier point has left the window. None while another history stops the whole sweep.
pub(super) async fn expired_term_changes(
    store: &Store,
    image: &MetadataImage,
    catalog: &Catalog,
    owner: &Owner,
) -> Result<Vec<TermChange>, StoreError> {
    let oldest = image.tiers.points.front().filter(|_| catalog.foreign(image).next().is_none());
    let Some(oldest) = oldest else { return Ok(Vec::new()) };
    let mut changes = audit::term_changes(store, catalog, owner).await?;
    changes.retain(|change| change.before.offset < oldest.offset);
    Ok(changes)
}

/// The lost object may have named an adopter, and a wrong bucket lacks it too.
async fn check_bucket(
    store: &Store,
    image: &MetadataImage,
    catalog: &Catalog,
    owner: &Owner,
    request: &AdoptOwnerRequest,
) -> Result<(), Refusal> {
    if let Some(release) = stored_release(store, owner).await? {
        return Err(OwnerProblem::Adopted(release.adopter).into());
    }
    // An adoption of 0.4.0 shows only in the adopter's points.
    for other in catalog.0.keys() {
        let Some(newest) = catalog.of(other).next_back() else { continue };
        match reading::lists(store, newest).await {
            Ok(lists) if lists.adopted.contains(owner) => return Err(OwnerProblem::Adopted(other.id).into()),
            Err(ReadError::Store(error)) => return Err(error.into()),
            _ => {}
        }
    }
    let is_proven = match image.tiers.points.back() {
        Some(_) => catalog.lacks_newest_listed(image).is_none(),
        None => !image.all_saved().any(|(_, tier)| tier.has_ranges()),
    };
    if is_proven || request.accepts_loss {
        return Ok(());
    }
    let why = "the bucket also lacks the cluster's newest restore point, so it may be another bucket or an old copy. \
               Check remote.log.store.endpoint at each broker. If the cluster's own bucket has lost these objects, add \
               --accept-loss, or accept_loss over HTTP. Evicted records whose objects are gone then count as lost";
    Err(Refusal::new(ErrorCode::PolicyViolation, why))
}
