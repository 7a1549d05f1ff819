//! `kagami topic dump`: the records of segment files and salvage files as JSON lines. No cluster is asked.

use std::fs::{self, File};
use std::io::{BufReader, Cursor, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use broker_tier::format::{FOOTER_BYTES, Trailer, unpack};
use broker_tier::paths::ObjectName;
use clap::Args;
use cli_backup::committed::{MOST_BATCH_BYTES, Row};
use cli_backup::record_lines::Lines;
use cli_support::failure::Failure;
use cli_support::output;
use common::words;
use protocol::record_batch::{
    Batch, BatchError, BatchHeader, HEADER_BYTES, Records, check_crc, read_end_txn_marker,
};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami topic dump /var/lib/kagami/salvage",
    "kagami topic dump orders-0/00000000000000000000.log"
))]
pub struct DumpArguments {
    /// A file of record batches, the directory of a partition, or a directory with such directories.
    #[arg(value_name = "FILE", required = true)]
    paths: Vec<PathBuf>,
}

type Damage = Box<dyn std::error::Error>;

pub fn run(arguments: &DumpArguments) -> Result<(), Failure> {
    output::prints_own_json();
    let mut damage = Vec::new();
    for path in &arguments.paths {
        let files =
            files_in(path, 2).map_err(|error| Failure::refused(format!("{}: {error}", path.display())))?;
        if files.is_empty() {
            damage.push(format!("{} holds no file whose name ends with .log", path.display()));
        }
        for file in files {
            damage.extend(dump(&file).err().map(|why| format!("{}: {why}", file.display())));
        }
    }
    if damage.is_empty() { Ok(()) } else { Err(Failure::refused(words::some_of(damage))) }
}

fn files_in(path: &Path, depth: u8) -> std::io::Result<Vec<PathBuf>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        if path.is_dir() && depth > 1 {
            files.extend(files_in(&path, depth - 1)?);
        } else if path.extension().is_some_and(|extension| extension == "log") {
            // A pipe or a device may never end. If the kind is not known, the attempt to read tells why.
            if fs::metadata(&path).ok().is_none_or(|found| found.is_file()) {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}

fn dump(path: &Path) -> Result<(), Damage> {
    let (mut file, mut lines) = (BufReader::new(File::open(path)?), lines_of(path));
    let Some(trailer) = compressed_object(path) else { return dump_batches(&mut file, &mut lines) };
    let mut result = Ok(());
    for block in trailer.blocks.iter().take_while(|_| !output::has_ended()) {
        let mut stored = Vec::new();
        (&mut file).take(block.stored_bytes()).read_to_end(&mut stored)?;
        result = result.and(match unpack(&stored.into(), std::slice::from_ref(block)) {
            Ok(batches) => dump_batches(&mut Cursor::new(batches), &mut lines),
            Err(_) => Err(format!("at byte {}: the block is damaged", block.stored.start).into()),
        });
    }
    result
}

/// The trailer, if the file is a compressed object of the bucket.
fn compressed_object(path: &Path) -> Option<Trailer> {
    // A second reader would take bytes out of a pipe.
    let size_bytes = fs::metadata(path).ok().filter(fs::Metadata::is_file)?.len();
    let file = File::open(path).ok()?;
    let last = |bytes: usize| {
        let (position, mut tail) = (size_bytes.checked_sub(bytes as u64)?, vec![0; bytes]);
        file.read_exact_at(&mut tail, position).ok().map(|()| tail)
    };
    let (_, trailer) = Trailer::parse(&last(Trailer::length_in(&last(FOOTER_BYTES)?).ok()?)?).ok()?;
    trailer.is_compressed().then_some(trailer)
}

/// Goes on behind a damaged batch as long as the next header can be found. Returns the first damage.
fn dump_batches(file: &mut (impl Read + Seek), lines: &mut Lines) -> Result<(), Damage> {
    let (mut bytes, mut position, mut result) = (Vec::new(), 0, Ok(()));
    while !output::has_ended() {
        let at = |why: Damage| Damage::from(format!("at byte {position}: {why}"));
        match read_batch(file, &mut bytes) {
            Ok(Some(header)) => {
                result =
                    result.and(print_batch(&Batch { position, header, bytes: &bytes }, lines).map_err(at));
            }
            Ok(None) => break,
            Err(_) if is_trailer(file, position) => break,
            Err(why) => return result.and(Err(at(why))),
        }
        position += bytes.len();
    }
    result
}

/// In an object of the bucket, a trailer follows the last batch.
fn is_trailer(file: &mut (impl Read + Seek), position: usize) -> bool {
    let mut rest = Vec::new();
    file.seek(SeekFrom::Start(position as u64)).is_ok()
        && file.take(MOST_BATCH_BYTES as u64).read_to_end(&mut rest).is_ok()
        && Trailer::length_in(&rest).is_ok_and(|length| length == rest.len())
        && Trailer::parse(&rest).is_ok()
}

/// Only the name of a partition's directory tells topic and partition. The folder of a store's object does not.
fn lines_of(path: &Path) -> Lines {
    let path = std::path::absolute(path).unwrap_or_default();
    let directory = path.parent().and_then(|parent| parent.file_name()?.to_str()?.rsplit_once('-'));
    let directory =
        directory.filter(|_| path.file_name().and_then(|it| ObjectName::parse(it.to_str()?)).is_none());
    let (topic, partition) =
        directory.and_then(|(topic, index)| Some((topic, index.parse::<i32>().ok()?))).unzip();
    Lines::new(topic, partition)
}

fn read_batch(file: &mut impl Read, bytes: &mut Vec<u8>) -> Result<Option<BatchHeader>, Damage> {
    bytes.clear();
    if file.take(HEADER_BYTES as u64).read_to_end(bytes)? == 0 {
        return Ok(None);
    }
    let header = BatchHeader::parse(bytes)?;
    let needed = header.size_bytes();
    if needed > MOST_BATCH_BYTES {
        return Err(BatchError::Length(header.length).into());
    }
    file.take((needed - HEADER_BYTES) as u64).read_to_end(bytes)?;
    if bytes.len() < needed {
        return Err(BatchError::Incomplete { needed, available: bytes.len() }.into());
    }
    Ok(Some(header))
}

fn print_batch(batch: &Batch<'_>, lines: &mut Lines) -> Result<(), Damage> {
    check_crc(batch.bytes)?;
    let header = &batch.header;
    // A cleaner leaves batches without records.
    if header.records_count == 0 {
        return Ok(());
    }
    let marker = header.is_control().then(|| read_end_txn_marker(batch)).transpose()?;
    let marker = marker.map(|end| end.map_or("other", |end| if end.committed { "commit" } else { "abort" }));
    let body = broker_log::unpacked(header.compression()?, batch.body(), MOST_BATCH_BYTES)?;
    for record in Records::new(&body, header.records_count) {
        lines.print(&Row { header, record: record? }, marker);
    }
    Ok(())
}
