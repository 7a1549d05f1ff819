//! ListMirrors: the mirrors of this cluster.

use kafka_protocol::protocol::StrBytes;

use crate::wire::structure;

structure! {
    pub struct ListMirrorsRequest {
    }
    tagged {
        /// Asks the cluster to choose the reverse mirror for a failback or a switchover (ADR 122).
        0 => reverse_of: Option<PeerMirror>,
    }

    /// A mirror of another cluster that copies from this cluster, or has taken over from it.
    pub struct PeerMirror {
        name: StrBytes,
        cluster_id: StrBytes,
        /// Before its first contact, a mirror knows only the addresses of its source.
        bootstrap_servers: StrBytes,
        /// Some of its topics.
        topics: Vec<StrBytes>,
        /// The other mirrors of that cluster. Their names are kept for their own reverse mirrors.
        other_mirrors: Vec<StrBytes>,
        /// The name for a new reverse mirror, if it is free. Empty: `name`.
        new_name: StrBytes,
    }

    pub struct ListMirrorsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        mirrors: Vec<ListedMirror>,
    }
    tagged {
        0 => error_message: Option<StrBytes>,
        /// The switchovers in which this cluster takes part, as the source or as the copy.
        1 => fences: Vec<super::alter_fence::ListedFence>,
        /// The answer to `reverse_of`. If `mirrors` lacks that mirror, the client creates it.
        122 => reverse_mirror: Option<StrBytes>,
    }

    pub struct ListedMirror {
        mirror_name: StrBytes,
        source_bootstrap: StrBytes,
        topic_count: i32,
    }
    tagged {
        /// Null before the first contact.
        0 => source_cluster_id: Option<StrBytes>,
    }
}
