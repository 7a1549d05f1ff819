//! The throttle time in any response: for how long a quota has muted the client's connection.

use crate::message::Response;

macro_rules! with_throttle_time {
    ($($name:ident)*) => {
        impl Response {
            /// 0 if this kind of response has no such field.
            pub fn throttle_time_ms(&self) -> i32 {
                match self {
                    $(Response::$name(response) => response.throttle_time_ms,)*
                    _ => 0,
                }
            }

            /// A version without the field leaves the time out.
            pub fn set_throttle_time(&mut self, ms: i32) {
                match self {
                    $(Response::$name(response) => response.throttle_time_ms = ms,)*
                    _ => {}
                }
            }
        }
    };
}

with_throttle_time! {
    AlterUserScramCredentials DescribeUserScramCredentials ImportScramCredentials ExportScramCredentials
    CreateDelegationToken DescribeDelegationToken ExpireDelegationToken RenewDelegationToken
    CreateAcls DeleteAcls DescribeAcls
    AddOffsetsToTxn AddPartitionsToTxn AddRaftVoter AddTopicsToMirror AlterClientQuotas AlterConfigs
    AlterPartitionReassignments AlterReplicaLogDirs AlterShareGroupOffsets ApiVersions ConsumerGroupDescribe
    AlterFence DescribeDrain StartMirrorOperation DescribeMirrorOperations CancelMirrorOperation
    AlterSyncHold ConfirmCopies GatherCommits FetchCommits ListOpenTransactions PreviewMirrorOperation
    ConsumerGroupHeartbeat CreateMirror CreatePartitions CreateTopics DeleteGroups DeleteMirror DeleteRecords
    DeleteShareGroupOffsets DeleteTopics DescribeBatches DescribeClientQuotas DescribeCluster DescribeConfigs
    AlterSiteRole DescribeRestorePoints RestoreTopic RestoreGroups AdoptOwner AssistRestore
    ControlMirror DescribeMirrorHistory
    DescribeGroups DescribeLogDirs DescribeMirrors DescribeProducers DescribeShareGroupOffsets
    DescribeTopicPartitions DescribeTransactions ElectLeaders EndTxn Fetch FindCoordinator Heartbeat
    IncrementalAlterConfigs InitProducerId JoinGroup LastMirroredOffsets LeaveGroup ListConfigResources ListGroups
    ListMirrors ListOffsets ListPartitionReassignments ListSourceTopics ListTransactions Metadata OffsetCommit
    CheckMirrorSource DescribeDrill
    OffsetDelete OffsetFetch OffsetForLeaderEpoch PlanMirror Produce ReadMirrorStates RemoveRaftVoter
    RemoveTopicsFromMirror ShareAcknowledge ShareFetch ShareGroupDescribe ShareGroupHeartbeat SyncGroup
    TransferQuorumLeader TxnOffsetCommit UnregisterBroker UpdateFeatures UpdateRaftVoter VerifyMirror
    WriteMirrorStates BackUpMetadata
}

#[cfg(test)]
mod tests {
    use crate::message::{empty, encode_response};

    #[test]
    fn every_response_with_the_field_tells_the_time_and_can_still_be_written() {
        for plain in empty::responses() {
            let (mut throttled, spec) = (plain.clone(), plain.key().spec());
            throttled.set_throttle_time(7);
            let has_field = format!("{plain:?}").contains("throttle_time_ms");
            assert_eq!(throttled.throttle_time_ms() == 7, has_field, "{}", spec.name);
            for version in spec.min_version..=spec.max_version {
                let written = |response| encode_response(response, spec.key, version).is_ok();
                assert_eq!(written(&throttled), written(&plain), "{} {version}", spec.name);
            }
        }
    }
}
