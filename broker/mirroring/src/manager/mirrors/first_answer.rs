//! Asks the source of a mirror without topics until it answers, and tells the status whether it has.

use std::sync::{Arc, Weak};
use std::time::Duration;

use common::metadata::MetadataImage;
use common::pauses::Pauses;
use common::process::task::spawn_on;
use kagami_mirror::reason::{Reason, ReasonCode};
use tokio_util::sync::DropGuard;

use super::{Mirrors, RunningMirror};
use crate::manager::first_contact::Question;
use crate::source::SourceClient;

pub(super) struct FirstAnswer {
    _job: DropGuard,
    /// Gone, with its connections, once the source has answered.
    pub(super) client: Weak<SourceClient>,
    since_ms: i64,
}

impl FirstAnswer {
    fn question(&self) -> Question {
        match self.client.upgrade() {
            None => Question::Answered,
            Some(client) if client.trouble().is_some() => Question::Failing,
            Some(_) => Question::Open { since_ms: self.since_ms },
        }
    }
}

impl Mirrors {
    /// A mirror without topics has no other question for its source. Without these, its status could not tell that it
    /// has never reached the source. The answer is not stored: the operator may still give the mirror another source.
    pub(super) fn await_first_answer(&self, mirror: &RunningMirror, image: &MetadataImage) -> FirstAnswer {
        /// Also comes before the first question, because a series of changes starts this job again and again.
        const FIRST_PAUSE: Duration = Duration::from_millis(200);
        const LONGEST_PAUSE: Duration = Duration::from_secs(2);
        let (client, stop) =
            (Arc::new(self.own_client(&mirror.client.mirror, image)), mirror.stop.child_token());
        let since_ms = self.deps.clock.steady_ms();
        let handle =
            FirstAnswer { _job: stop.clone().drop_guard(), client: Arc::downgrade(&client), since_ms };
        spawn_on(&self.runtime, "mirror-first-answer", async move {
            let asking = async {
                let mut pauses = Pauses::between(FIRST_PAUSE, LONGEST_PAUSE);
                loop {
                    pauses.wait().await;
                    if client.metadata(Some(&[])).await.is_ok() {
                        break;
                    }
                }
            };
            stop.run_until_cancelled(asking).await;
        });
        handle
    }

    pub fn note_check(&self, mirror: &str, servers: Vec<String>, has_reached: bool) {
        self.checks.lock().note(mirror, servers, has_reached, self.deps.clock.steady_ms());
    }

    /// The first question of a mirror that has never had a topic, while nothing else tells of its source.
    fn open_first_question(&self, name: &str, image: &MetadataImage) -> Option<Question> {
        let is_new = image.mirrors.get(name)?.source_cluster_id.is_none()
            && !image.is_paused(name)
            && !image
                .topics
                .by_id
                .values()
                .any(|topic| topic.mirror.as_ref().is_some_and(|of| *of.mirror == *name));
        if !is_new {
            return None;
        }
        let question = match self.running.lock().get(name) {
            // The refresh reports what it has not compared yet.
            Some(mirror) if mirror.sync.is_some() => return None,
            Some(mirror) => mirror.first_answer.as_ref().map_or(Question::NotBegun, FirstAnswer::question),
            None => Question::NotBegun,
        };
        if question == Question::Answered {
            return None;
        }
        let servers = self.settings_of(image, name).bootstrap_servers;
        let is_checked = self.checks.lock().have_reached(name, &servers, self.deps.clock.steady_ms());
        (!question.has_reached(is_checked)).then_some(question)
    }

    /// For the mirror's coordinator, or for each broker if the mirror has none.
    pub fn awaited_first_answer(&self, name: &str, image: &MetadataImage) -> Option<Reason> {
        self.open_first_question(name, image)?;
        let detail = match self.deps.states.coordinates_mirror(name) {
            true => "the source has not answered the mirror yet",
            false => "no broker asks the source, because __mirror_state has no leader",
        };
        Some(Reason::new(ReasonCode::NotKnown, detail))
    }

    /// Gives a working source a moment for its first answer, so that a status right after a change or a restart raises no
    /// false alarm. A controller waits two seconds for that status.
    pub async fn await_first_answers(&self, names: &[String]) {
        const PATIENCE_MS: i64 = 1_000;
        const PAUSE: Duration = Duration::from_millis(20);
        let began_ms = self.deps.clock.steady_ms();
        let is_due = |name: &String| {
            let since_ms = match self.open_first_question(name, &self.deps.metadata.image()) {
                Some(Question::NotBegun) if self.deps.states.coordinates_mirror(name) => began_ms,
                Some(Question::Open { since_ms }) => since_ms.min(began_ms),
                _ => return false,
            };
            self.deps.clock.steady_ms() - since_ms < PATIENCE_MS
        };
        for name in names {
            while is_due(name) {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}
