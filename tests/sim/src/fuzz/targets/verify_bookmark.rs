//! The field `next` of the HTTP route that verifies a mirror. The client can alter it.
//!
//! An input is the text of the field, or the VerifyMirror response inside it: few changes survive two layers of Base64.

use bytes::Bytes;
use controller::Bookmark;
use kagami_mirror::status::verification::Comparison;
use protocol::message::decode_response_body;
use protocol::mirror::VerifyMirrorResponse;
use protocol::mirror::verify_mirror::VerifiedTopic;
use protocol::{ApiKey, encode_response};

use crate::fuzz::{Target, Trail, bound};

pub struct VerifyBookmarks;

fn text_of(unfinished: Vec<VerifiedTopic>) -> Option<String> {
    Bookmark::write(Some("orders".to_owned()), ("orders".to_owned(), 1), true, unfinished)
}

fn wrapped(input: &[u8]) -> Option<String> {
    let response = decode_response_body(ApiKey::VerifyMirror, 0, Bytes::copy_from_slice(input)).ok()?;
    text_of(VerifyMirrorResponse::try_from(response).ok()?.topics)
}

impl Target for VerifyBookmarks {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let topics = Comparison::new((0..2).map(|index| ("orders".to_owned(), index))).unfinished();
        let texts = [text_of(Vec::new()), text_of(topics.clone())];
        let mut seeds = Vec::from_iter(texts.into_iter().flatten().map(String::into_bytes));
        let response = VerifyMirrorResponse { topics, ..Default::default() };
        seeds.extend(
            encode_response(&response.into(), ApiKey::VerifyMirror, 0).ok().map(|body| body.to_vec()),
        );
        seeds
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(256 << 10, 2048, input)
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        let text = wrapped(input).unwrap_or_else(|| String::from_utf8_lossy(input).into_owned());
        if let Some((_, unfinished)) = Bookmark::read(&text) {
            trail.accept();
            let comparison = Comparison::resumed(unfinished);
            trail.size(comparison.unfinished().len());
            trail.size(comparison.into_results().len());
        }
        trail
    }
}
