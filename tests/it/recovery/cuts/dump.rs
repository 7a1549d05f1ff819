use std::fs;
use std::os::unix::net::UnixListener;
use std::process::Command;

use anyhow::{Result, ensure};
use kagami_tests::cluster::binary;
use kagami_tests::json_schema;
use protocol::record_batch::{BatchBuilder, EndTxnMarker, RecordHeader, set_crc};

use crate::support::batch;

const HEADER: RecordHeader<'_> = RecordHeader { name: "h", value: None };

#[test]
fn a_dump_prints_what_is_whole_and_names_the_damage() -> Result<()> {
    let directory = tempfile::tempdir()?;
    // The command must not open this file.
    let _socket = UnixListener::bind(directory.path().join("no-file.log"))?;
    let whole = batch(&["a", "b"]).to_vec();
    let changed = |at: usize, byte: u8| [&whole[..at], &[byte], &whole[at + 1..]].concat();
    let mut not_gzip = changed(22, 1);
    set_crc(&mut not_gzip);
    let commit = EndTxnMarker { committed: true, coordinator_epoch: 0 };
    let marker = BatchBuilder::new().producer(7, 0, -1).end_txn_marker(1, commit).build();
    let tombstone = BatchBuilder::new().record_with_headers(-1, Some(b"k"), None, &[HEADER]).build();
    let hostile =
        BatchBuilder::new().record_with_headers(1, Some(b"\xc2\x9b2J"), None, &[HEADER, HEADER]).build();
    let table = [
        (hostile.to_vec(), 0, 1, r#""key":"\u009b2J""#),
        (Vec::new(), 0, 0, ""),
        (marker.to_vec(), 0, 1, r#""marker":"commit""#),
        (tombstone.to_vec(), 0, 1, r#""headers":[{"key":"h","value":null}]"#),
        (b"this file holds text, and no record batch".to_vec(), 1, 0, "at byte 0: batch format"),
        ([&whole[..], &whole[..70]].concat(), 1, 2, "of which 70 are there"),
        ([changed(67, b'x'), whole.clone()].concat(), 1, 2, "at byte 0: CRC"),
        (changed(8, 0x7f), 1, 0, "a batch length of"),
        (not_gzip, 1, 0, "at byte 0"),
    ];
    for (bytes, code, records, words) in table {
        fs::write(directory.path().join("0.log"), bytes)?;
        let ran = Command::new(binary("kagami")?)
            .args(["topic", "dump", "--json"])
            .arg(directory.path())
            .output()?;
        let (output, errors) = (String::from_utf8(ran.stdout)?, String::from_utf8(ran.stderr)?);
        ensure!(
            (ran.status.code(), output.lines().count()) == (Some(code), records),
            "{words}: {output}{errors}"
        );
        ensure!(output.contains(words) || errors.contains(words), "{words}: {output}{errors}");
        for line in output.lines() {
            json_schema::check("topic dump", &serde_json::from_str(line)?);
        }
    }
    Ok(())
}
