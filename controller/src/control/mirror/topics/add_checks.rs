//! Refuses an Add of a writable topic that a client has sent straight to a controller. The topic would become
//! read-only, and only a broker can first check it against the source.

use common::metadata::MetadataImage;
use protocol::error_code::ErrorCode;

use super::membership::{TopicResults, TopicState};
use crate::control::mirror::lookup::every_partition_writable;
use crate::control::result::{ControllerResult, refuse};

/// The refusal of an Add that came to a controller and not through a broker. Only brokers compare a topic with its
/// source, and find out that the source is lost, or copies the topic from here. `None`: no topic would stop taking
/// writes.
pub fn not_compared(image: &MetadataImage, topics: &[TopicState]) -> Option<ControllerResult<TopicResults>> {
    let takes_writes = |asked: &TopicState| {
        let topic = image.topic(&asked.name)?;
        let stands = topic.mirror.as_ref().is_some_and(|mirror| !mirror.removed);
        (!stands && every_partition_writable(topic)).then_some(())
    };
    topics.iter().find_map(takes_writes)?;
    let result = |asked: &TopicState| match takes_writes(asked) {
        Some(()) => refuse(
            ErrorCode::InvalidRequest,
            format!(
                "topic '{}' takes writes here, and would become read-only. Only brokers can compare it with its source \
                 first: send this request to a broker (--bootstrap-server)",
                asked.name
            ),
        ),
        None => refuse(ErrorCode::OperationNotAttempted, "another topic of the request was refused"),
    };
    Some(ControllerResult::new(Vec::new(), topics.iter().map(result).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::mirror::state_topic::needed_state_topic;
    use crate::control::settings::ControlSettings;
    use crate::control::testing::*;
    use common::ids::TopicId;

    fn state(name: &str) -> TopicState {
        TopicState { topic_id: TopicId::ZERO, name: name.to_owned(), mirror: Some("m".to_owned()) }
    }

    #[test]
    fn nothing_becomes_read_only_where_no_state_can_be_recorded() {
        let mut image = with_brokers(&[1, 2]);
        let error = needed_state_topic(&image, &settings(), &mut Numbers::default()).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidReplicationFactor);
        for words in ["3 replicas", "that run is 2", "mirror.state.topic.replication.factor"] {
            assert!(error.message.contains(words), "{words} is not in {}", error.message);
        }
        let small = ControlSettings { mirror_state_replication_factor: 2, ..settings() };
        let records = needed_state_topic(&image, &small, &mut Numbers::default()).unwrap();
        replay(&mut image, records);
        // From then on it is there, whatever the settings and the brokers are.
        assert_eq!(needed_state_topic(&image, &settings(), &mut Numbers::default()), Ok(vec![]));
    }

    #[test]
    fn the_state_topic_is_created_while_a_broker_is_stopped_if_the_others_can_write_to_it() {
        for (running, is_created) in [(&[1, 2][..], true), (&[1][..], false)] {
            let mut image = with_brokers(running);
            for stopped in (1..=3).filter(|id| !running.contains(id)) {
                replay(&mut image, vec![register(stopped, None)]);
            }
            assert_eq!(needed_state_topic(&image, &settings(), &mut Numbers::default()).is_ok(), is_created);
        }
    }

    #[test]
    fn a_topic_that_takes_writes_is_added_by_way_of_a_broker() {
        let mut image = with_brokers(&[1]);
        add_mirror(&mut image, "m", Some("source"));
        for (id, name) in [(1, "ordinary"), (2, "copied"), (3, "leaving")] {
            add_topic(&mut image, name, topic_id(id), vec![registration(&[1], &[1], Some(1))]);
        }
        set_mirror_name(&mut image, "copied", "m");
        set_mirror_name(&mut image, "leaving", "m");
        set_mirror_name(&mut image, "leaving", "m.removed");
        assert_eq!(not_compared(&image, &[state("new"), state("copied"), state("leaving")]), None);
        let refused = not_compared(&image, &[state("new"), state("ordinary")]).unwrap();
        assert_eq!(refused.records, vec![]);
        let codes: Vec<_> = refused.response.iter().map(|result| result.as_ref().unwrap_err().code).collect();
        assert_eq!(codes, [ErrorCode::OperationNotAttempted, ErrorCode::InvalidRequest]);
    }
}
