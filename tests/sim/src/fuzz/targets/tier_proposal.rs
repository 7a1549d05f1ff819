//! What a broker proposes about the tier. The controller decides on each proposal that can be read.

use std::sync::Arc;

use broker_tier::base_note;
use common::ids::*;
use common::metadata::features::{METADATA_FEATURE, METADATA_LEVEL};
use common::metadata::tier::*;
use common::metadata::{MetadataBatch, MetadataDelta, MetadataImage, MetadataRecord};
use controller::control::ControlSettings;
use controller::control::broker::Sender;
use controller::control::placement::PlacementSeed;
use controller::control::tier::propose;
use controller::control::topic::Randomness;
use uuid::Uuid;

use super::metadata_samples::{self, ORDERS};
use crate::fuzz::{Target, Trail, bound};

const SENDER: Sender = Sender { broker_id: BrokerId(1), broker_epoch: BrokerEpoch(2) };
const NEW_TOPIC: TopicId = TopicId(Uuid::from_bytes([21; 16]));
const POINT: MetadataOffset = MetadataOffset(3);

struct NoChance;

impl Randomness for NoChance {
    fn topic_id(&mut self) -> TopicId {
        NEW_TOPIC
    }

    fn placement(&mut self) -> PlacementSeed {
        PlacementSeed { start: 0, shift: 0 }
    }
}

fn owner(number: u8) -> Owner {
    Owner { cluster_id: "here".into(), id: OwnerId(Uuid::from_bytes([number; 16])) }
}

fn mark(end: i64) -> Mark {
    Mark { base_offset: Offset(end - 5), last_offset: Offset(end - 1), leader_epoch: LeaderEpoch(2), crc: 7 }
}

fn run(owner: Owner, number: i64) -> Run {
    Run { owner, number: RunId(number), term: Term(3) }
}

fn chain_commit(from: i64, end: i64) -> ChainCommit {
    let base = ChainBase { compacted_end: Offset(20), lowest_end: Offset(30), stale_below: None };
    let (base, mark) = ((from == 0).then_some(base), Some(mark(end)));
    ChainCommit {
        run: RunId(4),
        base,
        log_start: Offset::ZERO,
        from: Offset(from),
        end: Offset(end),
        mark,
        bytes: 900,
        objects: 1,
        counts: Some(common::metadata::tier::RecordCounts {
            records: 10,
            values: 6,
            tombstones: 4,
            keys: Some(2),
        }),
    }
}

/// One of each kind. They give partition 0 of `orders` the offsets 10 to 49.
pub fn records() -> Vec<MetadataRecord> {
    let open = |number| OpenRun { run: run(owner(2), number), leader_epoch: LeaderEpoch(2) };
    let tier = PartitionTier { mend_run: Some(open(6)), ..PartitionTier::empty(Offset::ZERO) };
    let point = RestorePoint { owner: owner(2), offset: POINT, term: Term(3), listed_ms: 0 };
    vec![
        MetadataRecord::RemoteOwner { owner: owner(2) },
        MetadataRecord::RemoteStore {
            store: RemoteStore { url: "s3://tier".into(), is_owner_written: true },
        },
        MetadataRecord::AdoptedOwner { owner: owner(1), adopted_ms: 5 },
        MetadataRecord::RestorePoint { point, dropped: 0 },
        MetadataRecord::PartitionTier { topic_id: ORDERS, partition: 0, tier: Arc::new(tier) },
        MetadataRecord::RunOpened { topic_id: ORDERS, partition: 0, open: open(5) },
        MetadataRecord::RemoteEnd { topic_id: ORDERS, partition: 0, end: Offset(50), mark: mark(50) },
        MetadataRecord::LogStart { topic_id: ORDERS, partition: 0, offset: Offset(10) },
        MetadataRecord::CompactedBackup { is_enabled: true },
        MetadataRecord::PartitionChain {
            topic_id: ORDERS,
            partition: 0,
            state: Arc::new(ChainState { open_run: Some(open(4)), ..ChainState::default() }),
        },
        MetadataRecord::ChainEnd { topic_id: ORDERS, partition: 0, commit: chain_commit(0, 50) },
        MetadataRecord::LastRun { number: RunId(6) },
        MetadataRecord::CleanedBelow { topic_id: ORDERS, partition: 0, offset: None },
    ]
}

fn after(image: &MetadataImage, records: Vec<MetadataRecord>) -> MetadataImage {
    let (mut image, term) = (image.clone(), image.term);
    let batch =
        MetadataBatch { term, offset: image.offset.next(), predecessor_term: term, timestamp_ms: 0, records };
    let applied = image.apply(&batch, &mut MetadataDelta::default());
    applied.unwrap_or_else(|error| panic!("the records fit the image: {error}"));
    image
}

pub struct TierProposals {
    image: MetadataImage,
    settings: ControlSettings,
}

impl TierProposals {
    pub fn new() -> TierProposals {
        let Sender { broker_id, broker_epoch } = SENDER;
        let mut records = records();
        records.extend([
            MetadataRecord::FeatureLevel { name: METADATA_FEATURE.to_owned(), level: METADATA_LEVEL },
            MetadataRecord::BrokerChange {
                broker_id,
                broker_epoch,
                fenced: Some(false),
                in_controlled_shutdown: None,
            },
        ]);
        TierProposals {
            image: after(&metadata_samples::image(), records),
            settings: ControlSettings::default(),
        }
    }
}

impl Target for TierProposals {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let (log_start, from, end) = (Offset(10), Offset(50), Offset(60));
        let mend = MendCommit { run: RunId(6), log_start, from: Offset(20), end: Offset(30), mark: mark(30) };
        let ranges = vec![RemoteRange { run: run(owner(3), 4), from, end }];
        let note = RemoteRange::list_to_bytes(ranges.clone());
        let changes = [
            TierChange::OpenRun { log_start },
            TierChange::Commit { run: RunId(5), from, end, mark: mark(60) },
            TierChange::MoveLogStart { log_start: end },
            TierChange::LowerLogStart { old_log_start: log_start, log_start: Offset::ZERO },
            TierChange::Chain { change: ChainChange::OpenRun },
            TierChange::Chain { change: ChainChange::Commit { commit: chain_commit(50, 60) } },
            TierChange::Chain { change: ChainChange::Drop },
            TierChange::Chain { change: ChainChange::Loaded },
            TierChange::Chain { change: ChainChange::GiveUp },
            TierChange::OpenMend,
            TierChange::Mend { mend },
            TierChange::Extend { ranges, mark: mark(60) },
            TierChange::CleanedBelow { log_end: end },
        ];
        let (id, leader_epoch, adopter) = (TopicIdPartition::new(ORDERS, 0), LeaderEpoch(2), owner(2).id);
        let mut seeds = Vec::from(changes.map(|change| TierProposal::Partition { id, leader_epoch, change }));
        let adoption =
            Adoption { owner: owner(3), adopter, newest_point_age_ms: None, incomplete_partitions: 0 };
        let restore = TopicRestore::of(
            &self.image,
            self.image.topic_by_id(ORDERS).expect("a sample"),
            "old",
            NEW_TOPIC,
        );
        seeds.extend([
            TierProposal::DrawOwner,
            TierProposal::GroupsRebuilt { partitions: vec![0, 2] },
            TierProposal::ExpirePoints { below: common::ids::MetadataOffset(3) },
            TierProposal::ConfirmOwner { owner: adopter, url: "s3://tier".into() },
            TierProposal::Adopt { adoption, validate_only: false },
            TierProposal::ListPoint {
                point: NewPoint {
                    wiped: vec![ORDERS],
                    ..NewPoint::of(&self.image, 1000).expect("a confirmed owner")
                },
            },
            TierProposal::RestoreTopic {
                restore: TopicRestore { point: POINT, ..restore },
                validate_only: false,
            },
        ]);
        seeds.iter().map(TierProposal::to_bytes).chain([mark(50).to_bytes(), note]).collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        // The image has a floor of its own.
        bound(4 << 20, 1024, input)
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        if let Some(mark) = Mark::from_bytes(input) {
            trail.accept();
            assert_eq!(Mark::from_bytes(&mark.to_bytes()), Some(mark));
        }
        if let Some(ranges) = RemoteRange::list_from_bytes(input) {
            trail.accept();
            trail.note(u16::from(base_note::ranges(input, Offset(50), Offset(60)).is_some()));
            assert_eq!(
                RemoteRange::list_from_bytes(&RemoteRange::list_to_bytes(ranges.clone())),
                Some(ranges)
            );
        }
        let Some(proposal) = TierProposal::from_bytes(input) else { return trail };
        trail.accept();
        assert_eq!(TierProposal::from_bytes(&proposal.to_bytes()).as_ref(), Some(&proposal));
        let decided = propose(&self.image, &self.settings, SENDER, &[proposal], 0, &mut NoChance);
        let records = decided.unwrap_or_else(|error| panic!("the sender may propose: {error}")).records;
        for record in &records {
            trail.note(record.number());
        }
        let tiers = after(&self.image, records).tiers;
        assert!(tiers.partitions.values().all(|tier| tier.is_consistent()), "{tiers:?}");
        assert!(tiers.chains.values().flat_map(|it| &it.complete).all(Chain::is_consistent), "{tiers:?}");
        trail
    }
}
