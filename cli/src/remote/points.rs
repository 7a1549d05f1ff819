//! `kagami remote points`. The advice comes last, where it stays on the screen below hundreds of points.

use clap::Args;
use common::ids::OwnerId;
use common::restore::points_value;
use protocol::restore::{DescribeRestorePointsRequest, DescribeRestorePointsResponse, DescribedPoint};

use super::{partitions, restore_command, silent, time, timeout_ms};
use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::target::ServerTarget;
use crate::words::{count, duration_ms, flag, number};

/// A row shows the offsets of each partition only for so many.
const PARTITIONS_IN_A_ROW: usize = 4;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami remote points --cluster berlin --topic orders",
    "kagami remote points --cluster berlin -o json",
))]
pub struct Arguments {
    #[command(flatten)]
    target: ServerTarget,
    /// Show the offsets of this topic in each point.
    #[arg(long)]
    topic: Option<String>,
    /// Read the bucket with the settings of this broker's properties file, and ask no cluster. May be repeated.
    #[cfg(feature = "embedded")]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["cluster", "bootstrap_server", "command_config"])]
    config: Vec<std::path::PathBuf>,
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
        None => headings.extend(["tiered topics", "note"]),
    }
    let rows = told.points.iter().map(|point| row(point, topic.is_some(), session.is_none()));
    output::print_table(&headings, rows.collect());
    println!();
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
            notes.extend(topic.is_suggested.then(|| "<- before the largest deletion".to_owned()));
        }
        None if has_topic => cells.extend([none(), none(), none()]),
        None => cells.push(if point.trouble.is_some() { none() } else { number(point.tiered_topics) }),
    }
    notes.extend((!point.silent_coordinators.is_empty()).then(|| silent(&point.silent_coordinators)));
    cells.push(notes.join("; "));
    cells
}

fn advise(told: &DescribeRestorePointsResponse, name: &str, session: Option<&Session>) {
    let with_topic =
        Vec::from_iter(told.points.iter().filter_map(|point| Some((point, point.topic.as_ref()?))));
    if with_topic.is_empty() {
        println!(
            "No point has the topic {name}. Only a topic with remote.storage.enable=true is in the points."
        );
    } else if !with_topic.iter().any(|(_, topic)| topic.is_suggested) {
        println!("No point has records that {name} has lost since.");
    }
    for (point, topic) in with_topic.into_iter().filter(|(_, topic)| topic.is_suggested) {
        println!(
            "The largest deletion came after point {} of {}. It removed {} of that point's {}.",
            point.id,
            time(point.time_ms),
            number(topic.deleted_afterwards),
            count(topic.offsets, "offset")
        );
        println!(
            "The point has these offsets, by partition: {}.",
            partitions(topic.partitions.as_deref().unwrap_or_default())
        );
        if let Some(session) = session {
            let until = time(point.time_ms.saturating_add(told.window_ms));
            println!("If the topic itself was deleted, --as may be its old name.");
            println!("The point stays until about {until}. To bring its records back as a new topic, run:");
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
