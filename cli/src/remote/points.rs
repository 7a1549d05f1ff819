//! `kagami remote points`: lists the restore points, and shows which one to take after records were deleted. The advice
//! comes last, where it stays on the screen below hundreds of points.

use clap::Args;
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use cli_support::target::ServerTarget;
use common::ids::OwnerId;
use common::restore::points_value;
use common::words::{count, duration_ms, flag, number};
use protocol::restore::{
    DescribeRestorePointsRequest, DescribeRestorePointsResponse, DescribedMoment, DescribedPoint,
    TopicInPoint,
};

use super::{partitions, restore_command, silent, time, timeout_ms};

/// A row shows the offsets of each partition only for so many.
const PARTITIONS_IN_A_ROW: usize = 4;
/// The id and the time come first in a row, and differ for each point.
const OWN_CELLS: usize = 2;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami remote points --cluster berlin --topic orders",
    "kagami remote points --cluster berlin -o json",
))]
#[cfg_attr(feature = "embedded", command(mut_arg(cli_support::store_name::KeyFile::ID, |key| key.requires("config"))))]
pub struct Arguments {
    #[command(flatten)]
    target: ServerTarget,
    /// Show the offsets of this topic in each point.
    #[arg(long)]
    topic: Option<String>,
    /// Read this store, and ask no cluster: an s3:// or az:// URL, a directory, or a broker's file. May be repeated.
    #[cfg(feature = "embedded")]
    #[arg(long, value_name = "STORE", conflicts_with_all = ["cluster", "bootstrap_server", "command_config"])]
    config: Vec<std::path::PathBuf>,
    #[cfg(feature = "embedded")]
    #[command(flatten)]
    _key_file: cli_support::store_name::KeyFile,
}

pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let topic = arguments.topic.as_deref();
    #[cfg(feature = "embedded")]
    if !arguments.config.is_empty() {
        let reading = Box::pin(super::bucket::describe(&arguments.config, topic));
        let told = tokio::time::timeout(arguments.target.common.timeout(), reading).await;
        return show(&told.map_err(|_| Failure::timed_out("the bucket is not read yet"))??, topic, None);
    }
    let mut session = arguments.target.session()?;
    let request = DescribeRestorePointsRequest {
        topic: arguments.topic.clone().map(Into::into),
        timeout_ms: timeout_ms(&session),
    };
    let told = session.call(request).await?;
    Failure::check("the restore points", told.error_code, told.error_message.as_deref())?;
    show(&told, topic, Some(&session))
}

/// Without a session, the points are those of the whole bucket.
fn show(
    told: &DescribeRestorePointsResponse,
    topic: Option<&str>,
    session: Option<&Session>,
) -> Result<(), Failure> {
    if output::is_json() {
        return output::print_json(&points_value(told));
    }
    if told.points.is_empty() {
        println!(
            "There is no restore point. A cluster writes them once a topic has remote.storage.enable=true."
        );
        return Ok(());
    }
    let mut headings = vec!["point", "time"];
    headings.extend(session.is_none().then_some("owner"));
    match topic {
        Some(_) => headings.extend(["offsets", "deleted afterwards", "partitions", "note"]),
        None => headings.extend(["saved topics", "note"]),
    }
    let rows = told.points.iter().map(|point| row(point, topic.is_some(), session.is_none()));
    let rows = folded(&Vec::from_iter(rows));
    let is_folded = rows.len() < told.points.len();
    output::print_table(&headings, rows);
    println!();
    if is_folded {
        println!("Points with equal rows can have different group offsets. To list all points, add -o json.");
    }
    if told.points.iter().any(|point| point.moment.as_ref().is_some_and(|moment| moment.late > 0)) {
        println!(
            "A late partition does not end at the time of its point. To see how far it is complete, add -o json."
        );
    }
    match (topic, session) {
        (Some(topic), _) => advise(told, topic, session),
        (None, Some(session)) => show_adoptions(told, session),
        (None, None) => {}
    }
    for owner in told.owners.iter().filter(|_| session.is_none()) {
        println!("Owner {} belongs to cluster {}.", OwnerId(owner.id), owner.cluster_id.as_str());
    }
    Ok(())
}

fn row(point: &DescribedPoint, has_topic: bool, with_owner: bool) -> Vec<String> {
    let (mut cells, none) = (vec![point.id.to_string(), time(point.time_ms)], || "-".to_owned());
    cells.extend(with_owner.then(|| OwnerId(point.owner).to_string()));
    let mut notes = Vec::from_iter(point.trouble.as_deref().map(|why| format!("unreadable: {why}")));
    match &point.topic {
        Some(topic) => {
            let spans = topic.partitions.as_deref();
            cells.extend([
                number(topic.offsets),
                if topic.deleted_afterwards < 0 { none() } else { number(topic.deleted_afterwards) },
                spans.filter(|spans| spans.len() <= PARTITIONS_IN_A_ROW).map_or_else(none, partitions),
            ]);
            notes.extend(mark(topic).map(str::to_owned));
            let tombstones = topic.tombstones_afterwards;
            notes.extend((tombstones > 0).then(|| format!("{} afterwards", count(tombstones, "tombstone"))));
        }
        None if has_topic => cells.extend([none(), none(), none()]),
        None => cells.push(if point.trouble.is_some() { none() } else { number(point.tiered_topics) }),
    }
    notes.extend((point.listed == 0).then(|| format!("not listed, of owner {}", OwnerId(point.owner))));
    notes.extend((!point.silent_coordinators.is_empty()).then(|| silent(&point.silent_coordinators)));
    notes.extend(point.moment.as_deref().and_then(lacking));
    cells.push(notes.join("; "));
    cells
}

fn mark(topic: &TopicInPoint) -> Option<&'static str> {
    match topic {
        TopicInPoint { is_last_whole: true, .. } => Some("<- last whole point"),
        TopicInPoint { is_deleted_at_source: true, .. } => Some("<- deleted at the source"),
        TopicInPoint { is_suggested: true, .. } => Some("<- before the largest deletion"),
        _ => None,
    }
}

/// Why a point is worth restoring.
fn finding(name: &str, point: &DescribedPoint, topic: &TopicInPoint) -> String {
    let point = format!("point {} of {}", point.id, time(point.time_ms));
    if topic.is_last_whole {
        format!("Most records of {name} were deleted after {point}, which is the last whole point.")
    } else if topic.is_deleted_at_source {
        format!("The source has deleted {name}. The newest point with its records is {point}.")
    } else if topic.tombstones_afterwards > topic.deleted_afterwards {
        format!(
            "The largest deletion came after {point}. It wrote {}.",
            count(topic.tombstones_afterwards, "tombstone")
        )
    } else {
        let (removed, all) = (number(topic.deleted_afterwards), count(topic.offsets, "offset"));
        format!("The largest deletion came after {point}. It removed {removed} of that point's {all}.")
    }
}

/// A late partition usually lacks results too, so a row has room only for the worse of the two.
fn lacking(moment: &DescribedMoment) -> Option<String> {
    let is_late = moment.late > 0;
    let (what, all) =
        if is_late { ("late:", moment.late) } else { ("group offsets may be ahead of", moment.lack_results) };
    let named = moment.partitions.iter().filter(|it| it.is_late == is_late).take(PARTITIONS_IN_A_ROW);
    let mut names = Vec::from_iter(named.map(|it| format!("{}-{}", it.topic.as_str(), it.partition_index)));
    let more = all.saturating_sub(names.len() as i32);
    names.extend((more > 0).then(|| count(more, "other partition")));
    (all > 0).then(|| format!("{what} {}", names.join(", ")))
}

/// Keeps the first and the last of equal rows.
fn folded(rows: &[Vec<String>]) -> Vec<Vec<String>> {
    let mut kept = Vec::new();
    for equal in rows.chunk_by(|a, b| a[OWN_CELLS..] == b[OWN_CELLS..]) {
        match equal {
            [first, between @ .., last] if between.len() > 1 => {
                let mut gap = vec!["...".to_owned(), count(between.len(), "equal row")];
                gap.resize(first.len(), String::new());
                kept.extend([first.clone(), gap, last.clone()]);
            }
            _ => kept.extend_from_slice(equal),
        }
    }
    kept
}

fn advise(told: &DescribeRestorePointsResponse, name: &str, session: Option<&Session>) {
    let with_topic =
        Vec::from_iter(told.points.iter().filter_map(|point| Some((point, point.topic.as_ref()?))));
    if with_topic.is_empty() {
        println!(
            "No point has the topic {name}. Only a topic with remote.storage.enable=true is in the points."
        );
    } else if !with_topic.iter().any(|(_, topic)| topic.is_suggested) {
        println!("The points show no deletion in {name}.");
    }
    if with_topic.iter().any(|(_, topic)| topic.deleted_afterwards >= 0 && topic.tombstones_afterwards < 0) {
        println!("Some points do not count tombstones. If {name} is compacted, choose a point by its time.");
    }
    for (point, topic) in with_topic.iter().filter(|(_, topic)| !topic.is_suggested && mark(topic).is_some())
    {
        println!("{}", finding(name, point, topic));
    }
    for (point, topic) in with_topic.into_iter().filter(|(_, topic)| topic.is_suggested) {
        println!("{}", finding(name, point, topic));
        println!(
            "The point has these offsets, by partition: {}.",
            partitions(topic.partitions.as_deref().unwrap_or_default())
        );
        if let Some(session) = session {
            let until = time(point.time_ms.saturating_add(told.window_ms));
            println!("If the topic itself was deleted, --as may be its old name.");
            let stays = match point.listed {
                0 => "The metadata does not list this point, but the bucket has it".to_owned(),
                _ => format!("The point stays until about {until}"),
            };
            println!("{stays}. To bring its records back as a new topic, run:");
            println!("  {}", restore_command(session, name, point.id));
        }
    }
}

fn show_adoptions(told: &DescribeRestorePointsResponse, session: &Session) {
    println!(
        "A point stays for {}. To find the point before a deletion, add --topic.",
        duration_ms(told.window_ms)
    );
    let Some(present) = told.owners.iter().find(|owner| owner.is_present) else { return };
    let earlier =
        told.owners.iter().filter(|owner| !owner.is_present && owner.cluster_id == present.cluster_id);
    for owner in earlier.filter(|owner| owner.adopted_ms < 0) {
        let id = OwnerId(owner.id).to_string();
        println!(
            "The sweep does not cover the objects of the earlier owner {id}. To see what it would delete, run:"
        );
        println!("  kagami remote adopt {} {} --dry-run", session.site().flags(), flag("--owner", &id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_rows_are_folded_between_their_first_and_their_last() {
        let row = |(id, offsets): (usize, char)| vec![id.to_string(), format!("t{id}"), offsets.to_string()];
        let rows = Vec::from_iter("aaaaabaaa".chars().enumerate().map(row));
        let shown = Vec::from_iter(folded(&rows).iter().map(|cells| cells.join(" ")));
        assert_eq!(shown, ["0 t0 a", "... 3 equal rows ", "4 t4 a", "5 t5 b", "6 t6 a", "7 t7 a", "8 t8 a"]);
    }
}
