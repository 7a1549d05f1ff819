//! PURE: *impaired* brokers send heartbeats, but have a full disk or cannot reach other brokers or a source. The
//! controller learns from this file which replicas cannot lead or follow, so that others take over (ADR 96).

use std::sync::Arc;

use super::fields::fields;
use super::image::{MetadataImage, TopicImage};
use super::record::{MetadataRecord, PartitionRegistration};
use crate::ids::{BrokerId, DirectoryId};
use crate::mirror_state::MIRROR_STATE_TOPIC;
use crate::words::some_of;

/// The default is a healthy broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impairment {
    pub full_directories: Vec<DirectoryId>,
    pub cannot_reach: Vec<BrokerId>,
    pub unreachable_from: Vec<BrokerId>,
    /// The synchronous mirrors whose source answers other brokers, and not this one.
    pub silent_sources: Vec<Arc<str>>,
}

fields!(Impairment { full_directories, cannot_reach, unreachable_from, silent_sources });

/// Only of unfenced brokers.
pub type Impairments = imbl::OrdMap<BrokerId, Arc<Impairment>>;

impl Impairment {
    pub fn is_cut_off(&self) -> bool {
        !self.cannot_reach.is_empty() || !self.unreachable_from.is_empty()
    }

    /// If the directory of the replica is not known, each full one may be it.
    fn lacks_room_for(&self, registration: &PartitionRegistration, broker: BrokerId) -> bool {
        let directory = registration.directory_of(broker);
        self.full_directories.iter().any(|full| directory.is_none_or(|directory| directory == *full))
    }

    /// `broker 2 has a full disk and cannot reach brokers 1, 3`.
    pub fn sentence(&self, broker: BrokerId) -> String {
        let naming = |verb: &str, brokers: &[BrokerId]| {
            let noun = if brokers.len() == 1 { "broker" } else { "brokers" };
            (!brokers.is_empty()).then(|| format!("{verb} {noun} {}", some_of(brokers)))
        };
        let causes = [
            (!self.full_directories.is_empty()).then(|| "has a full disk".to_owned()),
            naming("cannot reach", &self.cannot_reach),
            naming("cannot be reached by", &self.unreachable_from),
            (!self.silent_sources.is_empty())
                .then(|| "cannot reach the source of a synchronous mirror".to_owned()),
        ];
        format!("broker {broker} {}", Vec::from_iter(causes.into_iter().flatten()).join(" and "))
    }
}

impl MetadataImage {
    /// The replica cannot copy from a leader. A broker that only nobody reaches still can.
    pub fn cannot_follow(&self, registration: &PartitionRegistration, broker: BrokerId) -> bool {
        self.impairments
            .get(&broker)
            .is_some_and(|it| !it.cannot_reach.is_empty() || it.lacks_room_for(registration, broker))
    }

    /// As the leader, the replica could neither finish a failover nor serve producers.
    pub fn cannot_serve(&self, registration: &PartitionRegistration, broker: BrokerId) -> bool {
        self.impairments
            .get(&broker)
            .is_some_and(|it| it.is_cut_off() || it.lacks_room_for(registration, broker))
    }

    /// A mirror's coordinator needs the source too.
    pub fn cannot_lead(
        &self,
        topic: &TopicImage,
        registration: &PartitionRegistration,
        broker: BrokerId,
    ) -> bool {
        let needs_source = |mirror: &Arc<str>| {
            topic.is_copy_in(mirror) || (*topic.name == *MIRROR_STATE_TOPIC && self.holds_up_source(mirror))
        };
        self.cannot_serve(registration, broker)
            || self.impairments.get(&broker).is_some_and(|it| it.silent_sources.iter().any(needs_source))
    }

    /// The producers of the mirror's source may be waiting for this cluster.
    pub fn holds_up_source(&self, mirror: &str) -> bool {
        let mut asked = self.synchronous.requests.get(mirror).into_iter().flat_map(|it| it.topics.keys());
        asked.any(|id| self.topic_by_id(*id).is_some_and(|topic| topic.is_copy_in(mirror)))
    }

    pub(super) fn set_impairment(&mut self, broker: BrokerId, impairment: Option<&Arc<Impairment>>) {
        match impairment {
            Some(impairment) => self.impairments.insert(broker, impairment.clone()),
            None => self.impairments.remove(&broker),
        };
    }
}

pub(super) fn restate(impairments: &Impairments, out: &mut impl Extend<MetadataRecord>) {
    out.extend(impairments.iter().map(|(broker_id, impairment)| MetadataRecord::BrokerImpairment {
        broker_id: *broker_id,
        impairment: Some(impairment.clone()),
    }));
}
