//! PlanMirror (ours): what AddTopicsToMirror would delete, without changing anything. A broker answers for
//! all partitions: it asks the other leaders, and they ask the source.

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::wire::structure;

structure! {
    pub struct PlanMirrorRequest {
        mirror_name: StrBytes,
        topics: Vec<TopicToPlan>,
    }
    tagged {
        /// As AddTopicsToMirror would have it.
        0 => recopy: bool,
        /// Between brokers: only the partitions that the asked broker leads.
        1 => only_led_here: bool,
        /// As AddTopicsToMirror would have it.
        2 => undo: bool,
        /// The leaders count the records of each cut.
        3 => include_cuts: bool,
        /// For a mirror that does not exist yet: its configs.
        4 => config: Vec<super::create_mirror::MirrorConfig>,
        /// Not for an Add: what the copies would delete when the mirror's pause ends.
        5 => resume: bool,
        /// With `resume`: only what the copies would delete if the mirror copied these topic configs, whatever the
        /// mirror excludes now. The leaders count no older records.
        6 => only_configs: Vec<StrBytes>,
        /// Not for an Add: a topic gets an error if the source would not allow the undo of a drill. The answer has no
        /// partitions.
        7 => drill: bool,
        /// Not for an Add: what a push to Apache Kafka would write there.
        60 => push: Option<super::push_plan::PushQuestion>,
        /// The topic configs that delete records, and that the mirror will not copy. Null: as the mirror has it now.
        86 => excluded_keys: Option<Vec<StrBytes>>,
        /// Not for an Add: what the copies would delete if the mirror had the cluster with this id as its source. With
        /// `config`, the mirror would also have these configs.
        92 => new_source: StrBytes,
        /// With `resume`: the value that `mirror.own.retention.topics` will have. The leaders count the older records
        /// of each topic that leaves it, also with `only_configs`. Null: as the mirror has it now.
        93 => own_retention_topics: Option<StrBytes>,
    }

    pub struct TopicToPlan {
        /// Zero: not known.
        topic_id: Uuid,
        name: TopicName,
    }

    pub struct PlanMirrorResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// In the order of the request.
        topics: Vec<PlannedTopic>,
    }

    /// An error here says that the topic would be refused. A topic that does not exist here has no partitions.
    pub struct PlannedTopic {
        name: TopicName,
        topic_id: Uuid,
        error_code: i16,
        error_message: Option<StrBytes>,
        partitions: Vec<PlannedPartition>,
    }
    tagged {
        /// The code of `error_message`. Empty: the error code tells all.
        0 => reason_code: StrBytes,
        /// Which cluster took over last. 0: not recorded, 1: the source, 2: this cluster, 3: the chains of writers
        /// fork, 4: the source has not told.
        40 => direction: i8,
        /// With `tombstones_stay_ms` in a partition: since when the topic is no copy. -1: not known.
        41 => failed_over_ms_ago: i64 = -1,
        60 => push: Option<super::push_plan::PlannedPushTopic>,
    }

    pub struct PlannedPartition {
        partition_index: i32,
        error_code: i16,
        /// Also without an error: what the partition would wait for.
        error_message: Option<StrBytes>,
        log_end_offset: i64 = -1,
        /// The end of what both logs share; -1: not known.
        keeps_up_to: i64 = -1,
        /// -1: not known.
        records_to_delete: i64 = -1,
    }
    tagged {
        /// Null: not asked for, nothing is cut, or not known.
        0 => cut: Option<super::cut_detail::CutDetail>,
        /// What the source has beyond the records that stay, counted by offsets. -1: not known.
        1 => records_to_copy: i64 = -1,
        /// What lies here below the source's log start, counted by offsets. A copy follows that log start, so these
        /// records go too, and no broker saves them. -1: not known.
        2 => older_records: i64 = -1,
        /// Those of the older records that retention here would keep.
        3 => older_records_retained: i64,
        /// With `include_cuts`: the log that stays lacks records that the source keeps. The cleaner here took them.
        4 => lacks_records: bool,
        /// With `include_cuts`: the source's `delete.retention.ms`, if a tombstone that is gone there would leave a
        /// deleted key here. Else -1.
        5 => tombstones_stay_ms: i64 = -1,
        /// Empty also if the log here is empty.
        6 => stricter_configs: Vec<StricterConfig>,
        /// If the cut empties the log: what the source has below the cut, counted by offsets. A refill copies it later.
        7 => uncopied_records: i64,
        /// The leader epoch of the last record of the cut. -1: not told.
        8 => last_epoch: i32 = -1,
        /// As in the topic.
        9 => reason_code: StrBytes,
        /// Of the salvage files that the leader will write. -1: not known. A leader before version 0.5 tells 0.
        10 => salvage_bytes: i64,
        /// Null: the leader saves nothing.
        11 => salvage_room: Option<SalvageRoom>,
        60 => push: Option<super::push_plan::PlannedPush>,
    }

    pub struct SalvageRoom {
        broker_id: i32,
        directory: StrBytes,
        /// -1: the file system does not tell, so only the write finds out.
        free_bytes: i64,
        /// What this partition gives back to that file system when it deletes the saved records.
        freed_bytes: i64,
    }

    /// A topic config that deletes more records here once the mirror has copied the source's configs. Both values are
    /// those in force, so they can be defaults of the leader.
    pub struct StricterConfig {
        name: StrBytes,
        old_value: StrBytes,
        new_value: StrBytes,
    }
}

impl std::fmt::Display for StricterConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} from {} to {}", &*self.name, &*self.old_value, &*self.new_value)
    }
}
