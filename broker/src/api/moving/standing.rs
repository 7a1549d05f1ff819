//! PURE: whether the clients of a mirror belong to this cluster (ADR 69).

use common::metadata::MetadataImage;
use common::metadata::fences::{Fence, FenceStage};
use common::metadata::image::TopicImage;
use common::metadata::operations::Kind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The bootstrap listener is open.
    TakesWrites,
    /// New clients do not find this cluster. Those that are here may stay.
    StandsBy,
    /// All clients are sent away.
    GaveUp,
}

/// What the metadata does not tell.
#[derive(Clone, Copy, Debug)]
pub struct Past {
    pub is_first_cluster: bool,
    /// This process has seen `TakesWrites`. An undo leaves no epoch in the chain of writers, and level 2 has no chain.
    pub took_writes: bool,
}

/// The command chooses the name of a mirror back. If the listener's mirror does not exist, a mirror that takes this
/// cluster's writes away stands for it. Else both sites would be open. `others` have their own listeners.
pub fn mirror_in_force<'a>(image: &'a MetadataImage, named: &'a str, others: &[String]) -> &'a str {
    // Beside a mirror of that name with other addresses, a switchover makes NAME-back.
    let may_stand_in =
        |mirror: &str| !image.mirrors.contains_key(named) || mirror.strip_prefix(named) == Some("-back");
    if !image.mirrors.keys().any(|mirror| may_stand_in(mirror)) {
        return named;
    }
    let halves = image.operations.running().filter(|half| half.kind == Kind::SwitchoverSource);
    let given_up = image.topics.by_id.values().filter_map(|topic| {
        let copy = topic.mirror.as_ref().filter(|of| !of.removed)?;
        let chain = image.writer_chain(topic);
        let (_, earlier) = chain.split_last()?;
        earlier.iter().any(|epoch| image.is_own_epoch(epoch)).then_some(&*copy.mirror)
    });
    let mut mirrors = halves.map(|half| &*half.mirror).chain(given_up);
    mirrors.find(|mirror| may_stand_in(mirror) && others.iter().all(|other| other != mirror)).unwrap_or(named)
}

pub fn standing(image: &MetadataImage, mirror: &str, past: Past) -> Standing {
    if image.mirrors.get(mirror).is_some_and(|known| known.mode.drill.is_some()) {
        return Standing::StandsBy;
    }
    let own = || {
        let topics = image.topics.by_id.values();
        topics.filter_map(|topic| Some((topic, topic.mirror.as_ref().filter(|of| *of.mirror == *mirror)?)))
    };
    // No change of sides takes a topic that the source has deleted.
    let copies = || own().filter(|(_, of)| !of.removed && of.source_gone.is_none());
    let taken_over = || own().filter(|(_, of)| of.removed).map(|(topic, _)| topic);
    if copies().next().is_some() {
        let went_back = past.took_writes && taken_over().next().is_none();
        let gave_up = copies().any(|(topic, of)| {
            went_back && topic.created_at.0 < of.association.0
                || image.writer_chain(topic).iter().any(|epoch| image.is_own_epoch(epoch))
        });
        return if gave_up { Standing::GaveUp } else { Standing::StandsBy };
    }
    let takes_writes = match own().next() {
        // One partition that cannot be released must not keep all clients out. But a client that came before
        // the settling would begin at an old offset.
        Some(_) => {
            taken_over().any(|topic| has_writable_partition(topic))
                && !taken_over().any(|topic| image.awaits_settling(topic))
        }
        None => past.is_first_cluster || has_outlived_its_mirror(image),
    };
    if takes_writes && !is_handed_over(image, mirror) { Standing::TakesWrites } else { Standing::StandsBy }
}

fn has_writable_partition(topic: &TopicImage) -> bool {
    (0..topic.partitions.len() as i32).any(|index| topic.is_writable(index))
}

/// The operator has deleted the mirror after a failover, and the cluster is the copy of nothing.
fn has_outlived_its_mirror(image: &MetadataImage) -> bool {
    let topics = || image.topics.by_id.values();
    topics().all(|topic| topic.mirror.as_ref().is_none_or(|of| !image.mirrors.contains_key(&of.mirror)))
        && topics().any(|topic| topic.partitions.front().is_some_and(|first| first.mirror.release.is_some()))
}

/// Behind a permanent fence the other cluster may have taken over. A fence does not name the mirror back.
fn is_handed_over(image: &MetadataImage, mirror: &str) -> bool {
    let peer = image.mirrors.get(mirror).and_then(|known| known.source_cluster_id.as_deref());
    let is_sealed =
        |fence: &Fence| fence.stage == FenceStage::Permanent && Some(&*fence.peer_cluster_id) == peer;
    let halves = || image.operations.running().filter(|half| half.kind == Kind::SwitchoverSource);
    image.fences.values().any(is_sealed)
        && (halves().next().is_none() || halves().any(|half| *half.mirror == *mirror))
}

/// Whether a refusal as read-only may be over in a moment. Without a bootstrap listener only `--move-clients` counts.
pub fn is_changing_sides(image: &MetadataImage, topic: &TopicImage, has_listener: bool) -> bool {
    let Some(copy) = topic.mirror.as_ref().filter(|of| !of.removed) else {
        // The partition is ahead of the image, or waits for its release.
        let moves_clients = |fence: &Fence| fence.stage == FenceStage::Permanent && fence.until_ms.is_some();
        return has_listener
            || image.fences.get(&topic.id).is_some_and(moves_clients)
            || topic.mirror.as_ref().is_some_and(|of| awaits_clients(image, &of.mirror, false));
    };
    awaits_clients(image, &copy.mirror, has_listener)
}

fn awaits_clients(image: &MetadataImage, mirror: &str, has_listener: bool) -> bool {
    image.operations.running().any(|half| {
        half.kind == Kind::SwitchoverCopy
            && !half.validate_only
            && *half.mirror == *mirror
            && (has_listener || half.options.move_clients)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use common::ids::*;
    use common::metadata::image::PartitionImage;
    use common::metadata::record::{LeaderRecoveryState, PartitionRegistration, Release, TopicMirror};
    use common::metadata::synchronous::SyncRequest;
    use uuid::Uuid;

    use super::*;

    const ASSOCIATION: Association = Association(3);

    fn add_failed_over(image: &mut MetadataImage, number: u128, is_released: bool) -> TopicId {
        let registration = PartitionRegistration {
            replicas: vec![],
            directories: vec![],
            isr: vec![],
            elr: vec![],
            last_known_elr: vec![],
            adding_replicas: vec![],
            removing_replicas: vec![],
            leader: None,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            leader_recovery_state: LeaderRecoveryState::Recovered,
        };
        let mut partition = PartitionImage { registration, mirror: Default::default() };
        partition.mirror.release = is_released.then(|| Release {
            association: ASSOCIATION,
            offset: None,
            source_cluster_id: String::new(),
            checked_cut_id: -1,
            released_at: MetadataOffset(5),
            preparing_cut: None,
        });
        let mirror = TopicMirror {
            mirror: "dr".into(),
            removed: true,
            association: ASSOCIATION,
            recopy: false,
            delete_local: false,
            source_gone: None,
            undo: false,
            no_salvage: false,
        };
        let topic = TopicImage {
            id: TopicId(Uuid::from_u128(number)),
            name: number.to_string().into(),
            created_at: MetadataOffset(1),
            partitions: [Arc::new(partition)].into_iter().collect(),
            mirror: Some(Arc::new(mirror)),
        };
        let id = topic.id;
        image.topics.by_id.insert(id, Arc::new(topic));
        id
    }

    #[test]
    fn clients_stay_out_while_a_topic_is_not_settled_although_another_takes_writes() {
        let (mut image, past) =
            (MetadataImage::default(), Past { is_first_cluster: false, took_writes: false });
        add_failed_over(&mut image, 1, true);
        let waiting = add_failed_over(&mut image, 2, false);
        assert_eq!(standing(&image, "dr", past), Standing::TakesWrites);
        let request = SyncRequest { topics: [(waiting, ASSOCIATION)].into(), ..Default::default() };
        image.synchronous.requests.insert("dr".into(), Arc::new(request));
        assert_eq!(standing(&image, "dr", past), Standing::StandsBy);
    }
}
