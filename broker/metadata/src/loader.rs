//! Subscribes to committed metadata, replays it, and hands each step to the publisher.
//!
//! Nothing is published before the image holds this process's own registration (rules.md#state-before-action). A part
//! of the broker that acted on an older image would act on leaderships of an earlier process.

use std::collections::HashSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use common::ids::{BrokerEpoch, BrokerId, MetadataOffset};
use common::metadata::codec::CodecError;
use common::metadata::{
    History, MetadataBatch, MetadataDelta, MetadataImage, MetadataRecord, SUBSCRIPTION_MESSAGE_BYTES, codec,
    snapshot,
};
use common::pauses::Pauses;
use common::process::concurrent::spawn_blocking;
use futures::stream::Peekable;
use futures::{FutureExt, Stream, StreamExt};
use protocol::proto::metadata::metadata_client::MetadataClient;
use protocol::proto::metadata::{SubscribeRequest, SubscribeResponse};
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::JoinError;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Streaming};
use tracing::{debug, info};

use super::controller_channel::ControllerChannel;
use super::controllers::Controller;
use super::publisher::MetadataPublisher;
use super::refusals::Refusals;
use super::store::{Learned, MetadataStore};

/// Far above any cluster's image; a bound, so that a broken peer cannot fill the memory.
const MAX_SNAPSHOT_BYTES: usize = 1 << 30;
/// Of one step, so that the parts of the broker get news while the controller keeps sending.
const MOST_MESSAGES: usize = 256;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const MAX_RETRY_INTERVAL: Duration = Duration::from_millis(500);
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long controllers may all say that this broker is ahead of them. Each controller has asked its quorum, but right
/// after an election it may not have replayed its newest entries.
pub const AHEAD_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, Error)]
pub enum LoaderError {
    #[error(
        "this broker has metadata up to offset {offset} that is not in the controllers' log ({refusal}). Either \
         controller.quorum.voters leads to other controllers than before, or the controllers were restored from an \
         older copy. Start the right controllers if there are any. After `kagami storage format --restore`, restore \
         again with this broker's snapshot. Else move {path} away and start this broker: it \
         takes over the controllers' metadata, and keeps the records of topics that the controllers do not know in \
         folders that end in -stray"
    )]
    AheadOfQuorum { offset: MetadataOffset, refusal: String, path: String },

    #[error(
        "this program cannot read the controllers' metadata ({0}); upgrade this program to their version"
    )]
    Replay(String),

    #[error("another process took over node.id {broker_id}; this one stops")]
    Superseded { broker_id: BrokerId },

    #[error("broker {broker_id} was unregistered; this process stops, and would register as a new broker")]
    Unregistered { broker_id: BrokerId },

    #[error("a part of the broker failed while it applied metadata: {0}")]
    Apply(#[from] JoinError),
}

/// Why a subscription ended.
enum Ended {
    /// Cut off or refused for now: go on with the next controller.
    Retry(String),
    /// The controller says that we are ahead of it.
    Ahead(String),
    Fatal(LoaderError),
}

pub struct MetadataLoader {
    pub broker_id: BrokerId,
    pub channel: Arc<ControllerChannel>,
    pub store: MetadataStore,
    pub publisher: Arc<MetadataPublisher>,
    /// The epoch of this process's registration, `None` until it is registered.
    pub registered: watch::Receiver<Option<BrokerEpoch>>,
    /// Where the lifecycle learns that the image holds the registration and has been applied.
    pub caught_up: watch::Sender<bool>,
    /// [`AHEAD_PATIENCE`]; tests have less.
    pub ahead_patience: Duration,
}

struct Progress {
    image: Arc<MetadataImage>,
    /// The image that the parts of the broker know; `None` before the first publication.
    published: Option<Arc<MetadataImage>>,
    /// The controller of the newest subscription knows what this broker has.
    accepted: bool,
    snapshot: BytesMut,
    to_store: watch::Sender<Learned>,
}

impl MetadataLoader {
    /// Runs until cancelled; then keeps what was learned.
    pub async fn run(mut self, shutdown: CancellationToken) -> Result<(), LoaderError> {
        let store = self.store.clone();
        let image = Arc::new(spawn_blocking(move || store.load()).await?);
        let (to_store, images) =
            watch::channel(Learned { image: image.clone(), commits_after: image.offset });
        let keeping = self.store.clone().keep(image.offset, images);
        let following = async move {
            let mut progress =
                Progress { image, published: None, accepted: false, snapshot: BytesMut::new(), to_store };
            self.follow(&mut progress, &shutdown).await
        };
        let (outcome, kept) = tokio::join!(following, keeping);
        kept?;
        outcome
    }

    async fn follow(
        &mut self,
        progress: &mut Progress,
        shutdown: &CancellationToken,
    ) -> Result<(), LoaderError> {
        let mut next = 0_usize;
        let mut pauses = Pauses::between(RETRY_INTERVAL, MAX_RETRY_INTERVAL);
        let (began, mut ahead) = (Instant::now(), Refusals::default());
        let mut ahead_in_a_row = 0_usize;
        // Without a quorum this goes on for hours: each controller's failure is told once until one serves.
        let mut told: HashSet<String> = HashSet::new();
        while !shutdown.is_cancelled() {
            // They may have changed: the quorum's members come and go.
            let controllers = self.channel.controllers();
            let controller = &controllers[next % controllers.len()];
            let address = &controller.address;
            next += 1;
            let offset_before = progress.image.offset;
            let ended = tokio::select! {
                () = shutdown.cancelled() => return Ok(()),
                ended = self.subscription(controller, progress) => ended,
            };
            if progress.accepted {
                told.clear();
            }
            if progress.image.offset > offset_before {
                pauses.reset();
            }
            // Only the quorum's leader can say that this broker is ahead of it. Refusals of other controllers come in
            // between, and say nothing about that.
            if progress.accepted {
                ahead = Refusals::default();
                ahead_in_a_row = 0;
            }
            match ended {
                Ended::Fatal(error) => return Err(error),
                Ended::Retry(reason) if progress.accepted => {
                    info!(controller = %address, %reason, "metadata subscription ended, subscribing elsewhere");
                }
                Ended::Retry(reason) if told.insert(address.clone()) => {
                    info!(controller = %address, %reason, "no metadata subscription, trying on");
                }
                Ended::Retry(reason) => debug!(controller = %address, %reason, "no metadata subscription"),
                Ended::Ahead(refusal) => {
                    ahead_in_a_row += 1;
                    let lasted = ahead.note(began.elapsed());
                    let majority = controllers.len() / 2 + 1;
                    if ahead_in_a_row >= majority && lasted >= self.ahead_patience {
                        let path = self.store.path().display().to_string();
                        return Err(LoaderError::AheadOfQuorum {
                            offset: progress.image.offset,
                            refusal,
                            path,
                        });
                    }
                    debug!(controller = %address, %refusal, "this controller is behind");
                }
            }
            // The next controller in the list may hang, and the active one has just answered.
            let active =
                self.channel.pulses.active_address().filter(|active| progress.accepted && active != address);
            if let Some(index) = controllers.iter().position(|known| Some(&known.address) == active.as_ref())
            {
                next = index;
                continue;
            }
            if next.is_multiple_of(controllers.len()) {
                tokio::select! {
                    () = shutdown.cancelled() => return Ok(()),
                    () = pauses.wait() => {}
                }
            }
        }
        Ok(())
    }

    /// One subscription, from its request to its end.
    async fn subscription(&mut self, controller: &Controller, progress: &mut Progress) -> Ended {
        progress.snapshot.clear();
        progress.accepted = false;
        match timeout(SUBSCRIBE_TIMEOUT, controller.prove(self.channel.cluster_id())).await {
            Ok(Ok(())) => {}
            Ok(Err(status)) => return Ended::Retry(status.message().to_owned()),
            Err(_) => return Ended::Retry("it did not say who it is in time".to_owned()),
        }
        let address = &controller.address;
        let mut client = MetadataClient::new(controller.channel.clone())
            .max_decoding_message_size(SUBSCRIPTION_MESSAGE_BYTES);
        let request = SubscribeRequest {
            cluster_id: self.channel.cluster_id().to_owned(),
            broker_id: self.broker_id.0,
            offset: progress.image.offset.0,
            term: progress.image.term.0,
        };
        let mut stream = match timeout(SUBSCRIBE_TIMEOUT, client.subscribe(request)).await {
            Ok(Ok(response)) => response.into_inner().peekable(),
            Ok(Err(status)) => return ended(&status),
            Err(_) => return Ended::Retry("no answer in time".to_owned()),
        };
        progress.accepted = true;
        info!(controller = %address, offset = progress.image.offset.0, "metadata subscription begins");
        loop {
            match self.next_step(controller.node_id, &mut stream, progress).await {
                Ok(()) => {}
                Err(ended) => return ended,
            }
        }
    }

    async fn next_step(
        &mut self,
        controller_id: i32,
        stream: &mut Peekable<Streaming<SubscribeResponse>>,
        progress: &mut Progress,
    ) -> Result<(), Ended> {
        let message = tokio::select! {
            message = stream.next() => message,
            // A controller that hangs, or that has lost its quorum, keeps the stream open and sends nothing.
            () = self.channel.pulses.overtaken(controller_id, progress.image.offset) => {
                return Err(Ended::Retry("it is behind the active controller".to_owned()));
            }
            // The registration may become known after the image has come to hold it.
            changed = self.registered.changed(), if progress.published.is_none() => {
                if changed.is_err() {
                    return Err(Ended::Retry("the broker stops".to_owned()));
                }
                return self.publish(progress, MetadataDelta::default()).await.map_err(Ended::Fatal);
            }
        };
        let response = match message {
            Some(Ok(response)) => with_arrived_batches(response, stream),
            None => return Err(Ended::Retry("the controller ended it".to_owned())),
            Some(Err(status)) => return Err(broken_off(&status)),
        };
        let mut delta = MetadataDelta::default();
        if !response.snapshot.is_empty() || response.snapshot_last {
            self.take_snapshot(&response, progress, &mut delta)?;
        }
        if !response.batches.is_empty() {
            let image = replay(&progress.image, &response.batches, &mut delta)?;
            progress.image = Arc::new(image);
        }
        let has_more_than_commits = match delta.tiers.is_empty() {
            true => !response.batches.is_empty(),
            false => has(&response, |record| !matches!(record, MetadataRecord::RemoteEnd { .. })),
        };
        progress.to_store.send_modify(|learned| {
            learned.image = progress.image.clone();
            if delta.everything || has_more_than_commits {
                learned.commits_after = learned.image.offset;
            }
        });
        if !delta.is_empty() || progress.published.as_ref().is_some_and(|p| p.offset != progress.image.offset)
        {
            self.publish(progress, delta).await.map_err(Ended::Fatal)?;
        }
        Ok(())
    }

    fn take_snapshot(
        &self,
        response: &SubscribeResponse,
        progress: &mut Progress,
        delta: &mut MetadataDelta,
    ) -> Result<(), Ended> {
        if progress.snapshot.len() + response.snapshot.len() > MAX_SNAPSHOT_BYTES {
            return Err(Ended::Retry("its snapshot is larger than any cluster's".to_owned()));
        }
        progress.snapshot.extend_from_slice(&response.snapshot);
        if !response.snapshot_last {
            return Ok(());
        }
        let bytes = std::mem::take(&mut progress.snapshot);
        let image = snapshot::read(&bytes).map_err(|error| match error {
            // The CRC fits, so the bytes are those of the controller. Other controllers have the same metadata, so it
            // is of no use to ask them.
            CodecError::UnknownVersion(_) | CodecError::Unknown { .. } | CodecError::Malformed { .. } => {
                Ended::Fatal(LoaderError::Replay(error.to_string()))
            }
            error => Ended::Retry(format!("its snapshot: {error}")),
        })?;
        // Offsets prove nothing: controllers that a recovery gave up, or that were restored to an older copy, come to
        // the same ones again.
        let (offset, term) = (progress.image.offset, progress.image.term);
        if image.history(offset, term) != History::Shared {
            return Err(Ended::Retry(format!(
                "its snapshot at {} lacks the batch at {offset} of term {term}, which this broker has",
                image.offset
            )));
        }
        info!(offset = image.offset.0, bytes = bytes.len(), "metadata snapshot loaded");
        progress.image = Arc::new(image);
        *delta = MetadataDelta::everything();
        Ok(())
    }

    /// Tells the parts of the broker, once the image holds this process's registration.
    async fn publish(&self, progress: &mut Progress, delta: MetadataDelta) -> Result<(), LoaderError> {
        let after = progress.image.clone();
        let registration = *self.registered.borrow();
        let (before, delta) = match &progress.published {
            Some(before) => (before.clone(), delta),
            None => {
                // A broker's epoch is the offset of its registration record.
                if registration.is_none_or(|epoch| after.offset.0 < epoch.0) {
                    return Ok(());
                }
                (Arc::default(), MetadataDelta::everything())
            }
        };
        // In its successor's image this process would lead, fetch and close its logs in the other's name.
        let own = after.brokers.get(&self.broker_id).map(|broker| broker.broker_epoch);
        if own > registration {
            return Err(LoaderError::Superseded { broker_id: self.broker_id });
        }
        // It was fenced then, and would stay so for ever, its heartbeats refused.
        if own.is_none() && before.brokers.contains_key(&self.broker_id) {
            return Err(LoaderError::Unregistered { broker_id: self.broker_id });
        }
        let publisher = self.publisher.clone();
        let published = after.clone();
        // Applying creates and deletes logs: blocking work.
        spawn_blocking(move || publisher.publish(&before, &delta, &published)).await?;
        let offset = after.offset.0;
        if progress.published.replace(after).is_none() {
            info!(offset, "caught up with the metadata log to this broker's registration");
            self.caught_up.send_replace(true);
        }
        Ok(())
    }
}

/// If `first` has a cut, adds the batches that have arrived behind it. A step that cuts logs syncs several checkpoints,
/// however few logs it cuts. A release ends the step, so that no producer waits for the cuts behind that release.
fn with_arrived_batches(
    mut first: SubscribeResponse,
    stream: &mut Peekable<impl Stream<Item = Result<SubscribeResponse, tonic::Status>> + Unpin>,
) -> SubscribeResponse {
    let releases = |response: &_| has(response, |record| matches!(record, MetadataRecord::Release { .. }));
    if !has(&first, |record| matches!(record, MetadataRecord::Cut { .. })) || releases(&first) {
        return first;
    }
    let is_batches = |response: &SubscribeResponse| response.snapshot.is_empty() && !response.snapshot_last;
    for _ in 1..MOST_MESSAGES {
        let next = Pin::new(&mut *stream).next_if(|message| message.as_ref().is_ok_and(is_batches));
        let Some(Some(Ok(next))) = next.now_or_never() else { break };
        let is_last = releases(&next);
        first.batches.extend(next.batches);
        if is_last {
            break;
        }
    }
    first
}

/// `replay` tells of a batch that cannot be read.
fn has(response: &SubscribeResponse, is_wanted: fn(&MetadataRecord) -> bool) -> bool {
    let mut batches = response.batches.iter().flat_map(codec::decode).flatten();
    batches.any(|batch| batch.records.iter().any(is_wanted))
}

fn ended(status: &tonic::Status) -> Ended {
    let reason = status.message().to_owned();
    if status.code() == Code::OutOfRange { Ended::Ahead(reason) } else { Ended::Retry(reason) }
}

/// A controller says "ahead" only before the stream begins. Later, the same code comes from this broker's decoder.
fn broken_off(status: &tonic::Status) -> Ended {
    Ended::Retry(status.message().to_owned())
}

fn replay(
    before: &MetadataImage,
    frames: &[Bytes],
    delta: &mut MetadataDelta,
) -> Result<MetadataImage, Ended> {
    let mut image = before.clone();
    for frame in frames {
        let batches =
            codec::decode(frame).map_err(|error| Ended::Fatal(LoaderError::Replay(error.to_string())))?;
        for batch in &batches {
            replay_batch(&mut image, batch, delta)?;
        }
    }
    Ok(image)
}

fn replay_batch(
    image: &mut MetadataImage,
    batch: &MetadataBatch,
    delta: &mut MetadataDelta,
) -> Result<(), Ended> {
    // A resumed stream may begin with what is known already.
    if batch.offset <= image.offset {
        return Ok(());
    }
    image.apply(batch, delta).map_err(|error| match error {
        common::metadata::ApplyError::NotSuccessor { .. } => Ended::Retry(format!("a gap: {error}")),
        common::metadata::ApplyError::Contradiction { .. } => {
            Ended::Fatal(LoaderError::Replay(error.to_string()))
        }
    })
}

#[cfg(test)]
mod tests {
    use common::ids::{Association, DirectoryId, LeaderEpoch, Offset, Term, TopicId};
    use common::metadata::record::CutKind;
    use futures::stream;

    use super::*;

    #[test]
    fn a_step_with_a_cut_takes_what_has_arrived_up_to_a_release() {
        let message = |record| {
            let (term, offset) = (Term(1), MetadataOffset(1));
            let batch = MetadataBatch {
                term,
                offset,
                predecessor_term: term,
                timestamp_ms: 0,
                records: vec![record],
            };
            SubscribeResponse {
                batches: vec![codec::encode(&batch, i16::MAX).unwrap()],
                ..Default::default()
            }
        };
        let cut = message(MetadataRecord::Cut {
            topic_id: TopicId::ZERO,
            partition: 0,
            kind: CutKind::Preparing,
            association: Some(Association(1)),
            offset: Offset(5),
            leader_epoch: LeaderEpoch(1),
            broker_id: BrokerId(1),
            directory: DirectoryId::ZERO,
            log_end: None,
        });
        let other = message(MetadataRecord::Mirror { name: "m".into() });
        let release = message(MetadataRecord::Release {
            topic_id: TopicId::ZERO,
            partition: 0,
            association: Association(1),
            offset: Offset(5),
            source_cluster_id: "source".to_owned(),
            checked_cut_id: -1,
        });
        let snapshot = SubscribeResponse { snapshot_last: true, ..Default::default() };
        let sent = [&other, &cut, &other, &cut, &release, &cut, &snapshot, &cut]
            .map(|response| Ok(response.clone()));
        let broken = [Err(tonic::Status::aborted("")), Ok(cut)];
        let mut stream = stream::iter(sent).chain(stream::iter(broken)).chain(stream::pending()).peekable();
        let mut steps = Vec::new();
        while let Some(Some(first)) = stream.next().now_or_never() {
            steps.push(first.ok().map(|first| with_arrived_batches(first, &mut stream).batches.len()));
        }
        assert_eq!(steps, [Some(1), Some(4), Some(1), Some(0), Some(1), None, Some(1)]);
    }

    #[test]
    fn a_message_above_the_limit_does_not_mean_that_the_broker_is_ahead() {
        let status = tonic::Status::out_of_range("decoded message length too large");
        assert!(matches!(broken_off(&status), Ended::Retry(reason) if reason == status.message()));
    }
}
