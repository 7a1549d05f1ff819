//! `kagami backup dump`: what a restore point has, as JSON lines.

use std::rc::Rc;

use broker_tier::points::format::GroupKind;
use broker_tier::points::held::groups_of;
use broker_tier::points::rebuild::FoundPoint;
use clap::{ArgGroup, Args};
use cli_backup::committed::Log;
use cli_backup::points::failures::unusable;
use cli_backup::points::is_restorable;
use cli_backup::points::reading::Judged;
use cli_backup::record_lines::{Lines, key_of};
use cli_backup::restore::account::partition_name;
use cli_backup::restore::backup::{Backup, Choice};
use cli_backup::restore::bucket::Bucket;
use cli_backup::restore::older_points::judge_and_choose;
use cli_backup::restore::point::{Wanted, as_listed};
use cli_backup::restore::saved_access;
use cli_backup::restore::timeline::{Reader, Stretch, Timeline};
use cli_backup::store::Place;
use cli_support::failure::Failure;
use cli_support::point_time::{PointTime, time_ms};
use cli_support::{acl_rows, output};
use common::topic_patterns::TopicPatterns;
use common::words::some_of;
use serde_json::{Map, Value, json};

#[derive(Args)]
#[command(
    group(ArgGroup::new("what").args(["topic", "groups", "acls", "quotas", "configs"]).required(true).multiple(true)),
    group(ArgGroup::new("metadata").args(["groups", "acls", "quotas", "configs"])),
    group(ArgGroup::new("records").args(["partition", "key", "since", "before", "all_points"]).multiple(true).conflicts_with("metadata")),
    after_help = examples!(
        "kagami backup dump s3://bucket/paris --topic customers --key 4711 --all-points",
        "kagami backup dump s3://bucket/paris --groups --at 2026-01-31T09:00:00Z",
    )
)]
pub struct Arguments {
    #[command(flatten)]
    place: Place,
    /// Print the committed records of this topic. With --groups, --acls or --configs, print only what concerns it.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// The restore point. The default is the newest one with the topic.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i64).range(0..))]
    point: Option<i64>,
    #[command(flatten)]
    at: PointTime,
    /// Print the records of all points, each once. That shows what compaction or a wipe has removed since.
    #[arg(long, conflicts_with_all = ["point", "at"])]
    all_points: bool,
    /// Only this partition.
    #[arg(long, value_name = "NUMBER")]
    partition: Option<usize>,
    /// Only the records with this key. Give a binary key as the lines show it.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// Only the records with this timestamp or a later one, such as 2026-01-31T09:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = time_ms)]
    since: Option<i64>,
    /// Only the records with an earlier timestamp.
    #[arg(long, value_name = "TIME", value_parser = time_ms)]
    before: Option<i64>,
    /// Print the offsets of the groups.
    #[arg(long)]
    groups: bool,
    /// Print the ACLs.
    #[arg(long)]
    acls: bool,
    /// Print the quotas.
    #[arg(long, conflicts_with = "topic")]
    quotas: bool,
    /// Print the configs of the topics.
    #[arg(long)]
    configs: bool,
}

pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    output::prints_own_json();
    let bucket = Bucket::open_named(&arguments.place.store, "the store", None)?;
    let mut owner = arguments.place.owner.clone();
    let point =
        arguments.point.or(Box::pin(arguments.at.in_store(bucket.objects.store(), &mut owner)).await?);
    let choice = Choice { topics: Vec::from_iter(arguments.topic.clone()), ..Choice::default() };
    let excluded = TopicPatterns::new(&choice.excluded).map_err(unusable)?;
    let wanted =
        Wanted { choice: &choice, excluded: &excluded, receipts: &[], owner: owner.as_deref(), point };
    let (judged, found) = Box::pin(judge_and_choose(&bucket, &wanted)).await?;
    if let Some(name) = arguments.topic.as_ref().filter(|name| found.snapshot.topic(name).is_none()) {
        return Err(Failure::refused(format!("restore point {} has no topic {name}", found.id)));
    }
    let is_metadata = arguments.groups || arguments.acls || arguments.quotas || arguments.configs;
    match arguments.topic.as_deref().filter(|_| !is_metadata) {
        Some(name) => Box::pin(print_records(&arguments, &bucket, (&judged, &found), name)).await,
        None => {
            metadata(&arguments, &found)?.iter().for_each(|line| output::write(format_args!("{line}\n")));
            Ok(())
        }
    }
}

async fn print_records(
    arguments: &Arguments,
    bucket: &Bucket,
    (judged, found): (&Judged, &FoundPoint),
    name: &str,
) -> Result<(), Failure> {
    // Each item is one log. A topic that was created again has begun its offsets anew.
    let mut logs = Vec::<Vec<Stretch>>::new();
    let is_chosen = |partition: &usize| arguments.partition.is_none_or(|chosen| chosen == *partition);
    if arguments.all_points {
        let (timeline, mut first) = (Box::pin(Timeline::read(bucket, judged, name)).await?, 0);
        for life in timeline.stops.chunk_by(|one, next| one.topic_id == next.topic_id) {
            for partition in (0..life.iter().map(|it| it.offsets.len()).max().unwrap_or(0)).filter(is_chosen)
            {
                logs.push(
                    Box::pin(timeline.covering(first..first + life.len(), partition, 0..i64::MAX)).await?,
                );
            }
            first += life.len();
        }
    } else if let Some(topic) = as_listed(&found.snapshot, name).map(Rc::new) {
        for partition in (0..topic.partitions.len()).filter(is_chosen) {
            let log = &topic.partitions[partition];
            let (Ok(start) | Err(start)) = match arguments.since {
                Some(since_ms) => bucket.first_reaching(log, since_ms).await?,
                None => Ok(log.start()),
            };
            logs.push(vec![Stretch { topic: topic.clone(), partition, offsets: start..log.end() }]);
        }
    }
    if let Some(partition) = arguments.partition.filter(|_| logs.is_empty()) {
        return Err(Failure::refused(format!("the backup has no partition {partition} of {name}")));
    }
    let key = arguments.key.as_deref().map(key_of);
    let times = arguments.since.unwrap_or(i64::MIN)..arguments.before.unwrap_or(i64::MAX);
    let mut damage = Vec::new();
    for stretches in logs.iter().filter(|stretches| !stretches.is_empty()) {
        let (partition, mut from) = (stretches[0].partition as i32, 0);
        let (mut reader, mut lines) =
            (Reader::new(bucket, stretches), Lines::new(Some(name), Some(partition)));
        while !output::has_ended()
            && let Some(piece) = Box::pin(reader.piece_from(from)).await?
        {
            let printed = piece.each(drop, |row| {
                if key.as_deref().is_none_or(|key| row.record.key == Some(key))
                    && times.contains(&row.timestamp_ms())
                {
                    lines.print(row, None);
                }
            });
            damage.extend(printed.err().map(|why| format!("{}: {why}", partition_name(name, partition))));
            from = piece.offsets.end;
        }
        let lost = Some(reader.damage()).filter(|lost| !lost.is_empty());
        damage.extend(lost.map(|lost| format!("{}: {}", partition_name(name, partition), lost.as_loss())));
    }
    if damage.is_empty() { Ok(()) } else { Err(Failure::refused(some_of(damage))) }
}

fn metadata(arguments: &Arguments, found: &FoundPoint) -> Result<Vec<Value>, Failure> {
    let is_chosen = |name: &str| is_restorable(name) && arguments.topic.as_ref().is_none_or(|it| it == name);
    let (mut access, mut lines) = (Backup::default(), Vec::new());
    saved_access::take(&found.snapshot, &Choice::default(), &mut access);
    if arguments.groups {
        for group in groups_of(&found.group_bytes).map_err(unusable)? {
            for saved in group.offsets.iter().filter(|_| group.kind != GroupKind::Deleted) {
                let topic = found.snapshot.topic_by_id(saved.id.topic_id).filter(|it| is_chosen(&it.name));
                lines.extend(topic.map(|topic| {
                    json!({
                        "group": group.id,
                        "share": group.kind == GroupKind::Share,
                        "topic": &*topic.name,
                        "partition": saved.id.partition,
                        "offset": saved.offset.0,
                        "metadata": saved.metadata,
                    })
                }));
            }
        }
    } else if arguments.acls {
        let acls = access.acls.iter().map(|(acl, _)| acl);
        let concerns = |acl: &&common::security::acl::Acl| {
            let is_of_topic = acl.resource_type == common::security::acl::ResourceType::Topic;
            arguments.topic.as_ref().is_none_or(|name| is_of_topic && acl.fits_name(name))
        };
        lines.extend(acls.filter(concerns).map(acl_rows::value_of));
    } else if arguments.quotas {
        lines.extend(access.quotas.iter().map(|((entity, quota), limit)| {
            let parts = entity
                .parts()
                .map(|(kind, name)| (kind.to_owned(), json!(name.given().map(|it| it.to_string()))));
            json!({ "entity": Map::from_iter(parts), "quota": quota.key(), "limit": limit })
        }));
    } else {
        let names = found.snapshot.topics.by_name.keys().filter(|name| is_chosen(name));
        lines.extend(names.filter_map(|name| as_listed(&found.snapshot, name)).map(|saved| {
            json!({
                "topic": saved.name,
                "partitions": saved.partitions.len(),
                "replication_factor": saved.replicas,
                "configs": saved.configs,
            })
        }));
    }
    Ok(lines)
}
