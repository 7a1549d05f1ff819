//! PURE: the brokers that an active controller has found silent. No controller renews their leases, so the wait before
//! they are fenced goes on under the next active controller (ADR 183).

use super::record::MetadataRecord;
use crate::ids::{BrokerId, MetadataOffset};

pub const SILENT_BROKERS_LEVEL: i16 = 8;

/// The offset tells one silence of a broker from its next one.
pub type SilentBrokers = imbl::OrdMap<BrokerId, MetadataOffset>;

pub(super) fn set(silent: &mut SilentBrokers, broker: BrokerId, since: Option<MetadataOffset>) {
    match since {
        Some(since) => silent.insert(broker, since),
        None => silent.remove(&broker),
    };
}

pub(super) fn restate(silent: &SilentBrokers, out: &mut impl Extend<MetadataRecord>) {
    out.extend(
        silent.iter().map(|(id, since)| MetadataRecord::SilentBroker { broker_id: *id, since: Some(*since) }),
    );
}
