//! PURE: stores the reports of the newest 100 failovers, so that an operator can read later how far records, offsets
//! and ACLs had been copied, and what was truncated (ADR 88).

use std::sync::Arc;

use protocol::mirror::failover_report::{
    AffectedPartition, CopiedMetadata, CopiedRecords, Doubt, FailoverReport, Names, SalvageDirectory,
    TornPartition, Truncation, Unfinished,
};
use protocol::mirror::transactions::{AwaitedTransaction, CopiedCommit};

use super::fields::{codes, fields};
use super::record::MetadataRecord;

const KEPT_REPORTS: usize = 100;
/// The names, partitions and commits that the reports list together. The newest report always stays.
const KEPT_ITEMS: usize = 50_000;

fields!(FailoverReport {
    entries,
    mirror_name,
    source_bootstrap,
    accepted_ms,
    topics,
    partitions,
    absent_topics,
    claim,
    doubt,
    records,
    metadata,
    truncation,
    affected,
    more_affected,
    torn,
    more_torn,
    made_drill_final,
    fewer_replicas,
    @5 is_automatic
});
fields!(Names { named, more });
fields!(CopiedRecords { topics, partitions, complete_ms, undated_partitions, missing, uncounted_partitions });
fields!(CopiedMetadata {
    offsets_ms,
    groups_copied,
    offsets_may_be_ahead,
    own_offsets,
    awaited,
    copies_no_acls,
    acls_ms,
    acls_left
});
fields!(AwaitedTransaction { topic, partition_index, first_offset, producer_id, transactional_id });
fields!(Truncation {
    unknown_partitions,
    records,
    offsets,
    bytes,
    truncated,
    aborted,
    unsaved_partitions,
    directories
});
fields!(Unfinished { transactions, records });
fields!(SalvageDirectory { broker_id, path });
fields!(AffectedPartition {
    topic,
    partition_index,
    broker_id,
    end_offset,
    complete_ms,
    missing,
    truncated,
    file,
    not_saved
});
fields!(TornPartition { topic, partition_index, commits });
fields!(CopiedCommit { producer_id, producer_epoch, first_offset, last_offset });
codes!(Doubt { 0 NotWaitedFor, 1 Fallback, 2 NotSettled, 3 SettlingUnknown, 4 GroupInUse });

fn items(report: &FailoverReport) -> usize {
    let lists = [
        &report.topics,
        &report.absent_topics,
        &report.records.topics,
        &report.metadata.own_offsets,
        &report.fewer_replicas,
    ];
    let commits = report.torn.iter().flatten().map(|torn| torn.commits.len());
    let claimed = report.claim.iter().map(|claim| claim.sync_topics.len());
    lists.iter().map(|names| names.named.len()).chain(commits).chain(claimed).sum::<usize>()
        + report.affected.len()
}

/// Oldest first. A report outlives its mirror, as the history does.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FailoverReports(Arc<Vec<Arc<FailoverReport>>>);

impl FailoverReports {
    pub fn of_entry(&self, number: i64) -> Option<&FailoverReport> {
        self.0.iter().map(|report| &**report).find(|report| report.entries.contains(&number))
    }

    pub(super) fn add(&mut self, report: &Arc<FailoverReport>) {
        let all = Arc::make_mut(&mut self.0);
        all.push(report.clone());
        let mut listed: usize = all.iter().map(|kept| items(kept)).sum();
        while all.len() > KEPT_REPORTS || (listed > KEPT_ITEMS && all.len() > 1) {
            listed -= items(&all.remove(0));
        }
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        out.extend(self.0.iter().map(|report| MetadataRecord::FailoverReport { report: report.clone() }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_reports_go_when_there_are_too_many_or_they_list_too_much() {
        let mut reports = FailoverReports::default();
        let mut add = |number, listed| {
            let affected = vec![AffectedPartition::default(); listed];
            reports.add(&Arc::new(FailoverReport { entries: vec![number], affected, ..Default::default() }));
            (reports.0[0].entries[0], reports.0.len())
        };
        assert_eq!((1..=150).map(|number| add(number, 1)).max(), Some((51, 100)));
        assert_eq!(add(151, KEPT_ITEMS - 2), (149, 3));
        assert_eq!(add(152, KEPT_ITEMS + 1), (152, 1));
    }
}
