//! Starts, watches and cancels an *operation*: a change of a mirror, such as a failover, that the cluster stores and
//! finishes even if the command dies (ADR 58 and 86).

use std::collections::BTreeSet;
use std::time::Duration;

use kagami_mirror::operation::loss::{LossKind, Losses};
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::sides::borrowed_configs::lift_command;
use kagami_report::status::verdict::{code, sentence};
use protocol::ErrorCode;
use protocol::mirror::borrowed::Purpose;
use protocol::mirror::operations::{DescribedOperation, Kind, OperationTopic, Progress, State, Step};
use protocol::mirror::plan_mirror::PlannedTopic;
use protocol::mirror::{
    CancelMirrorOperationRequest, CommandNote, DescribeMirrorOperationsRequest, DescribeMirrorsRequest,
    StartMirrorOperationRequest,
};
use tokio::time::Instant;
use uuid::Uuid;

use super::configs::tools_for_source;
use super::{NOTHING_CHANGED, direct_requests, printable, text};
use crate::failure::{Failure, and};
use crate::session::Session;
use crate::terminal;

/// So long the cluster may hold one question. Then the command can show what the operation waits for.
pub const WAIT: Duration = Duration::from_millis(500);
/// The last answer must arrive before the command's time is over.
const LAST_ANSWER: Duration = Duration::from_millis(50);
/// The command's own time is over by then.
const CANCEL_PATIENCE: Duration = Duration::from_secs(3);

pub struct Operation {
    pub request: StartMirrorOperationRequest,
    /// The operator means the whole mirror. The request then names no topic.
    pub is_all: bool,
    /// The plan to which a person has agreed.
    pub shown: Option<Vec<PlannedTopic>>,
    /// The command has changed something before, so the refusal of an older request must not deny that.
    pub follows_change: bool,
}

impl Operation {
    pub fn new(kind: Kind, mirror: &str, command: CommandNote) -> Operation {
        let mut request = StartMirrorOperationRequest {
            id: command.id,
            mirror_name: text(mirror),
            kind,
            command,
            ..Default::default()
        };
        // The preview has waited for the leaders already.
        request.options.fail_fast = true;
        request.options.duration_ms = request.command.drill_ms;
        Operation { request, is_all: false, shown: None, follows_change: false }
    }

    /// An id of zero is not known.
    pub fn of_topics<'a>(mut self, topics: impl Iterator<Item = (&'a String, Uuid)>) -> Operation {
        let topics = topics.map(|(name, topic_id)| OperationTopic { name: text(name), topic_id });
        self.request.topics = Some(topics.collect());
        self
    }

    pub fn subject(&self) -> String {
        format!("mirror {}", self.request.mirror_name.as_str())
    }

    /// For a change that is no operation of its own.
    pub async fn send_as_older_request(self, session: &mut Session) -> Result<(), Failure> {
        Box::pin(direct_requests::send(session, self)).await.map_err(session.open_end())
    }

    /// When this returns, the leaders may still have their cuts and releases to make.
    pub async fn start(self, session: &mut Session) -> Result<DescribedOperation, Failure> {
        let what = self.subject();
        let Operation { mut request, is_all, shown, .. } = self;
        request.topics.take_if(|_| is_all);
        request.consent.up_to = shown.map(|plan| Losses::of_addition(&plan, LossKind::Local).listed());
        let response = Box::pin(session.change(&what, request)).await.map_err(session.open_end())?.response;
        let Some(started) = response.operation else {
            let (topic, why) = (response.refused_topic.as_deref(), response.error_message.as_deref());
            return Err(refusal(&what, topic, response.error_code, why).with_flags(&session.site().flags()));
        };
        let mut watched = Watched::new(started);
        while watched.runs() && watched.step() == Step::Checking {
            Box::pin(watched.advance(session)).await?;
        }
        let progress = &watched.told.progress;
        let topic = progress.reason.as_ref().and_then(|reason| reason.topic.as_deref());
        let why = progress.reason.as_ref().map(|reason| reason.text.as_str());
        match (progress.step, progress.state) {
            (Step::Checking, State::Failed) => Err(refusal(&what, topic, progress.error_code, why)),
            (Step::Checking, State::Cancelled) => Err(Failure::refused(format!(
                "{what}: {NOTHING_CHANGED}another command came after this command began ({})",
                why.unwrap_or("a cancel")
            ))),
            _ => Ok(watched.told),
        }
    }

    /// Makes the checks of `start`, and changes nothing.
    pub async fn validate(mut self, session: &mut Session) -> Result<(), Failure> {
        self.request.validate_only = true;
        Box::pin(self.start(session)).await.map(drop)
    }
}

fn refusal(what: &str, topic: Option<&str>, code: i16, why: Option<&str>) -> Failure {
    match topic {
        Some(topic) => {
            Failure::refused(format!("{what}: {NOTHING_CHANGED}{}", Failure::words(topic, code, why)))
        }
        None => Failure::code(what, code, why),
    }
}

/// An operation as the command has last seen it.
pub struct Watched {
    pub told: DescribedOperation,
    progress_line: terminal::Progress,
    /// The commands that lift the fence which a failback has found at Kafka.
    old_fence: Vec<String>,
}

impl Watched {
    fn new(told: DescribedOperation) -> Watched {
        Watched { told, progress_line: terminal::Progress::begin(), old_fence: Vec::new() }
    }

    pub async fn start(
        kagami: &mut Session,
        request: StartMirrorOperationRequest,
    ) -> Result<Watched, Failure> {
        let what = format!("mirror {}", request.mirror_name.as_str());
        let old_fence = match request.kind {
            Kind::FailbackToKafka if !request.validate_only => {
                Box::pin(fence_at_kafka(kagami, &request.mirror_name)).await
            }
            _ => Vec::new(),
        };
        let response = Box::pin(kagami.change(&what, request)).await.map_err(kagami.open_end())?.response;
        let what = response.refused_topic.as_deref().map_or(what.clone(), |topic| format!("{what}: {topic}"));
        match response.operation {
            Some(told) => Ok(Watched { old_fence, ..Watched::new(told) }),
            None => Err(Failure::code(&what, response.error_code, response.error_message.as_deref())),
        }
    }

    pub async fn of(kagami: &mut Session, id: Uuid) -> Result<Watched, Failure> {
        describe_one(kagami, DescribeMirrorOperationsRequest { id, ..Default::default() })
            .await
            .map(Watched::new)
    }

    /// The operation that an earlier command has begun, if it still runs.
    pub async fn running(kagami: &mut Session, mirror: &str, kind: Kind) -> Result<Option<Watched>, Failure> {
        let mut all = list(kagami, Some(mirror)).await?.into_iter().map(Watched::new);
        let mut found = all.find(|one| one.told.kind == kind && one.runs());
        if let Some(failback) = found.as_mut().filter(|_| kind == Kind::FailbackToKafka) {
            failback.old_fence = Box::pin(fence_at_kafka(kagami, mirror)).await;
        }
        Ok(found)
    }

    /// Runs the checks of `request`, and changes nothing. The result may be a failed operation.
    pub async fn dry_run(
        kagami: &mut Session,
        request: &StartMirrorOperationRequest,
    ) -> Result<Watched, Failure> {
        let request =
            StartMirrorOperationRequest { id: Uuid::new_v4(), validate_only: true, ..request.clone() };
        let mut watched = Watched::start(kagami, request).await?;
        while watched.runs() {
            watched.advance(kagami).await?;
        }
        Ok(watched)
    }

    pub fn runs(&self) -> bool {
        self.told.progress.state == State::Running
    }

    pub fn step(&self) -> Step {
        self.told.progress.step
    }

    pub fn topics(&self) -> Vec<String> {
        self.told.topics.iter().map(|topic| topic.name.to_string()).collect()
    }

    /// Waits up to `wait` for a change. The cluster answers as soon as it has one.
    pub async fn look(&mut self, kagami: &mut Session, wait: Duration) -> Result<(), Failure> {
        let left = kagami
            .time_left()
            .checked_sub(LAST_ANSWER)
            .ok_or_else(|| Failure::timed_out("the time is over"))?;
        let (id, seen_revision, max_wait_ms) =
            (self.told.id, self.told.revision, wait.min(left).as_millis() as i32);
        let request =
            DescribeMirrorOperationsRequest { id, max_wait_ms, seen_revision, ..Default::default() };
        self.told = describe_one(kagami, request).await?;
        Ok(())
    }

    /// As `look`, and tells what the operation waits for.
    async fn next_change(&mut self, kagami: &mut Session) -> Result<(), Failure> {
        let waits_for = self.told.progress.reason.as_ref().map(sentence);
        match (self.look(kagami, WAIT).await, waits_for) {
            (Err(failure), Some(reason)) => return Err(and(failure, &format!("Until then, {reason}"))),
            (Err(failure), None) => return Err(failure),
            (Ok(()), Some(reason)) if self.runs() => self.progress_line.show(&reason),
            (Ok(()), _) => {}
        }
        Ok(())
    }

    /// Waits for the end, or for one of these steps. A failure leaves the operation running.
    pub async fn until(&mut self, kagami: &mut Session, steps: &[Step]) -> Result<(), Failure> {
        while self.runs() && !steps.contains(&self.step()) {
            self.next_change(kagami).await?;
        }
        Ok(())
    }

    /// Waits a moment for a change. A command whose time is over takes an operation back that has changed nothing yet.
    pub async fn advance(&mut self, kagami: &mut Session) -> Result<(), Failure> {
        let Err(failure) = self.next_change(kagami).await else { return Ok(()) };
        if self.step() == Step::Checking {
            kagami.go_on_until(Instant::now() + CANCEL_PATIENCE);
            if self.ask_to_cancel(kagami).await.is_ok() && self.told.progress.state == State::Cancelled {
                return Err(and(failure, "Nothing was changed"));
            }
        }
        Err(self.with_fence(kagami.open_end()(failure), kagami))
    }

    /// Kafka has no timer for its fence. So a command that loses sight of the operation ends with the way to lift it.
    fn with_fence(&self, failure: Failure, kagami: &Session) -> Failure {
        let notes =
            self.told.progress.preview.iter().flat_map(|preview| &preview.notes).map(|note| &note.reason);
        let previewed = notes.filter(|reason| code(reason) == Some(ReasonCode::KafkaStaysFenced));
        let previewed =
            Vec::from_iter(previewed.filter_map(|reason| reason.command.as_deref().map(printable)));
        let (state, lifts) = match (self.told.kind, self.step()) {
            (Kind::SwitchoverFromKafka, Step::Releasing) => ("is fenced", &previewed),
            (Kind::SwitchoverFromKafka, Step::Ready | Step::Fenced | Step::Cancelling) => {
                ("may be fenced", &previewed)
            }
            (Kind::FailbackToKafka, Step::Checking | Step::Opening) => {
                ("may still be fenced", &self.old_fence)
            }
            _ => return failure,
        };
        if lifts.is_empty() {
            return failure;
        }
        let here = kagami.site().name();
        let advice = format!(
            "\nKafka {state}: its producers get MESSAGE_TOO_LARGE, and Kafka never lifts the fence by itself.\n\
             If {here} comes back, it continues the operation. If {here} is lost, make sure that it stays down, or \
             both clusters may accept writes. Then lift the fence:\n  {}",
            lifts.join("\n  ")
        );
        match failure {
            Failure::TimedOut(why) => Failure::TimedOut(why + &advice),
            Failure::Refused(why) => Failure::Refused(why + &advice),
            other => other,
        }
    }

    /// The cluster may need a moment more until the operation has ended.
    pub async fn cancel(&mut self, kagami: &mut Session) -> Result<(), Failure> {
        self.ask_to_cancel(kagami).await.map_err(|failure| match failure {
            Failure::TimedOut(_) => self.with_fence(failure, kagami),
            refused => refused,
        })
    }

    async fn ask_to_cancel(&mut self, kagami: &mut Session) -> Result<(), Failure> {
        self.told = cancel(kagami, self.told.id).await?.told;
        Ok(())
    }

    /// For an operation that has ended.
    pub fn outcome(&self) -> Result<(), Failure> {
        let Progress { state, step, reason, error_code, .. } = &self.told.progress;
        if *state == State::Done {
            return Ok(());
        }
        let why = reason.as_ref().map_or("another command has cancelled this one".to_owned(), |reason| {
            let command = reason.command.as_deref().filter(|line| !line.contains('$'));
            let mend = command.map(|line| format!(". To fix it, run: {line}")).unwrap_or_default();
            format!("{} [{}]{mend}", sentence(reason), reason.code.as_str())
        });
        let has_written = reason.as_ref().and_then(code) == Some(ReasonCode::ProbeAccepted);
        let why =
            if *step == Step::Checking && !has_written { format!("{why}. Nothing was changed") } else { why };
        let is_late = *error_code == ErrorCode::RequestTimedOut.code()
            || reason.as_ref().and_then(code) == Some(ReasonCode::PauseOver);
        Err(if is_late { Failure::timed_out(why) } else { Failure::refused(why) })
    }
}

/// Only advice depends on it, so a cluster that does not tell stops nothing.
async fn fence_at_kafka(kagami: &mut Session, mirror: &str) -> Vec<String> {
    let mirror_names = Some(vec![text(mirror)]);
    let request = DescribeMirrorsRequest { mirror_names, summary_only: true, ..Default::default() };
    let Some(described) = kagami.call(request).await.ok().and_then(|mut told| told.mirrors.pop()) else {
        return Vec::new();
    };
    if described.borrowed.is_empty() {
        return Vec::new();
    }
    let bootstrap = described.source_bootstrap.as_deref().unwrap_or_default();
    let tools = tools_for_source(kagami, mirror, bootstrap).await;
    let fences = described.borrowed.iter().filter(|one| one.purpose == Purpose::PermanentFence);
    fences.map(|one| printable(&lift_command(&tools, &one.topic, &one.keys))).collect()
}

/// The operation may go on for a moment, to take its steps back.
pub async fn cancel(kagami: &mut Session, id: Uuid) -> Result<Watched, Failure> {
    let name = kagami.site().name().to_owned();
    let response = Box::pin(kagami.change(&name, CancelMirrorOperationRequest { id, mirror_name: None }))
        .await?
        .response;
    Failure::check(&name, response.error_code, response.error_message.as_deref())?;
    response.operation.map(Watched::new).ok_or_else(|| Failure::not_told("the operation"))
}

/// Without the dry runs. `None`: of all mirrors.
pub async fn list(kagami: &mut Session, mirror: Option<&str>) -> Result<Vec<DescribedOperation>, Failure> {
    let request = DescribeMirrorOperationsRequest {
        mirror_name: mirror.map(text),
        knows_change_of_source: true,
        ..Default::default()
    };
    Ok(describe(kagami, request).await?.into_iter().filter(|operation| !operation.validate_only).collect())
}

/// An undo ends only when Apache Kafka accepts writes again (ADR 70). A repeated undo replaces the first one.
pub async fn await_undo(kagami: &mut Session, mirror: &str, topics: &[String]) -> Result<(), Failure> {
    let topics = BTreeSet::from_iter(topics.iter().map(String::as_str));
    let is_meant = |one: &Watched| {
        one.told.kind == Kind::Undo
            && one.runs()
            && one.told.topics.iter().any(|topic| topics.contains(topic.name.as_str()))
    };
    loop {
        let found = list(kagami, Some(mirror)).await?.into_iter().map(Watched::new).find(is_meant);
        let Some(mut undo) = found else { return Ok(()) };
        undo.until(kagami, &[]).await.map_err(kagami.open_end())?;
        if undo.told.progress.state != State::Cancelled {
            return undo.outcome();
        }
    }
}

async fn describe_one(
    kagami: &mut Session,
    request: DescribeMirrorOperationsRequest,
) -> Result<DescribedOperation, Failure> {
    describe(kagami, request).await?.pop().ok_or_else(|| Failure::not_told("the operation"))
}

async fn describe(
    kagami: &mut Session,
    request: DescribeMirrorOperationsRequest,
) -> Result<Vec<DescribedOperation>, Failure> {
    let name = kagami.site().name().to_owned();
    // As a change, the question outlasts an election of the controllers.
    let response = Box::pin(kagami.change(&name, request)).await?.response;
    Failure::check(&name, response.error_code, response.error_message.as_deref())?;
    Ok(response.operations)
}
