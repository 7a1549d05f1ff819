//! PURE: the check before a *drill*, a test failover that is undone afterwards. It refuses a drill whose undo would
//! probably fail. A real failover makes topics writable without a check, because nothing may hold it up.

use std::collections::BTreeMap;

use common::metadata::MetadataImage;
use common::metadata::operations::MirrorOperation;
use common::mirror_state::MirrorState;
use protocol::ErrorCode;
use protocol::mirror::PlanMirrorRequest;
use protocol::mirror::describe_mirrors::{PartitionDetail, TopicPartitions};

use super::{Observed, Question, Stop, plan_of, refusals, require_none};
use crate::reason::{Reason, ReasonCode, Refusal, codes_of};

/// A drill begins only where its undo can be expected to work: the copy is healthy, and the source would allow it.
pub(super) fn check_drill(
    operation: &MirrorOperation,
    image: &MetadataImage,
    seen: &Observed,
) -> Result<(), Stop> {
    let topics = || operation.topics.iter().map(|topic| topic.name.as_str());
    let copies =
        topics().filter_map(|name| image.topic(name)).filter(|topic| topic.is_copy_in(&operation.mirror));
    let copies = Vec::from_iter(copies.map(|topic| (&*topic.name, topic.partitions.len())));
    if !copies.is_empty() {
        let described = seen.partitions.as_ref().ok_or(Stop::Ask(Question::Partitions))?;
        require_none(unhealthy(&copies, described))?;
    }
    let plan = seen.planned(PlanMirrorRequest { drill: true, ..plan_of(operation, topics()) })?;
    require_none(refusals(operation, &Vec::from_iter(plan)))
}

/// `copies` has the name of each topic, and the number of its partitions.
fn unhealthy(copies: &[(&str, usize)], described: &[TopicPartitions]) -> Vec<Refusal> {
    let mut told = BTreeMap::new();
    for topic in described {
        told.extend(
            topic.partitions.iter().map(|one| ((topic.topic_name.as_str(), one.partition_index), one)),
        );
    }
    let of_topic = |&(name, partitions): &(&str, usize)| {
        let all = (0..)
            .take(partitions)
            .filter_map(|index| trouble(name, index, told.get(&(name, index)).copied()));
        all.min_by_key(Refusal::may_pass)
    };
    copies.iter().filter_map(of_topic).collect()
}

fn trouble(topic: &str, index: i32, told: Option<&PartitionDetail>) -> Option<Refusal> {
    let is = |state: MirrorState| told.is_some_and(|told| *told.state == *state.name());
    let (code, cause) = match told {
        Some(told) if is(MirrorState::Failed) => {
            (ErrorCode::InvalidRequest, codes_of(told).first().copied().unwrap_or(ReasonCode::NotReady))
        }
        Some(told) if told.source_silent => (ErrorCode::NetworkException, ReasonCode::SourceSilent),
        _ if is(MirrorState::Mirroring) => return None,
        // After an election or a restart, a healthy partition needs a moment.
        _ => (ErrorCode::LeaderNotAvailable, ReasonCode::NotReady),
    };
    let state = told.map_or("without a leader that answers", |told| told.state.as_str());
    let why = told.and_then(|told| told.reason.as_deref()).map(|why| format!(": {why}")).unwrap_or_default();
    Some(Refusal {
        code,
        reason: Reason::new(cause, format!("{topic}-{index} is {state}{why}")).of_topic(topic),
    })
}

#[cfg(test)]
mod tests {
    use protocol::messages::TopicName;

    use super::*;

    #[test]
    fn a_failed_partition_stops_a_drill_and_an_election_only_delays_it() {
        for (states, source_silent, expected) in [
            (&["MIRRORING", "MIRRORING"][..], false, None),
            (&["MIRRORING", "MIRRORING"], true, Some((ReasonCode::SourceSilent, true))),
            (&["MIRRORING"], false, Some((ReasonCode::NotReady, true))),
            (&["PREPARING", "FAILED"], false, Some((ReasonCode::NotReady, false))),
        ] {
            let partitions = (0..).zip(states).map(|(partition_index, state)| PartitionDetail {
                partition_index,
                state: (*state).into(),
                source_silent,
                ..Default::default()
            });
            let (topic_name, partitions) = (TopicName("a".into()), partitions.collect());
            let found =
                unhealthy(&[("a", 2)], &[TopicPartitions { topic_name, partitions, ..Default::default() }]);
            assert_eq!(found.first().map(|one| (one.reason.code, one.may_pass())), expected, "{states:?}");
        }
    }
}
