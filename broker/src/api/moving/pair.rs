//! The state of a bootstrap listener and of the ordinary listener that it hands out: whether it should be open, as
//! `kagami_mirror::sides::role::listener` decides, and which client connections to close when production moves.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use common::config::bootstrap::BootstrapListener;
use common::ids::{BrokerEpoch, MetadataOffset};
use common::metadata::MetadataImage;
use common::network::probe::Reception;
use common::service::Session;
use kagami_mirror::reason::evidence::Observation;
use kagami_mirror::sides::role::listener;
use parking_lot::{Mutex, RwLock};
use protocol::mirror::roles::{DescribedListener, ListenerFacts, ListenerState};
use tokio::sync::Notify;

use super::probes::Probes;

/// A copy asks about once a second, but only one broker.
const COPY_IS_REMEMBERED: Duration = Duration::from_secs(30);

pub struct ListenerPair {
    pub config: BootstrapListener,
    known: RwLock<Known>,
    /// The connections of applications to the ordinary listener.
    sessions: Mutex<Vec<Weak<Session>>>,
    began: Instant,
    probes: Mutex<Probes>,
    stands_back: AtomicBool,
    /// The broker has begun or ceased to stand back.
    pub standing_changed: Notify,
}

struct Known {
    facts: ListenerFacts,
    /// A judgement can take a look at each topic, so each image is judged once.
    by_role: Option<(MetadataOffset, ListenerState)>,
    /// Of the socket.
    state: ListenerState,
    copy_asked: Option<Instant>,
}

impl ListenerPair {
    pub(super) fn new(config: BootstrapListener, facts: ListenerFacts) -> ListenerPair {
        let known = Known { facts, by_role: None, state: ListenerState::Closed, copy_asked: None };
        ListenerPair {
            config,
            known: RwLock::new(known),
            sessions: Mutex::default(),
            began: Instant::now(),
            probes: Mutex::default(),
            stands_back: AtomicBool::new(false),
            standing_changed: Notify::new(),
        }
    }

    pub fn facts(&self) -> ListenerFacts {
        self.known.read().facts.clone()
    }

    /// Whether this mirror of the cluster decides the state of the listener.
    pub fn follows_mirror(&self, image: &MetadataImage, mirror: &str) -> bool {
        match listener::followed(image, &self.facts()) {
            Some(role) => role.has_local(mirror),
            None => *self.config.mirror == *mirror,
        }
    }

    pub(super) fn set_stands_back(&self, stands_back: bool) {
        if self.stands_back.swap(stands_back, Ordering::Relaxed) != stands_back {
            self.standing_changed.notify_one();
        }
    }

    /// The state without the wait after a start.
    pub(super) fn wanted_state(&self, image: &MetadataImage) -> ListenerState {
        if self.stands_back.load(Ordering::Relaxed) { ListenerState::SendsAway } else { self.by_role(image) }
    }

    fn by_role(&self, image: &MetadataImage) -> ListenerState {
        let judged = self.known.read().by_role;
        if let Some((_, state)) = judged.filter(|(offset, _)| *offset == image.offset) {
            return state;
        }
        let state = listener::by_role(image, &self.facts());
        let mut known = self.known.write();
        if known.by_role.is_none_or(|(offset, _)| offset < image.offset) {
            known.by_role = Some((image.offset, state));
            known.facts.was_open |= state == ListenerState::Open;
        }
        state
    }

    /// What the socket must do now. `epoch` is `None` while the broker is fenced, or replays old metadata.
    pub fn follow(
        &self,
        image: &MetadataImage,
        epoch: Option<BrokerEpoch>,
        is_time_over: bool,
    ) -> ListenerState {
        let wanted = self.wanted_state(image);
        let mut known = self.known.write();
        let state = match epoch {
            Some(epoch) => {
                known.facts.has_waited = is_time_over || listener::is_wait_over(image, &known.facts, epoch);
                listener::after_wait(wanted, known.facts.has_waited)
            }
            None => ListenerState::Closed,
        };
        known.state = state;
        state
    }

    /// Returns the pause before the next test connection.
    pub fn note_probe(&self, should_be_open: bool, reception: Option<Reception>) -> Duration {
        let now_ms = self.began.elapsed().as_millis() as i64;
        Duration::from_millis(self.probes.lock().note(should_be_open, reception, now_ms))
    }

    /// The last test connection, and what was wrong with it, if anything was.
    pub fn last_probe(&self) -> (Observation, Option<&'static str>) {
        self.probes.lock().observation(self.began.elapsed().as_millis() as i64)
    }

    pub(super) fn note_copy(&self) {
        self.known.write().copy_asked = Some(Instant::now());
    }

    pub fn described(&self, image: &MetadataImage) -> DescribedListener {
        let known = self.known.read();
        DescribedListener {
            name: self.config.name.clone().into(),
            mirror_name: known.facts.mirror_name.clone(),
            state: known.state,
            follows_nothing: listener::follows_nothing(image, &known.facts),
            has_copy: known.copy_asked.is_some_and(|at| at.elapsed() < COPY_IS_REMEMBERED),
            pair_id: listener::followed(image, &known.facts)
                .and_then(|role| Some(role.pair.as_ref()?.id.to_string().into())),
        }
    }

    pub(super) fn remember(&self, session: &Arc<Session>) {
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
