//! Reads the sections of restore points.

use bytes::Bytes;
use common::metadata::tier::RemoteRange;
use common::metadata::{MetadataImage, snapshot};
use common::process::concurrent::{join_all, spawn_blocking};
use protocol::restore::DescribedPoint;
use thiserror::Error;

use super::catalog::{Catalog, is_listed};
use super::format::{
    FOOTER_BYTES, HEADER_BYTES, Header, Lists, PointError, PointName, Section, Summary, parse_footer,
    parse_needs,
};
use super::history::History;
use crate::tier::store::{Listing, Page, Store, StoreError};

/// So many points are read at once.
pub(super) const AT_ONCE: usize = 16;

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
    key: String,
    header: Header,
}

fn unreadable(key: &str, why: impl ToString) -> ReadError {
    ReadError::Unreadable { key: key.to_owned(), why: why.to_string() }
}

/// A sweep or a listing makes thousands of calls, so one passing error must not end it.
async fn get(store: &Store, key: &str, positions: std::ops::Range<u64>) -> Result<Bytes, ReadError> {
    let got = match store.get_range(key, positions.clone()).await {
        Err(error) if error.is_passing() => store.get_range(key, positions).await,
        other => other,
    };
    got.map_err(|error| match error {
        StoreError::Missing(_) => unreadable(key, "the bucket no longer has it"),
        StoreError::TooShort(_) => unreadable(key, "it has become shorter"),
        other => ReadError::Store(other),
    })
}

/// With a second try, as `get`.
pub(super) async fn next_page(listing: &mut Listing) -> Result<Option<Page>, StoreError> {
    match listing.next_page().await {
        Err(error) if error.is_passing() => {}
        other => return other,
    }
    listing.next_page().await
}

impl StoredPoint {
    pub async fn open(store: &Store, name: &PointName) -> Result<StoredPoint, ReadError> {
        let key = name.key();
        let bytes = get(store, &key, 0..HEADER_BYTES as u64).await?;
        let header = Header::parse(&bytes).map_err(|error| unreadable(&key, error))?;
        if !header.is_of(name) {
            return Err(unreadable(&key, "it holds another point"));
        }
        Ok(StoredPoint { store: store.clone(), key, header })
    }

    pub fn unreadable(&self, error: PointError) -> ReadError {
        unreadable(&self.key, error)
    }

    /// Checks the CRC.
    pub async fn section(&self, section: Section) -> Result<Bytes, ReadError> {
        let bytes = get(&self.store, &self.key, self.header.positions(section)).await?;
        self.header.check(section, &bytes).map_err(|error| self.unreadable(error))?;
        Ok(bytes)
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

/// Checks the CRC of each section. Also returns the size of the point.
pub async fn read_back(store: &Store, name: &PointName) -> Result<(Summary, u64), ReadError> {
    let point = StoredPoint::open(store, name).await?;
    for section in [Section::Lists, Section::Needs, Section::Snapshot, Section::Groups] {
        point.section(section).await?;
    }
    let summary = point.summary().await?;
    Ok((summary, point.header.positions(Section::Groups).end))
}

pub async fn lists(store: &Store, name: &PointName) -> Result<Lists, ReadError> {
    let point = StoredPoint::open(store, name).await?;
    Lists::parse(&point.section(Section::Lists).await?).map_err(|error| point.unreadable(error))
}

/// The pause that the point's writer makes between two points.
pub(super) async fn interval_ms(store: &Store, name: &PointName) -> Result<u64, ReadError> {
    let point = StoredPoint::open(store, name).await?;
    let start = point.header.positions(Section::Groups).end;
    let footer = get(store, &point.key, start..start + FOOTER_BYTES).await?;
    parse_footer(&footer).ok_or_else(|| unreadable(&point.key, "its footer is damaged"))
}

pub async fn needs(store: &Store, name: &PointName) -> Result<Vec<RemoteRange>, ReadError> {
    let point = StoredPoint::open(store, name).await?;
    parse_needs(&point.section(Section::Needs).await?).map_err(|error| point.unreadable(error))
}

async fn summary(store: &Store, name: &PointName) -> Result<Summary, ReadError> {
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

/// `now`: the metadata of the running cluster. Without it, all points are told, owner by owner.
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
