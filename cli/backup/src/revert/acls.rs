//! Adds the ACLs that were deleted inside the window, and removes those that were added if the user says so.

use std::collections::BTreeSet;

use broker_tier::points::reading::StoredPoint;
use cli_support::admin::observe::now_ms;
use cli_support::failure::Failure;
use cli_support::window_bound::Bound;
use cli_support::{acl_rows, output};
use common::metadata::MetadataImage;
use common::security::acl::Acl;
use common::words::{count, rfc3339, some_of};
use futures::{StreamExt, TryStreamExt, stream};
use kagami_mirror::reason::bearing::Lack;
use serde_json::json;

use super::Job;
use crate::points::failures::unread;
use crate::points::history::Point;
use crate::points::judge::marks_of;
use crate::points::reading::Judged;
use crate::restore::access::{add_acls, list_acls, remove_acls};
use crate::restore::backup::{Backup, Choice};
use crate::restore::saved_access;

const POINTS_AT_ONCE: usize = 8;

type AclSet = BTreeSet<Acl>;

/// A point shows a change only as lying between itself and its neighbour.
#[derive(Default)]
struct States {
    /// The last state before the window, and the first one that is known to lie inside it.
    before: AclSet,
    first: Option<AclSet>,
    /// The last state inside it, and the first one after it.
    last: Option<AclSet>,
    after: AclSet,
    /// These have changed since.
    touched: AclSet,
    /// The user has named the point, and so vouches for all changes after it.
    is_named: bool,
}

#[derive(Debug, Default, PartialEq)]
struct Plan<'a> {
    deleted: Vec<&'a Acl>,
    created: Vec<&'a Acl>,
    /// The change may lie outside the window.
    unplaced: Vec<&'a Acl>,
    kept: Vec<&'a Acl>,
}

impl States {
    fn decide(&self) -> Plan<'_> {
        let mut plan = Plan::default();
        for acl in self.before.symmetric_difference(&self.after) {
            let (was, has) =
                (self.before.contains(acl), |state: &Option<AclSet>| Some(state.as_ref()?.contains(acl)));
            let is_inside = self.is_named || (has(&self.first) == Some(was) && has(&self.last) == Some(!was));
            match (self.touched.contains(acl), is_inside, was) {
                (true, ..) => plan.kept.push(acl),
                (_, false, _) => plan.unplaced.push(acl),
                (.., true) => plan.deleted.push(acl),
                (.., false) => plan.created.push(acl),
            }
        }
        plan
    }
}

/// `None`: the point may lack some of Kafka's.
fn acls_of(snapshot: &MetadataImage) -> Option<AclSet> {
    let mut saved = Backup::default();
    saved_access::take(snapshot, &Choice::default(), &mut saved);
    let is_whole = !saved.lacks_acls && !marks_of(snapshot).iter().any(|mark| mark.lack == Lack::Acls);
    is_whole.then(|| saved.acls.iter().map(|(acl, _)| acl.clone()).collect())
}

async fn read_states(job: &Job, now: AclSet) -> Result<(States, i64, i64), Failure> {
    let (arguments, mut judged) = (&job.arguments, Box::pin(job.judge()).await?);
    let unknown =
        |judged: &Judged| now.difference(&acls_of(&judged.newest.snapshot).unwrap_or_default()).count();
    let end_ms = match arguments.until {
        None => now_ms(),
        Some(Bound::Time(time_ms)) => time_ms.min(now_ms()),
        Some(_) => i64::MIN,
    };
    // Only a later point tells a new ACL from one that the backup never copies, such as those of its super users.
    while judged.newest.summary.written_ms < end_ms && unknown(&judged) > 0 {
        if !arguments.delete_created {
            println!("Kafka has {} that no restore point shows yet.", count(unknown(&judged), "ACL"));
            break;
        }
        Box::pin(job.await_point(&judged, &format!(" with --until {}", rfc3339(end_ms)))).await?;
        judged = Box::pin(job.judge()).await?;
    }
    let found = Box::pin(job.point_at(&judged, &arguments.since)).await?;
    let lacking =
        || Failure::refused(format!("restore point {} lacks ACLs of Kafka. Choose an earlier one", found.id));
    let before =
        acls_of(&found.snapshot).filter(|_| judged.history.point(found.id).is_some()).ok_or_else(lacking)?;
    let until_ms = match &arguments.until {
        None => i64::MAX,
        Some(Bound::Time(time_ms)) => *time_ms,
        Some(other) => Box::pin(job.point_at(&judged, other)).await?.summary.written_ms,
    };
    if until_ms <= found.summary.written_ms {
        return Err(Failure::usage("--since must be earlier than --until"));
    }
    let read = async |point: &Point| {
        let stored = StoredPoint::open(job.bucket.objects.store(), &point.name).await.map_err(unread)?;
        Ok::<_, Failure>(acls_of(&stored.snapshot().await.map_err(unread)?))
    };
    let later = judged.history.points.iter().rev().skip_while(|point| point.id != found.id).skip(1);
    let (inside, behind): (Vec<_>, Vec<_>) =
        later.filter(|it| it.content.is_ok()).partition(|it| it.time_ms <= until_ms);
    let mut states =
        States { before, is_named: matches!(arguments.since, Bound::Point(_)), ..States::default() };
    if let [first, .., last] | [first @ last] = inside[..] {
        (states.first, states.last) = (Box::pin(read(first)).await?, Box::pin(read(last)).await?);
    }
    let mut after = states.last.clone().filter(|_| matches!(arguments.until, Some(Bound::Point(_))));
    let behind = stream::iter(behind).map(|point| Box::pin(read(point))).buffered(POINTS_AT_ONCE);
    let mut behind = behind.chain(stream::iter([Ok(Some(now))]));
    while let Some(state) = behind.try_next().await? {
        let Some(state) = state else { continue };
        states
            .touched
            .extend(after.get_or_insert_with(|| state.clone()).symmetric_difference(&state).cloned());
    }
    states.after = after.unwrap_or_default();
    if arguments.until.is_none() {
        states.last = Some(states.after.clone());
    }
    let copied = acls_of(&judged.newest.snapshot).unwrap_or_default();
    states.after.retain(|acl| states.before.contains(acl) || copied.contains(acl));
    Ok((states, found.id, found.summary.written_ms))
}

pub async fn revert(job: &Job) -> Result<(), Failure> {
    let (kafka, deletes) = (&job.kafka, job.arguments.delete_created);
    let now = kafka.patiently(async || list_acls(kafka, None).await).await?;
    let now = now.map_err(|error| Failure::code("Kafka's ACLs", error.code(), None))?;
    let (states, point, time_ms) =
        Box::pin(read_states(job, now.iter().map(|(acl, _)| acl.clone()).collect())).await?;
    let Plan { deleted, created, unplaced, kept } = states.decide();
    let removed = if deletes { &created[..] } else { &[] };
    println!(
        "The revert adds {} and removes {}, from restore point {point} of {}.",
        count(deleted.len(), "ACL"),
        removed.len(),
        rfc3339(time_ms)
    );
    let lists = [
        (
            match (states.is_named, &job.arguments.until) {
                (true, Some(Bound::Time(_))) => {
                    "Deleted up to the first point AFTER the window, maybe on purpose. These return"
                }
                _ => "Deleted inside the window. These return",
            },
            &deleted,
        ),
        (
            if deletes {
                "Added inside the window. These are removed"
            } else {
                "Added inside the window. --delete-created removes them"
            },
            &created,
        ),
        ("Changed again after the window. These stay as they are", &kept),
        ("Changed near an end of the window, maybe on purpose. These stay as they are", &unplaced),
    ];
    for (heading, acls) in lists.iter().filter(|(_, acls)| !acls.is_empty()) {
        println!("\n{heading}:{}", String::from_iter(acls.iter().map(|acl| format!("\n  {acl}"))));
    }
    if !unplaced.is_empty() {
        let until = String::from_iter(job.arguments.until.iter().map(|it| format!(" --until {it}")));
        println!(
            "To take those changes back too, run:\n  {}",
            job.command(&format!("--acls --since {point}{until}"))
        );
    }
    let [returning, added, unplaced, kept] = [&deleted, &created, &unplaced, &kept]
        .map(|all| Vec::from_iter(all.iter().copied().map(acl_rows::value_of)));
    let plan = json!({
        "point": point,
        "time": rfc3339(time_ms),
        "acls": { "returning": returning, "created": added, "unplaced": unplaced, "kept": kept },
    });
    if !job.may_begin(plan, deleted.len() + removed.len() > 0).await? {
        return Ok(());
    }
    let results = Box::pin(add_acls(kafka, &deleted)).await?;
    let failed =
        some_of(deleted.iter().zip(results).filter_map(|(acl, it)| Some(format!("{acl} ({})", it.err()?))));
    if !failed.is_empty() {
        return Err(Failure::refused(format!("Kafka has not added {failed}")));
    }
    Box::pin(remove_acls(kafka, removed)).await?;
    output::done(&format!("Added {}, and removed {}.", count(deleted.len(), "ACL"), removed.len()), json!({}))
}

#[cfg(test)]
mod tests {
    use common::security::acl::{Operation, Resource};

    use super::*;

    fn acls(users: &str) -> AclSet {
        users
            .chars()
            .map(|user| Acl::allow(&format!("User:{user}"), Operation::Read, Resource::Topic("orders")))
            .collect()
    }

    #[test]
    fn only_a_change_that_the_points_place_inside_the_window_is_taken_back() {
        // a goes before the first point inside, b and c go inside, d goes after the last one, and e comes inside.
        let mut states = States {
            before: acls("abcdf"),
            first: Some(acls("bcdf")),
            last: Some(acls("def")),
            after: acls("ef"),
            touched: acls("c"),
            is_named: false,
        };
        let lists = |states: &States| {
            let Plan { deleted, created, unplaced, kept } = states.decide();
            [deleted, created, unplaced, kept].map(|all| all.into_iter().cloned().collect::<AclSet>())
        };
        assert_eq!(lists(&states), ["b", "e", "ad", "c"].map(acls));
        states.is_named = true;
        assert_eq!(lists(&states), ["abd", "e", "", "c"].map(acls));
    }
}
