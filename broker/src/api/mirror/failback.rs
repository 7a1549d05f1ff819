//! Treats a plain AddTopicsToMirror of KIP-1279 as a failback, if the mirror's config allows that in advance (*standing
//! consent*). A failback truncates records that only this cluster has, and such a client cannot agree to it (ADR 60).

use common::config::mirror::failback::has_standing_consent;
use common::metadata::MetadataImage;
use common::service::Call;
use kagami_mirror::handlers::denied_addition;
use kagami_mirror::sides::direction::Force;
use protocol::mirror::{AddTopicsToMirrorRequest, AddTopicsToMirrorResponse};

use super::add_topics::refusal;
use crate::api::BrokerContext;

pub enum Judged {
    AsItIs,
    /// The controller gets this request in place of the client's.
    WithConsent(Box<AddTopicsToMirrorRequest>),
    Refused(AddTopicsToMirrorResponse),
}

/// Standing consent refuses no Add that passes without it.
pub async fn judge(call: &Call, broker: &BrokerContext, request: &AddTopicsToMirrorRequest) -> Judged {
    let mut as_failback = None;
    if let Some(failback) = with_standing_consent(&broker.mirroring.cache.image(), request) {
        as_failback = match denied_addition(call, &failback) {
            None => refusal(call, broker, &failback).await,
            denied => denied,
        };
        if as_failback.is_none() {
            return Judged::WithConsent(Box::new(failback));
        }
    }
    refusal(call, broker, request)
        .await
        .map_or(Judged::AsItIs, |refused| Judged::Refused(as_failback.unwrap_or(refused)))
}

/// A client that knows our tagged fields gives its own consent. A flag holds for the whole request, so each topic that
/// exists must have the consent, and must be one that the broker compares.
fn with_standing_consent(
    image: &MetadataImage,
    request: &AddTopicsToMirrorRequest,
) -> Option<AddTopicsToMirrorRequest> {
    let mut existing = request
        .topics
        .iter()
        .filter_map(|asked| Some((asked, image.topic(asked.topic_name.as_str())?)))
        .peekable();
    existing.peek()?;
    let is_agreed = existing.all(|(asked, topic)| {
        asked.mirror_name.as_ref().is_some_and(|mirror| has_standing_consent(image, mirror))
            && (0..).take(topic.partitions.len()).all(|index| topic.is_writable(index))
    });
    let plain = AddTopicsToMirrorRequest { topics: request.topics.clone(), ..Default::default() };
    (is_agreed && *request == plain).then(|| AddTopicsToMirrorRequest {
        delete_local_records: true,
        failback: Force::No.code(),
        ..plain
    })
}
