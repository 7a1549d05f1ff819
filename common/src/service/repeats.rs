//! A node answers a question once, however often a request repeats that question. Otherwise a small request could
//! ask for a large group, or for an offset with long metadata, a million times.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Request;
use protocol::messages::OffsetFetchRequest;

/// For a request of ours that can name partitions which do not exist. Each partition has a long answer.
pub const MOST_PARTITIONS: usize = 100_000;

pub fn remove(request: &mut Request) {
    use Request as R;
    match request {
        R::Metadata(request) => {
            let Some(topics) = &mut request.topics else { return };
            // Beside an id, the name has no meaning.
            keep_first_by(topics, |topic| {
                (topic.topic_id, topic.name.clone().filter(|_| topic.topic_id.is_nil()))
            });
        }
        R::DescribeConfigs(request) => keep_first_by(&mut request.resources, |asked| {
            (asked.resource_type, asked.resource_name.clone(), asked.configuration_keys.clone())
        }),
        R::DescribeMirrors(request) => {
            request.mirror_names.iter_mut().chain(&mut request.tiered_topics).for_each(keep_first);
        }
        R::DescribeGroups(request) => keep_first(&mut request.groups),
        R::ConsumerGroupDescribe(request) => keep_first(&mut request.group_ids),
        R::ShareGroupDescribe(request) => keep_first(&mut request.group_ids),
        R::DeleteGroups(request) => keep_first(&mut request.groups_names),
        R::DescribeTransactions(request) => keep_first(&mut request.transactional_ids),
        R::OffsetFetch(request) => offset_fetch(request),
        R::DescribeShareGroupOffsets(request) => {
            let mut groups = BTreeMap::<_, Asked<_>>::new();
            request.groups.retain_mut(|group| {
                groups.entry(group.group_id.clone()).or_default().keep_topics(
                    &mut group.topics,
                    |asked, topic| {
                        asked.keep(topic.topic_name.clone(), &mut topic.partitions, |index| *index)
                    },
                )
            });
        }
        R::OffsetDelete(request) => {
            let mut asked = Asked::default();
            request.topics.retain_mut(|topic| {
                asked.keep(topic.name.clone(), &mut topic.partitions, |partition| partition.partition_index)
            });
        }
        R::DescribeProducers(request) => {
            let mut asked = Asked::default();
            request.topics.retain_mut(|topic| {
                asked.keep(topic.name.clone(), &mut topic.partition_indexes, |index| *index)
            });
        }
        R::PlanMirror(request) => keep_first_by(&mut request.topics, |topic| topic.name.clone()),
        R::PreviewMirrorOperation(request) => keep_first_by(&mut request.topics, |topic| topic.name.clone()),
        R::VerifyMirror(request) => {
            let mut asked = Asked::default();
            request
                .topics
                .retain_mut(|topic| asked.keep(topic.name.clone(), &mut topic.partitions, |index| *index));
        }
        R::LastMirroredOffsets(request) => {
            let mut asked = Asked::default();
            request.topics.retain_mut(|topic| {
                let key = (topic.name.clone(), topic.topic_id);
                asked.keep(key, &mut topic.partitions, |partition| partition.partition_index)
            });
        }
        _ => {}
    }
}

fn offset_fetch(request: &mut OffsetFetchRequest) {
    Asked::default().keep_topics(&mut request.topics, |asked, topic| {
        asked.keep(topic.name.clone(), &mut topic.partition_indexes, |index| *index)
    });
    let mut groups = BTreeMap::<_, Asked<_>>::new();
    request.groups.retain_mut(|group| {
        groups.entry(group.group_id.clone()).or_default().keep_topics(&mut group.topics, |asked, topic| {
            asked.keep((topic.name.clone(), topic.topic_id), &mut topic.partition_indexes, |index| *index)
        })
    });
}

fn keep_first<T: Ord + Clone>(ids: &mut Vec<T>) {
    keep_first_by(ids, T::clone);
}

fn keep_first_by<T, Key: Ord>(items: &mut Vec<T>, key: impl Fn(&T) -> Key) {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(key(item)));
}

/// What a request has asked so far. A second entry of a group or a topic stays if that entry asks something new.
#[derive(Default)]
struct Asked<Topic> {
    all_topics: bool,
    some_topics: bool,
    partitions: BTreeMap<Topic, BTreeSet<i32>>,
}

impl<Topic: Ord> Asked<Topic> {
    /// Whether the entry of a group stays. `None` asks for all topics.
    fn keep_topics<T>(
        &mut self,
        topics: &mut Option<Vec<T>>,
        keep: impl Fn(&mut Self, &mut T) -> bool,
    ) -> bool {
        let Some(topics) = topics else { return !std::mem::replace(&mut self.all_topics, true) };
        topics.retain_mut(|topic| keep(self, topic));
        !std::mem::replace(&mut self.some_topics, true) || !topics.is_empty()
    }

    /// Whether the entry of a topic stays.
    fn keep<P>(&mut self, topic: Topic, partitions: &mut Vec<P>, index: impl Fn(&P) -> i32) -> bool {
        let is_first = !self.partitions.contains_key(&topic);
        let seen = self.partitions.entry(topic).or_default();
        partitions.retain(|partition| seen.insert(index(partition)));
        is_first || !partitions.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_producers_request::TopicRequest;
    use protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
    use protocol::messages::offset_fetch_request::*;
    use protocol::messages::*;
    use protocol::mirror::last_mirrored_offsets::TopicState;
    use protocol::mirror::verify_mirror::VerifyTopic;
    use protocol::mirror::{LastMirroredOffsetsRequest, PlanMirrorRequest, VerifyMirrorRequest};

    use super::{Request, remove};

    fn assert_becomes(mut request: Request, expected: Request) {
        remove(&mut request);
        assert_eq!(format!("{request:?}"), format!("{expected:?}"));
    }

    #[test]
    fn a_repeated_question_is_asked_once() {
        let requests = |times: usize| -> Vec<Request> {
            let ids = || ["b", "a"].repeat(times).into_iter().map(|id| GroupId(id.into())).collect();
            let fetched = OffsetFetchRequestTopic::default().with_partition_indexes([1, 0].repeat(times));
            let produced = TopicRequest::default().with_partition_indexes([1, 0].repeat(times));
            let deleted = OffsetDeleteRequestTopic::default()
                .with_partitions(vec![OffsetDeleteRequestPartition::default(); times]);
            let verified = VerifyTopic { partitions: [1, 0].repeat(times), ..Default::default() };
            let mirrored = TopicState { partitions: vec![Default::default(); times], ..Default::default() };
            vec![
                PlanMirrorRequest { topics: vec![Default::default(); times], ..Default::default() }.into(),
                VerifyMirrorRequest { topics: vec![verified; times], ..Default::default() }.into(),
                LastMirroredOffsetsRequest { topics: vec![mirrored; times], ..Default::default() }.into(),
                DescribeGroupsRequest::default().with_groups(ids()).into(),
                ConsumerGroupDescribeRequest::default().with_group_ids(ids()).into(),
                ShareGroupDescribeRequest::default().with_group_ids(ids()).into(),
                DeleteGroupsRequest::default().with_groups_names(ids()).into(),
                DescribeTransactionsRequest::default()
                    .with_transactional_ids(vec![Default::default(); times])
                    .into(),
                DescribeShareGroupOffsetsRequest::default()
                    .with_groups(vec![Default::default(); times])
                    .into(),
                OffsetFetchRequest::default().with_topics(Some(vec![fetched; times])).into(),
                OffsetDeleteRequest::default().with_topics(vec![deleted; times]).into(),
                DescribeProducersRequest::default().with_topics(vec![produced; times]).into(),
            ]
        };
        for (repeated, once) in requests(3).into_iter().zip(requests(1)) {
            assert_becomes(repeated, once);
        }
    }

    #[test]
    fn a_second_entry_of_a_group_keeps_its_new_questions() {
        let all = |id: &'static str| {
            OffsetFetchRequestGroup::default().with_group_id(GroupId(id.into())).with_topics(None)
        };
        let some = |id, indexes: &[i32]| {
            all(id).with_topics(Some(vec![
                OffsetFetchRequestTopics::default().with_partition_indexes(indexes.to_vec()),
            ]))
        };
        let fetch = |groups| Request::from(OffsetFetchRequest::default().with_groups(groups));
        assert_becomes(
            fetch(vec![
                some("a", &[0, 0]),
                some("b", &[0]),
                some("a", &[0, 1]),
                some("a", &[1]),
                all("a"),
                all("a"),
            ]),
            fetch(vec![some("a", &[0]), some("b", &[0]), some("a", &[1]), all("a")]),
        );
    }
}
