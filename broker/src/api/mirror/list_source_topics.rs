//! ListSourceTopics: the source's topics that the patterns choose, asked with the mirror's own credentials.

use std::collections::BTreeSet;

use common::process::task::spawn_on;
use common::service::Call;
use common::topic_patterns::TopicPatterns;

use protocol::ErrorCode;
use protocol::messages::TopicName;
use protocol::mirror::list_source_topics::SourceTopic;
use protocol::mirror::{ListSourceTopicsRequest, ListSourceTopicsResponse};

use crate::api::BrokerContext;
use broker_coordinator::search;
use broker_mirroring::source::SourceMetadata;

use super::{source_code, source_groups, text};

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ListSourceTopicsRequest,
) -> ListSourceTopicsResponse {
    let mirroring = &broker.mirroring;
    let refused = |code: ErrorCode, message: String| ListSourceTopicsResponse {
        error_code: code.code(),
        error_message: Some(text(message)),
        ..Default::default()
    };
    let too_slow = || refused(ErrorCode::InvalidRequest, "the patterns need too much time".to_owned());
    let patterns: Vec<String> = request.patterns.iter().map(|pattern| pattern.to_string()).collect();
    let patterns = match search::bounded(move |_| TopicPatterns::new(&patterns)).await {
        Some(Ok(patterns)) => patterns,
        Some(Err(error)) => return refused(ErrorCode::InvalidRequest, error.to_string()),
        None => return too_slow(),
    };
    let mirror = request.mirror_name.to_string();
    let Some(client) = mirroring.manager.source(&mirror, &mirroring.cache.image()) else {
        return refused(ErrorCode::UnknownMirror, format!("there is no mirror '{mirror}'"));
    };
    if let Some(wanted) = request.groups {
        let groups = Some(source_groups::survey(call, mirroring, client, wanted.only).await);
        return ListSourceTopicsResponse { groups, ..Default::default() };
    }
    // On the mirrors' own runtime: a hung source must not hold up this cluster's work.
    let listing =
        spawn_on(&mirroring.runtime, "mirror-source-topics", async move { client.metadata(None).await })
            .await;
    match listing {
        Ok(Ok(listing)) => {
            let topics = search::bounded(move |has_time| matching(&listing, &patterns, has_time)).await;
            topics.map_or_else(too_slow, |topics| ListSourceTopicsResponse { topics, ..Default::default() })
        }
        Ok(Err(failure)) => refused(source_code(&failure), failure.to_string()),
        Err(_) => refused(ErrorCode::UnknownServerError, "the listing was given up".to_owned()),
    }
}

/// In the order of their names. Topics that the source itself calls internal are never mirrored.
pub(super) fn matching(
    listing: &SourceMetadata,
    patterns: &TopicPatterns,
    has_time: &dyn Fn() -> bool,
) -> Vec<SourceTopic> {
    let usable = listing.topics.values().filter(|topic| topic.error.is_none() && !topic.internal);
    let names: BTreeSet<&str> = usable.map(|topic| &*topic.name).collect();
    let chosen = patterns.choose_while(&names, has_time);
    chosen
        .into_iter()
        .filter_map(|name| listing.topics.get(name))
        .map(|topic| SourceTopic {
            name: TopicName(text(&*topic.name)),
            topic_id: listing.id_of(topic).unwrap_or(common::ids::TopicId::ZERO).0,
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker_mirroring::source::SourceTopic as Topic;

    #[test]
    fn a_name_at_the_source_means_that_topic_and_internal_ones_are_left_out() {
        let topic = |name: &str, internal| Topic {
            name: name.into(),
            id: None,
            internal,
            error: None,
            partitions: Default::default(),
        };
        let topics = [
            topic("orders-eu", false),
            topic("orders.eu", false),
            topic("audit", true),
            topic("__consumer_offsets", true),
        ];
        let listing = SourceMetadata {
            topics: topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect(),
            ..Default::default()
        };
        let names = |patterns: &[&str]| {
            let patterns = TopicPatterns::new(patterns).unwrap();
            matching(&listing, &patterns, &|| true)
                .iter()
                .map(|topic| topic.name.0.to_string())
                .collect::<Vec<_>>()
        };
        assert_eq!(names(&["orders.eu"]), ["orders.eu"]);
        assert_eq!(names(&["orders.e."]), ["orders-eu", "orders.eu"]);
        assert_eq!(names(&[".*"]), ["orders-eu", "orders.eu"]);
        assert_eq!(names(&["none", "__consumer_offsets"]), [""; 0]);
    }
}
