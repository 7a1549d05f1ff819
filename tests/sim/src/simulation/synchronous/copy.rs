//! The leader of a copy around the real `Confirmer`, and what the source's leader answers it.

use broker_mirroring::fetcher::confirmer::{Confirmer, Seen, Sent, request_in_force};
use broker_mirroring::fetcher::stream::Cursor;
use broker_replica::state::{CopyReport, ReplicaEvent};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::record::CutKind;
use protocol::ErrorCode;
use protocol::mirror::synchronous::{Confirmation, ConfirmedPartition};

use super::groups::INPUT;
use super::log::{Kind, Record, end, shared};
use super::world::{MIRROR, Message, Node, Replica, SITES, World, other};
use super::{Mutation, Situation};

const MOST_IN_FETCH: usize = 8;

/// It lives under one leader epoch of each cluster.
pub struct Fetcher {
    pub confirmer: Confirmer,
    pub is_close_behind: bool,
    pub cursor: Cursor,
    /// The offset that a stream has to bring next.
    pub next: usize,
    pub number: u64,
    association: Association,
    own_epoch: LeaderEpoch,
    pub source: Node,
    source_epoch: LeaderEpoch,
}

fn report(copy: usize, sent: Sent) -> CopyReport {
    CopyReport {
        copy_cluster_id: SITES[copy].into(),
        mirror: MIRROR.into(),
        request_id: sent.request_id,
        leader_epoch: sent.source_epoch,
        high_watermark: sent.high_watermark,
    }
}

impl World {
    pub fn fetcher_mut(&mut self, node: Node, id: TopicIdPartition, number: u64) -> Option<&mut Fetcher> {
        self.replica_mut(node, id)?.fetcher.as_mut().filter(|fetcher| fetcher.number == number)
    }

    /// After new metadata.
    pub fn review_fetcher(&mut self, node: Node, id: TopicIdPartition, image: &MetadataImage) {
        let outlives_failover = self.is(Mutation::ConfirmsAfterFailover);
        let of = image.topic_by_id(id.topic_id).and_then(|topic| topic.mirror.as_ref());
        let (Some(of), Some(Replica { state, fetcher, .. })) = (of, self.replica_mut(node, id)) else {
            return;
        };
        fetcher.take_if(|fetcher| {
            let goes_on =
                if of.removed { outlives_failover } else { fetcher.own_epoch == state.leader_epoch() };
            fetcher.association != of.association || !goes_on
        });
    }

    /// The steps of `mirror/state`, without their records.
    pub fn lead_copy(&mut self, node: Node, id: TopicIdPartition, image: &MetadataImage) {
        let of = image.topic_by_id(id.topic_id).and_then(|topic| topic.mirror.as_ref());
        let (Some(of), Some(partition), Some(replica)) = (of, image.partition(id), self.replica(node, id))
        else {
            return;
        };
        let (log_end, high_watermark) = (end(&replica.log), replica.state.high_watermark());
        let is_aligned = replica.state.leads_with_its_isr();
        match (of.removed, &partition.mirror.preparing_cut, &partition.mirror.stopping_cut) {
            (false, None, _) => {
                let source = self.leader(other(node.site), id).filter(|_| self.is_line_up());
                if let Some(kept) = source.map(|source| shared(&replica.log, &source.log)) {
                    self.propose_cut(node, id, CutKind::Preparing, Offset(kept as i64));
                }
            }
            (false, Some(_), _) => self.fetch(node, id, of.association),
            (true, None, _) => self.propose_release(node, id),
            (true, Some(_), None) if high_watermark == log_end || self.is(Mutation::StopsAtHighWatermark) => {
                self.propose_cut(node, id, CutKind::Stopping, high_watermark);
            }
            (true, Some(_), Some(_)) if is_aligned && high_watermark == log_end => {
                self.propose_release(node, id)
            }
            _ => {}
        }
    }

    /// Any broker of the source names the leader, also a broker with old metadata.
    fn start_fetcher(&mut self, node: Node, id: TopicIdPartition, association: Association) -> Option<()> {
        let (asked, number) = (self.any_node(other(node.site)), self.number());
        let trusts_log = self.is(Mutation::ConfirmsUncheckedLog);
        let image = self.image(asked);
        let registration = &image.partition(id)?.registration;
        let replica = self.replica_mut(node, id)?;
        let mut confirmer = Confirmer::new(registration.leader_epoch);
        if trusts_log {
            confirmer.checked(end(&replica.log));
        }
        replica.fetcher = Some(Fetcher {
            confirmer,
            is_close_behind: false,
            cursor: Cursor::default(),
            next: replica.log.len(),
            number,
            association,
            own_epoch: replica.state.leader_epoch(),
            source: Node { broker: registration.leader?, ..asked },
            source_epoch: registration.leader_epoch,
        });
        Some(())
    }

    fn fetch(&mut self, node: Node, id: TopicIdPartition, association: Association) {
        let passes_markers = id == INPUT || self.random.chance(self.plan.pace.copied_markers);
        let Some(own) = self.replica(node, id).filter(|_| self.is_line_up()) else { return };
        let Some(fetcher) = &own.fetcher else {
            self.start_fetcher(node, id, association);
            return;
        };
        let image = self.image(fetcher.source);
        let source = self.replica(fetcher.source, id).filter(|source| {
            source.state.check_leader(Some(fetcher.source_epoch)).is_ok()
                && image.topic_by_id(id.topic_id).is_some_and(|topic| topic.is_writable(id.partition))
        });
        if source.is_none() {
            return self.stop_fetcher(node, id);
        }
        if self.streams {
            return self.stream(node, id, passes_markers);
        }
        let (fetcher, offset, last) = (fetcher.number, own.log.len(), own.log.last().copied());
        if let Some(records) = self.read_at_source(node, id, offset, last, passes_markers) {
            self.send(Message::Fetched { to: node, id, fetcher, offset, records });
        }
    }

    /// For the fetcher of `node`, behind the record `last`. `None`: no answer yet. `Some(None)`: the logs differ.
    pub fn read_at_source(
        &mut self,
        node: Node,
        id: TopicIdPartition,
        offset: usize,
        last: Option<Record>,
        passes_markers: bool,
    ) -> Option<Option<Vec<Record>>> {
        let fetcher = self.replica(node, id)?.fetcher.as_ref()?;
        let (source, epoch) = (self.replica(fetcher.source, id)?, fetcher.source_epoch);
        let reads_less = self.is(Mutation::CopyReadsToHighWatermark);
        let mark = if reads_less { source.state.high_watermark() } else { source.state.replicated_mark() };
        let mark = mark.0 as usize;
        let records = if last.is_some_and(|last| source.log.get(offset - 1) != Some(&last)) {
            None
        } else if mark < offset {
            self.reached(Situation::CopyIsAheadOfNewLeader, true);
            return None;
        } else if self.now_ms < self.broker(node).starves_until_ms {
            Some(Vec::new())
        } else {
            let records = source.log[offset..mark.min(offset + MOST_IN_FETCH)].iter().copied();
            Some(records.take_while(|it| passes_markers || !matches!(it.kind, Kind::Marker { .. })).collect())
        };
        if records.is_none() {
            self.note_divergence(node, id, epoch);
        }
        Some(records)
    }

    pub fn stop_fetcher(&mut self, node: Node, id: TopicIdPartition) {
        if let Some(replica) = self.replica_mut(node, id) {
            replica.fetcher = None;
        }
    }

    pub fn fetched(
        &mut self,
        node: Node,
        id: TopicIdPartition,
        number: u64,
        offset: usize,
        records: Option<Vec<Record>>,
    ) {
        let is_failed_over =
            self.image(node).topic_by_id(id.topic_id).is_some_and(|it| it.is_failover_accepted());
        let Some(Replica { log, fetcher: Some(fetcher), .. }) = self.replica_mut(node, id) else { return };
        if fetcher.number != number || offset != log.len() || is_failed_over {
            return;
        }
        let Some(records) = records else { return self.stop_fetcher(node, id) };
        fetcher.is_close_behind = records.len() < MOST_IN_FETCH;
        log.extend(records);
        let log_end_offset = end(log);
        fetcher.confirmer.checked(log_end_offset);
        self.event(node, id, ReplicaEvent::Appended { log_end_offset, now_ms: self.now_ms });
    }

    pub fn confirm(&mut self, node: Node, id: TopicIdPartition, image: &MetadataImage) {
        let newest = self.committed(node.site).synchronous.requests.get(MIRROR).map(|request| request.id);
        let (reads_ahead, outlives_failover, confirms_log_end) = (
            self.is(Mutation::DeposedLeaderNamesNewRequest),
            self.is(Mutation::ConfirmsAfterFailover),
            self.is(Mutation::ConfirmsLogEnd),
        );
        let now_ms = self.now_ms;
        let Some(Replica { state, log, fetcher: Some(fetcher), .. }) = self.replica_mut(node, id) else {
            return;
        };
        let mut request_id = request_in_force(image, node.broker, id, fetcher.association);
        if reads_ahead {
            request_id = request_id.and(newest);
        }
        if outlives_failover && image.topic_by_id(id.topic_id).is_some_and(|it| it.is_failover_accepted()) {
            request_id = newest;
            fetcher.confirmer.checked(end(log));
        }
        let high_watermark = if confirms_log_end { end(log) } else { state.high_watermark() };
        if let Some(sent) = fetcher.confirmer.next(Seen { request_id, high_watermark }, now_ms) {
            let fetcher = fetcher.number;
            self.send(Message::Confirm { from: node, id, fetcher, sent });
        }
    }

    /// It reaches any broker that takes itself for the leader, because a broker may lead again under a later epoch.
    pub fn confirmation_arrived(&mut self, from: Node, id: TopicIdPartition, fetcher: u64, sent: Sent) {
        let mut leaders = self.nodes(other(from.site));
        leaders.retain(|node| self.replica(*node, id).is_some_and(|replica| replica.state.is_serving()));
        let answer =
            self.random.pick(&leaders).and_then(|node| self.count(node, id, report(from.site, sent)));
        let answer = answer.unwrap_or_else(|| ConfirmedPartition {
            error_code: ErrorCode::NotLeaderOrFollower.code(),
            ..Default::default()
        });
        self.send(Message::Confirmed { to: from, id, fetcher, sent, answer });
    }

    fn count(
        &mut self,
        node: Node,
        id: TopicIdPartition,
        mut report: CopyReport,
    ) -> Option<ConfirmedPartition> {
        let state = &self.replica(node, id)?.state;
        let (epoch, hold_id) = (state.leader_epoch(), state.hold().map_or(-1, |hold| hold.id));
        self.reached(Situation::ConfirmationOfOldEpoch, hold_id >= 0 && report.leader_epoch < epoch);
        self.reached(Situation::ConfirmationOfOldRequest, report.request_id < hold_id);
        if self.is(Mutation::OldEpochConfirms) {
            report.leader_epoch = epoch;
        }
        if self.is(Mutation::OldRequestConfirms) {
            report.request_id = report.request_id.max(hold_id);
        }
        self.event(node, id, ReplicaEvent::CopyReported { report: report.clone(), now_ms: self.now_ms });
        let confirmation = match self.replica(node, id)?.state.confirmation(&report) {
            Confirmation::Counted if self.is(Mutation::AnyConfirmationCatchesUp) => Confirmation::CaughtUp,
            confirmation => confirmation,
        };
        Some(ConfirmedPartition { hold_id, confirmation, ..Default::default() })
    }

    /// Under a hold the high watermark is about what was confirmed.
    pub fn confirm_again(&mut self, node: Node, id: TopicIdPartition) {
        let Some(Replica { state, .. }) = self.replica(node, id) else { return };
        let sent = Sent {
            request_id: i64::MAX,
            source_epoch: state.leader_epoch(),
            high_watermark: state.high_watermark(),
        };
        self.count(node, id, report(other(node.site), sent));
    }
}
