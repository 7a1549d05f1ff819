//! Collects the reports of brokers that find no active controller, and tells the Raft log whether it may start a new
//! quorum. Controllers that have lost their disks must not start one while brokers have the old quorum's metadata.

use common::ids::BrokerId;
use common::network::grpc::{BROKER_WITH_METADATA_KEY, EMPTY_BROKER_KEY};
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::metadata::MetadataMap;

use crate::control::founding::FoundingReports;

pub struct FoundingWatch {
    reports: Mutex<FoundingReports>,
    obstacle: watch::Sender<Option<String>>,
}

impl FoundingWatch {
    pub fn new(listed: &[BrokerId]) -> FoundingWatch {
        let reports = FoundingReports::new(listed);
        FoundingWatch { obstacle: watch::Sender::new(reports.obstacle()), reports: Mutex::new(reports) }
    }

    pub fn obstacle(&self) -> watch::Receiver<Option<String>> {
        self.obstacle.subscribe()
    }

    pub fn lost_quorum(&self) -> Option<String> {
        self.reports.lock().lost_quorum()
    }

    pub(super) fn note(&self, broker: BrokerId, has_metadata: bool) {
        let mut reports = self.reports.lock();
        reports.note(broker, has_metadata);
        self.obstacle.send_replace(reports.obstacle());
    }
}

/// The broker that reports with this call, and whether it has metadata.
pub(super) fn report_in(call: &MetadataMap) -> Option<(BrokerId, bool)> {
    let broker = |key: &'static str| call.get(key)?.to_str().ok()?.parse().ok().map(BrokerId);
    let with_metadata = broker(BROKER_WITH_METADATA_KEY).map(|id| (id, true));
    with_metadata.or_else(|| broker(EMPTY_BROKER_KEY).map(|id| (id, false)))
}
