//! One cluster: its metadata log, and beside it what the oracle knows.

use common::ids::*;
use common::metadata::features::METADATA_FEATURE;
use common::metadata::floor::WRITER_EPOCHS_LEVEL;
use common::metadata::image::TopicImage;
use common::metadata::mirror_mode::Drill;
use common::metadata::record::*;
use common::metadata::writer_epochs::WriterChain;
use common::metadata::{MetadataDelta, MetadataImage, snapshot};
use common::mirror_state::{MIRROR_NAME_CONFIG, REMOVED_SUFFIX};
use controller::control::activation::raise_epochs;
use controller::control::mirror::sides::fence::alter_fence;
use controller::control::mirror::sides::writer_epochs::{adopted, reopened};
use kagami_tests::client::{text, topic_name};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, TopicToFence};
use raft_log::recovery::TERMS_SKIPPED;
use uuid::Uuid;

use super::Mutation;
use crate::simulation::random::Random;
use crate::simulation::world::{TOPIC, topic_id};

/// A mirror has the name of its source.
const NAMES: [&str; 3] = ["paris", "berlin", "rome"];
pub const SITES: usize = NAMES.len();
const PARTITIONS: i32 = 2;

#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// An add, an undo or a failback, also a forced one.
    Join {
        source: usize,
    },
    Ask,
    /// The last answer reaches the controller, with the cut of this partition if that is still to come.
    Propose {
        partition: i32,
    },
    Ticket,
    /// Also a take-over, and the failover that makes a drill final.
    Failover,
    Drill,
    ForcedUnfence,
    Upgrade,
    BackUp,
    Restore,
    Delete,
}

impl Event {
    pub fn random(site: usize, random: &mut Random) -> Event {
        match random.below(100) {
            0..8 => Event::Join { source: (site + 1 + random.below(SITES - 1)) % SITES },
            8..30 => Event::Ask,
            30..70 => Event::Propose { partition: random.below(PARTITIONS as usize) as i32 },
            70..73 => Event::Ticket,
            73..81 => Event::Failover,
            81..84 => Event::Drill,
            84..87 => Event::ForcedUnfence,
            87..94 => Event::Upgrade,
            94..97 => Event::BackUp,
            97..99 => Event::Restore,
            _ => Event::Delete,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Answer {
    pub chain: WriterChain,
    writers: Vec<usize>,
}

#[derive(Default)]
pub struct Site {
    pub image: MetadataImage,
    mutation: Option<Mutation>,
    /// With whether the cluster had production.
    backup: Option<(Vec<u8>, bool)>,
    heard: Option<(Association, Answer)>,
    /// The step since which clients may write here in earnest.
    pub production_since: Option<usize>,
    /// That step of each writer whose records the log is known to hold.
    pub writers: Vec<usize>,
}

impl Site {
    /// The first site makes the topic. All sites begin as a release without chains, whose failovers stay in the logs.
    pub fn new(index: usize, mutation: Option<Mutation>) -> Site {
        let mut site = Site { mutation, ..Site::default() };
        site.commit(vec![
            MetadataRecord::Cluster { cluster_id: NAMES[index].into() },
            level(WRITER_EPOCHS_LEVEL - 1),
        ]);
        for name in NAMES {
            let source = MetadataRecord::MirrorSource { name: name.into(), source_cluster_id: name.into() };
            site.commit(vec![MetadataRecord::Mirror { name: name.into() }, source]);
        }
        if index == 0 {
            site.commit(new_topic());
            site.open(0);
        }
        site
    }

    pub fn topic(&self) -> Option<&TopicImage> {
        self.image.topic(TOPIC).map(|topic| &**topic)
    }

    /// Of the newest association.
    pub fn source(&self) -> Option<usize> {
        let mirror = self.topic()?.mirror.as_ref()?;
        NAMES.iter().position(|name| **name == *mirror.mirror)
    }

    fn copying(&self) -> Option<Association> {
        self.topic()?.mirror.as_ref().filter(|mirror| !mirror.removed).map(|mirror| mirror.association)
    }

    fn is_upgraded(&self) -> bool {
        self.image.metadata_level() >= WRITER_EPOCHS_LEVEL
    }

    fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn answer(&self) -> Answer {
        Answer {
            chain: self.topic().map(|topic| self.image.writer_chain(topic)).unwrap_or_default(),
            writers: if self.is_upgraded() { self.writers.clone() } else { Vec::new() },
        }
    }

    pub fn handle(&mut self, event: Event, of_source: Option<Answer>, now: usize) {
        let (is_copy, has_production) = (self.copying().is_some(), self.production_since.is_some());
        match (event, self.source().map(|source| NAMES[source])) {
            (Event::Join { source }, last) if !is_copy => {
                let mut records = if self.topic().is_none() { new_topic() } else { Vec::new() };
                records.push(mirror_name(NAMES[source].to_owned()));
                records.extend(last.map(|mirror| drill(mirror, false)));
                self.commit(records);
                (self.production_since, self.writers) = (None, self.answer().writers);
            }
            (Event::Ask, _) if is_copy => self.heard = self.copying().zip(of_source),
            (Event::Propose { partition }, _) => self.propose(partition),
            (Event::Ticket, Some(mirror)) if is_copy => self.expect(mirror),
            (Event::Failover, Some(mirror)) if !has_production => {
                self.commit(vec![removal(mirror), drill(mirror, false)]);
                self.open(now);
            }
            (Event::Drill, Some(mirror)) if is_copy => {
                self.commit(vec![removal(mirror), drill(mirror, !self.is(Mutation::DrillTakesOver))]);
            }
            (Event::ForcedUnfence, _) if has_production => {
                if self.is_upgraded() && !self.is(Mutation::UnfenceKeepsWriterEpoch) {
                    self.commit(reopened(&self.image, &[topic_id()]));
                }
                self.open(now);
            }
            (Event::Upgrade, _) => self.commit(vec![level(WRITER_EPOCHS_LEVEL)]),
            (Event::BackUp, _) if self.is_upgraded() => {
                let bytes = snapshot::write(&self.image);
                // The run goes on with what the snapshot has kept.
                self.image = snapshot::read(&bytes).expect("a snapshot can be read");
                self.backup = Some((bytes, has_production));
            }
            (Event::Restore, _) => self.restore(now),
            (Event::Delete, _) if self.topic().is_some() => {
                self.commit(vec![MetadataRecord::RemoveTopic { topic_id: topic_id() }]);
                (self.production_since, self.writers) = (None, Vec::new());
            }
            _ => {}
        }
    }

    fn open(&mut self, now: usize) {
        self.production_since = Some(now);
        self.writers.push(now);
    }

    fn uncut(&self) -> Vec<i32> {
        let partitions = self.topic().into_iter().flat_map(|topic| (0..).zip(&topic.partitions));
        partitions.filter(|(_, one)| one.mirror.preparing_cut.is_none()).map(|(index, _)| index).collect()
    }

    fn propose(&mut self, partition: i32) {
        let Some((association, Answer { chain, writers })) = self.heard.clone() else { return };
        let is_current = self.copying() == Some(association);
        let cuts = is_current && self.uncut().contains(&partition);
        let mut records = Vec::from_iter(cuts.then(|| cut(association, partition)));
        let (mut image, mut batch) = (self.image.clone(), records.clone());
        if self.is(Mutation::UnfinishedCopyTakesChain) {
            batch.extend((0..PARTITIONS).map(|partition| cut(association, partition)));
        } else if self.is(Mutation::TicketFollowsChain) {
            image.fences.clear();
        }
        if self.is_upgraded() {
            records.extend(adopted(&image, &batch, [((topic_id(), association), chain)].into()));
        }
        self.commit(records);
        // A ticket stands for the source as it was when the logs were compared.
        let follows = is_current && self.uncut().is_empty() && self.image.fences.is_empty();
        if follows && self.is_upgraded() && !writers.is_empty() {
            self.writers = writers;
        }
    }

    fn expect(&mut self, mirror: &str) {
        let request = AlterFenceRequest {
            action: FenceAction::Expect,
            mirror_name: text(mirror),
            peer_cluster_id: text(mirror),
            topics: vec![TopicToFence {
                name: topic_name(TOPIC),
                topic_id: topic_id().0,
                ..Default::default()
            }],
            ..Default::default()
        };
        self.commit(alter_fence(&self.image, &request, 0).expect("a copy gets a ticket").records);
    }

    /// Nothing is known of what the logs hold.
    fn restore(&mut self, now: usize) {
        let Some((bytes, had_production)) = self.backup.clone() else { return };
        let lost_end = self.image.offset;
        self.image = snapshot::read(&bytes).expect("a snapshot can be read");
        self.image.skip_offsets(lost_end.0 - self.image.offset.0 + 1, self.image.term);
        if !self.is(Mutation::RestoreKeepsChains) {
            self.commit(raise_epochs(&self.image, Term::ZERO, Term(TERMS_SKIPPED * Term::STEP)));
        }
        (self.production_since, self.writers) = (None, Vec::new());
        if had_production {
            self.open(now);
        }
    }

    fn commit(&mut self, records: Vec<MetadataRecord>) {
        let (offset, predecessor_term) = (self.image.offset.next(), self.image.term);
        let batch = MetadataBatch { term: Term(1), offset, predecessor_term, timestamp_ms: 0, records };
        self.image.apply(&batch, &mut MetadataDelta::default()).expect("the records fit the image");
    }
}

pub fn level(level: i16) -> MetadataRecord {
    MetadataRecord::FeatureLevel { name: METADATA_FEATURE.to_owned(), level }
}

pub fn mirror_name(value: String) -> MetadataRecord {
    let resource = ConfigResource { resource_type: ConfigResourceType::Topic, name: TOPIC.into() };
    MetadataRecord::Config { resource, key: MIRROR_NAME_CONFIG.to_owned(), value: Some(value) }
}

pub fn removal(mirror: &str) -> MetadataRecord {
    mirror_name(format!("{mirror}{REMOVED_SUFFIX}"))
}

pub fn drill(mirror: &str, runs: bool) -> MetadataRecord {
    let drill = runs.then(|| Drill { id: Uuid::nil(), since_ms: 0, until_ms: 0, topics: vec![topic_id()] });
    MetadataRecord::MirrorMode { name: mirror.into(), mode: MirrorMode { drill, ..Default::default() } }
}

fn cut(association: Association, partition: i32) -> MetadataRecord {
    MetadataRecord::Cut {
        topic_id: topic_id(),
        partition,
        kind: CutKind::Preparing,
        association: Some(association),
        offset: Offset::ZERO,
        leader_epoch: LeaderEpoch(0),
        broker_id: BrokerId(1),
        directory: DirectoryId::ZERO,
        log_end: None,
    }
}

pub fn registration() -> PartitionRegistration {
    PartitionRegistration {
        replicas: vec![BrokerId(1)],
        directories: vec![DirectoryId::ZERO],
        isr: vec![BrokerId(1)],
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        adding_replicas: Vec::new(),
        removing_replicas: Vec::new(),
        leader: Some(BrokerId(1)),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        leader_recovery_state: LeaderRecoveryState::Recovered,
    }
}

pub fn new_topic() -> Vec<MetadataRecord> {
    let topic_id = topic_id();
    let partition =
        |partition| MetadataRecord::Partition { topic_id, partition, registration: registration() };
    [MetadataRecord::Topic { topic_id, name: TOPIC.into() }]
        .into_iter()
        .chain((0..PARTITIONS).map(partition))
        .collect()
}
