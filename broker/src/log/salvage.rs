//! Salvage files: the batches that a cut removes, as a segment file (rules.md#saved-before-the-cut).
//!
//! A file gets its name only when its bytes are durable. The name holds a digest of the bytes, so a repetition finds
//! its own file, and other batches never replace a file.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use common::ids::Association;
use common::process::fault;
use crc_fast::{CrcAlgorithm, Digest};
use protocol::mirror::cut_detail::CutDetail;
use protocol::record_batch;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::disk;
use super::error::LogError;
use super::read::LogSlice;
use super::reopened::Reopened;
use super::room::{Promise, Reserve};
use super::tail::{Tail, TailError, Tally};

const PARTIAL: &str = "partial";
const COPY_BYTES: usize = 1 << 20;
/// Stands in the name of a follower's file. No mirror has made that cut.
const NO_ASSOCIATION: Association = Association(0);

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

    /// The same before a follower truncates. Nobody has asked for this file, so it leaves the logs more room.
    pub fn save_unasked(&self, root: &Path, stop: &CancellationToken) -> Result<CutDetail, TailError> {
        self.save_leaving(Reserve::Large, root, NO_ASSOCIATION, stop)
    }

    fn save_leaving(
        &self,
        reserve: Reserve,
        root: &Path,
        association: Association,
        stop: &CancellationToken,
    ) -> Result<CutDetail, TailError> {
        let directory = root.join(format!("{}-{}", self.log.topic(), self.log.id().partition));
        // `root` may lie outside the log directories, where nothing else keeps other users from the records.
        let made = fs::DirBuilder::new().recursive(true).mode(0o750).create(&directory);
        made.map_err(|error| LogError::io("create", &directory, error))?;
        remove_partial_files(&directory)?;
        let reopened = self.reopened(&|| stop.is_cancelled())?;
        let promise = Promise::ask(&directory, reopened.bytes + self.bytes()?, reserve)?;
        let partial = directory.join(format!("{}.{PARTIAL}", Uuid::new_v4()));
        let named = self.copy_to(&partial, &reopened, promise, stop).and_then(|(detail, digest)| {
            let first = reopened.first_offset.unwrap_or(self.from);
            let path = directory.join(format!("{:020}.{}.{digest:016x}.log", first.0, association.0));
            if !path.exists() {
                disk::rename(&partial, &path)?;
            }
            Ok(CutDetail { file: Some(path.display().to_string().into()), ..detail })
        });
        let removed = disk::remove(&partial);
        let detail = named?;
        removed?;
        disk::sync_directory(&directory)?;
        disk::sync_directory(root)?;
        // If the broker may not read the parent, then the broker has not made `root` either.
        if let Some(parent) = root.parent().filter(|parent| fs::File::open(parent).is_ok()) {
            disk::sync_directory(parent)?;
        }
        if self.is_current() { Ok(detail) } else { Err(TailError::Changed) }
    }

    fn copy_to(
        &self,
        path: &Path,
        reopened: &Reopened,
        mut promise: Promise<'_>,
        stop: &CancellationToken,
    ) -> Result<(CutDetail, u64), TailError> {
        let file = disk::open(path)?;
        let (mut tally, mut digest, mut position) =
            (Tally::new(self), Digest::new(CrcAlgorithm::Crc64Nvme), 0);
        let read = |slice: LogSlice| {
            fault::point_blocking("mirror.salvage.write", self.log.id());
            if stop.is_cancelled() {
                return Err(TailError::GivenUp);
            }
            Ok(slice.read().map_err(|error| LogError::io("read the log for", path, error))?)
        };
        let mut write = |bytes: &[u8]| -> Result<(), TailError> {
            digest.update(bytes);
            disk::write_at(&file, || path, bytes, position)?;
            position += bytes.len() as u64;
            promise.release(bytes.len() as u64);
            Ok(())
        };
        if let Some(first) = reopened.first_offset {
            // The other batches keep their outcome. An operator who sent them again would double them.
            self.below_from(first).each_slice(COPY_BYTES, |slice| {
                let bytes = read(slice)?;
                let batches = record_batch::batches(&bytes).map_while(Result::ok);
                batches.filter(|batch| reopened.has(&batch.header)).try_for_each(|batch| write(batch.bytes))
            })?;
        }
        self.each_slice(COPY_BYTES, |slice| {
            let bytes = read(slice)?;
            record_batch::batches(&bytes).map_while(Result::ok).for_each(|batch| tally.add(&batch.header));
            write(&bytes)
        })?;
        disk::sync(&file, path)?;
        Ok((tally.finish(reopened.records), digest.finalize()))
    }
}

/// A crash leaves such a file. No cut has relied on the file.
fn remove_partial_files(directory: &Path) -> Result<(), LogError> {
    let entries = fs::read_dir(directory).map_err(|error| LogError::io("list", directory, error))?;
    let is_partial = |path: &PathBuf| path.extension().is_some_and(|extension| extension == PARTIAL);
    entries.flatten().map(|entry| entry.path()).filter(is_partial).try_for_each(|path| disk::remove(&path))
}
