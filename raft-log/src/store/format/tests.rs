//! The bytes that are on the disks of running clusters. If a test fails here, the change needs a new version of the
//! layout, and the layout of now must stay readable.

use std::fmt::Debug;

use super::*;
use crate::store::keys::{self, EntryDecoder};

const ME: VoterId = VoterId { node_id: 0x102, directory_id: uuid::Uuid::from_u128(0xabcd) };
const VOTER: &str = "0000000000000102 0000000000000000000000000000abcd";

/// Spaces are for the reader.
fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> = hex.chars().filter_map(|digit| Some(digit.to_digit(16)? as u8)).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(Term(term)), index)
}

fn membership() -> Membership<VoterId, BasicNode> {
    Membership::new(vec![BTreeSet::from([ME])], BTreeMap::from([(ME, BasicNode::new("h:1"))])).unwrap()
}

/// The layout, without the version, and that nothing else is read.
fn check<T: Stored + PartialEq + Debug>(value: T, layout: &str) {
    let expected = [vec![1], bytes(layout)].concat();
    let mut encoded = Vec::new();
    encode(&value, &mut encoded);
    assert_eq!(encoded, expected, "{value:?}");
    assert_eq!(decode::<T>(&encoded).unwrap(), value);
    for length in 0..encoded.len() {
        assert_eq!(decode::<T>(&encoded[..length]), Err(FormatError::CutOff), "{length} bytes of {value:?}");
    }
    encoded.push(0);
    assert_eq!(decode::<T>(&encoded), Err(FormatError::TooLong(1)));
    encoded[0] = 2;
    assert_eq!(decode::<T>(&encoded), Err(FormatError::Newer(2)));
}

#[test]
fn values_keep_their_layout() {
    check(Identity { cluster_id: "kagami".into(), voter: ME }, &format!("00000006 6b6167616d69 {VOTER}"));
    check(vec![ME], &format!("00000001 {VOTER}"));
    check(Vote::new(Term(7), ME), &format!("0000000000000007 {VOTER} 00"));
    check(Vote::new_committed(Term(7), ME), &format!("0000000000000007 {VOTER} 01"));
    check(log_id(7, 9), "0000000000000007 0000000000000009");
    check("name".to_owned(), "00000004 6e616d65");
    check(5_u64, "0000000000000005");
    let kept = Some(Position { node_id: 1, last_term: 4, end_index: 8 });
    check(
        Recovered { number: 5, at_ms: 1000, given_up: vec![ME], kept },
        &format!(
            "0000000000000005 00000000000003e8 00000001 {VOTER}
             01 0000000000000001 0000000000000004 0000000000000008"
        ),
    );
    check(
        Manifest {
            number: 9,
            marks: BTreeMap::from([(b"mvote".to_vec(), 0x0102_0304)]),
            first_index: 3,
            end_index: 8,
        },
        "0000000000000009 00000001 00000005 6d766f7465 01020304 0000000000000003 0000000000000008",
    );
    check(
        SnapshotMeta {
            last_log_id: Some(log_id(7, 9)),
            last_membership: StoredMembership::new(Some(log_id(1, 0)), membership()),
        },
        &format!(
            "01 0000000000000007 0000000000000009 01 0000000000000001 0000000000000000
             00000001 00000001 {VOTER} 00000001 {VOTER} 00000003 683a31"
        ),
    );
    check(SnapshotMeta::default(), "00 00 00000000 00000000");
}

#[test]
fn a_mark_has_its_checksum_in_front() {
    let sealed = keys::seal(keys::VOTE, &Vote::new(Term(7), ME));
    assert_eq!(sealed, bytes(&format!("8623411e 01 0000000000000007 {VOTER} 00")));
}

#[test]
fn entries_keep_their_layout() {
    let entry = |payload| Entry::new(log_id(7, 9), payload);
    let normal = |payload: Vec<u8>| entry(EntryPayload::Normal(Payload(payload.into())));
    let stored = keys::encode_entry(9, &normal(b"hi".to_vec())).unwrap();
    // Checksum, length, version, term, kind, payload.
    let value = bytes("86a68b16 0000000c 01 0000000000000007 01 6869");
    assert_eq!(stored, [(*b"l\0\0\0\0\0\0\0\x09\0\0", value)]);

    let membership = entry(EntryPayload::Membership(membership()));
    let stored = keys::encode_entry(9, &membership).unwrap();
    let layout = format!("01 0000000000000007 02 00000001 00000001 {VOTER} 00000001 {VOTER} 00000003 683a31");
    assert_eq!(stored[0].1[8..], bytes(&layout));
    let blank = entry(EntryPayload::Blank);
    assert_eq!(keys::encode_entry(9, &blank).unwrap()[0].1[8..], bytes("01 0000000000000007 00"));

    // The head takes 10 bytes of the first 64 KiB.
    let lengths: [usize; 6] = [0, 1, 65_526, 65_527, 65_526 + 65_536, 65_527 + 65_536];
    let large = lengths.map(|length| (normal((0..length).map(|at| at as u8).collect()), length));
    for (entry, length) in large.into_iter().chain([(membership, 0), (blank, 0)]) {
        let parts = keys::encode_entry(9, &entry).unwrap();
        assert_eq!(parts.len(), 1 + length.saturating_sub(65_526).div_ceil(65_536), "{length}");
        let mut decoder = EntryDecoder::new();
        let read = parts.iter().filter_map(|(key, value)| decoder.push(key, value).unwrap());
        assert_eq!(read.collect::<Vec<_>>(), [(9, entry)]);
        decoder.finish().unwrap();
    }
}

#[test]
fn bytes_that_lie_are_errors() {
    let read_entry = |hex: &str| decode_entry(9, &bytes(hex).into()).unwrap_err();
    assert_eq!(read_entry("01 0000000000000007"), FormatError::CutOff);
    assert_eq!(read_entry("01 0000000000000007 00 00"), FormatError::TooLong(1));
    assert_eq!(
        read_entry("01 0000000000000007 03"),
        FormatError::Unknown { what: "kind of entry", number: 3 }
    );
    assert_eq!(read_entry("02 0000000000000007 00"), FormatError::Newer(2));
    // A set without voters, and a voter without an address.
    assert_eq!(read_entry("01 0000000000000007 02 00000001 00000000 00000000"), FormatError::Membership);
    let lost = format!("01 0000000000000007 02 00000001 00000001 {VOTER} 00000000");
    assert_eq!(read_entry(&lost), FormatError::Membership);

    assert_eq!(decode::<Vec<VoterId>>(&bytes("01 ffffffff 00")), Err(FormatError::CutOff));
    assert_eq!(decode::<String>(&bytes("01 00000001 ff")), Err(FormatError::NotText));
    assert_eq!(
        decode::<Vote>(&bytes(&format!("01 0000000000000007 {VOTER} 02"))),
        Err(FormatError::Unknown { what: "truth value", number: 2 })
    );
    assert_eq!(decode::<u64>(&[0]), Err(FormatError::Unknown { what: "layout", number: 0 }));
}
