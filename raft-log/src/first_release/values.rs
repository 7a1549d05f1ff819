//! PURE: the values of the first release's store. They are openraft's types of that time in postcard. Tuples have the
//! same bytes, and no upgrade of openraft can change them.

use std::collections::BTreeMap;
use std::io;

use openraft::entry::RaftEntry as _;
use openraft::impls::BasicNode;
use openraft::{EntryPayload, Membership};
use serde::Deserialize;
use uuid::Uuid;

use super::Converters;
use crate::config::{Identity, VoterId};
use crate::recovery::{Position, Recovered};
use crate::store::format::Stored;
use crate::store::manifest::{MANIFEST, Manifest};
use crate::store::{damaged, keys};
use crate::term::Term;
use crate::type_config::{Entry, LogId, Payload, SnapshotMeta, StoredMembership, Vote};

type OldVoter = (u64, Uuid);
/// Term and index.
type OldLogId = (u64, u64);
/// The sets of voters, and the addresses.
type OldMembership = (Vec<Vec<OldVoter>>, Vec<(OldVoter, String)>);
type OldPosition = (u64, u64, u64);

#[derive(Deserialize)]
enum OldPayload<'a> {
    Blank,
    Normal(&'a [u8]),
    Membership(OldMembership),
}

fn read<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> io::Result<T> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        _ => Err(damaged("a value does not have the layout of the first release")),
    }
}

fn voter((node_id, directory_id): OldVoter) -> VoterId {
    VoterId { node_id, directory_id }
}

fn voters<C: FromIterator<VoterId>>(old: Vec<OldVoter>) -> C {
    old.into_iter().map(voter).collect()
}

fn log_id((term, index): OldLogId, converters: Converters) -> LogId {
    LogId::new(Term((converters.term)(term)).into(), index)
}

fn membership((sets, nodes): OldMembership) -> io::Result<Membership<VoterId, BasicNode>> {
    if sets.iter().any(|set| set.is_empty()) {
        return Err(damaged("a set of voters is empty"));
    }
    let nodes: BTreeMap<_, _> =
        nodes.into_iter().map(|(id, address)| (voter(id), BasicNode::new(address))).collect();
    Membership::new(sets.into_iter().map(voters).collect(), nodes).map_err(|error| damaged(error.to_string()))
}

pub fn manifest(sealed: &[u8]) -> io::Result<Manifest> {
    let (number, marks, first_index, end_index) = read(keys::checked_body(MANIFEST, sealed)?)?;
    Ok(Manifest { number, marks, first_index, end_index })
}

/// The mark in today's layout, with its name.
pub fn mark(name: &[u8], sealed: &[u8], converters: Converters) -> io::Result<(&'static [u8], Vec<u8>)> {
    fn seal(name: &'static [u8], value: &impl Stored) -> (&'static [u8], Vec<u8>) {
        (name, keys::seal(name, value))
    }
    let (body, term) = (keys::checked_body(name, sealed)?, converters.term);
    Ok(match name {
        keys::IDENTITY => {
            let (cluster_id, id) = read(body)?;
            seal(keys::IDENTITY, &Identity { cluster_id, voter: voter(id) })
        }
        keys::FOUNDING => seal(keys::FOUNDING, &voters::<Vec<_>>(read(body)?)),
        keys::VOTE => {
            let (number, candidate, committed): (u64, Option<OldVoter>, bool) = read(body)?;
            let candidate = candidate.ok_or_else(|| damaged("its vote names no voter"))?;
            seal(keys::VOTE, &Vote { committed, ..Vote::new(Term(term(number)), voter(candidate)) })
        }
        keys::COMMITTED => seal(keys::COMMITTED, &log_id(read(body)?, converters)),
        keys::PURGED => seal(keys::PURGED, &log_id(read(body)?, converters)),
        keys::SNAPSHOT => seal(keys::SNAPSHOT, &read::<String>(body)?),
        keys::RECOVERED => {
            let (number, at_ms, given_up, kept): (u64, i64, _, Option<OldPosition>) = read(body)?;
            let kept =
                kept.map(|(node_id, last, end_index)| Position { node_id, last_term: term(last), end_index });
            seal(
                keys::RECOVERED,
                &Recovered { number: term(number), at_ms, given_up: voters(given_up), kept },
            )
        }
        keys::GIVEN_UP => seal(keys::GIVEN_UP, &term(read(body)?)),
        _ => return Err(damaged(format!("unknown key {name:?}"))),
    })
}

pub fn entry(index: u64, data: &[u8], converters: Converters) -> io::Result<Entry> {
    let (id, payload): (OldLogId, OldPayload<'_>) = read(data)?;
    if id.1 != index {
        return Err(damaged(format!("entry {index} is missing")));
    }
    let payload = match payload {
        OldPayload::Blank => EntryPayload::Blank,
        OldPayload::Normal(bytes) => {
            let bytes =
                (converters.payload)(bytes).map_err(|reason| damaged(format!("entry {index}: {reason}")))?;
            EntryPayload::Normal(Payload(bytes.into()))
        }
        OldPayload::Membership(old) => EntryPayload::Membership(membership(old)?),
    };
    Ok(Entry::new(log_id(id, converters), payload))
}

pub fn snapshot_meta(bytes: &[u8], converters: Converters) -> io::Result<SnapshotMeta> {
    let (last, changed, members, _id): (Option<OldLogId>, Option<OldLogId>, _, &str) = read(bytes)?;
    let [last_log_id, changed] = [last, changed].map(|id| id.map(|id| log_id(id, converters)));
    Ok(SnapshotMeta { last_log_id, last_membership: StoredMembership::new(changed, membership(members)?) })
}
