//! Whether this broker's bucket is the one that the metadata means, and still belongs to this cluster. Without that
//! proof a broker neither uploads, evicts nor sweeps.

use std::sync::Arc;
use std::time::Duration;

use broker_metadata::MetadataCache;
use bytes::Bytes;
use common::ids::OwnerId;
use common::metadata::MetadataImage;
use common::metadata::tier::{Owner, TierProposal};
use common::process::fault;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::owner_object::OwnerObject;
use super::paths::owner_key;
use super::points::folders::owners_of;
use super::proposer::{ProposalError, Proposer};
use super::store::{ENCRYPTION_LEVEL, KeyProblem, Store, StoreError};

/// The calls of a check may wait behind others.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// For a broker that starts. The controller answers no proposal while the broker is fenced.
const START_PATIENCE: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OwnerProblem {
    #[error("the broker has not read the cluster's owner from the object store yet")]
    Unchecked,
    #[error("the broker has no object store. Set remote.log.store.url")]
    NoStore,
    #[error(
        "the cluster keeps its objects in {cluster}, but this broker has {own}. Set remote.log.store.url to the \
         cluster's value"
    )]
    OtherUrl { cluster: Arc<str>, own: String },
    #[error(
        "the bucket has no object {0}. Check that remote.log.store.endpoint names the cluster's store. If it does, \
         write the object again with `kagami remote adopt` for the present owner"
    )]
    Missing(String),
    #[error(
        "the object {0} is damaged, or belongs to another owner. Write it again with `kagami remote adopt` for the \
         present owner"
    )]
    Unreadable(String),
    #[error(
        "owner {0} has adopted this cluster's folder in the bucket, and will delete its objects. Stop this cluster"
    )]
    Adopted(OwnerId),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the controller has not recorded the owner of the bucket's folder: {0}")]
    Controller(#[from] ProposalError),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerCheck {
    /// The cluster has never had a tiered topic, as far as this broker knows.
    Unneeded,
    Valid(Owner),
    Invalid(OwnerProblem),
}

#[derive(Clone, Debug)]
pub struct OwnerStatus {
    pub check: OwnerCheck,
    /// Since when the check has been of this variant. Another problem does not begin the time anew.
    pub since: Instant,
    /// It comes from a check of the owner or from an upload. It stays when the store works again.
    pub last_store_error: Option<(StoreError, Instant)>,
}

pub struct Ownership {
    /// Its receivers wake only if the variant of the check changes, or its owner.
    status: watch::Sender<OwnerStatus>,
    is_wanted: watch::Sender<bool>,
    applied: Arc<MetadataCache>,
    is_read_only: bool,
}

impl Ownership {
    pub(super) fn new(applied: Arc<MetadataCache>, is_read_only: bool) -> Ownership {
        let status =
            OwnerStatus { check: OwnerCheck::Unneeded, since: Instant::now(), last_store_error: None };
        Ownership {
            status: watch::Sender::new(status),
            is_wanted: watch::Sender::new(false),
            applied,
            is_read_only,
        }
    }

    /// The broker looks into a backup. Its owner is never confirmed, so no run opens, and it writes no restore point.
    pub fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    fn is_current(&self, owner: &Owner, image: &MetadataImage) -> bool {
        self.is_read_only || image.tiers.confirmed_owner() == Some(owner)
    }

    pub fn status(&self) -> OwnerStatus {
        self.status.borrow().clone()
    }

    pub fn watch(&self) -> watch::Receiver<OwnerStatus> {
        self.status.subscribe()
    }

    /// Whether the bucket has the object of this image's owner, without an adopter.
    pub fn check(&self, image: &MetadataImage) -> Result<(), OwnerProblem> {
        match &self.status.borrow().check {
            OwnerCheck::Valid(owner) if self.is_current(owner, image) => Ok(()),
            OwnerCheck::Invalid(problem) => Err(problem.clone()),
            OwnerCheck::Valid(_) | OwnerCheck::Unneeded => Err(OwnerProblem::Unchecked),
        }
    }

    /// A topic shall upload. A cluster without such a topic stores nothing.
    pub fn want(&self) {
        self.is_wanted.send_if_modified(|is_wanted| !std::mem::replace(is_wanted, true));
    }

    pub fn note_store_error(&self, error: &StoreError) {
        self.status.send_if_modified(|status| {
            status.last_store_error = Some((error.clone(), Instant::now()));
            false
        });
    }

    pub(super) async fn run(&self, store: Option<&Store>, proposer: &Proposer, interval: Duration) {
        let (mut images, mut wanted) = (self.applied.watch(), self.is_wanted.subscribe());
        tokio::select! {
            _ = images.wait_for(|image| image.tiers.owner.is_some()) => {}
            _ = wanted.wait_for(|is_wanted| *is_wanted) => {}
            Some(()) = self.find_forgotten_owner(store) => {}
        }
        let Some(store) = store else { return self.set(Err(OwnerProblem::NoStore)) };
        self.set(Err(OwnerProblem::Unchecked));
        let (mut pauses, began) = (store.pauses(), Instant::now());
        loop {
            let checked = timeout(CHECK_TIMEOUT, self.look(store, proposer)).await;
            let late = || StoreError::Unavailable("the owner was not read in time".to_owned()).into();
            let checked = checked.unwrap_or_else(|_| Err(late()));
            let checked = checked.map_err(|problem| unless_starting(problem, began.elapsed()));
            let valid = checked.clone().ok();
            self.set(checked);
            let Some(owner) = valid else {
                sleep(pauses.after_failure()).await;
                continue;
            };
            pauses.reset();
            let replaced = images.wait_for(|image| !self.is_current(&owner, image));
            let _ = timeout(interval, replaced).await;
        }
    }

    /// A backup from before the first upload knows no owner. With a new one, the cluster looks for forgotten records.
    /// `None`: the bucket has nothing of this cluster.
    async fn find_forgotten_owner(&self, store: Option<&Store>) -> Option<()> {
        let (store, mut images) = (store?, self.applied.watch());
        // Any other cluster without a tiered topic must leave the store alone.
        let restored = images.wait_for(|image| image.writer_chains.forgotten_at().is_some());
        let cluster_id = restored.await.ok()?.cluster_id.clone()?;
        let mut pauses = store.pauses();
        loop {
            match owners_of(store, &cluster_id).await {
                Ok(owners) => return (!owners.is_empty()).then_some(()),
                Err(_) => sleep(pauses.after_failure()).await,
            }
        }
    }

    async fn look(&self, store: &Store, proposer: &Proposer) -> Result<Owner, OwnerProblem> {
        if self.applied.image().tiers.owner.is_none() {
            proposer.propose(TierProposal::DrawOwner).await?;
        }
        let (image, url) = (self.applied.image(), store.config().url.to_string());
        let owner = image.tiers.owner.clone().ok_or(OwnerProblem::Unchecked)?;
        if let Some(known) = image.tiers.store.as_ref().filter(|known| *known.url != *url) {
            return Err(OwnerProblem::OtherUrl { cluster: known.url.clone(), own: url });
        }
        // The metadata has just come out of this bucket, so it is the right one.
        if self.is_read_only {
            return Ok(owner);
        }
        let (key, is_confirmed) = (owner_key(&owner), image.tiers.confirmed_owner().is_some());
        if store.config().key_file.is_some() && image.metadata_level() < ENCRYPTION_LEVEL {
            return Err(StoreError::Key(KeyProblem::OldLevel).into());
        }
        drop(image);
        let own = OwnerObject { owner: owner.clone(), adopter: None };
        let found = store.get(&key, OwnerObject::MOST_BYTES).await.map(|bytes| OwnerObject::decode(&bytes));
        // A missing key must not look like damage, and no plain object may enter an encrypted store.
        if matches!(found, Ok(Err(_)) | Err(StoreError::Missing(_))) {
            store.check_key().await?;
        }
        match found {
            Ok(Ok(found)) if found == own => {}
            Ok(Ok(OwnerObject { adopter: Some(adopter), .. })) => return Err(OwnerProblem::Adopted(adopter)),
            Ok(_) | Err(StoreError::Damaged { .. }) => {
                return Err(OwnerProblem::Unreadable(format!("{url}/{key}")));
            }
            Err(StoreError::Missing(_)) if is_confirmed => {
                return Err(OwnerProblem::Missing(format!("{url}/{key}")));
            }
            Err(StoreError::Missing(_)) => store.put(&key, vec![Bytes::from(own.encode())]).await?,
            Err(error) => return Err(error.into()),
        }
        if !is_confirmed {
            fault::point("tier.owner.confirm", owner.id).await;
            proposer.propose(TierProposal::ConfirmOwner { owner: owner.id, url: url.into() }).await?;
        }
        Ok(owner)
    }

    fn set(&self, checked: Result<Owner, OwnerProblem>) {
        if let Err(OwnerProblem::Store(error)) = &checked {
            self.note_store_error(error);
        }
        let check = checked.map_or_else(OwnerCheck::Invalid, OwnerCheck::Valid);
        self.status.send_if_modified(|status| {
            let before = std::mem::replace(&mut status.check, check);
            match (&before, &status.check) {
                (before, now) if before == now => return false,
                (_, OwnerCheck::Valid(owner)) => {
                    info!(owner = %owner.id, "the bucket has this cluster's owner")
                }
                (_, OwnerCheck::Unneeded | OwnerCheck::Invalid(OwnerProblem::Unchecked)) => {}
                (_, OwnerCheck::Invalid(problem)) => {
                    warn!(%problem, "this broker neither uploads nor evicts")
                }
            }
            let is_news =
                !matches!((&before, &status.check), (OwnerCheck::Invalid(_), OwnerCheck::Invalid(_)));
            if is_news {
                status.since = Instant::now();
            }
            is_news
        });
    }
}

/// `Unchecked` stops uploads too, but is no reason for a warning.
fn unless_starting(problem: OwnerProblem, age: Duration) -> OwnerProblem {
    match problem {
        OwnerProblem::Controller(ProposalError::Unanswered(_)) if age < START_PATIENCE => {
            OwnerProblem::Unchecked
        }
        problem => problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_that_does_not_answer_is_a_problem_only_after_the_start() {
        let fenced = OwnerProblem::Controller(ProposalError::Unanswered("broker 1 is fenced".to_owned()));
        assert_eq!(unless_starting(fenced.clone(), Duration::ZERO), OwnerProblem::Unchecked);
        assert_eq!(unless_starting(fenced.clone(), START_PATIENCE), fenced);
        let missing = OwnerProblem::Missing("owner".to_owned());
        assert_eq!(unless_starting(missing.clone(), Duration::ZERO), missing);
    }
}
