//! Some clients ask for the metadata of all topics after each error, so in an outage many ask at once. Those that would
//! get the same answer share its bytes until the metadata changes.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::{Bytes, BytesMut};
use common::metadata::MetadataImage;
use common::metadata::quotas::Quota;
use common::network::Chunk;
use common::security::acl::Resource;
use common::service::{Answer, Call};
use parking_lot::Mutex;
use protocol::frame::encode_response_header;
use protocol::messages::MetadataRequest;
use protocol::{ApiKey, encode_response};

use super::metadata::{Asker, all_topics, describe};

/// Bounds the memory. Further kinds of clients displace the oldest answer.
const MOST_ANSWERS: usize = 8;

#[derive(Default)]
pub struct AllTopics(Mutex<VecDeque<Encoded>>);

struct Encoded {
    image: Weak<MetadataImage>,
    audience: Audience,
    body: Bytes,
}

/// All that an answer depends on, apart from the image.
#[derive(PartialEq, Eq)]
struct Audience {
    listener_name: String,
    version: i16,
    /// The places of the topics that the client may not see, rising. Each request checks the permissions anew.
    hidden: Vec<usize>,
}

impl AllTopics {
    /// `None`: the request needs an answer of its own.
    pub(super) fn answer(&self, call: &Call, request: &MetadataRequest, asker: &Asker<'_>) -> Option<Answer> {
        let is_plain = request.topics.is_none()
            && !request.include_topic_authorized_operations
            && !request.include_cluster_authorized_operations
            && request.unknown_tagged_fields.is_empty();
        if !is_plain || may_be_throttled(call) {
            return None;
        }
        let body = self.body(call, request, asker)?;
        let mut header = BytesMut::new();
        encode_response_header(&mut header, call.spec, asker.version, call.header.correlation_id);
        Some(Answer::Chunks(vec![Chunk::Bytes(header.freeze()), Chunk::Bytes(body)]))
    }

    fn body(&self, call: &Call, request: &MetadataRequest, asker: &Asker<'_>) -> Option<Bytes> {
        let image = Arc::downgrade(&call.image);
        let audience = Audience {
            listener_name: asker.listener_name.to_owned(),
            version: asker.version,
            hidden: hidden_topics(call),
        };
        if let Some(known) =
            self.0.lock().iter().find(|it| it.image.ptr_eq(&image) && it.audience == audience)
        {
            return Some(known.body.clone());
        }
        let mut response = describe(&call.image, request, asker);
        let topics = std::mem::take(&mut response.topics).into_iter().enumerate();
        let shown = topics.filter(|(place, _)| audience.hidden.binary_search(place).is_err());
        response.topics = shown.map(|(_, topic)| topic).collect();
        let body = encode_response(&response.into(), ApiKey::Metadata, asker.version).ok()?;
        let mut answers = self.0.lock();
        answers.retain(|other| other.image.ptr_eq(&image) && other.audience != audience);
        answers.push_front(Encoded { image, audience, body: body.clone() });
        answers.truncate(MOST_ANSWERS);
        Some(body)
    }
}

fn hidden_topics(call: &Call) -> Vec<usize> {
    if !call.checks_rights() {
        return Vec::new();
    }
    let topics = all_topics(&call.image).enumerate();
    topics.filter(|(_, topic)| !call.sees(Resource::Topic(&topic.name))).map(|(place, _)| place).collect()
}

/// The throttle time is a part of the answer, and a request quota sets it only after the handler.
fn may_be_throttled(call: &Call) -> bool {
    let (user, client_id) =
        (call.session.caller.principal.name(), call.header.client_id.as_deref().unwrap_or_default());
    call.session.throttle_time_ms() > 0
        || call.image.client_limit(Quota::RequestTime, user, client_id).is_some()
}
