//! PURE: an image as records; loading is replay on an empty image.
//!
//! The bytes are a frame with a header, and frames with records, as in `codec.rs`.

use crate::ids::*;

use super::codec::{CodecError, put_frame, take_frame};
use super::delta::MetadataDelta;
use super::fields::{Reader, Writer, fields};
use super::image::MetadataImage;
use super::lineage::Lineage;
use super::record::MetadataRecord;
use super::{acls, brokers, configs, features, fences, mirrors, producer_ids, pushes, quotas, scram, topics};

/// Records a frame holds, so that no frame grows with the cluster.
const RECORDS_PER_FRAME: usize = 512;

struct Header {
    offset: MetadataOffset,
    term: Term,
    lineage: Lineage,
    /// Records in all frames: tells a snapshot that was cut off between two of them.
    records: u64,
}

fields!(Header { offset, term, lineage, records });

/// The image as bytes, for programs that know the cluster's level.
pub fn write(image: &MetadataImage) -> Vec<u8> {
    let mut frames = Writer::new(image.metadata_level());
    let (mut waiting, mut records) = (Vec::new(), 0_u64);
    restate(image, |record| {
        records += 1;
        waiting.push(record);
        if waiting.len() == RECORDS_PER_FRAME {
            put_records(&mut frames, &mut waiting);
        }
    });
    if !waiting.is_empty() {
        put_records(&mut frames, &mut waiting);
    }
    let header = Header { offset: image.offset, term: image.term, lineage: image.lineage.clone(), records };
    let mut head = Writer::new(image.metadata_level());
    put_frame(&mut head, |out| out.field(&header));
    // What the image holds was allowed when it was committed.
    let mut bytes = frames.into_bytes();
    bytes.splice(..0, head.into_bytes());
    bytes
}

/// Moves the records into one frame.
fn put_records(out: &mut Writer, records: &mut Vec<MetadataRecord>) {
    put_frame(out, |out| records.drain(..).for_each(|record| record.put(out)));
}

/// Whether a program that knows only this level of `kagami.metadata.version` can read the image.
pub fn fits_level(image: &MetadataImage, level: i16) -> bool {
    let mut out = Writer::new(level);
    restate(image, |record| record.put(&mut out));
    out.allowed().is_ok()
}

/// The inverse of [`write`]. A snapshot that is cut off or damaged is an error.
pub fn read(bytes: &[u8]) -> Result<MetadataImage, CodecError> {
    let (mut body, mut at) = take_frame(bytes, 0)?;
    let header: Header = body.field().map_err(|error| CodecError::of(error, 0))?;
    body.end("the header of a snapshot").map_err(|error| CodecError::of(error, 0))?;
    let mut image = MetadataImage::default();
    let mut left = header.records;
    while at < bytes.len() {
        let (body, next) = take_frame(bytes, at)?;
        let records = replay(&mut image, header.offset, body, at)?;
        left = left.checked_sub(records).ok_or_else(|| CodecError::Malformed {
            at,
            reason: "there are more records than its header says".to_owned(),
        })?;
        at = next;
    }
    if left > 0 {
        return Err(CodecError::CutOff { at });
    }
    let Header { offset, term, lineage, records: _ } = header;
    Ok(MetadataImage { offset, term, lineage, ..image })
}

/// The records of one frame; gives how many there were.
fn replay(
    image: &mut MetadataImage,
    offset: MetadataOffset,
    mut body: Reader<'_>,
    at: usize,
) -> Result<u64, CodecError> {
    let mut delta = MetadataDelta::default();
    let mut records = 0;
    while !body.is_empty() {
        let record = MetadataRecord::take(&mut body).map_err(|error| CodecError::of(error, at))?;
        image.replay(offset, &record, &mut delta).map_err(|reason| CodecError::Malformed { at, reason })?;
        records += 1;
    }
    Ok(records)
}

impl MetadataImage {
    /// Equal on every node that has replayed to the same offset.
    pub fn digest(&self) -> u64 {
        crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &write(self))
    }

    /// One line for people and tests who compare nodes.
    pub fn describe_position(&self) -> String {
        format!("offset {} term {} digest {:016x}\n", self.offset, self.term.0, self.digest())
    }
}

/// Hands each record to a function. A list of all records would take almost as much memory as the image.
struct Each<F>(F);

impl<F: FnMut(MetadataRecord)> Extend<MetadataRecord> for Each<F> {
    fn extend<I: IntoIterator<Item = MetadataRecord>>(&mut self, records: I) {
        records.into_iter().for_each(&mut self.0);
    }
}

/// The records that give this image, in an order that does not depend on how it came about.
fn restate(image: &MetadataImage, take: impl FnMut(MetadataRecord)) {
    let MetadataImage {
        offset: _,
        term: _,
        lineage: _,
        cluster_id,
        features,
        brokers,
        broker_keys,
        impairments,
        silent_brokers,
        topics,
        tiers,
        rebuilt,
        configs,
        lowered_min_isr,
        quotas,
        access,
        scram,
        acls,
        writer_chains,
        mirrors,
        pending_mirror_topics,
        fences,
        borrowed,
        roles,
        fence_orders,
        pushes,
        deleted_here,
        orphan_ages,
        uncopied,
        synchronous,
        settlements,
        commands,
        failover_reports,
        operations,
        deleted_topics,
        next_producer_id,
    } = image;
    let mut out = Each(take);
    out.extend(cluster_id.clone().map(|cluster_id| MetadataRecord::Cluster { cluster_id }));
    features::restate(features, &mut out);
    brokers::restate(brokers, &mut out);
    broker_keys.restate(&mut out);
    super::impairments::restate(impairments, &mut out);
    super::silent_brokers::restate(silent_brokers, &mut out);
    topics::restate(topics, &mut out);
    tiers.restate(&mut out);
    out.extend(rebuilt.clone().map(|rebuilt| MetadataRecord::Rebuilt { rebuilt }));
    configs::restate(configs, &mut out);
    super::min_isr::restate(lowered_min_isr, &mut out);
    quotas::restate(quotas, &mut out);
    access.restate(&mut out);
    acls::restate(acls, &mut out);
    scram::restate(scram, &mut out);
    writer_chains.restate(&mut out);
    mirrors::restate(mirrors, pending_mirror_topics, topics, &mut out);
    commands.restate(&mut out);
    failover_reports.restate(&mut out);
    operations.restate(&mut out);
    deleted_topics.restate(&mut out);
    fences::restate(fences, &mut out);
    borrowed.restate(&mut out);
    roles.restate(&mut out);
    super::fence_orders::restate(fence_orders, &mut out);
    pushes::restate(pushes, &mut out);
    deleted_here.restate(&mut out);
    orphan_ages.restate(&mut out);
    super::uncopied::restate(uncopied, &mut out);
    synchronous.restate(&mut out);
    settlements.restate(&mut out);
    producer_ids::restate(*next_producer_id, &mut out);
}
