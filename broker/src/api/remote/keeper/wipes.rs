//! Compares each new restore point with the previous one by its *watch*, a stored tally of deletions. It reports
//! *wipes*, topics that have lost most of their records, so an operator can restore them while a good point is left.

use common::ids::{MetadataOffset, TopicId};
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::process::clock::{Clock, SystemClock};
use common::words::{count, flag, rfc3339};
use kagami_mirror::reason::{CLUSTER_FLAGS, Reason, ReasonCode};
use tracing::{debug, warn};

use crate::api::BrokerContext;
use broker_tier::objects::Objects;
use broker_tier::points::catalog::is_listed;
use broker_tier::points::format::{PointName, Summary};
use broker_tier::points::reading::{self, ReadError, StoredPoint};
use broker_tier::points::wipes::early::Survey;
use broker_tier::points::wipes::{Cause, Comparison, Loss, Watch};
use broker_tier::store::Store;

/// The search for a point with a watch passes over so many that are unreadable or have none.
const MOST_PASSED: usize = 100;
/// Two clocks that differ by less are both taken for right.
const MOST_AHEAD_MS: i64 = 3_600_000;
/// As many as a finding lists in its JSON.
const MOST_NAMED: usize = 100;

/// A point with a watch.
pub(super) struct Watched {
    pub name: PointName,
    pub summary: Summary,
    /// `None`: it has not been read yet.
    pub snapshot: Option<MetadataImage>,
}

impl Watched {
    pub fn wipes(&self) -> Vec<Loss> {
        self.summary.watch.iter().flat_map(Watch::wipes).cloned().collect()
    }
}

/// Gives the new point its watch, and returns the topics whose wipes are new. If the store does not give the previous
/// point, the new one gets no watch, and the next point is compared with the previous one too.
pub(super) async fn watch(
    broker: &BrokerContext,
    objects: &Objects,
    previous: &mut Option<Watched>,
    (summary, snapshot): (&mut Summary, &MetadataImage),
    defaults: &[ConfigMap],
) -> Vec<TopicId> {
    summary.watch = Some(Watch::of(snapshot, summary, defaults));
    let (watch, new) = match compare(broker, objects, previous, (summary, snapshot)).await {
        Ok(Some(concluded)) => concluded,
        Ok(None) => return Vec::new(),
        Err(error) => {
            debug!(%error, "cannot compare the new restore point with the previous one");
            summary.watch = None;
            return Vec::new();
        }
    };
    summary.watch = Some(watch);
    for wipe in &new {
        warn!(topic = wipe.topic, whole_point = wipe.whole_point.0, "the topic has lost most of its records");
    }
    new.iter().map(|wipe| wipe.topic_id).collect()
}

async fn compare(
    broker: &BrokerContext,
    objects: &Objects,
    previous: &mut Option<Watched>,
    (next, snapshot): (&Summary, &MetadataImage),
) -> Result<Option<(Watch, Vec<Loss>)>, ReadError> {
    recall(broker, objects.store(), previous, next.written_ms).await?;
    let (Some(previous), image) = (previous, broker.metadata.image()) else { return Ok(None) };
    let (previous_point, has_shortened) = (previous.name.offset, broker.points.told.borrow().has_shortened);
    let renewed = snapshot.topics.by_id.values().filter(|topic| topic.created_at > previous_point);
    let renewed = &renewed.map(|topic| topic.id).collect();
    let comparison = Comparison { previous_point, previous: &previous.summary, next, renewed, has_shortened };
    let (removals, mut early) = (comparison.removals(), Default::default());
    if !removals.is_empty() {
        let snapshot = match previous.snapshot.take() {
            Some(snapshot) => snapshot,
            None => match StoredPoint::open(objects.store(), &previous.name).await?.snapshot().await {
                Err(ReadError::Unreadable { .. }) => MetadataImage::default(),
                other => other?,
            },
        };
        let now_ms = SystemClock::new().now_ms().max(previous.summary.written_ms);
        let survey = Survey { objects, comparison, previous: &snapshot, present: &image, now_ms };
        early = survey.early_offsets(&removals).await;
        previous.snapshot = Some(snapshot);
    }
    let oldest = image.tiers.points.front().map_or(MetadataOffset(i64::MAX), |point| point.offset);
    Ok(Some(comparison.conclude(&early, |point| point >= oldest)))
}

/// Another broker or another run of this one may have written the newest points. A point from the future took each
/// removed record for overdue, so the comparison goes back to the point before it, if there is one.
async fn recall(
    broker: &BrokerContext,
    store: &Store,
    known: &mut Option<Watched>,
    now_ms: i64,
) -> Result<(), ReadError> {
    let (image, mut from_future) = (broker.metadata.image(), None);
    let is_past = |summary: &Summary| summary.written_ms <= now_ms.saturating_add(MOST_AHEAD_MS);
    known.take_if(|known| !is_listed(&image, &known.name) || !is_past(&known.summary));
    let names = Vec::from_iter(image.tiers.points.iter().rev().take(MOST_PASSED).map(PointName::from));
    for name in names {
        if known.as_ref().is_some_and(|known| known.name == name) {
            return Ok(());
        }
        match reading::summary(store, &name).await {
            Ok(summary) if summary.watch.is_some() && is_past(&summary) => {
                *known = Some(Watched { name, summary, snapshot: None });
                break;
            }
            Ok(summary) if summary.watch.is_some() && from_future.is_none() => {
                from_future = Some(Watched { name, summary, snapshot: None });
            }
            Ok(_) | Err(ReadError::Unreadable { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    *known = known.take().or(from_future);
    broker.points.note(|job| job.facts.wipes = known.iter().flat_map(Watched::wipes).collect());
    Ok(())
}

/// One reason for each wipe whose last whole point is still listed.
pub fn reasons(image: &MetadataImage, wipes: &[Loss], window_ms: i64) -> Vec<Reason> {
    let mut reasons = Vec::from_iter(wipes.iter().take(MOST_NAMED).filter_map(|wipe| {
        let (point, topic) = (image.tiers.point(wipe.whole_point)?, &wipe.topic);
        let what = match wipe.cause {
            Cause::RemovedEarly => "a changed config or DeleteRecords has removed them early",
            Cause::Tombstones => "tombstones have deleted them",
        };
        let detail = format!(
            "{what}. The last whole restore point is {} of {}. It expires at {}",
            point.offset,
            rfc3339(wipe.whole_point_ms),
            rfc3339(point.listed_ms.saturating_add(window_ms))
        );
        let usual = Some(format!("{topic}-restored")).filter(|name| image.topic(name).is_none());
        let new_name = flag("--as", &usual.unwrap_or_else(|| format!("{topic}-{}", point.offset)));
        let command = format!(
            "kagami topic restore {CLUSTER_FLAGS} {} {new_name} --point {}",
            flag("--topic", topic),
            point.offset
        );
        Some(Reason::new(ReasonCode::RecordsWiped, detail).of_topic(topic.as_str()).mended_by(command))
    }));
    if wipes.len() > MOST_NAMED {
        let more = count(wipes.len() - MOST_NAMED, "further wipe");
        let detail =
            format!("{more}. `kagami backup list STORE -o json` names the last whole point of each topic");
        reasons.push(Reason::new(ReasonCode::RecordsWiped, detail));
    }
    reasons
}
