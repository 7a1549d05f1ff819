//! Requests about partition 0 of one topic. Each request has the form of the given version.

use common::security::acl::{Acl, Filter};
use protocol::StrBytes;
use protocol::messages::*;
use protocol::record_batch::BatchBuilder;
use uuid::Uuid;

/// A message with default values except for the given fields. `field: [...]` and `field: Some[...]` add one item to a
/// list, so that a test need not name the item's type.
#[macro_export]
macro_rules! message {
    (@fill $into:ident;) => { let _ = &mut *$into; };
    (@fill $into:ident; $field:ident: [$($item:tt)*] $(, $($rest:tt)*)?) => {
        let item = $crate::rights::requests::new_item(&mut $into.$field);
        $crate::message!(@fill item; $($item)*);
        $crate::message!(@fill $into; $($($rest)*)?);
    };
    (@fill $into:ident; $field:ident: Some[$($item:tt)*] $(, $($rest:tt)*)?) => {
        let item = $crate::rights::requests::new_item($into.$field.get_or_insert_default());
        $crate::message!(@fill item; $($item)*);
        $crate::message!(@fill $into; $($($rest)*)?);
    };
    (@fill $into:ident; $field:ident: $value:expr $(, $($rest:tt)*)?) => {
        $into.$field = $value;
        $crate::message!(@fill $into; $($($rest)*)?);
    };
    ($type:ident { $($fields:tt)* }) => {{
        let mut message = $type::default();
        let into = &mut message;
        $crate::message!(@fill into; $($fields)*);
        message
    }};
}

pub fn new_item<T: Default>(list: &mut Vec<T>) -> &mut T {
    let place = list.len();
    list.push(T::default());
    &mut list[place]
}

/// A text in the type of its field.
pub fn name<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

/// What a request depends on.
#[derive(Clone, Copy)]
pub struct Form<'a> {
    pub version: i16,
    pub topic: &'a str,
    pub topic_id: Uuid,
    pub member: &'a str,
}

impl<'a> Form<'a> {
    pub fn newest(topic: &'a str, topic_id: Uuid) -> Form<'a> {
        Form { version: i16::MAX, topic, topic_id, member: "member" }
    }

    pub fn produce(self, transactional_id: Option<&str>) -> ProduceRequest {
        let batch = match transactional_id {
            Some(_) => BatchBuilder::new().producer(1 << 40, 0, 0).transactional(),
            None => BatchBuilder::new(),
        };
        message!(ProduceRequest {
            transactional_id: transactional_id.map(name), acks: -1, timeout_ms: 30_000,
            topic_data: [
                name: name(self.topic), topic_id: self.topic_id,
                partition_data: [records: Some(batch.record(-1, None, Some(b"value")).build())]
            ]
        })
    }

    /// A consumer has the replica id -1.
    pub fn fetch(self, replica: i32) -> FetchRequest {
        let mut request = message!(FetchRequest {
            topics: [topic: name(self.topic), topic_id: self.topic_id, partitions: [partition_max_bytes: 1 << 20]]
        });
        match self.version {
            15.. => request.replica_state.replica_id = replica.into(),
            _ => request.replica_id = replica.into(),
        }
        request
    }

    pub fn find(self, key_type: i8, key: &str) -> FindCoordinatorRequest {
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        if self.version >= 4 {
            request.with_coordinator_keys(vec![name(key)])
        } else {
            request.with_key(name(key))
        }
    }

    pub fn commit(self, group: &str) -> OffsetCommitRequest {
        message!(OffsetCommitRequest {
            group_id: name(group),
            topics: [name: name(self.topic), topic_id: self.topic_id, partitions: [committed_offset: 1]]
        })
    }

    pub fn offset(self, group: &str) -> OffsetFetchRequest {
        match self.version {
            8.. => message!(OffsetFetchRequest {
                groups: [
                    group_id: name(group),
                    topics: Some[name: name(self.topic), topic_id: self.topic_id, partition_indexes: vec![0]]
                ]
            }),
            _ => message!(OffsetFetchRequest {
                group_id: name(group), topics: Some[name: name(self.topic), partition_indexes: vec![0]]
            }),
        }
    }

    pub fn join_consumers(self, group: &str) -> ConsumerGroupHeartbeatRequest {
        message!(ConsumerGroupHeartbeatRequest {
            group_id: name(group),
            member_id: name(self.member),
            rebalance_timeout_ms: 600_000,
            subscribed_topic_names: Some(vec![name(self.topic)]),
            topic_partitions: Some(Vec::new())
        })
    }

    pub fn join_sharers(self, group: &str) -> ShareGroupHeartbeatRequest {
        message!(ShareGroupHeartbeatRequest {
            group_id: name(group),
            member_id: name(self.member),
            subscribed_topic_names: Some(vec![name(self.topic)])
        })
    }

    pub fn share_from_start(self, group: &str) -> AlterShareGroupOffsetsRequest {
        message!(AlterShareGroupOffsetsRequest {
            group_id: name(group), topics: [topic_name: name(self.topic), partitions: []]
        })
    }

    pub fn share_fetch(self, group: &str, epoch: i32) -> ShareFetchRequest {
        message!(ShareFetchRequest {
            group_id: name(group), member_id: name(self.member), share_session_epoch: epoch, max_records: 10,
            batch_size: 10, topics: [topic_id: self.topic_id, partitions: []]
        })
    }

    /// Rejects the record at offset 0.
    pub fn reject(self, group: &str, epoch: i32) -> ShareAcknowledgeRequest {
        message!(ShareAcknowledgeRequest {
            group_id: name(group), member_id: name(self.member), share_session_epoch: epoch,
            topics: [topic_id: self.topic_id, partitions: [acknowledgement_batches: [acknowledge_types: vec![3]]]]
        })
    }

    /// Up to version 3.
    pub fn add_partition(self, id: &str) -> AddPartitionsToTxnRequest {
        message!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: name(id), v3_and_below_producer_id: ProducerId(1 << 40),
            v3_and_below_topics: [name: name(self.topic), partitions: vec![0]]
        })
    }
}

pub fn init_producer(id: Option<&str>) -> InitProducerIdRequest {
    InitProducerIdRequest::default().with_transactional_id(id.map(name)).with_transaction_timeout_ms(600_000)
}

pub fn set_config(
    resource_type: i8,
    resource: &str,
    key: &str,
    value: &str,
) -> IncrementalAlterConfigsRequest {
    message!(IncrementalAlterConfigsRequest {
        resources: [
            resource_type: resource_type, resource_name: name(resource), configs: [name: name(key), value: name(value)]
        ]
    })
}

pub fn create_acls(acls: &[Acl]) -> CreateAclsRequest {
    CreateAclsRequest::default().with_creations(acls.iter().map(Acl::creation).collect())
}

pub fn delete_acl(acl: &Acl) -> DeleteAclsRequest {
    DeleteAclsRequest::default().with_filters(vec![Filter::exactly(acl).deletion()])
}
