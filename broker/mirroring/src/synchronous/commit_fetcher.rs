//! The task of a mirror's coordinator that fetches the decided commits from each broker of the source, stores them in
//! the journal, and tells the source in its next fetch (ADR 75).

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::CoordinatorError;
use common::metadata::MetadataImage;
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::names::MIRROR_COMMITS_PREFIX;
use common::pauses::Pauses;
use common::process::fault;
use common::process::task::spawn_on;
use kagami_mirror::reason::{Reason, ReasonCode};
use parking_lot::Mutex;
use protocol::mirror::commits::{FetchCommitsRequest, FetchCommitsResponse};
use protocol::{ApiKey, ErrorCode, Request, Response};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, warn};

use super::commit_lines::CommitLines;
use crate::Mirroring;
use crate::coordinator::codec::too_large_words;
use crate::coordinator::service::Receipt;
use crate::metadata_sync::findings::printable;
use crate::source::SourceClient;
use crate::source::client::unexpected;
use crate::state::SourceFailure;

const BETWEEN_LISTINGS: Duration = Duration::from_secs(1);
const LONGEST_WAIT_MS: i32 = 500;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const LARGEST_ANSWER_BYTES: usize = 64 << 20;
/// From one fetch to the next, if nothing new was stored. The source offers the other commits again at once.
const WITHOUT_NEWS: Duration = Duration::from_millis(100);
/// Before a new connection. The pause doubles while no connection brings an answer.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The source writes each denial into its audit log.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(3);

/// Whatever the mode: the source may wait until it has accepted `off`.
pub fn is_wanted(image: &MetadataImage, mirror: &str) -> bool {
    let Some(request) = image.synchronous.requests.get(mirror) else { return false };
    let mut topics =
        request.topics.keys().chain(request.leaving.keys()).filter_map(|id| image.topic_by_id(*id));
    topics.any(|topic| topic.is_copy_in(mirror) && image.sync_request_of(topic).is_some())
}

/// Keeps one task for each broker that the source names.
pub async fn run(mirroring: Arc<Mirroring>, mirror: Arc<str>) {
    let client = Arc::new(mirroring.manager.mirrors().own_client(&mirror, &mirroring.cache.image()));
    let lines = mirroring.sync_findings.commit_lines(&mirror);
    let mut tasks: BTreeMap<(i32, String), AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        if let Some(shared) = mirroring.manager.source(&mirror, &mirroring.cache.image()) {
            client.reconfigure((*shared.settings()).clone(), (*shared.identity()).clone());
        }
        if let Ok(listing) = Box::pin(client.metadata(Some(&[]))).await {
            lines.lock().follow(listing.brokers.keys().copied().collect());
            let mut before = std::mem::take(&mut tasks);
            for (broker, (host, port)) in listing.brokers {
                let key = (broker, format!("{host}:{port}"));
                let task = before.remove(&key).filter(|task| !task.is_finished()).unwrap_or_else(|| {
                    let line = Line {
                        mirroring: mirroring.clone(),
                        client: client.clone(),
                        lines: lines.clone(),
                        broker,
                        address: key.1.clone(),
                        pauses: Pauses::between(FIRST_PAUSE, LONGEST_PAUSE),
                        refusal: None,
                    };
                    AbortOnDropHandle::new(spawn_on(&mirroring.runtime, "mirror-commit-line", line.run()))
                });
                tasks.insert(key, task);
            }
        }
        sleep(BETWEEN_LISTINGS).await;
    }
}

/// To one broker of the source.
struct Line {
    mirroring: Arc<Mirroring>,
    client: Arc<SourceClient>,
    lines: Arc<Mutex<CommitLines>>,
    broker: i32,
    address: String,
    pauses: Pauses,
    /// The last one in the log.
    refusal: Option<String>,
}

impl Line {
    async fn run(mut self) {
        loop {
            // New settings are no failure, so the last answer counts until it is too old.
            let Err(reason) = Box::pin(self.serve()).await else { continue };
            let is_refused = reason.code == ReasonCode::SyncRefused;
            self.note(Some(reason));
            sleep(if is_refused { PAUSE_AFTER_REFUSAL } else { self.pauses.after_failure() }).await;
        }
    }

    /// One connection, until it fails or the mirror's settings change.
    async fn serve(&mut self) -> Result<(), Reason> {
        let (client, mirroring) = (self.client.clone(), self.mirroring.clone());
        let (mirror, settings) = (&client.mirror, client.settings());
        let client_id = format!("broker-{}-commit-fetcher-mirror-{mirror}", mirroring.broker);
        let opened = client.open_watched(&self.address, &client_id, LARGEST_ANSWER_BYTES).await;
        let mut connection = opened.map_err(of_source)?;
        let version = connection.version_of(ApiKey::FetchCommits);
        let version = version.ok_or_else(|| Reason::new(ReasonCode::SyncRefused, "it lacks FetchCommits"))?;
        // The first fetch does not wait, so that the status soon knows of this line.
        let mut request = FetchCommitsRequest {
            copy_cluster_id: client.identity().own_cluster_id.clone().into(),
            mirror_name: mirror.to_string().into(),
            ..Default::default()
        };
        while Arc::ptr_eq(&settings, &client.settings()) {
            let began = Instant::now();
            let answer =
                connection.call(Request::FetchCommits(request.clone()), version, ANSWER_TIMEOUT).await;
            let answer = answer.map_err(|error| of_source(SourceFailure::CouldNotAsk(error.0)))?;
            let Response::FetchCommits(mut answer) = answer else {
                return Err(of_source(unexpected("FetchCommits")));
            };
            check(&answer, &request)?;
            self.pauses.reset();
            let told_before: HashSet<_> = request.stored.drain(..).collect();
            let trouble =
                match mirroring.states.store_commits(mirror, std::mem::take(&mut answer.commits)).await {
                    Ok(receipt) => {
                        self.lines.lock().note_ended(receipt.request_id, &answer);
                        let trouble = of_receipt(&receipt);
                        (request.request_id, request.stored) = (receipt.request_id, receipt.stored);
                        trouble
                    }
                    Err(error) => Some(of_store(&error)),
                };
            self.note(trouble);
            if request.stored.iter().any(|id| !told_before.contains(id)) {
                fault::point("mirror.commits.stored", mirror).await;
            } else if request.max_wait_ms > 0 {
                sleep_until(began + WITHOUT_NEWS).await;
            }
            request.max_wait_ms = LONGEST_WAIT_MS;
        }
        Ok(())
    }

    fn note(&mut self, trouble: Option<Reason>) {
        let (mirror, broker) = (&self.client.mirror, self.broker);
        match &trouble {
            None => self.refusal = None,
            Some(Reason { code: ReasonCode::SyncRefused, detail, .. }) => {
                if self.refusal.replace(detail.clone()).as_ref() != Some(detail) {
                    warn!(%mirror, broker, why = detail, "the journal does not get the source's commits");
                }
            }
            Some(reason) => debug!(%mirror, broker, why = reason.detail, "cannot fetch or store commits"),
        }
        self.lines.lock().note(broker, trouble.map_or(Ok(self.mirroring.clock.steady_ms()), Err));
    }
}

fn check(answer: &FetchCommitsResponse, request: &FetchCommitsRequest) -> Result<(), Reason> {
    match ErrorCode::from_peer(answer.error_code) {
        ErrorCode::None => Ok(()),
        ErrorCode::TopicAuthorizationFailed => {
            let name = format!("{MIRROR_COMMITS_PREFIX}{}", request.copy_cluster_id.as_str());
            let why =
                format!("the mirror's user needs READ and ALTER on the topic name {name} at the source");
            Err(Reason::new(ReasonCode::SyncRefused, why))
        }
        error => {
            let code = if error.retriable() { ReasonCode::SyncUnknown } else { ReasonCode::SyncRefused };
            Err(Reason::new(code, format!("FetchCommits: {}", error.name())))
        }
    }
}

fn of_source(failure: SourceFailure) -> Reason {
    let is_refusal = matches!(failure, SourceFailure::Failed(_));
    let code = if is_refusal { ReasonCode::SyncRefused } else { ReasonCode::SyncUnknown };
    Reason::new(code, printable(&failure.to_string()))
}

fn of_store(error: &CoordinatorError) -> Reason {
    let why = format!("{MIRROR_STATE_TOPIC} here does not store them: {error}");
    match error {
        CoordinatorError::TooLarge { .. } => Reason::new(ReasonCode::SyncRefused, too_large_words(&why)),
        _ => Reason::new(ReasonCode::SyncUnknown, why),
    }
}

fn of_receipt(receipt: &Receipt) -> Option<Reason> {
    if !receipt.is_complete {
        let why = "a record of the journal here cannot be read. Set mirror.sync.mode=off, and with a witness also \
                   mirror.automatic.failover=off. Wait for the state off, and set the old values again";
        return Some(Reason::new(ReasonCode::SyncRefused, why));
    }
    let left_out =
        || Reason::new(ReasonCode::SyncUnknown, "one has records in a topic that is not copied any more");
    receipt.failure.as_ref().map(of_store).or_else(|| receipt.has_left_out.then(left_out))
}
