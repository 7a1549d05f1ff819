//! The parts of PlanMirror with which leaders report what a push would write to Apache Kafka, and whether Kafka still
//! has the pushed records. A failback or a switchover to Kafka checks this before it changes anything.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::alter_fence::coded;
use super::operations::PushStart;
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

coded! {
    PushAsk {
        /// What a failback would do.
        #[default]
        Survey = 0,
        /// Whether Kafka still serves the pushed records. A partition gets an error, or nothing.
        Served = 1,
        /// As `Served`, and Kafka's log must end where the push has ended.
        ServedExactly = 2,
        /// The leaders save their whole logs. Until its file is durable, a partition gets an error that may pass.
        SaveWhole = 3,
    }
}

structure! {
    pub struct PushQuestion {
        ask: PushAsk,
        /// Old records and logs that share no batch are no obstacle.
        force: bool,
    }
    tagged {
        /// With `Served`, in place of that check: the leaders tell the `salvage_bytes` of a switchover.
        0 => salvage: Option<SalvageQuestion>,
    }

    pub struct SalvageQuestion {
        /// The topics that will be deleted and copied whole.
        whole: Vec<Uuid>,
        /// The leaders read both logs, and count only what Kafka lacks. Otherwise they tell an upper bound.
        compares: bool,
    }

    pub struct PlannedPushTopic {
        /// Zero: Kafka lacks the topic, or tells no ids.
        kafka_topic_id: Uuid,
        /// 0: Kafka lacks the topic.
        kafka_partitions: i32,
    }

    pub struct PlannedPush {
        /// Its id is -1. Null: the recorded start goes on.
        start: Option<PushStart>,
        kafka_end: i64,
        /// Offsets here from the first offset to push up to the last stable offset.
        to_push: i64,
        /// Those of them that hold no committed record. -1: the leader has not counted them all.
        holes: i64,
        /// One pad that shuts out the batches that an earlier leader may still send. No hole accounts for it.
        fences_old_epoch: bool,
        /// Offsets of Kafka's tail.
        kept_there: i64,
        /// Offsets that Kafka lacks, and that retention here has deleted.
        expired: i64,
        /// Offsets that Kafka has had, and has lost. The push gives them back.
        lost_there: i64,
        /// With the tombstones.
        repairs: i64,
        tombstones: i64,
        /// The first keys that get a tombstone. The leader's salvage file will have all of them.
        tombstone_keys: Vec<Bytes>,
        /// Kafka's offset minus the offset here, after the repairs.
        shift: i64,
        /// The records to push are so old that Kafka can forget their producer. Null: they are not, or no `force`.
        forced_by_age: Option<StrBytes>,
        /// Where the leader will save the tail and the deleted keys. Null: there is nothing to save.
        salvage_directory: Option<StrBytes>,
    }
    tagged {
        /// How often a transaction has ended behind records in the offsets to push. -1: not known.
        0 => transactions_per_second: i64 = -1,
    }
}
