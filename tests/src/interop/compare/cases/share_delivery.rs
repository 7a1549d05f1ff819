//! The first request of a share session. Each case has a connection of its own, and a session ends with its connection.

use protocol::ApiKey;
use protocol::messages::share_delivery::*;

use crate::client::text;
use crate::interop::compare::{Case, all, case};

fn fetch(name: &'static str, topic: &'static str, change: fn(&mut ShareFetchRequest)) -> Case {
    case(name, all(ApiKey::ShareFetch), move |server, version| {
        let mut request = ShareFetchRequest {
            group_id: Some(text(name)),
            member_id: Some(text(&format!("member-{version}"))),
            max_records: 10,
            batch_size: 10,
            topics: vec![AskedTopic {
                topic_id: server.id(topic),
                partitions: vec![AskedPartition::default()],
            }],
            ..Default::default()
        };
        change(&mut request);
        request
    })
}

fn acknowledge(name: &'static str, share_session_epoch: i32) -> Case {
    case(name, all(ApiKey::ShareAcknowledge), move |_, _| ShareAcknowledgeRequest {
        group_id: Some(text(name)),
        member_id: Some(text("member")),
        share_session_epoch,
        ..Default::default()
    })
}

pub fn sessions() -> Vec<Case> {
    vec![
        fetch("no group", "t", |request| request.group_id = None),
        fetch("no member", "t", |request| request.member_id = Some(text(""))),
        fetch("a long member id", "t", |request| request.member_id = Some(text(&"m".repeat(37)))),
        fetch("no session", "t", |request| request.share_session_epoch = 3),
        fetch("no session to close", "t", |request| request.share_session_epoch = -1),
        fetch("no partition", "t", |request| request.topics.clear()),
        fetch("an unknown topic", "nowhere", |_| {}),
        fetch("an unknown partition", "t", |request| request.topics[0].partitions[0].partition_index = 99),
        // A fetch of a real partition would wait for the share coordinator, so its answer would depend on time.
        fetch("negative max_records", "nowhere", |request| request.max_records = -1),
        fetch("negative batch_size", "nowhere", |request| request.batch_size = -1),
        fetch("negative max_bytes", "nowhere", |request| request.max_bytes = -1),
        fetch("a renewal that fetches", "nowhere", |request| request.is_renew_ack = true),
        fetch("an early acknowledgement", "t", |request| {
            request.topics[0].partitions[0].acknowledgement_batches.push(AcknowledgementBatch::default());
        }),
        acknowledge("the opening epoch", 0),
        acknowledge("no session", 1),
        acknowledge("no session to close", -1),
    ]
}
