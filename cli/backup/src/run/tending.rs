//! Carries out what the judge says: holds the topics of new incidents, lets accepted ones go, and then deletes the old
//! points and what nothing needs. Only this order keeps the records of an incident when its point leaves the window.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_tier::points::keeping::Keeping;
use broker_tier::points::rebuild::{FoundPoint, find, whole_point};
use broker_tier::points::{held, needs_of};
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use common::ids::MetadataOffset;
use common::metadata::MetadataImage;
use common::metadata::tier::{LossCause, Run, TierProposal};
use common::words::{count, some_of};
use kagami_mirror::reason::{Reason, ReasonCode};

use super::holding::{self, Rules};
use super::mirror::delete_topic;
use super::nodes::Nodes;
use super::window::MOST_POINTS;
use super::{Job, MIRROR, refused};
use crate::points::failures::{unread, unusable};
use crate::points::judge::Incident;
use crate::points::reading::Judged;
use crate::store::{SHOWN_INCIDENTS, time};

/// `None`: the backup has no point yet.
pub async fn newest_point(job: &Job, nodes: &Nodes) -> Result<Option<FoundPoint>, Failure> {
    let owner = nodes.image().tiers.points.back().map(|point| point.owner.id.to_string());
    let Some(owner) = owner else { return Ok(None) };
    Box::pin(find(&job.store, Some(&owner), None)).await.map(Some).map_err(unread)
}

pub async fn judge(job: &Job, nodes: &Nodes) -> Result<Option<Judged>, Failure> {
    let Some(newest) = newest_point(job, nodes).await? else { return Ok(None) };
    let (held, window_ms) = (nodes.image().tiers.held.clone(), job.window().ms);
    let mut judged = Box::pin(Judged::read(&job.store, newest, Some(&held), window_ms)).await?;
    judged.verdict.window_ms = window_ms;
    // The newest point may be from before the backup has added the topic's successor.
    for incident in &mut judged.verdict.incidents {
        incident.is_name_used |=
            nodes.image().topic(&incident.topic).is_some_and(|it| it.id != incident.topic_id());
    }
    let reasons = judged
        .verdict
        .open()
        .map(|it| Reason::new(ReasonCode::RecordsWiped, it.sentence()).of_topic(&*it.topic));
    nodes.backup().tell(|told| told.incidents = reasons.take(SHOWN_INCIDENTS).collect());
    Ok(Some(judged))
}

/// Returns whether the metadata has changed, so that the store needs a new point.
pub async fn act(job: &Job, nodes: &Nodes, local: &mut Session, judged: &Judged) -> Result<bool, Failure> {
    let is_given_up = |topic: &str| job.arguments.delete_older_records && !job.choice.has(topic);
    let rules = Rules {
        now_ms: job.believed_time().now_ms(),
        keep_ms: job.choice.keep_ms,
        is_given_up: &is_given_up,
    };
    let mut changes = holding::decide(&judged.verdict, &rules);
    // The copy of a deleted topic is held when a point has all of it.
    let late = judged.newest.summary.moment.iter().flat_map(|moment| moment.late.keys());
    let late = Vec::from_iter(late.map(|id| id.topic_id));
    changes.hold.retain(|it| it.cause != LossCause::Deleted || !late.contains(&it.topic_id()));
    announce(job, &changes.hold);
    let mut by_point = BTreeMap::<i64, Vec<&Incident>>::new();
    changes.hold.iter().for_each(|it| by_point.entry(it.point).or_default().push(it));
    for (id, incidents) in by_point {
        let Some(found) = Box::pin(judged.point(&job.store, id)).await? else { continue };
        let mut acls = MetadataImage::default();
        Box::pin(judged.add_earlier_acls(&job.store, &incidents, &mut acls)).await?;
        Box::pin(hold(nodes, (&found, &acls), &incidents)).await?;
    }
    for incident in &changes.release {
        let (point, topic_id) = (MetadataOffset(incident.point), incident.topic_id());
        nodes.backup().propose(TierProposal::ReleaseTopic { point, topic_id }).await.map_err(refused)?;
    }
    let (image, mut deleted) =
        (nodes.image(), Vec::from_iter(changes.release.iter().map(|it| it.topic.clone())));
    let accepted =
        judged.verdict.incidents.iter().filter(|it| it.is_accepted && it.cause == LossCause::Deleted);
    let orphans =
        accepted.filter_map(|it| image.topic_by_id(it.topic_id())).filter(|it| it.is_orphan_in(MIRROR));
    let is_over = |since_ms: i64| rules.now_ms.saturating_sub(since_ms) > rules.keep_ms.unwrap_or(0);
    let expired = image
        .topics
        .by_id
        .values()
        .filter(|it| crate::points::set_aside_by_name(it).is_some_and(|it| is_over(it.1)));
    for topic in orphans.chain(expired) {
        delete_topic(nodes, local, topic.id).await?;
        deleted.push(topic.name.to_string());
    }
    if !deleted.is_empty() {
        let names = some_of(std::collections::BTreeSet::from_iter(&deleted));
        println!("The backup no longer holds earlier records of {names}.");
    }
    Box::pin(drop_acceptances(job, judged)).await?;
    Ok(!changes.hold.is_empty() || !deleted.is_empty())
}

/// A kill must not swallow the news, so it comes before the change.
fn announce(job: &Job, incidents: &[&Incident]) {
    for incident in incidents.iter().take(SHOWN_INCIDENTS) {
        let what = match incident.cause {
            LossCause::Deleted => "was deleted",
            _ => "has lost most of its records",
        };
        eprintln!(
            "warning: {} {what} at Kafka. The backup holds the records until you accept their loss. To restore them as \
             of {}:\n  {}",
            incident.topic,
            time(incident.point_ms),
            output::next(job.place().restore(&incident.restore_flags()))
        );
    }
    if let Some(more) = incidents.len().checked_sub(SHOWN_INCIDENTS).filter(|more| *more > 0) {
        eprintln!(
            "warning: the same has happened to {}. To see them: {}",
            count(more, "more topic"),
            job.check_command()
        );
    }
}

/// `acls` has those from before a deletion.
pub async fn hold(
    nodes: &Nodes,
    (found, acls): (&FoundPoint, &MetadataImage),
    incidents: &[&Incident],
) -> Result<(), Failure> {
    let groups = held::groups_of(&found.group_bytes).map_err(unusable)?;
    for incident in incidents {
        let Some(topic) = found.snapshot.topic_by_id(incident.topic_id()) else { continue };
        let point = MetadataOffset(incident.id.1.unwrap_or(incident.point));
        let held =
            held::take((found, &groups, acls), topic, (point, incident.cause, incident.seen_ms.unwrap_or(0)));
        nodes.backup().propose(TierProposal::HoldTopic { held: Arc::new(held) }).await.map_err(refused)?;
    }
    Ok(())
}

/// Those of which nothing is left in the store.
async fn drop_acceptances(job: &Job, Judged { newest, verdict, .. }: &Judged) -> Result<(), Failure> {
    let known = Vec::from_iter(verdict.incidents.iter().chain(&verdict.set_aside).map(|it| it.id));
    let held = Vec::from_iter(newest.snapshot.tiers.held.values().map(|held| held.id.0));
    let has_topic = |id: &uuid::Uuid| {
        held.contains(id) || newest.snapshot.topic_by_id(common::ids::TopicId(*id)).is_some()
    };
    let done = verdict.acceptances.0.iter().filter(|(_, it)| {
        // A young one may name an incident of a point that is newer than this judgement.
        let is_open = |id: &(uuid::Uuid, Option<i64>)| {
            known.contains(id)
                || held.contains(&id.0)
                || id.1.map_or(has_topic(&id.0), |point| point >= newest.id)
        };
        it.always.is_empty()
            && !it.incidents.iter().any(is_open)
            && !it.lost.iter().any(|lost| has_topic(&lost.topic_id))
    });
    job.store.delete(&Vec::from_iter(done.map(|(key, _)| key.clone()))).await.map_err(refused)
}

/// If the store takes no writes, what the operator has taken out of the backup goes at once.
pub async fn sweep(
    job: &Job,
    nodes: &Nodes,
    judged: Option<&Judged>,
    is_store_full: bool,
) -> Result<(), Failure> {
    let (window_ms, given_up) = (job.window().ms, is_store_full.then(Vec::new));
    let mut keeping = Keeping { oldest: MetadataOffset::ZERO, newest: None, window_ms, given_up };
    if let Some(judged @ Judged { newest, history, verdict }) = judged {
        let points = Vec::from_iter(history.points.iter().rev());
        let times_ms = points.iter().map(|point| point.content.is_ok().then_some(point.time_ms));
        let expired =
            job.believed_time().expired(times_ms, window_ms).max(points.len().saturating_sub(MOST_POINTS));
        // A lost directory would take with it what only the metadata holds.
        let image = nodes.image();
        let unsaved = image.tiers.held.keys().filter(|key| !newest.snapshot.tiers.held.contains_key(*key));
        let rules = Rules { now_ms: 0, keep_ms: None, is_given_up: &|topic| !job.choice.has(topic) };
        let unheld = holding::decide(verdict, &rules).hold.into_iter().map(|it| MetadataOffset(it.point));
        keeping.oldest =
            unsaved.map(|(point, _)| *point).chain(unheld).fold(points[expired].name.offset, Ord::min);
        keeping.newest = Some((newest.name.clone(), newest.snapshot.tiers.held_ranges()));
        if is_store_full {
            keeping.given_up = Some(Box::pin(runs_given_up(job, &image, judged)).await?);
        }
        if image.tiers.points.front().is_some_and(|oldest| oldest.offset < keeping.oldest) {
            nodes
                .backup()
                .propose(TierProposal::ExpirePoints { below: keeping.oldest })
                .await
                .map_err(refused)?;
        }
    }
    let swept = Box::pin(nodes.backup().sweep(&keeping)).await;
    swept.map_err(|why| refused(format!("unused objects could not be deleted: {why}")))
}

/// Of the topics that the command line no longer chooses, as the last point with their records names them.
async fn runs_given_up(job: &Job, image: &MetadataImage, judged: &Judged) -> Result<Vec<Run>, Failure> {
    let newest = &judged.newest.snapshot;
    let held = newest.tiers.held.values().filter(|held| !job.choice.has(&held.name));
    let mut ranges = Vec::from_iter(held.flat_map(|held| held.ranges.clone()));
    let gone = judged.history.incidents().into_iter().filter(|it| !job.choice.has(&it.topic));
    for id in std::collections::BTreeSet::from_iter(gone.map(|it| it.point).chain([judged.newest.id])) {
        let Some(found) = Box::pin(judged.point(&job.store, id)).await? else { continue };
        let is_given_up = |topic: &Arc<common::metadata::image::TopicImage>| {
            topic.mirror.is_some() && !job.choice.has(&topic.name) && image.topic_by_id(topic.id).is_none()
        };
        let part = whole_point::only(&found.snapshot, |id| {
            found.snapshot.topic_by_id(id.topic_id).is_some_and(is_given_up)
        });
        ranges.extend(needs_of(&part));
    }
    Ok(ranges.into_iter().map(|range| range.run).collect())
}
