//! DescribeDrain (ours): tells a planned switchover whether everything is copied after writes have stopped. It reports
//! the log ends of this broker's leaders, open transactions, and the progress of the offset sync and the ACL sync.

use std::collections::BTreeSet;

use common::ids::{BrokerId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::names::TRANSACTION_TOPIC;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use common::service::gate::Denied;
use kagami_mirror::operation::switchover::{partition_end, view};
use protocol::mirror::describe_drain::KnownCoordinator;
use protocol::mirror::{DescribeDrainRequest, DescribeDrainResponse};
use protocol::rights::{Kind, Verb};

use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: DescribeDrainRequest,
) -> DescribeDrainResponse {
    if let Err(denied) = authorize(call, &request) {
        let error_message = Some(denied.to_string().into());
        return DescribeDrainResponse {
            error_code: denied.code().code(),
            error_message,
            ..Default::default()
        };
    }
    let mut response = match &request.switchover {
        Some(asked) => {
            let may_read = |topic: &str| call.may_quietly(Operation::Read, Resource::Topic(topic));
            DescribeDrainResponse {
                switchover: Some(view(&call.image, asked, may_read)),
                ..Default::default()
            }
        }
        None => rounds(call, broker, &request),
    };
    let names: BTreeSet<&str> = request.topics.iter().map(|name| name.as_str()).collect();
    response.has_transactions = !names.is_empty() && broker.transactions.may_write_to(&names);
    if !names.is_empty() {
        response.transaction_coordinators = transaction_coordinators(&call.image, broker.mirroring.broker);
    }
    // The replicas have acted on the image of the call before the call began.
    for topic in names.iter().filter_map(|name| call.image.topic(name)) {
        let ids = (0..topic.partitions.len() as i32).map(|index| TopicIdPartition::new(topic.id, index));
        let end = |id| partition_end(&call.image, id, broker.replicas.partition(id)?.end_as_leader()?);
        response.partitions.extend(ids.filter_map(end));
    }
    response
}

fn transaction_coordinators(image: &MetadataImage, me: BrokerId) -> Vec<KnownCoordinator> {
    let topic = image.topic(TRANSACTION_TOPIC);
    let known = topic.into_iter().flat_map(|topic| &topic.partitions).map(|partition| KnownCoordinator {
        leader_epoch: partition.registration.leader_epoch.0,
        is_this_broker: partition.registration.leader == Some(me),
    });
    known.collect()
}

/// The login of a mirror may read how far a switchover has come, and gains no right to change anything.
fn authorize(call: &Call, request: &DescribeDrainRequest) -> Result<(), Denied> {
    let verb = match request.switchover {
        Some(_) => Verb::Read,
        None => call.require(Verb::Alter, Kind::Mirror, &request.mirror_name).map(|()| Verb::AlterConfigs)?,
    };
    request.topics.iter().try_for_each(|topic| call.require(verb, Kind::Topic, topic.as_str()))
}

fn rounds(call: &Call, broker: &BrokerContext, request: &DescribeDrainRequest) -> DescribeDrainResponse {
    let mirrors = broker.mirroring.manager.mirrors();
    if request.hurry_group_offsets {
        mirrors.hurry_group_offsets(&request.mirror_name);
    }
    let mut response = DescribeDrainResponse {
        group_offsets: mirrors.group_offsets(&request.mirror_name),
        ..Default::default()
    };
    if let Some(told) = &mut response.group_offsets {
        // The client may lack the right to see the names of groups. DescribeMirrors checks that right.
        told.left_alone.iter_mut().for_each(|group| (group.group_id, group.reason) = Default::default());
        told.not_waited_for.clear();
        (told.obstacle, told.open_transaction) = (None, None);
    }
    if request.hurry_acls {
        mirrors.hurry_acls(&request.mirror_name);
        response.acls = mirrors.acls(&request.mirror_name);
        // The texts of ACLs need the same right here as in DescribeAcls.
        if let Some(round) = response.acls.as_mut().and_then(|told| told.round.as_mut())
            && !call.may_quietly(Operation::Describe, Resource::Cluster)
        {
            round.named_to_delete.clear();
        }
    }
    response
}

#[cfg(test)]
mod tests {

    use super::*;
    use broker_coordinator::testing::{ME, image, topic_id};

    #[test]
    fn a_drain_learns_which_transaction_coordinators_this_broker_runs() {
        let mut image = MetadataImage::clone(&image(topic_id(1), &[(ME, 0), (BrokerId(2), 0)]));
        image.topics.by_name.insert(TRANSACTION_TOPIC.into(), topic_id(1));
        let told = transaction_coordinators(&image, ME);
        assert_eq!(Vec::from_iter(told.iter().map(|known| known.is_this_broker)), [true, false]);
    }
}
