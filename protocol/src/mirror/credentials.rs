//! ImportScramCredentials and ExportScramCredentials (ours): SCRAM users move without their passwords (ADR 94).

use std::fmt;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use super::alter_fence::coded;
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

/// In a credential of DescribeUserScramCredentials: the name of the mirror that has copied the credential.
pub const COPIED_BY_TAG: i32 = 127;
/// So many credentials of the greatest size fit into one entry of the metadata log.
pub const CREDENTIALS_IN_A_REQUEST: usize = 1_000;

/// Bytes with which a reader of a log line could guess a password.
#[derive(Clone, Default, PartialEq)]
pub struct Hidden(pub Bytes);

impl fmt::Debug for Hidden {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}

impl Field for Hidden {
    const MIN_BYTES: usize = Bytes::MIN_BYTES;
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        <Bytes as Field>::read(reader).map(Hidden)
    }
    fn write(&self, writer: &mut Writer<'_>) -> Result<(), EncodeError> {
        Field::write(&self.0, writer)
    }
}

coded! {
    ImportOutcome {
        /// The credential is not valid, or the cluster has no room. The message tells which.
        #[default]
        Refused = 0,
        Added = 1,
        Replaced = 2,
        Unchanged = 3,
        /// The user has another credential, which stays.
        Exists = 4,
        /// A super user, or a user with which nodes authenticate.
        Privileged = 5,
        /// Only for a mirror: an ACL that the mirror has not copied names the user.
        NamedByAcl = 6,
    }
}

structure! {
    /// What a server keeps of a password.
    pub struct StoredCredential {
        user: StrBytes,
        mechanism: i8,
        iterations: i32,
        salt: Hidden,
        /// The stored key, then the server key.
        keys: Hidden,
    }

    pub struct CredentialName {
        user: StrBytes,
        mechanism: i8,
    }

    pub struct ImportScramCredentialsRequest {
        credentials: Vec<StoredCredential>,
        /// These users may be privileged, and may lose the credentials that they have.
        allowed_users: Vec<StrBytes>,
        /// A broker adds the privileged users of its own file, which the controller may not know.
        privileged_users: Vec<StrBytes>,
        validate_only: bool,
        /// Only from a broker: the mirror that copies the credentials.
        mirror_name: Option<StrBytes>,
        /// Only for a mirror: copies that the source no longer has.
        deletions: Vec<CredentialName>,
    }

    pub struct ImportScramCredentialsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// In the order of the request's credentials.
        results: Vec<ImportResult>,
    }

    pub struct ImportResult {
        outcome: ImportOutcome,
        message: Option<StrBytes>,
    }

    pub struct ExportScramCredentialsRequest {
        /// The answer leaves out the credentials that a mirror has copied from this cluster.
        asker_cluster_id: StrBytes,
    }

    pub struct ExportScramCredentialsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        credentials: Vec<StoredCredential>,
        /// The client lacks the permission for these. They are named, so that none of them looks deleted.
        denied: Vec<CredentialName>,
        /// No client gets the credentials of privileged users.
        privileged: Vec<CredentialName>,
    }
}
