//! A mirror repeats its Metadata requests every few seconds. A tagged field spares both sides the topics while nothing
//! has changed (ADR 113).
//!
//! The request has the fingerprint of an earlier answer to the same question, or an empty one. The response has the
//! present fingerprint. If the two are equal, the response leaves the topics out.

use bytes::Bytes;

use super::copied_offsets::{TAG, TaggedFields};

/// Nobody reads it: it is only compared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint(Bytes);

impl Fingerprint {
    pub fn of(hash: u64) -> Fingerprint {
        Fingerprint(Bytes::copy_from_slice(&hash.to_be_bytes()))
    }

    pub fn tagged_fields(&self) -> TaggedFields {
        TaggedFields::from([(TAG.into(), self.0.clone())])
    }

    /// A field of another size counts as the empty fingerprint. The copy does not keep the frame alive.
    pub fn find(tagged_fields: &TaggedFields) -> Option<Fingerprint> {
        let content = <[u8; 8]>::try_from(&tagged_fields.get(&i32::from(TAG))?[..]);
        Some(content.map(|hash| Fingerprint::of(u64::from_be_bytes(hash))).unwrap_or_default())
    }
}
