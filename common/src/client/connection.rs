//! One connection to a Kafka node, one call at a time.
//!
//! A call that fails or is dropped half way leaves an answer in the pipe that nobody waits for, so the
//! connection is unusable afterwards; the owner connects again. What the other side sends is untrusted:
//! a claimed length is bounded before anything is allocated, and memory grows only as bytes arrive.

mod ahead;
mod large;
mod pipeline;

use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use protocol::api::ApiKey;
use protocol::{ApiRequest, DecodeError, Request, Response};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

use super::dialer::Dialer;
use super::error::ClientError;
use super::login::Renewal;
use super::negotiation::PeerVersions;
use crate::network::Stream;
use crate::security::tls::Certificate;
pub use large::LargeAnswers;

/// First growth step of a response buffer.
const READ_STEP_BYTES: usize = 64 * 1024;
/// A kept buffer is at most so many times as large as the last answer in it.
const KEPT_SHARE: usize = 16;

pub struct Connection {
    stream: Stream,
    address: String,
    peer: SocketAddr,
    client_id: Arc<str>,
    pub(super) software: &'static str,
    request_timeout: Duration,
    max_response_bytes: usize,
    large: Option<Arc<LargeAnswers>>,
    keep_buffer: bool,
    pub(super) versions: PeerVersions,
    /// The node said that it is the node that the connection is meant for.
    pub(super) proved: bool,
    pub(super) metadata_offset: i64,
    next_correlation_id: i32,
    pub(super) broken: bool,
    pub(super) renewal: Option<Renewal>,
    pub(super) sasl_mechanisms: Vec<String>,
    buffer: BytesMut,
    ahead: Option<Box<ahead::Ahead>>,
    /// The shortest time from a request to the first byte of its answer.
    round_trip: Duration,
    received_bytes: Arc<AtomicUsize>,
}

impl Connection {
    /// The versions that the node serves are not known yet.
    pub(super) fn new(stream: Stream, address: &str, peer: SocketAddr, dialer: &Dialer) -> Connection {
        Connection {
            stream,
            address: address.to_owned(),
            peer,
            client_id: dialer.client_id.clone(),
            software: dialer.software,
            request_timeout: dialer.timeouts.request,
            max_response_bytes: dialer.max_response_bytes,
            large: None,
            keep_buffer: dialer.keep_buffer,
            versions: PeerVersions::default(),
            proved: false,
            metadata_offset: -1,
            next_correlation_id: 0,
            broken: false,
            renewal: None,
            sasl_mechanisms: Vec::new(),
            buffer: BytesMut::new(),
            ahead: None,
            round_trip: Duration::MAX,
            received_bytes: Arc::default(),
        }
    }

    /// From now on, the answer to a Fetch of `call` or `send` may exceed the dialer's limit.
    pub fn allow_large(&mut self, large: Arc<LargeAnswers>) {
        self.large = Some(large);
    }

    /// The address it was opened with.
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// What the listener has offered in its handshake. Empty without SASL.
    pub fn sasl_mechanisms(&self) -> &[String] {
        &self.sasl_mechanisms
    }

    /// `None` without TLS.
    pub fn peer_certificate(&self) -> Option<Certificate> {
        Certificate::parse(self.stream.peer_certificate()?)
    }

    /// False after a failure or a dropped call, and when the node has closed the connection: connect again.
    pub fn is_usable(&self) -> bool {
        // Nothing is on its way between two calls. So there is nothing to read, unless the connection has ended.
        let read = SockRef::from(self.stream.socket()).peek(&mut [MaybeUninit::uninit()]);
        !self.broken && read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// How far away the node is. The size of answers has no part in it, and the time that a node took for one answer
    /// has none as soon as it was quicker with another.
    pub fn round_trip(&self) -> Duration {
        self.round_trip
    }

    /// Grows while an answer arrives. A caller can tell a slow line from a silent node by it.
    pub fn received_bytes(&self) -> Arc<AtomicUsize> {
        self.received_bytes.clone()
    }

    /// The node at the other side said that it is the node that the connection is meant for.
    pub fn has_proved_identity(&self) -> bool {
        self.proved
    }

    /// The node had applied the metadata up to this offset when the connection began. -1: not told.
    pub fn metadata_offset(&self) -> i64 {
        self.metadata_offset
    }

    /// The highest version of an API that both sides know; `None`: there is none.
    pub fn version_of(&self, key: ApiKey) -> Option<i16> {
        self.versions.highest_common(key)
    }

    /// The versions that the other side serves, whether this program knows them or not.
    pub fn served_versions(&self, key: ApiKey) -> Option<(i16, i16)> {
        self.versions.range(key as i16)
    }

    /// Sends a request and waits for its answer within the connection's request timeout.
    pub async fn call(&mut self, request: Request, version: i16) -> Result<Response, ClientError> {
        self.call_within(request, version, self.request_timeout).await
    }

    /// As `call`, in the highest version that both sides know.
    pub async fn call_latest(&mut self, request: Request) -> Result<Response, ClientError> {
        let version = self.common_version(request.key())?;
        self.call(request, version).await
    }

    pub(super) fn common_version(&self, key: ApiKey) -> Result<i16, ClientError> {
        self.version_of(key).ok_or_else(|| ClientError::UnsupportedApi {
            address: self.address.clone(),
            api: key,
            theirs: self.versions.range(key as i16),
        })
    }

    /// As `call_latest`, with the response in its own type.
    pub async fn ask<R: ApiRequest>(&mut self, request: R) -> Result<R::Response, ClientError> {
        let response = self.call_latest(request.into()).await?;
        self.in_own_type::<R>(response)
    }

    pub(super) fn in_own_type<R: ApiRequest>(&self, response: Response) -> Result<R::Response, ClientError> {
        R::Response::try_from(response).map_err(|_| ClientError::UnexpectedResponse {
            address: self.address.clone(),
            api: R::KEY.name(),
        })
    }

    /// As `call` with a timeout of its own: for requests that wait at the other side.
    pub async fn call_within(
        &mut self,
        request: Request,
        version: i16,
        timeout: Duration,
    ) -> Result<Response, ClientError> {
        // A server also takes a new login after the session's end, so an idle connection needs no timer.
        if let Some(renewal) = self.renewal.take_if(|renewal| renewal.due <= Instant::now()) {
            self.log_in(renewal.applicant, timeout).await?;
        }
        self.call_in_session(request, version, timeout).await
    }

    pub(super) async fn call_in_session(
        &mut self,
        request: Request,
        version: i16,
        timeout: Duration,
    ) -> Result<Response, ClientError> {
        let key = request.key();
        let api = key.name();
        let (expected, body) = self.exchange(&request, key, version, timeout).await?;
        let decoded = protocol::decode_response(key, version, body);
        let (received, response) = decoded.map_err(|error| self.unreadable(api, version, &error))?;
        self.check_correlation(expected, received)?;
        Ok(response)
    }

    pub(super) fn unreadable(&mut self, api: &'static str, version: i16, error: &DecodeError) -> ClientError {
        self.broken = true;
        ClientError::Decode { address: self.address.clone(), api, version, reason: error.to_string() }
    }

    /// For a node that is not the one to speak to.
    pub(super) fn give_up(&mut self) {
        self.broken = true;
    }

    pub(super) fn check_correlation(&mut self, expected: i32, received: i32) -> Result<(), ClientError> {
        if expected == received {
            return Ok(());
        }
        self.broken = true;
        Err(ClientError::Correlation { address: self.address.clone(), expected, received })
    }

    /// Writes the request, reads one frame; returns the correlation id it was sent with.
    pub(super) async fn exchange(
        &mut self,
        request: &Request,
        key: ApiKey,
        version: i16,
        timeout: Duration,
    ) -> Result<(i32, Bytes), ClientError> {
        if self.broken {
            return Err(ClientError::Broken { address: self.address.clone() });
        }
        let api = key.name();
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1) & i32::MAX;
        let frame = protocol::encode_request(request, version, correlation_id, Some(&self.client_id))
            .map_err(|error| ClientError::Encode { api, version, reason: error.to_string() })?;

        // Until the whole answer is here; a dropped future leaves it set.
        self.broken = true;
        let deadline = Instant::now() + timeout;
        let sent_and_read = async {
            let sent = Instant::now();
            self.stream.write_all(&frame).await.map_err(|source| self.failed(api, source))?;
            self.stream.flush().await.map_err(|source| self.failed(api, source))?;
            self.read_frame(api, sent).await
        };
        match timeout_at(deadline, sent_and_read).await {
            Ok(Ok(body)) => {
                self.broken = false;
                Ok((correlation_id, body))
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(ClientError::Timeout { address: self.address.clone(), api, timeout }),
        }
    }

    async fn read_frame(&mut self, api: &'static str, sent: Instant) -> Result<Bytes, ClientError> {
        let mut length = [0_u8; 4];
        self.stream.read_exact(&mut length).await.map_err(|source| self.failed(api, source))?;
        self.round_trip = self.round_trip.min(sent.elapsed());
        let claimed = i32::from_be_bytes(length);
        let large = self.large.as_deref().filter(|_| api == ApiKey::Fetch.name());
        let allowed = large.map_or(self.max_response_bytes, |large| large.most_bytes);
        let length = usize::try_from(claimed).ok().filter(|length| (4..=allowed).contains(length));
        let Some(length) = length else {
            return Err(ClientError::ResponseSize {
                address: self.address.clone(),
                api,
                claimed: i64::from(claimed),
                allowed,
            });
        };
        let is_large = length > self.max_response_bytes;
        if let Some(large) = large.filter(|_| is_large) {
            Box::pin(large.await_turn()).await;
        }
        let mut body = std::mem::take(&mut self.buffer);
        // Of a kept buffer this finds the room again that an earlier answer had, if its bytes are let go.
        body.reserve(length.min(READ_STEP_BYTES));
        while body.len() < length {
            if body.len() == body.capacity() {
                // Doubling keeps the copies linear, and what is reserved within what has arrived.
                body.reserve(body.len().min(length - body.len()));
            }
            let room = length - body.len();
            let read = (&mut self.stream).take(room as u64).read_buf(&mut body).await;
            match read {
                Ok(0) => return Err(ClientError::Closed { address: self.address.clone(), api }),
                Ok(bytes) => _ = self.received_bytes.fetch_add(bytes, Ordering::Relaxed),
                Err(source) => return Err(self.failed(api, source)),
            }
        }
        let answer = body.split().freeze();
        // A buffer that was needed once, for much more than now, is not kept for ever.
        if self.keep_buffer && !is_large && body.capacity() <= KEPT_SHARE * length.max(READ_STEP_BYTES) {
            self.buffer = body;
        }
        Ok(answer)
    }

    fn failed(&self, api: &'static str, source: io::Error) -> ClientError {
        let address = self.address.clone();
        // In TLS 1.3 a client learns only at its first read that the server has refused its certificate.
        if let Some(refusal) = ClientError::of_tls(&address, &source) {
            return refusal;
        }
        match source.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
                ClientError::Closed { address, api }
            }
            _ => ClientError::Io { address, api, source },
        }
    }
}
