//! `kagami mirror list` and `describe`: the mirrors, and the state, offsets and lag of their partitions.

use std::time::Duration;

use cli_support::admin::gather::{Reports, describe_with_reports};
use cli_support::failure::Failure;
use cli_support::mirror::choice::list_mirrors;
use cli_support::mirror::selection::Selection;
use cli_support::output;
use cli_support::target::AnyTarget;
use common::process::clock::utc;
use kagami_mirror::topics::partitions::DescribedPartition;
use kagami_report::json::{AclSync, OffsetSync, PartitionRow, Push, Synchronous};
use kagami_report::status::synchronous;
use protocol::StrBytes;
use serde_json::{Value, json};

use super::{acls, group_offsets};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

pub async fn describe(
    target: AnyTarget,
    mirror: Option<String>,
    topic: Option<String>,
    watch: bool,
) -> Result<(), Failure> {
    let selection = match &topic {
        Some(pattern) => Selection::new(std::slice::from_ref(pattern))?,
        None => Selection::all(),
    };
    loop {
        let mut session = target.session()?;
        let (mut partitions, reports) = describe_with_reports(&mut session, mirror.as_deref()).await?;
        // A person who watches may be waiting for the topic.
        if !watch {
            let place = mirror.as_ref().map_or("of a mirror".to_owned(), |name| format!("of mirror {name}"));
            selection.require_matches(partitions.iter().map(|partition| &*partition.topic), &place)?;
        }
        let topics = selection.choose(partitions.iter().map(|partition| &*partition.topic));
        partitions.retain(|partition| topics.contains(&partition.topic));
        if output::is_json() {
            output::print_json(&as_value(&partitions, &reports))?;
        } else {
            print_partitions(&partitions);
            print_reports(&partitions, &reports);
        }
        if !watch {
            return Ok(());
        }
        println!();
        if output::has_ended() {
            return Ok(());
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

fn by_mirror(partitions: &[DescribedPartition]) -> impl Iterator<Item = &[DescribedPartition]> {
    partitions.chunk_by(|one, next| one.mirror == next.mirror)
}

/// One object for each partition. The first object of each mirror also tells of the mirror's sync jobs.
fn as_value(partitions: &[DescribedPartition], reports: &Reports) -> Value {
    let rows = by_mirror(partitions).flat_map(|rows| rows.iter().enumerate()).map(|(index, row)| {
        let mut value = PartitionRow::of(row);
        if index == 0 {
            value.warning = Some(row.warning.clone());
            value.group_offsets = Some(reports.group_offsets.get(&row.mirror).map(OffsetSync::of));
            value.sync = Some(reports.sync.get(&row.mirror).map(Synchronous::of));
            value.acls = Some(reports.acls.get(&row.mirror).map(AclSync::of));
        }
        value
    });
    rows.collect()
}

/// After a failover of all its topics a mirror copies no offsets, so there is nothing to tell.
fn print_reports(partitions: &[DescribedPartition], reports: &Reports) {
    for copied in by_mirror(partitions).filter_map(|rows| rows.iter().find(|row| !row.writable)) {
        println!();
        if let Some(warning) = &copied.warning {
            println!("Warning for mirror {}: {warning}.", copied.mirror);
        }
        let sync = reports.sync.get(&copied.mirror).map(|sync| synchronous::sentences(sync, "the source"));
        if let Some(sentences) = sync.filter(|sentences| !sentences.is_empty()) {
            println!("Mirror {}: {}", copied.mirror, sentences.join(" "));
        }
        group_offsets::lines(&copied.mirror, reports.group_offsets.get(&copied.mirror))
            .iter()
            .chain(&acls::lines(&copied.mirror, reports.acls.get(&copied.mirror)))
            .for_each(|line| println!("{line}"));
    }
}

fn print_partitions(partitions: &[DescribedPartition]) {
    let with_reasons = partitions.iter().any(|row| row.reason.is_some());
    let mut headings =
        vec!["mirror", "topic", "partition", "source-offset", "destination-offset", "lag", "state"];
    // Scripts count the columns of a healthy mirror, so the further columns come only with a push or a reason.
    let with_pushes = partitions.iter().any(|row| row.push.is_some());
    if with_pushes {
        headings.extend(["pushed-offset", "to-push", "shift"]);
    }
    if with_reasons {
        headings.extend(["since", "attempt", "next-retry", "reason"]);
    }
    let rows = partitions.iter().map(|row| {
        let mut cells = vec![
            row.mirror.clone(),
            row.topic.clone(),
            if row.partition < 0 { "-".to_owned() } else { row.partition.to_string() },
            output::known(row.source_offset),
            output::known(row.destination_offset),
            output::known(row.lag),
            row.state.clone(),
        ];
        if with_pushes {
            let push = row.push.clone().unwrap_or_default();
            let shift = Push::of(&push).shift.map_or("-".to_owned(), |shift| shift.to_string());
            cells.extend([output::known(push.pushed_offset), output::known(push.lag), shift]);
        }
        if with_reasons {
            let further = [
                row.since_ms.map(utc),
                (row.attempt > 0).then(|| row.attempt.to_string()),
                row.next_retry_ms.map(utc),
                row.reason.clone(),
            ];
            cells.extend(further.map(|cell| cell.unwrap_or_else(|| "-".to_owned())));
        }
        cells
    });
    output::print_table(&headings, rows.collect());
}

pub async fn list(target: AnyTarget) -> Result<(), Failure> {
    let mirrors = list_mirrors(&mut target.session()?).await?;
    let source_id = |id: &Option<StrBytes>| id.as_ref().map(|id| id.to_string());
    if output::is_json() {
        let rows = mirrors.iter().map(|mirror| {
            json!({
                "mirror": mirror.mirror_name.to_string(), "topics": mirror.topic_count,
                "source_bootstrap": mirror.source_bootstrap.to_string(),
                "source_cluster_id": source_id(&mirror.source_cluster_id),
            })
        });
        return output::print_json(&rows.collect());
    }
    let rows = mirrors.iter().map(|mirror| {
        vec![
            mirror.mirror_name.to_string(),
            mirror.topic_count.to_string(),
            mirror.source_bootstrap.to_string(),
            source_id(&mirror.source_cluster_id).unwrap_or_else(|| "-".to_owned()),
        ]
    });
    output::print_table(&["mirror", "topics", "source-bootstrap", "source-cluster-id"], rows.collect());
    Ok(())
}
