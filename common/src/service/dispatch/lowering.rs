//! Old clients send request versions that Kafka 4.0 has removed. The dispatcher *raises* such a request to a version
//! that handlers know, and this file *lowers* the response again to the version that the client expects.

use protocol::removed_versions::RemovedVersion;
use tracing::error;

use crate::network::{Chunk, Reply};

/// `reply` is in the version to which the request was raised.
pub(super) fn lowered(removed: &RemovedVersion, reply: Reply) -> Reply {
    let Reply::Send(chunks) = reply else { return reply };
    let mut frame = Vec::new();
    for chunk in &chunks {
        // Only the answer to a Fetch has parts of files.
        let Chunk::Bytes(bytes) = chunk else { return Reply::Close };
        frame.extend_from_slice(bytes);
    }
    match removed.lower_response(&frame) {
        Ok(frame) => Reply::from(frame.freeze()),
        Err(reason) => {
            let (api, version) = (removed.key.name(), removed.version);
            error!(api, version, %reason, "response cannot be written, connection closed");
            Reply::Close
        }
    }
}
