//! PURE: the keys of the bucket, below the prefix of `remote.log.store.url`.
//!
//! Offsets have a fixed width, so a listing gives runs, objects and points in ascending order.

use std::fmt;
use std::ops::Range;

use common::ids::{LeaderEpoch, MetadataOffset, Offset, OwnerId, RunId, Term};
use common::metadata::tier::{Owner, Run};
use protocol::record_batch::NO_TIMESTAMP;

/// For the probes of `--check`. No cluster id is so short.
pub const PROBES: &str = "check/";
/// Names the process of `kagami backup run` that writes the store.
pub const CLAIM: &str = "running";
const NO_TIME: &str = "none";

/// What a key in an owner's folder names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    Owner,
    Log(Run, ObjectName),
    Point(MetadataOffset, Term),
}

/// `CLUSTER-ID/OWNER/`.
pub fn owner_folder(owner: &Owner) -> String {
    format!("{}/{}/", owner.cluster_id, owner.id)
}

pub fn owner_key(owner: &Owner) -> String {
    format!("{}owner", owner_folder(owner))
}

pub fn adoption_key(owner: &Owner) -> String {
    format!("{}adoption", owner_folder(owner))
}

pub fn logs_folder(owner: &Owner) -> String {
    format!("{}logs/", owner_folder(owner))
}

/// It sorts behind all runs.
pub fn packs_folder(owner: &Owner) -> String {
    format!("{}packs/", logs_folder(owner))
}

pub fn points_folder(owner: &Owner) -> String {
    format!("{}points/", owner_folder(owner))
}

pub fn point_key(owner: &Owner, offset: MetadataOffset, term: Term) -> String {
    format!("{}{:020}-{term}", points_folder(owner), offset.0)
}

pub fn run_folder(run: &Run) -> String {
    format!("{}{:020}-{}/", logs_folder(&run.owner), run.number.0, run.term)
}

pub fn object_key(run: &Run, name: &ObjectName) -> String {
    format!("{}{name}", run_folder(run))
}

/// A listing after this key gives the objects that begin at or above `first`.
pub fn key_before(run: &Run, first: Offset) -> String {
    format!("{}{:020}", run_folder(run), first.0)
}

/// The reverse of `owner_folder`.
pub fn owner_of(folder: &str) -> Option<Owner> {
    let (cluster_id, id) = folder.strip_suffix('/')?.split_once('/')?;
    let owner = Owner { cluster_id: cluster_id.into(), id: OwnerId::parse(id)? };
    (owner_folder(&owner) == folder).then_some(owner)
}

/// The reverse of `run_folder`.
pub fn run_of(owner: &Owner, folder: &str) -> Option<Run> {
    let (number, term) = number_and_term(folder.strip_prefix(&logs_folder(owner))?.strip_suffix('/')?)?;
    Some(Run { owner: owner.clone(), number: RunId(number), term })
}

/// `None`: the key is that of `adoption` or of a pack, or this version writes no such key in the owner's folder.
pub fn place_of(owner: &Owner, key: &str) -> Option<Place> {
    let (folder, name) = key.split_at(key.rfind('/')? + 1);
    match folder.strip_prefix(&owner_folder(owner))? {
        "" => (name == "owner").then_some(Place::Owner),
        "points/" => number_and_term(name).map(|(offset, term)| Place::Point(MetadataOffset(offset), term)),
        _ => Some(Place::Log(run_of(owner, folder)?, ObjectName::parse(name)?)),
    }
}

/// `FIRST-END-EPOCH-TIME-CRC`, and `-BYTES` if the object is compressed. A backup's names end with `_SIZE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ObjectName {
    pub first: Offset,
    /// Exclusive.
    pub end: Offset,
    /// The epoch of the leader that uploaded the object. Its batches may have other epochs.
    pub epoch: LeaderEpoch,
    /// `NO_TIMESTAMP` if no batch has a time from 1970 on.
    pub newest_timestamp_ms: i64,
    /// The CRC of the trailer, which holds the CRCs of all blocks.
    pub crc: u32,
    /// Of a compressed object. So a listing tells the size of the log.
    pub batch_bytes: Option<u64>,
    /// Of the whole object. So a listing shows an object that was cut.
    pub size_bytes: Option<u64>,
}

impl ObjectName {
    /// Each object has one spelling, so its key can be made again from the name.
    pub fn parse(text: &str) -> Option<ObjectName> {
        let (head, size) = text.split_once('_').unwrap_or((text, ""));
        let mut fields = head.split('-');
        let name = ObjectName {
            first: Offset(number(fields.next()?)?),
            end: Offset(number(fields.next()?)?),
            epoch: LeaderEpoch(fields.next()?.parse().ok()?),
            newest_timestamp_ms: match fields.next()? {
                NO_TIME => NO_TIMESTAMP,
                time => time.parse().ok()?,
            },
            crc: u32::from_str_radix(fields.next()?, 16).ok()?,
            batch_bytes: fields.next().and_then(|bytes| bytes.parse().ok()).filter(|bytes| *bytes > 0),
            size_bytes: size.parse().ok(),
        };
        (name.first < name.end && name.to_string() == text).then_some(name)
    }

    pub fn offsets(&self) -> Range<Offset> {
        self.first..self.end
    }

    /// Whether a listed size can be that of the whole object. An interrupted copy of a folder can leave an empty file.
    pub fn fits_size(&self, size_bytes: u64) -> bool {
        size_bytes > 0 && self.size_bytes.is_none_or(|named| named == size_bytes)
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:020}-{:020}-{:010}-", self.first.0, self.end.0, self.epoch.0)?;
        match self.newest_timestamp_ms {
            time @ 0.. => write!(formatter, "{time}-{:08x}", self.crc),
            _ => write!(formatter, "{NO_TIME}-{:08x}", self.crc),
        }?;
        self.batch_bytes.map_or(Ok(()), |bytes| write!(formatter, "-{bytes}"))?;
        self.size_bytes.map_or(Ok(()), |bytes| write!(formatter, "_{bytes}"))
    }
}

fn number(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| text.len() == 20 && text.bytes().all(|byte| byte.is_ascii_digit()))
}

fn number_and_term(text: &str) -> Option<(i64, Term)> {
    let (first, second) = text.split_once('-')?;
    let term = second.parse().ok().filter(|term: &u64| term.to_string() == second)?;
    Some((number(first)?, Term(term)))
}

#[cfg(test)]
pub(super) fn sample_run() -> Run {
    Run {
        owner: Owner { cluster_id: "c".into(), id: OwnerId::ZERO },
        number: RunId(71),
        term: Term(1_000_000_042),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(first: i64, end: i64, newest_timestamp_ms: i64) -> ObjectName {
        ObjectName {
            first: Offset(first),
            end: Offset(end),
            epoch: LeaderEpoch(7),
            newest_timestamp_ms,
            crc: 0xab,
            batch_bytes: None,
            size_bytes: None,
        }
    }

    #[test]
    fn each_key_has_one_spelling_and_is_read_again() {
        let (run, object) = (sample_run(), name(5, 500, 1_700_000_000_000));
        let (owner, key) = (&run.owner, object_key(&run, &object));
        assert_eq!(
            key,
            "c/AAAAAAAAAAAAAAAAAAAAAA/logs/00000000000000000071-1000000042/\
             00000000000000000005-00000000000000000500-0000000007-1700000000000-000000ab"
        );
        assert_eq!(place_of(owner, &key), Some(Place::Log(run.clone(), object)));
        assert_eq!(place_of(owner, &owner_key(owner)), Some(Place::Owner));
        let point = point_key(owner, MetadataOffset(9), Term(3));
        assert_eq!(point, "c/AAAAAAAAAAAAAAAAAAAAAA/points/00000000000000000009-3");
        assert_eq!(place_of(owner, &point), Some(Place::Point(MetadataOffset(9), Term(3))));
        assert_eq!(owner_of(&owner_folder(owner)).as_ref(), Some(owner));
        for other in
            [format!("{key}-0"), key.replace("ab", "AB"), key.replace("-10", "-010"), format!("x{key}")]
        {
            assert_eq!(place_of(owner, &other), None, "{other}");
        }
        let timeless = name(0, i64::MAX, NO_TIMESTAMP);
        assert_eq!(ObjectName::parse(&timeless.to_string()), Some(timeless));
        assert_eq!(ObjectName::parse(&name(5, 5, 0).to_string()), None);
    }

    #[test]
    fn keys_sort_as_their_offsets_do() {
        let run = sample_run();
        let keys = [
            object_key(&run, &name(9, 2_000, 5)),
            key_before(&run, Offset(10)),
            object_key(&run, &name(10, 11, NO_TIMESTAMP)),
            object_key(&run, &name(100, 101, 1)),
        ];
        assert!(keys.is_sorted());
    }
}
