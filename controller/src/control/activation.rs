//! What a new active controller writes first.

use common::ids::{LeaderEpoch, MetadataOffset, Term};
use common::metadata::record::PartitionChange;
use common::metadata::{MetadataImage, MetadataRecord, scram};
use kagami_mirror::sides::source_fence::order;
use raft_log::recovery::TERMS_SKIPPED;

use super::partition::elect_leaderless;
use super::settings::ControlSettings;
use super::topic::Randomness;
use super::{feature, min_isr, mirror, tier};

/// Whether the log is a copy of another cluster's, which `kagami storage separate` has made a cluster of its own. The
/// brokers in it are those of the original.
pub fn is_separated(image: &MetadataImage, settings: &ControlSettings) -> bool {
    image.cluster_id.as_deref().is_some_and(|cluster_id| cluster_id != settings.cluster_id)
}

/// The cluster's id, features, first users and `min.insync.replicas` of a new cluster, the mirrors' own topic where it
/// is wanted and could not be created before, and leaders for partitions that have none and could.
pub fn activate(
    image: &MetadataImage,
    settings: &ControlSettings,
    random: &mut dyn Randomness,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    if image.cluster_id.as_deref() != Some(settings.cluster_id.as_str()) {
        records.push(MetadataRecord::Cluster { cluster_id: settings.cluster_id.as_str().into() });
        records.extend(super::secrets::of_the_original(image, settings));
        records.extend(tier::owners::new_owner(image, settings, random));
    }
    records.extend(feature::bootstrap(image));
    if image.cluster_id.is_none() {
        scram::restate(&settings.first_users, &mut records);
    }
    records.extend(min_isr::safety_records(image, settings));
    if !image.mirrors.is_empty() {
        records.extend(mirror::state_topic::mirror_state_topic(image, settings, random));
    }
    // The file may allow by now what it did not when these lost their leaders.
    records.extend(elect_leaderless(image, settings));
    records
}

/// No controller commits so many batches, so offsets never overtake the clock. They stay exact in a JSON number.
const OFFSETS_PER_MS: i64 = 1000;
const LONGEST_RANDOM_STEP: u64 = 100_000;
const OFFSETS_AFTER_RECOVERY: i64 = 100_000_000;

/// A recovery is seen by its term, whose number lies far above the one before.
fn is_recovery(before: Term, term: Term) -> bool {
    term.number().saturating_sub(before.number()) >= TERMS_SKIPPED
}

/// Where the offsets of a new term begin: above those of any past that the quorum has forgotten (ADR 53).
pub fn first_offset(image: &MetadataImage, before: Term, term: Term, wall_ms: i64) -> MetadataOffset {
    // The steps count if the clock is behind. The low digits of a term are random.
    let lost = if is_recovery(before, term) { OFFSETS_AFTER_RECOVERY } else { 0 };
    let least = image.offset.next().0.saturating_add(lost + (term.0 % LONGEST_RANDOM_STEP) as i64);
    MetadataOffset(least.max(wall_ms.saturating_mul(OFFSETS_PER_MS)))
}

/// Lost elections of a partition are fewer than that.
const EPOCHS_AFTER_RECOVERY: i32 = 1000;

/// What a recovery gave up may have been elections. Their epochs stand in the logs of brokers, and must not be given to
/// other leaders.
pub fn raise_epochs(image: &MetadataImage, before: Term, term: Term) -> Vec<MetadataRecord> {
    if !is_recovery(before, term) {
        return Vec::new();
    }
    let topics = image.topics.by_name.values().filter_map(|topic_id| image.topic_by_id(*topic_id));
    let partitions = topics.flat_map(|topic| (0..).zip(&topic.partitions).map(|found| (topic.id, found)));
    let raised = partitions.map(|(topic_id, (partition, found))| {
        let leader_epoch =
            LeaderEpoch(found.registration.leader_epoch.0.saturating_add(EPOCHS_AFTER_RECOVERY));
        let change = PartitionChange { leader_epoch: Some(leader_epoch), ..PartitionChange::default() };
        MetadataRecord::PartitionChange { topic_id, partition, change }
    });
    raised.chain([mirror::sides::writer_epochs::forgotten(image)]).chain(order::lapsed(image)).collect()
}

/// The cluster that a recovery or a restore has given up may still write into the bucket.
pub fn owner_after_recovery(
    image: &MetadataImage,
    settings: &ControlSettings,
    before: Term,
    term: Term,
    random: &mut dyn Randomness,
) -> Option<MetadataRecord> {
    if is_recovery(before, term) { tier::owners::new_owner(image, settings, random) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::testing::*;
    use common::ids::TopicIdPartition;
    use common::metadata::features::FEATURES;
    use common::mirror_state::MIRROR_STATE_TOPIC;

    #[test]
    fn a_copy_that_became_a_cluster_of_its_own_is_noticed_once() {
        let mut image = with_brokers(&[1]);
        let (original, copy) = (settings(), ControlSettings { cluster_id: "copy".to_owned(), ..settings() });
        assert!(!is_separated(&image, &original), "a new log");
        let records = activate(&image, &original, &mut Numbers::default());
        replay(&mut image, records);
        assert!(!is_separated(&image, &original) && is_separated(&image, &copy));
        let records = activate(&image, &copy, &mut Numbers::default());
        replay(&mut image, records);
        assert!(!is_separated(&image, &copy));
    }

    #[test]
    fn after_a_recovery_no_epoch_is_given_out_twice() {
        let mut image = with_brokers(&[1, 2]);
        add_topic(&mut image, "t", topic_id(1), vec![registration(&[1, 2], &[1, 2], Some(1)); 2]);
        let before = image.partition(TopicIdPartition::new(topic_id(1), 1)).unwrap().registration.clone();
        let term = |numbers: u64| Term(image.term.0 + numbers * Term::STEP);
        assert_eq!(raise_epochs(&image, image.term, term(1)), vec![], "an ordinary election");
        let records = raise_epochs(&image, image.term, term(TERMS_SKIPPED));
        assert_eq!(records.len(), 3);
        replay(&mut image, records);
        let after = &image.partition(TopicIdPartition::new(topic_id(1), 1)).unwrap().registration;
        assert_eq!(after.leader_epoch.0, before.leader_epoch.0 + EPOCHS_AFTER_RECOVERY);
        assert_eq!((after.leader, &after.isr), (before.leader, &before.isr));
    }

    #[test]
    fn the_first_activation_writes_features_and_a_later_one_what_is_missing() {
        let mut image = with_brokers(&[1]);
        let settings = ControlSettings { mirror_state_replication_factor: 1, ..settings() };
        let records = activate(&image, &settings, &mut Numbers::default());
        assert_eq!(records.len(), FEATURES.len() + 2);
        replay(&mut image, records);
        add_mirror(&mut image, "m", None);
        let records = activate(&image, &settings, &mut Numbers::default());
        replay(&mut image, records);
        assert!(image.topic(MIRROR_STATE_TOPIC).is_some());
        assert_eq!(activate(&image, &settings, &mut Numbers::default()), vec![]);
    }

    #[test]
    fn offsets_follow_the_clock_and_rise_also_if_the_clock_is_behind() {
        let mut image = MetadataImage::default();
        let records = activate(&image, &settings(), &mut Numbers::default());
        replay(&mut image, records);
        image.offset = MetadataOffset(9_000);
        for (term, wall_ms, expected) in
            [(7, 50, 50_000), (7, 5, 9_008), (8, -5, 9_009), (TERMS_SKIPPED * Term::STEP, 50, 100_009_001)]
        {
            assert_eq!(first_offset(&image, Term::ZERO, Term(term), wall_ms), MetadataOffset(expected));
        }
    }
}
