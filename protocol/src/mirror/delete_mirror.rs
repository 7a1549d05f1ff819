//! DeleteMirror (ours): an operator deletes a mirror. That is refused until all its topics are writable.

use kafka_protocol::protocol::StrBytes;

use crate::wire::structure;

structure! {
    pub struct DeleteMirrorRequest {
        mirror_name: StrBytes,
    }
    tagged {
        0 => command: super::CommandNote,
    }

    pub struct DeleteMirrorResponse {
        throttle_time_ms: i32,
        error_code: i16,
        /// Names the topics that are not released, and what to do.
        error_message: Option<StrBytes>,
    }
}
