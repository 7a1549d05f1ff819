//! The bytes of all values that a controller keeps of the quorum. This layout is our own: an upgrade of openraft or
//! of a serialization library cannot change the files of a running cluster.
//!
//! Each value begins with the version of its layout. Numbers have a fixed size and are big-endian, a list begins with
//! its length. `keys` and `snapshot` put the checksums in front.

mod parts;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::entry::RaftEntry as _;
use openraft::impls::BasicNode;
use openraft::vote::RaftLeaderId as _;
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{EntryPayload, Membership};

pub use self::parts::{FormatError, Stored};
use self::parts::{Reader, VERSION, write_length};
use crate::config::{Identity, VoterId};
use crate::recovery::{Position, Recovered};
use crate::store::manifest::Manifest;
use crate::term::Term;
use crate::type_config::{Entry, LogId, Payload, SnapshotMeta, StoredMembership, Vote};

/// Appends the value to `out`.
pub fn encode(value: &impl Stored, out: &mut Vec<u8>) {
    out.push(VERSION);
    value.write(out);
}

pub fn decode<T: Stored>(bytes: &[u8]) -> Result<T, FormatError> {
    let mut reader = Reader::new(bytes)?;
    let value = T::read(&mut reader)?;
    reader.end()?;
    Ok(value)
}

const BLANK: u8 = 0;
const NORMAL: u8 = 1;
const MEMBERSHIP: u8 = 2;
/// In front of an entry's payload: version, term, kind. The key has the index.
pub const ENTRY_HEAD_BYTES: usize = 1 + 8 + 1;

/// An entry in two pieces, so that nobody copies its payload only to put the head in front.
pub fn encode_entry(entry: &Entry) -> ([u8; ENTRY_HEAD_BYTES], Cow<'_, [u8]>) {
    let (kind, payload) = match &entry.payload {
        EntryPayload::Blank => (BLANK, Cow::default()),
        EntryPayload::Normal(payload) => (NORMAL, Cow::Borrowed(payload.0.as_ref())),
        EntryPayload::Membership(membership) => {
            let mut bytes = Vec::new();
            membership.write(&mut bytes);
            (MEMBERSHIP, Cow::Owned(bytes))
        }
    };
    let mut head = [VERSION; ENTRY_HEAD_BYTES];
    head[1..9].copy_from_slice(&entry.log_id().committed_leader_id().term.0.to_be_bytes());
    head[9] = kind;
    (head, payload)
}

/// The payload stays a slice of `bytes`.
pub fn decode_entry(index: u64, bytes: &Bytes) -> Result<Entry, FormatError> {
    let mut reader = Reader::new(bytes)?;
    let (term, kind) = (Term::read(&mut reader)?, u8::read(&mut reader)?);
    let payload = match kind {
        BLANK => EntryPayload::Blank,
        NORMAL => EntryPayload::Normal(Payload(bytes.slice_ref(std::mem::take(&mut reader.rest)))),
        MEMBERSHIP => EntryPayload::Membership(Membership::read(&mut reader)?),
        number => return Err(FormatError::Unknown { what: "kind of entry", number }),
    };
    reader.end()?;
    Ok(Entry::new(LogId::new(CommittedLeaderId::new(term), index), payload))
}

/// The fields in the order in which they stand on disk.
macro_rules! structs {
    ($($type:ident { $($field:ident),* })*) => {$(
        impl Stored for $type {
            fn write(&self, out: &mut Vec<u8>) {
                let $type { $($field),* } = self;
                $($field.write(out);)*
            }

            fn read(from: &mut Reader<'_>) -> Result<$type, FormatError> {
                Ok($type { $($field: Stored::read(from)?),* })
            }
        }
    )*};
}

structs! {
    VoterId { node_id, directory_id }
    Identity { cluster_id, voter }
    Position { node_id, last_term, end_index }
    Recovered { number, at_ms, given_up, kept }
    Manifest { number, marks, first_index, end_index }
    SnapshotMeta { last_log_id, last_membership }
    BasicNode { addr }
}

impl Stored for Term {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Term, FormatError> {
        u64::read(from).map(Term)
    }
}

impl Stored for LogId {
    fn write(&self, out: &mut Vec<u8>) {
        self.committed_leader_id().term.write(out);
        self.index.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<LogId, FormatError> {
        Ok(LogId::new(CommittedLeaderId::new(Stored::read(from)?), Stored::read(from)?))
    }
}

impl Stored for Vote {
    fn write(&self, out: &mut Vec<u8>) {
        self.leader_id.term.write(out);
        self.leader_id.node_id().write(out);
        self.committed.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Vote, FormatError> {
        let mut vote = Vote::new(Stored::read(from)?, Stored::read(from)?);
        vote.committed = Stored::read(from)?;
        Ok(vote)
    }
}

impl Stored for Membership<VoterId, BasicNode> {
    fn write(&self, out: &mut Vec<u8>) {
        self.get_joint_config().write(out);
        write_length(self.nodes().count(), out);
        for (voter, node) in self.nodes() {
            voter.write(out);
            node.write(out);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, FormatError> {
        let configurations: Vec<BTreeSet<VoterId>> = Stored::read(from)?;
        let nodes: BTreeMap<VoterId, BasicNode> = Stored::read(from)?;
        if configurations.iter().any(BTreeSet::is_empty) {
            return Err(FormatError::Membership);
        }
        Membership::new(configurations, nodes).map_err(|_| FormatError::Membership)
    }
}

impl Stored for StoredMembership {
    fn write(&self, out: &mut Vec<u8>) {
        self.log_id().write(out);
        self.membership().write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<StoredMembership, FormatError> {
        Ok(StoredMembership::new(Stored::read(from)?, Stored::read(from)?))
    }
}
