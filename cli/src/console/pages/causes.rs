//! PURE: numbers the problems that several partitions share, so that the table of partitions explains each only once.

use std::collections::BTreeMap;

use common::words::count;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::topics::partitions::DescribedPartition;
use maud::{Html, html};

use super::{Tone, marked};

/// A partition with the name of its cluster.
pub type Row<'a> = (&'a str, &'a DescribedPartition);

/// Cluster, mirror, codes and text.
type Key<'a> = (&'a str, &'a str, Vec<&'static str>, Option<&'a str>);

/// Each partition dates the silence of its source by its own last answer. That does not make it another cause.
fn key((cluster, row): Row<'_>) -> Option<Key<'_>> {
    let reason = row.reason.as_deref()?;
    let codes = row.reason_codes.iter().copied().map(ReasonCode::name).collect();
    let is_only_silent = row.source_silent && row.state == "MIRRORING";
    Some((cluster, row.mirror.as_str(), codes, (!is_only_silent).then_some(reason)))
}

struct Cause<'a> {
    key: Key<'a>,
    first: Row<'a>,
    partitions: usize,
}

pub struct Causes<'a>(Vec<Cause<'a>>);

impl<'a> Causes<'a> {
    /// The causes of the `shown` rows, counted over `all` rows.
    pub fn of(all: &[Row<'a>], shown: &[Row<'a>]) -> Causes<'a> {
        let mut counts: BTreeMap<Key<'a>, usize> = BTreeMap::new();
        for key in all.iter().copied().filter_map(key) {
            *counts.entry(key).or_default() += 1;
        }
        let causes = shown.iter().filter_map(|row| {
            let (key, partitions) = counts.remove_entry(&key(*row)?)?;
            (partitions > 1).then_some(Cause { key, first: *row, partitions })
        });
        Causes(causes.collect())
    }

    pub fn list(&self) -> Html {
        html! {
            @for (index, cause) in self.0.iter().enumerate() {
                @let (cluster, row) = cause.first;
                @let tone = if row.state == "FAILED" { Tone::Bad } else { Tone::Warning };
                @let whose = format!("{} of {} at {cluster}", count(cause.partitions, "partition"), row.mirror);
                @let text = format!("Cause {} · {whose}: {}", index + 1, row.reason.as_deref().unwrap_or_default());
                p.notice { (marked(tone, &text)) }
            }
        }
    }

    /// What stands in the row: the number of a shared cause, or else the row's own reason.
    pub fn cell(&self, row: Row<'a>) -> String {
        let own = key(row);
        match self.0.iter().position(|cause| Some(&cause.key) == own.as_ref()) {
            Some(index) => format!("cause {}", index + 1),
            None => row.1.reason.clone().unwrap_or_default(),
        }
    }
}
