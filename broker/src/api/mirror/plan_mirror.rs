//! PlanMirror: a dry run that shows which local records AddTopicsToMirror would delete, even before the mirror exists.

use std::sync::Arc;

use common::metadata::operations::OperationTopic;
use common::process::task::spawn_on;
use common::service::Call;
use kagami_mirror::operation::source_change::is_other_source;
use protocol::ErrorCode;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::{PlanMirrorRequest, PlanMirrorResponse};
use protocol::rights::{Kind, Verb};
use tokio::time::timeout;

use super::check_mirror_source::{PATIENCE, given_settings, take_turn};
use super::{source_code, text};
use crate::api::BrokerContext;
use broker_mirroring::Mirroring;
use broker_mirroring::driver::plain::listed_topics;
use broker_mirroring::plan::{PEER_TIMEOUT, Plan, given_up, new_source_of, source_of};
use broker_mirroring::source::{SourceClient, SourceIdentity};

type Refusal = (ErrorCode, String);

pub async fn handle(call: &Call, broker: &BrokerContext, request: PlanMirrorRequest) -> PlanMirrorResponse {
    Box::pin(answer(call, broker, request)).await.unwrap_or_else(|(code, why)| PlanMirrorResponse {
        error_code: code.code(),
        error_message: Some(text(why)),
        ..Default::default()
    })
}

pub(super) async fn answer(
    call: &Call,
    broker: &BrokerContext,
    mut request: PlanMirrorRequest,
) -> Result<PlanMirrorResponse, Refusal> {
    let (mirroring, defaults) = (&broker.mirroring, broker.config.current());
    let (image, mirror) = (mirroring.cache.image(), Arc::<str>::from(request.mirror_name.as_str()));
    let configs = std::mem::take(&mut request.config);
    let has_configs = !configs.is_empty();
    if has_configs {
        call.require(Verb::Create, Kind::Mirror, &mirror)
            .map_err(|denied| (denied.code(), denied.to_string()))?;
    }
    let (client, turn) = match mirroring.manager.source(&mirror, &image) {
        Some(client) if has_configs && is_other_source(&image, &mirror, &request.new_source) => {
            let turn = take_turn().await?;
            let settings = given_settings(&mirror, configs).await?;
            (new_source_of(mirroring, &image, &request, Some(settings)).unwrap_or(client), Some(turn))
        }
        Some(client) => (new_source_of(mirroring, &image, &request, None).unwrap_or(client), None),
        None if has_configs => {
            let turn = take_turn().await?;
            (trial_client(call, mirroring, &mirror, configs).await?, Some(turn))
        }
        None => return Err((ErrorCode::UnknownMirror, format!("there is no mirror '{mirror}'"))),
    };
    // On the mirrors' own runtime: a source that hangs must not hold up the work of this cluster.
    let plan = Plan::new(mirroring, client, defaults, request, has_configs).await?;
    let planning = async move {
        let Some(_turn) = turn else { return Ok(plan.run().await) };
        timeout(PEER_TIMEOUT, plan.run()).await.map_err(|_| too_late())
    };
    spawn_on(&mirroring.runtime, "mirror-plan", planning).await.map_err(|_| given_up())?
}

/// The topics of the source that a plan with these configs asks. The caller must be allowed to create the mirror.
pub(super) async fn source_topics(
    call: &Call,
    mirroring: &Mirroring,
    mirror: &str,
    configs: Vec<MirrorConfig>,
) -> Result<Vec<OperationTopic>, Refusal> {
    let _turn = take_turn().await?;
    let client = match source_of(mirroring, mirror) {
        Ok(client) => client,
        Err(_) => trial_client(call, mirroring, mirror, configs).await?,
    };
    let listing = async move {
        let told = timeout(PATIENCE, client.metadata(None)).await.map_err(|_| too_late())?;
        told.map(|told| listed_topics(&told)).map_err(|why| (source_code(&why), why.to_string()))
    };
    spawn_on(&mirroring.runtime, "mirror-plan", listing).await.map_err(|_| given_up())?
}

fn too_late() -> Refusal {
    (ErrorCode::NetworkException, "the source does not answer in time".to_owned())
}

/// For a mirror that does not exist yet. Nothing is recorded, so only this client knows the source's cluster id.
async fn trial_client(
    call: &Call,
    mirroring: &Mirroring,
    mirror: &str,
    configs: Vec<MirrorConfig>,
) -> Result<Arc<SourceClient>, Refusal> {
    let settings = given_settings(mirror, configs).await?;
    let client = mirroring.manager.mirrors().trial_client(mirror, &call.image, settings.clone());
    let contact = async move {
        let told = timeout(PATIENCE, client.metadata(Some(&[]))).await.map_err(|_| too_late())?;
        let told = told.map_err(|why| (source_code(&why), why.to_string()))?;
        let own_cluster_id = client.identity().own_cluster_id.clone();
        client.reconfigure(settings, SourceIdentity { own_cluster_id, source_cluster_id: told.cluster_id });
        Ok(Arc::new(client))
    };
    spawn_on(&mirroring.runtime, "mirror-plan", contact).await.map_err(|_| given_up())?
}
