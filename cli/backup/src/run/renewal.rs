//! Copies a topic anew if its copy cannot go on, for example because Kafka has created it again or has lost records.
//!
//! The old copy is deleted only when a restore point has all its records. The judge then finds a recreated topic among
//! the incidents. Any other copy is *set aside*: the backup holds it for the window, or for the time of `--keep`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use broker_tier::points::rebuild::FoundPoint;
use cli_support::admin::metadata::metadata;
use cli_support::admin::offsets::{self, EARLIEST, LATEST};
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use common::ids::{Offset, TopicId};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::tier::LossCause;
use common::mirror_state::SourceGone;
use common::words::total;
use kagami_mirror::reason::bearing::{Bearing, Renewal};
use kagami_mirror::topics::partitions::DescribedPartition;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};

use super::mirror::delete_topic;
use super::nodes::Nodes;
use super::{Job, MIRROR, tending};
use crate::points::judge::Incident;

const READ_COMMITTED: i8 = 1;
const MAX_TIMESTAMP: i64 = -3;

pub struct Stuck {
    pub why: Renewal,
    /// Those that cannot go on.
    pub partitions: BTreeSet<i32>,
}

/// The copies that cannot go on. `unrepaired` have lost objects that Kafka can give again.
pub fn stuck(
    partitions: &[DescribedPartition],
    image: &MetadataImage,
    unrepaired: &BTreeSet<TopicId>,
) -> BTreeMap<TopicId, Stuck> {
    let mut all = BTreeMap::<TopicId, Stuck>::new();
    let mut add = |id, why, partition: Option<i32>| {
        all.entry(id).or_insert(Stuck { why, partitions: BTreeSet::new() }).partitions.extend(partition);
    };
    for topic in image.topics.by_id.values() {
        match topic.mirror.as_ref().filter(|of| &*of.mirror == MIRROR) {
            Some(of) if of.source_gone == Some(SourceGone::MadeAnew) => {
                add(topic.id, Renewal::Recreated, None)
            }
            Some(of) if of.source_gone.is_some() => {}
            Some(of) if of.removed => add(topic.id, Renewal::NoCopy, None),
            Some(_) if unrepaired.contains(&topic.id) => add(topic.id, Renewal::Unrepaired, None),
            _ => {}
        }
    }
    for described in partitions.iter().filter(|it| image.topic_by_id(TopicId(it.topic_id)).is_some()) {
        for code in &described.reason_codes {
            if let Bearing::Renews(why) = code.bearing() {
                add(TopicId(described.topic_id), why, Some(described.partition));
            }
        }
    }
    all
}

/// The offset and the timestamp for each partition of a copy.
async fn list(local: &mut Session, copy: &TopicImage, timestamp: i64) -> Result<Vec<(i64, i64)>, Failure> {
    let wanted = ListOffsetsPartition::default().with_timestamp(timestamp);
    let partitions =
        (0..).take(copy.partitions.len()).map(|index| wanted.clone().with_partition_index(index));
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(text(&copy.name)))
        .with_partitions(partitions.collect());
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_isolation_level(READ_COMMITTED);
    local.renew();
    let mut listed = BTreeMap::new();
    for told in
        local.call(request.with_topics(vec![topic])).await?.topics.into_iter().flat_map(|it| it.partitions)
    {
        Failure::check(&format!("the copy of {}", copy.name), told.error_code, None)?;
        listed.insert(told.partition_index, (told.offset, told.timestamp));
    }
    Ok(listed.into_values().collect())
}

/// The committed offsets of each partition of a copy.
pub async fn offsets(local: &mut Session, copy: &TopicImage) -> Result<Vec<Range<Offset>>, Failure> {
    let (starts, ends) = (list(local, copy, EARLIEST).await?, list(local, copy, LATEST).await?);
    Ok(starts.iter().zip(ends).map(|(start, end)| Offset(start.0)..Offset(end.0)).collect())
}

/// Whether Kafka has lost most of the copy. Its log has the copy's records up to its end, or to its first newer record.
async fn is_mostly_lost(
    (local, kafka): (&mut Session, &mut Session),
    (copy, stuck, offsets): (&TopicImage, &Stuck, &[Range<Offset>]),
) -> Result<bool, Failure> {
    let newest_ms = list(local, copy, MAX_TIMESTAMP).await?;
    kafka.renew();
    let (name, at_kafka) = (TopicName(text(&copy.name)), metadata(kafka, Some(&copy.name)).await?);
    let mut lost = 0;
    for (index, (held, (_, newest_ms))) in (0..).zip(offsets.iter().zip(newest_ms)) {
        for timestamp in [newest_ms.max(0).saturating_add(1), LATEST]
            .into_iter()
            .filter(|_| stuck.partitions.contains(&index))
        {
            let found = offsets::offsets(kafka, &at_kafka, &BTreeSet::from([&name]), timestamp).await?;
            let shared_end =
                *found.get(&(name.clone(), index)).ok_or_else(|| Failure::not_told("Kafka's log end"))?;
            if shared_end >= 0 {
                lost += held.end.0 - shared_end.clamp(held.start.0, held.end.0);
                break;
            }
        }
    }
    Ok(lost > total(offsets.iter().map(|held| held.end.0 - held.start.0)) / 2)
}

/// `offsets` were read before the point was ordered. Does nothing if the point lacks some of them.
pub async fn replace(
    (job, nodes): (&Job, &Nodes),
    (local, kafka): (&mut Session, &mut Session),
    (copy, stuck, offsets): (&TopicImage, &Stuck, &[Range<Offset>]),
    found: &FoundPoint,
) -> Result<(), Failure> {
    let saved =
        found.summary.topics.iter().find(|topic| topic.id == copy.id).map_or(&[][..], |it| &it.partitions);
    let is_saved = |index: usize| {
        offsets[index].is_empty() || saved.get(index).is_some_and(|it| it.end >= offsets[index].end)
    };
    if offsets.len() != copy.partitions.len() || !(0..offsets.len()).all(is_saved) {
        return Ok(());
    }
    let (what, cause) = match stuck.why {
        Renewal::Recreated => ("was deleted and created again at Kafka", LossCause::Deleted),
        Renewal::MaybeRecreated => ("may have been deleted and created again at Kafka", LossCause::Truncated),
        Renewal::Gap => {
            ("has a gap, because Kafka has deleted records before they were copied", LossCause::SetAside)
        }
        Renewal::Diverged => {
            let is_large = Box::pin(is_mostly_lost((local, kafka), (copy, stuck, offsets))).await?;
            ("has lost records at Kafka", if is_large { LossCause::Truncated } else { LossCause::SetAside })
        }
        Renewal::NoCopy => ("was no longer a copy of Kafka's", LossCause::SetAside),
        Renewal::Unrepaired => ("has lost objects in the store", LossCause::SetAside),
    };
    // A repetition after a kill finds the copy held.
    let is_held = nodes
        .image()
        .tiers
        .held
        .values()
        .any(|it| it.id == copy.id && it.point >= copy.created_at && it.cause == cause);
    let cause = (!saved.iter().all(Range::is_empty)).then_some(cause);
    let (time_ms, name) = (found.summary.written_ms, &*copy.name);
    let incident = cause.map(|cause| Incident {
        // A clock that is behind must not shorten the time of --keep.
        seen_ms: Some(time_ms.max(job.believed_time().now_ms())),
        is_name_used: true,
        ..Incident::new(name, copy.id, cause, found.id, time_ms)
    });
    let fate = incident.iter().map(|incident| {
        let until = match incident.cause {
            LossCause::SetAside if job.choice.keep_ms.is_some() => "for the time of --keep",
            LossCause::SetAside => "for the window",
            _ => "until you accept their loss",
        };
        let command = output::next(job.place().restore(&incident.restore_flags()));
        format!(" It holds the old records {until}. To restore them:\n  {command}")
    });
    // A kill must not swallow the news, so it comes first.
    println!("The topic {name} {what}. The backup copies it anew.{}", String::from_iter(fate));
    // The tending holds a deleted topic, with the ACLs from before its deletion.
    let unheld = Vec::from_iter(incident.iter().filter(|it| !is_held && it.cause != LossCause::Deleted));
    Box::pin(tending::hold(nodes, (found, &MetadataImage::default()), &unheld)).await?;
    delete_topic(nodes, local, copy.id).await
}
