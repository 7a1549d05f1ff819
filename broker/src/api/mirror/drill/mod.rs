//! What brokers do for a *drill*: a test failover, whose *undo* makes the topics read-only copies again (ADR 132). One
//! broker runs a test client. After the undo, each deletes its consumer groups that only the tests used.

mod client;
pub mod describe;
mod groups;
mod join;

use std::collections::HashMap;
use std::sync::Arc;

use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, State, Step};
use common::names::{DRILL_TOPIC_PREFIX, drill_of_topic, drill_topic};
use common::process::task::spawn_on;
use protocol::mirror::describe_drill::ClientResult;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use crate::api::BrokerContext;
use broker_metadata::lifecycle::is_unfenced;

/// Ends when the broker stops.
pub async fn keep_following(broker: Arc<BrokerContext>) {
    let (notes, mut images) = (&broker.mirroring.drills, broker.metadata.watch());
    let (me, channel) = (broker.mirroring.broker, &broker.controller);
    if images.wait_for(|image| is_unfenced(image, me, channel.broker_epoch())).await.is_err() {
        return;
    }
    let mut tasks = Tasks { broker: broker.clone(), running: HashMap::new() };
    let mut followed: Option<i64> = None;
    loop {
        let image = images.borrow_and_update().clone();
        notes.follow(&image, followed.is_none());
        broker.mirroring.refusals.follow(&image);
        tasks.running.retain(|_, task| !task.is_finished());
        tasks.start_clients(&image);
        tasks.start_removals(&image, followed.unwrap_or(image.offset.0));
        followed = Some(image.offset.0);
        notes.followed.send_replace(image.offset.0);
        drop(image);
        if images.changed().await.is_err() {
            return;
        }
    }
}

/// The controller accepts such an undo only while its drill has not become a failover.
fn is_accepted_undo_of_drill(operation: &MirrorOperation) -> bool {
    (operation.kind, operation.progress.step) == (Kind::Undo, Step::Preparing)
        && !operation.validate_only
        && !operation.note.ends_drill.is_nil()
}

struct Tasks {
    broker: Arc<BrokerContext>,
    /// By the id of the drill, or of the undo.
    running: HashMap<Uuid, AbortOnDropHandle<()>>,
}

impl Tasks {
    fn start(&mut self, id: Uuid, work: impl Future<Output = ()> + Send + 'static) {
        let task = spawn_on(&self.broker.mirroring.runtime, "mirror-drill", Box::pin(work));
        self.running.insert(id, AbortOnDropHandle::new(task));
    }

    /// The name of the topic chooses the broker, so a topic has an owner even after its mirror is deleted.
    fn should_take(&self, drill: Uuid) -> bool {
        !self.running.contains_key(&drill)
            && self.broker.mirroring.states.coordinates_mirror(&drill_topic(drill))
    }

    fn start_clients(&mut self, image: &MetadataImage) {
        let broker = self.broker.clone();
        for drill in image.mirrors.values().filter_map(|mirror| Some(mirror.mode.drill.as_ref()?.id)) {
            let notes = &broker.mirroring.drills;
            if self.should_take(drill) && notes.change(drill, |notes| notes.has_run_client) == Some(false) {
                notes.change(drill, |notes| {
                    (notes.has_run_client, notes.described.client_result) = (true, ClientResult::Running);
                });
                self.start(drill, client::run(broker.clone(), drill));
            }
        }
        // A broker that died in the middle of a test has left these topics.
        let names =
            image.topics.by_name.range(Arc::<str>::from(DRILL_TOPIC_PREFIX)..).map(|(name, _)| &**name);
        for drill in names.take_while(|name| name.starts_with(DRILL_TOPIC_PREFIX)).filter_map(drill_of_topic)
        {
            if self.should_take(drill) {
                self.start(drill, client::remove_leftovers(broker.clone(), drill));
            }
        }
    }

    /// Only an undo that is done counts, because until then a failover can replace it.
    fn start_removals(&mut self, image: &MetadataImage, followed: i64) {
        for undo in image.operations.iter().filter(|operation| operation.revision > followed) {
            if undo.progress.state == State::Done
                && is_accepted_undo_of_drill(undo)
                && !self.running.contains_key(&undo.id)
            {
                let drill = undo.note.ends_drill;
                self.broker.mirroring.drills.change(drill, |notes| notes.running_removals += 1);
                self.start(undo.id, groups::remove(self.broker.clone(), undo.mirror.clone(), drill));
            }
        }
    }
}
