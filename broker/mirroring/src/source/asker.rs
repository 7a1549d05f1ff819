//! Asks the source what partitions need to know before they cut or fetch: questions that wait together
//! travel together, so that a thousand partitions cost a handful of requests.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker_log::LogRange;
use common::ids::*;
use common::metadata::writer_epochs::WriterChain;
use common::process::concurrent::join_all;
use common::process::task::spawn_on;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use protocol::api::ApiKey;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use crate::deps::LocalPartition;
use crate::state::{
    Comparison, EpochEnd, FailureKind, FailureReason, LastMirrored, MirrorEvent, MirrorFacts, SourceBounds,
    SourceCheck, SourceFailure, SourceHistory, SourceLeader, SourcePosition, Token,
};

use super::client::SourceClient;
use super::comparing::Compared;
use super::continuity;
use super::lineage::{self, At};
use super::log_start::source_starts;
use super::metadata::by_leader;
use super::position::{self, Asked, Recorded};
use super::reader::{SourceBroker, read_ahead};
use super::writer_epochs::{self, Chains};

/// Questions in one round.
const ROUND_QUESTIONS: usize = 2_000;
/// Rounds under way at once: a hung broker of the source holds up its own partitions only.
const ROUNDS: usize = 4;
/// Logs compared at a time: each takes a few answers, one after the other.
const COMPARED_AT_ONCE: usize = 16;
/// The headers of so many partitions fit into one answer.
const READ_TOGETHER: usize = 256;
/// While no node of the source answers, a round keeps its turn so long for each of its questions. Else thousands of
/// partitions take the processor with their retries, just when a failover needs it.
const REST_FOR_A_QUESTION: Duration = Duration::from_micros(500);

#[derive(Clone, Debug)]
pub struct Question {
    pub id: TopicIdPartition,
    pub topic: Arc<str>,
    pub token: Token,
    pub kind: QuestionKind,
    pub local: LocalLog,
}

/// The log here, which is compared with the source's.
#[derive(Clone)]
pub struct LocalLog(pub Arc<dyn LocalPartition>);

impl fmt::Debug for LocalLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.log_range().fmt(f)
    }
}

#[derive(Clone, Debug)]
pub enum QuestionKind {
    /// Before the PREPARING cut.
    Position { facts: Arc<MirrorFacts> },
    /// Before a fetch. `seen`: the newest of the source's cuts seen so far; `last_epoch`: that of our last batch.
    Check {
        seen: Option<CutId>,
        bounds: bool,
        compare: bool,
        local_end: Offset,
        last_epoch: Option<LeaderEpoch>,
    },
}

#[derive(Clone, Debug)]
pub enum Answer {
    Event(TopicIdPartition, MirrorEvent),
    /// The source's cluster id, not recorded yet. Nothing else is asked before it is.
    FirstContact(String),
    /// Comes before the position, so the PREPARING cut can carry it.
    SourceChain(TopicIdPartition, Association, WriterChain),
}

pub type Answers = Arc<dyn Fn(Answer) + Send + Sync>;

/// The queue of one mirror. Dropped with its last handle.
#[derive(Clone)]
pub struct Asker {
    questions: mpsc::UnboundedSender<Question>,
}

impl Asker {
    /// The queue is bounded by its users: each partition has at most one question under way.
    pub fn start(
        runtime: &Handle,
        client: Arc<SourceClient>,
        answers: Answers,
        stop: CancellationToken,
    ) -> Asker {
        let (questions, mut queue) = mpsc::unbounded_channel();
        let own = runtime.clone();
        spawn_on(runtime, "mirror-asker", async move {
            let rounds = Arc::new(Semaphore::new(ROUNDS));
            let mut waiting = Vec::new();
            loop {
                let permit = rounds.clone().acquire_owned().await;
                tokio::select! {
                    () = stop.cancelled() => return,
                    count = queue.recv_many(&mut waiting, ROUND_QUESTIONS) => if count == 0 { return },
                }
                let (client, answers, round) =
                    (client.clone(), answers.clone(), std::mem::take(&mut waiting));
                let stop = stop.clone();
                spawn_on(&own, "mirror-questions", async move {
                    let _permit = permit;
                    let rest = REST_FOR_A_QUESTION * round.len() as u32;
                    tokio::select! {
                        () = stop.cancelled() => {}
                        () = ask_round(&client, round, &answers) => {}
                    }
                    if client.trouble().is_some() {
                        stop.run_until_cancelled(tokio::time::sleep(rest)).await;
                    }
                });
            }
        });
        Asker { questions }
    }

    pub fn ask(&self, question: Question) {
        // If the queue is closed, the mirror is gone, and nothing waits for the answer.
        let _ = self.questions.send(question);
    }
}

/// Asks outside of the queue, for somebody who waits. The source's cluster id, if it is news, goes to `contacts`.
pub async fn ask_positions(
    client: &SourceClient,
    questions: Vec<Question>,
    contacts: Answers,
) -> HashMap<TopicIdPartition, Result<SourcePosition, SourceFailure>> {
    let found: Arc<Mutex<HashMap<_, _>>> = Arc::default();
    let answers: Answers = {
        let found = found.clone();
        Arc::new(move |answer| match answer {
            Answer::Event(id, MirrorEvent::SourceAnswered { result, .. }) => {
                found.lock().insert(id, result);
            }
            contact @ Answer::FirstContact(_) => contacts(contact),
            Answer::Event(..) | Answer::SourceChain(..) => {}
        })
    };
    ask_round(client, questions, &answers).await;
    std::mem::take(&mut *found.lock())
}

/// One question with what was learned for it so far.
struct Pending {
    question: Question,
    leader: SourceLeader,
    recorded: Option<Recorded>,
    /// The source has told the topic's id.
    has_id: bool,
}

async fn ask_round(client: &SourceClient, questions: Vec<Question>, answers: &Answers) {
    if client.identity().source_cluster_id.is_none() {
        if let Some(reason) = client.take_refusal() {
            let why = SourceFailure::Failed(reason);
            return questions.into_iter().for_each(|question| fail(answers, &question, why.clone()));
        }
        let why = match client.metadata(Some(&[])).await {
            Ok(found) => {
                if let Some(cluster_id) = found.cluster_id {
                    answers(Answer::FirstContact(cluster_id));
                }
                SourceFailure::CouldNotAsk("its cluster id is being recorded".to_owned())
            }
            Err(failure) => failure,
        };
        return questions.into_iter().for_each(|question| fail(answers, &question, why.clone()));
    }
    let topics: BTreeSet<Arc<str>> = questions.iter().map(|question| question.topic.clone()).collect();
    let topics: Vec<Arc<str>> = topics.into_iter().collect();
    let metadata = match client.metadata(Some(&topics)).await {
        Ok(metadata) => metadata,
        Err(why) => return questions.into_iter().for_each(|question| fail(answers, &question, why.clone())),
    };
    let mut pending = Vec::new();
    for question in questions {
        let has_id = metadata.topics.get(&question.topic).is_some_and(|topic| topic.id.is_some());
        match metadata.leader_of(&question.topic, question.id) {
            Ok(leader) => pending.push(Pending { question, leader, recorded: None, has_id }),
            Err(why) => fail(answers, &question, why),
        }
    }
    // The epoch is known; now the cuts, and only then anything is fetched under that epoch (rules.md#source-epochs).
    let pending = match client.serves(ApiKey::LastMirroredOffsets).await {
        Ok(false) => {
            let chains = writer_epochs::of_kafka(client, pending.iter().map(|one| one.question.id.topic_id));
            tell_chains(&pending, &chains, answers);
            pending
        }
        Ok(true) => with_positions(client, pending, answers).await,
        Err(why) => {
            return pending.into_iter().for_each(|pending| fail(answers, &pending.question, why.clone()));
        }
    };
    let leaders = by_leader(pending.into_iter().map(|pending| (pending.leader.clone(), pending)));
    join_all(leaders.into_iter().map(|(address, pending)| ask_leader(client, address, pending, answers)))
        .await;
}

async fn with_positions(client: &SourceClient, pending: Vec<Pending>, answers: &Answers) -> Vec<Pending> {
    let asked: Vec<Asked> = pending.iter().map(|pending| asked(client, &pending.question)).collect();
    let answer = position::call(client, &asked).await;
    tell_chains(&pending, &answer.as_ref().map(writer_epochs::chains_in).unwrap_or_default(), answers);
    let recorded = position::recorded_in(&answer, &asked);
    let mut known = Vec::with_capacity(pending.len());
    for (mut pending, recorded) in pending.into_iter().zip(recorded) {
        match recorded.and_then(|recorded| recorded.fits(pending.leader.epoch).map(|()| recorded)) {
            Ok(recorded) => {
                pending.recorded = Some(recorded);
                known.push(pending);
            }
            Err(why) => fail(answers, &pending.question, why),
        }
    }
    known
}

fn tell_chains(pending: &[Pending], chains: &Chains, answers: &Answers) {
    for Pending { question, .. } in pending {
        if let (QuestionKind::Position { facts }, Some(chain)) =
            (&question.kind, chains.get(&question.id.topic_id))
        {
            answers(Answer::SourceChain(question.id, facts.association, chain.clone()));
        }
    }
}

fn asked(client: &SourceClient, question: &Question) -> Asked {
    let seen = match &question.kind {
        // Cuts that an earlier copy has taken note of are in the offset of its release.
        QuestionKind::Position { facts } => {
            let identity = client.identity();
            let release = identity.source_cluster_id.as_ref().and_then(|source| facts.release_from(source));
            release.and_then(|release| release.checked_source_cut)
        }
        QuestionKind::Check { seen, .. } => *seen,
    };
    Asked { topic: question.topic.clone(), id: question.id, seen }
}

fn at(pending: &Pending) -> At {
    At {
        topic: pending.question.topic.clone(),
        partition: pending.question.id.partition,
        epoch: pending.leader.epoch,
    }
}

async fn ask_leader(client: &SourceClient, address: String, pending: Vec<Pending>, answers: &Answers) {
    let (positions, checks): (Vec<_>, Vec<_>) = pending
        .into_iter()
        .partition(|pending| matches!(pending.question.kind, QuestionKind::Position { .. }));
    if !positions.is_empty() {
        let places: Vec<At> = positions.iter().map(at).collect();
        let bounds = lineage::bounds(client, &address, &places).await;
        let asked = Vec::from_iter(positions.into_iter().zip(places).zip(bounds));
        for part in asked.chunks(READ_TOGETHER) {
            // Most comparisons end after their first read.
            let firsts = Vec::from_iter(part.iter().filter_map(|((pending, at), bounds)| {
                let (logs, there) =
                    (comparison(client, &address, at, &pending.question), *bounds.as_ref().ok()?);
                let begin = comparison_begin(client, pending, logs.local.log_range(), there)?;
                Some((client.reach_of_copy(&at.topic), logs.first_read(there, begin)?))
            }));
            let ahead = read_ahead(firsts, |_| SourceBroker { client, address: &address }).await;
            let answer = async |index: usize| {
                let ((pending, at), bounds) = &part[index];
                let Question { id, token, .. } = pending.question;
                let logs =
                    Compared { ahead: ahead.get(&id), ..comparison(client, &address, at, &pending.question) };
                let result = async { position_of(logs, pending, bounds.clone()?).await }.await;
                answers(Answer::Event(id, MirrorEvent::SourceAnswered { token, result }));
            };
            stream::iter(0..part.len()).map(answer).buffer_unordered(COMPARED_AT_ONCE).collect::<()>().await;
        }
    }
    let checks = without_rings(client, &address, checks, answers).await;
    if checks.is_empty() {
        return;
    }
    let bounds = checked_bounds(client, &address, &checks).await;
    let ends = checked_epochs(client, &address, &checks).await;
    let comparisons = compared(client, &address, &checks).await;
    let places = Vec::from_iter(checks.iter().map(at));
    let log_ends = lineage::leader_log_ends(client, &address, &places).await;
    for (pending, log_end) in checks.into_iter().zip(log_ends) {
        let id = pending.question.id;
        let result =
            check_of(client, &pending, bounds.get(&id), ends.get(&id), log_end, comparisons.get(&id));
        let token = pending.question.token;
        answers(Answer::Event(id, MirrorEvent::SourceChecked { token, result }));
    }
}

/// Fails the partitions that the source copies from here, as after the restore of a cluster from before its failover.
async fn without_rings(
    client: &SourceClient,
    address: &str,
    mut checks: Vec<Pending>,
    answers: &Answers,
) -> Vec<Pending> {
    let is_read_only = |pending: &Pending| {
        pending
            .recorded
            .is_some_and(|recorded| matches!(recorded.last_mirrored, LastMirrored::NotWritable { .. }))
    };
    if checks.iter().any(is_read_only) {
        let copied = position::copied_back(client, address).await;
        let is_in_ring = |pending: &mut Pending| {
            is_read_only(pending)
                && copied.contains(&(pending.question.topic.clone(), pending.question.id.partition))
        };
        let advice = "run `kagami mirror failover` at the cluster that has the newest records";
        for pending in checks.extract_if(.., is_in_ring) {
            fail(
                answers,
                &pending.question,
                SourceFailure::Failed(FailureReason::new(FailureKind::NoWritableSide, advice)),
            );
        }
    }
    checks
}

/// Up to where both logs were equal once. `None`: they are not compared.
fn comparison_begin(
    client: &SourceClient,
    Pending { question, recorded, .. }: &Pending,
    local: LogRange,
    there: SourceBounds,
) -> Option<Offset> {
    let QuestionKind::Position { facts } = &question.kind else { return None };
    let history = SourceHistory {
        last_mirrored: recorded.map_or(LastMirrored::NotSupported, |recorded| recorded.last_mirrored),
        lowest_cut_since: recorded.and_then(|recorded| recorded.cuts.lowest_since),
        checked_own_cut: recorded.and_then(|recorded| recorded.checked_own_cut),
    };
    let source = client.identity().source_cluster_id.clone().unwrap_or_default();
    let begin = facts.comparison_begin(&source, &history, local)?.min(local.log_end).min(there.log_end);
    let is_read_only = matches!(history.last_mirrored, LastMirrored::NotWritable { .. });
    (!is_read_only && local.log_end > Offset::ZERO && there.log_end > Offset::ZERO).then_some(begin)
}

async fn position_of(
    logs: Compared<'_>,
    pending: &Pending,
    bounds: SourceBounds,
) -> Result<SourcePosition, SourceFailure> {
    let (client, address, question) = (logs.client, logs.address, &pending.question);
    let QuestionKind::Position { facts } = &question.kind else {
        return Err(SourceFailure::CouldNotAsk("not a question of a position".to_owned()));
    };
    let recorded = pending.recorded;
    let mut last_mirrored = recorded.map_or(LastMirrored::NotSupported, |recorded| recorded.last_mirrored);
    let is_read_only = matches!(last_mirrored, LastMirrored::NotWritable { .. });
    if facts.recopy && is_read_only {
        let mirrors_other = position::mirrors_other(client, address, &asked(client, question)).await?;
        last_mirrored = LastMirrored::NotWritable { mirrors_other };
    }
    let local = question.local.0.log_range();
    let shared_end = match comparison_begin(client, pending, local, bounds) {
        Some(begin) => logs.shared_end(bounds, begin, facts.recopy).await?,
        None => None,
    };
    let newest_cut = recorded.and_then(|recorded| recorded.cuts.newest);
    let SourceBounds { log_start, log_end } = bounds;
    // A log has no gaps, so older records can only stay if they reach up to the source's log.
    let log_start = match log_start <= shared_end.unwrap_or(local.log_end) {
        true => source_starts(client, &question.topic, recorded).followed(log_start, local.log_start),
        false => log_start,
    };
    Ok(SourcePosition { log_start, log_end, last_mirrored, newest_cut, local, shared_end })
}

fn comparison<'a>(
    client: &'a SourceClient,
    address: &'a str,
    at: &'a At,
    question: &'a Question,
) -> Compared<'a> {
    Compared { client, address, at, topic_id: question.id.topic_id, local: &*question.local.0, ahead: None }
}

/// For partitions whose last batch the source did not have.
async fn compared(client: &SourceClient, address: &str, checks: &[Pending]) -> Found<Comparison> {
    let wanted: Vec<&Pending> = checks
        .iter()
        .filter(|pending| matches!(pending.question.kind, QuestionKind::Check { compare: true, .. }))
        .collect();
    if wanted.is_empty() {
        return Found::new();
    }
    let places: Vec<At> = wanted.iter().map(|pending| at(pending)).collect();
    let bounds = lineage::bounds(client, address, &places).await;
    let compare = async |((pending, at), bounds): ((&Pending, &At), Result<SourceBounds, SourceFailure>)| {
        let found = async {
            let there = bounds?;
            let local_end = pending.question.local.0.log_range().log_end;
            let found = comparison(client, address, at, &pending.question).search(there, local_end).await?;
            let reached = found.agreement.end;
            let differs_from = (reached < local_end.min(there.log_end)).then_some(reached);
            Ok(Comparison { differs_from, source_compacts: found.source_compacts })
        };
        (pending.question.id, found.await)
    };
    stream::iter(wanted.into_iter().zip(&places).zip(bounds))
        .map(compare)
        .buffer_unordered(COMPARED_AT_ONCE)
        .collect()
        .await
}

type Found<T> = HashMap<TopicIdPartition, Result<T, SourceFailure>>;

async fn checked_bounds(client: &SourceClient, address: &str, checks: &[Pending]) -> Found<SourceBounds> {
    let wanted: Vec<&Pending> = checks
        .iter()
        .filter(|pending| matches!(pending.question.kind, QuestionKind::Check { bounds: true, .. }))
        .collect();
    if wanted.is_empty() {
        return Found::new();
    }
    let places: Vec<At> = wanted.iter().map(|pending| at(pending)).collect();
    let found = lineage::log_bounds(client, address, &places).await;
    wanted.into_iter().map(|pending| pending.question.id).zip(found).collect()
}

async fn checked_epochs(client: &SourceClient, address: &str, checks: &[Pending]) -> Found<Option<Offset>> {
    let wanted: Vec<(&Pending, LeaderEpoch)> = checks
        .iter()
        .filter_map(|pending| match pending.question.kind {
            QuestionKind::Check { last_epoch: Some(epoch), .. } => Some((pending, epoch)),
            _ => None,
        })
        .collect();
    // Such a source has no topic ids either, so the fetcher compares the last batch after each answer.
    if wanted.is_empty() || lineage::hides_epoch_ends(client, address).await {
        return Found::new();
    }
    let places: Vec<_> = wanted.iter().map(|(pending, epoch)| (at(pending), *epoch)).collect();
    let found = lineage::epoch_ends(client, address, &places).await;
    wanted.into_iter().map(|(pending, _)| pending.question.id).zip(found).collect()
}

fn check_of(
    client: &SourceClient,
    pending: &Pending,
    bounds: Option<&Result<SourceBounds, SourceFailure>>,
    end: Option<&Result<Option<Offset>, SourceFailure>>,
    leader_log_end: Option<Offset>,
    comparison: Option<&Result<Comparison, SourceFailure>>,
) -> Result<SourceCheck, SourceFailure> {
    let QuestionKind::Check { local_end, .. } = pending.question.kind else {
        return Err(SourceFailure::CouldNotAsk("not a check".to_owned()));
    };
    let local = pending.question.local.0.log_range();
    if let Some(Ok(there)) = bounds.filter(|_| !pending.has_id && local.log_start < local.log_end) {
        continuity::require_overlap(*there, local_end)?;
    }
    Ok(SourceCheck {
        leader: pending.leader.clone(),
        cuts: pending.recorded.map(|recorded| recorded.cuts),
        source_starts: source_starts(client, &pending.question.topic, pending.recorded),
        local_start: pending.question.local.0.log_range().log_start,
        local_end,
        end_of_last_epoch: match end.cloned().transpose()? {
            None => EpochEnd::NotAsked,
            Some(None) => EpochEnd::Unknown,
            Some(Some(end)) => EpochEnd::At(end),
        },
        leader_log_end,
        bounds: bounds.cloned().transpose()?,
        comparison: comparison.cloned().transpose()?,
    })
}

fn fail(answers: &Answers, question: &Question, why: SourceFailure) {
    let token = question.token;
    let event = match question.kind {
        QuestionKind::Position { .. } => MirrorEvent::SourceAnswered { token, result: Err(why) },
        QuestionKind::Check { .. } => MirrorEvent::SourceChecked { token, result: Err(why) },
    };
    answers(Answer::Event(question.id, event));
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::testing::{FakePartition, FakeSource, TOPIC, topic_id};

    #[tokio::test]
    async fn a_source_that_is_down_fails_only_so_many_questions_in_a_second() {
        let source = FakeSource::new(Vec::new());
        source.state.lock().refuse_connections = true;
        let (began, (sender, mut answered)) = (Instant::now(), mpsc::unbounded_channel());
        let answers: Answers = Arc::new(move |_| sender.send(began.elapsed()).unwrap());
        let asker = Asker::start(&Handle::current(), source.client(), answers, CancellationToken::new());
        let local = LocalLog(FakePartition::new(1));
        for partition in 0..10_000 {
            asker.ask(Question {
                id: TopicIdPartition::new(topic_id(), partition),
                topic: TOPIC.into(),
                token: Token { leadership: LeaderEpoch(1), association: Association(1), step: 0 },
                kind: QuestionKind::Check {
                    seen: None,
                    bounds: false,
                    compare: false,
                    local_end: Offset::ZERO,
                    last_epoch: None,
                },
                local: local.clone(),
            });
        }
        let mut in_first_second = 0;
        for _ in 0..10_000 {
            in_first_second += usize::from(answered.recv().await.unwrap() < Duration::from_secs(1));
        }
        assert!(in_first_second <= ROUNDS * ROUND_QUESTIONS, "{in_first_second}");
    }
}
