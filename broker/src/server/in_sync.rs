//! PURE: whether a broker is back in the ISR of its partitions, for the Kubernetes probe of `/insyncz`.

use common::ids::BrokerId;
use common::metadata::MetadataImage;

/// Nobody can catch up with a partition that has no leader, and a reassignment may take hours. So neither counts.
pub(super) fn check(image: &MetadataImage, me: BrokerId) -> Result<(), String> {
    for topic in image.topics.by_id.values() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let state = &partition.registration;
            let counts = state.leader.is_some()
                && state.replicas.contains(&me)
                && !state.adding_replicas.contains(&me);
            if counts && !state.isr.contains(&me) {
                return Err(format!("catching up: this broker is not in the ISR of {}-{index}", topic.name));
            }
        }
    }
    Ok(())
}
