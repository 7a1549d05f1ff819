//! Why an Add of a topic is refused, whatever the logs hold.

use std::collections::HashMap;
use std::sync::Arc;

use common::metadata::image::TopicImage;
use common::metadata::mirror_mode::refusal_in_pause;
use protocol::ErrorCode;

use super::{Plan, Refusal, source_code};
use crate::mirror::source::position::{self, Copying};

impl Plan {
    pub(super) fn drilled(&self, name: &str) -> Option<Refusal> {
        Some((ErrorCode::InvalidRequest, self.image.refusal_to_leave_drill(name, &self.mirror)?))
    }

    /// In a pause the controller refuses each Add that has something left to do.
    pub(super) fn paused(&self, name: &str) -> Option<Refusal> {
        let mirror = &self.mirror;
        let is_done = || match self.image.topic(name) {
            Some(topic) => {
                topic.mirror.as_ref().is_some_and(|of| !of.removed)
                    && topic.partitions.iter().all(|partition| partition.mirror.preparing_cut.is_some())
            }
            None => self.image.pending_mirror_topics.contains_key(name),
        };
        (self.image.is_paused(mirror) && !is_done())
            .then(|| (ErrorCode::InvalidRequest, refusal_in_pause(mirror)))
    }

    /// Topics that the source copies from this cluster: added here as well, they would be read-only on both sides.
    /// If the source has them in a drill, the records of its test would replace those of production.
    pub(super) async fn copied_from_here(&self) -> HashMap<Arc<str>, Refusal> {
        // Those that stand in a mirror are read-only here already.
        let stands = |topic: &&Arc<TopicImage>| topic.mirror.as_ref().is_some_and(|mirror| !mirror.removed);
        let topics: Vec<Arc<str>> =
            self.topics().filter(|topic| !stands(topic)).map(|topic| topic.name.clone()).collect();
        if topics.is_empty() {
            return HashMap::new();
        }
        match position::copied_from_here(&self.client, &topics).await {
            Ok(copied) => copied.into_iter().map(|(topic, copying)| (topic, conflict(&copying))).collect(),
            Err(failure) => {
                let why = format!("whether the source copies this topic from here is not known: {failure}");
                let code = source_code(&failure);
                topics.into_iter().map(|topic| (topic, (code, why.clone()))).collect()
            }
        }
    }
}

fn conflict(copying: &Copying) -> Refusal {
    let why = match copying {
        Copying::Runs(mirror) => format!(
            "the source copies this topic from here, in its mirror '{mirror}'. So this cluster is the source of the \
             topic: check --cluster. To change sides without loss, run `kagami mirror switchover` at the other cluster"
        ),
        Copying::RestsForDrill(mirror) => format!(
            "the source is only in a drill of its mirror '{mirror}', so copying would cut the records of production \
             here. To end the drill, run `kagami mirror failover --undo` at the source. To make its failover final, \
             run `kagami mirror failover --all` at the source"
        ),
    };
    (ErrorCode::InvalidRequest, why)
}
