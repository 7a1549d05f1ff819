//! Why topics that were added to a mirror are not created yet: written by the refresh, read by Describe.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct WaitingTopics(Mutex<HashMap<Arc<str>, String>>);

impl WaitingTopics {
    /// What the newest listing of the source says.
    pub fn listed(&self, waits: &[(Arc<str>, String)]) {
        *self.0.lock() = waits.iter().cloned().collect();
    }

    /// The controller does not create it.
    pub fn refused(&self, topic: &str, why: &str) {
        self.0.lock().insert(topic.into(), format!("the controller refuses it: {why}"));
    }

    pub fn lacks_configs(&self, topic: &str) {
        let why =
            "the source does not tell its configs; the mirror's user needs the right DESCRIBE_CONFIGS there";
        self.0.lock().insert(topic.into(), why.to_owned());
    }

    pub fn reason(&self, topic: &str) -> Option<String> {
        self.0.lock().get(topic).cloned()
    }
}
