//! Salvage files: the batches that a cut removes, as a segment file (rules.md#saved-before-the-cut).
//!
//! A file gets its name only when its bytes are durable. The name holds a digest of the bytes, so a repetition finds
//! its own file, and other batches never replace a file.

use std::fmt::Display;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use common::ids::{Association, Offset};
use common::process::fault;
use crc_fast::{CrcAlgorithm, Digest};
use protocol::mirror::cut_detail::CutDetail;
use protocol::record_batch;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::reopened::Reopened;
use super::room::{Promise, Reserve};
use super::tail::{Tail, TailError, Tally};
use crate::disk;
use crate::error::{LogError, ReadError};
use crate::read::LogSlice;

const PARTIAL: &str = "partial";
const COPY_BYTES: usize = 1 << 20;
/// Stands in the name of a follower's file. No mirror has made that cut.
const NO_ASSOCIATION: Association = Association(0);

/// Whole batches of a log, in their order.
#[derive(Clone, Debug, Default)]
pub struct Parts {
    pub offsets: Vec<Range<i64>>,
    pub bytes: u64,
}

impl Tail {
    /// Blocks until the batches are durable in a file below `root`. The file begins with the batches of the committed
    /// transactions that the cut reopens.
    pub fn save(
        &self,
        root: &Path,
        association: Association,
        stop: &CancellationToken,
    ) -> Result<CutDetail, TailError> {
        self.save_leaving(Reserve::Usual, root, association, stop)
    }

    /// As `save`, for a cut whose other batches need no file. `None`: there are no parts.
    pub fn save_only(
        &self,
        parts: &Parts,
        root: &Path,
        association: Association,
        stop: &CancellationToken,
    ) -> Result<Option<PathBuf>, TailError> {
        let Some(first) = parts.offsets.first() else {
            return if self.is_current() { Ok(None) } else { Err(TailError::Changed) };
        };
        let directory = self.folder_in(root)?;
        let promise = Promise::ask(&directory, parts.bytes, Reserve::Usual)?;
        let (path, ()) = write_named(&directory, Offset(first.start), association, |path| {
            let mut file = SalvageFile::open(path, promise)?;
            for part in &parts.offsets {
                let part = self.within(Offset(part.start)..Offset(part.end));
                part.each_slice(COPY_BYTES, &|| stop.is_cancelled(), |slice| {
                    file.write(&self.read_for(path, slice, stop)?)
                })?;
            }
            Ok(((), file.finish()?))
        })?;
        self.finish(&directory, root)?;
        Ok(Some(path))
    }

    /// The same as `save` before a follower truncates. Nobody has asked for this file, so it leaves the logs more room.
    /// If a header is unreadable, nothing tells where the later batches lie. Then each segment is saved whole.
    pub fn save_unasked(&self, root: &Path, stop: &CancellationToken) -> Result<CutDetail, TailError> {
        let hides_bytes = {
            let log = self.log.read();
            log.segments[log.segment_for(self.from.0)..].iter().any(|one| one.readable_end().is_some())
        };
        if hides_bytes {
            return self.save_segments(root, stop);
        }
        match self.save_leaving(Reserve::Large, root, NO_ASSOCIATION, stop) {
            Err(
                TailError::Storage(LogError::Corrupt { .. })
                | TailError::Read(ReadError::Storage(LogError::Corrupt { .. })),
            ) => self.save_segments(root, stop),
            other => other,
        }
    }

    /// The answer names the first file.
    fn save_segments(&self, root: &Path, stop: &CancellationToken) -> Result<CutDetail, TailError> {
        let directory = self.folder_in(root)?;
        let segments = {
            let log = self.log.read();
            let filled =
                log.segments[log.segment_for(self.from.0)..].iter().filter(|one| one.size_bytes() > 0);
            Vec::from_iter(filled.map(|one| (one.base_offset(), one.size_bytes())))
        };
        let bytes = segments.iter().map(|(_, size)| size).sum();
        let mut promise = Promise::ask(&directory, bytes, Reserve::Large)?;
        let mut first = None;
        for (base_offset, size) in segments {
            let source = {
                let log = self.log.read();
                let segment = &log.segments[log.segment_for(base_offset)];
                if (segment.base_offset(), segment.size_bytes()) != (base_offset, size) {
                    return Err(TailError::Changed);
                }
                segment.file()?
            };
            let (path, ()) = write_named(&directory, Offset(base_offset), NO_ASSOCIATION, |path| {
                let (file, mut digest, mut buffer) =
                    (disk::open(path)?, Digest::new(CrcAlgorithm::Crc64Nvme), Vec::new());
                for position in (0..size).step_by(COPY_BYTES) {
                    if stop.is_cancelled() {
                        return Err(TailError::GivenUp);
                    }
                    buffer.resize((size - position).min(COPY_BYTES as u64) as usize, 0);
                    disk::read_at(&source, path, &mut buffer, position)?;
                    digest.update(&buffer);
                    disk::write_at(&file, || path, &buffer, position)?;
                    promise.release(buffer.len() as u64);
                }
                disk::sync(&file, path)?;
                Ok(((), digest.finalize()))
            })?;
            first.get_or_insert(path);
        }
        self.finish(&directory, root)?;
        Ok(CutDetail { file: first.map(|path| path.display().to_string().into()), ..self.uncounted() })
    }

    fn save_leaving(
        &self,
        reserve: Reserve,
        root: &Path,
        association: Association,
        stop: &CancellationToken,
    ) -> Result<CutDetail, TailError> {
        let directory = self.folder_in(root)?;
        let reopened = self.reopened(&|| stop.is_cancelled())?;
        let promise =
            Promise::ask(&directory, reopened.bytes + self.bytes(&|| stop.is_cancelled())?, reserve)?;
        let first = reopened.first_offset.unwrap_or(self.from);
        let (path, detail) =
            write_named(&directory, first, association, |path| self.copy_to(path, &reopened, promise, stop))?;
        self.finish(&directory, root)?;
        Ok(CutDetail { file: Some(path.display().to_string().into()), ..detail })
    }

    fn folder_in(&self, root: &Path) -> Result<PathBuf, LogError> {
        make_folder(root, self.log.topic(), self.log.id().partition)
    }

    fn finish(&self, directory: &Path, root: &Path) -> Result<(), TailError> {
        sync_folders(directory, root)?;
        if self.is_current() { Ok(()) } else { Err(TailError::Changed) }
    }

    fn read_for(&self, path: &Path, slice: LogSlice, stop: &CancellationToken) -> Result<Bytes, TailError> {
        fault::point_blocking("mirror.salvage.write", self.log.id());
        if stop.is_cancelled() {
            return Err(TailError::GivenUp);
        }
        Ok(slice.read().map_err(|error| LogError::io("read the log for", path, error))?)
    }

    fn copy_to(
        &self,
        path: &Path,
        reopened: &Reopened,
        promise: Promise<'_>,
        stop: &CancellationToken,
    ) -> Result<(CutDetail, u64), TailError> {
        let (mut file, mut tally) = (SalvageFile::open(path, promise)?, Tally::new(self));
        if let Some(first) = reopened.first_offset {
            // The other batches keep their outcome. An operator who sent them again would double them.
            self.below_from(first).each_slice(COPY_BYTES, &|| stop.is_cancelled(), |slice| {
                let bytes = self.read_for(path, slice, stop)?;
                let batches = record_batch::batches(&bytes).map_while(Result::ok);
                batches
                    .filter(|batch| reopened.has(&batch.header))
                    .try_for_each(|batch| file.write(batch.bytes))
            })?;
        }
        self.each_slice(COPY_BYTES, &|| stop.is_cancelled(), |slice| {
            let bytes = self.read_for(path, slice, stop)?;
            record_batch::batches(&bytes).map_while(Result::ok).for_each(|batch| tally.add(&batch.header));
            file.write(&bytes)
        })?;
        Ok((tally.finish(reopened.records), file.finish()?))
    }
}

/// A file that is being written.
struct SalvageFile<'a> {
    path: &'a Path,
    file: fs::File,
    promise: Promise<'a>,
    digest: Digest,
    position: u64,
}

impl<'a> SalvageFile<'a> {
    fn open(path: &'a Path, promise: Promise<'a>) -> Result<SalvageFile<'a>, TailError> {
        let digest = Digest::new(CrcAlgorithm::Crc64Nvme);
        Ok(SalvageFile { path, file: disk::open(path)?, promise, digest, position: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), TailError> {
        self.digest.update(bytes);
        disk::write_at(&self.file, || self.path, bytes, self.position)?;
        self.position += bytes.len() as u64;
        self.promise.release(bytes.len() as u64);
        Ok(())
    }

    /// Gives the digest when the bytes are durable.
    fn finish(self) -> Result<u64, TailError> {
        disk::sync(&self.file, self.path)?;
        Ok(self.digest.finalize())
    }
}

/// Saves batches of another cluster, and blocks until they are durable. `next` gives the next batches, `Some(None)` at
/// their end, and `None` if the caller has given up. `label` stands in the file's name, before the extension.
pub fn save_fetched(
    root: &Path,
    topic: &str,
    partition: i32,
    first: Offset,
    (label, extension): (&str, &str),
    mut next: impl FnMut() -> Option<Option<Bytes>>,
) -> Result<PathBuf, TailError> {
    let directory = make_folder(root, topic, partition)?;
    let (path, ()) = write_as(&directory, first, (label, extension), |path| {
        let (file, mut digest, mut position) =
            (disk::open(path)?, Digest::new(CrcAlgorithm::Crc64Nvme), 0_u64);
        while let Some(bytes) = next().ok_or(TailError::GivenUp)? {
            // The size is not known beforehand, so the room that is left grows with the file.
            let _room = Promise::ask(&directory, position.min(1 << 29) + bytes.len() as u64, Reserve::Usual)?;
            digest.update(&bytes);
            disk::write_at(&file, || path, &bytes, position)?;
            position += bytes.len() as u64;
        }
        disk::sync(&file, path)?;
        Ok(((), digest.finalize()))
    })?;
    sync_folders(&directory, root)?;
    Ok(path)
}

fn make_folder(root: &Path, topic: &str, partition: i32) -> Result<PathBuf, LogError> {
    let directory = root.join(format!("{topic}-{partition}"));
    // `root` may lie outside the log directories, where nothing else keeps other users from the records.
    let made = fs::DirBuilder::new().recursive(true).mode(0o750).create(&directory);
    made.map_err(|error| LogError::io("create", &directory, error))?;
    remove_partial_files(&directory)?;
    Ok(directory)
}

fn sync_folders(directory: &Path, root: &Path) -> Result<(), LogError> {
    disk::sync_directory(directory)?;
    disk::sync_directory(root)?;
    // If the broker may not read the parent, then the broker has not made `root` either.
    match root.parent().filter(|parent| fs::File::open(parent).is_ok()) {
        Some(parent) => disk::sync_directory(parent),
        None => Ok(()),
    }
}

/// `write` fills and syncs a file, and gives the digest of its bytes.
fn write_named<T>(
    directory: &Path,
    first: Offset,
    label: impl Display,
    write: impl FnOnce(&Path) -> Result<(T, u64), TailError>,
) -> Result<(PathBuf, T), TailError> {
    write_as(directory, first, (label, "log"), write)
}

fn write_as<T>(
    directory: &Path,
    first: Offset,
    (label, extension): (impl Display, &str),
    write: impl FnOnce(&Path) -> Result<(T, u64), TailError>,
) -> Result<(PathBuf, T), TailError> {
    let partial = directory.join(format!("{}.{PARTIAL}", Uuid::new_v4()));
    let named = write(&partial).and_then(|(written, digest)| {
        let path = directory.join(format!("{:020}.{label}.{digest:016x}.{extension}", first.0));
        if !path.exists() {
            disk::rename(&partial, &path)?;
        }
        Ok((path, written))
    });
    let removed = disk::remove(&partial);
    let named = named?;
    removed?;
    Ok(named)
}

/// A crash leaves such a file. No cut has relied on the file.
fn remove_partial_files(directory: &Path) -> Result<(), LogError> {
    let entries = fs::read_dir(directory).map_err(|error| LogError::io("list", directory, error))?;
    let is_partial = |path: &PathBuf| path.extension().is_some_and(|extension| extension == PARTIAL);
    entries.flatten().map(|entry| entry.path()).filter(is_partial).try_for_each(|path| disk::remove(&path))
}
