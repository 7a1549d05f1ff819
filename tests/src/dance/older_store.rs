//! The store goes back in time, as after a restore from a backup. The disks still have the records of the objects that
//! it loses, so no record may be lost.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;

use super::check::Site;
use super::floor::Floor;
use super::{Dance, LIMIT};
use crate::client::{EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD};
use crate::eventually::eventually;
use crate::interop::note;
use crate::interop::round_trip::Side;

/// More than a dance writes.
const LOCAL_RETENTION_BYTES: &str = "1000000000000";
const REQUEST_TIMEOUT_MS: i32 = 5_000;

/// A topic of a Kagami site, with the number of its partitions.
struct Topic {
    site: Site,
    name: String,
    partitions: i32,
}

impl Dance {
    /// Ends when the leaders have evicted the records of the lost objects, and both sites have passed their checks.
    pub(super) async fn take_store_back(&mut self) -> Result<()> {
        let floor = &self.floor;
        let (store, topics) = (floor.store.as_ref().context("no topic is tiered")?, floor.topics().await?);
        // The metadata log has these configs before the commit of any object that the backup lacks.
        floor.set_local_retention(&topics, Some(LOCAL_RETENTION_BYTES)).await?;
        let backup = store.keys("").into_iter().filter_map(|key| Some((key.clone(), store.object(&key)?)));
        let backup = BTreeMap::from_iter(backup);
        self.load.await_writes(floor.source).await?;
        floor.await_ends(&topics, EARLIEST_PENDING_UPLOAD).await?;

        let mut lost = store.keys("");
        // A sweep may be quicker.
        lost.retain(|key| !backup.contains_key(key) && store.delete(key).is_ok());
        let lost_objects = lost.iter().filter(|key| key.contains("/logs/")).count();
        ensure!(lost_objects > 0, "the store has got no object since its backup");
        let swept = backup.into_iter().filter(|(key, _)| store.object(key).is_none());
        swept.for_each(|(key, bytes)| store.put(&key, bytes));
        note(&format!("  the store has lost its newest {lost_objects} objects of logs"));

        floor.set_local_retention(&topics, None).await?;
        floor.await_ends(&topics, EARLIEST_LOCAL).await?;
        self.settle().await
    }
}

impl Floor {
    /// Also the archive and the late topics.
    async fn topics(&self) -> Result<Vec<Topic>> {
        let mut topics = Vec::new();
        for (site, _) in self.kagamis() {
            let listing = || async { self.client(site).metadata(None).await.map(Some) };
            for topic in eventually("the list of topics", LIMIT, listing).await?.topics {
                let name = topic.name.context("a topic without a name")?.to_string();
                let partitions = topic.partitions.len() as i32;
                topics.extend((!name.starts_with("__")).then_some(Topic { site, name, partitions }));
            }
        }
        Ok(topics)
    }

    async fn set_local_retention(&self, topics: &[Topic], bytes: Option<&str>) -> Result<()> {
        for topic in topics {
            let side = Side::new(&self.client(topic.site).bootstrap());
            let set = || async {
                side.set_configs(&topic.name, &[("local.retention.bytes", bytes)]).await.map(Some)
            };
            eventually(&format!("the local retention of {} changes", topic.name), LIMIT, set).await?;
        }
        Ok(())
    }

    /// Until this answer of ListOffsets has reached the present end of each partition that has objects.
    async fn await_ends(&self, topics: &[Topic], timestamp: i64) -> Result<()> {
        let partitions =
            topics.iter().flat_map(|topic| (0..topic.partitions).map(move |index| (topic, index)));
        let waits = partitions.map(|(Topic { site, name, .. }, index)| async move {
            let client = self.client(*site);
            let end = eventually(&format!("the offsets of {name}-{index}"), LIMIT, || async {
                let mut client = client.another();
                let uploaded =
                    client.list_offset(name, index, EARLIEST_PENDING_UPLOAD, REQUEST_TIMEOUT_MS).await?;
                ensure!(uploaded.error_code == 0, "{uploaded:?}");
                let end = client.end_offset(name, index, false).await?;
                Ok(Some((uploaded.offset > 0).then_some(end)))
            })
            .await?;
            match end {
                Some(end) => client.await_offset(name, index, timestamp, end, LIMIT).await,
                None => Ok(()),
            }
        });
        try_join_all(waits).await.map(drop)
    }
}
