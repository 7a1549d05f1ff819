//! The permissions that a client needs for each API. docs/reference/rights.md shows the same rows.

use super::Kind::{Cluster, ClusterOfCopiedOffsets, DeadLetterTopic, Group, Mirror, Topic, TransactionalId};
use super::Need::{self, BrokerSuffices, ClusterSuffices, Each, Handler, Whole};
use super::Verb::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use crate::api::ApiKey as Api;

const READ_EACH_TOPIC: Need = Handler("READ on the topic (item)");
const DESCRIBE_TOPICS: Need = Handler("DESCRIBE on the topic (item; left out if the client asks for all)");

/// `None`: no node serves the API.
pub(crate) const fn needs(api: Api) -> Option<&'static [Need]> {
    Some(match api {
        Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate => &[],
        // No client gets a token.
        Api::CreateDelegationToken
        | Api::RenewDelegationToken
        | Api::ExpireDelegationToken
        | Api::DescribeDelegationToken => &[],

        Api::Produce => &[
            Handler("with a transactional batch: WRITE on the transactional id (whole)"),
            Handler("WRITE on the topic (item), or a broker that writes to a dead-letter topic"),
        ],
        Api::Fetch => &[
            Handler("a consumer: READ on the topic (item)"),
            Handler(
                "for unconfirmed records of a synchronous topic: also ALTER on the topic (else they are left out)",
            ),
            Handler("a follower: CLUSTER_ACTION on the cluster (error 29 for every partition)"),
        ],
        Api::ListOffsets => &[BrokerSuffices, Each(Describe, Topic)],
        Api::Metadata => &[
            DESCRIBE_TOPICS,
            Handler("to create a missing topic: CREATE on the cluster or on the topic (item)"),
        ],
        Api::DescribeTopicPartitions => &[DESCRIBE_TOPICS],
        Api::OffsetForLeaderEpoch => &[ClusterSuffices(ClusterAction), Each(Describe, Topic)],
        Api::DescribeProducers => &[Each(Read, Topic)],
        Api::DeleteRecords => &[Each(Delete, Topic)],

        Api::FindCoordinator => &[
            BrokerSuffices,
            Handler("DESCRIBE on the group or on the transactional id (item)"),
            Handler("for a share coordinator: CLUSTER_ACTION on the cluster (whole)"),
        ],
        Api::JoinGroup | Api::Heartbeat | Api::LeaveGroup | Api::SyncGroup => &[Whole(Read, Group)],
        Api::ConsumerGroupHeartbeat => &[
            Whole(Read, Group),
            Whole(Describe, Topic),
            Handler("with a regular expression: DESCRIBE on the topic (left out)"),
        ],
        Api::ShareGroupHeartbeat => &[Whole(Read, Group), Whole(Describe, Topic)],
        Api::OffsetCommit | Api::AlterShareGroupOffsets => &[
            BrokerSuffices,
            Whole(Read, Group),
            Whole(ClusterAction, ClusterOfCopiedOffsets),
            READ_EACH_TOPIC,
        ],
        Api::OffsetFetch => &[BrokerSuffices, Handler("DESCRIBE on the group (item)"), DESCRIBE_TOPICS],
        Api::DescribeShareGroupOffsets => &[BrokerSuffices, Each(Describe, Group), DESCRIBE_TOPICS],
        Api::OffsetDelete | Api::DeleteShareGroupOffsets => &[Whole(Delete, Group), READ_EACH_TOPIC],
        Api::ShareFetch | Api::ShareAcknowledge => &[Whole(Read, Group), READ_EACH_TOPIC],
        Api::DescribeGroups => &[Each(Describe, Group)],
        Api::ConsumerGroupDescribe | Api::ShareGroupDescribe => {
            &[Each(Describe, Group), Handler("DESCRIBE on every assigned topic (error 29 for the group)")]
        }
        Api::ListGroups => &[Handler("DESCRIBE on the cluster or on the group (left out)")],
        Api::DeleteGroups => &[Each(Delete, Group)],

        Api::InitProducerId => &[
            Whole(Write, TransactionalId),
            Handler("without an id: IDEMPOTENT_WRITE on the cluster, or WRITE on any topic (error 31)"),
        ],
        Api::AddPartitionsToTxn => &[
            Handler("up to version 3: WRITE on the transactional id (whole)"),
            Handler("up to version 3: WRITE on the topic (item; the other topics get error 55)"),
            Handler("from version 4 on: CLUSTER_ACTION on the cluster (whole)"),
        ],
        Api::AddOffsetsToTxn => &[Whole(Write, TransactionalId), Whole(Read, Group)],
        Api::EndTxn => &[Whole(Write, TransactionalId)],
        Api::TxnOffsetCommit => &[Whole(Write, TransactionalId), Whole(Read, Group), READ_EACH_TOPIC],
        Api::WriteTxnMarkers => &[ClusterSuffices(Alter), Whole(ClusterAction, Cluster)],
        Api::DescribeTransactions => {
            &[Each(Describe, TransactionalId), Handler("DESCRIBE on the topic (left out)")]
        }
        Api::ListTransactions => &[Handler("DESCRIBE on the transactional id (left out)")],

        Api::CreateTopics => &[
            BrokerSuffices,
            ClusterSuffices(Create),
            Each(Create, Topic),
            Handler("to see the configs in the answer: DESCRIBE_CONFIGS on the topic"),
            Handler(
                "to choose the topic's id: ALTER on the cluster, or on the mirror that waits for the topic",
            ),
        ],
        Api::DeleteTopics => &[Handler("DELETE on the cluster, or DESCRIBE and DELETE on the topic (item)")],
        Api::CreatePartitions => &[Each(Alter, Topic)],
        Api::DescribeConfigs => &[
            Each(DescribeConfigs, Topic),
            Each(DescribeConfigs, Group),
            Each(DescribeConfigs, Mirror),
            Each(DescribeConfigs, Cluster),
        ],
        Api::AlterConfigs | Api::IncrementalAlterConfigs => &[
            Each(AlterConfigs, Topic),
            Each(AlterConfigs, Group),
            Each(AlterConfigs, Mirror),
            Each(AlterConfigs, Cluster),
            Each(Write, DeadLetterTopic),
        ],
        Api::ListConfigResources | Api::DescribeClientQuotas => &[Whole(DescribeConfigs, Cluster)],
        Api::AlterClientQuotas => &[Whole(AlterConfigs, Cluster)],
        Api::DescribeCluster => {
            &[Handler("at a broker: nothing; at a controller: ALTER on the cluster (whole)")]
        }
        Api::DescribeAcls
        | Api::DescribeLogDirs
        | Api::ListPartitionReassignments
        | Api::DescribeUserScramCredentials
        | Api::DescribeQuorum => &[Whole(Describe, Cluster)],
        Api::DescribeRestorePoints => {
            &[Whole(Describe, Cluster), Handler("if it names a topic: DESCRIBE on the topic (whole)")]
        }
        Api::CreateAcls
        | Api::DeleteAcls
        | Api::AlterReplicaLogDirs
        | Api::ElectLeaders
        | Api::AlterPartitionReassignments
        | Api::AlterUserScramCredentials
        | Api::ImportScramCredentials
        | Api::UpdateFeatures
        | Api::UnregisterBroker
        | Api::AddRaftVoter
        | Api::RemoveRaftVoter
        | Api::RestoreTopic
        | Api::RestoreGroups
        | Api::AdoptOwner
        | Api::TransferQuorumLeader => &[Whole(Alter, Cluster)],
        Api::UpdateRaftVoter
        | Api::BackUpMetadata
        | Api::InitializeShareGroupState
        | Api::ReadShareGroupState
        | Api::WriteShareGroupState
        | Api::DeleteShareGroupState
        | Api::ReadShareGroupStateSummary
        | Api::GatherCommits
        | Api::ListOpenTransactions
        | Api::ReadMirrorStates
        | Api::WriteMirrorStates
        | Api::AssistRestore
        | Api::DescribeBatches => &[Whole(ClusterAction, Cluster)],

        Api::ExportScramCredentials => &[
            Whole(Describe, Cluster),
            Handler("READ on the user, from an ACL or as a super user (the answer has only the user's name)"),
        ],
        Api::CreateMirror => &[Whole(Create, Mirror)],
        Api::DeleteMirror => &[Whole(Delete, Mirror)],
        Api::ControlMirror => &[
            Handler("ALTER on the mirror (whole)"),
            Handler("to pause or resume, also ALTER_CONFIGS on the topics that the mirror copies (whole)"),
            Handler("to check a deletion, only DELETE on the mirror (whole)"),
        ],
        Api::StartMirrorOperation => &[
            Handler("ALTER on the mirror; for an alter, ALTER_CONFIGS in its place (whole)"),
            Handler("ALTER_CONFIGS on the topic (whole)"),
            Handler("for an undo, and with consent to a cut: DELETE on the topic (whole)"),
        ],
        Api::CancelMirrorOperation => &[Handler("the rights that start the operation (whole)")],
        Api::DescribeMirrorHistory | Api::DescribeMirrorOperations => &[
            Handler("DESCRIBE on the mirror (whole if named, else left out)"),
            Handler("DESCRIBE on the topic (left out)"),
        ],
        Api::AddTopicsToMirror => &[
            Whole(Alter, Mirror),
            Handler("ALTER_CONFIGS on the topic (whole)"),
            Handler("to copy anew or to delete local records: DELETE on the topic (whole)"),
        ],
        Api::RemoveTopicsFromMirror => &[Whole(Alter, Mirror), Handler("ALTER_CONFIGS on the topic (whole)")],
        Api::DescribeDrain => &[
            BrokerSuffices,
            Handler("ALTER on the mirror and ALTER_CONFIGS on the topic (whole)"),
            Handler("for the other cluster of a switchover, only READ on the topic (whole, or left out)"),
        ],
        Api::AlterFence => &[Whole(Alter, Mirror), Whole(AlterConfigs, Topic)],
        Api::AlterSiteRole => &[
            Handler("ALTER on the mirror (whole)"),
            Handler("only to read the role: DESCRIBE on the cluster is enough"),
            Handler("to set or lift the fence of a failover: also ALTER_CONFIGS on the topic"),
        ],
        Api::AlterSyncHold => &[
            Handler("for the copy: READ and ALTER on the topic (whole)"),
            Handler("for a hold with topics: the rights of FetchCommits (whole)"),
            Handler("for an operator: ALTER on the mirror and ALTER_CONFIGS on the topic (whole)"),
        ],
        Api::ConfirmCopies => &[
            Handler("READ and ALTER on the topic (item)"),
            Handler("for the question of a standby: the rights of FetchCommits (whole)"),
        ],
        Api::FetchCommits => &[Handler(
            "READ and ALTER on the topic name `__mirror_commits-` plus the copy's cluster id (whole)",
        )],
        Api::PlanMirror => &[
            BrokerSuffices,
            Whole(Alter, Mirror),
            Whole(AlterConfigs, Topic),
            Handler("with configs: CREATE on the mirror (whole)"),
        ],
        Api::PreviewMirrorOperation => &[
            Whole(Alter, Mirror),
            Whole(AlterConfigs, Topic),
            Handler("for a new mirror: CREATE on the mirror (whole)"),
        ],
        // The broker asks the source with the credentials of the mirror.
        Api::ListSourceTopics => &[Whole(Alter, Mirror)],
        Api::DescribeDrill => &[
            BrokerSuffices,
            Whole(Alter, Mirror),
            Handler("DESCRIBE on the topic and on the group (left out, and counted)"),
            Handler("for the applications: DESCRIBE on the cluster (left out)"),
        ],
        Api::CheckMirrorSource => {
            &[Handler("with configs: CREATE on the mirror; without: ALTER on the mirror (whole)")]
        }
        Api::VerifyMirror => &[Whole(Describe, Mirror), Whole(Read, Topic)],
        Api::LastMirroredOffsets => &[READ_EACH_TOPIC],
        Api::ListMirrors => &[Handler("DESCRIBE on the mirror (left out)")],
        Api::DescribeMirrors => &[
            BrokerSuffices,
            Handler("DESCRIBE on the mirror (item; left out if the client asks for all)"),
            Handler("DESCRIBE on the topic and on the group (left out, and counted)"),
            Handler("for the partitions that a coordinator cannot load: DESCRIBE on the cluster (left out)"),
            Handler("for the sums and details of tiered storage: DESCRIBE on the cluster (left out)"),
        ],
        _ => return None,
    })
}
