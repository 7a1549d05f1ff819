//! What consumers of the classic protocol write into the opaque bytes of JoinGroup and SyncGroup. The coordinator needs
//! the content when such consumers are members of a group of the consumer protocol.

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::StrBytes;

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

/// Later versions only add fields at the end.
const NEWEST: i16 = 3;

structure! {
    pub struct Subscription {
        topics: Vec<StrBytes>,
        user_data: UserData,
        owned: Vec<NamedPartitions> [since 1],
        generation: i32 [since 2] = -1,
        rack_id: Option<StrBytes> [since 3],
    }

    pub struct Assignment {
        topics: Vec<NamedPartitions>,
        user_data: UserData,
    }

    pub struct NamedPartitions {
        topic: StrBytes,
        partitions: Vec<i32>,
    }
}

/// Bytes that only a client's assignor understands. Null and empty mean the same.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserData(pub Bytes);

impl Field for UserData {
    const MIN_BYTES: usize = 4;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(UserData(reader.nullable_bytes()?.unwrap_or_default()))
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), EncodeError> {
        if self.0.is_empty() {
            writer.null_length();
            return Ok(());
        }
        self.0.write(writer)
    }
}

impl Subscription {
    /// The subscription, and the version in which its client wants assignments.
    pub fn decode(bytes: &[u8]) -> Result<(Subscription, i16), DecodeError> {
        decode(bytes)
    }

    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        super::encoded(self, NEWEST).map(BytesMut::freeze)
    }
}

impl Assignment {
    /// No bytes: the leader has left the member out.
    pub fn decode(bytes: &[u8]) -> Result<Assignment, DecodeError> {
        if bytes.is_empty() { Ok(Assignment::default()) } else { Ok(decode(bytes)?.0) }
    }

    pub fn encode(&self, version: i16) -> Result<Bytes, EncodeError> {
        super::encoded(self, version.min(NEWEST)).map(BytesMut::freeze)
    }
}

fn decode<T: Field>(bytes: &[u8]) -> Result<(T, i16), DecodeError> {
    let mut reader = Reader::over_slice(bytes, 0, false);
    let version = reader.i16()?;
    if version < 0 {
        return Err(DecodeError::Malformed(format!("version {version} is not known")));
    }
    reader.version = version;
    Ok((T::read(&mut reader)?, version))
}
