//! What the verbs share: the arguments that name a backup, and the words and commands for its incidents.

use std::collections::BTreeSet;
use std::path::PathBuf;

use broker_tier::points::rebuild::find;
use clap::Args;
use cli_support::failure::Failure;
use cli_support::output;
use common::metadata::tier::LossCause;
use common::words::{clock, flag, number, quoted, rfc3339};
use kagami_report::status::backup::ADMIN_FILE;
use serde_json::{Value, json};

use crate::points::failures::unread;
use crate::points::history::Point;
use crate::points::judge::Incident;
use crate::points::reading::Judged;
use crate::restore::bucket::Bucket;
use cli_support::store_name::KeyFile;

/// The text shows so many incidents, and the JSON has all.
pub const SHOWN_INCIDENTS: usize = 20;
/// With it, the name of a restored topic stays within Kafka's limit.
const LONGEST_STEM: usize = 240;

#[derive(Args)]
pub struct Place {
    /// The backup: s3://BUCKET/PREFIX, a directory, or a broker's properties file. Of several, later ones win.
    #[arg(value_name = "STORE", required = true)]
    pub store: Vec<PathBuf>,
    /// If several clusters have written to the bucket: the owner whose points count.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub owner: Option<String>,
    #[command(flatten)]
    pub _key_file: KeyFile,
}

/// Always with its date, because the points span days.
pub fn time(unix_ms: i64) -> String {
    clock(unix_ms, 0)
}

impl Incident {
    /// Such as "orders was deleted before 2027-01-09 09:00:00 UTC".
    pub fn sentence(&self) -> String {
        let what = match self.cause {
            LossCause::RemovedEarly => "was wiped by a changed config or by DeleteRecords",
            LossCause::KeysDeleted => "was wiped by tombstones",
            LossCause::Deleted if self.is_name_used => "was deleted and created again",
            LossCause::Deleted => "was deleted",
            LossCause::Truncated => "was wiped by a truncation of Kafka's log",
            LossCause::SetAside => "was copied anew",
        };
        let when = self.seen_ms.map(|seen_ms| format!(" before {}", time(seen_ms))).unwrap_or_default();
        format!("{} {what}{when}", self.topic)
    }

    /// The flags of `kagami restore` that bring its records back. A restore needs a name that Kafka does not have.
    pub fn restore_flags(&self) -> String {
        let new_name = flag("--as", &format!("{:.LONGEST_STEM$}-restored", self.topic));
        let renaming = if self.is_name_used { format!(" {new_name}") } else { String::new() };
        format!("--point {} {}{renaming}", self.point, flag("--topic", &self.topic))
    }
}

impl Place {
    pub async fn open(&self, throttle: Option<u64>) -> Result<(Bucket, Judged), Failure> {
        let bucket = Bucket::open_named(&self.store, "the store", throttle)?;
        let store = bucket.objects.store();
        let newest = Box::pin(find(store, self.owner.as_deref(), None)).await.map_err(unread)?;
        let judged = Box::pin(Judged::read(store, newest, None, bucket.window_ms)).await?;
        Ok((bucket, judged))
    }

    /// For another verb of `kagami backup`.
    pub fn arguments(&self) -> String {
        let stores = self.store.iter().map(|store| quoted(&store.to_string_lossy()));
        Vec::from_iter(
            stores.chain(KeyFile::flag()).chain(self.owner.iter().map(|owner| flag("--owner", owner))),
        )
        .join(" ")
    }

    /// The id of a point also chooses its owner.
    pub fn restore(&self, flags: &str) -> String {
        let stores = self.store.iter().map(|store| flag("--from", &store.to_string_lossy()));
        let stores = Vec::from_iter(stores.chain(KeyFile::flag()));
        format!("kagami restore {} --to {ADMIN_FILE} {flags}", stores.join(" "))
    }

    /// Only for a compacted topic that was wiped. The first point that shows all of the wipe ends the window.
    pub fn revert(&self, incident: &Incident) -> Option<String> {
        let is_wipe = matches!(incident.cause, LossCause::KeysDeleted | LossCause::RemovedEarly);
        let seen_ms = incident.seen_ms.filter(|_| is_wipe && incident.is_compacted)?;
        let until = incident.seen_in.map_or_else(|| rfc3339(seen_ms), |point| point.to_string());
        let flags =
            format!("{} --since {} --until {until}", flag("--topic", &incident.topic), incident.point);
        Some(self.restore(&flags).replacen("restore", "revert", 1))
    }

    pub fn accept<'a>(&self, topics: impl IntoIterator<Item = &'a str>) -> String {
        let topics = BTreeSet::from_iter(topics).into_iter().take(SHOWN_INCIDENTS);
        let topics = String::from_iter(topics.map(|topic| format!(" {}", flag("--topic", topic))));
        format!("kagami backup accept {}{topics}", self.arguments())
    }

    pub fn print_incidents(&self, incidents: &[&Incident]) {
        for incident in incidents.iter().take(SHOWN_INCIDENTS) {
            println!("\n{}. To restore it as of {}, run:", incident.sentence(), time(incident.point_ms));
            println!("  {}", output::next(self.restore(&incident.restore_flags())));
            if let Some(revert) = self.revert(incident) {
                println!(
                    "To put the keys back into the topic itself, narrow this window to the time of the accident, and run:\n  {}",
                    output::next(revert)
                );
            }
        }
        if incidents.len() > SHOWN_INCIDENTS {
            println!("\n-o json lists {} more.", number(incidents.len() - SHOWN_INCIDENTS));
        }
    }

    pub fn incident_value(&self, incident: &Incident) -> Value {
        let kind = match incident.cause {
            LossCause::RemovedEarly | LossCause::KeysDeleted | LossCause::Truncated => "wiped",
            LossCause::Deleted if incident.is_name_used => "recreated",
            LossCause::Deleted => "deleted",
            LossCause::SetAside => "set_aside",
        };
        json!({
            "topic": incident.topic,
            "kind": kind,
            "seen": incident.seen_ms.map(rfc3339),
            "point": incident.point,
            "held": incident.is_held,
            "accepted": incident.is_accepted,
            "restore": self.restore(&incident.restore_flags()),
            "revert": self.revert(incident),
        })
    }
}

/// About so many points are spread over the table. Each costs a read of its metadata.
const SPREAD_ROWS: usize = 10;
const NEWEST_ROWS: usize = 3;

/// The places in `points` that get a row.
pub fn shown_places(points: &[Point], chosen: usize, incidents: &[Incident]) -> BTreeSet<usize> {
    let (all, before_incidents) = (points.len(), BTreeSet::from_iter(incidents.iter().map(|it| it.point)));
    let mut shown = BTreeSet::from_iter((0..all).step_by(all.div_ceil(SPREAD_ROWS).max(1)));
    shown.extend((0..all.min(NEWEST_ROWS)).chain([chosen, all.saturating_sub(1)]));
    shown.extend(points.iter().position(Point::is_complete));
    shown.extend((0..all).filter(|at| before_incidents.contains(&points[*at].id)).take(SPREAD_ROWS));
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::points::history::tests::history;

    #[test]
    fn of_hundreds_of_points_a_few_are_shown_and_the_one_before_a_deletion_is_among_them() {
        let history = history(&[vec![None; 333], vec![Some(false); 531]].concat());
        let shown = shown_places(&history.points, 500, &history.incidents());
        assert!(shown.len() <= 15 && [0, 333, 500, 863].iter().all(|at| shown.contains(at)), "{shown:?}");
    }
}
