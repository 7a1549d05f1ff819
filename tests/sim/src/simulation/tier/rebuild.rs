//! A cluster comes back from the bucket. The choice of the owner, the lowering of offsets and the controller's records
//! are real. The coordinators are models, each with its own late metadata.

use std::sync::Arc;

use broker::tier::points::catalog::Catalog;
use broker::tier::points::format::{PointName, SavedOffset};
use broker::tier::points::rebuild::choice::{Beginnings, candidates};
use broker::tier::points::rebuild::groups::SavedAt;
use common::ids::*;
use common::metadata::rebuilt::{PendingGroups, Rebuilt};
use common::metadata::record::{LeaderRecoveryState, PartitionRegistration};
use common::metadata::tier::{Owner, RestorePoint, RestoredEnd};
use common::metadata::{MetadataImage, MetadataRecord};
use controller::control::mirror::lookup::replayed;
use controller::control::rebuild::progress::groups_committed;
use uuid::Uuid;

use super::Mutation::*;
use super::{Checked, Play, require};

const TOPIC: TopicId = TopicId(Uuid::from_u128(1));
const EPISODES: usize = 4;
const STEPS: usize = 60;

pub(super) fn play(play: &mut Play) -> Checked {
    (0..EPISODES).try_for_each(|_| choose_owner(play).and_then(|()| commit_groups(play)))
}

fn owner(number: usize) -> Owner {
    Owner { cluster_id: "here".into(), id: OwnerId(Uuid::from_u128(number as u128)) }
}

/// Production is rebuilt several times. Either rehearsals run beside it, or the bucket is copied folder by folder.
fn choose_owner(play: &mut Play) -> Checked {
    let is_copy = play.random.chance(500);
    let (mut writers, mut production) = (vec![0], 0);
    for new in 1..=play.random.below(4) {
        if is_copy || play.random.chance(500) {
            production = new;
            writers.push(new);
        } else {
            writers.extend([new, production, new]);
        }
    }
    play.note(|| format!("the owners {writers:?} write points, and {production} is production"));
    let (mut catalog, mut beginnings) = (Catalog::default(), Beginnings::new());
    for (turn, writer) in (1..).zip(&writers) {
        let modified_ms = if is_copy { play.random.below(1_000) as i64 } else { turn };
        let offset = if play.has(RebuildTrustsStoreTimes) { modified_ms } else { turn };
        let began_ms = beginnings.entry(owner(*writer)).or_insert(modified_ms);
        if play.has(RebuildTakesLatestOwner) {
            *began_ms = modified_ms;
        }
        // The sweep has deleted the earlier points.
        let name = PointName { owner: owner(*writer), offset: MetadataOffset(offset), term: Term(1) };
        catalog.0.insert(owner(*writer), vec![(name, modified_ms)]);
    }
    match candidates(&catalog, &beginnings, None, None) {
        Ok(points) => require(
            points[0].owner == owner(production),
            "a rebuild takes only production by default",
            || format!("{:?}", points[0]),
        ),
        Err(why) => {
            require(is_copy || writers.last() != Some(&production), "a successor needs no --owner", || {
                why.to_string()
            })
        }
    }
}

fn rebuilt_image(end: i64) -> MetadataImage {
    let registration = PartitionRegistration {
        replicas: Vec::new(),
        directories: Vec::new(),
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        adding_replicas: Vec::new(),
        removing_replicas: Vec::new(),
        leader: None,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        leader_recovery_state: LeaderRecoveryState::Recovered,
    };
    let point = RestorePoint { owner: owner(0), offset: MetadataOffset(1), term: Term(1), listed_ms: 0 };
    let pending_groups = Some(PendingGroups { point, partitions: vec![0] });
    let ends = Arc::new(vec![RestoredEnd { offset: Offset(end), leader_epoch: LeaderEpoch(1) }]);
    let records = [
        MetadataRecord::Topic { topic_id: TOPIC, name: "orders".into() },
        MetadataRecord::Partition { topic_id: TOPIC, partition: 0, registration },
        MetadataRecord::RestoredTopic { topic_id: TOPIC, ends },
        MetadataRecord::Rebuilt { rebuilt: Arc::new(Rebuilt { pending_groups, ..Rebuilt::default() }) },
    ];
    replayed(&MetadataImage::default(), &records).expect("the records fit an empty image")
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Produce,
    Elect,
    /// The coordinator gets the newest metadata.
    Learn,
    ReadPoint,
    WriteSaved,
    /// The report of this or a former coordinator reaches the controller.
    Report,
    /// A consumer fetches its offset, reads all records, and commits.
    Consume,
}

/// One group reads one partition.
fn commit_groups(play: &mut Play) -> Checked {
    use Event::*;
    let [end, offset] = [(); 2].map(|()| play.random.below(10) as i64);
    let saved =
        SavedOffset { id: TopicIdPartition::new(TOPIC, 0), offset: Offset(offset), metadata: String::new() };
    let mut image = rebuilt_image(end);
    let point = SavedAt { snapshot: image.clone(), groups_read_at: image.offset };
    let (mut known, mut has_point, mut is_reported) = (image.clone(), false, false);
    let (mut log_end, mut unread, mut stored) = (end, offset.min(end), None);
    let deck = play.deck(
        &[(Produce, 2), (Learn, 3), (ReadPoint, 3), (WriteSaved, 1), (Report, 2), (Consume, 4)],
        &[(Elect, 1)],
    );
    for _ in 0..STEPS {
        let (event, is_pending) = (play.draw(&deck), known.pending_groups().is_some());
        play.note(|| format!("{event:?} with the offset {stored:?} and the log end {log_end}"));
        match event {
            Produce => log_end += 1,
            Elect => (known, has_point) = (image.clone(), false),
            Learn => known = image.clone(),
            ReadPoint => has_point |= is_pending,
            WriteSaved if has_point && (is_pending || play.has(LateRebuildOverwritesCommit)) => {
                stored = match play.has(RebuiltOffsetFollowsLogEnd) {
                    true => Some(offset.min(log_end)),
                    false => point.lowered(&known, &saved).map(|offset| offset.0),
                };
                (has_point, is_reported) = (false, true);
            }
            Report if is_reported && image.is_rebuilding() => {
                image =
                    replayed(&image, &groups_committed(&image, &[0])).expect("the controller's records fit");
            }
            Consume if !is_pending || play.has(CoordinatorAnswersBeforeRebuild) => {
                require(
                    stored == Some(unread),
                    "a group of a rebuilt cluster goes on at its first unread record",
                    || format!("it gets {stored:?}, not {unread}"),
                )?;
                (unread, stored) = (log_end, Some(log_end));
            }
            WriteSaved | Report | Consume => {}
        }
    }
    Ok(())
}
