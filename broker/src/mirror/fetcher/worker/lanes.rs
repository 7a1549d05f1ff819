//! Two requests on one connection (ADR 46).
//!
//! The offsets of a request come from the answer before it, so the line from a distant source is idle for a round trip
//! after each answer. While several partitions are behind, the fetcher splits them between two lanes. Each lane has its
//! own fetch session, and one lane's request travels while the other lane's answer arrives.
//!
//! A partition is in one lane, and a lane has at most one request under way. A partition changes its lane, or gets a
//! new slot, only while no request is under way. So each answer belongs to the offset that the fetcher holds.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use common::ids::TopicIdPartition;
use common::process::fault;
use protocol::Request;
use tokio::time::Instant;

use super::{FIRST_VERSION_WITH_TOPIC_ID, Fetching, LEAST_RESPONSE, SETTLING, SETTLING_WAIT_MS, Worker};
use crate::mirror::deps::SourceConnection;
use crate::mirror::fetcher::budget::Reserved;
use crate::mirror::fetcher::session::{Limits, SourceSession, Wanted};
use crate::mirror::fetcher::size::{FetchSize, NEAR};
use crate::mirror::state::SourceFailure;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Lane {
    /// Has all partitions, unless they are split.
    #[default]
    First,
    Second,
}

/// A request whose answer has not arrived.
pub(super) struct Asked {
    pub lane: Lane,
    pub room: Reserved,
    pub max_wait_ms: i32,
    pub sent_ms: i64,
}

/// What a fetcher knows of its connection.
pub(super) struct Line<'a> {
    pub connection: &'a mut dyn SourceConnection,
    pub version: i16,
    sessions: [SourceSession; 2],
    pub size: FetchSize,
    /// The oldest first.
    pub asked: VecDeque<Asked>,
    /// In a row, for each lane.
    pub refused_sessions: [u32; 2],
    /// A quota of the source delays the next answer for so long.
    pub still_muted: Duration,
    /// The last answer had a throttle time.
    pub is_throttled: bool,
    /// Since the lanes were last chosen, an answer has left a partition behind.
    pub has_backlog: bool,
    is_split: bool,
    /// For each lane: when its newest answered request was sent.
    vouched_ms: [i64; 2],
}

impl<'a> Line<'a> {
    pub fn new(connection: &'a mut dyn SourceConnection, version: i16) -> Line<'a> {
        Line {
            connection,
            version,
            sessions: Default::default(),
            size: FetchSize::default(),
            asked: VecDeque::new(),
            refused_sessions: [0; 2],
            still_muted: Duration::ZERO,
            is_throttled: false,
            has_backlog: false,
            is_split: false,
            vouched_ms: [0; 2],
        }
    }

    pub fn session(&mut self, lane: Lane) -> &mut SourceSession {
        &mut self.sessions[lane as usize]
    }

    /// The time for which the source vouches for all partitions with the answer to `asked`. An answer says nothing of
    /// the other lane's partitions.
    pub fn vouches_for(&self, asked: &Asked) -> i64 {
        let other_lane = self.vouched_ms[1 - asked.lane as usize];
        if self.is_split { asked.sent_ms.min(other_lane) } else { asked.sent_ms }
    }

    pub fn answered(&mut self, asked: &Asked) {
        match self.is_split {
            true => self.vouched_ms[asked.lane as usize] = asked.sent_ms,
            false => self.vouched_ms = [asked.sent_ms; 2],
        }
    }
}

impl Worker {
    /// No request is under way. Chooses the lanes and queues a request for each lane. False at shutdown.
    pub(super) async fn ask_anew(
        &mut self,
        line: &mut Line<'_>,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        allowed_bytes: usize,
    ) -> Result<bool, SourceFailure> {
        let Some(room) = self.budget.reserve(self.answer_bytes(line, allowed_bytes)).await else {
            return Ok(false);
        };
        let splits = std::mem::take(&mut line.has_backlog)
            // By name, a session that rests could later forget a new topic of the same name.
            && line.version >= FIRST_VERSION_WITH_TOPIC_ID
            && self.may_ask_ahead(line)
            && partitions.values().filter(|fetching| fetching.is_behind).nth(1).is_some();
        let second_room = if splits { self.spare_room(line) } else { None };
        if second_room.is_some() || line.is_split {
            line.is_split = second_room.is_some();
            self.deal(line, partitions);
        }
        self.ask(line, partitions, Lane::First, room, allowed_bytes).await?;
        if let Some(room) = second_room {
            self.ask(line, partitions, Lane::Second, room, allowed_bytes).await?;
        }
        Ok(true)
    }

    /// `lane` was answered and is still behind. If the other lane's answer is under way, `lane` asks again at once.
    /// Otherwise the fetcher takes that answer, and then chooses the lanes anew.
    pub(super) async fn ask_ahead(
        &mut self,
        line: &mut Line<'_>,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        lane: Lane,
    ) -> Result<(), SourceFailure> {
        if line.asked.is_empty() || !self.may_ask_ahead(line) {
            return Ok(());
        }
        let Some(room) = self.spare_room(line) else { return Ok(()) };
        self.sweep(partitions, line);
        self.ask(line, partitions, lane, room, usize::MAX).await
    }

    /// Where a throttle or a quota sets the pace, an idle line costs nothing.
    fn may_ask_ahead(&self, line: &Line<'_>) -> bool {
        let is_limited = self.rate.is_some() || line.is_throttled;
        let has_news = !self.added.is_empty() || self.added.is_closed();
        line.connection.round_trip() >= NEAR && line.connection.may_queue_ahead() && !is_limited && !has_news
    }

    fn answer_bytes(&self, line: &Line<'_>, allowed_bytes: usize) -> usize {
        let most = usize::try_from(self.client.settings().fetch_response_max_bytes).unwrap_or(LEAST_RESPONSE);
        line.size.answer_bytes(most.min(allowed_bytes))
    }

    fn spare_room(&self, line: &Line<'_>) -> Option<Reserved> {
        self.budget.take_spare(self.answer_bytes(line, usize::MAX))
    }

    /// If the line is split, every second partition that is behind goes to the second lane.
    fn deal(&mut self, line: &mut Line<'_>, partitions: &mut HashMap<TopicIdPartition, Fetching>) {
        let [first, second] = line.vouched_ms;
        line.vouched_ms = [first.min(second); 2];
        let mut turns = [Lane::First, Lane::Second].into_iter().cycle();
        for (id, fetching) in partitions {
            let lane = if line.is_split && fetching.is_behind { turns.next() } else { None };
            let lane = lane.unwrap_or_default();
            if lane != fetching.lane {
                line.session(fetching.lane).forget(*id);
                (fetching.lane, fetching.asked) = (lane, None);
                self.touched.insert(*id);
            }
        }
    }

    async fn ask(
        &mut self,
        line: &mut Line<'_>,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        lane: Lane,
        room: Reserved,
        allowed_bytes: usize,
    ) -> Result<(), SourceFailure> {
        let settings = self.client.settings();
        let partition_max = usize::try_from(settings.fetch_max_bytes).unwrap_or(LEAST_RESPONSE);
        let max_bytes = line.size.partition_bytes(room.bytes, partition_max);
        self.want(partitions, line.session(lane), lane, i32::try_from(max_bytes).unwrap_or(i32::MAX));
        let mut max_wait_ms = i32::try_from(settings.fetch_wait_max.as_millis()).unwrap_or(i32::MAX);
        if line.is_split {
            // A request that waits for records would hold up the other lane.
            max_wait_ms = 0;
        } else if self.last_added.elapsed() < SETTLING {
            max_wait_ms = max_wait_ms.min(SETTLING_WAIT_MS);
        }
        let limits = Limits {
            max_wait_ms,
            min_bytes: settings.fetch_min_bytes,
            max_bytes: i32::try_from(room.bytes.min(allowed_bytes)).unwrap_or(i32::MAX),
        };
        let version = line.version;
        let request = Request::Fetch(line.session(lane).request(limits, version));
        fault::point("mirror.fetch", &self.client.mirror).await;
        // A new login can come before the request, and the source can be silent during that login.
        let sent_ms = self.clock.steady_ms();
        self.contact.asked(sent_ms, i64::from(max_wait_ms));
        line.connection.queue(request, version).await.map_err(|error| SourceFailure::CouldNotAsk(error.0))?;
        line.asked.push_back(Asked { lane, room, max_wait_ms, sent_ms });
        Ok(())
    }

    /// Tells the session of a lane what has changed. A partition that waits stays touched.
    fn want(
        &mut self,
        partitions: &mut HashMap<TopicIdPartition, Fetching>,
        session: &mut SourceSession,
        lane: Lane,
        max_bytes: i32,
    ) {
        let now = Instant::now();
        self.touched.retain(|id| {
            let Some(fetching) = partitions.get_mut(id) else { return false };
            if fetching.lane != lane {
                return true;
            }
            fetching.resume_at.take_if(|at| *at <= now);
            if fetching.resume_at.is_some() {
                fetching.asked = None;
                session.forget(*id);
                return true;
            }
            if fetching.asked.replace(fetching.next) != Some(fetching.next) {
                let (topic, source_epoch) = (fetching.slot.topic.clone(), fetching.slot.source_epoch);
                session.want(Wanted { id: *id, topic, offset: fetching.next, source_epoch, max_bytes });
            }
            false
        });
    }
}
