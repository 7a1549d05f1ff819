//! A cluster comes back from the bucket. The choice of the owner, the lowering of offsets and the controller's records
//! are real. The coordinators are models, each with its own late metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_tier::points::format::{PointName, SavedOffset};
use broker_tier::points::rebuild::choice::{Backup, Content, default_of};
use broker_tier::points::rebuild::groups::SavedAt;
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

/// An owner, and the records in each of its points.
struct Writer {
    backup: Backup,
    points: Vec<(PointName, BTreeSet<i64>)>,
}

impl Writer {
    fn begin(number: usize, content: Content, records: BTreeSet<i64>, offset: i64) -> Writer {
        let newest = PointName { owner: owner(number), offset: MetadataOffset(offset), term: Term(1) };
        Writer { points: vec![(newest.clone(), records)], backup: Backup { newest, adopter: None, content } }
    }

    fn rebuilt(&self, number: usize, from: usize, offset: i64, play: &Play) -> Writer {
        let ((point, records), mut content) = (self.points[from].clone(), self.backup.content.clone());
        content.ancestors.push(point.owner.clone());
        content.idle_since = Some(point.offset);
        let inherited =
            if play.has(RebuildTakesLatestOwner) { MetadataOffset(i64::MAX) } else { point.offset };
        content.inherited.push(PointName { offset: inherited, ..point });
        Writer::begin(number, content, records, offset)
    }

    fn records(&self) -> &BTreeSet<i64> {
        &self.points[self.points.len() - 1].1
    }

    fn write(&mut self, offset: i64, play: &Play) {
        let records = self.records().iter().copied().chain([offset]).collect();
        self.backup.newest.offset = MetadataOffset(offset);
        self.backup.content.idle_since.take_if(|_| !play.has(RebuildOverlooksOwnRecords));
        self.points.push((self.backup.newest.clone(), records));
    }
}

/// Production writes records, is rehearsed, rebuilt, or set up again. The store's times are no input of the choice.
fn choose_owner(play: &mut Play) -> Checked {
    let (mut writers, mut production) = (vec![Writer::begin(0, Content::default(), BTreeSet::new(), 0)], 0);
    let mut is_plain = true;
    for turn in 1..=play.random.below(10) as i64 {
        let (event, new, offset) = (play.random.below(10), writers.len(), 2 * turn);
        let points = writers[production].points.len();
        let from = play.random.below(points);
        play.note(|| format!("event {event} at owner {production}, with point {from} of {points}"));
        match event {
            0..4 => writers[production].write(offset, play),
            // A rehearsal stays idle, gets records, or gets them after it has detached its mirror.
            4..7 => {
                let mut rehearsal = writers[production].rebuilt(new, from, offset, play);
                if event > 4 {
                    rehearsal.write(offset + 1, play);
                    rehearsal
                        .backup
                        .content
                        .detached_mirrors
                        .extend((event == 6).then(|| Arc::<str>::from("dr")));
                    is_plain = false;
                }
                writers.push(rehearsal);
            }
            7..9 => {
                writers.push(writers[production].rebuilt(new, from, offset, play));
                (production, is_plain) = (new, is_plain && from + 1 == points);
            }
            _ => {
                writers.push(Writer::begin(new, Content::default(), BTreeSet::from([offset]), offset));
                (production, is_plain) = (new, false);
            }
        }
        let backups = Vec::from_iter(writers.iter().map(|writer| writer.backup.clone()));
        let chosen = default_of(&backups)
            .and_then(|it| writers.iter().find(|writer| writer.backup.owner() == it.owner()));
        require(chosen.is_some() || !is_plain, "a successor or an idle rehearsal needs no --owner", || {
            format!("{backups:?}")
        })?;
        require(
            chosen.is_none_or(|chosen| chosen.records().is_superset(writers[production].records())),
            "the default of a rebuild has all records of production",
            || format!("{backups:?}"),
        )?;
    }
    Ok(())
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
