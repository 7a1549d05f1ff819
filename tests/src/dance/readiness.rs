//! If the verdict is "ready", the copy has each committed record that the source serves, apart from the lag.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::record_batch::batches;

use super::LIMIT;
use super::load::PARTITIONS;
use crate::client::{Client, error_name};
use crate::eventually::eventually;

/// A topic of one partition that sets no config. So it has the defaults of paris, wherever production is.
pub const ARCHIVE: &str = "archive";

/// Returns when consumers of the copy can read beyond the batch.
pub async fn write_to_archive(source: &Client, copy: &Client, batch: impl Fn() -> Bytes) -> Result<()> {
    let offset = eventually("the source takes what the defaults of paris allow", LIMIT, || async {
        let produced = source.another().produce(ARCHIVE, 0, batch()).await?;
        ensure!(produced.error_code == 0, "{}", error_name(produced.error_code));
        Ok(Some(produced.base_offset))
    })
    .await?;
    eventually("the copy of the archive catches up", LIMIT, || async {
        Ok((copy.another().end_offset(ARCHIVE, 0, true).await? > offset).then_some(()))
    })
    .await
}

/// Compares both sites below the copy's end. No config of the dance lets a site delete a record.
pub async fn ensure_complete(source: &Client, copy: &Client) -> Result<()> {
    for (topic, index) in [(ARCHIVE, 0)].into_iter().chain(PARTITIONS) {
        let end = || async { copy.another().end_offset(topic, index, false).await.map(Some) };
        let end = eventually("the end of the copy", LIMIT, end).await?;
        let Some(here) = read(copy, topic, index, end).await? else {
            bail!("the copy is ready, and lacks the oldest records of {topic}-{index}");
        };
        let Some(there) = read(source, topic, index, end).await? else {
            bail!("the source has deleted the oldest records of {topic}-{index}");
        };
        if let Some((offset, _)) =
            there.range(..end).find(|(offset, batch)| here.get(*offset) != Some(*batch))
        {
            bail!("the copy is ready, and lacks the batch at offset {offset} of {topic}-{index}");
        }
    }
    Ok(())
}

/// The batches by their offsets, at least up to `end`. `None`: the log begins above 0.
async fn read(site: &Client, topic: &str, index: i32, end: i64) -> Result<Option<BTreeMap<i64, Bytes>>> {
    eventually(&format!("all records of {topic}-{index}"), LIMIT, || async {
        let (mut client, mut found) = (site.another(), BTreeMap::new());
        if client.fetch(topic, index, 0, false).await?.error_code == ErrorCode::OffsetOutOfRange.code() {
            return Ok(Some(None));
        }
        for fetched in client.fetch_all(topic, index, 0, Some(end), false).await? {
            let whole = batches(&fetched.records).map_while(Result::ok);
            found.extend(
                whole.map(|batch| (batch.header.base_offset, fetched.records.slice_ref(batch.bytes))),
            );
        }
        Ok(Some(Some(found)))
    })
    .await
}
