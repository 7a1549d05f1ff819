//! Reads the restore point from which a lost cluster is rebuilt (ADR 133), when only the bucket is left.
//!
//! A restore point is a snapshot of the metadata, which names the objects of each log. The bucket has one folder of
//! points for each *owner*, and each rebuild, recovery or rehearsal adds an owner. The bucket may also be an incomplete
//! copy.
//!
//! `choice` picks the owner and the point. `losses` compares that point's logs with the bucket, and `whole_point` looks
//! for an older point that lacks nothing. `defaults` keeps the old brokers' topic defaults, and `groups` places the
//! saved offsets. The controller's `control::rebuild` makes the new metadata from the result.
//!
//! The invariant: this code only lists and gets objects, so it cannot harm an original cluster that still runs.

pub mod choice;
pub mod defaults;
pub mod groups;
pub mod losses;
pub mod whole_point;

use bytes::Bytes;
use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::tier::Owner;
use thiserror::Error;

use self::choice::{Backup, Content, NoChoice, candidates, needs_backups};
use super::audit::if_readable;
use super::catalog::Catalog;
use super::folders::{release_of, whole_catalog};
use super::format::{GroupKind, PointName, SavedGroup, Section, Summary};
use super::reading::{ReadError, StoredPoint};
use crate::moment::{Moment, is_saved};
use crate::store::{Store, StoreError};

#[derive(Debug, Error)]
pub enum FindError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the object store has no bucket {0}. Check remote.log.store.url and remote.log.store.endpoint")]
    NoBucket(String),
    #[error(transparent)]
    Choice(#[from] NoChoice),
    #[error("restore point {0} cannot be read: {1}. Leave out --point to take the newest readable point")]
    Unreadable(i64, String),
    #[error("no restore point of this owner can be read. The newest is {0}: {1}")]
    NoneReadable(i64, String),
}

#[derive(Clone)]
pub struct FoundPoint {
    /// As `kagami remote points --config` shows it.
    pub id: i64,
    pub name: PointName,
    pub summary: Summary,
    pub snapshot: MetadataImage,
    pub groups: usize,
    /// The section `Groups`.
    pub group_bytes: Bytes,
    /// The ids of the newer points, each with the reason why it cannot be read.
    pub skipped: Vec<(i64, String)>,
    /// These have points too.
    pub other_owners: Vec<Owner>,
    /// Those of them that the choice has left out as rehearsals.
    pub rehearsals: Vec<Owner>,
    /// The owner's older points with their ids, the newest first.
    pub older: Vec<(i64, PointName)>,
}

impl FoundPoint {
    /// `None`: the point does not tell up to when it has this topic.
    pub fn moment_of(&self, topic: TopicId) -> Option<&Moment> {
        self.summary.moment.as_ref().filter(|_| is_saved(&self.snapshot, topic))
    }
}

/// A store that does not answer says nothing about a point, so that ends the search.
pub async fn find(store: &Store, owner: Option<&str>, point: Option<i64>) -> Result<FoundPoint, FindError> {
    let catalog = match whole_catalog(store).await {
        // The usual advice is to create it.
        Err(StoreError::NoSuchBucket(name)) => return Err(FindError::NoBucket(name)),
        other => other?,
    };
    let (ids, mut skipped) = (catalog.derived_ids(None), Vec::new());
    let id_of = |name: &PointName| ids.get(name).copied().unwrap_or(name.offset.0);
    let backups =
        if needs_backups(&catalog, owner, point) { backups(store, &catalog).await? } else { Vec::new() };
    for name in candidates(&catalog, &backups, owner, point)? {
        let id = id_of(&name);
        match read_whole(store, &name).await {
            Ok((summary, snapshot, (groups, group_bytes))) => {
                let other_owners = catalog.0.keys().filter(|other| **other != name.owner).cloned().collect();
                let rehearsals =
                    backups.iter().filter(|it| *it.owner() != name.owner && it.is_rehearsal(&backups));
                let rehearsals = rehearsals.map(|it| it.owner().clone()).collect();
                let older = catalog.of(&name.owner).rev().filter(|other| **other < name);
                let older = older.map(|other| (id_of(other), other.clone())).collect();
                return Ok(FoundPoint {
                    id,
                    name,
                    summary,
                    snapshot,
                    groups,
                    group_bytes,
                    skipped,
                    other_owners,
                    rehearsals,
                    older,
                });
            }
            Err(ReadError::Unreadable { why, .. }) => skipped.push((id, why)),
            Err(ReadError::Store(error)) => return Err(error.into()),
        }
    }
    let (id, why) = skipped.into_iter().next().ok_or(NoChoice::NoPoints)?;
    Err(if point.is_some() { FindError::Unreadable(id, why) } else { FindError::NoneReadable(id, why) })
}

async fn backups(store: &Store, catalog: &Catalog) -> Result<Vec<Backup>, StoreError> {
    let mut backups = Vec::new();
    for owner in catalog.0.keys() {
        let Some(last) = catalog.of(owner).next_back() else { continue };
        let adopter = release_of(store, catalog, owner).await?.map(|release| release.adopter);
        let mut backup = Backup { newest: last.clone(), adopter, content: Content::default() };
        // A rebuild skips the same points.
        for name in Vec::from_iter(catalog.of(owner).rev()) {
            if let Some((summary, snapshot, _)) = if_readable(read_whole(store, name).await)? {
                backup.content = Content::of(&snapshot, summary.written_ms, catalog);
                backup.newest = name.clone();
                break;
            }
        }
        backups.push(backup);
    }
    Ok(backups)
}

/// The new cluster lists the point, so its sweep and its coordinators need the other sections later.
async fn read_whole(
    store: &Store,
    name: &PointName,
) -> Result<(Summary, MetadataImage, (usize, Bytes)), ReadError> {
    let point = StoredPoint::open(store, name).await?;
    for section in [Section::Lists, Section::Needs] {
        point.section(section).await?;
    }
    let bytes = point.section(Section::Groups).await?;
    let (mut rest, mut groups) = (&bytes[..], 0);
    while !rest.is_empty() {
        let group = SavedGroup::take(&mut rest).map_err(|error| point.unreadable(error))?;
        groups += usize::from(group.kind == GroupKind::Consumer);
    }
    Ok((point.summary().await?, point.snapshot().await?, (groups, bytes)))
}
