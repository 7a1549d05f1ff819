//! Requests that leave before an earlier answer has arrived. A node answers in the order of the requests.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use protocol::api::ApiKey;
use protocol::{Request, Response};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use super::error::ClientError;
use crate::network::Stream;

/// The node reads a request only after the earlier answer. The session of the login must last until then.
const LOGIN_MARGIN: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Ahead {
    awaited: VecDeque<Awaited>,
    unsent: BytesMut,
    is_unflushed: bool,
}

struct Awaited {
    correlation_id: i32,
    key: ApiKey,
    version: i16,
    queued: Instant,
}

impl Ahead {
    pub(super) fn is_empty(&self) -> bool {
        self.awaited.is_empty()
    }

    pub(super) fn sending_on<'a>(&'a mut self, stream: &'a mut Stream) -> SendingReader<'a> {
        SendingReader { ahead: self, stream }
    }
}

/// Writes the queued requests while it reads. A node reads nothing while it writes an answer. So a client that first
/// wrote a large request to its end would wait for ever.
pub(super) struct SendingReader<'a> {
    ahead: &'a mut Ahead,
    stream: &'a mut Stream,
}

impl SendingReader<'_> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.ahead.unsent.is_empty() {
            match ready!(Pin::new(&mut *self.stream).poll_write(context, &self.ahead.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.ahead.unsent.advance(written),
            }
            self.ahead.is_unflushed = true;
        }
        if self.ahead.is_unflushed {
            ready!(Pin::new(&mut *self.stream).poll_flush(context))?;
            self.ahead.is_unflushed = false;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for SendingReader<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(Err(error)) = self.poll_send(context) {
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut *self.stream).poll_read(context, buffer)
    }
}

impl Connection {
    /// False if a new login is due soon. Then the caller takes all answers before it queues another request.
    pub fn may_queue_ahead(&self) -> bool {
        self.renewal.as_ref().is_none_or(|renewal| Instant::now() + LOGIN_MARGIN < renewal.due)
    }

    /// The request leaves during the next `next_answer`. Until all answers are taken, `call` fails.
    pub async fn queue(&mut self, request: Request, version: i16) -> Result<(), ClientError> {
        if self.ahead.is_empty() {
            self.renew_login(self.request_timeout).await?;
        }
        let (correlation_id, frame) = self.encode(&request, version)?;
        self.ahead.unsent.extend_from_slice(&frame);
        let awaited = Awaited { correlation_id, key: request.key(), version, queued: Instant::now() };
        self.ahead.awaited.push_back(awaited);
        Ok(())
    }

    /// The answer to the oldest queued request.
    pub async fn next_answer(&mut self, patience: Duration) -> Result<Response, ClientError> {
        let awaited = self.ahead.awaited.pop_front().filter(|_| !self.broken);
        let Some(Awaited { correlation_id, key, version, queued }) = awaited else {
            return Err(ClientError::Broken { address: self.address().to_owned() });
        };
        // Until the whole answer is here; a dropped future leaves it set.
        self.broken = true;
        let api = key.name();
        let Ok(body) = timeout(patience, self.read_frame(api, queued)).await else {
            return Err(ClientError::Timeout { address: self.address().to_owned(), api, timeout: patience });
        };
        let body = body?;
        self.broken = false;
        self.decode(key, version, correlation_id, body)
    }
}
