//! The tagged fields that followers and mirrors add to Fetch, for the target of requests.

use std::time::Duration;

use broker_log::BatchMark;
use broker_replica::fetcher::full_disk::{name_awaiting, named_awaiting};
use broker_replica::last_batch::{name_last_batch, named_last_batch};
use common::ids::{TopicId, TopicIdPartition};
use protocol::fetch::{ask_for_stream, stream_spacing};
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::{Request, encode_request};

use super::message_samples::versions;
use crate::fuzz::Trail;

/// Frames without their length, in each version that can be written.
pub fn requests() -> Vec<Vec<u8>> {
    let ids = [0, 7].map(|index| TopicIdPartition::new(TopicId::ZERO, index));
    let partition = name_last_batch(FetchPartition::default(), BatchMark::decode(&[1; 40]));
    let fetch =
        FetchRequest::default().with_topics(vec![FetchTopic::default().with_partitions(vec![partition])]);
    let fetch = ask_for_stream(name_awaiting(fetch, &ids), Duration::from_millis(5));
    let request = Request::Fetch(fetch);
    let frames = versions(request.key()).filter_map(|it| encode_request(&request, it, 7, None).ok());
    frames.map(|frame| frame[4..].to_vec()).collect()
}

pub fn read_request(request: &Request, trail: &mut Trail) {
    if let Request::Fetch(request) = request {
        trail.size(named_awaiting(request).len());
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        trail.size(partitions.filter_map(named_last_batch).count());
        trail.note(i32::from(stream_spacing(request).is_some()));
    }
}
