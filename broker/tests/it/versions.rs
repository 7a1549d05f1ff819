//! Every version of every API that is advertised is answered.

use common::client::Connection;
use protocol::api::{self, ApiKey};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::*;
use protocol::mirror::*;
use protocol::quorum::{BackUpMetadataRequest, TransferQuorumLeaderRequest};
use protocol::{Request, Response};

use crate::cluster::{Cluster, create_topic, text, topic_name};
use crate::produce_fetch::{self, wait_for_leader};

/// A request about the topic `orders` (or nothing at all) that the version can express.
fn sample(key: ApiKey, version: i16, topic_id: uuid::Uuid) -> Option<Request> {
    Some(match key {
        ApiKey::Produce => produce_fetch::produce_request("orders", topic_id, version),
        ApiKey::Fetch => produce_fetch::fetch_request("orders", topic_id, version),
        ApiKey::ListOffsets => produce_fetch::list_offsets_request("orders", -1).into(),
        ApiKey::Metadata => {
            let asked = MetadataRequestTopic::default().with_name(Some(topic_name("orders")));
            let request = MetadataRequest::default()
                .with_topics(Some(vec![asked]))
                .with_allow_auto_topic_creation(true)
                .with_include_topic_authorized_operations(version >= 8)
                .with_include_cluster_authorized_operations((8..=10).contains(&version));
            request.into()
        }
        ApiKey::ApiVersions => {
            let mut request = ApiVersionsRequest::default();
            if version >= 3 {
                request.client_software_name = text("test");
                request.client_software_version = text("1");
            }
            request.into()
        }
        ApiKey::CreateTopics => CreateTopicsRequest::default().into(),
        ApiKey::DeleteTopics => DeleteTopicsRequest::default().into(),
        ApiKey::DeleteRecords => {
            let partition = delete_records_request::DeleteRecordsPartition::default().with_offset(0);
            let topic = delete_records_request::DeleteRecordsTopic::default()
                .with_name(topic_name("orders"))
                .with_partitions(vec![partition]);
            DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(1_000).into()
        }
        ApiKey::FindCoordinator if version < 4 => {
            FindCoordinatorRequest::default().with_key(text("group")).into()
        }
        ApiKey::FindCoordinator => {
            FindCoordinatorRequest::default().with_coordinator_keys(vec![text("group")]).into()
        }
        ApiKey::OffsetFetch if version < 8 => {
            OffsetFetchRequest::default().with_group_id(GroupId(text("group"))).into()
        }
        ApiKey::OffsetFetch => {
            let group = offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(GroupId(text("group")));
            OffsetFetchRequest::default().with_groups(vec![group]).into()
        }
        ApiKey::OffsetCommit => {
            let topic = offset_commit_request::OffsetCommitRequestTopic::default()
                .with_name(topic_name("orders"))
                .with_topic_id(topic_id)
                .with_partitions(vec![Default::default()]);
            OffsetCommitRequest::default()
                .with_group_id(GroupId(text("group")))
                .with_topics(vec![topic])
                .into()
        }
        // Without a session timeout it is refused at once.
        ApiKey::JoinGroup => JoinGroupRequest::default().with_group_id(GroupId(text("group"))).into(),
        ApiKey::SyncGroup => SyncGroupRequest::default().with_group_id(GroupId(text("group"))).into(),
        ApiKey::Heartbeat => HeartbeatRequest::default().with_group_id(GroupId(text("group"))).into(),
        ApiKey::LeaveGroup => LeaveGroupRequest::default().with_group_id(GroupId(text("group"))).into(),
        ApiKey::DescribeGroups => {
            DescribeGroupsRequest::default().with_groups(vec![GroupId(text("group"))]).into()
        }
        ApiKey::ConsumerGroupHeartbeat => {
            ConsumerGroupHeartbeatRequest::default().with_group_id(GroupId(text("group"))).into()
        }
        ApiKey::ConsumerGroupDescribe => {
            ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text("group"))]).into()
        }
        ApiKey::ListGroups => ListGroupsRequest::default().into(),
        ApiKey::DeleteGroups => {
            DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("group"))]).into()
        }
        ApiKey::OffsetDelete => OffsetDeleteRequest::default().with_group_id(GroupId(text("group"))).into(),
        ApiKey::InitProducerId => InitProducerIdRequest::default().with_transactional_id(None).into(),
        ApiKey::TxnOffsetCommit => {
            let Request::OffsetCommit(plain) = sample(ApiKey::OffsetCommit, version, topic_id)? else {
                return None;
            };
            TxnOffsetCommitRequest { group_id: plain.group_id, topics: plain.topics, ..Default::default() }
                .into()
        }
        ApiKey::WriteTxnMarkers => WriteTxnMarkersRequest { markers: vec![Default::default()] }.into(),
        ApiKey::AddPartitionsToTxn if version < 4 => AddPartitionsToTxnRequest::default().into(),
        ApiKey::AddPartitionsToTxn => {
            AddPartitionsToTxnRequest::default().with_transactions(vec![Default::default()]).into()
        }
        ApiKey::AddOffsetsToTxn => AddOffsetsToTxnRequest::default().into(),
        ApiKey::EndTxn => EndTxnRequest::default().into(),
        ApiKey::DescribeTransactions => {
            DescribeTransactionsRequest::default().with_transactional_ids(vec![text("pay").into()]).into()
        }
        ApiKey::ListTransactions => ListTransactionsRequest::default().into(),
        ApiKey::OffsetForLeaderEpoch => {
            let partition =
                offset_for_leader_epoch_request::OffsetForLeaderPartition::default().with_leader_epoch(0);
            let topic = offset_for_leader_epoch_request::OffsetForLeaderTopic::default()
                .with_topic(topic_name("orders"))
                .with_partitions(vec![partition]);
            OffsetForLeaderEpochRequest::default().with_topics(vec![topic]).into()
        }
        ApiKey::DescribeConfigs => {
            let resource = |kind, name: &str| {
                describe_configs_request::DescribeConfigsResource::default()
                    .with_resource_type(kind)
                    .with_resource_name(text(name))
                    .with_configuration_keys(None)
            };
            let resources = vec![
                resource(2, "orders"),
                resource(4, "1"),
                resource(4, ""),
                resource(2, "nowhere"),
                resource(99, ""),
            ];
            DescribeConfigsRequest::default().with_resources(resources).with_include_synonyms(true).into()
        }
        ApiKey::AlterConfigs => AlterConfigsRequest::default().into(),
        ApiKey::AlterReplicaLogDirs => {
            let topic = alter_replica_log_dirs_request::AlterReplicaLogDirTopic::default()
                .with_name(topic_name("orders"))
                .with_partitions(vec![0, 99]);
            let directory = alter_replica_log_dirs_request::AlterReplicaLogDir::default()
                .with_path(text("nowhere"))
                .with_topics(vec![topic]);
            AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]).into()
        }
        ApiKey::DescribeLogDirs => DescribeLogDirsRequest::default().with_topics(None).into(),
        ApiKey::CreatePartitions => CreatePartitionsRequest::default().with_timeout_ms(1_000).into(),
        ApiKey::IncrementalAlterConfigs => IncrementalAlterConfigsRequest::default().into(),
        ApiKey::DescribeClientQuotas => DescribeClientQuotasRequest::default().into(),
        ApiKey::AlterClientQuotas => AlterClientQuotasRequest::default().into(),
        ApiKey::DescribeAcls => DescribeAclsRequest::default().into(),
        ApiKey::CreateAcls => CreateAclsRequest::default().with_creations(vec![Default::default()]).into(),
        ApiKey::DeleteAcls => DeleteAclsRequest::default().with_filters(vec![Default::default()]).into(),
        ApiKey::SaslHandshake => SaslHandshakeRequest::default().into(),
        ApiKey::SaslAuthenticate => SaslAuthenticateRequest::default().into(),
        ApiKey::AlterUserScramCredentials => AlterUserScramCredentialsRequest::default().into(),
        ApiKey::ImportScramCredentials => ImportScramCredentialsRequest::default().into(),
        ApiKey::ExportScramCredentials => ExportScramCredentialsRequest::default().into(),
        ApiKey::DescribeUserScramCredentials => DescribeUserScramCredentialsRequest::default().into(),
        ApiKey::CreateDelegationToken => CreateDelegationTokenRequest::default().into(),
        ApiKey::RenewDelegationToken => RenewDelegationTokenRequest::default().into(),
        ApiKey::ExpireDelegationToken => ExpireDelegationTokenRequest::default().into(),
        ApiKey::DescribeDelegationToken => DescribeDelegationTokenRequest::default().into(),
        ApiKey::DescribeQuorum => crate::metadata::quorum_request().into(),
        ApiKey::DescribeCluster => DescribeClusterRequest::default().into(),
        ApiKey::DescribeProducers => {
            let topic = describe_producers_request::TopicRequest::default()
                .with_name(topic_name("orders"))
                .with_partition_indexes(vec![0, 99]);
            DescribeProducersRequest::default().with_topics(vec![topic]).into()
        }
        ApiKey::ElectLeaders => ElectLeadersRequest::default().with_topic_partitions(None).into(),
        ApiKey::AlterPartitionReassignments => {
            let partition = alter_partition_reassignments_request::ReassignablePartition::default()
                .with_replicas(Some(vec![BrokerId(1)]));
            let topic = alter_partition_reassignments_request::ReassignableTopic::default()
                .with_name(topic_name("orders"))
                .with_partitions(vec![partition]);
            AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]).into()
        }
        ApiKey::ListPartitionReassignments => {
            ListPartitionReassignmentsRequest::default().with_topics(None).into()
        }
        ApiKey::UpdateFeatures => UpdateFeaturesRequest::default().into(),
        ApiKey::UnregisterBroker => UnregisterBrokerRequest::default().with_broker_id(BrokerId(99)).into(),
        ApiKey::AddRaftVoter => AddRaftVoterRequest::default().with_cluster_id(None).into(),
        ApiKey::RemoveRaftVoter => RemoveRaftVoterRequest::default().with_cluster_id(None).into(),
        ApiKey::TransferQuorumLeader => TransferQuorumLeaderRequest::default().into(),
        ApiKey::BackUpMetadata => BackUpMetadataRequest { timeout_ms: 30_000 }.into(),
        ApiKey::ListConfigResources => ListConfigResourcesRequest::default().into(),
        ApiKey::DescribeTopicPartitions => DescribeTopicPartitionsRequest::default()
            .with_cursor(None)
            .with_response_partition_limit(10)
            .into(),
        ApiKey::ShareFetch => {
            let topics = vec![share_delivery::AskedTopic { topic_id, partitions: vec![Default::default()] }];
            let (group_id, member_id) = (Some(text("workers")), Some(text("member")));
            ShareFetchRequest { group_id, member_id, topics, ..Default::default() }.into()
        }
        ApiKey::ShareAcknowledge => ShareAcknowledgeRequest::default().into(),
        ApiKey::InitializeShareGroupState => {
            InitializeShareGroupStateRequest::of(text("g"), topic_id, Default::default()).into()
        }
        ApiKey::ReadShareGroupState => {
            ReadShareGroupStateRequest::of(text("g"), topic_id, Default::default()).into()
        }
        ApiKey::WriteShareGroupState => {
            WriteShareGroupStateRequest::of(text("g"), topic_id, Default::default()).into()
        }
        ApiKey::DeleteShareGroupState => {
            DeleteShareGroupStateRequest::of(text("g"), topic_id, Default::default()).into()
        }
        ApiKey::ReadShareGroupStateSummary => {
            ReadShareGroupStateSummaryRequest::of(text("g"), topic_id, Default::default()).into()
        }
        ApiKey::ShareGroupHeartbeat => ShareGroupHeartbeatRequest::default().into(),
        ApiKey::ShareGroupDescribe => {
            ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text("g"))]).into()
        }
        ApiKey::DescribeShareGroupOffsets => {
            DescribeShareGroupOffsetsRequest::default().with_groups(vec![Default::default()]).into()
        }
        ApiKey::AlterShareGroupOffsets => AlterShareGroupOffsetsRequest::default().into(),
        ApiKey::DeleteShareGroupOffsets => DeleteShareGroupOffsetsRequest::default().into(),
        ApiKey::CreateMirror => CreateMirrorRequest::default().into(),
        ApiKey::ControlMirror => ControlMirrorRequest::default().into(),
        ApiKey::DescribeMirrorHistory => DescribeMirrorHistoryRequest::default().into(),
        ApiKey::DeleteMirror => DeleteMirrorRequest::default().into(),
        ApiKey::AddTopicsToMirror => AddTopicsToMirrorRequest::default().into(),
        ApiKey::RemoveTopicsFromMirror => RemoveTopicsFromMirrorRequest::default().into(),
        ApiKey::LastMirroredOffsets => LastMirroredOffsetsRequest::default().into(),
        ApiKey::ListMirrors => ListMirrorsRequest::default().into(),
        ApiKey::DescribeMirrors => DescribeMirrorsRequest::default().into(),
        ApiKey::ReadMirrorStates => ReadMirrorStatesRequest::default().into(),
        ApiKey::WriteMirrorStates => WriteMirrorStatesRequest::default().into(),
        ApiKey::ListSourceTopics => ListSourceTopicsRequest::default().into(),
        ApiKey::VerifyMirror => VerifyMirrorRequest::default().into(),
        ApiKey::AlterFence => protocol::mirror::AlterFenceRequest::default().into(),
        ApiKey::DescribeDrain => protocol::mirror::DescribeDrainRequest::default().into(),
        ApiKey::StartMirrorOperation => protocol::mirror::StartMirrorOperationRequest::default().into(),
        ApiKey::DescribeMirrorOperations => {
            protocol::mirror::DescribeMirrorOperationsRequest::default().into()
        }
        ApiKey::CancelMirrorOperation => protocol::mirror::CancelMirrorOperationRequest::default().into(),
        ApiKey::AlterSyncHold => protocol::mirror::AlterSyncHoldRequest::default().into(),
        ApiKey::AlterSiteRole => protocol::mirror::AlterSiteRoleRequest::default().into(),
        ApiKey::ConfirmCopies => protocol::mirror::ConfirmCopiesRequest::default().into(),
        ApiKey::GatherCommits => protocol::mirror::GatherCommitsRequest::default().into(),
        ApiKey::FetchCommits => protocol::mirror::FetchCommitsRequest::default().into(),
        ApiKey::ListOpenTransactions => protocol::mirror::ListOpenTransactionsRequest::default().into(),
        ApiKey::PreviewMirrorOperation => protocol::mirror::PreviewMirrorOperationRequest::default().into(),
        ApiKey::DescribeRestorePoints => protocol::restore::DescribeRestorePointsRequest::default().into(),
        ApiKey::RestoreTopic => protocol::restore::RestoreTopicRequest::default().into(),
        ApiKey::RestoreGroups => protocol::restore::RestoreGroupsRequest::default().into(),
        ApiKey::AdoptOwner => protocol::restore::AdoptOwnerRequest::default().into(),
        ApiKey::AssistRestore => protocol::restore::AssistRestoreRequest::default().into(),
        ApiKey::PlanMirror => PlanMirrorRequest::default().into(),
        ApiKey::DescribeDrill => protocol::mirror::DescribeDrillRequest::default().into(),
        ApiKey::CheckMirrorSource => CheckMirrorSourceRequest::default().into(),
        ApiKey::DescribeBatches => protocol::replica::DescribeBatchesRequest::default().into(),
        _ => return None,
    })
}

async fn topic_id(connection: &mut Connection, name: &str) -> uuid::Uuid {
    let asked = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let request = MetadataRequest::default().with_topics(Some(vec![asked]));
    let response = connection.call_latest(Request::Metadata(request)).await.unwrap();
    let Response::Metadata(response) = response else { panic!("{response:?}") };
    response.topics[0].topic_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_advertised_versions_are_answered() {
    let cluster = Cluster::start().await;
    let mut connection = cluster.connect().await;
    create_topic(&mut connection, "orders", 1).await;
    wait_for_leader(&mut connection, "orders").await;
    let id = topic_id(&mut connection, "orders").await;
    let mut failures = Vec::new();
    for spec in api::served_by_broker() {
        for version in spec.min_version..=spec.max_version {
            let Some(request) = sample(spec.key, version, id) else {
                failures.push(format!("{}: the test asks nothing", spec.name));
                break;
            };
            if let Err(error) = connection.call(request, version).await {
                failures.push(format!("{} {version}: {error}", spec.name));
                connection = cluster.connect().await;
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    cluster.stop().await;
}

/// The decoder's guard takes a high tag at the end of a request for a length that is too long.
#[test]
fn the_tag_of_a_synchronous_copy_passes_the_decoder() {
    let tags = std::collections::BTreeMap::from([(synchronous::READS_REPLICATED_TAG, Default::default())]);
    let fetch = FetchRequest::default().with_unknown_tagged_fields(tags.clone());
    let requests: [Request; 3] = [
        protocol::fetch::ask_for_stream(fetch.clone(), std::time::Duration::from_secs(1)).into(),
        fetch.into(),
        ListOffsetsRequest::default().with_unknown_tagged_fields(tags).into(),
    ];
    for request in requests {
        let (key, version) = (request.key(), request.key().spec().max_version);
        let body = protocol::message::encode_request_body(&request, version).unwrap();
        assert_eq!(protocol::decode_request(key, version, body).unwrap(), request);
    }
}
