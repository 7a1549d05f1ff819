//! The first step of a failback or a switchover at the old source: finds the other cluster's mirror of the same topics,
//! and reads the configs that the reverse mirror inherits from it. `kagami_mirror::sides::pairs` and
//! `kagami_mirror::operation::reverse_configs` decide.

use std::time::Duration;

use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, State};
use common::process::fault;
use kagami_mirror::operation::reverse_configs::{
    Heir, Keys, inheritable, inheritance, is_due, keys_of, without_keys,
};
use kagami_mirror::reason::Reason;
use kagami_mirror::sides::pairs::guard::{self, Pairing};
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::operations::StepProposal;
use protocol::{ErrorCode, Response};
use tokio::time::timeout;

use crate::Mirroring;
use crate::source::client::unexpected;
use crate::source::{SourceClient, pairs};
use crate::state::SourceFailure;

pub const PATIENCE: Duration = Duration::from_secs(5);
const NO_MIRROR: &str = "the other cluster shows no mirror that has copied these topics. The user of this mirror needs \
                         DESCRIBE on that mirror";

pub enum PartnerAnswer {
    Found {
        /// An error says why the other cluster does not tell them.
        keys: Result<Keys, &'static str>,
        topics: Option<Vec<OperationTopic>>,
    },
    WouldMerge(Reason),
    SourceIsKafka,
}

/// `None`: the other cluster has not answered, or has not begun its operation of the switchover.
pub async fn ask(
    mirroring: &Mirroring,
    operation: &MirrorOperation,
    image: &MetadataImage,
    patience: Duration,
) -> Option<PartnerAnswer> {
    let client = mirroring.manager.source(&operation.mirror, image)?;
    timeout(patience, Box::pin(find_partner(&client, operation, image))).await.ok()?.ok()?
}

async fn find_partner(
    client: &SourceClient,
    operation: &MirrorOperation,
    image: &MetadataImage,
) -> Result<Option<PartnerAnswer>, SourceFailure> {
    fault::point("mirror.pair.ask", &operation.mirror).await;
    let topics = guard::topics_to_ask(image, &operation.mirror, &operation.topics);
    let Some(source) = Box::pin(pairs::ask(client, operation.id, topics)).await? else {
        return Ok(Some(PartnerAnswer::SourceIsKafka));
    };
    // Only the other cluster's operation knows what "all topics" means.
    let needs_peer = operation.kind == Kind::SwitchoverSource && operation.is_all && !operation.validate_only;
    if needs_peer && source.other_half.is_none() {
        return Ok(None);
    }
    Ok(Some(match guard::check(operation, image, &source.mirrors, source.other_half.as_deref()) {
        Err(reason) => PartnerAnswer::WouldMerge(reason),
        Ok(Pairing { partner, topics }) => {
            let keys = match partner.as_ref().filter(|name| source.mirrors.names.contains(*name)) {
                Some(name) => read_keys(client, name).await?,
                None => Err(NO_MIRROR),
            };
            PartnerAnswer::Found { keys, topics }
        }
    }))
}

async fn read_keys(client: &SourceClient, mirror: &str) -> Result<Result<Keys, &'static str>, SourceFailure> {
    let request = DescribeMirrorsRequest {
        mirror_names: Some(vec![mirror.to_owned().into()]),
        summary_only: true,
        include_inheritable: true,
        ..Default::default()
    };
    let (Response::DescribeMirrors(described), _) = client.call(request.into()).await? else {
        return Err(unexpected("DescribeMirrors"));
    };
    let configs =
        described.mirrors.into_iter().find(|one| one.error_code == 0).and_then(|one| one.inheritable);
    let Some(configs) = configs else { return Ok(Err(NO_MIRROR)) };
    Ok(Ok(inheritable(configs.iter().filter_map(|one| Some((one.name.as_str(), one.value.as_deref()?))))))
}

/// Changes no mirror yet. The controller sets the keys together with the operation's own change. `None`: there is
/// nothing to store.
pub(super) fn proposal(
    operation: &MirrorOperation,
    image: &MetadataImage,
    answer: PartnerAnswer,
) -> Option<StepProposal> {
    let mirror = &*operation.mirror;
    let (heir, own, mut proposal) =
        (Heir::in_image(image, mirror), keys_of(image, mirror), operation.proposal());
    let inherited = match answer {
        PartnerAnswer::WouldMerge(reason) => {
            let progress = &mut proposal.progress;
            (progress.state, progress.error_code) = (State::Failed, ErrorCode::InvalidRequest.code());
            progress.reason = Some(reason.described());
            return Some(proposal);
        }
        PartnerAnswer::Found { keys, topics } => {
            proposal.topics = topics;
            keys.map_or_else(
                |why| without_keys(mirror, heir, &own, why),
                |keys| inheritance(mirror, heir, &keys, &own),
            )
        }
        PartnerAnswer::SourceIsKafka => Default::default(),
    };
    proposal.progress.inheritance = is_due(operation, image).then_some(inherited);
    (proposal.topics.is_some() || proposal.progress.inheritance.is_some()).then_some(proposal)
}
