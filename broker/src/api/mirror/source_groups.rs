//! Reads the source's groups and offsets with the mirror's credentials, so an operator can compare both sites (ADR 87).

use std::sync::Arc;

use common::client::QUICK;
use common::process::task::spawn_on;
use common::security::acl::Resource;
use common::service::Call;
use futures::future::BoxFuture;
use kagami_mirror::status::group_survey::Side;
use kagami_mirror::status::group_survey::client::{self as groups, Asked, Brokers, SURVEY_TIME};
use protocol::messages::metadata_response::MetadataResponseBroker;
use protocol::mirror::list_source_topics::SourceGroups;
use protocol::{ApiKey, Request, Response, StrBytes};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use broker_mirroring::Mirroring;
use broker_mirroring::source::{SourceClient, metadata};

/// A survey holds all offsets of the source.
static TURNS: Semaphore = Semaphore::const_new(2);

pub async fn survey(
    call: &Call,
    mirroring: &Mirroring,
    client: Arc<SourceClient>,
    only: Option<StrBytes>,
) -> SourceGroups {
    // On the mirrors' own runtime: a hung source must not hold up this cluster's work.
    let asked = spawn_on(&mirroring.runtime, "mirror-source-groups", ask(client, only)).await;
    let asked = asked.unwrap_or_else(|_| Err("the survey was given up".to_owned()));
    let mut side = asked.unwrap_or_else(|why| Side::unknown("", why));
    // The mirror's user may see more at the source than this client may see here.
    side.groups.retain(|id, _| call.sees(Resource::Group(id)));
    let offsets = side.groups.values_mut().filter_map(|group| group.offsets.as_mut());
    for by_topic in offsets.chain([&mut side.ends]) {
        by_topic.retain(|topic, _| call.sees(Resource::Topic(topic)));
    }
    side.into()
}

async fn ask(client: Arc<SourceClient>, only: Option<StrBytes>) -> Asked<Side> {
    let deadline = Instant::now() + SURVEY_TIME;
    let _turn =
        timeout(QUICK / 2, TURNS.acquire()).await.map_err(|_| "the broker is busy with other surveys")?;
    // After a failover the source is most often dead.
    let listing = timeout(QUICK, client.call(Request::Metadata(metadata::request(None)))).await;
    let (listing, _) = listing.map_err(|_| "the source is unreachable")?.map_err(|why| why.to_string())?;
    let Response::Metadata(listing) = listing else {
        return Err("the source has sent no metadata".to_owned());
    };
    metadata::check_names(&listing).map_err(|why| why.to_string())?;
    client.identity().check(listing.cluster_id.as_deref()).map_err(|why| why.to_string())?;
    Ok(groups::side(&OfSource(client), &listing, only.as_deref(), deadline).await)
}

struct OfSource(Arc<SourceClient>);

/// As the client spells the addresses that it may log in at.
fn address(broker: &MetadataResponseBroker) -> String {
    format!("{}:{}", broker.host.as_str(), broker.port)
}

impl Brokers for OfSource {
    fn version_at<'a>(
        &'a self,
        broker: &'a MetadataResponseBroker,
        key: ApiKey,
    ) -> BoxFuture<'a, Asked<Option<i16>>> {
        Box::pin(async move { self.0.version_at(&address(broker), key).await.map_err(|why| why.to_string()) })
    }

    fn call_at<'a>(
        &'a self,
        broker: &'a MetadataResponseBroker,
        request: Request,
    ) -> BoxFuture<'a, Asked<Response>> {
        Box::pin(async move {
            let answer = self.0.call_at(&address(broker), request).await;
            answer.map(|(response, _)| response).map_err(|why| why.to_string())
        })
    }
}
