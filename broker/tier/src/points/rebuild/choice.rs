//! PURE: from which owner and which point a cluster is rebuilt (rules.md#rebuild-choice).
//!
//! A bucket has one *backup* for each owner: each rebuild, recovery or rehearsal adds one, and so does a machine that is
//! set up again. A copy of the bucket has new modification times, and two clusters have two clocks. So only the
//! metadata in the points decides:
//!
//! - A backup *continues* another if its history has that one's newest point, or if it has adopted that one's folder.
//! - A backup is a *rehearsal* if its cluster was rebuilt and has got no record since, or if it has detached a mirror
//!   while the original went on.
//!
//! The default is the only backup that no other continues, if need be without the rehearsals.

use std::sync::Arc;

use common::ids::{MetadataOffset, OwnerId};
use common::metadata::MetadataImage;
use common::metadata::tier::Owner;
use common::words::{count, flag, rfc3339, total};
use thiserror::Error;

use crate::points::catalog::{Catalog, is_shared};
use crate::points::forgotten::restored_end;
use crate::points::format::PointName;

/// A `String` is the list of the owners, one in each line.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum NoChoice {
    #[error(
        "the store has no restore point. Check its URL and endpoint, or for a directory that its share is mounted"
    )]
    NoPoints,
    #[error(
        "several clusters have written restore points here, and none continues all the others. One may be a rehearsal, \
         or a machine that was set up again. Choose one of them:{0}"
    )]
    SeveralOwners(String),
    #[error("that owner has no restore point. Choose one of these:{0}")]
    UnknownOwner(String),
    #[error("there is no such restore point {0}. `kagami backup list STORE -o json` lists all points")]
    UnknownPoint(i64),
    #[error(
        "several restore points have the number {0}. Use the id that `kagami remote points --config FILE` shows"
    )]
    SeveralPoints(i64),
}

/// What one owner's points tell.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The newest readable point, or else the newest.
    pub newest: PointName,
    /// Its adoption still counts.
    pub adopter: Option<OwnerId>,
    /// What `newest` holds. It is empty if no point can be read.
    pub content: Content,
}

#[derive(Clone, Debug, Default)]
pub struct Content {
    /// By the writer's clock, so only for the list.
    pub written_ms: Option<i64>,
    pub offsets: i64,
    /// The earlier owners, the oldest first.
    pub ancestors: Vec<Owner>,
    /// For each ancestor, the newest point in the bucket that belongs to this history.
    pub inherited: Vec<PointName>,
    /// The point from which the cluster was rebuilt, if no log has grown since.
    pub idle_since: Option<MetadataOffset>,
    pub detached_mirrors: Vec<Arc<str>>,
}

impl Content {
    pub fn of(snapshot: &MetadataImage, written_ms: i64, catalog: &Catalog) -> Content {
        let ancestors = Vec::from_iter(snapshot.tiers.earlier_owners.iter().map(|it| it.owner.clone()));
        let inherited =
            ancestors.iter().filter_map(|it| catalog.of(it).rfind(|name| is_shared(snapshot, name)));
        let has_grown = snapshot.all_saved().any(|(id, log)| log.remote_end > restored_end(snapshot, id));
        let lengths = snapshot.all_saved().map(|(_, log)| log.remote_end.0.saturating_sub(log.log_start.0));
        Content {
            written_ms: Some(written_ms),
            offsets: total(lengths),
            inherited: inherited.cloned().collect(),
            ancestors,
            idle_since: snapshot.rebuilt.as_ref().filter(|_| !has_grown).map(|it| it.point_offset),
            detached_mirrors: snapshot
                .mirrors
                .keys()
                .filter(|it| snapshot.is_detached(it))
                .cloned()
                .collect(),
        }
    }
}

impl Backup {
    pub fn owner(&self) -> &Owner {
        &self.newest.owner
    }

    fn is_beside(&self, other: &Backup) -> bool {
        self.owner() != other.owner() && self.owner().cluster_id == other.owner().cluster_id
    }

    fn has_adopted(&self, other: &Backup) -> bool {
        self.content.ancestors.iter().chain([self.owner()]).any(|owner| Some(owner.id) == other.adopter)
    }

    fn continues(&self, other: &Backup) -> bool {
        let is_newest = |name: &PointName| name.owner == *other.owner() && name.offset >= other.newest.offset;
        self.is_beside(other) && (self.content.inherited.iter().any(is_newest) || self.has_adopted(other))
    }

    /// The backup with whose metadata this one began, unless it has adopted that one.
    fn original<'a>(&self, all: &'a [Backup]) -> Option<&'a Backup> {
        let original = all.iter().find(|other| Some(other.owner()) == self.content.ancestors.last());
        original.filter(|original| self.is_beside(original) && !self.has_adopted(original))
    }

    fn has_detached(&self, original: &Backup) -> bool {
        self.content.detached_mirrors.iter().any(|name| !original.content.detached_mirrors.contains(name))
    }

    pub fn is_rehearsal(&self, all: &[Backup]) -> bool {
        self.original(all).is_some_and(|original| {
            // A copy of the bucket may lack the original's newer points.
            self.content.idle_since.is_some_and(|point| point <= original.newest.offset)
                || (self.has_detached(original) && !self.continues(original))
        })
    }

    fn line(&self, all: &[Backup]) -> String {
        let content = self.content.written_ms.map_or_else(
            || "no readable point".to_owned(),
            |ms| format!("{} as of {}", count(self.content.offsets, "offset"), rfc3339(ms)),
        );
        let successor = all.iter().find(|other| other.continues(self) && !other.is_rehearsal(all));
        let note = match (successor, self.original(all)) {
            (Some(successor), _) => format!(", continued by {}", successor.owner().id),
            (None, Some(original)) if self.is_rehearsal(all) => {
                format!(", a rehearsal of {}", original.owner().id)
            }
            (None, Some(original)) if !self.continues(original) || self.has_detached(original) => {
                format!(", may be a rehearsal of {}", original.owner().id)
            }
            _ => String::new(),
        };
        let Owner { cluster_id, id } = self.owner();
        format!("\n  {}   cluster {cluster_id}, {content}{note}", flag("--owner", &id.to_string()))
    }
}

/// `None`: the points do not tell.
pub fn default_of(all: &[Backup]) -> Option<&Backup> {
    [false, true].into_iter().find_map(|skips_rehearsals| {
        let counted = Vec::from_iter(all.iter().filter(|it| !(skips_rehearsals && it.is_rehearsal(all))));
        let mut last = counted.iter().filter(|it| !counted.iter().any(|other| other.continues(it)));
        let only = *last.next().filter(|_| last.next().is_none())?;
        // Its tests have written records that production never had.
        only.original(all).is_none_or(|original| !only.has_detached(original)).then_some(only)
    })
}

fn named<'a>(catalog: &'a Catalog, id: &str) -> Option<&'a Owner> {
    catalog.0.keys().find(|owner| owner.id.to_string() == id)
}

/// Whether `candidates` needs the backups. Otherwise an unreadable folder must not stop the rebuild from another.
pub fn needs_backups(catalog: &Catalog, owner: Option<&str>, point: Option<i64>) -> bool {
    owner.map_or(point.is_none() && catalog.0.len() > 1, |id| named(catalog, id).is_none())
}

/// The points to try, the newest first. They all have one owner.
pub fn candidates(
    catalog: &Catalog,
    backups: &[Backup],
    owner: Option<&str>,
    point: Option<i64>,
) -> Result<Vec<PointName>, NoChoice> {
    let first = catalog.0.keys().next().ok_or(NoChoice::NoPoints)?;
    let list = || {
        let mut sorted = Vec::from_iter(backups);
        sorted.sort_by_key(|it| (it.content.ancestors.len(), it.content.written_ms));
        String::from_iter(sorted.iter().map(|backup| backup.line(backups)))
    };
    let named = owner.map(|id| named(catalog, id).ok_or_else(|| NoChoice::UnknownOwner(list())));
    let owner = match (named.transpose()?, point) {
        (named, Some(id)) => return with_id(catalog, named, id),
        (Some(named), None) => named,
        (None, None) if catalog.0.len() == 1 => first,
        (None, None) => default_of(backups).ok_or_else(|| NoChoice::SeveralOwners(list()))?.owner(),
    };
    Ok(catalog.of(owner).rev().cloned().collect())
}

fn with_id(catalog: &Catalog, owner: Option<&Owner>, id: i64) -> Result<Vec<PointName>, NoChoice> {
    let mut found = catalog.with_id(id);
    found.retain(|name| owner.is_none_or(|owner| name.owner == *owner));
    match found[..] {
        [] => Err(NoChoice::UnknownPoint(id)),
        [only] => Ok(vec![only.clone()]),
        _ => Err(NoChoice::SeveralPoints(id)),
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Term;
    use uuid::Uuid;

    use super::*;

    fn point(owner: u128, offset: i64) -> PointName {
        let owner = Owner { cluster_id: "here".into(), id: OwnerId(Uuid::from_u128(owner)) };
        PointName { owner, offset: MetadataOffset(offset), term: Term(1) }
    }

    fn new(owner: u128, newest: i64) -> Backup {
        let content = Content { written_ms: Some(0), ..Content::default() };
        Backup { newest: point(owner, newest), adopter: None, content }
    }

    /// It has records of its own.
    fn rebuilt(owner: u128, original: &Backup, from: i64) -> Backup {
        let mut content = original.content.clone();
        content.ancestors.push(original.owner().clone());
        content.inherited.push(PointName { offset: MetadataOffset(from), ..original.newest.clone() });
        Backup { content, ..new(owner, from + 100) }
    }

    fn idle(owner: u128, original: &Backup, from: i64) -> Backup {
        let mut backup = rebuilt(owner, original, from);
        backup.content.idle_since = Some(MetadataOffset(from));
        backup
    }

    fn detached(mut backup: Backup) -> Backup {
        backup.content.detached_mirrors.push("dr".into());
        backup
    }

    fn chosen(all: &[&Backup]) -> Option<u128> {
        default_of(&Vec::from_iter(all.iter().copied().cloned())).map(|it| it.owner().id.0.as_u128())
    }

    #[test]
    fn the_default_is_the_backup_that_continues_all_others() {
        let first = new(1, 9);
        let second = rebuilt(2, &first, 9);
        assert_eq!(chosen(&[&first, &second, &rebuilt(3, &second, 109)]), Some(3));
        assert_eq!(chosen(&[&first, &idle(2, &first, 9)]), Some(2));
        assert_eq!(chosen(&[&first, &rebuilt(2, &first, 5)]), None, "both have records of their own");
        assert_eq!(chosen(&[&first, &new(2, 20)]), None, "the machine was set up again");
        let mut clone = second.clone();
        clone.newest.owner.cluster_id = "there".into();
        assert_eq!(chosen(&[&first, &clone]), None);
    }

    #[test]
    fn an_adoption_decides_between_two_histories() {
        let adopted = Backup { adopter: Some(point(2, 0).owner.id), ..new(1, 9) };
        let anew = new(2, 20);
        assert_eq!(chosen(&[&adopted, &anew, &rebuilt(3, &anew, 20)]), Some(3));
        assert_eq!(chosen(&[&adopted, &idle(2, &adopted, 5)]), Some(2));
    }

    #[test]
    fn a_rehearsal_is_left_out_unless_its_original_is_missing_or_older() {
        let first = new(1, 9);
        assert_eq!(chosen(&[&first, &idle(2, &first, 5), &detached(rebuilt(3, &first, 7))]), Some(1));
        assert_eq!(chosen(&[&first, &idle(2, &first, 9), &rebuilt(3, &first, 9)]), Some(3));
        assert_eq!(chosen(&[&first, &idle(2, &first, 9), &rebuilt(3, &first, 5)]), None);
        assert_eq!(chosen(&[&first, &detached(rebuilt(2, &first, 9))]), None);
        assert_eq!(chosen(&[&first, &idle(2, &first, 12), &idle(3, &first, 5)]), Some(2));
        assert_eq!(chosen(&[&first, &idle(3, &rebuilt(2, &first, 5), 105)]), None);
    }

    #[test]
    fn the_list_marks_rehearsals_and_a_named_point_needs_no_owner() {
        let first = new(1, 9);
        let all = [idle(2, &first, 5), rebuilt(3, &first, 7), first];
        let catalog =
            Catalog(all.iter().map(|it| (it.owner().clone(), vec![(it.newest.clone(), 0)])).collect());
        let Err(NoChoice::SeveralOwners(list)) = candidates(&catalog, &all, None, None) else { panic!() };
        let marks =
            list.lines().skip(1).map(|line| [", a rehearsal", ", may be"].map(|it| line.contains(it)));
        assert_eq!(Vec::from_iter(marks), [[false, false], [true, false], [false, true]]);
        assert_eq!(candidates(&catalog, &[], None, Some(9)), Ok(vec![point(1, 9)]));
        assert_eq!(candidates(&catalog, &[], None, Some(3)), Err(NoChoice::UnknownPoint(3)));
        let twice = Catalog([1, 2].map(|owner| (point(owner, 9).owner, vec![(point(owner, 9), 0)])).into());
        assert_eq!(candidates(&twice, &[], None, Some(9)), Err(NoChoice::SeveralPoints(9)));
    }
}
