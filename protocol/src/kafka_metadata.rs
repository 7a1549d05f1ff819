//! Reads SCRAM credentials from the KRaft log and snapshots of Apache Kafka, to import users without their passwords.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;

use crate::error::DecodeError;
use crate::mirror::credentials::{Hidden, StoredCredential};
use crate::record_batch::{Batch, BatchError, Compression, check_crc};
use crate::wire::Reader;

const FRAME_VERSION: u32 = 1;
const SET_CREDENTIAL: u32 = 11;
const REMOVE_CREDENTIAL: u32 = 22;
const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;

/// More than the 100,000 credentials that a cluster can store.
const MOST_HELD_BYTES: usize = 64 << 20;
const BYTES_BESIDE_A_CHANGE: usize = 256;

/// No text quotes the bytes of a record, because they may be keys.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("a batch is compressed, which Kafka never does with metadata")]
    Compressed,
    #[error("a record is no metadata record of Kafka 3.5 or later")]
    NoMetadata,
    #[error("a record of type {kind} has version {version}, which is newer than this program")]
    Version { kind: u32, version: u32 },
    #[error("a record of type {0} is malformed")]
    Malformed(u32),
    #[error("the markers of a transaction do not fit together")]
    Transaction,
    #[error("the credentials need more than {} MiB", MOST_HELD_BYTES >> 20)]
    TooMany,
}

/// A user and a mechanism.
type Key = (StrBytes, i8);
/// `None` removes the credential.
type Change = (Key, Option<StoredCredential>);

fn bytes_of(key: &Key, credential: Option<&StoredCredential>) -> usize {
    BYTES_BESIDE_A_CHANGE + key.0.len() + credential.map_or(0, |it| it.salt.0.len() + it.keys.0.len())
}

/// The credentials after the batches so far. The changes of a transaction count from its end on (KIP-868).
#[derive(Default)]
pub struct Replay {
    credentials: BTreeMap<Key, StoredCredential>,
    open_transaction: Option<Vec<Change>>,
    held_bytes: usize,
    has_metadata: bool,
}

impl Replay {
    /// Skips the records before the offset `from`.
    pub fn take(&mut self, batch: &Batch<'_>, from: i64) -> Result<(), ReplayError> {
        check_crc(batch.bytes)?;
        if batch.header.is_control() {
            return Ok(());
        }
        if batch.header.compression()? != Compression::None {
            return Err(ReplayError::Compressed);
        }
        for record in batch.records() {
            let record = record?;
            if batch.header.base_offset.saturating_add(record.offset_delta.into()) >= from {
                self.take_record(record.value.unwrap_or_default())?;
            }
        }
        Ok(())
    }

    /// Whether any record has counted, also one that is not about users.
    pub fn has_metadata(&self) -> bool {
        self.has_metadata
    }

    /// By user and mechanism.
    pub fn into_credentials(self) -> Vec<StoredCredential> {
        self.credentials.into_values().collect()
    }

    fn take_record(&mut self, value: &[u8]) -> Result<(), ReplayError> {
        let mut reader = Reader::over_slice(value, 0, true);
        let (Ok(FRAME_VERSION), Ok(kind), Ok(version)) =
            (reader.unsigned_varint(), reader.unsigned_varint(), reader.unsigned_varint())
        else {
            return Err(ReplayError::NoMetadata);
        };
        match kind {
            SET_CREDENTIAL | REMOVE_CREDENTIAL if version > 0 => {
                return Err(ReplayError::Version { kind, version });
            }
            SET_CREDENTIAL | REMOVE_CREDENTIAL => {
                let change = read_change(&mut reader, kind).map_err(|_| ReplayError::Malformed(kind))?;
                self.held_bytes += bytes_of(&change.0, change.1.as_ref());
                match &mut self.open_transaction {
                    Some(changes) => changes.push(change),
                    None => self.apply(change),
                }
            }
            BEGIN_TRANSACTION if self.open_transaction.is_some() => return Err(ReplayError::Transaction),
            BEGIN_TRANSACTION => self.open_transaction = Some(Vec::new()),
            END_TRANSACTION => {
                for change in self.open_transaction.take().unwrap_or_default() {
                    self.apply(change);
                }
            }
            ABORT_TRANSACTION => {
                for (key, credential) in self.open_transaction.take().ok_or(ReplayError::Transaction)? {
                    self.held_bytes -= bytes_of(&key, credential.as_ref());
                }
                return Ok(());
            }
            _ => {}
        }
        self.has_metadata |= self.open_transaction.is_none();
        if self.held_bytes > MOST_HELD_BYTES { Err(ReplayError::TooMany) } else { Ok(()) }
    }

    fn apply(&mut self, (key, credential): Change) {
        if let Some(old) = self.credentials.remove(&key) {
            self.held_bytes -= bytes_of(&key, Some(&old));
        }
        match credential {
            Some(credential) => {
                self.credentials.insert(key, credential);
            }
            None => self.held_bytes -= bytes_of(&key, None),
        }
    }
}

fn read_change(reader: &mut Reader<'_>, kind: u32) -> Result<Change, DecodeError> {
    let (user, mechanism) = (reader.string()?, reader.i8()?);
    let mut credential = None;
    if kind == SET_CREDENTIAL {
        let mut bytes =
            || -> Result<bytes::Bytes, DecodeError> { reader.nullable_bytes()?.ok_or(DecodeError::Null) };
        let (salt, stored_key, server_key) = (bytes()?, bytes()?, bytes()?);
        if stored_key.len() != server_key.len() {
            return Err(DecodeError::Malformed("the keys differ in length".to_owned()));
        }
        let keys = Hidden([&stored_key[..], &server_key[..]].concat().into());
        let iterations = reader.i32()?;
        credential =
            Some(StoredCredential { user: user.clone(), mechanism, iterations, salt: Hidden(salt), keys });
    }
    reader.skip_tags()?;
    match reader.left() {
        0 => Ok(((user, mechanism), credential)),
        left => Err(DecodeError::TrailingBytes(left)),
    }
}
