//! PURE: what a restore point has of the chosen topics, and what it should have but lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use common::metadata::image::ConfigMap;
use common::metadata::quotas::{Entity, Quota};
use common::metadata::tier::PartitionTier;
use common::security::acl::Acls;
use common::words::{some_of, total};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::account::Kind;
use super::configs;

/// If more offsets lack a record at the start of a log, fillers take their place, and not pads.
const MOST_LEADING_PADS: i64 = 10_000;
/// What Kafka stores for one offset without a record.
pub const PAD_BYTES: u64 = 78;
const FILLER_BYTES: u64 = 4;
pub const OLDER_VALUES: &str = "A key that was changed or deleted there is missing, or has an older value. An earlier point may be whole";

/// The flags that decide which records Kafka gets, and at which offsets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Choice {
    /// Empty: all topics.
    pub topics: Vec<String>,
    pub excluded: Vec<String>,
    pub new_name: Option<String>,
    pub since_ms: Option<i64>,
    pub before_ms: Option<i64>,
    pub same_offsets: bool,
    /// The patterns of `--shift-offsets`.
    pub shifted: Vec<String>,
}

#[derive(Default)]
pub struct Backup {
    pub point: i64,
    /// Of the point's object.
    pub key: String,
    pub owner: String,
    pub time_ms: i64,
    /// Each chosen partition has all its records up to this time. `None`: not known.
    pub complete_ms: Option<i64>,
    /// The groups repeat what they did after this time. `None`: not known.
    pub groups_ms: Option<i64>,
    /// The cluster ids of the sources.
    pub sources: BTreeSet<String>,
    /// The backup copies a topic anew by itself when its source has replaced it.
    pub renews_topics: bool,
    /// A backup that still runs may delete the point from then on.
    pub expires_ms: i64,
    pub topics: Vec<SavedTopic>,
    /// An earlier restore has brought these back.
    pub skipped: Vec<String>,
    pub groups: BTreeMap<String, Vec<Position>>,
    /// Those of `groups` whose offsets are start offsets.
    pub share_groups: BTreeSet<String>,
    /// The source had deleted their offsets of some chosen topic.
    pub deleted_groups: BTreeSet<String>,
    pub group_configs: BTreeMap<String, ConfigMap>,
    /// These two are the source's, and not those of the backup machine.
    pub acls: Acls,
    pub quotas: BTreeMap<(Entity, Quota), f64>,
    /// Each stands for ACLs of the source that the backup has skipped, and lets nobody in.
    pub placeholders: Acls,
    /// The backup was told to copy no ACLs.
    pub lacks_acls: bool,
    /// Apart from those of the partitions.
    pub losses: Vec<Loss>,
    /// The id and the time of the newest older point that has some of what this one lacks.
    pub better_point: Option<(i64, i64)>,
    /// The store has lost objects, and `kagami backup accept` has given them all up.
    pub are_losses_accepted: bool,
    /// Earlier records that the backup holds: what has happened, and the flags that restore them.
    pub held: Vec<(String, String)>,
    /// Each has a label for the plan.
    pub notes: Vec<(&'static str, String)>,
    /// The report repeats these notes: what is late, and what no restore brings.
    pub limits: Vec<(&'static str, String)>,
}

pub struct Loss {
    pub kind: Kind,
    pub name: String,
    pub cause: String,
}

#[derive(Default)]
pub struct SavedTopic {
    pub name: String,
    pub new_name: String,
    pub id: Uuid,
    pub configs: ConfigMap,
    /// `None`: the point does not tell the source's replication factor.
    pub replicas: Option<i16>,
    pub keeps_offsets: bool,
    pub partitions: Vec<SavedPartition>,
}

pub struct SavedPartition {
    /// It ends early if the bucket has lost the last objects.
    pub tier: PartitionTier,
    /// Where the point ends the partition.
    pub point_end: i64,
    pub is_chain: bool,
    /// `--since` leaves them out.
    pub has_older_records: bool,
    /// Only a chain may have counted its records.
    pub records: Option<i64>,
    /// The offset of the first record. It is read only if the topic keeps its offsets.
    pub first_offset: Option<i64>,
    /// So many later offsets lack a committed record, as far as samples tell.
    pub sampled_pads: i64,
    /// The bucket has no usable object for these offsets.
    pub absent: Gaps,
    pub size_bytes: u64,
    pub ages: Ages,
    pub group_offsets: Vec<i64>,
}

/// Offsets at one moment. `None`: not known.
#[derive(Clone, Copy, Debug)]
pub struct Ages {
    /// Where the first batch begins that is not past `retention.ms`.
    pub young_from: Option<i64>,
    /// The same for three days later.
    pub lasting_from: Option<i64>,
}

/// Offsets in ascending order, of which no two ranges touch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Gaps(Vec<Range<i64>>);

/// A group's offset, which lies within the point's offsets of its partition.
pub struct Position {
    /// An index of `Backup::topics`.
    pub topic: usize,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

impl Loss {
    pub fn new(kind: Kind, name: &str, cause: &str) -> Loss {
        Loss { kind, name: name.to_owned(), cause: cause.to_owned() }
    }
}

impl Gaps {
    pub fn of(ranges: impl IntoIterator<Item = Range<i64>>) -> Gaps {
        let (mut sorted, mut joined) = (Vec::from_iter(ranges), Vec::<Range<i64>>::new());
        sorted.sort_by_key(|gap| gap.start);
        for gap in sorted.into_iter().filter(|gap| !gap.is_empty()) {
            match joined.last_mut() {
                Some(last) if gap.start <= last.end => last.end = last.end.max(gap.end),
                _ => joined.push(gap),
            }
        }
        Gaps(joined)
    }

    pub fn iter(&self) -> impl Iterator<Item = Range<i64>> {
        self.0.iter().cloned()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn and(&self, other: &Gaps) -> Gaps {
        Gaps::of(self.iter().chain(other.iter()))
    }

    pub fn within(&self, offsets: Range<i64>) -> Gaps {
        Gaps::of(self.iter().map(|gap| gap.start.max(offsets.start)..gap.end.min(offsets.end)))
    }

    pub fn covers(&self, other: &Gaps) -> bool {
        self.and(other) == *self
    }

    /// The first gap that ends above this offset.
    pub fn next_from(&self, offset: i64) -> Option<Range<i64>> {
        self.0.get(self.0.partition_point(|gap| gap.end <= offset)).cloned()
    }

    pub fn offsets(&self) -> i64 {
        total(self.iter().map(|gap| gap.end - gap.start))
    }

    pub fn as_loss(&self) -> String {
        let gaps = self.iter().map(|gap| format!("{} to {}", gap.start, gap.end - 1));
        format!("the bucket has lost the offsets {}", some_of(gaps))
    }
}

impl Choice {
    /// A repetition may leave out more topics, so that one which cannot be finished does not hold up the rest.
    pub fn continues(&self, earlier: &Choice) -> bool {
        earlier.excluded.iter().all(|pattern| self.excluded.contains(pattern))
            && *self == Choice { excluded: self.excluded.clone(), ..earlier.clone() }
    }
}

impl SavedTopic {
    pub fn size_bytes(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.size_bytes).fold(0, u64::saturating_add)
    }

    pub fn offsets(&self) -> i64 {
        total(self.partitions.iter().map(SavedPartition::offsets))
    }

    /// In a compacted topic, the records before a gap stand in for the lost ones.
    pub fn loss(&self, lost: &Gaps) -> String {
        let keys = configs::is_compacted(&self.configs).then(|| format!(". {OLDER_VALUES}"));
        lost.as_loss() + &keys.unwrap_or_default()
    }

    pub fn needs_fillers(&self) -> bool {
        self.keeps_offsets && self.partitions.iter().any(|log| log.fillers() > 0)
    }

    /// Kafka deletes no filler from a topic that is only compacted.
    pub fn needs_other_policy(&self) -> bool {
        self.needs_fillers() && !configs::deletes(&self.configs)
    }

    /// All that one replica of the partition gets at Kafka.
    pub fn written_bytes(&self, log: &SavedPartition) -> u64 {
        let (fillers, pads) = if self.keeps_offsets { (log.fillers(), log.pads()) } else { (0, 0) };
        let gaps = [(fillers, FILLER_BYTES), (pads, PAD_BYTES)];
        gaps.map(|(count, each)| count.unsigned_abs().saturating_mul(each))
            .into_iter()
            .fold(log.size_bytes, u64::saturating_add)
    }
}

impl SavedPartition {
    pub fn of(tier: PartitionTier) -> SavedPartition {
        let start = Some(tier.log_start.0);
        SavedPartition {
            ages: Ages { young_from: start, lasting_from: start },
            point_end: tier.remote_end.max(tier.log_start).0,
            tier,
            is_chain: false,
            has_older_records: false,
            records: None,
            first_offset: None,
            sampled_pads: 0,
            absent: Gaps::default(),
            size_bytes: 0,
            group_offsets: Vec::new(),
        }
    }

    pub fn start(&self) -> i64 {
        self.tier.log_start.0
    }

    pub fn end(&self) -> i64 {
        self.tier.remote_end.0.max(self.start())
    }

    /// Those that the bucket still has.
    pub fn offsets(&self) -> i64 {
        self.end() - self.start() - self.absent.within(self.start()..self.end()).offsets()
    }

    /// If the topic keeps its offsets, fillers advance the empty log to this offset.
    pub fn fillers(&self) -> i64 {
        self.first_offset.filter(|first| first - self.start() > MOST_LEADING_PADS).unwrap_or(self.start())
    }

    /// An estimate of the later offsets that lack a committed record. Each gets a transaction marker, called a *pad*.
    pub fn pads(&self) -> i64 {
        let uncounted =
            self.records.map_or(0, |records| (self.end() - self.fillers()).saturating_sub(records));
        self.absent.within(self.fillers()..self.end()).offsets().max(uncounted).max(self.sampled_pads)
    }

    /// An estimate of the bytes below this offset.
    pub fn bytes_below(&self, offset: i64) -> u64 {
        (self.size_bytes as f64 * self.share_below(offset)) as u64
    }

    pub fn share_below(&self, offset: i64) -> f64 {
        ((offset - self.start()) as f64 / (self.end() - self.start()).max(1) as f64).clamp(0.0, 1.0)
    }
}
