//! Lets running clients follow a failover or a switchover to the other cluster, without a restart (ADR 69).
//!
//! Applications list a *bootstrap listener* of each cluster. It is open only where production runs, answers only a
//! client's first questions, and *hands out* an ordinary listener. When production moves, the broker *sends clients
//! away* with errors that make them bootstrap again.
//!
//! `pair` keeps the state of the two listeners, and `probes` tests it. `Moving::departure` decides what a client may no
//! longer use, and `refusals` makes the answers. `standing_back` does the same while a witness may have let the standby
//! take over. `changing`, `client_listeners` and `consumers` give the facts for a change that is under way.
//!
//! The invariant: a client that is sent away gets only errors that it retries, so a producer drops no record for them.

mod changing;
pub(super) mod client_listeners;
pub(super) mod consumers;
mod pair;
mod probes;
pub(super) mod refusals;
pub mod standing_back;

use std::sync::Arc;

use common::config::BrokerConfig;
use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::fences::FenceStage;
use common::service::Call;
use common::service::api_versions::STATUS_SOFTWARE;
use kagami_mirror::sides::role::{findings, listener, lookup};
use kagami_mirror::synchronous::witness::holds::may_be_taken_over;
use protocol::ApiKey;
use protocol::api::CLIENT_SOFTWARE_NAME;
use protocol::mirror::roles::{AlterSiteRoleRequest, DescribedSite, ListenerState, RoleAction, RoleAnswer};

use self::changing::is_changing_sides;
pub use self::pair::ListenerPair;
use self::standing_back::StandingBack;

/// Clients send these requests to any address that they know. An idempotent producer may ask for its id there.
const BOOTSTRAP_APIS: [ApiKey; 4] =
    [ApiKey::Metadata, ApiKey::FindCoordinator, ApiKey::DescribeCluster, ApiKey::InitProducerId];

#[derive(Default)]
pub struct Moving {
    /// Empty: the broker has no bootstrap listener.
    pairs: Vec<Arc<ListenerPair>>,
    pub standing_back: StandingBack,
}

/// What a client may no longer use here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    Everything,
    /// `switchover --move-clients`. There may be no such topic.
    MovedTopics,
    /// The broker stands back, so the topics that its standby may have taken over count as moved too.
    HeldTopics,
}

impl Departure {
    pub fn takes(self, image: &MetadataImage, topic: TopicId) -> bool {
        self == Departure::Everything
            || image.fence_stage(topic) == Some(FenceStage::Moved)
            || (self == Departure::HeldTopics && may_be_taken_over(image, topic))
    }
}

impl Moving {
    pub fn new(config: &BrokerConfig, cluster_id: &str) -> Moving {
        let both =
            config.bootstrap_listeners.iter().zip(listener::facts(&config.bootstrap_listeners, cluster_id));
        let pairs = both.map(|(config, facts)| Arc::new(ListenerPair::new(config.clone(), facts))).collect();
        Moving { pairs, standing_back: StandingBack::default() }
    }

    pub fn described(&self, image: &MetadataImage) -> DescribedSite {
        let listeners = self.pairs.iter().map(|pair| pair.described(image)).collect();
        DescribedSite {
            roles: findings::described(image),
            listeners,
            is_rebuilt: image.rebuilt.is_some(),
            ..Default::default()
        }
    }

    /// Adds to the controller's answer to another site what only a broker knows.
    pub(super) fn complete(
        &self,
        image: &MetadataImage,
        asked: &AlterSiteRoleRequest,
        answer: &mut RoleAnswer,
    ) {
        let facts = Vec::from_iter(self.pairs.iter().map(|pair| pair.facts()));
        answer.listener = listener::for_peer(image, &facts, &lookup::of_request(image, asked).role);
        let own = self.pairs.iter().filter(|pair| *pair.config.mirror == *answer.mirror_name);
        own.filter(|_| asked.action == RoleAction::Confirm).for_each(|pair| pair.note_copy());
    }

    pub fn pairs(&self) -> &[Arc<ListenerPair>] {
        &self.pairs
    }

    pub fn with_bootstrap_listener(&self, name: &str) -> Option<&Arc<ListenerPair>> {
        self.pairs.iter().find(|pair| pair.config.name == name)
    }

    fn pair_of(&self, call: &Call) -> Option<&Arc<ListenerPair>> {
        self.pairs.iter().find(|pair| *pair.config.hands_out == *call.session.caller.listener)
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
        let departure =
            if self.pair_of(call).is_some_and(|pair| pair.wanted_state(image) == ListenerState::SendsAway) {
                Departure::Everything
            } else if self.standing_back.is_refusing() {
                Departure::HeldTopics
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
