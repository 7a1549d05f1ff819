//! A coded reason of the verdict on readiness (docs/reference/reasons.md).

use kafka_protocol::protocol::StrBytes;

use crate::wire::structure;

structure! {
    pub struct DescribedReason {
        code: StrBytes,
        /// False: the reason only warns. So a client can judge a code that it does not know.
        fails: bool,
        /// Null: of the whole mirror, or of a topic that the client may not see.
        topic: Option<StrBytes>,
        text: StrBytes,
        /// A command line that mends the difference.
        command: Option<StrBytes>,
        /// So many more reasons with this code are left out.
        more: i32,
    }
}
