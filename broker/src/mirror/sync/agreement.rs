//! What ends a copy or deletes its records needs the word of all brokers of the source that answer
//! (rules.md#believed-broker). A broker can be cut off for a whole session before the other brokers stop listing it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use common::config::topic::deleting;
use common::metadata::MetadataImage;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::{Request, Response, StrBytes};

use super::configs;
use super::topics::{self, Gone};
use crate::mirror::source::{SourceClient, SourceMetadata, metadata};

pub type Configs = HashMap<Arc<str>, BTreeMap<String, String>>;

/// Keeps the topics that are gone for all brokers. The next cycle asks for the other topics again.
pub async fn gone(client: &SourceClient, image: &MetadataImage, mut gone: Vec<Gone>) -> Vec<Gone> {
    let name_of = |one: &Gone| Some(image.topic_by_id(one.id)?.name.clone());
    let names: Vec<Arc<str>> = gone.iter().filter_map(name_of).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let answers = client.call_all(Request::Metadata(metadata::request(Some(&names)))).await;
    let parse = |(response, version): &(Response, i16)| match response {
        Response::Metadata(response) => metadata::parse(response, *version).unwrap_or_default(),
        _ => SourceMetadata::default(),
    };
    let views: Vec<SourceMetadata> = answers.iter().flatten().map(parse).collect();
    gone.retain(|one| name_of(one).is_some_and(|name| is_gone_for_all(one, &name, &views)));
    gone
}

fn is_gone_for_all(gone: &Gone, name: &str, views: &[SourceMetadata]) -> bool {
    let agrees = |view: &SourceMetadata| {
        topics::is_evidence(view) && topics::is_gone(gone.id, view.topics.get(name)) == Some(gone.how)
    };
    !views.is_empty() && views.iter().all(agrees)
}

/// The topics that have a config that deletes.
pub fn deleting_topics(found: &Configs) -> Vec<Arc<str>> {
    let topics = found.iter().filter(|(_, set)| deleting::keys().any(|key| set.contains_key(key)));
    topics.map(|(name, _)| name.clone()).collect()
}

/// Those of `names` for which a broker tells other deleting configs than `found`. `None`: too few brokers answer.
pub async fn disputed(client: &SourceClient, names: &[Arc<str>], found: &Configs) -> Option<Vec<Arc<str>>> {
    if names.is_empty() {
        return Some(Vec::new());
    }
    let mut request = configs::request(names);
    for resource in &mut request.resources {
        resource.configuration_keys = Some(deleting::keys().map(StrBytes::from_static_str).collect());
    }
    let mut told = Vec::new();
    for (response, _) in client.call_all(Request::DescribeConfigs(request)).await? {
        let Response::DescribeConfigs(answer) = response else { return None };
        told.extend(answer.results);
    }
    let settings = client.settings();
    let is_disputed = |name: &&Arc<str>| {
        let mut of_topic = told.iter().filter(|result| result.resource_name.as_str() == &***name);
        let is_excluded = |key: &str| settings.excludes(key);
        found.get(*name).is_some_and(|wanted| of_topic.any(|result| differs(wanted, result, is_excluded)))
    };
    Some(names.iter().filter(is_disputed).cloned().collect())
}

/// A broker that does not know the topic yet has no newer configs.
fn differs(
    wanted: &BTreeMap<String, String>,
    told: &DescribeConfigsResult,
    is_excluded: impl Fn(&str) -> bool,
) -> bool {
    let theirs = configs::wanted(told, is_excluded);
    configs::refusal(told).is_none() && deleting::keys().any(|key| theirs.get(key) != wanted.get(key))
}

#[cfg(test)]
mod tests {
    use common::ids::{Association, TopicId};
    use common::mirror_state::SourceGone;
    use protocol::ErrorCode;
    use uuid::Uuid;

    use super::*;
    use crate::mirror::source::SourceTopic;
    use crate::mirror::sync::configs::tests::source;

    #[test]
    fn a_topic_is_gone_only_if_all_brokers_that_answer_agree() {
        let id = |number| TopicId(Uuid::from_u128(number));
        // 0: the broker does not know the topic.
        let view = |number: &u128| {
            let topic = SourceTopic {
                name: "t".into(),
                id: (*number != 0).then(|| id(*number)),
                internal: false,
                error: (*number == 0).then_some(ErrorCode::UnknownTopicOrPartition),
                partitions: HashMap::new(),
            };
            let (brokers, topics) = ([(1, ("a".into(), 1))].into(), [("t".into(), topic)].into());
            SourceMetadata { cluster_id: None, brokers, topics }
        };
        for (how, told, is_gone) in [
            (SourceGone::Deleted, &[0, 0, 0][..], true),
            (SourceGone::Deleted, &[0, 0, 1], false),
            (SourceGone::Deleted, &[], false),
            (SourceGone::MadeAnew, &[2, 2], true),
            (SourceGone::MadeAnew, &[2, 1], false),
            (SourceGone::MadeAnew, &[2, 0], false),
        ] {
            let gone = Gone { id: id(1), association: Association(5), how };
            assert_eq!(
                is_gone_for_all(&gone, "t", &Vec::from_iter(told.iter().map(view))),
                is_gone,
                "{told:?}"
            );
        }
    }

    #[test]
    fn a_config_that_deletes_is_disputed_by_another_value() {
        let wanted = BTreeMap::from([("retention.ms".to_owned(), "5000".to_owned())]);
        for (told, is_disputed) in [
            (source(&[("retention.ms", "5000", 1), ("segment.ms", "1", 1)]), false),
            (source(&[("retention.ms", "-1", 1)]), true),
            (source(&[("retention.ms", "5000", 5)]), true),
            (source(&[]).with_error_code(ErrorCode::UnknownTopicOrPartition.code()), false),
        ] {
            assert_eq!(differs(&wanted, &told, |_| false), is_disputed, "{told:?}");
        }
    }
}
