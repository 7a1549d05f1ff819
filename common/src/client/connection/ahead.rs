//! Requests that leave before earlier ones have their answers. The caller decides when to read each answer, so answers
//! that it has no room for wait in the socket, and not in memory.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use protocol::{ApiKey, Request, Response};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::{Connection, LargeAnswers, READ_STEP_BYTES};
use crate::client::error::ClientError;

/// A request may wait at the node behind others. It must have its turn while the login still holds.
const QUEUE_BEFORE_LOGIN: Duration = Duration::from_secs(2);
/// One answer is read, one waits, and the caller works on one.
const KEPT_BUFFERS: usize = 3;

#[derive(Default)]
pub(super) struct Ahead {
    unsent: BytesMut,
    /// API, version and correlation id.
    asked: VecDeque<(ApiKey, i16, i32)>,
    buffers: Buffers,
}

/// The buffers of the last large answers. Fresh memory would cost a page fault for each 4 KiB.
#[derive(Default)]
struct Buffers(VecDeque<BytesMut>);

impl Buffers {
    fn take(&mut self, length: usize) -> BytesMut {
        let free = self.0.iter_mut().position(|buffer| buffer.try_reclaim(length));
        // The next answer may be a little longer.
        free.and_then(|place| self.0.remove(place))
            .unwrap_or_else(|| BytesMut::with_capacity(length + length / 8))
    }

    fn split_answer(&mut self, mut buffer: BytesMut) -> Bytes {
        if buffer.len() < READ_STEP_BYTES {
            self.0.clear();
            return buffer.freeze();
        }
        let answer = buffer.split().freeze();
        if self.0.len() == KEPT_BUFFERS {
            self.0.pop_front();
        }
        self.0.push_back(buffer);
        answer
    }
}

enum Fault {
    Io(io::Error),
    Length(i32),
}

impl Connection {
    /// False while the next request has to wait for all answers: a new login needs the connection for itself.
    pub fn may_send(&self) -> bool {
        self.awaits_nothing()
            || self.renewal.as_ref().is_none_or(|renewal| renewal.due > Instant::now() + QUEUE_BEFORE_LOGIN)
    }

    fn awaits_nothing(&self) -> bool {
        self.ahead.as_ref().is_none_or(|ahead| ahead.asked.is_empty())
    }

    /// The request leaves during the next `receive`. No `call` may come before each request has its answer.
    pub async fn send(&mut self, request: &Request, version: i16) -> Result<(), ClientError> {
        if self.awaits_nothing() {
            self.renew_login(self.request_timeout).await?;
        }
        let (key, id) = (request.key(), self.next_correlation_id);
        self.next_correlation_id = id.wrapping_add(1) & i32::MAX;
        let frame = protocol::encode_request(request, version, id, Some(&self.client_id))
            .map_err(|error| ClientError::Encode { api: key.name(), version, reason: error.to_string() })?;
        let ahead = self.ahead.get_or_insert_default();
        ahead.unsent.extend_from_slice(&frame);
        ahead.asked.push_back((key, version, id));
        Ok(())
    }

    /// The answer to the oldest request of `send`. It has no time limit. `room_bytes` are allocated at once if the
    /// answer claims as many. Beyond them, memory grows only as bytes arrive.
    pub async fn receive(&mut self, room_bytes: usize) -> Result<Response, ClientError> {
        let is_sound = !self.broken;
        let oldest = self.ahead.as_mut().and_then(|ahead| ahead.asked.pop_front()).filter(|_| is_sound);
        let (Some((key, version, expected)), Some(ahead)) = (oldest, self.ahead.as_deref_mut()) else {
            return Err(ClientError::Broken { address: self.address.clone() });
        };
        // Until the whole answer is here; a dropped future leaves it set.
        self.broken = true;
        let (api, usual) = (key.name(), self.max_response_bytes);
        let large = self.large.as_deref().filter(|_| key == ApiKey::Fetch);
        let allowed = large.map_or(usual, |large| large.most_bytes);
        let read = {
            let Ahead { unsent, buffers, .. } = ahead;
            let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
            // Beside the read: a node takes no further request while its answer finds no room.
            let write = async {
                writer.write_all_buf(unsent).await?;
                writer.flush().await
            };
            tokio::select! {
                biased;
                Err(error) = write => Err(Fault::Io(error)),
                read = read_frame(&mut reader, buffers, usual, large, room_bytes, &self.received_bytes) => read,
            }
        };
        let body = read.map_err(|fault| match fault {
            Fault::Io(source) => self.failed(api, source),
            Fault::Length(claimed) => ClientError::ResponseSize {
                address: self.address.clone(),
                api,
                claimed: claimed.into(),
                allowed,
            },
        })?;
        self.broken = false;
        let decoded = protocol::decode_response(key, version, body);
        let (received, response) = decoded.map_err(|error| self.unreadable(api, version, &error))?;
        self.check_correlation(expected, received)?;
        Ok(response)
    }
}

async fn read_frame(
    reader: &mut (impl AsyncRead + Unpin),
    buffers: &mut Buffers,
    usual_bytes: usize,
    large: Option<&LargeAnswers>,
    room_bytes: usize,
    received_bytes: &AtomicUsize,
) -> Result<Bytes, Fault> {
    let claimed = reader.read_i32().await.map_err(Fault::Io)?;
    let allowed = large.map_or(usual_bytes, |large| large.most_bytes);
    let length = usize::try_from(claimed).ok().filter(|length| (4..=allowed).contains(length));
    let length = length.ok_or(Fault::Length(claimed))?;
    if let Some(large) = large.filter(|_| length > usual_bytes) {
        large.await_turn().await;
    }
    let mut body = match length < READ_STEP_BYTES {
        true => BytesMut::with_capacity(length),
        false => buffers.take(length.min(room_bytes.max(READ_STEP_BYTES))),
    };
    while body.len() < length {
        let missing = length - body.len();
        if body.len() == body.capacity() {
            body.reserve(missing.min(body.len()));
        }
        match (&mut *reader).take(missing as u64).read_buf(&mut body).await.map_err(Fault::Io)? {
            0 => return Err(Fault::Io(io::ErrorKind::UnexpectedEof.into())),
            bytes => _ = received_bytes.fetch_add(bytes, Ordering::Relaxed),
        }
    }
    // A buffer that was kept would outlast the turn.
    Ok(if length > usual_bytes { body.freeze() } else { buffers.split_answer(body) })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Semaphore;

    use super::*;

    async fn read_beyond_100(large: &LargeAnswers, length: usize) -> Option<usize> {
        let frame = [(length as i32).to_be_bytes().to_vec(), vec![7; length]].concat();
        let (mut reader, mut buffers, received) = (&frame[..], Buffers::default(), AtomicUsize::new(0));
        let read = read_frame(&mut reader, &mut buffers, 100, Some(large), 0, &received).await;
        assert!(buffers.0.is_empty(), "the buffer is not kept");
        read.ok().map(|answer| answer.len())
    }

    #[tokio::test]
    async fn answers_beyond_the_usual_limit_are_read_one_at_a_time_up_to_their_own_limit() {
        let (turns, most) = (Arc::new(Semaphore::new(1)), 2 * READ_STEP_BYTES);
        let (first, second) = (LargeAnswers::new(most, turns.clone()), LargeAnswers::new(most, turns));
        assert_eq!(read_beyond_100(&first, most + 1).await, None);
        assert_eq!(read_beyond_100(&first, most).await, Some(most));
        let turn = first.take_turn();
        assert_eq!(read_beyond_100(&second, 100).await, Some(100), "a usual answer needs no turn");
        let mut waiting = Box::pin(read_beyond_100(&second, 101));
        assert!(tokio::time::timeout(Duration::from_millis(10), &mut waiting).await.is_err());
        assert!(second.is_waiting());
        drop(turn);
        assert_eq!(waiting.await, Some(101));
        assert!(!second.is_waiting());
    }

    async fn read(buffers: &mut Buffers, length: usize, room_bytes: usize) -> Bytes {
        let frame = [&(length as i32).to_be_bytes()[..], &vec![7; length], b"the next frame"].concat();
        let read =
            read_frame(&mut &frame[..], buffers, 1 << 20, None, room_bytes, &AtomicUsize::new(0)).await;
        let Ok(answer) = read else { panic!("no frame of {length} bytes") };
        assert!(answer.len() == length && answer.iter().all(|byte| *byte == 7));
        answer
    }

    #[tokio::test]
    async fn a_large_answer_takes_the_buffer_of_one_that_was_let_go() {
        let (mut buffers, large) = (Buffers::default(), 4 * READ_STEP_BYTES);
        let first = read(&mut buffers, large, large).await;
        let second = read(&mut buffers, large, large).await;
        let freed = first.as_ptr();
        assert_ne!(second.as_ptr(), freed);
        drop(first);
        assert_eq!(read(&mut buffers, large + 1, 2 * large).await.as_ptr(), freed);
        read(&mut buffers, 3 * large, 0).await;
        read(&mut buffers, 10, large).await;
        assert!(buffers.0.is_empty(), "an idle connection keeps nothing");
    }
}
