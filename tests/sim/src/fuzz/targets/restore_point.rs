//! The parts of a restore point, and the note of an adoption. The target `metadata` has its snapshot.

use std::sync::Arc;

use broker_tier::moment::Moment;
use broker_tier::points::account::Account;
use broker_tier::points::compression::{compress, decompress};
use broker_tier::points::format::*;
use broker_tier::points::release::Release;
use broker_tier::points::wipes::{Cause, Loss, Retention, Watch, WatchedTopic};
use bytes::Bytes;
use common::ids::{BrokerId, MetadataOffset, Offset, OwnerId, RunId, Term, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::tier::{Owner, RecordCounts, RemoteRange, Run};

use crate::fuzz::{Target, Trail, bound};
use crate::simulation::random::Random;

const DICTIONARY: &[u8] = b"the ranges that the base of a point has";

pub struct RestorePoints;

impl Target for RestorePoints {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let owner = Owner { cluster_id: "c".into(), id: OwnerId::ZERO };
        let name = PointName { owner: owner.clone(), offset: MetadataOffset(9), term: Term(3) };
        let partitions = vec![Offset(5)..Offset(500), Offset(0)..Offset(0)];
        let id = TopicIdPartition::new(TopicId::ZERO, 0);
        let summary = Summary {
            written_ms: 1_000,
            groups_read_at: MetadataOffset(8),
            silent: vec![(4, BrokerId(2))],
            topics: vec![TieredTopic { name: "orders".to_owned(), id: TopicId::ZERO, partitions }],
            moment: Some(Moment {
                complete_ms: 990,
                late: [(id, Some(700))].into(),
                lack_results: [id].into(),
            }),
            watch: Some(Watch {
                topics: vec![WatchedTopic {
                    retention: Retention { ms: 1, bytes: 1_000 },
                    former: Some((Retention::UNLIMITED, 400)),
                    counts: Some(RecordCounts { records: 400, values: 300, tombstones: 100, keys: Some(50) }),
                    has_caught_up: true,
                    is_deleted_at_source: false,
                }],
                losses: vec![Loss {
                    topic: "orders".to_owned(),
                    topic_id: TopicId::ZERO,
                    cause: Cause::Tombstones,
                    whole_point: MetadataOffset(6),
                    whole_point_ms: 500,
                    size: 300,
                    balance: 100,
                    risen_ms: 1_000,
                    is_wipe: false,
                }],
            }),
        };
        let lists =
            Lists { last_run: Some(RunId(71)), adopted: vec![owner.clone()], points: vec![name.clone()] };
        let run = Run { owner, number: RunId(71), term: Term(3) };
        let ranges = vec![RemoteRange { run, from: Offset(5), end: Offset(500) }; 2];
        let needs = encode_needs(&ranges);
        let packed = Needs { base: Some(MetadataOffset(6)), ranges }.encode();
        let frame = compress(&[DICTIONARY, &needs].concat(), DICTIONARY).expect("a small section");
        let offsets = vec![SavedOffset { id, offset: Offset(450), metadata: "m".to_owned() }];
        let mut groups = Vec::new();
        for kind in [GroupKind::Consumer, GroupKind::Share, GroupKind::Deleted] {
            SavedGroup { id: "g".to_owned(), kind, offsets: offsets.clone() }.put(&mut groups);
        }
        let sections = [summary.encode(), lists.encode(), needs, b"snapshot".to_vec(), groups];
        let parts =
            assemble(&name, 2, sections.map(|section| vec![Bytes::from(section)])).expect("a small point");
        let newest_points = vec![(OwnerId::ZERO, MetadataOffset(9))];
        let release = Release { adopter: OwnerId::ZERO, at: MetadataOffset(12), newest_points };
        let others = [encode_footer(300_000), Bytes::from(release.encode()), packed.into(), frame.into()];
        let account = Bytes::from("000 acls orders=no ACLs\ndamaged=00\nwindow.ms=604800000");
        parts.iter().chain(&others).chain([&account]).map(|part| part.to_vec()).collect()
    }

    fn repair(&self, input: &mut Vec<u8>, random: &mut Random) {
        if input.len() >= HEADER_BYTES && input.starts_with(b"KGMP") && random.chance(900) {
            let crc = crc_fast::crc32_iscsi(&input[..HEADER_BYTES - 4]);
            input[HEADER_BYTES - 4..HEADER_BYTES].copy_from_slice(&crc.to_be_bytes());
        }
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        // A packed range of 5 bytes has 64 in memory, in two lists that grow by doubling.
        bound(64 << 10, 96, input)
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let mut trail = Trail::default();
        if let Some(header) = trail.result(Header::parse(input)) {
            trail.accept();
            assert!(header.positions(Section::Groups).end <= (HEADER_BYTES + 5 * MOST_SECTION_BYTES) as u64);
        }
        if let Some(needs) = trail.result(Needs::parse(input)) {
            trail.accept();
            assert_eq!(Needs::parse(&needs.encode()).as_ref(), Ok(&needs));
        }
        if trail.result(decompress(input, DICTIONARY, 16 << 10)).is_some() {
            trail.accept();
        }
        let encodings = [
            trail.result(Summary::parse(input)).map(|summary| summary.encode()),
            trail.result(Lists::parse(input)).map(|lists| lists.encode()),
            trail.result(parse_needs(input)).map(|needs| encode_needs(&needs)),
            parse_footer(input).map(|interval_ms| encode_footer(interval_ms).to_vec()),
            Release::decode(input).map(|release| release.encode().into_bytes()),
        ];
        for bytes in encodings.into_iter().flatten() {
            trail.accept();
            assert_eq!(bytes, input, "each section has one encoding");
        }
        let (text, mut snapshot) = (String::from_utf8_lossy(input), MetadataImage::default());
        let entries = text.lines().filter_map(|line| line.split_once('=')).take(8);
        let resource = ConfigResource { resource_type: ConfigResourceType::Broker, name: "uncopied".into() };
        snapshot
            .configs
            .insert(resource, Arc::new(entries.map(|(key, it)| (key.to_owned(), it.to_owned())).collect()));
        assert!(Account::of(&snapshot).marks.iter().all(|mark| !mark.text.contains(char::is_control)));
        let (mut rest, mut bytes) = (input, Vec::new());
        while let Ok(group) = SavedGroup::take(&mut rest) {
            trail.accept();
            group.put(&mut bytes);
        }
        assert!(input.starts_with(&bytes), "each group has one encoding");
        trail
    }
}
