//! PURE: limits the ACLs that one request or one ACL sync of a mirror may change, so that they fit one metadata batch.

use super::Acl;

pub const MOST_CHANGES: usize = 10_000;
/// The changes are one batch of the metadata log, and a broker receives a batch as one message.
const MOST_TEXT_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub struct Allowance {
    changes: usize,
    text_bytes: usize,
}

impl Allowance {
    /// `false`: this change and all later changes do not fit.
    pub fn take(&mut self, acl: &Acl) -> bool {
        self.changes += 1;
        self.text_bytes += acl.texts().map(str::len).iter().sum::<usize>();
        self.changes <= MOST_CHANGES && self.text_bytes <= MOST_TEXT_BYTES
    }
}
