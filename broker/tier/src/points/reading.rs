//! Reads the sections of restore points.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use common::ids::MetadataOffset;
use common::metadata::tier::RemoteRange;
use common::metadata::{MetadataImage, snapshot};
use common::process::concurrent::{join_all, spawn_blocking};
use protocol::restore::DescribedPoint;
use thiserror::Error;

use super::catalog::{Catalog, is_listed};
use super::compression::decompress;
use super::format::{
    FOOTER_BYTES, HEADER_BYTES, Header, Lists, MOST_SECTION_BYTES, Needs, PointError, PointName, Section,
    Summary, parse_footer, parse_needs,
};
use super::history::History;
use super::sweep::Needed;
use crate::objects::UNDECRYPTED;
use crate::store::{Listing, Page, Store, StoreError};

pub(super) const AT_ONCE: usize = 16;
/// One request then reads all sections of a small point.
const FIRST_BYTES: u64 = 32 << 10;

#[derive(Clone, Debug, Error)]
pub enum ReadError {
    /// Says nothing about the point.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the restore point {key} cannot be read: {why}")]
    Unreadable { key: String, why: String },
}

pub struct StoredPoint {
    store: Store,
    name: PointName,
    key: String,
    header: Header,
    /// What was read with the header.
    first: Bytes,
}

/// A compressed point that has all its ranges itself, so that later points can refer to them.
pub(super) struct Base {
    pub offset: MetadataOffset,
    /// This section is the dictionary of their snapshots.
    pub needs: Bytes,
}

fn unreadable(key: &str, why: impl ToString) -> ReadError {
    ReadError::Unreadable { key: key.to_owned(), why: why.to_string() }
}

/// A sweep or a listing makes thousands of calls, so one passing error must not end it.
async fn get(store: &Store, key: &str, positions: Range<u64>) -> Result<Bytes, ReadError> {
    let got = match store.get_range(key, positions.clone()).await {
        Err(error) if error.is_passing() => store.get_range(key, positions).await,
        other => other,
    };
    got.map_err(|error| match error {
        StoreError::Missing(_) => unreadable(key, "the bucket no longer has it"),
        StoreError::TooShort(_) => unreadable(key, "it has become shorter"),
        StoreError::Damaged { .. } => unreadable(key, UNDECRYPTED),
        other => ReadError::Store(other),
    })
}

/// With a second try, as `get`.
pub(crate) async fn next_page(listing: &mut Listing) -> Result<Option<Page>, StoreError> {
    match listing.next_page().await {
        Err(error) if error.is_passing() => {}
        other => return other,
    }
    listing.next_page().await
}

impl StoredPoint {
    pub async fn open(store: &Store, name: &PointName) -> Result<StoredPoint, ReadError> {
        StoredPoint::open_with(store, name, FIRST_BYTES).await
    }

    async fn open_with(store: &Store, name: &PointName, first_bytes: u64) -> Result<StoredPoint, ReadError> {
        let key = name.key();
        let bytes = match store.get_up_to(&key, 0..first_bytes.max(HEADER_BYTES as u64)).await {
            Ok(bytes) if bytes.len() >= HEADER_BYTES => bytes,
            Err(error) if error.needs_operator() => return Err(error.into()),
            // Damage in one section must not hide the others.
            _ => get(store, &key, 0..HEADER_BYTES as u64).await?,
        };
        let header = Header::parse(&bytes).map_err(|error| unreadable(&key, error))?;
        if !header.is_of(name) {
            return Err(unreadable(&key, "it holds another point"));
        }
        Ok(StoredPoint { store: store.clone(), name: name.clone(), key, header, first: bytes })
    }

    pub fn unreadable(&self, error: PointError) -> ReadError {
        unreadable(&self.key, error)
    }

    async fn bytes(&self, at: Range<u64>) -> Result<Bytes, ReadError> {
        match at.end <= self.first.len() as u64 {
            true => Ok(self.first.slice(at.start as usize..at.end as usize)),
            false => get(&self.store, &self.key, at).await,
        }
    }

    /// Checks the CRC.
    async fn stored(&self, section: Section) -> Result<Bytes, ReadError> {
        let bytes = self.bytes(self.header.positions(section)).await?;
        self.header.check(section, &bytes).map_err(|error| self.unreadable(error))?;
        Ok(bytes)
    }

    async fn decoded<T: Send + 'static>(
        &self,
        decode: impl FnOnce() -> Result<T, PointError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let decoded = spawn_blocking(decode).await.map_err(|error| unreadable(&self.key, error))?;
        decoded.map_err(|error| self.unreadable(error))
    }

    async fn decompressed(&self, section: Section, dictionary: Bytes) -> Result<Bytes, ReadError> {
        let bytes = self.stored(section).await?;
        if !self.header.is_compressed {
            return Ok(bytes);
        }
        self.decoded(move || decompress(&bytes, &dictionary, MOST_SECTION_BYTES).map(Bytes::from)).await
    }

    /// Checked and decompressed.
    pub async fn section(&self, section: Section) -> Result<Bytes, ReadError> {
        let base = if section == Section::Snapshot { self.base_or_self().await? } else { None };
        self.decompressed(section, base.map(|base| base.needs).unwrap_or_default()).await
    }

    /// The section of the needs, and the base that it names.
    async fn own_needs(&self) -> Result<(Bytes, Option<PointName>), ReadError> {
        let bytes = self.decompressed(Section::Needs, Bytes::new()).await?;
        let base = if self.header.is_compressed { Needs::parse_base(&bytes) } else { Ok(None) };
        let base = base.map_err(|error| self.unreadable(error))?;
        Ok((bytes, base.map(|offset| PointName { offset, ..self.name.clone() })))
    }

    async fn needs_of_base(&self, base: &PointName) -> Result<Bytes, ReadError> {
        let why = match open_needs(&self.store, base).await {
            Ok((point, needs, None)) if point.header.is_compressed => return Ok(needs),
            Ok(_) => "another point has taken its place".to_owned(),
            Err(ReadError::Unreadable { why, .. }) => why,
            Err(error) => return Err(error),
        };
        Err(unreadable(
            &self.key,
            format!("it builds on restore point {}, which cannot be read ({why})", base.offset),
        ))
    }

    /// `None`: the point is of the first version.
    pub(super) async fn base_or_self(&self) -> Result<Option<Base>, ReadError> {
        if !self.header.is_compressed {
            return Ok(None);
        }
        Ok(Some(match self.own_needs().await? {
            (_, Some(base)) => Base { offset: base.offset, needs: self.needs_of_base(&base).await? },
            (needs, None) => Base { offset: self.name.offset, needs },
        }))
    }

    async fn ranges(&self, needs: Bytes) -> Result<Vec<RemoteRange>, ReadError> {
        let is_packed = self.header.is_compressed;
        self.decoded(
            move || if is_packed { Needs::parse(&needs).map(|it| it.ranges) } else { parse_needs(&needs) },
        )
        .await
    }

    pub async fn summary(&self) -> Result<Summary, ReadError> {
        Summary::parse(&self.section(Section::Summary).await?).map_err(|error| self.unreadable(error))
    }

    pub async fn snapshot(&self) -> Result<MetadataImage, ReadError> {
        let bytes = self.section(Section::Snapshot).await?;
        let read = spawn_blocking(move || snapshot::read(&bytes)).await;
        read.map_err(|error| unreadable(&self.key, error))?.map_err(|error| unreadable(&self.key, error))
    }
}

/// Checks each section, and the base. Also returns about how many bytes that has read.
pub async fn read_back(store: &Store, name: &PointName) -> Result<(Summary, u64), ReadError> {
    let point = StoredPoint::open(store, name).await?;
    for section in [Section::Lists, Section::Groups] {
        point.section(section).await?;
    }
    let (mut dictionary, base) = point.own_needs().await?;
    let mut bytes = point.header.positions(Section::Groups).end;
    if let Some(base) = base {
        dictionary = point.needs_of_base(&base).await?;
        bytes += dictionary.len() as u64;
    }
    point.decompressed(Section::Snapshot, dictionary).await?;
    Ok((point.summary().await?, bytes))
}

pub async fn lists(store: &Store, name: &PointName) -> Result<Lists, ReadError> {
    let point = StoredPoint::open(store, name).await?;
    Lists::parse(&point.section(Section::Lists).await?).map_err(|error| point.unreadable(error))
}

/// The pause that the point's writer makes between two points.
pub async fn interval_ms(store: &Store, name: &PointName) -> Result<u64, ReadError> {
    let point = StoredPoint::open(store, name).await?;
    let start = point.header.positions(Section::Groups).end;
    let footer = point.bytes(start..start + FOOTER_BYTES).await?;
    parse_footer(&footer).ok_or_else(|| unreadable(&point.key, "its footer is damaged"))
}

async fn open_needs(
    store: &Store,
    name: &PointName,
) -> Result<(StoredPoint, Bytes, Option<PointName>), ReadError> {
    let point = StoredPoint::open(store, name).await?;
    let (needs, base) = point.own_needs().await?;
    Ok((point, needs, base))
}

/// The earlier point without which this one cannot be read.
pub async fn base(store: &Store, name: &PointName) -> Result<Option<PointName>, ReadError> {
    Ok(open_needs(store, name).await?.2)
}

/// Including those of the point's base.
pub async fn needs(store: &Store, name: &PointName) -> Result<Vec<RemoteRange>, ReadError> {
    let (point, needs, base) = open_needs(store, name).await?;
    let mut ranges = point.ranges(needs).await?;
    if let Some(base) = base {
        ranges.extend(point.ranges(point.needs_of_base(&base).await?).await?);
    }
    Ok(ranges)
}

/// Adds the needs of these points, and returns their bases. Unpacks the ranges of only one point at a time.
pub async fn all_needs(
    store: &Store,
    names: &[PointName],
    needed: &mut Needed,
) -> Result<BTreeSet<PointName>, ReadError> {
    let mut bases = BTreeSet::new();
    for some in names.chunks(AT_ONCE) {
        let reads: Vec<_> = some.iter().map(|name| open_needs(store, name)).collect();
        for read in join_all(reads).await {
            let (point, needs, base) = read?;
            let mut ranges = point.ranges(needs).await?;
            if let Some(base) = base
                && bases.insert(base.clone())
                && !names.contains(&base)
            {
                ranges.extend(point.ranges(point.needs_of_base(&base).await?).await?);
            }
            // A million ranges would hold up the other tasks of this thread.
            let mut known = std::mem::take(needed);
            let add = move || {
                known.add(ranges);
                Ok(known)
            };
            *needed = point.decoded(add).await?;
        }
    }
    Ok(bases)
}

/// So many first bytes usually hold the summary of a point that is like this one.
pub async fn summary_bytes(store: &Store, name: &PointName) -> u64 {
    let end = StoredPoint::open(store, name).await.map(|it| it.header.positions(Section::Summary).end);
    end.map_or(0, |end| end + end / 4)
}

/// As `summary`, with one request if the point's first bytes have it.
pub async fn summary_within(store: &Store, name: &PointName, bytes: u64) -> Result<Summary, ReadError> {
    StoredPoint::open_with(store, name, bytes).await?.summary().await
}

pub async fn summary(store: &Store, name: &PointName) -> Result<Summary, ReadError> {
    let point = StoredPoint::open(store, name).await?;
    point.summary().await
}

/// `points` are the oldest first, each with the time to show if it cannot be read. `now` follows the newest.
async fn describe(
    store: &Store,
    points: &[(PointName, i64)],
    topic: Option<&str>,
    now: Option<&MetadataImage>,
) -> Result<Vec<DescribedPoint>, StoreError> {
    let mut history = History::new(topic, points.len());
    for points in points.chunks(AT_ONCE) {
        let reads: Vec<_> = points.iter().map(|(name, _)| summary(store, name)).collect();
        let summaries = join_all(reads).await;
        for ((name, time_ms), summary) in points.iter().zip(summaries) {
            match summary {
                Ok(summary) => history.push(name, summary),
                Err(ReadError::Unreadable { why, .. }) => history.push_unreadable(name, *time_ms, why),
                Err(ReadError::Store(error)) => return Err(error),
            }
        }
    }
    Ok(history.finish(now))
}

/// `now`: the metadata of the running cluster. Without it, all points are described, owner by owner.
pub async fn describe_catalog(
    store: &Store,
    catalog: &Catalog,
    topic: Option<&str>,
    now: Option<&MetadataImage>,
) -> Result<Vec<DescribedPoint>, StoreError> {
    let rows = match now {
        Some(image) => catalog.shown(image),
        None => catalog.0.values().cloned().collect(),
    };
    let (ids, mut all) = (catalog.derived_ids(now), Vec::<DescribedPoint>::new());
    for row in rows {
        for ((name, _), mut point) in row.iter().zip(describe(store, &row, topic, now).await?) {
            point.id = ids.get(name).copied().unwrap_or(point.id);
            point.listed = now.map_or(-1, |image| i8::from(is_listed(image, name)));
            all.push(point);
        }
    }
    // A cluster suggests one point, from its last row if that has a deletion.
    if now.is_some() {
        let topics = all.iter_mut().rev().filter_map(|point| point.topic.as_mut());
        for topic in topics.filter(|topic| topic.is_suggested).skip(1) {
            topic.is_suggested = false;
        }
    }
    Ok(all)
}

pub async fn describe_listed(
    store: &Store,
    image: &MetadataImage,
    topic: Option<&str>,
) -> Result<Vec<DescribedPoint>, StoreError> {
    let listed = Vec::from_iter(image.tiers.points.iter().map(|it| (PointName::from(it), it.listed_ms)));
    describe(store, &listed, topic, Some(image)).await
}
