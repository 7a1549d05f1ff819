//! PURE: the *marker*, the only plain object of an encrypted store, and the decision whether a key fits a store.

use bytes::Bytes;
use common::config::remote_store::KEY_FILE;
use common::security::sealing::KeyId;
use common::security::sealing::stream::{HEADER_BYTES, ObjectKey};
use thiserror::Error;

pub const MARKER: &str = "kagami-encryption";
/// A broker of an earlier release cannot read an encrypted object.
pub const ENCRYPTION_LEVEL: i16 = 8;
const VERSION: &str = "kagami.encryption.version=";
/// How a claim, an owner object and a restore point begin without encryption.
const PLAIN_BEGINNINGS: [&[u8]; 3] = [b"{", b"kagami.owner.", b"KGMP"];

/// None of these says that an object is damaged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyProblem {
    #[error(
        "the backup is encrypted{}, but no key was given. Name its key file with {KEY_FILE}",
        .0.map(|id| format!(" with the key {id}")).unwrap_or_default()
    )]
    Missing(Option<KeyId>),
    #[error(
        "the backup is encrypted with {}, which the key file does not have. Name the backup's own key file with \
         {KEY_FILE}. `kagami master-key list` shows the keys of a file",
        .0.map_or_else(|| "a key".to_owned(), |id| format!("the key {id}"))
    )]
    Wrong(Option<KeyId>),
    #[error(
        "the backup is not encrypted, but {KEY_FILE} names a key. If it never was encrypted, give no key, or begin an \
         encrypted backup in an empty prefix. Otherwise somebody has replaced it: see `kagami runbook backup-attacked`"
    )]
    Plain,
    #[error("a newer version of Kagami has encrypted the backup. Upgrade this program")]
    Newer,
    #[error(
        "{KEY_FILE} needs metadata level {ENCRYPTION_LEVEL}. Upgrade all nodes, and then run `kagami quorum upgrade`"
    )]
    OldLevel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    Lost,
    Damaged,
    Newer,
    Of(KeyId),
}

fn with_crc(text: &str) -> String {
    format!("{text}crc={:08x}\n", crc_fast::crc32_iscsi(text.as_bytes()))
}

impl Marker {
    pub const MOST_BYTES: usize = 4 << 10;

    pub fn encode(id: KeyId) -> String {
        with_crc(&format!("{VERSION}1\nkey.id={id}\n"))
    }

    /// The CRC keeps damage from looking like another key or another version.
    pub fn decode(bytes: &[u8]) -> Marker {
        let read = || {
            let text = str::from_utf8(bytes).ok()?;
            let lines = text.rsplit_once("crc=").filter(|(lines, _)| with_crc(lines) == text)?.0;
            match lines.strip_prefix(VERSION)?.split_once('\n')? {
                ("1", rest) => rest.strip_prefix("key.id=")?.trim_end().parse().ok().map(Marker::Of),
                _ => Some(Marker::Newer),
            }
        };
        read().unwrap_or(Marker::Damaged)
    }
}

/// What the beginning of an object tells about a store without a sound marker. The later variants weigh more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sample {
    None,
    Unknown,
    Encrypted,
    Plain,
    Opens(KeyId),
}

impl Sample {
    pub fn of(keys: &[ObjectKey], name: &str, beginning: &Bytes) -> Sample {
        match keys.iter().find(|key| key.open_start(name, beginning.clone(), &(0..1)).is_ok()) {
            Some(key) => Sample::Opens(key.id()),
            None if PLAIN_BEGINNINGS.iter().any(|plain| beginning.starts_with(plain)) => Sample::Plain,
            None if beginning.starts_with(&[HEADER_BYTES as u8]) => Sample::Encrypted,
            None => Sample::Unknown,
        }
    }
}

/// The place of the store's key among the `given` ones. `None`: the store is not encrypted.
pub fn choose(given: &[KeyId], marker: Marker, sample: Sample) -> Result<Option<usize>, KeyProblem> {
    let needed = match (marker, sample) {
        (Marker::Newer, _) => return Err(KeyProblem::Newer),
        (Marker::Of(id), _) | (_, Sample::Opens(id)) => Some(id),
        (Marker::Lost, Sample::None | Sample::Unknown | Sample::Plain) if given.is_empty() => {
            return Ok(None);
        }
        (Marker::Lost, Sample::Plain) => return Err(KeyProblem::Plain),
        // Nothing is stored yet, so the first key begins the store.
        (_, Sample::None) => given.first().copied(),
        _ => None,
    };
    match given.iter().position(|id| Some(*id) == needed) {
        None if given.is_empty() => Err(KeyProblem::Missing(needed)),
        None => Err(KeyProblem::Wrong(needed)),
        found => Ok(found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_marker_names_no_other_key_and_no_newer_version() {
        let text = Marker::encode(KeyId(0xab));
        assert!(text.starts_with("kagami.encryption.version=1\nkey.id=00000000000000ab\ncrc="), "{text}");
        assert_eq!(Marker::decode(text.as_bytes()), Marker::Of(KeyId(0xab)));
        for bit in 0..text.len() * 8 {
            let mut damaged = text.clone().into_bytes();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Marker::decode(&damaged), Marker::Damaged, "bit {bit}");
        }
        assert_eq!(Marker::decode(with_crc(&format!("{VERSION}2\nother=1\n")).as_bytes()), Marker::Newer);
    }

    #[test]
    fn only_the_stores_own_key_or_an_empty_store_is_accepted() {
        use KeyProblem::{Missing, Newer, Plain, Wrong};
        let (first, second, other) = (KeyId(1), KeyId(2), KeyId(3));
        for (marker, sample, with_keys, without) in [
            (Marker::Lost, Sample::None, Ok(Some(0)), Ok(None)),
            (Marker::Lost, Sample::Plain, Err(Plain), Ok(None)),
            (Marker::Lost, Sample::Unknown, Err(Wrong(None)), Ok(None)),
            (Marker::Lost, Sample::Encrypted, Err(Wrong(None)), Err(Missing(None))),
            (Marker::Lost, Sample::Opens(second), Ok(Some(1)), Err(Missing(Some(second)))),
            (Marker::Damaged, Sample::None, Ok(Some(0)), Err(Missing(None))),
            (Marker::Damaged, Sample::Plain, Err(Wrong(None)), Err(Missing(None))),
            (Marker::Of(second), Sample::None, Ok(Some(1)), Err(Missing(Some(second)))),
            (Marker::Of(other), Sample::None, Err(Wrong(Some(other))), Err(Missing(Some(other)))),
            (Marker::Newer, Sample::None, Err(Newer), Err(Newer)),
        ] {
            let chosen = (choose(&[first, second], marker, sample), choose(&[], marker, sample));
            assert_eq!(chosen, (with_keys, without), "{marker:?}, {sample:?}");
        }
    }
}
