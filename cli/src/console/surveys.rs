//! Caches the *survey* for the pages of groups: the consumer groups of a mirror, with their members and offsets at both
//! clusters. A survey asks all brokers of two clusters, so the readers of a view share one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cli_support::admin::observe::now_ms;
use cli_support::failure::Failure;
use cli_support::session::Session;
use kagami_mirror::status::group_survey::Survey;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::view::View;
use super::watching::{CLIENT_ID, LIMIT, Watched};
use crate::group::{self, Mirrored, Source};

/// Below the time after which a page counts as out of date.
const SURVEY_LIMIT: Duration = Duration::from_secs(10);

pub struct Surveyed {
    /// When the survey began.
    pub at_ms: i64,
    pub survey: Result<Survey, String>,
}

/// With the time until which it serves.
type Kept = (Instant, Arc<Surveyed>);

/// By mirror.
#[derive(Default)]
pub struct Surveys(Mutex<BTreeMap<Option<String>, Kept>>);

/// Without a mirror: only the groups of this cluster.
pub async fn recent(view: &View, watched: &Watched, mirror: Option<&str>) -> Arc<Surveyed> {
    let (mut surveys, key) = (watched.surveys.0.lock().await, mirror.map(str::to_owned));
    surveys.retain(|_, (until, _)| Instant::now() < *until);
    if let Some((_, surveyed)) = surveys.get(&key) {
        return surveyed.clone();
    }
    let (began, at_ms) = (Instant::now(), now_ms());
    let survey = Box::pin(ask(view, watched, mirror)).await.map_err(|why| why.to_string());
    let surveyed = Arc::new(Surveyed { at_ms, survey });
    // The clusters rest at least as long as they have worked.
    surveys.insert(key, (Instant::now() + began.elapsed().max(LIMIT), surveyed.clone()));
    surveyed
}

async fn ask(view: &View, watched: &Watched, mirror: Option<&str>) -> Result<Survey, Failure> {
    let mut session = watched.reader(SURVEY_LIMIT)?;
    let mirror = match mirror {
        Some(name) => Some(Mirrored::look(&mut session, name).await?),
        None => None,
    };
    let source = mirror.as_ref().map(|mirror| source(view, mirror, session.time_left()));
    Ok(group::survey(&mut session, mirror.as_ref(), source, None).await)
}

/// The page does not wait for a watched source that is known to be silent.
fn source(view: &View, mirror: &Mirrored, limit: Duration) -> Source {
    let Some(site) = view.source_of(&mirror.look.head) else { return Source::without_file() };
    let session = match view.cluster(site.name()) {
        Some(watched) => watched.reader(limit),
        None if view.user.is_some() => {
            Err(Failure::refused("you are signed in only at the clusters that this console shows"))
        }
        None => Session::new(&site, limit, CLIENT_ID),
    };
    Source { name: site.name().to_owned(), session }
}
