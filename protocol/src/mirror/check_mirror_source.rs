//! CheckMirrorSource (ours): a broker tries a source, and tells what it has found. The broker stores nothing and asks
//! no other broker here. The client judges the facts.

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;

use super::create_mirror::MirrorConfig;
use crate::wire::structure;

structure! {
    pub struct CheckMirrorSourceRequest {
        mirror_name: StrBytes,
        /// Null: the stored configs. A broker never mixes given configs with stored configs.
        config: Option<Vec<MirrorConfig>>,
        /// As in ListSourceTopics.
        patterns: Vec<StrBytes>,
        /// One survey is enough for a cluster.
        with_survey: bool,
    }

    pub struct CheckMirrorSourceResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        broker_id: i32 = -1,
        /// Of all disks of this broker. -1: not known, or the client may not describe the cluster.
        disk_bytes: i64 = -1,
        free_bytes: i64 = -1,
        /// Without nodes: why no bootstrap server was of use. With nodes: why the survey is missing.
        source_error_code: i16,
        source_error_message: Option<StrBytes>,
        nodes: Vec<TriedNode>,
        /// The source has accepted the given login, and the mirror has stored the same login and addresses.
        has_same_login: bool,
        survey: Option<SourceSurvey>,
    }
    tagged {
        /// The address of the source leads to the cluster of this broker.
        0 => is_own_cluster: bool,
        /// Empty if the client may not describe the cluster.
        1 => disks: Vec<BrokerDisk>,
        /// TLS or SASL has failed at a node that answers.
        2 => has_authentication_failed: bool,
    }

    /// A file system with log directories that are online.
    pub struct BrokerDisk {
        /// The first of these directories.
        path: StrBytes,
        /// 0: not known.
        size_bytes: i64,
        free_bytes: i64,
        /// The logs that the broker has placed there lately.
        new_logs: i64,
    }

    /// A broker of the source, at the address that the source advertises.
    pub struct TriedNode {
        node_id: i32,
        address: StrBytes,
        /// Null: the node has answered.
        failure: Option<StrBytes>,
        round_trip_ms: i32 = -1,
    }

    pub struct SourceSurvey {
        cluster_id: StrBytes,
        /// The source serves the APIs of mirrors.
        is_kagami: bool,
        /// The source's mirrors of this cluster. Null: not known.
        mirrors_of_this_cluster: Option<Vec<StrBytes>>,
        /// The mirror's user, if the source does not map names.
        principal: StrBytes,
        is_secured: bool,
        /// As in DescribeCluster.
        cluster_operations: i32 = i32::MIN,
        hides_offsets_topic: bool,
        topics: Vec<SurveyedTopic>,
    }
    tagged {
        /// What a mirror with the given configs would leave out, in the words of the verdict on readiness.
        0 => gaps: Vec<StrBytes>,
        /// The most replicas that a surveyed topic gets here. 0: `default.replication.factor` decides.
        1 => replication_factor: i16,
        /// The brokers' own topics, which the patterns of the given configs match but do not choose.
        2 => left_out: Vec<StrBytes>,
    }

    pub struct SurveyedTopic {
        name: TopicName,
        /// -1: the mirror's user may not describe the topic.
        partitions: i32 = -1,
        /// As in Metadata.
        operations: i32 = i32::MIN,
        /// Of the leaders' logs. -1: not known.
        size_bytes: i64 = -1,
        /// How far the latest timestamp is ahead of this broker's clock, at least 0. -1: not known.
        ahead_ms: i64 = -1,
        exists_here: bool,
        /// The topic takes writes here, and a mirror would end that.
        is_writable_here: bool,
        /// Why the client cannot add the topic.
        obstacle: Option<StrBytes>,
    }
    tagged {
        /// The part of `size_bytes` that lies only in the source's remote storage. It is an estimate.
        1 => remote_bytes: i64,
        /// 0: not known.
        2 => largest_partition_bytes: i64,
        /// The room that a partition needs on a disk here if the copy is tiered. 0: it would not upload.
        3 => tiered_partition_bytes: i64,
    }
}
