//! PURE: reads the batches and snapshots of the first release (ADR 52).
//!
//! Its frames are today's frames. Their bodies are in postcard, which writes numbers, texts, lists and optional values
//! as `fields.rs` does.

mod records;

use crate::ids::{MetadataOffset, Term, TopicId};

use super::codec::{CodecError, put_frame, take_frame};
use super::delta::MetadataDelta;
use super::fields::{FieldError, Reader, Writer};
use super::image::MetadataImage;
use super::record::{CutKind, MetadataRecord};

/// The first release drew no part of its terms. All of them get this part.
const DRAWN: u64 = Term::STEP - 1;
const LEVEL: i16 = 1;

/// Today's term with the number of an old term.
pub fn term(number: u64) -> u64 {
    if number == 0 { 0 } else { number.saturating_mul(Term::STEP).saturating_add(DRAWN) }
}

/// An old snapshot does not tell which terms wrote the log. So the lineage takes all old terms for one term, and is the
/// same on each node, whichever snapshot the node had.
pub(super) fn in_lineage(term: Term) -> Term {
    if term.0 % Term::STEP == DRAWN { Term(DRAWN) } else { term }
}

/// Batches that stand one after another, in today's layout.
pub fn convert_batches(bytes: &[u8]) -> Result<Vec<u8>, CodecError> {
    let (mut out, mut at) = (Writer::new(LEVEL), 0);
    while at < bytes.len() {
        let (body, next) = take_frame(bytes, at)?;
        let body = convert_batch(body).map_err(|error| CodecError::of(error, at))?;
        put_frame(&mut out, |out| out.raw(&body));
        at = next;
    }
    Ok(out.into_bytes())
}

fn convert_batch(mut body: Reader<'_>) -> Result<Vec<u8>, FieldError> {
    // Term, offset, term of the predecessor, time.
    let header = [term(body.number()?), body.number()?, term(body.number()?), body.number()?];
    let mut out = Writer::new(LEVEL);
    out.sized(|out| header.iter().for_each(|number| out.field(number)));
    for _ in 0..body.number()? {
        records::convert(body.number()?, &mut body, &mut out)?;
    }
    body.end("a batch")?;
    Ok(out.into_bytes())
}

pub fn read_snapshot(bytes: &[u8]) -> Result<MetadataImage, CodecError> {
    let (header, mut at) = take_frame(bytes, 0)?;
    let (mut image, records) = begin_image(header).map_err(|error| CodecError::of(error, 0))?;
    let mut restored = 0;
    while at < bytes.len() {
        let (mut body, next) = take_frame(bytes, at)?;
        let unreadable = move |error| CodecError::of(error, at);
        for _ in 0..body.number().map_err(unreadable)? {
            let fact = Fact::take(&mut body).map_err(unreadable)?;
            fact.restore(&mut image).map_err(|reason| CodecError::Malformed { at, reason })?;
            restored += 1;
        }
        body.end("a snapshot").map_err(unreadable)?;
        at = next;
    }
    if restored == records { Ok(image) } else { Err(CodecError::CutOff { at }) }
}

/// An empty image at the snapshot's position, and the number of records that follow.
fn begin_image(mut header: Reader<'_>) -> Result<(MetadataImage, u64), FieldError> {
    let (offset, term) = (header.field()?, Term(term(header.number()?)));
    // The digest differed from build to build.
    let (_digest, records) = (header.number()?, header.number()?);
    header.end("the header of a snapshot")?;
    let mut image = MetadataImage { offset, term, ..MetadataImage::default() };
    if offset > MetadataOffset::ZERO {
        image.lineage.written(MetadataOffset(1), term);
    }
    Ok((image, records))
}

/// What one record of an old snapshot says.
struct Fact {
    created_at: Option<(TopicId, MetadataOffset)>,
    record: Option<MetadataRecord>,
}

impl Fact {
    fn take(body: &mut Reader<'_>) -> Result<Fact, FieldError> {
        let (mut out, mut created_at) = (Writer::new(LEVEL), None);
        match body.number()? {
            records::TOPIC_MIRROR => created_at = Some(records::convert_topic_mirror(body, &mut out)?),
            place => records::convert(place, body, &mut out)?,
        }
        let bytes = out.into_bytes();
        let record =
            (!bytes.is_empty()).then(|| MetadataRecord::take(&mut Reader::new(&bytes))).transpose()?;
        Ok(Fact { created_at, record })
    }

    fn restore(self, image: &mut MetadataImage) -> Result<(), String> {
        if let Some((topic_id, created_at)) = self.created_at {
            image.change_topic(topic_id, |topic| {
                topic.created_at = created_at;
                Ok(())
            })?;
        }
        let Some(mut record) = self.record else { return Ok(()) };
        match &mut record {
            // There was one such record for each deleted topic.
            MetadataRecord::DeletedTopicEpochs { leader_epoch, partition_epoch } => {
                if let Some((leader, partition)) = image.topics.deleted_epochs {
                    (*leader_epoch, *partition_epoch) =
                        (leader.max(*leader_epoch), partition.max(*partition_epoch));
                }
            }
            // Today's replay keeps only the newest LOSS.
            MetadataRecord::PartitionMirror { mirror, .. } => {
                let newest = mirror.cuts.iter().rfind(|cut| cut.kind == CutKind::Loss).map(|cut| cut.id);
                mirror.cuts.retain(|cut| cut.kind != CutKind::Loss || Some(cut.id) == newest);
            }
            _ => {}
        }
        image.replay(image.offset, &record, &mut MetadataDelta::default())
    }
}
