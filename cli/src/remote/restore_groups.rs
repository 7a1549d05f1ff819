//! `kagami group restore`: replaces the committed offsets of consumer groups with those of a restore point.

use clap::Args;
use cli_support::failure::Failure;
use cli_support::point_time::PointTime;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use cli_support::target::ServerTarget;
use cli_support::terminal::Consent;
use cli_support::{dry_run, output};
use common::restore::{groups_value, has_members};
use common::words::{count, flag, number, quoted, some_of};
use protocol::ErrorCode;
use protocol::restore::{RestoreGroupsRequest, RestoreGroupsResponse, RestoredGroup};
use serde_json::json;

use super::{advised, points_command, restore_command, silent, time, timeout_ms};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami group restore --cluster berlin --point 5120 --topic orders --as orders-old",
    "kagami group restore --cluster berlin --point 5120 --dry-run",
))]
pub struct Arguments {
    #[command(flatten)]
    target: ServerTarget,
    /// The restore point, from `kagami remote points`.
    #[arg(long, value_name = "ID", required_unless_present = "at", value_parser = clap::value_parser!(i64).range(0..))]
    point: Option<i64>,
    #[command(flatten)]
    at: PointTime,
    /// Restore only the offsets that the point has for this topic [default: all tiered topics].
    #[arg(long)]
    topic: Option<String>,
    /// Commit them for this restored topic, and leave the offsets of the original topic as they are.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<String>,
    #[command(flatten)]
    consent: Consent,
}

struct Previewed(RestoreGroupsResponse);

impl AtStake for Previewed {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for group in self.0.groups.iter().filter(|group| group.error_code == 0) {
            stakes.fact(format!("the offsets of {} would be replaced too", quoted(&group.id)));
        }
        stakes
    }
}

pub async fn run(
    Arguments { target, point, at, topic, new_name, consent }: Arguments,
) -> Result<(), Failure> {
    // Nothing saves the offsets that this replaces.
    if new_name.is_none() {
        consent.require()?;
    }
    let mut session = target.session()?;
    let time_left_ms = timeout_ms(&session);
    let point = point.or(at.in_cluster(&mut session, time_left_ms).await?).unwrap_or(-1);
    let (topic, new_name) = (topic.map(Into::into), new_name.map(Into::into));
    let mut request = RestoreGroupsRequest { point, topic, new_name, validate_only: true, timeout_ms: 0 };
    if consent.dry_run || consent.will_ask() {
        let preview = ask(&mut session, &request).await?;
        show(&request, &preview);
        if consent.dry_run {
            let line =
                format!("The offsets of {} would be replaced.", count(preview.restored_groups, "group"));
            return dry_run::done(&line, json!({}));
        }
        let look_again = async |session: &mut Session, _| ask(session, &request).await.map(Previewed);
        consent
            .ask(&mut session, ("the point's id", &point.to_string()), Previewed(preview), look_again)
            .await?;
    }
    request.validate_only = false;
    let told = ask(&mut session, &request).await.map_err(session.open_end())?;
    show(&request, &told);
    println!("Restored the offsets of {}.", count(told.restored_groups, "group"));
    if told.failed_groups > 0 {
        let why = format!("the offsets of {} may not be restored", count(told.failed_groups, "group"));
        return Err(advised(Failure::refused(why), "To try again", same_command(&session, &request)));
    }
    if told.skipped_groups > 0 {
        let next = output::next(same_command(&session, &request));
        println!(
            "Skipped {} with members. Stop their consumers, and then run: {next}",
            count(told.skipped_groups, "group")
        );
    }
    Ok(())
}

fn same_command(session: &Session, request: &RestoreGroupsRequest) -> String {
    let mut words =
        vec![format!("kagami group restore {} --point {}", session.site().flags(), request.point)];
    words.extend(request.topic.as_deref().map(|topic| flag("--topic", topic)));
    words.extend(request.new_name.as_deref().map(|name| flag("--as", name)));
    words.join(" ")
}

async fn ask(
    session: &mut Session,
    request: &RestoreGroupsRequest,
) -> Result<RestoreGroupsResponse, Failure> {
    let timeout_ms = timeout_ms(session);
    let told = session.call(RestoreGroupsRequest { timeout_ms, ..request.clone() }).await?;
    let checked = Failure::check("the groups", told.error_code, told.error_message.as_deref());
    checked.map_err(|refusal| match (ErrorCode::from_peer(told.error_code), request.topic.as_deref()) {
        (ErrorCode::ResourceNotFound | ErrorCode::InvalidRecord, topic) => {
            advised(refusal, "To find the point", points_command(session, topic))
        }
        (ErrorCode::UnknownTopicOrPartition | ErrorCode::PolicyViolation, Some(topic)) => {
            advised(refusal, "To restore the topic first", restore_command(session, topic, request.point))
        }
        _ => refusal,
    })?;
    Ok(told)
}

fn row(group: &RestoredGroup, validate_only: bool) -> Vec<String> {
    let result = match group.error_code {
        0 if validate_only => "will be restored".to_owned(),
        0 => "restored".to_owned(),
        _ if has_members(group) => "skipped: it has members".to_owned(),
        code => format!("failed: {}", ErrorCode::from_peer(code).name()),
    };
    vec![quoted(&group.id), number(group.partitions), number(group.lowered), number(group.raised), result]
}

fn show(request: &RestoreGroupsRequest, told: &RestoreGroupsResponse) {
    output::fields(json!({ "restore": groups_value(request.point, told) }));
    let topics = request.new_name.as_deref().or(request.topic.as_deref()).unwrap_or("the tiered topics");
    println!("Group offsets for {topics}, from point {} of {}:", request.point, time(told.time_ms));
    let rows = told.groups.iter().map(|group| row(group, request.validate_only));
    output::print_table(&["group", "partitions", "lowered", "raised", "result"], rows.collect());
    let all: i64 =
        [told.restored_groups, told.skipped_groups, told.failed_groups].map(i64::from).iter().sum();
    if all > told.groups.len() as i64 {
        println!("The table leaves out {}.", count(all - told.groups.len() as i64, "group"));
    }
    if told.groups.iter().any(|group| group.lowered > 0) {
        println!("Lowered: the group had read beyond the restored records, and continues at their end.");
    }
    if told.groups.iter().any(|group| group.raised > 0) {
        println!("Raised: the group's next records are deleted, so it continues at the start of the log.");
    }
    if told.restored_groups > 0 {
        println!(
            "If the point lacks a group's offset for a partition of its topics, the group reads it from the start."
        );
    }
    if !told.skipped_topics.is_empty() {
        let names = some_of(told.skipped_topics.iter().map(|name| name.as_str()));
        println!("Skipped topics that are deleted, read-only, or hold none of the point's records: {names}.");
    }
    if !told.skipped_partitions.is_empty() {
        println!(
            "Skipped partitions of which nothing was ever uploaded. Groups keep their present offsets there:"
        );
        for skipped in &told.skipped_partitions {
            let indexes = Vec::from_iter(skipped.partitions.iter().map(i32::to_string));
            println!("  {}: {}", skipped.topic.as_str(), indexes.join(", "));
        }
        println!("To move these offsets, use kafka-consumer-groups.sh --reset-offsets.");
    }
    if !told.silent_coordinators.is_empty() {
        eprintln!("warning: the point {}. Try an earlier point for them", silent(&told.silent_coordinators));
    }
}
