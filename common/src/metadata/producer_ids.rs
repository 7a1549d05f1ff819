//! PURE: which producer ids were handed out.

use crate::ids::ProducerId;

use super::image::MetadataImage;
use super::record::MetadataRecord;

impl MetadataImage {
    pub(super) fn set_next_producer_id(&mut self, next: ProducerId) {
        self.next_producer_id = Some(next);
    }
}

pub(super) fn restate(next: Option<ProducerId>, out: &mut impl Extend<MetadataRecord>) {
    out.extend(next.map(|next_producer_id| MetadataRecord::NextProducerId { next_producer_id }));
}
