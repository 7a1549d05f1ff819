//! Step 1 of a switchover: refuses unless the copy could take over, judged by its partitions, the copying of group
//! offsets, and the brokers' readiness check, which tells what would be missing or different afterwards.

use std::collections::BTreeSet;
use std::time::Duration;

use cli_support::admin::gather::{describe_all, describe_with_reports, settled_verdict};
use cli_support::admin::printable;
use cli_support::failure::Failure;
use cli_support::output;
use common::mirror_state::MirrorState;
use common::words;
use kagami_mirror::operation::switchover::Side;
use kagami_mirror::operation::switchover::checks::stops_switchover;
use kagami_mirror::reason::{ReasonCode, sentences};
use kagami_mirror::topics::partitions::DescribedPartition;
use kagami_report::status::verdict::{Verdict, code, sentence};
use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::describe_mirrors::GroupOffsets;
use tokio::time::Instant;

use crate::mirror::pair::left_behind::warn_of_what_stays;
use crate::mirror::pair::{Pair, copies_groups, partition_count, pause_since, topic_names};
use crate::mirror::results::tell;

/// After an election or a restart, a healthy mirror needs a moment until it shows its state.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

/// Gives the lag in records.
pub async fn copy_is_healthy(pair: &mut Pair, topics: &[TopicStanding]) -> Result<i64, Failure> {
    let (names, began) = (BTreeSet::from_iter(topic_names(topics)), Instant::now());
    let mut has_offsets = !copies_groups(&mut pair.copy, &pair.mirror).await?;
    let max_pause = pair.arguments.max_pause;
    pair.go_on_for(max_pause + pair.arguments.target.common.timeout());
    let lag = loop {
        has_offsets = has_offsets || pair.has_copied_offsets(began).await?;
        let mut partitions = describe_all(&mut pair.copy, Some(&pair.mirror)).await?;
        partitions.retain(|partition| names.contains(&partition.topic));
        // A release needs enough replicas. Without this check the writes would stop in vain.
        let led = pair.ends(Side::Copy, topics).await?.partitions.len() as i64;
        let mut patience = SETTLES_WITHIN;
        let why = match partitions.iter().find_map(trouble) {
            None if led < partition_count(topics) => {
                Some("some partitions of the copy have too few replicas in sync".to_owned())
            }
            None if has_offsets => break words::total(partitions.iter().map(|partition| partition.lag)),
            None => {
                // A round waits for open transactions, and `--max-pause` covers the longest transaction.
                patience = patience.max(max_pause);
                None
            }
            Some(why) => Some(why),
        };
        if began.elapsed() > patience || partitions.iter().any(|partition| partition.writable) {
            let why = match why {
                Some(why) => why,
                None => no_full_round(&Box::pin(report_of_offsets(pair)).await.unwrap_or_default()),
            };
            let flags = pair.copy.site().flags();
            let next = output::next(format!("kagami mirror describe {flags} --mirror {}", pair.mirror));
            return Err(Failure::refused(format!(
                "{why}. Nothing was changed. To see each partition: {next}"
            )));
        }
        pause_since(began).await;
    };
    Box::pin(super::configs::await_equal(pair, topics)).await?;
    pair.renew();
    Box::pin(super::acls::await_round(pair, topics)).await?;
    pair.renew();
    Box::pin(require_ready(pair, &names)).await?;
    warn_of_what_stays(pair, &names).await?;
    Ok(lag)
}

/// DescribeDrain hides the obstacle, because it can name a group. If the copy does not answer, the refusal still holds.
async fn report_of_offsets(pair: &mut Pair) -> Option<GroupOffsets> {
    let (_, reports) = describe_with_reports(&mut pair.copy, Some(&pair.mirror)).await.ok()?;
    reports.group_offsets.get(&pair.mirror).cloned()
}

/// A longer `--max-pause` helps only a round that waits.
fn no_full_round(offsets: &GroupOffsets) -> String {
    let obstacle = offsets.obstacle.as_deref();
    let code = sentences::obstacle_code(offsets);
    let cause = obstacle.map(|why| format!(": {}", printable(why))).unwrap_or_default();
    let advice = if obstacle.is_none() || code == Some(ReasonCode::WaitsForRecords) {
        ". If a transaction at the source is still open, give a longer --max-pause"
    } else {
        ""
    };
    format!("no complete sync of group offsets ends{cause}{advice}")
}

fn trouble(partition: &DescribedPartition) -> Option<String> {
    (partition.state != MirrorState::Mirroring.name() || partition.lag < 0).then(|| {
        let reason = partition.reason.as_deref().unwrap_or("its lag is not known");
        format!("{}-{} is {}: {reason}", partition.topic, partition.partition, partition.state)
    })
}

/// A planned change of sides goes only to a copy that the brokers call ready.
async fn require_ready(pair: &mut Pair, moved: &BTreeSet<String>) -> Result<(), Failure> {
    let (accepts_all, source_keeps_records) =
        (pair.arguments.accept_differences, pair.arguments.writers_stopped);
    let obstacles = |verdict: &Verdict| {
        verdict.clone().of_topics(|topic| moved.contains(topic)).only(|reason| match code(reason) {
            _ if accepts_all => false,
            Some(ReasonCode::StartsAboveSource) if source_keeps_records => true,
            _ => stops_switchover(reason, |_| true),
        })
    };
    let verdict =
        settled_verdict(&mut pair.copy, &pair.mirror, |verdict| !obstacles(verdict).fails()).await?;
    pair.renew();
    if verdict.with_code(ReasonCode::Detached).next().is_some() {
        return Err(Failure::refused(format!(
            "mirror {} is detached, so it cannot take over from its source. Nothing was changed",
            pair.mirror
        )));
    }
    tell!(Switchover { readiness: verdict.as_value() });
    let found = verdict.findings();
    if !found.is_empty() {
        eprintln!("{}", cli_support::findings::text(&found, &pair.copy.site().access()));
    }
    match obstacles(&verdict).reasons().first() {
        Some(first) => Err(Failure::refused(format!(
            "the copy is not ready: {}. Nothing was changed. Fix that first, or add --accept-differences to switch over \
             with that difference",
            sentence(first)
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_that_does_not_end_names_its_obstacle() {
        let waits = "newer offsets wait for the records of a-0";
        let loads = "group g: the offsets could not be stored here: COORDINATOR_LOAD_IN_PROGRESS";
        for (obstacle, code, advises) in [
            (None, None, true),
            (Some("other words"), Some("waits_for_records"), true),
            (Some(waits), None, true),
            (Some(loads), Some("not_known"), false),
        ] {
            let told = no_full_round(&GroupOffsets {
                obstacle: obstacle.map(Into::into),
                obstacle_code: code.map(Into::into),
                ..Default::default()
            });
            assert!(told.contains(obstacle.unwrap_or_default()), "{told}");
            assert_eq!(told.contains("--max-pause"), advises, "{told}");
        }
    }
}
