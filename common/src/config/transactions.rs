//! The keys of transaction coordinators, and of the topic that they keep transactions in.

use super::definition::{ConfigDef, ValueType, types};
use super::error::ConfigError;
use super::reader::Reader;

pub(super) const ABORT_INTERVAL: ConfigDef = ConfigDef::new(
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    types::POSITIVE_INT,
    Some("10000"),
    "Time between two searches for transactions that have run out of time.",
);
pub(super) const MAX_TIMEOUT: ConfigDef = ConfigDef::new(
    "transaction.max.timeout.ms",
    types::POSITIVE_INT,
    Some("900000"),
    "The longest transaction.timeout.ms that a producer may ask for.",
);
pub(super) const VERIFICATION: ConfigDef = ConfigDef::new(
    "transaction.partition.verification.enable",
    ValueType::Boolean,
    Some("true"),
    "Whether a leader asks the coordinator before it takes the first write of a transaction.",
)
.cluster_wide();
pub(super) const EXPIRY_INTERVAL: ConfigDef = ConfigDef::new(
    "transaction.remove.expired.transaction.cleanup.interval.ms",
    types::POSITIVE_INT,
    Some("3600000"),
    "Time between two searches for transactional ids that have expired.",
);
pub(super) const MIN_ISR: ConfigDef = ConfigDef::new(
    "transaction.state.log.min.isr",
    types::POSITIVE_INT,
    Some("2"),
    "min.insync.replicas of __transaction_state. The key counts only when the topic is created.",
);
pub(super) const PARTITIONS: ConfigDef = ConfigDef::new(
    "transaction.state.log.num.partitions",
    types::POSITIVE_INT,
    Some("50"),
    "Partitions of __transaction_state. The key counts only when the topic is created.",
);
pub(super) const REPLICATION_FACTOR: ConfigDef = ConfigDef::new(
    "transaction.state.log.replication.factor",
    types::int_range(1, 32767),
    Some("3"),
    "Replicas of __transaction_state. The key counts only when the topic is created.",
);
pub(super) const SEGMENT_BYTES: ConfigDef = ConfigDef::new(
    "transaction.state.log.segment.bytes",
    types::POSITIVE_INT,
    Some("104857600"),
    "Segment size of __transaction_state. The key counts only when the topic is created.",
);
pub(super) const ID_EXPIRATION: ConfigDef = ConfigDef::new(
    "transactional.id.expiration.ms",
    types::POSITIVE_INT,
    Some("604800000"),
    "How long the coordinator keeps a transactional id that no producer uses.",
);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionConfig {
    pub abort_interval_ms: u32,
    pub max_timeout_ms: i32,
    /// May change while the broker runs.
    pub partition_verification_enable: bool,
    pub expiry_interval_ms: u32,
    pub id_expiration_ms: i64,
    pub topic_min_isr: i32,
    pub topic_num_partitions: i32,
    pub topic_replication_factor: i16,
    pub topic_segment_bytes: i32,
}

impl TransactionConfig {
    pub(super) fn read(reader: &Reader<'_>) -> Result<TransactionConfig, ConfigError> {
        Ok(TransactionConfig {
            abort_interval_ms: reader.number(ABORT_INTERVAL.name)?,
            max_timeout_ms: reader.number(MAX_TIMEOUT.name)?,
            partition_verification_enable: reader.boolean(VERIFICATION.name)?,
            expiry_interval_ms: reader.number(EXPIRY_INTERVAL.name)?,
            id_expiration_ms: reader.number(ID_EXPIRATION.name)?,
            topic_min_isr: reader.number(MIN_ISR.name)?,
            topic_num_partitions: reader.number(PARTITIONS.name)?,
            topic_replication_factor: reader.number(REPLICATION_FACTOR.name)?,
            topic_segment_bytes: reader.number(SEGMENT_BYTES.name)?,
        })
    }
}
