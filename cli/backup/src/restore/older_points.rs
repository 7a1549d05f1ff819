//! Searches the older restore points: for one that has the topics, and for one that has what the chosen point lacks.

use broker_tier::points::format::{Summary, TieredTopic};
use broker_tier::points::reading::{self, ReadError};
use broker_tier::points::rebuild::losses::Losses;
use broker_tier::points::rebuild::{FindError, FoundPoint, find, whole_point};
use broker_tier::store::Store;
use cli_support::failure::Failure;
use common::ids::TopicId;
use common::words::some_of;
use futures::{StreamExt, stream};

use super::bucket::Bucket;
use super::point::Wanted;
use crate::points::failures::unread;
use crate::points::reading::Judged;

const POINTS_AT_ONCE: usize = 32;

/// The backup as a whole, and the point to restore.
pub async fn judge_and_choose(bucket: &Bucket, wanted: &Wanted<'_>) -> Result<(Judged, FoundPoint), Failure> {
    let (store, topics) = (bucket.objects.store(), &wanted.choice.topics);
    let newest = match Box::pin(find(store, wanted.owner, None)).await {
        // The id of a point also chooses its owner.
        Err(FindError::Choice(_)) if wanted.point.is_some() => {
            Box::pin(find(store, wanted.owner, wanted.point)).await
        }
        other => other,
    };
    let judged = Box::pin(Judged::read(store, newest.map_err(unread)?, None, bucket.window_ms)).await?;
    let id = match wanted.point {
        Some(id) => id,
        None => Box::pin(with_topics(store, &judged, topics)).await?,
    };
    let found = match Box::pin(judged.point(store, id)).await? {
        Some(found) => found,
        None => Box::pin(find(store, wanted.owner, Some(id))).await.map_err(unread)?,
    };
    if topics.is_empty() && found.name == judged.newest.name && id != judged.newest.id {
        return Err(Failure::refused(format!(
            "restore point {id} has left the window, and the backup holds only some of its topics: {}. Name them with \
             --topic",
            some_of(found.snapshot.topics.by_name.keys())
        )));
    }
    Ok((judged, found))
}

/// The sweep may have deleted an old point meanwhile.
async fn newest_with(
    store: &Store,
    (judged, below): (&Judged, i64),
    fits: impl Fn(&Summary) -> bool,
) -> Result<Option<(i64, i64)>, Failure> {
    let older = judged.history.points.iter().skip_while(|point| point.id != below).skip(1);
    let reads =
        older.map(|point| Box::pin(async move { (point.id, reading::summary(store, &point.name).await) }));
    let mut reads = stream::iter(reads).buffered(POINTS_AT_ONCE);
    while let Some((id, read)) = reads.next().await {
        match read {
            Ok(summary) if fits(&summary) => return Ok(Some((id, summary.written_ms))),
            Ok(_) | Err(ReadError::Unreadable { .. }) => {}
            Err(error) => return Err(unread(error)),
        }
    }
    Ok(None)
}

/// The newest point that has all these topics, or else the newest that the backup holds them from.
async fn with_topics(store: &Store, judged: &Judged, topics: &[String]) -> Result<i64, Failure> {
    let newest = &judged.newest;
    let has_all =
        |summary: &Summary| topics.iter().all(|name| summary.topics.iter().any(|it| it.name == *name));
    if has_all(&newest.summary) {
        return Ok(newest.id);
    }
    // A point also lists a topic whose first upload was late. That is no reason to prefer it to the newest one.
    let is_better = |it: &TieredTopic| {
        it.partitions.iter().any(|offsets| offsets.end.0 > 0) || newest.snapshot.topic(&it.name).is_none()
    };
    let fits = |summary: &Summary| {
        has_all(summary) && summary.topics.iter().filter(|it| topics.contains(&it.name)).all(is_better)
    };
    if let Some((id, _)) = newest_with(store, (judged, newest.id), fits).await? {
        return Ok(id);
    }
    // A summary lists no topic that never had a record.
    if topics.iter().all(|name| newest.snapshot.topic(name).is_some()) {
        return Ok(newest.id);
    }
    let held = || newest.snapshot.tiers.held.values();
    let holds_all =
        |point: &_| topics.iter().all(|name| held().any(|it| it.point == *point && it.name == *name));
    held().map(|it| it.point).rfind(holds_all).map(|point| point.0).ok_or_else(|| {
        Failure::refused(format!("no restore point has records of all these topics: {}", some_of(topics)))
    })
}

/// The id and the time of the newest point from before each loss that an older point lacks.
pub async fn before_losses(
    store: &Store,
    (judged, found): (&Judged, &FoundPoint),
    (losses, is_chosen): (&Losses, &(dyn Fn(TopicId) -> bool + Sync)),
) -> Result<Option<(i64, i64)>, Failure> {
    let mut points = Vec::new();
    if !losses.is_empty() {
        let whole = Box::pin(whole_point::before_of_topics(store, found, losses, is_chosen)).await;
        points.extend(whole.map(|whole| (whole.id, whole.time_ms)));
    }
    if !found.summary.silent.is_empty() {
        points.extend(newest_with(store, (judged, found.id), |summary| summary.silent.is_empty()).await?);
    }
    Ok(points.into_iter().min())
}
