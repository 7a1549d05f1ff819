//! Whole batches of a segment file, checked one by one.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use protocol::record_batch::{Batch, BatchHeader, HEADER_BYTES, check_crc};

use super::scanner::control_content;
use super::{LOG, Segment};
use crate::disk;
use crate::error::LogError;
use crate::producer_state::BatchContent;

const SECTOR_BYTES: u64 = 512;

pub(crate) enum BadBatch {
    /// The CRC is wrong, but the neighbours confirm the place and the offsets. So the log goes on behind the batch.
    Rotten(BatchHeader),
    Invalid(String),
    Storage(LogError),
}

pub(crate) struct BatchReader {
    file: std::sync::Arc<std::fs::File>,
    path: PathBuf,
    end: u64,
    check_crc: bool,
    bytes: Vec<u8>,
}

impl BatchReader {
    pub fn new(segment: &Segment, end: u64, check_crc: bool) -> Result<BatchReader, LogError> {
        Ok(BatchReader { file: segment.file()?, path: segment.path(LOG), end, check_crc, bytes: Vec::new() })
    }

    /// The batch at `position`, which has to lie in next_offset..limit.
    pub fn read(
        &mut self,
        position: u64,
        next_offset: i64,
        limit: i64,
    ) -> Result<Option<(BatchHeader, BatchContent)>, BadBatch> {
        let left = self.end.saturating_sub(position);
        if left == 0 {
            return Ok(None);
        }
        let invalid = |reason: &dyn std::fmt::Display| BadBatch::Invalid(reason.to_string());
        if left < HEADER_BYTES as u64 {
            return Err(invalid(&"cut-off header"));
        }
        self.fill(position, HEADER_BYTES)?;
        let header = BatchHeader::parse(&self.bytes).map_err(|error| invalid(&error))?;
        if header.size_bytes() as u64 > left {
            return Err(invalid(&"cut-off batch"));
        }
        self.fill(position, header.size_bytes())?;
        if self.check_crc
            && let Err(error) = check_crc(&self.bytes)
        {
            let is_rotten = header.base_offset >= next_offset && self.is_rotten(&header, position, limit)?;
            return Err(if is_rotten { BadBatch::Rotten(header) } else { invalid(&error) });
        }
        if header.last_offset_delta < 0
            || header.next_offset() <= header.base_offset
            || (header.base_offset < next_offset && position > 0)
            || header.last_offset() >= limit
        {
            return Err(invalid(&"offsets do not ascend"));
        }
        let content = control_content(&Batch { position: 0, header, bytes: &self.bytes })
            .map_err(|error| invalid(&error))?;
        if header.base_offset > next_offset && self.is_raised(&header, position, next_offset)? {
            return Err(invalid(&"its offset lies above that of the next batch"));
        }
        Ok(Some((header, content)))
    }

    /// Whether `path` is still the name of the file.
    pub fn reads(&self, path: &Path) -> bool {
        matches!((self.file.metadata(), path.metadata()), (Ok(own), Ok(named)) if own.ino() == named.ino())
    }

    /// For the batch in the buffer. A sector of zeros is the mark of a power cut, and a marker cannot be done without.
    fn is_rotten(&mut self, header: &BatchHeader, position: u64, limit: i64) -> Result<bool, BadBatch> {
        let aligned = self.bytes.get((position.next_multiple_of(SECTOR_BYTES) - position) as usize..);
        let (sectors, _) = aligned.unwrap_or_default().as_chunks::<{ SECTOR_BYTES as usize }>();
        let is_torn = sectors.iter().any(|sector| sector.iter().all(|byte| *byte == 0));
        let end = header.next_offset();
        if is_torn || header.is_control() || end <= header.base_offset || end > limit {
            return Ok(false);
        }
        let behind = position + header.size_bytes() as u64;
        if self.end - behind < HEADER_BYTES as u64 {
            return Ok(behind == self.end && end == limit);
        }
        self.fill(behind, HEADER_BYTES)?;
        Ok(BatchHeader::parse(&self.bytes).is_ok_and(|next| next.base_offset == end))
    }

    /// No CRC covers a base offset. If recovery kept a batch whose offset has risen, a follower would later cut that
    /// batch, and take the offsets before it for a gap of the cleaner.
    fn is_raised(&mut self, header: &BatchHeader, position: u64, lowest: i64) -> Result<bool, BadBatch> {
        let behind = position + header.size_bytes() as u64;
        if self.end - behind < HEADER_BYTES as u64 {
            return Ok(false);
        }
        self.fill(behind, HEADER_BYTES)?;
        let true_end = lowest.saturating_add(i64::from(header.last_offset_delta) + 1);
        let successor = BatchHeader::parse(&self.bytes);
        Ok(successor.is_ok_and(|next| (true_end..header.next_offset()).contains(&next.base_offset)))
    }

    fn fill(&mut self, position: u64, length: usize) -> Result<(), BadBatch> {
        self.bytes.resize(length, 0);
        disk::read_at(&self.file, &self.path, &mut self.bytes, position).map_err(BadBatch::Storage)
    }
}
