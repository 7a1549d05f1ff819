//! The paths that the modules had before they were grouped. Programs that use them keep compiling.

pub use crate::compatibility::{access, broker_settings, older_clients, source_check};
pub use crate::handlers as gate;
pub use crate::operation::{
    dry_run as preview, loss, reverse_configs as reverse, salvage_room, tested_topics as withheld,
};
pub use crate::reason::{acl_command, evidence, kafka_tools};
pub use crate::sides::{
    borrowed_configs as borrowing, covered_topics as fitting, direction, pairs, rebuilt, role, source_fence,
    sources, third_site,
};
pub use crate::status::{
    answers, blocking_brokers as hindrance, failover_report as report, group_survey, past_retention,
    readiness, verification,
};
pub use crate::topics::{expiry, partitions, pause, skipped, substitute_id as stand_in, summary};

pub mod witness {
    pub use crate::synchronous::witness::{sync_period as terms, *};
}
