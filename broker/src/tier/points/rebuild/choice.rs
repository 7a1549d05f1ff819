//! PURE: from which owner and which point a cluster is rebuilt (rules.md#rebuild-choice).

use std::collections::BTreeMap;

use common::ids::MetadataOffset;
use common::metadata::tier::Owner;
use common::words::{count, flag, rfc3339};
use thiserror::Error;

use crate::tier::points::catalog::Catalog;
use crate::tier::points::format::PointName;

/// A `String` is the list of the owners, one in each line.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum NoChoice {
    #[error(
        "the bucket has no restore point under this prefix. Check remote.log.store.url and remote.log.store.endpoint"
    )]
    NoPoints,
    #[error(
        "several clusters have written restore points here, and one may be a rehearsal. Choose one of them:{0}"
    )]
    SeveralOwners(String),
    #[error("that owner has no restore point. Choose one of these:{0}")]
    UnknownOwner(String),
    #[error(
        "there is no such restore point {0}. `kagami remote points --config FILE` lists the points and their owners"
    )]
    UnknownPoint(i64),
    #[error(
        "several restore points have the number {0}. Use the id that `kagami remote points --config FILE` shows"
    )]
    SeveralPoints(i64),
}

/// When the store got each object `owner`. The sweep deletes an owner's first points, but never that object.
pub type Beginnings = BTreeMap<Owner, i64>;

/// The points of one owner. The times are by the store's clock.
struct Life<'a> {
    owner: &'a Owner,
    points: usize,
    first_ms: i64,
    is_beginning_known: bool,
    last_ms: i64,
    last_offset: MetadataOffset,
}

impl<'a> Life<'a> {
    fn of(owner: &'a Owner, points: &[(PointName, i64)], began_ms: Option<i64>) -> Option<Life<'a>> {
        let times_ms = || points.iter().map(|(_, modified_ms)| *modified_ms);
        Some(Life {
            owner,
            points: points.len(),
            // An adoption writes the object again.
            first_ms: times_ms().chain(began_ms).min()?,
            is_beginning_known: began_ms.is_some(),
            last_ms: times_ms().max()?,
            last_offset: points.last()?.0.offset,
        })
    }

    /// In a copy of a bucket the times are those of the copying, so the metadata offsets must agree with them.
    fn succeeds(&self, other: &Life<'_>) -> bool {
        self.owner.cluster_id == other.owner.cluster_id
            && self.is_beginning_known
            && other.last_ms < self.first_ms
            && other.last_offset < self.last_offset
    }

    fn line(&self) -> String {
        format!(
            "\n  {}   cluster {}, {}, ran from {} to {}",
            flag("--owner", &self.owner.id.to_string()),
            self.owner.cluster_id,
            count(self.points, "point"),
            rfc3339(self.first_ms),
            rfc3339(self.last_ms)
        )
    }
}

/// The points to try, the newest first. They all have one owner.
pub fn candidates(
    catalog: &Catalog,
    beginnings: &Beginnings,
    owner: Option<&str>,
    point: Option<i64>,
) -> Result<Vec<PointName>, NoChoice> {
    let mut lives = Vec::from_iter(
        catalog
            .0
            .iter()
            .filter_map(|(owner, points)| Life::of(owner, points, beginnings.get(owner).copied())),
    );
    lives.sort_by_key(|life| life.first_ms);
    let (latest, earlier) = lives.split_last().ok_or(NoChoice::NoPoints)?;
    let list = || String::from_iter(lives.iter().map(Life::line));
    let named = owner.map(|id| {
        let mut owners = lives.iter().map(|life| life.owner);
        owners.find(|owner| owner.id.to_string() == id).ok_or_else(|| NoChoice::UnknownOwner(list()))
    });
    let owner = match (named.transpose()?, point) {
        (named, Some(id)) => return with_id(catalog, named, id),
        (Some(named), None) => named,
        (None, None) if earlier.iter().all(|other| latest.succeeds(other)) => latest.owner,
        (None, None) => return Err(NoChoice::SeveralOwners(list())),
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
    use common::ids::{OwnerId, Term};
    use uuid::Uuid;

    use super::*;

    /// The first owner has the points 1 and 2, of the times 10 and 20. Each other point is an offset and a time.
    fn chosen(cluster: &str, others: &[(i64, i64)], point: Option<i64>) -> Option<Vec<i64>> {
        chosen_if_begun(Some(i64::MAX), cluster, others, point)
    }

    /// `began_ms` is the time of both objects `owner`.
    fn chosen_if_begun(
        began_ms: Option<i64>,
        cluster: &str,
        others: &[(i64, i64)],
        point: Option<i64>,
    ) -> Option<Vec<i64>> {
        let mut catalog = Catalog::default();
        for (number, cluster, points) in [(1, "here", &[(1, 10), (2, 20)][..]), (2, cluster, others)] {
            let owner = Owner { cluster_id: cluster.into(), id: OwnerId(Uuid::from_u128(number)) };
            let name =
                |offset| PointName { owner: owner.clone(), offset: MetadataOffset(offset), term: Term(1) };
            catalog.0.insert(owner.clone(), points.iter().map(|(offset, ms)| (name(*offset), *ms)).collect());
        }
        let beginnings =
            Beginnings::from_iter(catalog.0.keys().filter_map(|owner| Some((owner.clone(), began_ms?))));
        Some(candidates(&catalog, &beginnings, None, point).ok()?.iter().map(|name| name.offset.0).collect())
    }

    #[test]
    fn a_later_owner_is_the_default_only_if_it_has_succeeded_all_others() {
        assert_eq!(chosen("here", &[], None), Some(vec![2, 1]));
        assert_eq!(chosen("here", &[(7, 21), (8, 30)], None), Some(vec![8, 7]));
        assert_eq!(chosen("here", &[(7, 15), (8, 30)], None), None, "a rehearsal has outlived production");
        assert_eq!(chosen("here", &[(7, 20)], None), None, "a store tells only whole seconds");
        assert_eq!(chosen("here", &[(7, 5)], None), None, "the folders were copied in another order");
        assert_eq!(chosen("there", &[(7, 21)], None), None);
    }

    #[test]
    fn a_rehearsal_that_has_swept_its_first_points_is_no_successor() {
        let chosen =
            [Some(21), Some(15), None].map(|began_ms| chosen_if_begun(began_ms, "here", &[(8, 30)], None));
        assert_eq!(chosen, [Some(vec![8]), None, None]);
    }

    #[test]
    fn a_named_point_needs_no_owner_and_has_no_substitute() {
        assert_eq!(chosen("here", &[(7, 15)], Some(2)), Some(vec![2]));
        assert_eq!(chosen("here", &[(7, 15)], Some(3)), None);
        assert_eq!(chosen("here", &[(2, 15)], Some(2)), None);
    }
}
