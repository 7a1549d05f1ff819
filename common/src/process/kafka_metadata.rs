//! Finds the SCRAM credentials in the directory of an Apache Kafka node: the newest snapshot, and the log behind it.
//! The node may be running, so nothing here writes or locks a file.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use protocol::kafka_metadata::Replay;
use protocol::mirror::credentials::StoredCredential;
use protocol::record_batch::{Batch, BatchHeader, ControlRecordType, HEADER_BYTES, read_control_record};

const PARTITION: &str = "__cluster_metadata-0";
/// Kafka 3.9 keeps the users of `kafka-storage.sh format` here, and Kafka 4.4 in a snapshot at offset 0.
const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// A broker writes this file into each of its log directories.
const SIGN_OF_USE: &str = "recovery-point-offset-checkpoint";
/// Kafka writes these files into the metadata partition only when it runs.
const SIGNS_OF_A_LOG: [&str; 3] = ["quorum-state", "leader-epoch-checkpoint", "partition.metadata"];
/// Twice Kafka's own limit.
const LONGEST_BATCH_BYTES: usize = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("cannot read {}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error(
        "{} holds no metadata of Apache Kafka. Give the metadata.log.dir of a node in KRaft mode (by default the first \
         of its log.dirs), or the {PARTITION} in it",
        .0.display()
    )]
    NoMetadata(PathBuf),
    #[error(
        "{} is half-written: it ends too early, after byte {position}. Copy the directory again, or use that of \
         another node",
        path.display()
    )]
    HalfWritten { path: PathBuf, position: u64 },
    #[error("{} is damaged at byte {position}: {why}. Use the directory of another node", path.display())]
    Damaged { path: PathBuf, position: u64, why: String },
    #[error(
        "the metadata before {} is missing, from offset {from} on. Copy the whole directory again, or use that of \
         another node",
        path.display()
    )]
    Gap { path: PathBuf, from: i64 },
    #[error(
        "a .log file in {} is missing, empty or too short, so the newest changes of users are not known. Copy the whole \
         directory again, or use that of another node",
        .0.display()
    )]
    LogMissing(PathBuf),
}

impl ReadError {
    /// A running node may have appended to a file, or deleted one, at that moment.
    pub fn may_pass(&self) -> bool {
        match self {
            ReadError::Io { error, .. } => error.kind() == io::ErrorKind::NotFound,
            ReadError::HalfWritten { .. } | ReadError::Gap { .. } | ReadError::LogMissing(_) => true,
            ReadError::NoMetadata(_) | ReadError::Damaged { .. } => false,
        }
    }
}

#[derive(Debug)]
pub struct KafkaUsers {
    /// By user and mechanism.
    pub credentials: Vec<StoredCredential>,
    /// When Kafka wrote the last batch. `None`: nothing shows that the node has run. These are the users of its formatting.
    pub written_ms: Option<i64>,
}

/// `directory` is a log directory, or the metadata partition in it.
pub fn read(directory: &Path) -> Result<KafkaUsers, ReadError> {
    let given = fs::canonicalize(directory).map_err(unreadable(directory))?;
    let partition = Some(given.join(PARTITION)).filter(|inner| inner.is_dir()).unwrap_or(given);
    let Listing { snapshot, segments, last_index } = list(&partition)?;
    let (mut replay, mut written_ms, mut end) = (Replay::default(), None, 0);
    if let Some((offset @ 1.., path)) = &snapshot {
        (written_ms, end) = (read_snapshot(path, &mut replay)?, *offset);
    }
    // The snapshot holds all that the segments before this one hold.
    let first = segments.partition_point(|(base, _)| *base <= end).saturating_sub(1);
    let mut log_end = 0;
    for (base, path) in &segments[first..] {
        if *base > end {
            return Err(ReadError::Gap { path: path.clone(), from: end });
        }
        let mut next = *base;
        each_batch(path, |batch| {
            // No CRC covers the offset.
            if batch.header.base_offset != next || batch.header.next_offset() <= next {
                return Err(format!("the batch at offset {next} has other offsets"));
            }
            replay.take(batch, end).map_err(|error| error.to_string())?;
            next = batch.header.next_offset();
            if next > end {
                (end, written_ms) = (next, Some(batch.header.max_timestamp));
            }
            Ok(())
        })?;
        log_end = next;
    }
    // Kafka's log always reaches its newest snapshot, if only with an empty segment that begins there.
    if log_end < end || last_index > segments.last().map(|(base, _)| *base) {
        return Err(ReadError::LogMissing(partition));
    }
    if replay.has_metadata() {
        return Ok(KafkaUsers { credentials: replay.into_credentials(), written_ms });
    }
    if !segments.is_empty() || SIGNS_OF_A_LOG.iter().any(|name| partition.join(name).exists()) {
        return Err(ReadError::LogMissing(partition));
    }
    // Kafka reads these files only at the first start of a cluster. Later their users may be out of date.
    let log_directory = partition.parent().filter(|_| partition.ends_with(PARTITION)).unwrap_or(&partition);
    let bootstrap = Some(log_directory.join(BOOTSTRAP)).filter(|path| path.exists());
    let of_formatting = snapshot.map(|(_, path)| path).into_iter().chain(bootstrap);
    for path in of_formatting.filter(|_| !log_directory.join(SIGN_OF_USE).exists()) {
        let mut replay = Replay::default();
        read_snapshot(&path, &mut replay)?;
        if replay.has_metadata() {
            return Ok(KafkaUsers { credentials: replay.into_credentials(), written_ms: None });
        }
    }
    Err(ReadError::NoMetadata(directory.to_owned()))
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> ReadError {
    move |error| ReadError::Io { path: path.to_owned(), error }
}

struct Listing {
    /// The newest one, with the offset behind its last record.
    snapshot: Option<(i64, PathBuf)>,
    /// By their first offsets.
    segments: Vec<(i64, PathBuf)>,
    /// The first offset of the newest segment that has an index.
    last_index: Option<i64>,
}

/// Kafka gives a snapshot its name when it is complete, and renames a file before it deletes the file.
fn list(partition: &Path) -> Result<Listing, ReadError> {
    let offset = |digits: &str| digits.parse::<i64>().ok().filter(|offset| *offset >= 0);
    let (mut snapshot, mut segments, mut last_index) = (None::<(i64, PathBuf)>, Vec::new(), None::<i64>);
    for entry in fs::read_dir(partition).map_err(unreadable(partition))? {
        let path = entry.map_err(unreadable(partition))?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if let Some(base) = name.strip_suffix(".log").and_then(offset) {
            segments.push((base, path));
        } else if let Some(base) = name.strip_suffix(".index").and_then(offset) {
            last_index = last_index.max(Some(base));
        } else if let Some(end) =
            name.strip_suffix(".checkpoint").and_then(|stem| offset(stem.split_once('-')?.0))
        {
            snapshot = snapshot.max(Some((end, path)));
        }
    }
    segments.sort();
    Ok(Listing { snapshot, segments, last_index })
}

/// Returns the time of the last batch.
fn read_snapshot(path: &Path, replay: &mut Replay) -> Result<Option<i64>, ReadError> {
    let mut footer_ms = None;
    let position = each_batch(path, |batch| {
        replay.take(batch, i64::MIN).map_err(|error| error.to_string())?;
        let is_footer = batch.header.is_control()
            && matches!(read_control_record(batch), Ok((ControlRecordType::SnapshotFooter, _)));
        footer_ms = is_footer.then_some(batch.header.max_timestamp);
        Ok(())
    })?;
    footer_ms.map(Some).ok_or_else(|| ReadError::HalfWritten { path: path.to_owned(), position })
}

/// Holds one batch at a time. Returns the number of bytes.
fn each_batch(path: &Path, mut take: impl FnMut(&Batch<'_>) -> Result<(), String>) -> Result<u64, ReadError> {
    // To open a pipe would wait for ever.
    if !fs::metadata(path).map_err(unreadable(path))?.is_file() {
        return Err(unreadable(path)(io::Error::other("it is no regular file")));
    }
    let mut file = BufReader::new(File::open(path).map_err(unreadable(path))?);
    let (mut bytes, mut position) = (Vec::new(), 0_u64);
    loop {
        let damaged = |why: String| ReadError::Damaged { path: path.to_owned(), position, why };
        let half_written = || ReadError::HalfWritten { path: path.to_owned(), position };
        let mut fill = |bytes: &mut Vec<u8>, length: usize| -> Result<bool, ReadError> {
            let lacking = length.saturating_sub(bytes.len()) as u64;
            file.by_ref().take(lacking).read_to_end(bytes).map_err(unreadable(path))?;
            Ok(bytes.len() == length)
        };
        bytes.clear();
        if !fill(&mut bytes, HEADER_BYTES)? {
            return if bytes.is_empty() { Ok(position) } else { Err(half_written()) };
        }
        let header = BatchHeader::parse(&bytes).map_err(|error| damaged(error.to_string()))?;
        if header.size_bytes() > LONGEST_BATCH_BYTES {
            return Err(damaged(format!("a batch has more than {LONGEST_BATCH_BYTES} bytes")));
        }
        if !fill(&mut bytes, header.size_bytes())? {
            return Err(half_written());
        }
        take(&Batch { position: 0, header, bytes: &bytes }).map_err(damaged)?;
        position += bytes.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use protocol::record_batch::{BatchBuilder, set_crc};

    use super::*;

    const LOG: &str = "__cluster_metadata-0/00000000000000000000.log";
    const BEGIN: &[u8] = &[1, 23, 0, 0];
    const END: &[u8] = &[1, 24, 0, 0];
    const ABORT: &[u8] = &[1, 25, 0, 0];
    const NO_OP: &[u8] = &[1, 20, 0, 0];

    /// A user of SCRAM-SHA-256 whose name is one letter.
    fn set(user: u8, salt: u8) -> Vec<u8> {
        [&[1, 11, 0, 2, user, 1, 2, salt, 33][..], &[7; 32], &[33], &[8; 32], &[0, 0, 32, 0, 0]].concat()
    }

    fn remove(user: u8) -> Vec<u8> {
        vec![1, 22, 0, 2, user, 1, 0]
    }

    fn batch(offset: i64, values: &[&[u8]]) -> Vec<u8> {
        let empty = BatchBuilder::new().base_offset(offset);
        values.iter().fold(empty, |batch, value| batch.record(9, None, Some(*value))).build().to_vec()
    }

    fn control(offset: i64, kind: u8) -> Vec<u8> {
        let record = BatchBuilder::new().base_offset(offset).record(9, Some(&[0, 0, 0, kind]), Some(&[0; 3]));
        let mut bytes = record.build().to_vec();
        bytes[22] |= 0x20;
        set_crc(&mut bytes);
        bytes
    }

    fn snapshot(values: &[&[u8]]) -> Vec<u8> {
        [control(0, 3), batch(1, values), control(1 + values.len() as i64, 4)].concat()
    }

    /// Each user with its salt, as `a1`. Both ways to name the directory give the same.
    fn found(files: &[(&str, &[u8])]) -> Result<String, ReadError> {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join(PARTITION)).unwrap();
        for (name, bytes) in files {
            fs::write(directory.path().join(name), bytes).unwrap();
        }
        let credentials = read(directory.path())?.credentials;
        assert_eq!(read(&directory.path().join(PARTITION))?.credentials, credentials);
        assert!(credentials.iter().all(|it| it.iterations == 8192 && it.keys.0[31..33] == [7, 8]));
        Ok(credentials
            .iter()
            .map(|it| format!("{}{}", it.user.as_str(), it.salt.0[0]))
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn the_log_behind_the_newest_snapshot_counts_without_aborted_and_unfinished_transactions() {
        let log = [
            batch(0, &[&set(b'x', 1), &set(b'a', 1)]),
            control(2, 2),
            batch(3, &[&remove(b'b'), BEGIN, &set(b'c', 2)]),
            batch(6, &[END, BEGIN, &remove(b'a'), &set(b'd', 1), ABORT]),
        ];
        let users = found(&[
            ("__cluster_metadata-0/00000000000000000001-0000000001.checkpoint", &snapshot(&[&set(b'y', 1)])),
            (
                "__cluster_metadata-0/00000000000000000002-0000000001.checkpoint",
                &snapshot(&[&set(b'a', 2), &set(b'b', 1), &set(b'c', 1)]),
            ),
            ("__cluster_metadata-0/00000000000000000012-0000000001.checkpoint.part", b"half"),
            (LOG, &log.concat()),
            (
                "__cluster_metadata-0/00000000000000000011.log",
                &batch(11, &[&set(b'e', 1), BEGIN, &set(b'f', 1)]),
            ),
        ]);
        assert_eq!(users.unwrap(), "a2 c2 e1");
    }

    #[test]
    fn the_users_of_the_formatting_count_only_until_the_cluster_has_run() {
        let first = snapshot(&[&set(b'a', 1)]);
        for name in [BOOTSTRAP, "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint"] {
            assert_eq!(found(&[(name, &first)]).unwrap(), "a1");
            assert_eq!(found(&[(name, &first), (LOG, &batch(0, &[NO_OP]))]).unwrap(), "");
            assert!(matches!(found(&[(name, &first), (SIGN_OF_USE, b"")]), Err(ReadError::NoMetadata(_))));
        }
    }

    #[test]
    fn a_snapshot_whose_log_is_missing_or_too_short_is_an_error() {
        let (users, short) = (snapshot(&[&set(b'a', 1)]), batch(0, &[NO_OP]));
        let first = ("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", &users[..]);
        let later = ("__cluster_metadata-0/00000000000000000002-0000000001.checkpoint", &users[..]);
        let empty = |name: &'static str| (name, &b""[..]);
        let behind = empty("__cluster_metadata-0/00000000000000000002.log");
        for (case, files) in [
            ("no log", vec![later]),
            ("an empty log", vec![later, empty(LOG)]),
            ("a short log", vec![later, (LOG, &short[..])]),
            (
                "no last segment",
                vec![later, behind, empty("__cluster_metadata-0/00000000000000000007.index")],
            ),
            ("an empty first log", vec![first, empty(LOG)]),
            ("no first log", vec![first, empty("__cluster_metadata-0/quorum-state")]),
        ] {
            assert!(matches!(found(&files), Err(ReadError::LogMissing(_))), "{case}");
        }
        // A node that has just fetched the snapshot from its leader.
        assert_eq!(found(&[later, behind]).unwrap(), "a1");
    }

    #[test]
    fn a_damaged_half_written_or_missing_file_is_an_error() {
        let whole = batch(0, &[&set(b'a', 1)]);
        for length in 1..whole.len() {
            assert!(
                matches!(found(&[(LOG, &whole[..length])]), Err(ReadError::HalfWritten { .. })),
                "{length}"
            );
        }
        for place in [7, 16, 80] {
            let mut flipped = whole.clone();
            flipped[place] ^= 1;
            assert!(matches!(found(&[(LOG, &flipped)]), Err(ReadError::Damaged { .. })), "{place}");
        }
        let without_footer = [control(0, 3), batch(1, &[NO_OP])].concat();
        assert!(matches!(found(&[(BOOTSTRAP, &without_footer)]), Err(ReadError::HalfWritten { .. })));
        let later = ("__cluster_metadata-0/00000000000000000005.log", &batch(5, &[NO_OP])[..]);
        assert!(matches!(found(&[(LOG, &whole), later]), Err(ReadError::Gap { from: 1, .. })));
    }
}
