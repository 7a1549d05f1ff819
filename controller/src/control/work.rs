//! PURE: how much work one request may ask for. One task of the controller decides all changes, and that task also
//! answers the heartbeats. If a request kept the task for seconds, the controller would fence healthy brokers.
//!
//! The caller pays before it does the work. An item that fails later has paid too.

use common::config::mirror::{MAX_VALUE_BYTES, programs_to_compile};
use common::metadata::image::ConfigMap;
use common::names::MAX_TOPIC_NAME_LENGTH;

use super::limits::{at_most, check_bytes, check_items};
use super::result::ControlError;

const MOST_BYTES: usize = 4 << 20;
/// Small configs cost nothing, so that a tool can change as many topics as a request may name.
const FREE_BYTES_OF_A_RESOURCE: usize = 1 << 10;
const MOST_MIRROR_STEPS: usize = 32;

#[derive(Default)]
pub struct Work {
    resources: usize,
    bytes: usize,
    mirror_steps: usize,
    expression_bytes: usize,
}

impl Work {
    /// A check reads all configs of the resource, also those that stay. `given` has the size of each change.
    pub fn take_for_configs(
        &mut self,
        name: &str,
        current: &ConfigMap,
        given: impl Iterator<Item = usize> + Clone,
    ) -> Result<(), ControlError> {
        check_bytes(given.clone().sum())?;
        // The record of each key repeats the name.
        let long_name = name.len().saturating_sub(MAX_TOPIC_NAME_LENGTH);
        let sizes = current.iter().map(|(key, value)| key.len() + value.len()).chain(given);
        let bytes: usize = sizes.map(|size| size + long_name).sum();
        self.bytes += bytes.saturating_sub(FREE_BYTES_OF_A_RESOURCE);
        self.resources += 1;
        check_items(self.resources)?;
        // An operator can always clean up one resource.
        if self.resources == 1 {
            return Ok(());
        }
        at_most(
            self.bytes,
            MOST_BYTES,
            "bytes of present and new configs in one request; send fewer resources",
        )
    }

    /// The mirror itself is a step, because the check of the rights can visit all topics and all ACLs.
    pub fn take_for_mirror<'a>(
        &mut self,
        changed: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> Result<(), ControlError> {
        self.mirror_steps += 1;
        for (key, value) in changed {
            let programs = programs_to_compile(key, value);
            self.mirror_steps += programs;
            self.expression_bytes += if programs > 0 { value.len() } else { 0 };
        }
        let what = "mirrors and keys with regular expressions in one request; send fewer mirrors";
        at_most(self.mirror_steps, MOST_MIRROR_STEPS, what)?;
        let what = "bytes of regular expressions in one request; send fewer keys";
        at_most(self.expression_bytes, MAX_VALUE_BYTES, what)
    }
}

/// The size of a key and its value, as a request gives them.
pub fn given_bytes(key: &str, value: Option<&str>) -> usize {
    key.len() + value.map_or(0, str::len)
}

#[cfg(test)]
#[path = "work_tests.rs"]
mod tests;
