//! Reads all that the `judge` needs from the store, and what a reader then wants to know of an incident.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use broker_tier::points::folders::whole_catalog;
use broker_tier::points::held;
use broker_tier::points::reading::{ReadError, StoredPoint, summary_bytes, summary_within};
use broker_tier::points::rebuild::losses::{Losses, leave_out_lost};
use broker_tier::points::rebuild::{FoundPoint, find};
use broker_tier::store::Store;
use cli_support::failure::Failure;
use cli_support::terminal::Progress;
use common::ids::{Offset, TopicIdPartition};
use common::metadata::tier::HeldTopics;
use common::metadata::{MetadataImage, snapshot};
use common::words::{count, number};
use futures::{StreamExt, stream};
use kagami_mirror::status::backup::is_judged_as_backup;

use super::MIRROR;
use super::acceptances::Acceptances;
use super::history::History;
use super::judge::{Incident, Verdict};
use crate::points::failures::{unread, unusable};

const POINTS_AT_ONCE: usize = 32;

pub struct Judged {
    /// The point that a restore would take.
    pub newest: FoundPoint,
    pub history: History,
    pub verdict: Verdict,
}

/// Offsets that a point or a held topic names, and that the store cannot give.
pub struct Lost {
    pub topic: String,
    pub id: TopicIdPartition,
    pub offsets: Range<i64>,
    /// The point of the held topic that lacks them.
    pub held_at: Option<i64>,
}

impl Judged {
    /// `held` replaces the held topics of the newest point. Only a point of metadata level 8 tells its window.
    pub async fn read(
        store: &Store,
        newest: FoundPoint,
        held: Option<&HeldTopics>,
        default_window_ms: i64,
    ) -> Result<Judged, Failure> {
        let acceptances = Box::pin(Acceptances::read(store)).await.map_err(unread)?;
        let history = Box::pin(read_history(store, &newest)).await?;
        let now = (&newest.snapshot, held.unwrap_or(&newest.snapshot.tiers.held));
        let verdict = Verdict::of(&history, now, acceptances, default_window_ms);
        Ok(Judged { newest, history, verdict })
    }

    /// The point with this id, or else what the backup holds of it. `None`: neither is left.
    pub async fn point(&self, store: &Store, id: i64) -> Result<Option<FoundPoint>, Failure> {
        match self.history.point(id).filter(|point| point.content.is_ok()) {
            _ if id == self.newest.id => Ok(Some(self.newest.clone())),
            Some(point) => {
                let owner = point.name.owner.id.to_string();
                Box::pin(find(store, Some(&owner), Some(id))).await.map(Some).map_err(unread)
            }
            None => held::point_of(&self.newest, id).map_err(unusable),
        }
    }

    /// Gives `to` the ACLs that these topics had before Kafka deleted them.
    pub async fn add_earlier_acls(
        &self,
        store: &Store,
        deleted: &[&Incident],
        to: &mut MetadataImage,
    ) -> Result<(), Failure> {
        let mut by_point = BTreeMap::<i64, Vec<&str>>::new();
        for incident in deleted {
            let held = self
                .newest
                .snapshot
                .tiers
                .held
                .values()
                .find(|held| held.id == incident.topic_id() && held.point.0 == incident.point);
            match held.and_then(|held| snapshot::read(&held.snapshot).ok()) {
                Some(own) => held::add_acls_of(&incident.topic, &own, to),
                None => incident
                    .last_alive
                    .iter()
                    .for_each(|id| by_point.entry(*id).or_default().push(&incident.topic)),
            }
        }
        for (id, topics) in by_point {
            if let Some(alive) = Box::pin(self.point(store, id)).await? {
                topics.iter().for_each(|topic| held::add_acls_of(topic, &alive.snapshot, to));
            }
        }
        Ok(())
    }

    /// Of the newest point, or of the held topics, apart from what somebody has accepted.
    pub async fn lost(&self, store: &Store, of_held: bool) -> Result<Vec<Lost>, Failure> {
        let (mut all, mut images) = (Vec::new(), Vec::new());
        let held = self.verdict.incidents.iter().chain(&self.verdict.set_aside);
        let held = held.filter(|it| of_held && it.is_held && !it.is_accepted);
        for id in BTreeSet::from_iter(held.map(|it| it.point)) {
            images.extend(
                held::point_of(&self.newest, id).map_err(unusable)?.map(|it| (Some(id), it.snapshot)),
            );
        }
        images.extend((!of_held).then(|| (None, self.newest.snapshot.clone())));
        for (held_at, image) in images {
            let mut losses =
                Box::pin(leave_out_lost(store, &mut image.clone(), |_, _| ())).await.map_err(unread)?.losses;
            add_known_damage(&self.verdict, &image, &mut losses);
            for (id, gap) in
                losses.into_iter().flat_map(|(id, gaps)| gaps.into_iter().map(move |gap| (id, gap)))
            {
                let topic =
                    image.topic_by_id(id.topic_id).map(|topic| topic.name.to_string()).unwrap_or_default();
                all.push(Lost { topic, id, offsets: gap.start.0..gap.end.0, held_at });
            }
        }
        all.retain(|lost| !self.verdict.acceptances.has_lost(lost.id, &lost.offsets));
        Ok(all)
    }
}

/// A listing does not show the damage that the backup has found by reading.
pub fn add_known_damage(verdict: &Verdict, image: &MetadataImage, losses: &mut Losses) {
    for (id, log) in image.all_saved().filter(|_| !verdict.account.damaged.is_empty()) {
        for damaged in verdict.account.damage_in(&log.ranges) {
            let gap: Range<Offset> = damaged.from..damaged.end;
            losses.entry(id).or_default().push(gap);
        }
    }
}

/// It includes the earlier owners whose backup the newest point continues.
async fn read_history(store: &Store, newest: &FoundPoint) -> Result<History, Failure> {
    let catalog = Box::pin(whole_catalog(store)).await.map_err(unread)?;
    let earlier = newest.snapshot.tiers.earlier_owners.iter().rev().map(|earlier| &earlier.owner);
    let owners = std::iter::once(&newest.name.owner).chain(earlier);
    let points = owners.filter_map(|owner| catalog.0.get(owner)).flat_map(|points| points.iter().rev());
    // A backup that runs may have written another point meanwhile.
    let points =
        Vec::from_iter(points.filter(|(name, _)| name.owner != newest.name.owner || *name < newest.name));

    let (mut history, ids) =
        (History::new(newest.id, &newest.summary, &newest.snapshot), catalog.derived_ids(None));
    history.add(newest.id, newest.name.clone(), &newest.summary);
    let bytes = summary_bytes(store, &newest.name).await;
    let reads = points.iter().map(|&(name, stored_ms)| async move {
        (name, *stored_ms, summary_within(store, name, bytes).await)
    });
    let (mut reads, mut progress) =
        (stream::iter(reads.map(Box::pin)).buffered(POINTS_AT_ONCE), Progress::begin());
    while let Some((name, stored_ms, read)) = reads.next().await {
        let id = ids.get(name).copied().unwrap_or(name.offset.0);
        match read {
            Ok(summary) => history.add(id, name.clone(), &summary),
            Err(ReadError::Unreadable { why, .. }) => {
                history.add_unreadable(id, name.clone(), stored_ms, why)
            }
            Err(error) => return Err(unread(error)),
        }
        // The running backup prints only changes.
        if store.config().is_read_only {
            let all = count(points.len() + 1, "restore point");
            progress.show(&format!("Read {} of {all}.", number(history.points.len())));
        }
    }
    if newest.snapshot.mirrors.keys().any(|it| &**it == MIRROR || is_judged_as_backup(&newest.snapshot, it)) {
        Box::pin(forget_own_topics(store, &mut history)).await?;
    }
    Ok(history)
}

/// A backup can have topics of its own, such as restored ones. Kafka never had them, so it has lost nothing.
async fn forget_own_topics(store: &Store, history: &mut History) -> Result<(), Failure> {
    for (name, topics) in history.vanished() {
        let reading = async { StoredPoint::open(store, &name).await?.snapshot().await };
        let snapshot = match Box::pin(reading).await {
            Ok(snapshot) => snapshot,
            Err(ReadError::Unreadable { .. }) => continue,
            Err(error) => return Err(unread(error)),
        };
        for id in topics {
            if snapshot.topic_by_id(id).is_some_and(|topic| topic.mirror.is_none()) {
                history.forget(id);
            }
        }
    }
    Ok(())
}
