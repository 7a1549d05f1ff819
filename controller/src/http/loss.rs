//! PURE: loss and consent as JSON. A client gives the loss of a dry run back as its consent, so both ways lose nothing.

use protocol::mirror::{operations as wire, plan_mirror};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::body::{not_null, or_default, whole};
use super::known;

/// What the operation may delete. Without a flag, it deletes nothing.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Consent {
    /// Records above those that both logs share. In an undo: the records since the failover.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    delete_local_records: bool,
    /// A whole log that shares nothing provable with the source.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    recopy: bool,
    /// What the source's log start and the source's configs take.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    delete_older_records: bool,
    /// Cut even if the leader cannot save the records in a file.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    no_salvage: bool,
    /// A switchover. Absent: it applies the revocations of ACLs, and refuses if it may not, or if records or groups
    /// were deleted in this cluster. True: it goes on, and Kafka also gets those deletions, the shorter retentions and
    /// the new ACLs. False: it applies none of these, and `at_kafka.notes` names each with a command for Kafka's tools.
    carry_deletions_and_acls: Option<bool>,
    /// `failover`: where too few replicas are in sync, the topics and those of the coordinators accept writes with the
    /// replicas that are left, until the others return. If a failover is already waiting, start another one with this
    /// consent.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    fewer_replicas: bool,
    /// `failover` with `mirror.automatic.failover=on`: go on even if the witness does not grant the failover. The source
    /// may then continue alone, so both clusters can accept writes, and `nothing_lost` is false.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    two_writers: bool,
    /// The `loss` of a dry run. The flags then allow no more than that.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    up_to: Option<Vec<PartitionLoss>>,
}

#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PartitionLoss {
    topic: String,
    #[schema(value_type = String, format = "uuid")]
    topic_id: Uuid,
    #[serde(deserialize_with = "whole")]
    partition: i32,
    /// Null: the end of the log stays.
    cut: Option<LostRange>,
    /// Null: not known.
    #[serde(deserialize_with = "whole")]
    #[schema(required)]
    older_records: Option<i64>,
    stricter_configs: Vec<StricterConfig>,
}

/// The offsets from `from` to before `end`. Null: not known, and as a consent: any.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct LostRange {
    #[serde(deserialize_with = "whole")]
    #[schema(required)]
    from: Option<i64>,
    #[serde(deserialize_with = "whole")]
    #[schema(required)]
    end: Option<i64>,
    #[serde(default, deserialize_with = "whole")]
    last_epoch: Option<i32>,
}

#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct StricterConfig {
    name: String,
    old_value: String,
    new_value: String,
}

impl From<Consent> for wire::OperationConsent {
    fn from(consent: Consent) -> Self {
        let Consent {
            delete_local_records,
            recopy,
            delete_older_records,
            no_salvage,
            carry_deletions_and_acls,
            fewer_replicas,
            two_writers,
            up_to,
        } = consent;
        let up_to = up_to.map(|losses| losses.into_iter().map(Into::into).collect());
        Self {
            delete_local_records,
            recopy,
            delete_older_records,
            no_salvage,
            up_to,
            carry_deletions_and_acls: carry_deletions_and_acls == Some(true),
            leave_deletions_and_acls: carry_deletions_and_acls == Some(false),
            fewer_replicas,
            two_writers,
        }
    }
}

impl From<PartitionLoss> for wire::PartitionLoss {
    fn from(loss: PartitionLoss) -> Self {
        let configs = loss.stricter_configs.into_iter().map(|config| plan_mirror::StricterConfig {
            name: config.name.into(),
            old_value: config.old_value.into(),
            new_value: config.new_value.into(),
        });
        Self {
            topic: loss.topic.into(),
            topic_id: loss.topic_id,
            partition: loss.partition,
            cut: loss.cut.map(|cut| wire::LostRange {
                from: cut.from.unwrap_or(-1),
                end: cut.end.unwrap_or(-1),
                last_epoch: cut.last_epoch.unwrap_or(-1),
            }),
            older_records: loss.older_records.unwrap_or(-1),
            stricter_configs: configs.collect(),
        }
    }
}

impl From<wire::PartitionLoss> for PartitionLoss {
    fn from(loss: wire::PartitionLoss) -> Self {
        let configs = loss.stricter_configs.into_iter().map(|config| StricterConfig {
            name: config.name.to_string(),
            old_value: config.old_value.to_string(),
            new_value: config.new_value.to_string(),
        });
        Self {
            topic: loss.topic.to_string(),
            topic_id: loss.topic_id,
            partition: loss.partition,
            cut: loss.cut.map(|cut| LostRange {
                from: known(cut.from),
                end: known(cut.end),
                last_epoch: known(cut.last_epoch),
            }),
            older_records: known(loss.older_records),
            stricter_configs: configs.collect(),
        }
    }
}
