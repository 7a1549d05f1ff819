//! PURE: which folder of the bucket this cluster writes to, which it wrote to earlier, and its listed restore points. A
//! restored cluster gets a new folder, because the former cluster may still run. It may delete in an earlier folder
//! only after an operator has let it *adopt* that folder.

use std::sync::Arc;

use crate::ids::*;
use crate::metadata::delta::MetadataDelta;
use crate::metadata::fields::fields;

use super::Tiers;

/// An owner that has written a point within this time counts as a running cluster, however short its interval is.
pub const QUIET_BEFORE_ADOPTION_MS: i64 = 3_600_000;
/// Each node keeps the list in memory, and each point holds it again.
pub const MOST_POINTS: usize = 10_000;

/// Names the folder `PREFIX/CLUSTER-ID/OWNER`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner {
    pub cluster_id: Arc<str>,
    pub id: OwnerId,
}

fields!(Owner { cluster_id, id });

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlierOwner {
    pub owner: Owner,
    /// When the present owner adopted the folder, by the controller's clock.
    pub adopted_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteStore {
    /// `remote.log.store.url`. It never changes.
    pub url: Arc<str>,
    /// The bucket has the `owner` object of the present owner.
    pub is_owner_written: bool,
}

fields!(RemoteStore { url, is_owner_written });

/// A listed restore point. The offset and the term are those of its metadata snapshot, and the offset is its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorePoint {
    pub owner: Owner,
    pub offset: MetadataOffset,
    pub term: Term,
    /// By the controller's clock.
    pub listed_ms: i64,
}

fields!(RestorePoint { owner, offset, term, listed_ms });

impl Tiers {
    /// The present owner, once the controller has recorded that its `owner` object exists.
    pub fn confirmed_owner(&self) -> Option<&Owner> {
        self.owner.as_ref().filter(|_| self.store.as_ref().is_some_and(|store| store.is_owner_written))
    }

    pub fn adopted_ms(&self, owner: &Owner) -> Option<i64> {
        self.earlier_owners.iter().find(|earlier| earlier.owner == *owner)?.adopted_ms
    }

    pub fn point(&self, id: MetadataOffset) -> Option<&RestorePoint> {
        self.points.iter().find(|point| point.offset == id)
    }

    /// The former cluster may still run. It keeps its open runs, and the folders that it has adopted.
    pub(in crate::metadata) fn set_owner(&mut self, owner: &Owner, delta: &mut MetadataDelta) {
        let former = self.owner.replace(owner.clone());
        let earlier = self.earlier_owners.iter().map(|earlier| earlier.owner.clone()).chain(former);
        self.earlier_owners = earlier.map(|owner| EarlierOwner { owner, adopted_ms: None }).collect();
        if let Some(store) = &mut self.store {
            store.is_owner_written = false;
        }
        // The original of a separated cluster sweeps its own points, and a listed point must be readable.
        let points = self.points.iter().filter(|point| point.owner.cluster_id == owner.cluster_id);
        self.points = points.cloned().collect();
        let open =
            self.partitions.iter().filter(|(_, tier)| tier.open_run.is_some() || tier.mend_run.is_some());
        for id in Vec::from_iter(open.map(|(id, _)| *id)) {
            if let Some(tier) = self.partitions.get_mut(&id) {
                Arc::make_mut(tier).close_runs();
            }
            delta.tiers.insert(id);
        }
        delta.remote_store = true;
    }

    /// A recovery can forget an owner, so the owner need not be known.
    pub(in crate::metadata) fn adopt(&mut self, owner: &Owner, adopted_ms: i64) -> Result<(), String> {
        self.owner.as_ref().ok_or("the cluster has no owner that could adopt")?;
        let adopted = EarlierOwner { owner: owner.clone(), adopted_ms: Some(adopted_ms) };
        match self.earlier_owners.iter().position(|earlier| earlier.owner == *owner) {
            Some(place) => self.earlier_owners[place] = adopted,
            None => self.earlier_owners.push_back(adopted),
        }
        Ok(())
    }

    pub(in crate::metadata) fn list_point(&mut self, point: &RestorePoint, dropped: u8) {
        for _ in 0..dropped {
            self.points.pop_front();
        }
        self.points.push_back(point.clone());
    }
}
