//! PURE: the bytes of a restore point: a header, and sections that can be read one by one. All numbers are big-endian.
//! docs/reference/formats.md has the layout.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::{BufMut, Bytes};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::tier::{Owner, RemoteRange, RestorePoint, Run};
use crc_fast::{CrcAlgorithm, Digest, crc32_iscsi};
use thiserror::Error;
use uuid::Uuid;

use super::wipes::Watch;
use crate::moment::Moment;
use crate::paths::point_key;

const MAGIC: [u8; 4] = *b"KGMP";
pub(super) const FIRST_VERSION: u16 = 1;
/// Its sections are compressed, its needs are packed, and its summary can end with a moment and a watch.
pub(super) const COMPRESSED_VERSION: u16 = 2;
const SECTIONS: usize = 5;
/// Each version begins with so many bytes: first the magic and the version, and last the CRC of the others.
pub const HEADER_BYTES: usize = 4 + 2 + 16 + 8 + 8 + SECTIONS * 8 + 4;
/// Behind the sections: the writer's pause between two points, and a CRC. Points of 0.4.0 have no footer.
pub const FOOTER_BYTES: u64 = 8 + 4;
pub const MOST_SECTION_BYTES: usize = 256 << 20;
const MALFORMED: PointError = PointError::Damaged("a section contradicts itself");

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum PointError {
    #[error("it is damaged: {0}")]
    Damaged(&'static str),
    #[error("it has format version {0}, which only a newer version of Kagami can read")]
    Newer(u16),
    #[error("one of its sections would have {0} bytes, and the limit is {MOST_SECTION_BYTES}")]
    TooLarge(usize),
    #[error("it cannot be compressed: {0}")]
    NotCompressed(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Summary,
    Lists,
    /// The offsets of each run that the sweep must spare.
    Needs,
    /// As a broker's `metadata.snapshot`, so secrets stay sealed.
    Snapshot,
    Groups,
}

/// The offset and the term are those of the point's snapshot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PointName {
    pub owner: Owner,
    pub offset: MetadataOffset,
    pub term: Term,
}

impl PointName {
    pub fn key(&self) -> String {
        point_key(&self.owner, self.offset, self.term)
    }
}

impl From<&RestorePoint> for PointName {
    fn from(listed: &RestorePoint) -> PointName {
        PointName { owner: listed.owner.clone(), offset: listed.offset, term: listed.term }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub is_compressed: bool,
    position: (OwnerId, MetadataOffset, Term),
    /// The length and the CRC of each section.
    sections: [(u32, u32); SECTIONS],
}

impl Header {
    /// `bytes` is a beginning of the point.
    pub fn parse(bytes: &[u8]) -> Result<Header, PointError> {
        let header = bytes.get(..HEADER_BYTES).filter(|header| header.starts_with(&MAGIC));
        let (body, crc) = header.ok_or(PointError::Damaged("it has no header"))?.split_at(HEADER_BYTES - 4);
        if *crc != crc32_iscsi(body).to_be_bytes() {
            return Err(PointError::Damaged("its header has a wrong CRC"));
        }
        match u16::from_be_bytes([body[4], body[5]]) {
            version @ (FIRST_VERSION | COMPRESSED_VERSION) => {
                whole(&body[6..], |input| input.header(version))
            }
            version => Err(PointError::Newer(version)),
        }
    }

    pub fn is_of(&self, name: &PointName) -> bool {
        self.position == (name.owner.id, name.offset, name.term)
    }

    pub fn positions(&self, section: Section) -> Range<u64> {
        let before: u64 =
            self.sections[..section as usize].iter().map(|(length, _)| u64::from(*length)).sum();
        let start = HEADER_BYTES as u64 + before;
        start..start + u64::from(self.sections[section as usize].0)
    }

    pub fn check(&self, section: Section, bytes: &[u8]) -> Result<(), PointError> {
        let is_sound = crc32_iscsi(bytes) == self.sections[section as usize].1;
        is_sound.then_some(()).ok_or(PointError::Damaged("a section has a wrong CRC"))
    }
}

/// What a listing shows of a point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// By the writer's clock. With a moment, it is the time of that moment.
    pub written_ms: i64,
    /// The groups' offsets follow all cuts up to this metadata offset, and perhaps not the later ones.
    pub groups_read_at: MetadataOffset,
    /// The partitions of `__consumer_offsets` whose groups are missing, each with its leader or -1.
    pub silent: Vec<(i32, BrokerId)>,
    pub topics: Vec<TieredTopic>,
    /// `None`: each partition ends with its last upload, as below metadata level 5.
    pub moment: Option<Moment>,
    /// From metadata level 6 on, and only with a moment.
    pub watch: Option<Watch>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TieredTopic {
    pub name: String,
    pub id: TopicId,
    /// The offsets that the bucket has of each partition.
    pub partitions: Vec<Range<Offset>>,
}

impl TieredTopic {
    pub fn of(image: &MetadataImage, topic: &TopicImage) -> Option<TieredTopic> {
        image.is_saved(topic.id).then(|| TieredTopic::new(image, topic))
    }

    fn new(image: &MetadataImage, topic: &TopicImage) -> TieredTopic {
        let offsets = |index: usize| match image.saved(TopicIdPartition::new(topic.id, index as i32)) {
            Some(tier) => tier.log_start..tier.remote_end,
            None => Offset::ZERO..Offset::ZERO,
        };
        TieredTopic {
            name: topic.name.to_string(),
            id: topic.id,
            partitions: (0..topic.partitions.len()).map(offsets).collect(),
        }
    }

    /// In the order of their names. A topic without an upload is among them if the moment names it.
    pub fn all(image: &MetadataImage, moment: Option<&Moment>) -> Vec<TieredTopic> {
        let named = BTreeSet::from_iter(moment.into_iter().flat_map(Moment::named).map(|id| id.topic_id));
        let topics = image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id));
        let topics = topics.filter(|topic| image.is_saved(topic.id) || named.contains(&topic.id));
        topics.map(|topic| TieredTopic::new(image, topic)).collect()
    }
}

impl Summary {
    pub fn parse(bytes: &[u8]) -> Result<Summary, PointError> {
        whole(bytes, Input::summary)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_i64(self.written_ms);
        out.put_i64(self.groups_read_at.0);
        put_list(&mut out, &self.silent, |out, (partition, broker)| {
            out.put_i32(*partition);
            out.put_i32(broker.0);
        });
        put_list(&mut out, &self.topics, |out, topic| {
            put_text(out, &topic.name);
            out.put_slice(topic.id.0.as_bytes());
            put_list(out, &topic.partitions, put_offsets);
        });
        if let Some(moment) = &self.moment {
            out.put_i64(moment.complete_ms);
            put_list(&mut out, &Vec::from_iter(&moment.late), |out, (id, complete_ms)| {
                put_partition(out, id);
                out.put_i64(complete_ms.unwrap_or(-1));
            });
            put_list(&mut out, &Vec::from_iter(moment.lack_results.iter().copied()), put_partition);
            if let Some(watch) = &self.watch {
                watch.put(&mut out);
            }
        }
        out
    }

    /// Each broker once.
    pub fn silent_coordinators(&self) -> Vec<i32> {
        let mut brokers = Vec::from_iter(self.silent.iter().map(|(_, broker)| broker.0));
        brokers.sort_unstable();
        brokers.dedup();
        brokers
    }
}

/// What the point's snapshot says about runs, owners and other points.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lists {
    pub last_run: Option<RunId>,
    pub adopted: Vec<Owner>,
    /// Oldest first.
    pub points: Vec<PointName>,
}

impl Lists {
    pub fn of(image: &MetadataImage) -> Lists {
        let adopted = image.tiers.earlier_owners.iter().filter(|earlier| earlier.adopted_ms.is_some());
        Lists {
            last_run: image.tiers.last_run,
            adopted: adopted.map(|earlier| earlier.owner.clone()).collect(),
            points: image.tiers.points.iter().map(PointName::from).collect(),
        }
    }

    pub fn parse(bytes: &[u8]) -> Result<Lists, PointError> {
        whole(bytes, Input::lists)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_i64(self.last_run.map_or(-1, |number| number.0));
        put_list(&mut out, &self.adopted, put_owner);
        put_list(&mut out, &self.points, |out, point| {
            put_owner(out, &point.owner);
            out.put_i64(point.offset.0);
            out.put_u64(point.term.0);
        });
        out
    }
}

/// The needs of a compressed point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Needs {
    /// An earlier point of the same owner and term, which has no base itself. Its needs count too.
    pub base: Option<MetadataOffset>,
    pub ranges: Vec<RemoteRange>,
}

impl Needs {
    /// Leaves the ranges unread.
    pub fn parse_base(bytes: &[u8]) -> Result<Option<MetadataOffset>, PointError> {
        let offset = Input(bytes).i64().filter(|offset| *offset >= -1).ok_or(MALFORMED)?;
        Ok((offset >= 0).then_some(MetadataOffset(offset)))
    }

    pub fn parse(bytes: &[u8]) -> Result<Needs, PointError> {
        let ranges = bytes.get(size_of::<i64>()..).and_then(RemoteRange::unpack);
        let ranges =
            ranges.filter(|all| all.iter().all(|range| (Offset::ZERO..=range.end).contains(&range.from)));
        Ok(Needs { base: Needs::parse_base(bytes)?, ranges: ranges.ok_or(MALFORMED)? })
    }

    pub fn encode(&self) -> Vec<u8> {
        let base = self.base.map_or(-1, |offset| offset.0).to_be_bytes();
        [&base[..], &RemoteRange::pack(&self.ranges)].concat()
    }
}

/// The needs of a point of the first version.
pub fn parse_needs(bytes: &[u8]) -> Result<Vec<RemoteRange>, PointError> {
    whole(bytes, |input| input.list(Input::need))
}

pub fn encode_needs(needs: &[RemoteRange]) -> Vec<u8> {
    let mut out = Vec::new();
    put_list(&mut out, needs, |out, need| {
        put_owner(out, &need.run.owner);
        out.put_i64(need.run.number.0);
        out.put_u64(need.run.term.0);
        put_offsets(out, &(need.from..need.end));
    });
    out
}

/// The first metadata level whose points have other kinds of groups than `GroupKind::Consumer`.
pub const GROUP_KINDS_LEVEL: i16 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Consumer,
    /// Its offsets are start offsets.
    Share,
    /// The source has deleted these offsets while it still had their topics. The same group may have other offsets too.
    Deleted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedGroup {
    pub id: String,
    pub kind: GroupKind,
    /// Those of one topic follow each other.
    pub offsets: Vec<SavedOffset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedOffset {
    pub id: TopicIdPartition,
    pub offset: Offset,
    pub metadata: String,
}

impl SavedGroup {
    /// Groups follow each other without a count, so the writer can join the answers of the coordinators.
    pub fn put(&self, out: &mut Vec<u8>) {
        put_text(out, &self.id);
        // A section has no room for so many offsets that their count would need its first byte.
        out.put_u32((self.kind as u32) << 24 | self.offsets.len() as u32);
        for saved in &self.offsets {
            put_partition(out, &saved.id);
            out.put_i64(saved.offset.0);
            put_text(out, &saved.metadata);
        }
    }

    /// Takes the first group off `bytes`. After an error nothing is left.
    pub fn take(bytes: &mut &[u8]) -> Result<SavedGroup, PointError> {
        let mut input = Input(std::mem::take(bytes));
        let group = input.group().ok_or(MALFORMED)?;
        *bytes = input.0;
        Ok(group)
    }
}

/// Version 0.4.0 reads only the header and the sections, so it overlooks this.
pub fn encode_footer(interval_ms: u64) -> Bytes {
    let interval = interval_ms.to_be_bytes();
    Bytes::from([&interval[..], &crc32_iscsi(&interval).to_be_bytes()].concat())
}

pub fn parse_footer(bytes: &[u8]) -> Option<u64> {
    let interval_ms = u64::from_be_bytes(*bytes.first_chunk()?);
    (encode_footer(interval_ms) == bytes).then_some(interval_ms)
}

/// The sections are in the order of `Section`, each in parts.
pub fn assemble(
    name: &PointName,
    version: u16,
    sections: [Vec<Bytes>; SECTIONS],
) -> Result<Vec<Bytes>, PointError> {
    let mut header = MAGIC.to_vec();
    header.put_u16(version);
    header.put_slice(name.owner.id.0.as_bytes());
    header.put_i64(name.offset.0);
    header.put_u64(name.term.0);
    for parts in &sections {
        let (length, mut digest) =
            (parts.iter().map(Bytes::len).sum::<usize>(), Digest::new(CrcAlgorithm::Crc32Iscsi));
        if length > MOST_SECTION_BYTES {
            return Err(PointError::TooLarge(length));
        }
        parts.iter().for_each(|part| digest.update(part));
        header.put_u32(length as u32);
        header.put_u32(digest.finalize() as u32);
    }
    let crc = crc32_iscsi(&header);
    header.put_u32(crc);
    let parts = sections.into_iter().flatten().filter(|part| !part.is_empty());
    Ok(std::iter::once(Bytes::from(header)).chain(parts).collect())
}

pub(super) fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    out.put_u32(items.len() as u32);
    items.iter().for_each(|item| put(out, item));
}

pub(super) fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_u32(text.len() as u32);
    out.put_slice(text.as_bytes());
}

fn put_owner(out: &mut Vec<u8>, owner: &Owner) {
    put_text(out, &owner.cluster_id);
    out.put_slice(owner.id.0.as_bytes());
}

fn put_partition(out: &mut Vec<u8>, id: &TopicIdPartition) {
    out.put_slice(id.topic_id.0.as_bytes());
    out.put_i32(id.partition);
}

fn put_offsets(out: &mut Vec<u8>, offsets: &Range<Offset>) {
    out.put_i64(offsets.start.0);
    out.put_i64(offsets.end.0);
}

fn whole<'a, T>(bytes: &'a [u8], read: impl FnOnce(&mut Input<'a>) -> Option<T>) -> Result<T, PointError> {
    let mut input = Input(bytes);
    read(&mut input).filter(|_| input.0.is_empty()).ok_or(MALFORMED)
}

pub(super) struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*first)
    }

    fn i32(&mut self) -> Option<i32> {
        self.array().map(i32::from_be_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Option<i64> {
        self.array().map(i64::from_be_bytes)
    }

    fn term(&mut self) -> Option<Term> {
        self.array().map(u64::from_be_bytes).map(Term)
    }

    pub(super) fn uuid(&mut self) -> Option<Uuid> {
        self.array().map(Uuid::from_bytes)
    }

    pub(super) fn text(&mut self) -> Option<&'a str> {
        let length = self.u32()? as usize;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        str::from_utf8(text).ok()
    }

    /// The list grows only with the items that are really there.
    pub(super) fn list<T>(&mut self, item: impl Fn(&mut Input<'a>) -> Option<T>) -> Option<Vec<T>> {
        let count = self.u32()?;
        (0..count).map(|_| item(self)).collect()
    }

    fn owner(&mut self) -> Option<Owner> {
        Some(Owner { cluster_id: self.text()?.into(), id: OwnerId(self.uuid()?) })
    }

    fn offsets(&mut self) -> Option<Range<Offset>> {
        let (start, end) = (self.i64()?, self.i64()?);
        (0..=end).contains(&start).then_some(Offset(start)..Offset(end))
    }

    fn header(&mut self, version: u16) -> Option<Header> {
        let position = (OwnerId(self.uuid()?), MetadataOffset(self.i64()?), self.term()?);
        let mut sections = [(0, 0); SECTIONS];
        for section in &mut sections {
            *section = (self.u32().filter(|length| *length as usize <= MOST_SECTION_BYTES)?, self.u32()?);
        }
        Some(Header { is_compressed: version == COMPRESSED_VERSION, position, sections })
    }

    fn summary(&mut self) -> Option<Summary> {
        let summary = Summary {
            written_ms: self.i64()?,
            groups_read_at: MetadataOffset(self.i64()?),
            silent: self.list(|input| Some((input.i32()?, BrokerId(input.i32()?))))?,
            topics: self.list(Input::topic)?,
            moment: if self.0.is_empty() { None } else { Some(self.moment()?) },
            watch: if self.0.is_empty() { None } else { Some(Watch::take(self)?) },
        };
        summary
            .watch
            .as_ref()
            .is_none_or(|watch| watch.topics.len() == summary.topics.len())
            .then_some(summary)
    }

    fn moment(&mut self) -> Option<Moment> {
        let complete_ms = self.i64()?;
        let late =
            self.list(|input| Some((input.partition()?, input.i64().filter(|at_ms| *at_ms >= -1)?)))?;
        let lack_results = self.list(Input::partition)?;
        (late.is_sorted_by(|a, b| a.0 < b.0) && lack_results.is_sorted_by(|a, b| a < b)).then(|| Moment {
            complete_ms,
            late: late.into_iter().map(|(id, at_ms)| (id, (at_ms >= 0).then_some(at_ms))).collect(),
            lack_results: lack_results.into_iter().collect(),
        })
    }

    fn partition(&mut self) -> Option<TopicIdPartition> {
        Some(TopicIdPartition::new(TopicId(self.uuid()?), self.i32()?))
    }

    fn topic(&mut self) -> Option<TieredTopic> {
        let (name, id) = (self.text()?.to_owned(), TopicId(self.uuid()?));
        Some(TieredTopic { name, id, partitions: self.list(Input::offsets)? })
    }

    fn lists(&mut self) -> Option<Lists> {
        let last_run = self.i64().filter(|number| *number >= -1)?;
        Some(Lists {
            last_run: (last_run >= 0).then_some(RunId(last_run)),
            adopted: self.list(Input::owner)?,
            points: self.list(Input::point)?,
        })
    }

    fn point(&mut self) -> Option<PointName> {
        Some(PointName { owner: self.owner()?, offset: MetadataOffset(self.i64()?), term: self.term()? })
    }

    fn need(&mut self) -> Option<RemoteRange> {
        let run = Run { owner: self.owner()?, number: RunId(self.i64()?), term: self.term()? };
        self.offsets().map(|offsets| RemoteRange { run, from: offsets.start, end: offsets.end })
    }

    fn group(&mut self) -> Option<SavedGroup> {
        let (id, head) = (self.text()?.to_owned(), self.u32()?);
        let kind = *[GroupKind::Consumer, GroupKind::Share, GroupKind::Deleted].get((head >> 24) as usize)?;
        let offsets = (0..head & 0xff_ffff).map(|_| self.saved_offset()).collect::<Option<_>>()?;
        Some(SavedGroup { id, kind, offsets })
    }

    fn saved_offset(&mut self) -> Option<SavedOffset> {
        let id = self.partition()?;
        Some(SavedOffset { id, offset: Offset(self.i64()?), metadata: self.text()?.to_owned() })
    }
}
