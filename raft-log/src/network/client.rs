//! Calls to other voters.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use common::process::fault;
use futures::stream::{self, Stream, StreamExt as _};
use openraft::OptionalSend;
use openraft::alias;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::BasicNode;
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use protocol::proto::raft as wire;
use protocol::proto::raft::raft_client::RaftClient;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::transport::Channel;

use crate::config::VoterId;
use crate::files::Contents;
use crate::identity::Incarnation;
use crate::network::admission::Process;
use crate::network::messages::{VoteCall, decode_append_answer};
use crate::network::peers::{Peers, Use};
use crate::network::{SNAPSHOT_CHUNK_BYTES, check_entries, decode, encode, to_wire};
use crate::snapshot::SnapshotFile;
use crate::type_config::{TypeConfig, Vote};

/// To open the stream of appends: it may have to connect first.
const STREAM_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct PeerFactory(pub Arc<Peers>);

impl RaftNetworkFactory<TypeConfig> for PeerFactory {
    type Network = Peer;

    async fn new_client(&mut self, target: VoterId, node: &BasicNode) -> Peer {
        self.peer(target, node, Use::Messages)
    }

    async fn new_snapshot_client(&mut self, target: VoterId, node: &BasicNode) -> Peer {
        self.peer(target, node, Use::Snapshots)
    }
}

impl PeerFactory {
    pub fn peer(&self, target: VoterId, node: &BasicNode, purpose: Use) -> Peer {
        let (peers, first_address) = (self.0.clone(), node.addr.clone());
        Peer { peers, first_address, purpose, target, called: Mutex::default() }
    }
}

/// One voter as the target of calls.
pub(crate) struct Peer {
    peers: Arc<Peers>,
    /// Until the membership is known.
    first_address: String,
    purpose: Use,
    target: VoterId,
    /// The address of the last call.
    called: Mutex<String>,
}

type Failure = Unreachable<TypeConfig>;

impl Peer {
    fn client(&self) -> Result<RaftClient<Channel>, Failure> {
        self.peers.silence.called(self.target);
        let address = self.address();
        address.clone_into(&mut self.called.lock());
        self.peers.client(&address, self.purpose).map_err(|error| self.failed(error))
    }

    /// The receiver checks that it is the call's target, so a wrong address only wastes time.
    fn address(&self) -> String {
        let addresses = self.peers.addresses.lock();
        addresses.next(self.target).unwrap_or(&self.first_address).to_owned()
    }

    fn failed(&self, error: impl std::fmt::Display) -> Failure {
        let address = self.called.lock().clone();
        self.peers.addresses.lock().failed(self.target, &address);
        let reason = format!("controller {} at {address}: {error}", self.target.node_id);
        self.peers.silence.failed(self.target, &reason);
        Failure::from_string(reason)
    }

    fn refused(&self, status: &tonic::Status) -> Failure {
        self.peers.heed(self.target, status);
        if status.code() == tonic::Code::PermissionDenied {
            let address = self.called.lock().clone();
            self.peers.redial(&address);
        }
        self.failed(format_args!("{:?}: {}", status.code(), status.message()))
    }

    /// Where tests cut this voter off from another one.
    fn passes(&self) -> impl Future<Output = ()> + Send + 'static {
        fault::point("quorum.send", self.target.node_id)
    }

    fn header(&self) -> wire::Header {
        let Process { voter, incarnation, address } = self.peers.me();
        wire::Header {
            cluster_id: self.peers.cluster_id().to_owned(),
            sender: Some(to_wire(*voter)),
            target: Some(to_wire(self.target)),
            recovery: self.peers.lineage().number(),
            incarnation: incarnation.0,
            address: address.clone(),
        }
    }

    fn call(&self, message: &impl Serialize) -> Result<wire::Call, Failure> {
        let body = encode(message).map_err(|error| self.failed(error))?;
        Ok(wire::Call { header: Some(self.header()), body })
    }

    async fn answer<T: DeserializeOwned>(
        &self,
        patience: Duration,
        answer: impl Future<Output = Result<tonic::Response<wire::Answer>, tonic::Status>>,
    ) -> Result<T, Failure> {
        let answer =
            tokio::time::timeout(patience, answer).await.map_err(|_| self.failed("no answer in time"))?;
        let answer = answer.map_err(|status| self.refused(&status))?.into_inner();
        self.peers.silence.answered(self.target, Incarnation(answer.incarnation));
        decode(&answer.body).map_err(|error| self.failed(error))
    }
}

impl NetVote<TypeConfig> for Peer {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (mut client, call) = (self.client()?, self.call(&VoteCall::of(rpc))?);
        self.passes().await;
        Ok(self.answer(option.soft_ttl(), client.vote(call)).await?)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (mut client, call) = (self.client()?, self.call(&VoteCall::of(rpc))?);
        self.passes().await;
        Ok(self.answer(option.soft_ttl(), client.pre_vote(call)).await?)
    }
}

impl NetTransferLeader<TypeConfig> for Peer {
    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (mut client, call) = (self.client()?, self.call(&rpc)?);
        self.passes().await;
        Ok(self.answer(option.soft_ttl(), client.transfer_leader(call)).await?)
    }
}

impl NetStreamAppend<TypeConfig> for Peer {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // openraft waits out its backoff inside this stream: what has not been asked for a message is
            // not opened, or a dead voter would be dialled without a pause.
            let mut input = input;
            let Some(first) = input.next().await else {
                let nothing: BoxStream<'s, _> = Box::pin(stream::empty());
                return Ok(nothing);
            };
            let input = stream::once(std::future::ready(first)).chain(input);
            let mut client = self.client()?;
            // The header goes with the first message only. A message that cannot be encoded ends the stream, which
            // openraft then opens anew. So does a message with a hole: its first entries were purged meanwhile.
            // openraft must hear of that as an error, or it asks for the same entries for ever.
            let mut header = Some(self.header());
            let hole: Arc<Mutex<Option<String>>> = Arc::default();
            let found_hole = hole.clone();
            let calls = input.map(move |request| {
                if let Err(reason) = check_entries(request.prev_log_id, &request.entries) {
                    *found_hole.lock() = Some(format!("the log was purged meanwhile: {reason}"));
                    return None;
                }
                let body =
                    encode(&request).inspect_err(|error| tracing::error!(%error, "append not encoded"));
                body.ok().map(|body| wire::Call { header: header.take(), body })
            });
            let target = self.target.node_id;
            let calls = calls
                .take_while(|call| std::future::ready(call.is_some()))
                .filter_map(std::future::ready)
                .then(move |call| async move {
                    fault::point("quorum.send", target).await;
                    call
                });
            let answers = tokio::time::timeout(STREAM_TIMEOUT, client.stream_append(calls))
                .await
                .map_err(|_| self.failed("no answer in time"))?
                .map_err(|status| self.refused(&status))?;
            let this = &*self;
            let results = answers.into_inner().map(move |answer| {
                let answer = answer.map_err(|status| this.refused(&status))?;
                this.peers.silence.answered(this.target, Incarnation(answer.incarnation));
                decode_append_answer(&answer.body).map_err(|error| RPCError::Unreachable(this.failed(error)))
            });
            let purged = stream::once(async move {
                let reason = hole.lock().take()?;
                Some(Err(RPCError::Unreachable(this.failed(reason))))
            });
            let results = results.chain(purged.filter_map(std::future::ready));
            let results: BoxStream<'s, _> = Box::pin(results);
            Ok(results)
        })
    }
}

impl NetSnapshot<TypeConfig> for Peer {
    type SnapshotData = SnapshotFile;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: alias::SnapshotOf<TypeConfig, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let mut client = self.client()?;
        let contents = snapshot.snapshot.contents;
        let length = contents.length().map_err(|error| self.failed(error))?;
        let call = self.call(&(vote, snapshot.meta, length))?;
        self.passes().await;
        let first = wire::SnapshotChunk { header: call.header, body: call.body, data: Bytes::new() };
        let chunks = stream::iter([first]).chain(chunks_of(contents, length));
        tokio::select! {
            closed = cancel => Err(closed.into()),
            answer = self.answer(option.soft_ttl(), client.install_snapshot(chunks)) => Ok(answer?),
        }
    }
}

/// A snapshot in chunks. If reading a chunk fails, the stream ends early, and the receiver notices that.
fn chunks_of(
    contents: Arc<dyn Contents>,
    length: u64,
) -> impl Stream<Item = wire::SnapshotChunk> + Send + 'static {
    stream::unfold(0u64, move |position| {
        let contents = contents.clone();
        async move {
            if position >= length {
                return None;
            }
            let wanted = usize::try_from(length - position).unwrap_or(usize::MAX).min(SNAPSHOT_CHUNK_BYTES);
            let read = tokio::task::spawn_blocking(move || {
                let mut data = BytesMut::zeroed(wanted);
                contents.read_at(&mut data, position).map(|()| data.freeze())
            });
            match read.await.map_err(std::io::Error::other).flatten() {
                Ok(data) => {
                    let next = position + data.len() as u64;
                    Some((wire::SnapshotChunk { header: None, body: Bytes::new(), data }, next))
                }
                Err(error) => {
                    tracing::error!(%error, "snapshot not read");
                    None
                }
            }
        }
    })
}

impl NetBackoff<TypeConfig> for Peer {
    fn backoff(&self) -> Option<Backoff> {
        // A voter that comes back is served within half a second.
        let delays = (0u32..)
            .map(|attempt| Duration::from_millis(50 << attempt.min(3)).min(Duration::from_millis(400)));
        Some(Backoff::new(delays))
    }
}
