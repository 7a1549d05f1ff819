//! PURE: sums up what a failover or a failback truncates in many partitions, and where it is saved, as text and JSON.

use std::collections::BTreeSet;

use common::words::{self, count};
use kagami_mirror::topics::partitions::{DescribedPartition, not_negative};
use protocol::mirror::cut_detail::{CutDetail, OpenTransaction};
use serde_json::{Value, json};

use super::older::OlderFiles;

#[derive(Clone, Debug)]
pub struct Cut {
    pub topic: String,
    pub partition: i32,
    /// The leader, which has the file.
    pub broker: Option<i32>,
    pub detail: CutDetail,
}

impl Cut {
    pub fn on_broker(&self) -> String {
        self.broker.map(|broker| format!(" on broker {broker}")).unwrap_or_default()
    }
}

#[derive(Clone, Debug, Default)]
pub struct Cuts {
    /// Without the partitions that lose nothing.
    cuts: Vec<Cut>,
    /// The number of partitions whose leaders have not told their cuts.
    unknown: usize,
    pub older: OlderFiles,
    /// The failover may commit the transactions that are open in these topics.
    pub may_commit_in: BTreeSet<String>,
}

impl FromIterator<Option<Cut>> for Cuts {
    fn from_iter<I: IntoIterator<Item = Option<Cut>>>(told: I) -> Cuts {
        let mut all = Cuts::default();
        for cut in told {
            all.unknown += usize::from(cut.is_none());
            if let Some(cut) = &cut {
                all.older.note(cut);
            }
            all.cuts.extend(cut.filter(|cut| cut.detail.offsets > 0));
        }
        all
    }
}

impl Cuts {
    pub fn of(partitions: &[DescribedPartition]) -> Cuts {
        let cut = |one: &DescribedPartition| {
            let detail = one.cut.clone()?;
            Some(Cut { topic: one.topic.clone(), partition: one.partition, broker: one.leader, detail })
        };
        partitions.iter().filter(|one| one.partition >= 0).map(cut).collect()
    }

    fn only(&self, is_wanted: impl Fn(&CutDetail) -> bool) -> Cuts {
        self.cuts.iter().filter(|cut| is_wanted(&cut.detail)).cloned().map(Some).collect()
    }

    fn details(&self) -> impl Iterator<Item = &CutDetail> {
        self.cuts.iter().map(|cut| &cut.detail)
    }

    fn sum_of_removed(&self, field: fn(&CutDetail) -> i64) -> Option<i64> {
        let removed = self.details().filter(|detail| !detail.stays);
        words::total_if_known(removed.map(|detail| not_negative(field(detail)))).filter(|_| self.unknown == 0)
    }

    /// The records that leave the logs. `None`: not known for some partition.
    pub fn records(&self) -> Option<i64> {
        self.sum_of_removed(|detail| detail.records)
    }

    /// Committed records that stay in the logs, but lose their commit marker. `None`: not known for some partition.
    fn reopened_records(&self) -> Option<i64> {
        self.sum_of_removed(|detail| detail.reopened_records)
    }

    /// Records and markers of transactions, as far as the leaders have told them.
    pub fn offsets(&self) -> i64 {
        words::total(self.details().map(|detail| detail.offsets))
    }

    /// For the history. Empty if nothing was cut.
    pub fn remark(&self) -> String {
        let reopened = self.reopened_records().filter(|records| *records > 0);
        let reopened =
            reopened.map(|records| format!("; reopened: {}", count(records, "record"))).unwrap_or_default();
        if self.offsets() > 0 { format!("cut: {}{reopened}", self.amount()) } else { String::new() }
    }

    pub fn files(&self) -> Vec<String> {
        self.details().filter_map(|detail| detail.file.as_deref().map(str::to_owned)).collect()
    }

    fn transactions(&self) -> impl Iterator<Item = &OpenTransaction> {
        self.details().flat_map(|detail| &detail.open_transactions)
    }

    /// A transaction that spans several partitions counts once.
    pub fn open_transactions(&self) -> Option<usize> {
        let is_known = self.unknown == 0 && self.details().all(|detail| detail.records >= 0);
        is_known.then(|| self.transactions().map(|open| open.producer_id).collect::<BTreeSet<_>>().len())
    }

    fn may_commit(&self, cut: &Cut) -> bool {
        !cut.detail.open_transactions.is_empty() && self.may_commit_in.contains(&cut.topic)
    }

    fn aborted_records(&self) -> Option<i64> {
        self.open_transactions()?;
        if self.cuts.iter().any(|cut| self.may_commit(cut)) {
            return None;
        }
        Some(self.only(|detail| detail.stays).transactions().map(|open| open.records).sum())
    }

    fn times(&self) -> Option<(i64, i64)> {
        let oldest = self.details().filter_map(|detail| not_negative(detail.oldest_ms)).min()?;
        Some((oldest, self.details().map(|detail| detail.newest_ms).max()?))
    }

    /// `03:01:46 UTC to 03:02:31 UTC`.
    pub fn written(&self, now_ms: i64) -> Option<String> {
        self.times()
            .map(|(from, to)| format!("{} to {}", words::clock(from, now_ms), words::clock(to, now_ms)))
    }

    /// `1,932 records (2.1 MB)`.
    pub fn amount(&self) -> String {
        let sum = |field: fn(&CutDetail) -> i64| {
            words::total_if_known(self.details().map(|one| not_negative(field(one))))
        };
        let records = match sum(|detail| detail.records) {
            Some(0) => "only markers of transactions".to_owned(),
            Some(records) => count(records, "record"),
            None => format!("at most {}", count(self.offsets(), "record")),
        };
        let bytes =
            sum(|detail| detail.bytes).map(|bytes| format!(" ({})", words::bytes(bytes.unsigned_abs())));
        records + &bytes.unwrap_or_default()
    }

    /// `31 records of 2 transactions without an end (oldest 4 s)`.
    fn unfinished(&self, now_ms: i64) -> Option<String> {
        let transactions = count(self.open_transactions().filter(|open| *open > 0)?, "transaction");
        let records = count(self.transactions().map(|open| open.records).sum::<i64>(), "record");
        let began = self.transactions().filter_map(|open| not_negative(open.began_ms)).min();
        let age = began
            .map(|began| format!(" (oldest {})", words::duration_ms(now_ms - began)))
            .unwrap_or_default();
        Some(format!("{records} of {transactions} without an end{age}"))
    }

    /// Where the files are, or will be.
    fn places(&self) -> String {
        let place = |cut: &Cut| Some(format!("{}{}", cut.detail.directory.as_deref()?, cut.on_broker()));
        words::some_of(self.cuts.iter().filter_map(place).collect::<BTreeSet<_>>())
    }

    /// Rows of a page: a label and its text.
    pub fn rows(&self, now_ms: i64) -> Vec<(&'static str, String)> {
        let mut rows = Vec::new();
        let removed = self.only(|detail| !detail.stays);
        if !removed.cuts.is_empty() {
            let among =
                removed.unfinished(now_ms).map(|open| format!(", among them {open}")).unwrap_or_default();
            rows.push(("truncated", format!("{}{among}", removed.amount())));
        } else if self.unknown == 0 {
            rows.push(("truncated", "nothing".to_owned()));
        }
        if self.unknown > 0 {
            let partitions = count(self.unknown, "partition");
            rows.push((
                "truncated",
                format!("not known for {partitions}; look into mirror.salvage.dir afterwards"),
            ));
        }
        rows.extend(reopened_row(removed.reopened_records()));
        let saved = removed.only(is_saved);
        if !saved.cuts.is_empty() {
            let label = if saved.files().is_empty() { "to be saved" } else { "saved" };
            let directories = BTreeSet::from_iter(saved.details().filter_map(|one| one.directory.as_deref()));
            let only = directories.first().filter(|_| directories.len() == 1);
            let directory = only.map_or_else(|| "DIRECTORY".to_owned(), |path| words::quoted(path));
            rows.push((
                label,
                format!("in {}. Read them there: kagami topic dump {directory}", saved.places()),
            ));
        }
        let failed = self.only(|detail| detail.not_saved.is_some());
        if let Some(first) = failed.details().next() {
            let names =
                words::some_of(failed.cuts.iter().map(|cut| format!("{}-{}", cut.topic, cut.partition)));
            let fate =
                if first.stays { "They were not truncated, and stay in the log" } else { "They are lost" };
            let why = first.not_saved.as_deref().unwrap_or_default();
            rows.push(("not saved", format!("{} of {names}: {why}. {fate}", failed.amount())));
        }
        let mut kept = self.only(|detail| detail.stays);
        kept.cuts.retain(|cut| !self.may_commit(cut));
        // The log that stays also holds ordinary records, so only the records of transactions count.
        if kept.open_transactions() != Some(0) {
            let open = kept.unfinished(now_ms).unwrap_or_else(|| "an unknown number of records".to_owned());
            rows.push((
                "aborted here",
                format!("{open}; they stay in the log, and read_committed skips them"),
            ));
        }
        rows.extend(self.older.rows());
        rows
    }

    /// For cuts that an earlier command has caused. That command may have died before it could name the files.
    pub fn rows_as_earlier(&self) -> Vec<(&'static str, String)> {
        let removed = self.only(|detail| !detail.stays);
        let saved = removed.only(is_saved);
        let fate = match (saved.cuts.len(), removed.cuts.len()) {
            (_, 0) => return self.older.rows(),
            (0, _) => "Not saved".to_owned(),
            (saved_cuts, all) if saved_cuts < all => format!("Saved only in part, in {}", saved.places()),
            _ => format!("Saved in {}", saved.places()),
        };
        let row = ("earlier", format!("{}, truncated by an earlier command. {fate}", removed.amount()));
        [vec![row], Vec::from_iter(reopened_row(removed.reopened_records())), self.older.rows()].concat()
    }

    /// After a switchover to Kafka, which saves only the records that Kafka lacks.
    pub fn rows_of_lacking(&self, kafka: &str) -> Vec<(&'static str, String)> {
        let (saved, mut rows) = (self.only(is_saved), Vec::new());
        if !saved.cuts.is_empty() {
            rows.push((
                "saved",
                format!("records that {kafka} lacks, such as aborted ones, in {}", saved.places()),
            ));
        }
        let failed = self.only(|detail| detail.not_saved.is_some());
        if let Some(why) = failed.details().find_map(|detail| detail.not_saved.as_deref()) {
            let names =
                words::some_of(failed.cuts.iter().map(|cut| format!("{}-{}", cut.topic, cut.partition)));
            rows.push(("not saved", format!("{names}: {why}. Any records that {kafka} lacks are lost")));
        }
        [rows, self.older.rows()].concat()
    }

    pub fn as_value(&self) -> Value {
        let row = |Cut { topic, partition, broker, detail }: &Cut| {
            json!({
                "topic": topic, "partition": partition, "broker": broker, "first_offset": detail.first_offset,
                "records": not_negative(detail.records), "size_bytes": not_negative(detail.bytes),
                "stays_in_log": detail.stays, "file": detail.file.as_deref(), "not_saved": detail.not_saved.as_deref(),
            })
        };
        let times = self.only(|detail| !detail.stays).times();
        json!({
            "records": self.records(), "size_bytes": self.sum_of_removed(|detail| detail.bytes),
            "oldest": times.map(|times| words::rfc3339(times.0)), "newest": times.map(|times| words::rfc3339(times.1)),
            "open_transactions": self.open_transactions(), "aborted_records": self.aborted_records(),
            "unknown_partitions": self.unknown, "partitions": self.cuts.iter().map(row).collect::<Value>(),
            "reopened_records": self.reopened_records(), "older_files": self.older.as_value(),
        })
    }
}

/// Or will be. A leader that has needed no file names no directory.
fn is_saved(detail: &CutDetail) -> bool {
    detail.not_saved.is_none() && (detail.directory.is_some() || detail.file.is_some())
}

/// `records` is `None` if the number is not known.
pub fn reopened_row(records: Option<i64>) -> Option<(&'static str, String)> {
    let text = match records {
        Some(0) => return None,
        Some(records) => format!(
            "{} stay in the log, but lose their commit marker. If the new source has aborted their transaction, they \
             become aborted in this cluster too",
            count(records, "committed record")
        ),
        None => "not known how many committed records lose their commit marker".to_owned(),
    };
    Some(("reopened", text))
}

/// The rows as indented lines.
pub fn lines(rows: &[(&str, String)]) -> String {
    rows.iter().map(|(label, text)| format!("  {label:<15} {text}")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(records: i64, stays: bool) -> Cut {
        let open_transactions = vec![OpenTransaction { producer_id: 7, records: 2, began_ms: 1_000 }];
        let detail =
            CutDetail { records, offsets: 9, bytes: 100, stays, open_transactions, ..Default::default() };
        Cut { topic: "t".to_owned(), partition: 0, broker: Some(1), detail }
    }

    #[test]
    fn a_transaction_that_the_failover_may_commit_is_not_called_aborted() {
        let mut cuts: Cuts = [Some(cut(5, true))].into_iter().collect();
        let tells_abort = |cuts: &Cuts| cuts.rows(0).iter().any(|row| row.0 == "aborted here");
        assert_eq!((tells_abort(&cuts), cuts.aborted_records()), (true, Some(2)));
        cuts.may_commit_in.insert("t".to_owned());
        assert_eq!((tells_abort(&cuts), cuts.aborted_records()), (false, None));
    }

    #[test]
    fn a_transaction_counts_once_and_aborted_records_are_not_cut() {
        let cuts: Cuts = [cut(3, false), cut(4, false), cut(5, true)].map(Some).into_iter().collect();
        assert_eq!(
            (cuts.records(), cuts.open_transactions(), cuts.aborted_records()),
            (Some(7), Some(1), Some(2))
        );
        let told = "7 records (200 bytes), among them 4 records of 1 transaction without an end (oldest 4 s)";
        assert_eq!(cuts.rows(5_000)[0].1, told);
    }

    #[test]
    fn ordinary_records_that_stay_are_never_counted_as_aborted() {
        for (records, words) in [(1_000, None), (-1, Some("an unknown number of records"))] {
            let mut one = cut(records, true);
            one.detail.open_transactions.clear();
            let rows = [Some(one)].into_iter().collect::<Cuts>().rows(0);
            let row = rows.iter().find(|(label, _)| *label == "aborted here");
            assert_eq!(row.and_then(|(_, text)| text.split(';').next()), words);
        }
    }

    #[test]
    fn reopened_records_have_a_row_of_their_own() {
        for (reopened_records, words) in
            [(0, None), (2, Some("2 committed records")), (-1, Some("not known"))]
        {
            let mut one = cut(0, false);
            one.detail.reopened_records = reopened_records;
            let cuts: Cuts = [Some(one)].into_iter().collect();
            assert_eq!(cuts.as_value()["reopened_records"], json!(not_negative(reopened_records)));
            for rows in [cuts.rows(0), cuts.rows_as_earlier()] {
                let row = rows.iter().find(|(label, _)| *label == "reopened");
                assert_eq!(row.is_some(), words.is_some(), "{rows:?}");
                assert!(row.zip(words).is_none_or(|((_, text), words)| text.starts_with(words)), "{rows:?}");
            }
        }
    }

    #[test]
    fn what_nobody_has_counted_is_never_nothing() {
        for (told, words) in
            [(None, "not known for 1 partition"), (Some(cut(-1, false)), "at most 9 records")]
        {
            let cuts: Cuts = [told].into_iter().collect();
            assert_eq!((cuts.records(), cuts.open_transactions()), (None, None));
            assert!(cuts.rows(0)[0].1.starts_with(words), "{:?}", cuts.rows(0));
        }
    }
}
