//! Keeps auto-creation from taking a topic name that a mirror's patterns match. Such a topic would get an id of its
//! own, so the mirror could never copy the source's topic of that name, even if the source gets that topic later.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use common::config::mirror::topics::{StandingPatterns, has_active_patterns};
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::process::task::spawn_on;
use parking_lot::Mutex;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::{ApiKey, ErrorCode, Response};
use tokio::time::{Instant, timeout};
use tracing::info;

use broker_mirroring::source::SourceClient;
use broker_mirroring::subsystem::Mirroring;

const PATIENCE: Duration = Duration::from_secs(2);
/// After a question that has freed no name. Clients ask again and again, and the source must not feel that.
const PAUSE: Duration = Duration::from_secs(5);
const NAMES_IN_A_QUESTION: usize = 100;

#[derive(Debug)]
struct Reservation {
    /// What the patterns were compiled from.
    configs: Arc<ConfigMap>,
    patterns: StandingPatterns,
    /// When the source may be asked again. The lock is held while a question is under way.
    next_question: Arc<tokio::sync::Mutex<Instant>>,
}

#[derive(Debug, Default)]
pub struct ReservedNames(Mutex<HashMap<Arc<str>, Arc<Reservation>>>);

impl ReservedNames {
    /// Those of the names that a client's first use may create.
    pub async fn free(
        &self,
        mirroring: &Mirroring,
        image: &MetadataImage,
        mut names: Vec<Arc<str>>,
    ) -> Vec<Arc<str>> {
        for (mirror, reservation) in self.reservations(image) {
            let mut fitting: Vec<Arc<str>> =
                names.extract_if(.., |name| reservation.patterns.fits(name)).collect();
            fitting.truncate(NAMES_IN_A_QUESTION);
            let Some(first) = fitting.first().cloned() else { continue };
            let Ok(mut next_question) = reservation.next_question.clone().try_lock_owned() else { continue };
            if Instant::now() < *next_question || image.is_paused_by_rebuild(&mirror) {
                continue;
            }
            let Some(client) = mirroring.manager.source(&mirror, image) else { continue };
            let asking = spawn_on(&mirroring.runtime, "mirror-reserved-names", async move {
                let free = free_at_peer(&client, fitting).await.unwrap_or_default();
                if free.is_empty() {
                    *next_question = Instant::now() + PAUSE;
                    info!(%mirror, topic = &*first, "topic not created on first use: a pattern of the mirror fits");
                }
                free
            });
            if let Ok(Ok(free)) = timeout(PATIENCE, asking).await {
                names.extend(free);
            }
        }
        names
    }

    fn reservations(&self, image: &MetadataImage) -> Vec<(Arc<str>, Arc<Reservation>)> {
        let mut known = self.0.lock();
        let active = image.mirrors.keys().filter(|mirror| has_active_patterns(image, mirror));
        let current = Vec::from_iter(active.filter_map(|mirror| {
            let configs = image.config(ConfigResourceType::Mirror, mirror)?.clone();
            let reservation = match known.get(mirror).filter(|old| old.configs == configs) {
                Some(old) => old.clone(),
                None => Arc::new(Reservation {
                    configs,
                    patterns: StandingPatterns::active(image, mirror)?,
                    next_question: Arc::new(Instant::now().into()),
                }),
            };
            Some((mirror.clone(), reservation))
        }));
        *known = current.iter().cloned().collect();
        current
    }
}

/// If two clusters copy each other's new topics, a name belongs to the cluster that uses the name first.
async fn free_at_peer(client: &SourceClient, mut names: Vec<Arc<str>>) -> Option<Vec<Arc<str>>> {
    if !client.serves(ApiKey::DescribeMirrors).await.ok()? {
        return None;
    }
    let request = DescribeMirrorsRequest { summary_only: true, ..Default::default() };
    let (Response::DescribeMirrors(told), _) = client.call(request.into()).await.ok()? else { return None };
    let own_id = client.identity().own_cluster_id.clone();
    told.mirrors
        .iter()
        .find(|one| one.patterns_active && one.source_cluster_id.as_deref() == Some(&*own_id))?;
    let there = client.metadata(Some(&names)).await.ok()?.topics;
    names.retain(|name| {
        there.get(name).is_some_and(|topic| topic.error == Some(ErrorCode::UnknownTopicOrPartition))
    });
    Some(names)
}
