//! `--at`: chooses a restore point by a time, wherever `--point` chooses one by its id.

use clap::Args;
use common::config::mirror::start::since_epoch_ms;
use common::words::rfc3339;
use protocol::restore::DescribeRestorePointsRequest;

use crate::failure::Failure;
use crate::session::Session;

// For `#[command(flatten)]`, beside the flag --point.
#[derive(Args, Clone, Copy)]
pub struct PointTime {
    /// In place of --point: the newest restore point at or before this time, such as 2026-01-31T09:00:00Z.
    #[arg(id = "at", long = "at", value_name = "TIME", conflicts_with = "point", value_parser = time_ms)]
    pub ms: Option<i64>,
}

pub fn time_ms(text: &str) -> Result<i64, &'static str> {
    since_epoch_ms(text).ok_or("give a time with its zone, such as 2026-01-31T09:00:00Z")
}

fn too_early(at_ms: i64, oldest_ms: Option<i64>) -> Failure {
    let oldest =
        oldest_ms.map(|time_ms| format!(". The oldest is of {}", rfc3339(time_ms))).unwrap_or_default();
    Failure::refused(format!("no restore point is from {} or earlier{oldest}", rfc3339(at_ms)))
}

impl PointTime {
    /// Among the points that the cluster lists. `None`: the flag is not given.
    pub async fn in_cluster(self, session: &mut Session, timeout_ms: i32) -> Result<Option<i64>, Failure> {
        let Some(at_ms) = self.ms else { return Ok(None) };
        let told = session.call(DescribeRestorePointsRequest { topic: None, timeout_ms }).await?;
        Failure::check("the restore points", told.error_code, told.error_message.as_deref())?;
        // The others may be those of a rehearsal.
        let points = told.points.iter().filter(|point| point.listed != 0 && point.trouble.is_none());
        let found = points.clone().rfind(|point| point.time_ms <= at_ms);
        found.map(|point| Some(point.id)).ok_or_else(|| too_early(at_ms, points.map(|it| it.time_ms).min()))
    }

    /// Among the points of `owner` and of those whose backup it continues. Replaces `owner` by that of the point.
    #[cfg(feature = "embedded")]
    pub async fn in_store(
        self,
        store: &broker_tier::store::Store,
        owner: &mut Option<String>,
    ) -> Result<Option<i64>, Failure> {
        use broker_tier::points::catalog::is_shared;
        use broker_tier::points::folders::whole_catalog;
        use broker_tier::points::reading::{ReadError, summary};
        use broker_tier::points::rebuild::find;
        use futures::{StreamExt, stream};

        const POINTS_AT_ONCE: usize = 32;

        let Some(at_ms) = self.ms else { return Ok(None) };
        let unread = |error: &dyn ToString| Failure::refused(format!("the bucket: {}", error.to_string()));
        let newest = Box::pin(find(store, owner.as_deref(), None)).await.map_err(|error| unread(&error))?;
        let catalog = Box::pin(whole_catalog(store)).await.map_err(|error| unread(&error))?;
        let earlier =
            newest.snapshot.tiers.earlier_owners.iter().rev().flat_map(|it| catalog.of(&it.owner).rev());
        let names = catalog
            .of(&newest.name.owner)
            .rev()
            .chain(earlier.filter(|name| is_shared(&newest.snapshot, name)));
        let reads = stream::iter(names).map(async |name| (name, Box::pin(summary(store, name)).await));
        let (mut reads, mut oldest_ms) = (reads.buffered(POINTS_AT_ONCE), None);
        while let Some((name, read)) = reads.next().await {
            match read {
                Ok(point) if point.written_ms <= at_ms => {
                    *owner = Some(name.owner.id.to_string());
                    return Ok(Some(catalog.derived_ids(None).get(name).copied().unwrap_or(name.offset.0)));
                }
                Ok(point) => oldest_ms = Some(point.written_ms),
                Err(ReadError::Unreadable { .. }) => {}
                Err(error) => return Err(unread(&error)),
            }
        }
        Err(too_early(at_ms, oldest_ms))
    }
}
