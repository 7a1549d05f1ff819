//! The tagged fields that followers and mirrors add to Fetch, for the target of requests.

use std::time::Duration;

use broker::replica::fetcher::full_disk::{name_awaiting, named_awaiting};
use common::ids::{TopicId, TopicIdPartition};
use protocol::fetch::{ask_for_stream, stream_spacing};
use protocol::messages::FetchRequest;
use protocol::{Request, encode_request};

use super::message_samples::versions;
use crate::fuzz::Trail;

/// Frames without their length, in each version that can be written.
pub fn requests() -> Vec<Vec<u8>> {
    let ids = [0, 7].map(|index| TopicIdPartition::new(TopicId::ZERO, index));
    let fetch = ask_for_stream(name_awaiting(FetchRequest::default(), &ids), Duration::from_millis(5));
    let request = Request::Fetch(fetch);
    let frames = versions(request.key()).filter_map(|it| encode_request(&request, it, 7, None).ok());
    frames.map(|frame| frame[4..].to_vec()).collect()
}

pub fn read_request(request: &Request, trail: &mut Trail) {
    if let Request::Fetch(request) = request {
        trail.size(named_awaiting(request).len());
        trail.note(i32::from(stream_spacing(request).is_some()));
    }
}
