//! What a bucket holds, and what its server answers.

use std::sync::LazyLock;

use broker_log::ProducerState;
use broker_tier::format::{BuiltObject, FOOTER_BYTES, ObjectBuilder, Trailer, unpack};
use broker_tier::owner_object::OwnerObject;
use broker_tier::packs::format::{Draft, MOST_INDEX_BYTES, Member, PackName};
use broker_tier::paths::{self, Place};
use broker_tier::points::compression::{compress, decompress};
use broker_tier::store::{Call, Marker, Refusal, StoreError};
use bytes::Bytes;
use common::config::remote_store::StoreUrl;
use common::ids::{LeaderEpoch, MetadataOffset, Offset, OwnerId, RunId, Term};
use common::metadata::tier::{Owner, Run};
use common::security::sealing::MasterKeys;
use common::security::sealing::stream::{self, ObjectKey};
use protocol::record_batch::{BatchBuilder, EndTxnMarker};

use crate::fuzz::{Target, Trail, bound};
use crate::simulation::random::Random;

/// The first `count` of three batches: a transaction, its abort, and one that stays open.
fn sample(count: usize) -> BuiltObject {
    let of =
        |offset, producer| BatchBuilder::new().base_offset(offset).producer(producer, 0, 0).transactional();
    let abort = EndTxnMarker { committed: false, coordinator_epoch: 0 };
    let batches =
        [of(5, 7).record(9, None, None), of(6, 7).end_txn_marker(9, abort), of(7, 8).record(9, None, None)];
    let mut builder = ObjectBuilder::new(Offset(5), ProducerState::at(Offset(5)));
    batches.into_iter().take(count).for_each(|batch| builder.push(batch.build()).expect("a sound batch"));
    builder
        .finish(LeaderEpoch(3), &[(LeaderEpoch(0), Offset(0)), (LeaderEpoch(2), Offset(6))])
        .expect("an object")
}

pub struct Trailers;

impl Target for Trailers {
    fn seeds(&self) -> Vec<Vec<u8>> {
        (1..=3)
            .map(sample)
            .chain([compressed_sample()])
            .filter_map(|mut built| built.parts.pop())
            .map(Vec::from)
            .collect()
    }

    fn repair(&self, input: &mut Vec<u8>, random: &mut Random) {
        let length = input.len();
        if length >= FOOTER_BYTES && random.chance(900) {
            input[length - FOOTER_BYTES..][..4].copy_from_slice(&(length as u32).to_be_bytes());
            let crc = crc_fast::crc32_iscsi(&input[..length - 8]);
            input[length - 8..][..4].copy_from_slice(&crc.to_be_bytes());
        }
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(64 << 10, 64, input)
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        if let Some((name, trailer)) = trail.result(Trailer::parse(input)) {
            trail.accept();
            let (same_name, bytes) = trailer.encode();
            assert!(same_name == name && input.ends_with(&bytes), "each trailer has one encoding");
            assert_eq!(
                trailer.blocks_for(name.offsets(), u64::MAX),
                trailer.blocks,
                "the blocks cover the object"
            );
            assert!(trailer.before.state().is_ok() && trailer.after.state().is_ok());
            trail.size(trailer.blocks.len() + trailer.aborted.len());
        }
        trail
    }
}

fn compressed_sample() -> BuiltObject {
    let mut builder = ObjectBuilder::new(Offset(0), ProducerState::at(Offset(0))).compressing(true);
    let value = b"{\"order\": 17, \"state\": \"paid\"}".repeat(40);
    builder.push(BatchBuilder::new().record(9, None, Some(&value)).build()).expect("a sound batch");
    builder.finish(LeaderEpoch(3), &[]).expect("an object")
}

/// The stored bytes of a compressed block.
pub struct CompressedBlocks;

impl Target for CompressedBlocks {
    fn seeds(&self) -> Vec<Vec<u8>> {
        vec![compressed_sample().parts[0].to_vec()]
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(256 << 10, 4, input)
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        static SOUND: LazyLock<Trailer> =
            LazyLock::new(|| Trailer::parse(&compressed_sample().parts.concat()).expect("a trailer").1);
        let (mut trail, mut block) = (Trail::default(), SOUND.blocks[0].clone());
        block.stored = 0..input.len() as u64;
        if let Ok(batches) = unpack(&input.to_vec().into(), std::slice::from_ref(&block)) {
            trail.accept();
            assert_eq!(batches.len() as u64, block.batch_bytes(), "a block has the length of its trailer");
        }
        trail
    }
}

/// The name of a pack, a line break, and the text of its index.
pub struct PackIndexes;

impl Target for PackIndexes {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let (run, mut draft) = (Run { owner: owner(), number: RunId(71), term: Term(3) }, Draft::default());
        for BuiltObject { mut object, parts, .. } in [sample(3), compressed_sample()] {
            object.name.size_bytes = Some(object.size_bytes);
            draft.push(Member { run: run.clone(), object, since_ms: 9, position: 0 }, parts.concat().into());
        }
        let (name, _, bytes) = draft.encode(&owner(), uuid::Uuid::nil()).expect("a pack");
        let text = decompress(&bytes[..name.index_bytes as usize], &[], MOST_INDEX_BYTES).expect("an index");
        vec![[format!("{name}\n").into_bytes(), text].concat()]
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(MOST_INDEX_BYTES + (256 << 10), 64, input)
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, text) = (Trail::default(), String::from_utf8_lossy(input));
        let (first, text) = text.split_once('\n').unwrap_or_default();
        let Some(name) = PackName::parse(first) else { return trail };
        assert_eq!(name.to_string(), first, "each pack has one name");
        let index = compress(text.as_bytes(), &[]).expect("a frame");
        let name = PackName { crc: crc_fast::crc32_iscsi(&index), ..name };
        if let Ok(members) = name.parse_index(&owner(), &index) {
            trail.accept();
            trail.size(members.len());
            let [first, last] = name.index_positions();
            assert!(members.iter().all(|it| first.end <= it.position && it.positions().end <= last.start));
        }
        trail
    }
}

/// The objects of an encrypted store, and its marker.
pub struct EncryptedObjects(ObjectKey);

impl Default for EncryptedObjects {
    fn default() -> EncryptedObjects {
        let keys = MasterKeys::parse(&format!("{}=", "A".repeat(43))).expect("a key");
        EncryptedObjects(ObjectKey::all_of(&keys).remove(0))
    }
}

impl Target for EncryptedObjects {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let sealed =
            |size| self.0.seal("owner", &[vec![7; size].into()], &[1; _]).expect("an object").to_vec();
        [0, 9, 4_040, 9_000]
            .map(sealed)
            .into_iter()
            .chain([Marker::encode(self.0.id()).into_bytes()])
            .collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(16 << 10, 4, input)
    }

    fn longest_input_bytes(&self) -> usize {
        16 << 10
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, stored) = (Trail::default(), Bytes::copy_from_slice(input));
        trail.note(matches!(Marker::decode(input), Marker::Of(_)));
        for positions in [0..u64::MAX, 3..4_040, 4_040..4_041, 8_000..9_001, u64::MAX - 1..u64::MAX] {
            let span = stream::span(&positions);
            let [start, end] = [span.start, span.end].map(|place| place.min(input.len() as u64) as usize);
            let opened = self.0.open("owner", input, stored.slice(start..end), &positions);
            trail.note(opened.is_ok());
            let Ok(plain) = opened else { continue };
            assert!(plain.iter().all(|byte| *byte == 7), "only what was sealed opens");
            if positions.start == 0 {
                trail.accept();
                assert_eq!(stream::plain_bytes(input.len() as u64), Some(plain.len() as u64));
            }
        }
        trail
    }
}

/// Keys, the object `owner`, the store's URL, and refusals.
pub struct Texts;

fn owner() -> Owner {
    Owner { cluster_id: "c".into(), id: OwnerId::ZERO }
}

impl Target for Texts {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let run = Run { owner: owner(), number: RunId(71), term: Term(3) };
        let texts = [
            paths::owner_folder(&run.owner),
            paths::owner_key(&run.owner),
            paths::point_key(&run.owner, MetadataOffset(9), run.term),
            paths::object_key(&run, &sample(3).object.name),
            OwnerObject { owner: owner(), adopter: Some(OwnerId::ZERO) }.encode(),
            "s3://tier/a/b".to_owned(),
            "BlobEndpoint=http://h/shop;AccountKey=YQ==".to_owned(),
            "file:///mnt/dr%20site".to_owned(),
            "<Error><Code>AccessDenied</Code><Message>&#39;a&#39;</Message><Region>r</Region></Error>"
                .to_owned(),
        ];
        Vec::from(texts.map(String::into_bytes))
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(16 << 10, 256, input)
    }

    fn longest_input_bytes(&self) -> usize {
        300
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, text, owner) = (Trail::default(), String::from_utf8_lossy(input), owner());
        if let Some(place) = paths::place_of(&owner, &text) {
            trail.accept();
            let key = match place {
                Place::Owner => paths::owner_key(&owner),
                Place::Point(offset, term) => paths::point_key(&owner, offset, term),
                Place::Log(run, name) => paths::object_key(&run, &name),
            };
            assert_eq!(key, text, "each object has one key");
        }
        trail.note(paths::owner_of(&text).is_some());
        if trail.result(OwnerObject::decode(input)).is_some() {
            trail.accept();
        }
        if let Some(url) = StoreUrl::parse(&text) {
            trail.accept();
            assert_eq!(StoreUrl::parse(&url.to_string()), Some(url));
        }
        let refusal = Refusal { call: Call::Get, path: "/tier/a", status: 403, region: None, body: &text };
        assert!(!StoreError::of(&refusal).to_string().contains(char::is_control), "a message is one line");
        trail.size(common::config::azure::keys_in(&|_| Some(text.to_string())).keys().count());
        for call in Call::ALL {
            trail.note(StoreError::of_azure(&Refusal { call, ..refusal }).is_some_and(|it| it.is_passing()));
            trail.note(StoreError::of_success(&Refusal { call, status: 200, ..refusal }).is_some());
        }
        trail
    }
}
