//! The task of one client connection: it reads requests, runs their handlers, and writes the answers in request order.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use tokio::time::{Instant, Sleep, sleep, sleep_until};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::limits::Limits;
use super::pending::Pending;
use super::read::{Frame, FrameReader, ReadError, api_key};
use super::stream::Stream;
use super::write::Chunk;
use super::{Handler, Reply};

/// Answers gathered before they are written, where more requests are here already.
const MAX_GATHERED_REPLIES: usize = 64;
const MAX_GATHERED_BYTES: usize = 256 << 10;
/// A connection alone may use this part of the shared budget beyond its first request.
const SHARE_OF_BUDGET: usize = 4;
/// Length prefixes are cut from a buffer of this size.
const PREFIX_BYTES: usize = 1 << 10;
/// After so much work for one client, a task lets the other tasks of its thread run.
pub const TIME_SLICE: Duration = Duration::from_millis(5);

type ReplyFuture = Pin<Box<dyn Future<Output = Reply> + Send>>;

pub(super) struct Connection<H: Handler> {
    stream: Stream,
    handler: Arc<H>,
    context: Arc<H::Connection>,
    limits: Arc<Limits>,
    reader: FrameReader,
    /// Requests that are not answered yet, in their order.
    pending: Pending<Slot>,
    pending_bytes: usize,
    /// The API key of the pending requests, if a further request with that key may begin beside them.
    overlapping: Option<i16>,
    /// Answers to be written next.
    out: Vec<Chunk>,
    out_bytes: usize,
    out_replies: usize,
    prefixes: BytesMut,
    /// `false` once the client has closed its side, sent nonsense or was dismissed, or the listener shuts down.
    reading: bool,
    /// `false` once a write failed. What was begun is still brought to its end.
    writing: bool,
    last_active: Instant,
    /// Since then the task has handled requests without a pause.
    busy_since: Option<Instant>,
    timer: Pin<Box<Sleep>>,
    /// While it runs, the connection begins no new frame.
    mute: Option<Pin<Box<Sleep>>>,
    shutdown: Pin<Box<WaitForCancellationFutureOwned>>,
}

enum Event {
    Frame(Frame),
    Reply(Answered),
    Flush,
    ReadFailed(ReadError),
    /// Nothing is left to do.
    Done,
    TooSlow(&'static str),
}

impl<H: Handler> Connection<H> {
    pub(super) fn new(
        stream: Stream,
        handler: Arc<H>,
        context: Arc<H::Connection>,
        limits: Arc<Limits>,
        shutdown: CancellationToken,
    ) -> Connection<H> {
        let now = Instant::now();
        Connection {
            stream,
            handler,
            context,
            reader: FrameReader::new(),
            pending: Pending::new(),
            pending_bytes: 0,
            overlapping: None,
            out: Vec::new(),
            out_bytes: 0,
            out_replies: 0,
            prefixes: BytesMut::new(),
            reading: true,
            writing: true,
            last_active: now,
            busy_since: None,
            timer: Box::pin(sleep_until(now + limits.idle_timeout)),
            mute: None,
            shutdown: Box::pin(shutdown.cancelled_owned()),
            limits,
        }
    }

    pub(super) async fn run(mut self) {
        self.ask_how_to_read();
        loop {
            match poll_fn(|context| self.poll_event(context)).await {
                Event::Frame(frame) => {
                    self.handle(frame).await;
                    self.ask_how_to_read();
                }
                Event::Reply(answered) => {
                    self.pending_bytes -= answered.bytes;
                    self.stage(answered.reply);
                    self.ask_how_to_read();
                }
                Event::Flush => self.flush().await,
                Event::ReadFailed(error) => {
                    match error {
                        ReadError::Closed => {}
                        error => tracing::debug!("reading ends: {error}"),
                    }
                    self.reading = false;
                    self.handler.hung_up(&self.context);
                }
                Event::TooSlow(what) => {
                    tracing::debug!("connection closed: {what}");
                    return;
                }
                Event::Done => return,
            }
        }
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        if let Poll::Ready(Some(answered)) = self.pending.poll_next(context) {
            return Poll::Ready(Event::Reply(answered));
        }
        self.mute.take_if(|mute| mute.as_mut().poll(context).is_ready());
        if self.reading && self.shutdown.as_mut().poll(context).is_ready() {
            self.reading = false;
        }
        // With the next request here already, its answer can leave together with these.
        let gathering = self.may_gather() && self.may_read() && self.reader.has_frame();
        if !self.out.is_empty() && !gathering {
            return Poll::Ready(Event::Flush);
        }
        if self.may_read() {
            match self.poll_frame(context) {
                Poll::Ready(Ok(frame)) => return Poll::Ready(Event::Frame(frame)),
                Poll::Ready(Err(error)) => return Poll::Ready(Event::ReadFailed(error)),
                Poll::Pending => {}
            }
        }
        if !self.reading && self.pending.is_empty() {
            return Poll::Ready(Event::Done);
        }
        self.busy_since = None;
        self.poll_timer(context)
    }

    /// Reads on while a request is pending. So unless a further request waits, the handler hears if the client hangs up.
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<Frame, ReadError>> {
        if !self.pending.is_empty() {
            ready!(self.reader.poll_api_key(context, &mut self.stream))?;
            if self.next_must_wait() {
                // The answer of the pending request wakes this task.
                return Poll::Pending;
            }
        }
        self.reader.poll_frame(context, &mut self.stream, &self.limits)
    }

    fn next_must_wait(&self) -> bool {
        !self.pending.is_empty()
            && self.reader.next_api_key().is_some_and(|key| Some(key) != self.overlapping)
    }

    fn ask_how_to_read(&mut self) {
        self.mute = self.handler.muted_for(&self.context).map(|time| Box::pin(sleep(time)));
        self.reader.login_frame_bytes = self.handler.login_frame_bytes(&self.context);
    }

    fn may_read(&self) -> bool {
        self.reading
            && !self.next_must_wait()
            && (self.mute.is_none() || self.reader.is_within_frame())
            && (self.pending.is_empty()
                || self.reader.login_frame_bytes.is_none()
                    && self.pending.len() < self.limits.max_in_flight_requests_per_connection
                    && self.pending_bytes < self.limits.in_flight_bytes.total() / SHARE_OF_BUDGET)
    }

    fn may_gather(&self) -> bool {
        self.out_replies < MAX_GATHERED_REPLIES && self.out_bytes < MAX_GATHERED_BYTES
    }

    /// The timer is moved only when it fires or when a deadline before it appears, never per request.
    fn poll_timer(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        loop {
            let frame_deadline = if self.reading { self.reader.deadline(&self.limits) } else { None };
            match frame_deadline {
                Some(deadline) if deadline < self.timer.deadline() => self.timer.as_mut().reset(deadline),
                _ => {}
            }
            if self.timer.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
            let now = Instant::now();
            if frame_deadline.is_some_and(|deadline| deadline <= now) && self.may_read() {
                return Poll::Ready(Event::TooSlow("a request did not arrive in time"));
            }
            // A client that waits for an answer is not idle.
            if !self.pending.is_empty() {
                self.last_active = now;
            }
            let idle_deadline = self.last_active + self.limits.idle_timeout;
            if idle_deadline <= now {
                return Poll::Ready(Event::TooSlow("idle"));
            }
            let next = match frame_deadline {
                Some(deadline) if deadline > now => idle_deadline.min(deadline),
                _ => idle_deadline,
            };
            self.timer.as_mut().reset(next);
        }
    }

    /// Polls the request once, here and now: later ones of this connection find its effects done.
    async fn handle(&mut self, frame: Frame) {
        let bytes = frame.body.len();
        self.overlapping = api_key(&frame.body).filter(|key| self.handler.overlaps(*key));
        self.last_active = Instant::now();
        // One read can bring hundreds of small requests, and each can be much work.
        if self.last_active - *self.busy_since.get_or_insert(self.last_active) >= TIME_SLICE {
            tokio::task::yield_now().await;
            self.busy_since = Some(Instant::now());
        }
        self.limits.metrics.bytes_in.inc_by(bytes as u64 + 4);
        let mut future: ReplyFuture = Box::pin(self.handler.handle(&self.context, frame));
        let first = poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await;
        let state = match first {
            Poll::Ready(reply) if self.pending.is_empty() => {
                self.stage(reply);
                return;
            }
            Poll::Ready(reply) => SlotState::Ready(reply),
            Poll::Pending => SlotState::Waiting(future),
        };
        self.pending_bytes += bytes;
        self.pending.push_back(Slot { state: Some(state), bytes });
    }

    fn stage(&mut self, reply: Reply) {
        match reply {
            Reply::Send(chunks) if self.writing => {
                let length: usize = chunks.iter().map(Chunk::len).sum();
                let Ok(prefix) = i32::try_from(length) else {
                    tracing::error!("an answer of {length} bytes cannot be sent");
                    self.abandon();
                    return;
                };
                if self.prefixes.capacity() < 4 {
                    self.prefixes = BytesMut::with_capacity(PREFIX_BYTES);
                }
                self.prefixes.put_i32(prefix);
                self.out.push(Chunk::Bytes(self.prefixes.split().freeze()));
                self.out.extend(chunks);
                self.out_bytes += length + 4;
                self.out_replies += 1;
            }
            Reply::Send(_) | Reply::None => {}
            Reply::SendAndClose(chunks) => {
                self.stage(Reply::Send(chunks));
                self.stage(Reply::Close);
            }
            Reply::Close => {
                // Earlier answers still go out; later requests get none, though what they began goes on.
                self.reading = false;
                self.writing = false;
            }
        }
    }

    async fn flush(&mut self) {
        let idle = self.limits.idle_timeout;
        let stall = self.handler.longest_stall(&self.context).map_or(idle, |stall| stall.min(idle));
        let written = self.stream.write_chunks(&mut self.out, stall).await;
        match written {
            Ok(()) => {
                self.limits.metrics.bytes_out.inc_by(self.out_bytes as u64);
                self.last_active = Instant::now();
            }
            Err(error) => {
                match error.kind() {
                    io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => {
                        tracing::debug!("the client has gone: {error}");
                    }
                    io::ErrorKind::TimedOut => {
                        tracing::info!("connection closed: it does not take its answers")
                    }
                    _ => tracing::warn!("writing an answer failed: {error}"),
                }
                self.abandon();
            }
        }
        self.out.clear();
        self.out_bytes = 0;
        self.out_replies = 0;
    }

    /// The client gets no more answers, and no part of one that could be taken for the next.
    fn abandon(&mut self) {
        self.reading = false;
        self.writing = false;
    }
}

/// A request's place in the queue.
struct Slot {
    /// `None` after it has been answered.
    state: Option<SlotState>,
    bytes: usize,
}

enum SlotState {
    Ready(Reply),
    Waiting(ReplyFuture),
}

struct Answered {
    reply: Reply,
    bytes: usize,
}

impl Future for Slot {
    type Output = Answered;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Answered> {
        let bytes = self.bytes;
        let reply = match self.state.take() {
            Some(SlotState::Ready(reply)) => reply,
            Some(SlotState::Waiting(mut future)) => match future.as_mut().poll(context) {
                Poll::Ready(reply) => reply,
                Poll::Pending => {
                    self.state = Some(SlotState::Waiting(future));
                    return Poll::Pending;
                }
            },
            None => Reply::Close,
        };
        Poll::Ready(Answered { reply, bytes })
    }
}
