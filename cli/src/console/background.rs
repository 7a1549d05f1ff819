//! Two tasks beside the status polling, so that they never delay it. One lists a cluster's running operations, such as
//! a failover. The other finds out whether a mirror's source is Kafka or Kagami, which decides how to fail back.
//! It also asks the source of a paused mirror whether it runs, because that mirror does not.

use std::collections::BTreeMap;
use std::time::Duration;

use cli_support::admin::metadata::cluster_id;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::site::Site;
use kagami_report::status::Status;
use protocol::ApiKey;
use protocol::mirror::DescribeMirrorOperationsRequest;
use protocol::mirror::operations::{DescribedOperation, State};
use tokio::time::sleep;

use super::seen::Product;
use super::view::View;
use super::watching::{CLIENT_ID, INTERVAL, LIMIT, Watched};

/// A source that is dead, or that refuses the login, is asked again after this time.
const SOURCE_PAUSE: Duration = Duration::from_secs(5);

pub async fn follow_operations(watched: &Watched) {
    let mut kept = None;
    loop {
        let operations = match may_have_operations(&watched.seen().status) {
            true => Box::pin(running(watched, &mut kept)).await.map_err(|why| why.to_string()),
            false => Ok(Vec::new()),
        };
        watched.note(|seen| seen.operations = operations);
        sleep(INTERVAL).await;
    }
}

fn may_have_operations(status: &Status) -> bool {
    status.report.is_some() && !status.mirrors.is_empty()
}

/// `kept` is the session of the last answer, which saves a login each second.
async fn running(watched: &Watched, kept: &mut Option<Session>) -> Result<Vec<DescribedOperation>, Failure> {
    let mut session = kept.take().map_or_else(|| watched.session(LIMIT), Ok)?;
    session.renew();
    let request = DescribeMirrorOperationsRequest { knows_change_of_source: true, ..Default::default() };
    let mut response = session.call(request).await?;
    *kept = Some(session);
    Failure::check("the controller", response.error_code, response.error_message.as_deref())?;
    response.operations.retain(|one| one.progress.state == State::Running && !one.validate_only);
    Ok(response.operations)
}

/// Each source is asked until it has answered once. So the console still knows the product when the source is dead.
pub async fn ask_sources(view: &View, watched: &Watched) {
    loop {
        let (seen, mut pause, mut answers) = (watched.seen(), INTERVAL, BTreeMap::new());
        for mirror in &seen.status.mirrors {
            let is_wanted = seen.product_of(mirror).is_none() || mirror.described.pause.is_some();
            let id = mirror
                .described
                .source_cluster_id
                .as_deref()
                .filter(|id| is_wanted && !answers.contains_key(*id));
            let Some((id, site)) = id.and_then(|id| Some((id, view.source_of(&mirror.described)?))) else {
                continue;
            };
            let product = Box::pin(product_at(&site, id)).await;
            answers.insert(id.to_owned(), product.is_some());
            match product {
                Some(product) => watched.note(|seen| {
                    seen.products.insert(id.to_owned(), product);
                }),
                None => pause = SOURCE_PAUSE,
            }
        }
        drop(seen);
        watched.note(|seen| seen.source_answers = answers);
        sleep(pause).await;
    }
}

async fn product_at(site: &Site, id: &str) -> Option<Product> {
    let mut session = Session::new(site, LIMIT, CLIENT_ID).ok()?;
    let told = cluster_id(&mut session).await.ok()?;
    let product = if session.lacks(ApiKey::ListMirrors) { Product::Kafka } else { Product::Kagami };
    (told.as_str() == id).then_some(product)
}
