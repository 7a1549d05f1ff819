//! PURE: the cipher of a store's objects (ADR 190). It is Tink's streaming AEAD `AES256_GCM_HKDF_4KB`, with the object's
//! name as the associated data.
//!
//! An object is a header and *segments*, each of which has its own tag. The nonce of a segment has its number, and tells
//! whether it is the last one. So a reader can verify any range alone, and notices an object that was cut.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use ring::aead::{Aad, LessSafeKey, Nonce};

use super::keys::{KeyId, MasterKeys, Salt};

/// Its own length, the salt, and the beginning of each nonce.
pub const HEADER_BYTES: usize = 40;
/// With the tag. The first segment shares these bytes with the header.
const SEGMENT_BYTES: u64 = 4096;
const TAG_BYTES: u64 = 16;
const TEXT_BYTES: u64 = SEGMENT_BYTES - TAG_BYTES;

/// The header without its first byte. No two objects may get the same.
pub type Seed = [u8; HEADER_BYTES - 1];

/// The bytes are damaged, or belong to another name or another key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unopened {
    /// The first of the wanted positions that could not be verified.
    pub position: u64,
}

fn segment_of(position: u64) -> u64 {
    position.saturating_add(HEADER_BYTES as u64) / TEXT_BYTES
}

fn first_position(segment: u64) -> u64 {
    (segment * TEXT_BYTES).saturating_sub(HEADER_BYTES as u64)
}

pub fn stored_bytes(plain_bytes: u64) -> u64 {
    let with_header = plain_bytes.saturating_add(HEADER_BYTES as u64);
    with_header.saturating_add(with_header.div_ceil(TEXT_BYTES) * TAG_BYTES)
}

/// `None`: no whole object has this size.
pub fn plain_bytes(stored: u64) -> Option<u64> {
    let plain = stored.checked_sub(HEADER_BYTES as u64 + stored.div_ceil(SEGMENT_BYTES) * TAG_BYTES)?;
    (stored_bytes(plain) == stored).then_some(plain)
}

/// Where the segments of these positions are stored. One more byte shows whether the object goes on behind them.
pub fn span(positions: &Range<u64>) -> Range<u64> {
    let [first, last] = [positions.start, positions.end.saturating_sub(1)].map(segment_of);
    first.saturating_mul(SEGMENT_BYTES)..(last + 1).saturating_mul(SEGMENT_BYTES).saturating_add(1)
}

/// One master key, for the objects of a store.
#[derive(Clone, Debug)]
pub struct ObjectKey {
    keys: MasterKeys,
    id: KeyId,
}

struct Cipher {
    key: LessSafeKey,
    nonce_prefix: [u8; 7],
}

impl Cipher {
    fn nonce(&self, segment: u64, is_last: bool) -> Option<Nonce> {
        let mut nonce = [u8::from(is_last); 12];
        nonce[..7].copy_from_slice(&self.nonce_prefix);
        nonce[7..11].copy_from_slice(&u32::try_from(segment).ok()?.to_be_bytes());
        Some(Nonce::assume_unique_for_key(nonce))
    }
}

impl ObjectKey {
    /// The first one is for a new store.
    pub fn all_of(keys: &MasterKeys) -> Vec<ObjectKey> {
        keys.ids().map(|id| ObjectKey { keys: keys.clone(), id }).collect()
    }

    pub fn id(&self) -> KeyId {
        self.id
    }

    fn cipher(&self, name: &str, header: &[u8]) -> Option<Cipher> {
        let (salt, rest) = header.strip_prefix(&[HEADER_BYTES as u8])?.split_at_checked(size_of::<Salt>())?;
        let key = self.keys.derive(self.id, salt, name.as_bytes())?;
        Some(Cipher { key, nonce_prefix: *rest.first_chunk()? })
    }

    /// `None`: the object has more segments than a nonce can count.
    pub fn seal(&self, name: &str, parts: &[Bytes], seed: &Seed) -> Option<Bytes> {
        let size_bytes = stored_bytes(parts.iter().map(|part| part.len() as u64).sum());
        let mut stored = Vec::with_capacity(usize::try_from(size_bytes).ok()?);
        stored.push(HEADER_BYTES as u8);
        stored.extend_from_slice(seed);
        let (cipher, mut start) = (self.cipher(name, &stored)?, HEADER_BYTES);
        let mut close = |stored: &mut Vec<u8>, is_last| {
            let nonce = cipher.nonce(start as u64 / SEGMENT_BYTES, is_last)?;
            let tag =
                cipher.key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut stored[start..]).ok()?;
            stored.extend_from_slice(tag.as_ref());
            start = stored.len();
            Some(())
        };
        for mut rest in parts.iter().map(|part| &part[..]) {
            while !rest.is_empty() {
                let room = TEXT_BYTES as usize - stored.len() % SEGMENT_BYTES as usize;
                if room == 0 {
                    close(&mut stored, false)?;
                }
                let (text, behind) = rest.split_at(room.min(rest.len()));
                stored.extend_from_slice(text);
                rest = behind;
            }
        }
        close(&mut stored, true)?;
        Some(stored.into())
    }

    /// `stored` is what the object has of the `span` of the positions. If the object verifiably ends before the
    /// positions do, the result is shorter.
    pub fn open(
        &self,
        name: &str,
        header: &[u8],
        stored: Bytes,
        positions: &Range<u64>,
    ) -> Result<Bytes, Unopened> {
        let cipher = self.cipher(name, header).ok_or(Unopened { position: positions.start })?;
        let (first, last) = (segment_of(positions.start), segment_of(positions.end.saturating_sub(1)));
        // Each text moves forward over the tags before it, so no second buffer is needed.
        let mut buffer = BytesMut::from(stored);
        let (mut read, mut written) = (if first == 0 { HEADER_BYTES } else { 0 }, 0);
        for (count, segment) in (1..).zip(first..=last) {
            let end = buffer.len().min(count * SEGMENT_BYTES as usize);
            let is_last = end == buffer.len();
            let nonce = cipher.nonce(segment, is_last).filter(|_| read <= end);
            let opened = nonce.and_then(|nonce| {
                let text =
                    cipher.key.open_within(nonce, Aad::empty(), &mut buffer[written..end], read - written..);
                text.ok().map(|text| text.len())
            });
            written += opened.ok_or(Unopened { position: first_position(segment).max(positions.start) })?;
            read = end;
            if is_last {
                break;
            }
        }
        let place =
            |position: u64| position.saturating_sub(first_position(first)).min(written as u64) as usize;
        Ok(buffer.freeze().slice(place(positions.start)..place(positions.end.max(positions.start))))
    }

    /// As `open`, for bytes that begin with the header.
    pub fn open_start(&self, name: &str, stored: Bytes, positions: &Range<u64>) -> Result<Bytes, Unopened> {
        let header = *stored.first_chunk::<HEADER_BYTES>().ok_or(Unopened { position: positions.start })?;
        self.open(name, &header, stored, positions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Range<u64> = 0..u64::MAX;

    fn key(letter: &str) -> ObjectKey {
        ObjectKey::all_of(&MasterKeys::parse(&format!("{}A=", letter.repeat(42))).unwrap()).remove(0)
    }

    fn read(stored: &Bytes, positions: Range<u64>) -> Result<Bytes, Unopened> {
        let Range { start, end } = span(&positions);
        let [start, end] = [start, end].map(|position| stored.len().min(position as usize));
        key("A").open("a/1", stored, stored.slice(start..end), &positions)
    }

    #[test]
    fn any_range_of_an_encrypted_object_equals_the_plain_bytes() {
        let mut random = fastrand::Rng::with_seed(1);
        for size in [0, 1, 4_039, 4_040, 4_041, 8_119, 8_120, 8_121, 30_000] {
            let plain = Bytes::from_iter(std::iter::repeat_with(|| random.u8(..)).take(size));
            let split = random.usize(..=size);
            let parts = [plain.slice(..split), Bytes::new(), plain.slice(split..)];
            let stored = key("A").seal("a/1", &parts, &[7; _]).unwrap();
            assert_eq!(stored.len() as u64, stored_bytes(size as u64));
            assert_eq!(plain_bytes(stored.len() as u64), Some(size as u64));
            assert_eq!(read(&stored, ALL).unwrap(), plain);
            for _ in 0..size.min(100) {
                let start = random.usize(..size);
                let end = random.usize(start + 1..size + 5_000);
                assert_eq!(read(&stored, start as u64..end as u64).unwrap(), plain[start..end.min(size)]);
            }
        }
        assert_eq!([0, 55, 4_097, 4_112].map(plain_bytes), [None; 4]);
    }

    #[test]
    fn no_changed_cut_or_renamed_object_opens() {
        let stored = key("A").seal("a/1", &[vec![1; 12_200].into()], &[7; _]).unwrap();
        for place in (0..60).chain((60..stored.len()).step_by(61)).chain([4_096, 8_192, stored.len() - 1]) {
            let mut flipped = stored.to_vec();
            flipped[place] ^= 1;
            let position = first_position(place as u64 / SEGMENT_BYTES);
            assert_eq!(read(&flipped.into(), ALL), Err(Unopened { position }));
            assert!(read(&stored.slice(..place), ALL).is_err(), "cut at {place}");
        }
        let reordered = [&stored[..4_096], &stored[8_192..], &stored[4_096..8_192]].concat();
        for changed in [reordered, [&stored[..], &[0]].concat()] {
            assert!(read(&changed.into(), ALL).is_err());
        }
        assert!(read(&stored.slice(..4_096), 0..1).is_err(), "the object ends with its first segment");
        assert!(key("A").open_start("a/2", stored.clone(), &ALL).is_err());
        assert!(key("B").open_start("a/1", stored, &ALL).is_err());
    }
}
