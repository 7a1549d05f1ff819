//! DescribeDrill (ours): asks the brokers which clients worked or were refused in a mirror's newest *drill*, a test
//! failover that is undone afterwards. The operator learns whether the applications would run at the standby (ADR 132).

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::alter_fence::coded;
use super::operations::named;
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

named! {
    ClientResult {
        #[default]
        NotTested = 0 "not_tested",
        Failed = 1 "failed",
        Running = 2 "running",
        Passed = 3 "passed",
    }
    RefusalCause {
        #[default]
        Authentication = 0 "authentication",
        Permission = 1 "permission",
        Version = 2 "version",
        Limit = 3 "limit",
    }
}

structure! {
    pub struct DescribeDrillRequest {
        mirror_name: StrBytes,
        /// `groups_to_remove` is for an undo of these topics. Null: of all topics of the drill.
        undo_topics: Option<Vec<StrBytes>>,
        /// The broker reports only its own part, once it knows this metadata offset. -1: it asks all brokers.
        own_part_at: i64 = -1,
    }

    pub struct DescribeDrillResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// Null: no broker remembers a drill of this mirror.
        drill: Option<Box<DescribedDrill>>,
    }

    pub struct DescribedDrill {
        id: Uuid,
        since_ms: i64,
        is_open: bool,
        /// An undo has been accepted, and has not removed its groups yet.
        is_undoing: bool,
        cluster_id: StrBytes,
        source_cluster_id: Option<StrBytes>,
        metadata_level: i16,
        broker_versions: Vec<StrBytes>,
        topics: Vec<StrBytes>,
        client_result: ClientResult,
        /// Why the drill's own client has not passed.
        client_detail: StrBytes,
        applications: Vec<DrillApplication>,
        groups_to_remove: Vec<StrBytes>,
        groups_removed: Vec<StrBytes>,
        /// The other groups that have got their first offset in this drill.
        groups_kept: Vec<StrBytes>,
        /// Why the lists may be incomplete.
        gaps: Vec<StrBytes>,
    }
    tagged {
        /// Null: the brokers are older, and do not count refusals.
        0 => refused_clients: Option<Vec<RefusedClient>>,
        /// Of this drill and of earlier ones.
        1 => logins: Vec<DrillLogin>,
    }

    /// Equal refusals of one client (ADR 157).
    pub struct RefusedClient {
        cause: RefusalCause,
        /// Null: the client has not authenticated as a user that the cluster knows, or the name is left out.
        principal: Option<StrBytes>,
        client_id: Option<StrBytes>,
        detail: StrBytes,
        count: i64,
        last_ms: i64,
    }

    /// When a user has last authenticated during a drill.
    pub struct DrillLogin {
        principal: StrBytes,
        /// -1: no broker remembers a login of this SCRAM user.
        last_ms: i64 = -1,
    }

    /// A client that has read or written records of the drill's topics.
    pub struct DrillApplication {
        principal: StrBytes,
        client_id: StrBytes,
        has_read: bool,
        has_written: bool,
    }
}
