//! Finds the topics, groups and other resources that each request names, for the ACL check, and splits off denied
//! items. If a row of the table asks for a place that this file does not know, every client is refused.

use super::Kind;
use crate::message::{Request, Response};
use crate::mirror::CopiedOffsets;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Whether the client has a right on the resource of this name. The cluster has no name.
type May<'a> = &'a dyn Fn(&str) -> bool;

/// Whether `may` holds for every resource of this kind in the request.
pub fn all_named(request: &Request, kind: Kind, may: May<'_>) -> bool {
    use Request as R;
    let is_unmarked = |tagged_fields| matches!(CopiedOffsets::find(tagged_fields), Ok(None));
    match (kind, request) {
        (Kind::Cluster, _) => may(""),
        (Kind::Group, _) => group(request).is_some_and(may),
        (Kind::TransactionalId, R::InitProducerId(request)) => {
            request.transactional_id.iter().all(|id| may(id))
        }
        (Kind::TransactionalId, R::AddOffsetsToTxn(request)) => may(&request.transactional_id),
        (Kind::TransactionalId, R::EndTxn(request)) => may(&request.transactional_id),
        (Kind::TransactionalId, R::TxnOffsetCommit(request)) => may(&request.transactional_id),
        (Kind::Topic, R::ConsumerGroupHeartbeat(request)) => {
            request.subscribed_topic_names.iter().flatten().all(|name| may(name))
        }
        (Kind::Topic, R::ShareGroupHeartbeat(request)) => {
            request.subscribed_topic_names.iter().flatten().all(|name| may(name))
        }
        (Kind::Topic, R::AlterFence(request)) => request.topics.iter().all(|topic| may(&topic.name)),
        (Kind::Topic, R::PlanMirror(request)) => request.topics.iter().all(|topic| may(&topic.name)),
        (Kind::Topic, R::PreviewMirrorOperation(request)) => {
            request.topics.iter().all(|topic| may(&topic.name))
        }
        (Kind::Topic, R::VerifyMirror(request)) => request.topics.iter().all(|topic| may(&topic.name)),
        (Kind::Mirror, R::AddTopicsToMirror(request)) if request.only_prepares() => {
            may(&request.prepares_for)
        }
        (Kind::Mirror, R::AddTopicsToMirror(request)) => {
            request.topics.iter().all(|topic| may(topic.mirror_name.as_deref().unwrap_or_default()))
        }
        (Kind::Mirror, _) => mirror(request).is_some_and(may),
        (Kind::ClusterOfCopiedOffsets, R::OffsetCommit(request)) => {
            request.topics.iter().all(|topic| is_unmarked(&topic.unknown_tagged_fields)) || may("")
        }
        (Kind::ClusterOfCopiedOffsets, R::AlterShareGroupOffsets(request)) => {
            request.topics.iter().all(|topic| is_unmarked(&topic.unknown_tagged_fields)) || may("")
        }
        _ => false,
    }
}

fn group(request: &Request) -> Option<&str> {
    macro_rules! group_id {
        ($($api:ident)*) => {
            match request {
                $(Request::$api(request) => Some(request.group_id.as_str()),)*
                Request::ShareFetch(request) => Some(request.group_id.as_deref().unwrap_or_default()),
                Request::ShareAcknowledge(request) => Some(request.group_id.as_deref().unwrap_or_default()),
                _ => None,
            }
        };
    }
    group_id! {
        JoinGroup Heartbeat LeaveGroup SyncGroup ConsumerGroupHeartbeat ShareGroupHeartbeat OffsetCommit OffsetDelete
        AlterShareGroupOffsets DeleteShareGroupOffsets AddOffsetsToTxn TxnOffsetCommit
    }
}

fn mirror(request: &Request) -> Option<&str> {
    Some(match request {
        Request::CreateMirror(request) => request.mirror_name.as_deref().unwrap_or_default(),
        Request::DeleteMirror(request) => request.mirror_name.as_str(),
        Request::RemoveTopicsFromMirror(request) => request.mirror_name.as_str(),
        Request::AlterFence(request) => request.mirror_name.as_str(),
        Request::PlanMirror(request) => request.mirror_name.as_str(),
        Request::PreviewMirrorOperation(request) => request.mirror_name.as_str(),
        Request::DescribeDrill(request) => request.mirror_name.as_str(),
        Request::ListSourceTopics(request) => request.mirror_name.as_str(),
        Request::VerifyMirror(request) => request.mirror_name.as_str(),
        _ => return None,
    })
}

/// The kind whose rights protect the configs of a resource type. The cluster's rights protect every other type.
fn configured(resource_type: i8) -> Kind {
    match resource_type {
        2 => Kind::Topic,
        32 => Kind::Group,
        64 => Kind::Mirror,
        _ => Kind::Cluster,
    }
}

/// The two requests that alter configs have equal fields, but different types.
macro_rules! may_alter {
    ($resource:ident, $kind:ident, $may:ident) => {
        match configured($resource.resource_type) {
            Kind::Group if $kind == Kind::DeadLetterTopic => {
                let named =
                    $resource.configs.iter().filter(|config| config.name.as_str() == DEAD_LETTER_TOPIC);
                let mut topics = named.filter_map(|config| config.value.as_deref()).map(str::trim);
                topics.all(|topic| topic.is_empty() || $may(topic))
            }
            found => found != $kind || $may(&$resource.resource_name),
        }
    };
}

macro_rules! lists {
    ($kind:ident, $may:ident; $($api:ident: $item:ident in $asked:ident => $answered:ident, $is_allowed:expr;)*) => {
        /// Moves the denied items into a request of their own. `Ok(None)`: every item is allowed. An error: the API
        /// has no list.
        pub fn split_off(request: &mut Request, $kind: Kind, $may: May<'_>) -> Result<Option<Request>, NoList> {
            match request {
                $(Request::$api(request) => {
                    let items: Vec<_> = request.$asked.extract_if(.., |$item| {
                        let is_allowed: bool = $is_allowed;
                        !is_allowed
                    }).collect();
                    Ok((!items.is_empty()).then(|| {
                        let mut denied = empty_like(&*request);
                        denied.$asked = items;
                        Request::$api(denied)
                    }))
                })*
                _ => Err(NoList),
            }
        }

        /// Appends the refusal of the items that `split_off` took.
        pub fn join(response: &mut Response, refusal: Response) {
            match (response, refusal) {
                $((Response::$api(response), Response::$api(mut refusal)) => {
                    response.$answered.append(&mut refusal.$answered)
                })*
                _ => {}
            }
        }
    };
}

#[derive(Debug)]
pub struct NoList;

fn empty_like<R: Default>(_: &R) -> R {
    R::default()
}

lists! {
    kind, may;
    ListOffsets: topic in topics => topics, may(&topic.name);
    OffsetForLeaderEpoch: topic in topics => topics, may(&topic.topic);
    DescribeProducers: topic in topics => topics, may(&topic.name);
    DeleteRecords: topic in topics => topics, may(&topic.name);
    CreateTopics: topic in topics => topics, may(&topic.name);
    CreatePartitions: topic in topics => results, may(&topic.name);
    DescribeGroups: id in groups => groups, may(id.as_str());
    ConsumerGroupDescribe: id in group_ids => groups, may(id.as_str());
    ShareGroupDescribe: id in group_ids => groups, may(id.as_str());
    DeleteGroups: id in groups_names => results, may(id.as_str());
    DescribeShareGroupOffsets: group in groups => groups, may(&group.group_id);
    DescribeTransactions: id in transactional_ids => transaction_states, may(id.as_str());
    DescribeConfigs: asked in resources => results,
        configured(asked.resource_type) != kind || may(&asked.resource_name);
    AlterConfigs: asked in resources => responses, may_alter!(asked, kind, may);
    IncrementalAlterConfigs: asked in resources => responses, may_alter!(asked, kind, may);
}
