//! Compares source and copy after a drill (a test failover and its undo), and sums the result up for its report.

use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::terminal::Progress;
use kagami_mirror::status::verification::{Comparison, Id};
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub records: i64,
    /// A record that one side lacks without a reason counts too.
    pub differing: i64,
    /// Those of the differing records that lie below the copy's log start.
    pub missing_at_start: i64,
    /// Offsets that only the source has, because the retention here is shorter. They do not count as differing.
    pub expired_here: i64,
    pub partitions_not_compared: usize,
}

/// Takes the time that the comparison needs. `waits_for_refills`: also the time that the leaders need to copy again
/// what a test has purged.
pub async fn compare(
    session: &mut Session,
    mirror: &str,
    partitions: Vec<Id>,
    waits_for_refills: bool,
) -> Result<Totals, Failure> {
    let (begin, mut progress) = (Instant::now(), Progress::begin());
    let mut comparison = Comparison::new(partitions.into_iter());
    comparison.waits_for_refills = waits_for_refills;
    while !comparison.is_done() {
        session.renew();
        super::round(session, mirror, &mut comparison, begin, None).await?;
        progress.show(&comparison.progress());
    }
    let mut totals = Totals::default();
    for compared in comparison.into_results().into_values() {
        let differing = compared.result.differing + compared.missing();
        totals.missing_at_start += compared.result.missing_at_start;
        totals.expired_here += compared.result.expired_here;
        totals.records += compared.result.equal + differing;
        totals.differing += differing;
        totals.partitions_not_compared += usize::from(compared.failure.is_some());
    }
    Ok(totals)
}
