//! `.txnindex`: the aborted transactions whose marker lies in a segment, in the order of their markers.
//! Readers of committed data drop their batches. The file exists only where something was aborted.

use std::path::Path;

use common::ids::{Offset, ProducerId};

use super::lazy_file::LazyFile;
use crate::disk;
use crate::error::LogError;

/// Version, producer id, first, last and last stable offset.
const ENTRY_BYTES: usize = 2 + 8 + 8 + 8 + 8;
const VERSION: i16 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// Of the marker.
    pub last_offset: Offset,
    /// Below it every transaction was decided when the marker was written.
    pub last_stable_offset: Offset,
}

/// A segment's entries; only their number and a checksum are kept in memory.
#[derive(Debug, Default)]
pub(crate) struct TransactionIndex {
    entries: u32,
    /// The sum of the entries' CRCs. Kafka's format has no room for it, so the manifest keeps it.
    checksum: u32,
    /// Stays open after a write, so that taking the write back needs no descriptor.
    file: LazyFile,
}

impl TransactionIndex {
    pub fn open(path: &Path) -> Result<TransactionIndex, LogError> {
        let bytes = disk::read_file(path)?.unwrap_or_default();
        let length = bytes.len();
        if !length.is_multiple_of(ENTRY_BYTES) {
            return Err(LogError::corrupt(path, format!("{length} bytes are no whole number of entries")));
        }
        Ok(TransactionIndex {
            entries: (length / ENTRY_BYTES) as u32,
            checksum: checksum(&bytes),
            file: LazyFile::default(),
        })
    }

    pub fn is_empty(&self) -> bool {
        self.entries == 0
    }

    pub fn len(&self) -> u32 {
        self.entries
    }

    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    pub fn file(&self) -> &LazyFile {
        &self.file
    }

    pub fn push(&mut self, path: &Path, aborted: AbortedTransaction) -> Result<(), LogError> {
        let file = self.file.get(|| path.to_path_buf())?;
        disk::append_at(&file, path, &encode(aborted), u64::from(self.entries) * ENTRY_BYTES as u64)?;
        self.entries += 1;
        self.checksum = self.checksum.wrapping_add(checksum(&encode(aborted)));
        Ok(())
    }

    pub fn read(&self, path: &Path) -> Result<Vec<AbortedTransaction>, LogError> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        let bytes = disk::read_file(path)?.unwrap_or_default();
        if bytes.len() != self.entries as usize * ENTRY_BYTES || checksum(&bytes) != self.checksum {
            return Err(LogError::corrupt(path, "entries are missing or have changed"));
        }
        let mut entries = Vec::with_capacity(self.entries as usize);
        for entry in bytes.as_chunks::<ENTRY_BYTES>().0 {
            entries.push(decode(entry).ok_or_else(|| LogError::corrupt(path, "unknown entry version"))?);
        }
        Ok(entries)
    }

    /// Keeps the transactions whose marker lies below `end`.
    pub fn truncate_to(&mut self, path: &Path, end: Offset) -> Result<(), LogError> {
        if self.is_empty() {
            return Ok(());
        }
        let kept = self.read(path)?.into_iter().take_while(|aborted| aborted.last_offset < end);
        let bytes: Vec<u8> = kept.flat_map(encode).collect();
        self.keep(path, (bytes.len() / ENTRY_BYTES) as u32, checksum(&bytes))
    }

    /// Keeps the first `entries`, which have that checksum.
    pub fn keep(&mut self, path: &Path, entries: u32, checksum: u32) -> Result<(), LogError> {
        if entries == 0 {
            return self.clear(path);
        }
        if entries < self.entries {
            let file = self.file.get(|| path.to_path_buf())?;
            disk::set_length(&file, path, u64::from(entries) * ENTRY_BYTES as u64)?;
            self.entries = entries;
            self.checksum = checksum;
        }
        Ok(())
    }

    /// Writes a lost or damaged file again. In place, because two readers may do so at once.
    pub fn restore(&self, path: &Path, entries: &[AbortedTransaction]) -> Result<(), LogError> {
        let bytes: Vec<u8> = entries.iter().copied().flat_map(encode).collect();
        if checksum(&bytes) != self.checksum {
            return Err(LogError::corrupt(path, "the batches do not give the same entries again"));
        }
        self.file.close();
        let file = disk::open(path)?;
        disk::write_at(&file, || path, &bytes, 0)?;
        disk::set_length(&file, path, bytes.len() as u64)
    }

    pub fn clear(&mut self, path: &Path) -> Result<(), LogError> {
        disk::remove(path)?;
        *self = TransactionIndex::default();
        Ok(())
    }

    pub fn sync(&self, path: &Path) -> Result<(), LogError> {
        if self.is_empty() {
            return Ok(());
        }
        disk::sync(&disk::open(path)?, path)
    }
}

fn checksum(entries: &[u8]) -> u32 {
    entries.chunks(ENTRY_BYTES).map(crc_fast::crc32_iscsi).fold(0, u32::wrapping_add)
}

fn encode(aborted: AbortedTransaction) -> [u8; ENTRY_BYTES] {
    let mut bytes = [0; ENTRY_BYTES];
    bytes[..2].copy_from_slice(&VERSION.to_be_bytes());
    let fields =
        [aborted.producer_id.0, aborted.first_offset.0, aborted.last_offset.0, aborted.last_stable_offset.0];
    for (place, field) in bytes[2..].as_chunks_mut().0.iter_mut().zip(fields) {
        *place = field.to_be_bytes();
    }
    bytes
}

fn decode(bytes: &[u8]) -> Option<AbortedTransaction> {
    let (version, fields) = bytes.split_first_chunk::<2>()?;
    if i16::from_be_bytes(*version) != VERSION {
        return None;
    }
    let mut fields = fields.as_chunks().0.iter().copied().map(i64::from_be_bytes);
    Some(AbortedTransaction {
        producer_id: ProducerId(fields.next()?),
        first_offset: Offset(fields.next()?),
        last_offset: Offset(fields.next()?),
        last_stable_offset: Offset(fields.next()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn aborted(producer_id: i64, first: i64, last: i64, stable: i64) -> AbortedTransaction {
        AbortedTransaction {
            producer_id: ProducerId(producer_id),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(stable),
        }
    }

    #[test]
    fn entries_survive_reopening_and_are_cut_by_marker() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("00000000000000000000.txnindex");
        let mut index = TransactionIndex::open(&path).unwrap();
        assert!(index.read(&path).unwrap().is_empty());
        let all = [aborted(1 << 40, 3, 9, 4), aborted(7, 4, 12, 13), aborted(8, 20, 21, 22)];
        for entry in all {
            index.push(&path, entry).unwrap();
        }
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 3 * 34);
        assert_eq!(&std::fs::read(&path).unwrap()[..10], &[0, 0, 0, 0, 1, 0, 0, 0, 0, 0]);
        let mut index = TransactionIndex::open(&path).unwrap();
        assert_eq!(index.read(&path).unwrap(), all);
        index.truncate_to(&path, Offset(12)).unwrap();
        assert_eq!(TransactionIndex::open(&path).unwrap().read(&path).unwrap(), all[..1]);
        index.push(&path, all[2]).unwrap();
        assert_eq!(index.read(&path).unwrap(), [all[0], all[2]]);
        index.clear(&path).unwrap();
        assert!(!path.exists() && index.is_empty());
    }
}
