//! PURE: the check before an alter makes a mirror synchronous, so that the source waits for the copy (a *hold*) before
//! it acknowledges writes. The source is asked first, and the alter is refused if the source says that it cannot wait.

use common::config::mirror::mirror_config_def;
use common::config::mirror::synchronous::{
    AUTOMATIC_FAILOVER, MODE, SyncSettings, TOPICS, automatic_failover_in,
};
use common::metadata::MetadataImage;
use common::metadata::operations::MirrorOperation;
use common::metadata::record::ConfigResourceType;
use common::metadata::synchronous::SyncMode;
use common::metadata::witness::Mode;

use super::{Observed, Question, Stop};
use crate::synchronous::step::trial;

/// With another address or login, the answer to the present one means nothing.
const CONNECTION_KEYS: [&str; 4] = ["bootstrap.", "security.", "sasl.", "ssl."];

pub(super) fn check(operation: &MirrorOperation, image: &MetadataImage, seen: &Observed) -> Result<(), Stop> {
    let stored = image.config(ConfigResourceType::Mirror, &operation.mirror);
    let mut values = stored.map(|values| (**values).clone()).unwrap_or_default();
    let (mut asks, mut reconnects) = (false, false);
    for (key, value) in &operation.configs {
        let before = match value {
            Some(value) => values.insert(key.clone(), value.clone()),
            None => values.remove(key),
        };
        if before != *value {
            asks |= key == MODE || key == TOPICS;
            // An operator turns it off while the source is unreachable, so that must not wait for an answer.
            asks |= key == AUTOMATIC_FAILOVER && automatic_failover_in(&values) != Mode::Off;
            reconnects |= CONNECTION_KEYS.iter().any(|prefix| key.starts_with(prefix));
        }
    }
    // No secret may wait in the metadata log for the answer.
    let is_secret = |key: &String| mirror_config_def(key).is_some_and(|def| def.sensitive);
    if !asks || reconnects || operation.configs.keys().any(is_secret) {
        return Ok(());
    }
    let settings = SyncSettings::from_values(&values);
    match &seen.hold_refusal {
        _ if settings.mode == SyncMode::Off => Ok(()),
        Some(None) => Ok(()),
        Some(Some(reason)) => Err(Stop::Refused(vec![reason.clone().into()])),
        None => {
            let copies = image.topics.by_id.values().filter(|topic| topic.is_copy_in(&operation.mirror));
            let topics = copies.map(|topic| (&*topic.name, topic.id));
            Err(Stop::Ask(Question::WouldHold(Box::new(trial(&settings, topics)))))
        }
    }
}
