//! The rows for topics, configs, the cluster and mirrors.

use common::security::acl::Operation::*;
use common::security::acl::Resource::{self, Cluster, Group, Mirror, Topic};
use common::security::acl::{Acl, Filter};
use protocol::messages::*;
use protocol::mirror::*;
use protocol::quorum::{BackUpMetadataRequest, TransferQuorumLeaderRequest};
use protocol::replica::DescribeBatchesRequest;
use protocol::restore;

use super::Outcome::{Error, Hides};
use super::requests::{Form, create_acls, delete_acl, name, set_config};
use super::stage::{AWAITED, BACKUP, DOOMED, ORDERS};
use super::{Right, Row, SPARE, row};
use crate::message;

const SEE: &[Right] = &[(Describe, Cluster)];
const CHANGE: &[Right] = &[(Alter, Cluster)];
const AS_BROKER: &[Right] = &[(ClusterAction, Cluster)];
const COMMITS: Resource<'static> = Topic("__mirror_commits-spare");
const NO_NODE: i32 = 77;

pub(super) fn rows() -> Vec<Row> {
    let resources = [(2, Topic(ORDERS)), (32, Group(SPARE)), (4, Cluster), (64, Mirror(BACKUP))];
    let configs = resources.map(|(resource_type, resource)| configs(resource_type, resource));
    [topics(), cluster(), security(), mirrors()].into_iter().chain(configs).flatten().collect()
}

fn creation(topic: &str) -> CreateTopicsRequest {
    message!(CreateTopicsRequest {
        validate_only: true, timeout_ms: 30_000, topics: [name: name(topic), num_partitions: 1, replication_factor: 1]
    })
}

fn topics() -> Vec<Row> {
    let delete = |form: Form<'_>, topic: &str| match form.version {
        6.. => message!(DeleteTopicsRequest { timeout_ms: 30_000, topics: [name: Some(name(topic))] }),
        _ => message!(DeleteTopicsRequest { timeout_ms: 30_000, topic_names: vec![name(topic)] }),
    };
    let with_id = |topic: &'static str, right: Right| {
        let rights = [(Create, Topic(topic)), right, (DescribeConfigs, Topic(topic))];
        row(&rights, move |_| {
            let mut request = creation(topic);
            request.topics[0].mirror_info.get_or_insert_default().topic_id =
                uuid::Uuid::from_u128(u128::MAX / 3);
            request
        })
    };
    let dead_letters = |_: Form<'_>| set_config(32, SPARE, "errors.deadletterqueue.topic.name", "dlq.spare");
    vec![
        row(&[(Create, Topic(SPARE))], |_| creation(SPARE)).until(4),
        row(&[(Create, Cluster)], |_| creation(SPARE)).until(4).or_else(Error(29)),
        row(&[(Create, Topic(SPARE)), (DescribeConfigs, Topic(SPARE))], |_| creation(SPARE)).since(5),
        with_id(SPARE, (Alter, Cluster)).since(8).ours(),
        with_id(AWAITED, (Alter, Mirror(BACKUP))).since(8).ours(),
        row(&[(Delete, Topic(DOOMED))], move |form| delete(form, DOOMED)),
        row(&[(Delete, Cluster)], move |form| delete(form, SPARE)).or_else(Error(29)),
        row(
            &[(Alter, Topic(ORDERS))],
            |_| message!(CreatePartitionsRequest { timeout_ms: 30_000, topics: [name: name(ORDERS), count: 1] }),
        ),
        row(&[(AlterConfigs, Group(SPARE)), (Write, Topic("dlq.spare"))], dead_letters).ours(),
    ]
}

fn configs(resource_type: i8, resource: Resource<'static>) -> Vec<Row> {
    let named = if resource == Cluster { "" } else { resource.parts().1 };
    let rows = [
        row(&[(DescribeConfigs, resource)], move |_| {
            message!(DescribeConfigsRequest {
                resources: [resource_type: resource_type, resource_name: name(named)]
            })
        }),
        row(&[(AlterConfigs, resource)], move |_| {
            message!(AlterConfigsRequest {
                validate_only: true, resources: [resource_type: resource_type, resource_name: name(named)]
            })
        }),
        row(&[(AlterConfigs, resource)], move |_| {
            set_config(resource_type, named, "a", "b").with_validate_only(true)
        }),
    ];
    rows.into_iter().map(|row| Row { is_ours: matches!(resource, Mirror(_)), ..row }).collect()
}

fn cluster() -> Vec<Row> {
    vec![
        Row { at_controller: false, ..row(&[], |_| DescribeClusterRequest::default()) },
        Row { at_broker: false, ..row(CHANGE, |_| DescribeClusterRequest::default()) },
        row(&[(DescribeConfigs, Cluster)], |_| ListConfigResourcesRequest::default()),
        row(&[(DescribeConfigs, Cluster)], |_| DescribeClientQuotasRequest::default()),
        row(
            &[(AlterConfigs, Cluster)],
            |_| message!(AlterClientQuotasRequest { entries: [entity: [entity_type: name("user")]] }),
        ),
        row(SEE, |_| DescribeLogDirsRequest::default().with_topics(None)).since(3),
        // These versions have no field for the error.
        row(SEE, |_| DescribeLogDirsRequest::default().with_topics(None)).until(2).or_else(Hides(ORDERS)),
        row(SEE, |_| ListPartitionReassignmentsRequest::default()),
        row(
            SEE,
            |_| message!(DescribeQuorumRequest { topics: [topic_name: name("__cluster_metadata"), partitions: []] }),
        ),
        row(
            CHANGE,
            |_| message!(AlterReplicaLogDirsRequest { dirs: [topics: [name: name(SPARE), partitions: vec![0]]] }),
        ),
        row(
            CHANGE,
            |_| message!(ElectLeadersRequest { topic_partitions: Some[topic: name(ORDERS), partitions: vec![0]] }),
        ),
        row(
            CHANGE,
            |_| message!(AlterPartitionReassignmentsRequest { topics: [name: name(SPARE), partitions: []] }),
        ),
        row(CHANGE, |_| message!(UpdateFeaturesRequest { feature_updates: [feature: name(SPARE)] })),
        row(CHANGE, |_| UnregisterBrokerRequest::default().with_broker_id(NO_NODE.into())),
        row(CHANGE, |_| AddRaftVoterRequest::default().with_voter_id(NO_NODE)),
        row(CHANGE, |_| RemoveRaftVoterRequest::default().with_voter_id(NO_NODE)),
        row(CHANGE, |_| TransferQuorumLeaderRequest { node_id: NO_NODE, timeout_ms: 1 }),
        row(AS_BROKER, |_| BackUpMetadataRequest { timeout_ms: 30_000 }),
        row(AS_BROKER, |_| UpdateRaftVoterRequest::default().with_voter_id(NO_NODE)),
        row(AS_BROKER, |_| DescribeBatchesRequest::default()),
        row(SEE, |_| restore::DescribeRestorePointsRequest::default()),
        row(&[(Describe, Cluster), (Describe, Topic(ORDERS))], |_| restore::DescribeRestorePointsRequest {
            topic: Some(ORDERS.into()),
            ..Default::default()
        }),
        row(CHANGE, |_| restore::RestoreTopicRequest::default()),
        row(CHANGE, |_| restore::RestoreGroupsRequest::default()),
        row(CHANGE, |_| restore::AdoptOwnerRequest::default()),
        row(AS_BROKER, |_| restore::AssistRestoreRequest::default()),
    ]
}

fn security() -> Vec<Row> {
    let acl = || Acl::allow("User:nobody", Read, Topic(SPARE));
    vec![
        row(SEE, move |_| Filter::exactly(&acl()).listing()),
        row(CHANGE, move |_| create_acls(&[acl()])),
        row(CHANGE, move |_| delete_acl(&acl())),
        row(SEE, |_| DescribeUserScramCredentialsRequest::default()),
        row(SEE, |_| ExportScramCredentialsRequest::default()),
        row(CHANGE, |_| ImportScramCredentialsRequest::default()),
        row(
            CHANGE,
            |_| message!(AlterUserScramCredentialsRequest { deletions: [name: name(SPARE), mechanism: 1] }),
        ),
        row(&[], |_| CreateDelegationTokenRequest::default()).ours(),
        row(&[], |_| RenewDelegationTokenRequest::default()).ours(),
        row(&[], |_| ExpireDelegationTokenRequest::default()).ours(),
        row(&[], |_| DescribeDelegationTokenRequest::default()).ours(),
    ]
}

fn start(kind: operations::Kind) -> StartMirrorOperationRequest {
    let topics = Some(vec![operations::OperationTopic { name: name(ORDERS), ..Default::default() }]);
    StartMirrorOperationRequest { mirror_name: name(SPARE), kind, topics, ..Default::default() }
}

fn mirrors() -> Vec<Row> {
    let (mirror, topic) = (Mirror(SPARE), Topic(ORDERS));
    let (change, deleting) =
        ([(Alter, mirror), (AlterConfigs, topic)], [(Alter, mirror), (AlterConfigs, topic), (Delete, topic)]);
    let add = || message!(AddTopicsToMirrorRequest { topics: [topic_name: name(ORDERS), mirror_name: name(SPARE)] });
    let create = |_: Form<'_>| message!(CreateMirrorRequest { mirror_name: name(SPARE) });
    vec![
        row(&[(Create, mirror)], create),
        row(&[(Create, Cluster)], create).or_else(Error(12794)),
        row(&[(Delete, mirror)], |_| DeleteMirrorRequest { mirror_name: name(SPARE), ..Default::default() }),
        row(&[(Alter, mirror)], |_| message!(ControlMirrorRequest { mirror_name: name(SPARE) })),
        row(&[(Delete, mirror)], |_| ControlMirrorRequest {
            mirror_name: name(SPARE),
            action: mirror_commands::action::CHECK_DELETE,
            ..Default::default()
        }),
        row(&[(Describe, mirror)], |_| DescribeMirrorHistoryRequest {
            mirror_name: name(SPARE),
            ..Default::default()
        }),
        row(&[(Describe, Mirror(BACKUP)), (Describe, Topic(AWAITED))], |_| DescribeMirrorHistoryRequest {
            mirror_name: name(BACKUP),
            ..Default::default()
        })
        .or_else(Hides(AWAITED)),
        row(&[(Describe, Mirror(BACKUP))], |_| DescribeMirrorHistoryRequest::default())
            .or_else(Hides(BACKUP)),
        row(&change, move |_| add()),
        row(&[(Alter, mirror)], |_| AddTopicsToMirrorRequest {
            command: CommandNote { id: uuid::Uuid::from_u128(1), ..Default::default() },
            prepares_for: name(SPARE),
            ..Default::default()
        }),
        row(&deleting, move |_| AddTopicsToMirrorRequest { recopy: true, ..add() }),
        row(&deleting, move |_| AddTopicsToMirrorRequest { delete_local_records: true, ..add() }),
        row(&deleting, move |_| AddTopicsToMirrorRequest { undo: true, ..add() }),
        row(&deleting, move |_| AddTopicsToMirrorRequest { no_salvage: true, ..add() }),
        row(&[change[0], change[1], (Create, mirror)], |_| {
            message!(PreviewMirrorOperationRequest {
                mirror_name: name(SPARE), topics: [name: name(ORDERS)], new_mirror: [name: name("bootstrap.servers")]
            })
        }),
        row(
            &change,
            |_| message!(PreviewMirrorOperationRequest { mirror_name: name(SPARE), topics: [name: name(ORDERS)] }),
        ),
        row(&[change[0], change[1], (Create, mirror)], |_| {
            message!(PlanMirrorRequest {
                mirror_name: name(SPARE), topics: [name: name(ORDERS)], config: [name: name("bootstrap.servers")]
            })
        }),
        row(&change, |_| {
            message!(RemoveTopicsFromMirrorRequest {
                mirror_name: name(SPARE), topics: [topic_name: name(ORDERS)]
            })
        }),
        row(
            &change,
            |_| message!(PlanMirrorRequest { mirror_name: name(SPARE), topics: [name: name(ORDERS)] }),
        ),
        row(
            &change,
            |_| message!(AlterFenceRequest { mirror_name: name(SPARE), topics: [name: name(ORDERS)] }),
        ),
        row(&change, |_| start(operations::Kind::Failover)),
        row(&deleting, |_| start(operations::Kind::Undo)),
        row(&[(Describe, mirror)], |_| {
            message!(DescribeMirrorOperationsRequest { mirror_name: name(SPARE) })
        }),
        row(&[(Alter, mirror)], |_| message!(CancelMirrorOperationRequest { mirror_name: name(SPARE) })),
        row(&[(Read, topic), (Alter, topic), (Read, COMMITS), (Alter, COMMITS)], |form| {
            AlterSyncHoldRequest {
                action: synchronous::HoldAction::Request,
                copy_cluster_id: name(SPARE),
                mirror_name: name(SPARE),
                hold: Some(synchronous::WantedHold {
                    id: 1,
                    mode: synchronous::SyncMode::Strict,
                    timeout_ms: 1000,
                    topics: vec![form.topic_id],
                    ..Default::default()
                }),
                validate_only: true,
                ..Default::default()
            }
        }),
        row(&[(Alter, mirror)], |_| AlterSiteRoleRequest {
            action: roles::RoleAction::Overrule,
            mirror_name: name(SPARE),
            ..Default::default()
        }),
        row(&[(Alter, mirror)], |_| AlterSyncHoldRequest {
            action: synchronous::HoldAction::Lift,
            mirror_name: name(SPARE),
            ..Default::default()
        }),
        row(
            &[(Read, topic), (Alter, topic)],
            |form| message!(ConfirmCopiesRequest { mirror_name: name(SPARE), partitions: [topic_id: form.topic_id] }),
        ),
        row(&[(Read, COMMITS), (Alter, COMMITS)], |_| ConfirmCopiesRequest {
            copy_cluster_id: name(SPARE),
            question: Some(Default::default()),
            ..Default::default()
        }),
        row(&[(Read, COMMITS), (Alter, COMMITS)], |_| commits::FetchCommitsRequest {
            copy_cluster_id: name(SPARE),
            mirror_name: name(SPARE),
            ..Default::default()
        }),
        row(AS_BROKER, |_| commits::GatherCommitsRequest::default()),
        row(AS_BROKER, |_| commits::ListOpenTransactionsRequest::default()),
        row(&[(Read, topic)], |_| DescribeDrainRequest {
            topics: vec![name(ORDERS)],
            switchover: Some(Default::default()),
            ..Default::default()
        }),
        row(&change, |_| DescribeDrainRequest {
            mirror_name: name(SPARE),
            topics: vec![name(ORDERS)],
            ..Default::default()
        }),
        row(&[(Alter, mirror)], |_| protocol::mirror::DescribeDrillRequest {
            mirror_name: name(SPARE),
            ..Default::default()
        }),
        row(&[(Alter, mirror)], |_| message!(ListSourceTopicsRequest { mirror_name: name(SPARE) })),
        row(&[(Alter, mirror)], |_| message!(CheckMirrorSourceRequest { mirror_name: name(SPARE) })),
        row(&[(Create, mirror)], |_| CheckMirrorSourceRequest {
            mirror_name: name(SPARE),
            config: Some(Vec::new()),
            ..Default::default()
        }),
        row(
            &[(Describe, mirror), (Read, topic)],
            |_| message!(VerifyMirrorRequest { mirror_name: name(SPARE), topics: [name: name(ORDERS)] }),
        ),
        row(
            &[(Read, topic)],
            |_| message!(LastMirroredOffsetsRequest { topics: [name: name(ORDERS), partitions: []] }),
        ),
        row(&[(Describe, Mirror(BACKUP))], |_| ListMirrorsRequest::default()).or_else(Hides(BACKUP)),
        row(&[(Describe, Mirror(BACKUP))], |_| DescribeMirrorsRequest::default()).or_else(Hides(BACKUP)),
        row(&[(Describe, Mirror(BACKUP)), (Describe, Topic(AWAITED))], |_| {
            message!(DescribeMirrorsRequest { mirror_names: Some(vec![name(BACKUP)]) })
        })
        .or_else(Hides(AWAITED)),
        row(AS_BROKER, |_| ReadMirrorStatesRequest::default()),
        row(AS_BROKER, |_| WriteMirrorStatesRequest::default()),
    ]
}
