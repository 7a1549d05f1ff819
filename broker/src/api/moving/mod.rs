//! Running clients follow a change of sides: which clients this broker sends away, and where it lets them in (ADR 69).

pub(super) mod consumers;
pub(super) mod refusals;
mod standing;

use std::sync::{Arc, Weak};

use common::config::BrokerConfig;
use common::config::bootstrap::BootstrapListener;
use common::ids::{MetadataOffset, TopicId};
use common::metadata::MetadataImage;
use common::metadata::fences::FenceStage;
use common::service::api_versions::STATUS_SOFTWARE;
use common::service::{Call, Session};
use parking_lot::{Mutex, RwLock};
use protocol::ApiKey;
use protocol::api::CLIENT_SOFTWARE_NAME;

pub use self::standing::Standing;
use self::standing::{Past, is_changing_sides, mirror_in_force, standing};

/// Clients send these requests to any address that they know. An idempotent producer may ask for its id there.
const BOOTSTRAP_APIS: [ApiKey; 4] =
    [ApiKey::Metadata, ApiKey::FindCoordinator, ApiKey::DescribeCluster, ApiKey::InitProducerId];

/// Empty: the broker has no bootstrap listener.
#[derive(Default)]
pub struct Moving(Vec<Arc<ListenerPair>>);

/// A bootstrap listener, and the ordinary listener that it hands out.
pub struct ListenerPair {
    pub config: BootstrapListener,
    /// Of all bootstrap listeners of this broker.
    mirrors: Vec<String>,
    /// A standing takes a look at each topic, so each image is judged once.
    judged: RwLock<Judged>,
    /// The connections of applications to the ordinary listener.
    sessions: Mutex<Vec<Weak<Session>>>,
}

struct Judged {
    newest: Option<(MetadataOffset, Standing)>,
    past: Past,
}

/// What a client may no longer use here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    Everything,
    /// `switchover --move-clients`. There may be no such topic.
    MovedTopics,
}

impl Departure {
    pub fn takes(self, image: &MetadataImage, topic: TopicId) -> bool {
        self == Departure::Everything || image.fence_stage(topic) == Some(FenceStage::Moved)
    }
}

impl Moving {
    pub fn new(config: &BrokerConfig, cluster_id: &str) -> Moving {
        let pair = |listener: &BootstrapListener| {
            let is_first_cluster = listener.first_cluster_id.as_deref() == Some(cluster_id);
            let judged = Judged { newest: None, past: Past { is_first_cluster, took_writes: false } };
            Arc::new(ListenerPair {
                config: listener.clone(),
                mirrors: config.bootstrap_listeners.iter().map(|one| one.mirror.clone()).collect(),
                judged: RwLock::new(judged),
                sessions: Mutex::default(),
            })
        };
        Moving(config.bootstrap_listeners.iter().map(pair).collect())
    }

    pub fn with_bootstrap_listener(&self, name: &str) -> Option<&Arc<ListenerPair>> {
        self.0.iter().find(|pair| pair.config.name == name)
    }

    /// Of the ordinary listener that the client is connected to.
    fn pair_of(&self, call: &Call) -> Option<&Arc<ListenerPair>> {
        self.0.iter().find(|pair| *pair.config.hands_out == *call.session.caller.listener)
    }

    /// Whether a bootstrap listener hands out the listener that the client is connected to.
    pub(super) fn guides(&self, call: &Call) -> bool {
        self.pair_of(call).is_some()
    }

    /// Sees each request first. `false`: a bootstrap listener does not serve this request.
    pub(super) fn admits(&self, call: &Call) -> bool {
        if let Some(pair) = self.with_bootstrap_listener(&call.session.caller.listener) {
            call.session.hand_out(&pair.config.hands_out);
            return BOOTSTRAP_APIS.contains(&call.spec.key);
        }
        if let Some(pair) = self.pair_of(call).filter(|_| call.session.enrol() && !stays(call)) {
            pair.remember(&call.session);
        }
        true
    }

    /// `None`: the client is served as usual.
    pub(super) fn departure(&self, call: &Call, image: &MetadataImage) -> Option<Departure> {
        let departure = if self.pair_of(call).is_some_and(|pair| pair.standing(image) == Standing::GaveUp) {
            Departure::Everything
        } else if image.fences.is_empty() {
            return None;
        } else {
            Departure::MovedTopics
        };
        (!stays(call)).then_some(departure)
    }

    /// Whether a producer gets an error that it retries, in place of READ_ONLY_TOPIC. `newest` is the image after the
    /// refusal.
    pub(super) fn asks_to_retry(&self, call: &Call, newest: &MetadataImage, topic: TopicId) -> bool {
        let has_listener = self.guides(call);
        [&*call.image, newest].into_iter().any(|image| {
            image.topic_by_id(topic).is_some_and(|topic| is_changing_sides(image, topic, has_listener))
        })
    }
}

impl ListenerPair {
    pub fn standing(&self, image: &MetadataImage) -> Standing {
        let past = match *self.judged.read() {
            Judged { newest: Some((offset, known)), .. } if offset == image.offset => return known,
            Judged { past, .. } => past,
        };
        let found = standing(image, mirror_in_force(image, &self.config.mirror, &self.mirrors), past);
        let mut judged = self.judged.write();
        if judged.newest.is_none_or(|(offset, _)| offset < image.offset) {
            judged.newest = Some((image.offset, found));
            judged.past.took_writes |= found == Standing::TakesWrites;
        }
        found
    }

    fn remember(&self, session: &Arc<Session>) {
        let mut sessions = self.sessions.lock();
        if sessions.len() == sessions.capacity() {
            sessions.retain(|session| session.strong_count() > 0);
            // Else each further connection could cost another pass.
            let living = sessions.len();
            sessions.reserve(living);
        }
        sessions.push(Arc::downgrade(session));
    }

    /// An idle client would hear nothing until its next request.
    pub fn close_connections(&self) {
        let sessions = std::mem::take(&mut *self.sessions.lock());
        sessions.iter().filter_map(Weak::upgrade).for_each(|session| session.dismiss());
    }
}

/// Our own programs and the mirrors of other clusters mean exactly this cluster.
pub(super) fn stays(call: &Call) -> bool {
    let software = call.session.software().map(|software| software.name.as_str());
    let client = call.header.client_id.as_deref().unwrap_or_default();
    matches!(software, Some(CLIENT_SOFTWARE_NAME | STATUS_SOFTWARE))
        || matches!(client, "kagami" | "kagami-console")
        || is_from_mirror(call)
}

/// By the client id, which the mirrors of all releases send. It grants nothing.
pub fn is_from_mirror(call: &Call) -> bool {
    call.header
        .client_id
        .as_deref()
        .is_some_and(|client| client.starts_with("broker-") && client.contains("-mirror-"))
}
