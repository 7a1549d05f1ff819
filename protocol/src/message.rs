//! Requests and responses as values, each with the one way to decode and encode it.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::api::{ApiKey, ApiSpec};
use crate::error::{DecodeError, EncodeError};
use crate::frame::{decode_response_header, encode_request_header, encode_response_header};
use crate::guard;
use crate::messages::offsets_by_topic_id as by_id;
use crate::messages::*;
use crate::mirror::*;
use crate::quorum::*;
use crate::replica::{DescribeBatchesRequest, DescribeBatchesResponse};
use crate::restore::*;
use crate::wire::{Field, Reader, Writer};

/// `kafka-protocol`'s.
pub(crate) struct Kafka;
/// Kafka's too, in a version that `kafka-protocol` doesn't know yet and that reads as an older one does.
struct KafkaUpTo<const MAX: i16>;
/// Kafka's too, for the list of all ACLs. That list has no pages, and each of 200,000 ACLs takes up to 15 values.
struct KafkaLong;
/// Ours.
struct Own;

/// A message, and how many bytes follow it.
pub(crate) type Decoded<T> = Result<(T, usize), DecodeError>;

pub(crate) trait Codec<T> {
    fn decode(bytes: Bytes, version: i16, flexible: bool) -> Decoded<T>;
    fn encode(message: &T, out: &mut BytesMut, version: i16, flexible: bool) -> Result<(), EncodeError>;
}

impl<T: Encodable + Decodable> Codec<T> for Kafka {
    fn decode(bytes: Bytes, version: i16, flexible: bool) -> Decoded<T> {
        guard::decode(bytes, version, flexible)
    }

    fn encode(message: &T, out: &mut BytesMut, version: i16, _flexible: bool) -> Result<(), EncodeError> {
        message.encode(out, version).map_err(|error| EncodeError::Invalid(error.to_string()))
    }
}

impl<T: Encodable + Decodable, const MAX: i16> Codec<T> for KafkaUpTo<MAX> {
    fn decode(bytes: Bytes, version: i16, flexible: bool) -> Decoded<T> {
        Kafka::decode(bytes, version.min(MAX), flexible)
    }

    fn encode(message: &T, out: &mut BytesMut, version: i16, flexible: bool) -> Result<(), EncodeError> {
        Kafka::encode(message, out, version.min(MAX), flexible)
    }
}

impl<T: Encodable + Decodable> Codec<T> for KafkaLong {
    fn decode(bytes: Bytes, version: i16, flexible: bool) -> Decoded<T> {
        guard::decode_within(bytes, version, flexible, 3 * guard::MAX_VALUES)
    }

    fn encode(message: &T, out: &mut BytesMut, version: i16, flexible: bool) -> Result<(), EncodeError> {
        Kafka::encode(message, out, version, flexible)
    }
}

impl<T: Field> Codec<T> for Own {
    fn decode(bytes: Bytes, version: i16, flexible: bool) -> Decoded<T> {
        let mut reader = Reader::new(&bytes, version, flexible);
        let message = T::read(&mut reader)?;
        Ok((message, reader.left()))
    }

    fn encode(message: &T, out: &mut BytesMut, version: i16, flexible: bool) -> Result<(), EncodeError> {
        message.write(&mut Writer::new(out, version, flexible))
    }
}

/// A request by its own type, so that a caller gets the response of this request and no other.
pub trait ApiRequest: Into<Request> + Clone {
    /// The error of the conversion is the API of the response that came instead.
    type Response: TryFrom<Response, Error = ApiKey> + Into<Response>;
    const KEY: ApiKey;
}

macro_rules! messages {
    ($($name:ident: $request:ident by $request_codec:ty, $response:ident by $response_codec:ty;)*) => {
        /// A request that we serve or send.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Request {
            $($name($request),)*
        }

        #[derive(Clone, Debug, PartialEq)]
        pub enum Response {
            $($name($response),)*
        }

        impl Request {
            pub fn key(&self) -> ApiKey {
                match self {
                    $(Request::$name(_) => ApiKey::$name,)*
                }
            }

            /// Bytes after the last field are ignored, as Kafka's brokers do: librdkafka 2.12 sends some.
            fn decode(key: ApiKey, version: i16, body: Bytes) -> Result<Request, DecodeError> {
                let flexible = key.is_flexible(version);
                match key {
                    $(ApiKey::$name => {
                        <$request_codec as Codec<$request>>::decode(body, version, flexible)
                            .map(|(request, _)| Request::$name(request))
                    })*
                    _ => Err(DecodeError::UnsupportedVersion { key, version }),
                }
            }

            fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                let flexible = self.key().is_flexible(version);
                match self {
                    $(Request::$name(request) => {
                        <$request_codec as Codec<$request>>::encode(request, out, version, flexible)
                    })*
                }
            }
        }

        impl Response {
            pub fn key(&self) -> ApiKey {
                match self {
                    $(Response::$name(_) => ApiKey::$name,)*
                }
            }

            fn decode(key: ApiKey, version: i16, body: Bytes) -> Result<Response, DecodeError> {
                let flexible = key.is_flexible(version);
                match key {
                    $(ApiKey::$name => {
                        <$response_codec as Codec<$response>>::decode(body, version, flexible)
                            .and_then(whole)
                            .map(Response::$name)
                    })*
                    _ => Err(DecodeError::UnsupportedVersion { key, version }),
                }
            }

            fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                let flexible = self.key().is_flexible(version);
                match self {
                    $(Response::$name(response) => {
                        <$response_codec as Codec<$response>>::encode(response, out, version, flexible)
                    })*
                }
            }
        }

        $(
            impl From<$request> for Request {
                fn from(request: $request) -> Request {
                    Request::$name(request)
                }
            }

            impl From<$response> for Response {
                fn from(response: $response) -> Response {
                    Response::$name(response)
                }
            }

            impl TryFrom<Response> for $response {
                type Error = ApiKey;

                fn try_from(response: Response) -> Result<$response, ApiKey> {
                    match response {
                        Response::$name(response) => Ok(response),
                        other => Err(other.key()),
                    }
                }
            }

            impl ApiRequest for $request {
                type Response = $response;
                const KEY: ApiKey = ApiKey::$name;
            }
        )*

        pub mod empty {
            //! One message of each kind with nothing in it, for tests of all of them.

            use super::*;

            pub fn requests() -> Vec<Request> {
                vec![$(Request::$name($request::default()),)*]
            }

            pub fn responses() -> Vec<Response> {
                vec![$(Response::$name($response::default()),)*]
            }
        }
    };
}

messages! {
    Produce: ProduceRequest by crate::produce::RequestCodec, ProduceResponse by Kafka;
    Fetch: FetchRequest by Kafka, FetchResponse by crate::fetch::ResponseCodec;
    // 11 allows another timestamp (KIP-1023).
    ListOffsets: ListOffsetsRequest by KafkaUpTo<10>, ListOffsetsResponse by KafkaUpTo<10>;
    Metadata: MetadataRequest by Kafka, MetadataResponse by Kafka;
    OffsetCommit: OffsetCommitRequest by by_id::CommitCodec, OffsetCommitResponse by Kafka;
    OffsetFetch: OffsetFetchRequest by by_id::FetchCodec, OffsetFetchResponse by Kafka;
    FindCoordinator: FindCoordinatorRequest by Kafka, FindCoordinatorResponse by Kafka;
    JoinGroup: JoinGroupRequest by Kafka, JoinGroupResponse by Kafka;
    Heartbeat: HeartbeatRequest by Kafka, HeartbeatResponse by Kafka;
    LeaveGroup: LeaveGroupRequest by Kafka, LeaveGroupResponse by Kafka;
    SyncGroup: SyncGroupRequest by Kafka, SyncGroupResponse by Kafka;
    DescribeGroups: DescribeGroupsRequest by Kafka, DescribeGroupsResponse by Kafka;
    ListGroups: ListGroupsRequest by Kafka, ListGroupsResponse by Kafka;
    // The response of 5 is that of 4.
    ApiVersions: ApiVersionsRequest by Own, ApiVersionsResponse by KafkaUpTo<4>;
    // The response of 8 is that of 7.
    CreateTopics: CreateTopicsRequest by Own, CreateTopicsResponse by KafkaUpTo<7>;
    DeleteTopics: DeleteTopicsRequest by Kafka, DeleteTopicsResponse by Kafka;
    DeleteRecords: DeleteRecordsRequest by Kafka, DeleteRecordsResponse by Kafka;
    InitProducerId: InitProducerIdRequest by Kafka, InitProducerIdResponse by Kafka;
    OffsetForLeaderEpoch: OffsetForLeaderEpochRequest by Kafka, OffsetForLeaderEpochResponse by Kafka;
    AddPartitionsToTxn: AddPartitionsToTxnRequest by Kafka, AddPartitionsToTxnResponse by Kafka;
    AddOffsetsToTxn: AddOffsetsToTxnRequest by Kafka, AddOffsetsToTxnResponse by Kafka;
    EndTxn: EndTxnRequest by Kafka, EndTxnResponse by Kafka;
    // The response of 2 is that of 1.
    WriteTxnMarkers: WriteTxnMarkersRequest by Own, WriteTxnMarkersResponse by KafkaUpTo<1>;
    TxnOffsetCommit: TxnOffsetCommitRequest by Own, TxnOffsetCommitResponse by Own;
    // The request of 3 is that of 2.
    DeleteGroups: DeleteGroupsRequest by KafkaUpTo<2>, DeleteGroupsResponse by Own;
    OffsetDelete: OffsetDeleteRequest by Kafka, OffsetDeleteResponse by Kafka;
    DescribeAcls: DescribeAclsRequest by Kafka, DescribeAclsResponse by KafkaLong;
    CreateAcls: CreateAclsRequest by Kafka, CreateAclsResponse by Kafka;
    DeleteAcls: DeleteAclsRequest by Kafka, DeleteAclsResponse by Kafka;
    DescribeConfigs: DescribeConfigsRequest by Kafka, DescribeConfigsResponse by Kafka;
    AlterConfigs: AlterConfigsRequest by Kafka, AlterConfigsResponse by Kafka;
    AlterReplicaLogDirs: AlterReplicaLogDirsRequest by Kafka, AlterReplicaLogDirsResponse by Kafka;
    // The request of 5 is that of 4.
    DescribeLogDirs: DescribeLogDirsRequest by KafkaUpTo<4>, DescribeLogDirsResponse by Own;
    CreatePartitions: CreatePartitionsRequest by Kafka, CreatePartitionsResponse by Kafka;
    ElectLeaders: ElectLeadersRequest by Kafka, ElectLeadersResponse by Kafka;
    IncrementalAlterConfigs: IncrementalAlterConfigsRequest by Kafka, IncrementalAlterConfigsResponse by Kafka;
    AlterPartitionReassignments:
        AlterPartitionReassignmentsRequest by Kafka, AlterPartitionReassignmentsResponse by Kafka;
    ListPartitionReassignments:
        ListPartitionReassignmentsRequest by Kafka, ListPartitionReassignmentsResponse by Kafka;
    DescribeClientQuotas: DescribeClientQuotasRequest by Kafka, DescribeClientQuotasResponse by Kafka;
    AlterClientQuotas: AlterClientQuotasRequest by Kafka, AlterClientQuotasResponse by Kafka;
    SaslHandshake: SaslHandshakeRequest by Kafka, SaslHandshakeResponse by Kafka;
    SaslAuthenticate: SaslAuthenticateRequest by Kafka, SaslAuthenticateResponse by Kafka;
    CreateDelegationToken: CreateDelegationTokenRequest by Kafka, CreateDelegationTokenResponse by Kafka;
    RenewDelegationToken: RenewDelegationTokenRequest by Kafka, RenewDelegationTokenResponse by Kafka;
    ExpireDelegationToken: ExpireDelegationTokenRequest by Kafka, ExpireDelegationTokenResponse by Kafka;
    DescribeDelegationToken: DescribeDelegationTokenRequest by Kafka, DescribeDelegationTokenResponse by Kafka;
    DescribeUserScramCredentials:
        DescribeUserScramCredentialsRequest by Kafka, DescribeUserScramCredentialsResponse by Kafka;
    AlterUserScramCredentials:
        AlterUserScramCredentialsRequest by Kafka, AlterUserScramCredentialsResponse by Kafka;
    DescribeQuorum: DescribeQuorumRequest by Kafka, DescribeQuorumResponse by Kafka;
    DescribeCluster: DescribeClusterRequest by Kafka, DescribeClusterResponse by Kafka;
    DescribeProducers: DescribeProducersRequest by Kafka, DescribeProducersResponse by Kafka;
    DescribeTransactions: DescribeTransactionsRequest by Kafka, DescribeTransactionsResponse by Kafka;
    ListTransactions: ListTransactionsRequest by Kafka, ListTransactionsResponse by Kafka;
    ConsumerGroupHeartbeat: ConsumerGroupHeartbeatRequest by Kafka, ConsumerGroupHeartbeatResponse by Kafka;
    ConsumerGroupDescribe: ConsumerGroupDescribeRequest by Kafka, ConsumerGroupDescribeResponse by Kafka;
    ListConfigResources: ListConfigResourcesRequest by Kafka, ListConfigResourcesResponse by Kafka;
    DescribeTopicPartitions: DescribeTopicPartitionsRequest by Kafka, DescribeTopicPartitionsResponse by Kafka;
    ShareGroupHeartbeat: ShareGroupHeartbeatRequest by Kafka, ShareGroupHeartbeatResponse by Kafka;
    ShareGroupDescribe: ShareGroupDescribeRequest by Kafka, ShareGroupDescribeResponse by Kafka;
    AlterShareGroupOffsets: AlterShareGroupOffsetsRequest by Kafka, AlterShareGroupOffsetsResponse by Kafka;
    DeleteShareGroupOffsets: DeleteShareGroupOffsetsRequest by Kafka, DeleteShareGroupOffsetsResponse by Kafka;
    // The request of 1 is that of 0.
    DescribeShareGroupOffsets:
        DescribeShareGroupOffsetsRequest by KafkaUpTo<0>, DescribeShareGroupOffsetsResponse by Own;
    InitializeShareGroupState: InitializeShareGroupStateRequest by Own, InitializeShareGroupStateResponse by Own;
    ReadShareGroupState: ReadShareGroupStateRequest by Own, ReadShareGroupStateResponse by Own;
    WriteShareGroupState: WriteShareGroupStateRequest by Own, WriteShareGroupStateResponse by Own;
    DeleteShareGroupState: DeleteShareGroupStateRequest by Own, DeleteShareGroupStateResponse by Own;
    ReadShareGroupStateSummary: ReadShareGroupStateSummaryRequest by Own, ReadShareGroupStateSummaryResponse by Own;
    ShareFetch: ShareFetchRequest by Own, ShareFetchResponse by Own;
    ShareAcknowledge: ShareAcknowledgeRequest by Own, ShareAcknowledgeResponse by Own;
    CreateMirror: CreateMirrorRequest by Own, CreateMirrorResponse by Own;
    DeleteMirror: DeleteMirrorRequest by Own, DeleteMirrorResponse by Own;
    CheckMirrorSource: CheckMirrorSourceRequest by Own, CheckMirrorSourceResponse by Own;
    ControlMirror: ControlMirrorRequest by Own, ControlMirrorResponse by Own;
    DescribeMirrorHistory: DescribeMirrorHistoryRequest by Own, DescribeMirrorHistoryResponse by Own;
    AddTopicsToMirror: AddTopicsToMirrorRequest by Own, AddTopicsToMirrorResponse by Own;
    RemoveTopicsFromMirror: RemoveTopicsFromMirrorRequest by Own, RemoveTopicsFromMirrorResponse by Own;
    LastMirroredOffsets: LastMirroredOffsetsRequest by Own, LastMirroredOffsetsResponse by Own;
    ListMirrors: ListMirrorsRequest by Own, ListMirrorsResponse by Own;
    DescribeMirrors: DescribeMirrorsRequest by Own, DescribeMirrorsResponse by Own;
    ReadMirrorStates: ReadMirrorStatesRequest by Own, ReadMirrorStatesResponse by Own;
    WriteMirrorStates: WriteMirrorStatesRequest by Own, WriteMirrorStatesResponse by Own;
    ListSourceTopics: ListSourceTopicsRequest by Own, ListSourceTopicsResponse by Own;
    VerifyMirror: VerifyMirrorRequest by Own, VerifyMirrorResponse by Own;
    AlterFence: AlterFenceRequest by Own, AlterFenceResponse by Own;
    StartMirrorOperation: StartMirrorOperationRequest by Own, StartMirrorOperationResponse by Own;
    DescribeMirrorOperations: DescribeMirrorOperationsRequest by Own, DescribeMirrorOperationsResponse by Own;
    CancelMirrorOperation: CancelMirrorOperationRequest by Own, CancelMirrorOperationResponse by Own;
    AlterSiteRole: AlterSiteRoleRequest by Own, AlterSiteRoleResponse by Own;
    AlterSyncHold: AlterSyncHoldRequest by Own, AlterSyncHoldResponse by Own;
    ConfirmCopies: ConfirmCopiesRequest by Own, ConfirmCopiesResponse by Own;
    GatherCommits: GatherCommitsRequest by Own, GatherCommitsResponse by Own;
    FetchCommits: FetchCommitsRequest by Own, FetchCommitsResponse by Own;
    ListOpenTransactions: ListOpenTransactionsRequest by Own, ListOpenTransactionsResponse by Own;
    DescribeDrill: DescribeDrillRequest by Own, DescribeDrillResponse by Own;
    DescribeDrain: DescribeDrainRequest by Own, DescribeDrainResponse by Own;
    PreviewMirrorOperation: PreviewMirrorOperationRequest by Own, PreviewMirrorOperationResponse by Own;
    ImportScramCredentials: ImportScramCredentialsRequest by Own, ImportScramCredentialsResponse by Own;
    ExportScramCredentials: ExportScramCredentialsRequest by Own, ExportScramCredentialsResponse by Own;
    PlanMirror: PlanMirrorRequest by Own, PlanMirrorResponse by Own;
    DescribeBatches: DescribeBatchesRequest by Own, DescribeBatchesResponse by Own;
    UpdateFeatures: UpdateFeaturesRequest by Kafka, UpdateFeaturesResponse by Kafka;
    UnregisterBroker: UnregisterBrokerRequest by Kafka, UnregisterBrokerResponse by Kafka;
    // The response of 1 is that of 0.
    AddRaftVoter: AddRaftVoterRequest by Own, AddRaftVoterResponse by KafkaUpTo<0>;
    RemoveRaftVoter: RemoveRaftVoterRequest by Kafka, RemoveRaftVoterResponse by Kafka;
    UpdateRaftVoter: UpdateRaftVoterRequest by Kafka, UpdateRaftVoterResponse by Kafka;
    TransferQuorumLeader: TransferQuorumLeaderRequest by Own, TransferQuorumLeaderResponse by Own;
    BackUpMetadata: BackUpMetadataRequest by Own, BackUpMetadataResponse by Own;
    DescribeRestorePoints: DescribeRestorePointsRequest by Own, DescribeRestorePointsResponse by Own;
    RestoreTopic: RestoreTopicRequest by Own, RestoreTopicResponse by Own;
    RestoreGroups: RestoreGroupsRequest by Own, RestoreGroupsResponse by Own;
    AdoptOwner: AdoptOwnerRequest by Own, AdoptOwnerResponse by Own;
    AssistRestore: AssistRestoreRequest by Own, AssistRestoreResponse by Own;
}

fn whole<T>((message, left): (T, usize)) -> Result<T, DecodeError> {
    if left == 0 { Ok(message) } else { Err(DecodeError::TrailingBytes(left)) }
}

fn decodable(key: ApiKey, version: i16) -> Result<&'static ApiSpec, DecodeError> {
    let spec = key.spec();
    if spec.supports(version) { Ok(spec) } else { Err(DecodeError::UnsupportedVersion { key, version }) }
}

fn encodable(key: ApiKey, version: i16) -> Result<&'static ApiSpec, EncodeError> {
    let spec = key.spec();
    if spec.supports(version) { Ok(spec) } else { Err(EncodeError::UnsupportedVersion { key, version }) }
}

/// The body of a request. For Produce see `produce::decode`, which leaves the batches where
/// they are.
pub fn decode_request(key: ApiKey, version: i16, body: Bytes) -> Result<Request, DecodeError> {
    decodable(key, version)?;
    Request::decode(key, version, body)
}

/// The body of a request, without header: for requests that travel inside another one.
pub fn encode_request_body(request: &Request, version: i16) -> Result<Bytes, EncodeError> {
    encodable(request.key(), version)?;
    let mut out = BytesMut::new();
    request.encode(&mut out, version)?;
    Ok(out.freeze())
}

/// A whole request: 4-byte length, header, body.
pub fn encode_request(
    request: &Request,
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
) -> Result<BytesMut, EncodeError> {
    let spec = encodable(request.key(), version)?;
    let mut out = BytesMut::with_capacity(128);
    out.put_i32(0);
    encode_request_header(&mut out, spec, version, correlation_id, client_id)?;
    request.encode(&mut out, version)?;
    let length = out.len() - 4;
    let length = i32::try_from(length).map_err(|_| EncodeError::TooLong(length))?;
    out[..4].copy_from_slice(&length.to_be_bytes());
    Ok(out)
}

/// The body of a response, without header.
pub fn encode_response(response: &Response, key: ApiKey, version: i16) -> Result<Bytes, EncodeError> {
    encodable(key, version)?;
    if response.key() != key {
        return Err(EncodeError::WrongMessage { wanted: key, found: response.key() });
    }
    let mut out = BytesMut::new();
    response.encode(&mut out, version)?;
    Ok(out.freeze())
}

/// A whole response but for the length in front: header and body.
pub fn encode_response_frame(
    response: &Response,
    version: i16,
    correlation_id: i32,
) -> Result<Bytes, EncodeError> {
    let spec = encodable(response.key(), version)?;
    let mut out = BytesMut::with_capacity(128);
    encode_response_header(&mut out, spec, version, correlation_id);
    response.encode(&mut out, version)?;
    Ok(out.freeze())
}

/// The body of a response, without header.
pub fn decode_response_body(key: ApiKey, version: i16, body: Bytes) -> Result<Response, DecodeError> {
    decodable(key, version)?;
    Response::decode(key, version, body)
}

/// A whole response, after its length.
pub fn decode_response(key: ApiKey, version: i16, mut frame: Bytes) -> Result<(i32, Response), DecodeError> {
    let spec = decodable(key, version)?;
    let correlation_id = decode_response_header(&mut frame, spec, version)?;
    Ok((correlation_id, Response::decode(key, version, frame)?))
}

#[cfg(test)]
mod tests;
