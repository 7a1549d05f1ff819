//! The metadata of a tiered cluster whose ten brokers were restarted one after another each week.
//!
//! Partitions get between 1 and 1,000 records a second, and their rates vary. Leaders open their runs in a random order,
//! and each week has another term. So the numbers are no easier to compress than those of a real cluster.

use std::sync::Arc;

use common::ids::*;
use common::metadata::features::{FEATURES, known_levels};
use common::metadata::record::*;
use common::metadata::tier::{Mark, OpenRun, Owner, PartitionTier, RemoteStore, RestorePoint, Run};
use common::metadata::{MetadataDelta, MetadataImage};
use uuid::Uuid;

use crate::random::Random;

const BROKERS: usize = 10;
const TOPIC_PARTITIONS: usize = 1_000;
const WEEK_SECONDS: i64 = 7 * 24 * 3_600;
/// For so long another broker leads the partitions of one that restarts.
const RESTART_SECONDS: i64 = 300;

pub struct LongHistory {
    pub image: MetadataImage,
    pub owner: Owner,
    pub now_ms: i64,
    /// The records a second of each partition.
    rates: Vec<(TopicIdPartition, i64)>,
    random: Random,
}

fn uuid(random: &mut Random) -> Uuid {
    Uuid::from_u64_pair(random.number(), random.number())
}

impl LongHistory {
    /// The topics are `history-0` and so on. Each partition has two ranges for each week, and an open run.
    pub fn new(partitions: usize, weeks: usize) -> LongHistory {
        let mut random = Random::new(139);
        let owner = Owner { cluster_id: "q1Sh-9_ISia_zwGINzRvyQ".into(), id: OwnerId(uuid(&mut random)) };
        let image = MetadataImage::default();
        let mut history = LongHistory { image, owner, now_ms: 1_700_000_000_000, rates: Vec::new(), random };
        let directories = history.create_cluster();
        for (number, first) in (0..partitions).step_by(TOPIC_PARTITIONS).enumerate() {
            history.create_topic(number, TOPIC_PARTITIONS.min(partitions - first), &directories);
        }
        for _ in 0..weeks {
            let term = (history.image.term.number() + 1) * Term::STEP + history.random.number() % Term::STEP;
            history.apply_under(Term(term), Vec::new());
            history.restart_brokers();
            history.pass(WEEK_SECONDS - RESTART_SECONDS);
        }
        history
    }

    pub fn apply(&mut self, records: Vec<MetadataRecord>) {
        self.apply_under(self.image.term, records);
    }

    /// Each leader uploads the records of this time.
    pub fn pass(&mut self, seconds: i64) {
        for (id, rate) in &self.rates {
            let Some(tier) = self.image.tiers.partitions.get_mut(id).map(Arc::make_mut) else { continue };
            let Some(OpenRun { run, leader_epoch }) = tier.open_run.clone() else { continue };
            let records = 1 + self.random.between(rate * seconds / 2, rate * seconds * 3 / 2);
            let end = tier.remote_end.plus(records);
            let (base_offset, crc) =
                (end.plus(-self.random.between(1, 100).min(records)), self.random.number() as u32);
            tier.append(&run, end, Mark { base_offset, last_offset: end.plus(-1), leader_epoch, crc });
        }
        // Each broker commits about once a second.
        self.image.offset.0 += seconds * BROKERS as i64;
        self.now_ms += seconds * 1_000;
    }

    /// Retention deletes the oldest records of about this time.
    pub fn expire(&mut self, seconds: i64) {
        for (id, rate) in &self.rates {
            let Some(tier) = self.image.tiers.partitions.get_mut(id).map(Arc::make_mut) else { continue };
            let start = tier.log_start.plus(self.random.between(rate * seconds / 2, rate * seconds * 3 / 2));
            tier.move_start(start.min(tier.remote_end));
        }
    }

    /// Each partition has two new leader epochs. The run of the second has no upload yet.
    pub fn restart_brokers(&mut self) {
        self.open_runs();
        self.pass(RESTART_SECONDS);
        self.open_runs();
    }

    /// Lists a point with the present offset, and drops the oldest one if `kept` are listed already.
    pub fn list_point(&mut self, kept: usize) {
        let (owner, offset, term) = (self.owner.clone(), self.image.offset, self.image.term);
        let point = RestorePoint { owner, offset, term, listed_ms: self.now_ms };
        let dropped = u8::from(self.image.tiers.points.len() >= kept);
        self.apply(vec![MetadataRecord::RestorePoint { point, dropped }]);
    }

    fn apply_under(&mut self, term: Term, records: Vec<MetadataRecord>) {
        let (offset, predecessor_term) = (self.image.offset.next(), self.image.term);
        let batch = MetadataBatch { term, offset, predecessor_term, timestamp_ms: self.now_ms, records };
        self.image.apply(&batch, &mut MetadataDelta::default()).expect("the records fit the image");
    }

    /// Returns the directory of each broker.
    fn create_cluster(&mut self) -> Vec<DirectoryId> {
        let mut records = vec![
            MetadataRecord::Cluster { cluster_id: self.owner.cluster_id.clone() },
            MetadataRecord::RemoteOwner { owner: self.owner.clone() },
            MetadataRecord::RemoteStore {
                store: RemoteStore { url: "s3://tier/kagami/".into(), is_owner_written: true },
            },
        ];
        records.extend(
            FEATURES
                .iter()
                .map(|it| MetadataRecord::FeatureLevel { name: it.name.into(), level: it.highest }),
        );
        let directories = Vec::from_iter((0..BROKERS).map(|_| DirectoryId(uuid(&mut self.random))));
        for (broker_id, directory) in (1..).map(BrokerId).zip(&directories) {
            let endpoint = Endpoint {
                name: "PLAINTEXT".into(),
                host: "lost.invalid".into(),
                port: 9092,
                security_protocol: 0,
            };
            records.push(MetadataRecord::RegisterBroker {
                broker_id,
                incarnation_id: IncarnationId(uuid(&mut self.random)),
                endpoints: vec![endpoint],
                rack: None,
                directories: vec![*directory],
                inter_broker_endpoint: 0,
                features: known_levels(),
            });
            let (broker_epoch, fenced) = (BrokerEpoch(self.image.offset.next().0), Some(false));
            records.push(MetadataRecord::BrokerChange {
                broker_id,
                broker_epoch,
                fenced,
                in_controlled_shutdown: None,
            });
        }
        self.apply_under(Term(Term::STEP), records);
        directories
    }

    fn create_topic(&mut self, number: usize, partitions: usize, directories: &[DirectoryId]) {
        let (topic_id, name) =
            (TopicId(uuid(&mut self.random)), Arc::<str>::from(format!("history-{number}")));
        let resource = ConfigResource { resource_type: ConfigResourceType::Topic, name: name.clone() };
        let mut records = vec![MetadataRecord::Topic { topic_id, name }];
        for (key, value) in [("remote.storage.enable", "true"), ("retention.ms", "-1")] {
            records.push(MetadataRecord::Config {
                resource: resource.clone(),
                key: key.into(),
                value: Some(value.into()),
            });
        }
        for partition in 0..partitions as i32 {
            let (first, step) = (self.random.below(BROKERS), 1 + self.random.below(4));
            let places = [0, 1, 2].map(|replica| (first + replica * step) % BROKERS);
            let replicas = places.map(|place| BrokerId(place as i32 + 1));
            let registration = PartitionRegistration {
                replicas: replicas.to_vec(),
                directories: places.map(|place| directories[place]).to_vec(),
                isr: replicas.to_vec(),
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                adding_replicas: Vec::new(),
                removing_replicas: Vec::new(),
                leader: Some(replicas[0]),
                leader_epoch: LeaderEpoch(0),
                partition_epoch: PartitionEpoch(0),
                leader_recovery_state: LeaderRecoveryState::Recovered,
            };
            records.push(MetadataRecord::Partition { topic_id, partition, registration });
            let tier = Arc::new(PartitionTier::empty(Offset::ZERO));
            records.push(MetadataRecord::PartitionTier { topic_id, partition, tier });
            self.rates.push((TopicIdPartition::new(topic_id, partition), self.random.between(1, 1_000)));
        }
        self.apply(records);
    }

    /// Changes the image without records, because a million records would take most of a test's time.
    fn open_runs(&mut self) {
        for place in 1..self.rates.len() {
            self.rates.swap(place, self.random.below(place + 1));
        }
        let MetadataImage { topics, tiers, offset, term, .. } = &mut self.image;
        for (id, _) in &self.rates {
            let Some((topic, tier)) = topics.by_id.get_mut(&id.topic_id).zip(tiers.partitions.get_mut(id))
            else {
                continue;
            };
            let partition = Arc::make_mut(&mut Arc::make_mut(topic).partitions[id.partition as usize]);
            let leader_epoch = partition.registration.leader_epoch.next();
            partition.registration.leader_epoch = leader_epoch;
            let number = RunId(tiers.last_run.map_or(0, |last| last.0).max(offset.0) + 1);
            tiers.last_run = Some(number);
            let run = Run { owner: self.owner.clone(), number, term: *term };
            Arc::make_mut(tier).open_run = Some(OpenRun { run, leader_epoch });
        }
    }
}
