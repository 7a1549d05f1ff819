//! An Add that may be repeated: an expression is given again to add the topics that are new at the source,
//! and those that the mirror copies already must not refuse the rest.

use common::metadata::MetadataImage;
use protocol::error_code::ErrorCode;

use super::membership::{TopicResults, TopicState};
use crate::control::result::ControllerResult;

/// Adds the topics by `add`, all or none. A topic that the mirror copies already, and for which `add` has
/// nothing left to do, counts as done.
pub fn add_again(
    image: &MetadataImage,
    topics: &[TopicState],
    add: impl Fn(&[TopicState]) -> ControllerResult<TopicResults>,
) -> ControllerResult<TopicResults> {
    let copied = |asked: &TopicState| {
        let topic = image.topic(&asked.name)?;
        let mirror = topic.mirror.as_ref()?;
        let same = Some(&*mirror.mirror) == asked.mirror.as_deref() && !mirror.removed;
        (same && (asked.topic_id.is_zero() || asked.topic_id == topic.id)).then_some(topic.id)
    };
    let has_nothing_to_do = |asked: &TopicState| {
        let alone = add(std::slice::from_ref(asked)).response;
        alone.iter().any(|result| matches!(result, Err(error) if error.code == ErrorCode::InvalidRequest))
    };
    let done: Vec<_> =
        topics.iter().map(|asked| copied(asked).filter(|_| has_nothing_to_do(asked))).collect();
    let left: Vec<TopicState> =
        topics.iter().zip(&done).filter(|(_, done)| done.is_none()).map(|(asked, _)| asked.clone()).collect();
    let added = add(&left);
    let mut results = added.response.into_iter();
    let response = done.into_iter().filter_map(|done| done.map(Ok).or_else(|| results.next())).collect();
    ControllerResult::new(added.records, response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::mirror::topics::membership::{AddPermissions, add_topics};
    use crate::control::testing::*;
    use common::ids::TopicId;
    use common::metadata::MetadataRecord;

    fn state(name: &str) -> TopicState {
        TopicState { topic_id: TopicId::ZERO, name: name.to_owned(), mirror: Some("m".to_owned()) }
    }

    fn image() -> MetadataImage {
        let mut image = with_brokers(&[1]);
        add_mirror(&mut image, "m", Some("source"));
        add_mirror(&mut image, "n", None);
        for (id, name) in [(1, "old"), (2, "other"), (3, "leaving")] {
            add_topic(&mut image, name, topic_id(id), vec![registration(&[1], &[1], Some(1))]);
        }
        set_mirror_name(&mut image, "old", "m");
        set_mirror_name(&mut image, "other", "n");
        set_mirror_name(&mut image, "leaving", "m");
        set_mirror_name(&mut image, "leaving", "m.removed");
        image
    }

    fn again(image: &MetadataImage, names: &[&str], recopy: bool) -> ControllerResult<TopicResults> {
        let allowed = AddPermissions { recopy, ..AddPermissions::default() };
        let topics: Vec<TopicState> = names.iter().map(|name| state(name)).collect();
        add_again(image, &topics, |topics| add_topics(image, topics, allowed))
    }

    #[test]
    fn topics_that_are_copied_already_count_as_done_and_new_ones_are_added() {
        let image = image();
        let result = again(&image, &["new", "old", "newer"], false);
        assert!(result.response.iter().all(Result::is_ok), "{:?}", result.response);
        assert_eq!(result.response[1], Ok(topic_id(1)));
        let pending = |topic: &str| MetadataRecord::PendingMirrorTopic {
            topic: topic.into(),
            mirror: Some("m".into()),
        };
        assert_eq!(result.records, vec![pending("new"), pending("newer")]);
        assert_eq!(again(&image, &["old"], false).records, vec![], "nothing is left to do");
    }

    #[test]
    fn what_waits_is_marked_and_real_refusals_stay() {
        let image = image();
        assert_eq!(again(&image, &["old"], true).records.len(), 1, "--recopy reaches a topic that waits");
        for name in ["other", "leaving"] {
            let refused = again(&image, &["new", name], false);
            assert_eq!(refused.response[1].as_ref().unwrap_err().code, ErrorCode::InvalidRequest, "{name}");
            assert_eq!(refused.records, vec![]);
        }
        let wrong_id = TopicState { topic_id: topic_id(9), ..state("old") };
        let refused =
            add_again(&image, &[wrong_id], |topics| add_topics(&image, topics, AddPermissions::default()));
        assert_eq!(refused.response[0].as_ref().unwrap_err().code, ErrorCode::InconsistentTopicId);
    }
}
