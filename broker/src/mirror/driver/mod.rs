//! Runs the operations of the mirrors that this broker coordinates (ADR 58). `common::mirror::operation` decides. The
//! driver keeps nothing that the next coordinator would need.

mod from_kafka;
mod switchover;
mod synchronous;
mod to_kafka;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use common::ids::MetadataOffset;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, Step};
use common::mirror::operation::switchover::runs as is_switchover;
use common::mirror::operation::to_kafka::runs as leads_to_kafka;
use common::mirror::operation::{Next, Observed, Question, next};
use common::mirror::reason::Refusal;
use common::process::fault;
use common::process::task::spawn_on;
use common::service::Principal;
use protocol::message::{decode_response_body, encode_request_body};
use protocol::mirror::mirror_commands::action;
use protocol::mirror::operations::StepProposal;
use protocol::mirror::plan_mirror::PlannedTopic;
use protocol::mirror::{ControlMirrorRequest, PlanMirrorRequest};
use protocol::outcome::first_error;
use protocol::proto::controller::ForwardRequest;
use protocol::{ApiKey, ErrorCode, Request};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::info;
use uuid::Uuid;

use self::synchronous::Coordinators;
use super::local::MirrorController;
use super::synchronous::holder;
use super::{Mirroring, plan};
use crate::metadata::{ControllerChannel, DynamicBrokerConfig};

const CHECK_AGAIN: Duration = Duration::from_millis(250);
/// The leaders usually end an operation sooner, and then nobody needs to know what they wait for.
const ASK_LEADERS_AFTER: Duration = Duration::from_secs(5);
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Driver {
    pub mirroring: Arc<Mirroring>,
    pub controller: Arc<ControllerChannel>,
    pub config: Arc<DynamicBrokerConfig>,
}

impl Driver {
    /// Keeps one task for each running operation.
    pub async fn run(self, shutdown: CancellationToken) {
        let driver = Arc::new(self);
        let mut images = driver.mirroring.cache.watch();
        let mut tasks: HashMap<Uuid, AbortOnDropHandle<()>> = HashMap::new();
        let mut pushes = to_kafka::Pushes::default();
        let mut synchronous = Coordinators::new(MirrorController(driver.controller.clone()));
        loop {
            if !tasks.is_empty() {
                fault::point("mirror.operation.hear", driver.mirroring.broker).await;
            }
            let image = images.borrow_and_update().clone();
            let mut before = std::mem::take(&mut tasks);
            for operation in image.operations.running() {
                if !driver.mirroring.states.coordinates_mirror(&operation.mirror) {
                    continue;
                }
                let (id, own) = (operation.id, driver.clone());
                let task = before.remove(&id).filter(|task| !task.is_finished()).unwrap_or_else(|| {
                    let driving = async move { own.drive(id).await };
                    AbortOnDropHandle::new(spawn_on(&driver.mirroring.runtime, "mirror-operation", driving))
                });
                tasks.insert(id, task);
            }
            pushes.follow(&driver, &image);
            synchronous.follow(&driver.mirroring, &image);
            drop((before, image));
            if !matches!(shutdown.run_until_cancelled(images.changed()).await, Some(Ok(()))) {
                return;
            }
        }
    }

    /// `None`: the operation has ended.
    pub fn operation(&self, id: Uuid) -> Option<Arc<MirrorOperation>> {
        self.mirroring.cache.image().operations.get(id).filter(|operation| operation.is_running()).cloned()
    }

    async fn drive(&self, id: Uuid) {
        match self.operation(id).map(|operation| operation.kind) {
            Some(kind) if is_switchover(kind) => Box::pin(switchover::drive(self, id)).await,
            Some(kind) if leads_to_kafka(kind) => Box::pin(to_kafka::drive(self, id)).await,
            Some(Kind::SwitchoverFromKafka) => Box::pin(from_kafka::drive(self, id)).await,
            _ => {}
        }
        let began = Instant::now();
        while let Some(operation) = self.operation(id) {
            if operation.progress.step != Step::Checking {
                sleep(ASK_LEADERS_AFTER).await;
            }
            Box::pin(self.round(&operation, began)).await;
            sleep(CHECK_AGAIN).await;
        }
    }

    async fn round(&self, operation: &MirrorOperation, began: Instant) {
        let (image, mut seen) = (self.mirroring.cache.image(), Observed::default());
        loop {
            seen.waited_ms = i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX);
            match next(operation, &image, &seen) {
                Next::Ask(Question::SourceTopics) => {
                    seen.source_topics = Some(self.source_topics(&operation.mirror).await)
                }
                Next::Ask(Question::Plan(request)) => {
                    seen.plan =
                        Some(self.plan(*request).await.map_err(|(code, why)| Refusal::new(code, why)));
                }
                Next::Ask(Question::WouldHold(wanted)) => {
                    let client = self.mirroring.manager.mirrors().own_client(&operation.mirror, &image);
                    seen.hold_refusal = Some(Box::pin(holder::refusal(&client, *wanted)).await);
                }
                Next::Propose(proposal) => {
                    fault::point("mirror.operation.propose", operation.kind.name()).await;
                    if let Err((_, why)) = self.propose(*proposal).await {
                        info!(operation = %operation.id, why, "the step of an operation was not taken");
                    }
                    return;
                }
                Next::Wait => return,
            }
        }
    }

    async fn source_topics(&self, mirror: &str) -> Result<Vec<OperationTopic>, Refusal> {
        let client =
            plan::source_of(&self.mirroring, mirror).map_err(|(code, why)| Refusal::new(code, why))?;
        let listing = client
            .metadata(None)
            .await
            .map_err(|failure| plan::source_refusal(&failure, failure.to_string()))?;
        let topics = listing.topics.values().filter(|topic| !topic.internal).map(|topic| OperationTopic {
            name: topic.name.to_string().into(),
            topic_id: listing.id_of(topic).map(|id| id.0).unwrap_or_default(),
        });
        Ok(topics.collect())
    }

    pub async fn plan(&self, request: PlanMirrorRequest) -> Result<Vec<PlannedTopic>, (ErrorCode, String)> {
        plan::of_mirror(&self.mirroring, self.config.current(), request).await
    }

    /// Ends when the image here holds what the controller knew at its answer.
    pub async fn propose(&self, proposal: StepProposal) -> Result<(), (ErrorCode, String)> {
        let request = ControlMirrorRequest {
            action: action::TAKE_STEP,
            proposal: Some(proposal),
            ..Default::default()
        };
        report(&self.mirroring, &self.controller, request).await
    }
}

/// A request that has no client. The channel names the broker.
pub async fn report(
    mirroring: &Mirroring,
    controller: &ControllerChannel,
    request: ControlMirrorRequest,
) -> Result<(), (ErrorCode, String)> {
    let broken = |why: String| (ErrorCode::UnknownServerError, why);
    let envelope = ForwardRequest {
        api_key: ApiKey::ControlMirror.code().into(),
        principal: Principal::anonymous().to_string(),
        client_address: "0.0.0.0:0".to_owned(),
        body: encode_request_body(&Request::ControlMirror(request), 0)
            .map_err(|error| broken(error.to_string()))?,
        for_the_broker: true,
        ..Default::default()
    };
    let answer = controller.forward(envelope, CONTROLLER_TIMEOUT).await;
    let answer = answer.map_err(|error| (ErrorCode::RequestTimedOut, error.to_string()))?;
    mirroring.cache.wait_for(MetadataOffset(answer.metadata_offset), CONTROLLER_TIMEOUT).await;
    let response = decode_response_body(ApiKey::ControlMirror, 0, answer.body)
        .map_err(|error| broken(error.to_string()))?;
    let Some((code, why)) = first_error(&response) else { return Ok(()) };
    Err((
        ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError),
        why.unwrap_or_default().to_string(),
    ))
}
