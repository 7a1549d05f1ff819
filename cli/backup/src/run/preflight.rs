//! Names what would keep the backup from copying all of Kafka, such as a missing permission, before it begins.

use std::collections::BTreeMap;

use cli_support::admin::metadata::metadata;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::mirror::check::{Checks, check_source};
use cli_support::output;
use cli_support::session::Session;
use common::config::mirror::topics::expressions;
use common::security::acl::{Operation, Resource, WILDCARD};
use common::words::{bytes, some_of};
use kagami_mirror::compatibility::source_check::{COMPLETE, Grade, IDENTITY, LEFT_OUT, REACHABLE};
use kagami_mirror::reason::kafka_tools::KafkaTools;
use protocol::ErrorCode;
use protocol::messages::{DescribeGroupsRequest, GroupId};

use super::{Job, MIRROR, refused};

/// The other checks are about a failover.
const CHECKS: [&str; 7] = [REACHABLE, IDENTITY, "rights", "topics", "disk", LEFT_OUT, COMPLETE];

/// A backup that exists only warns, because one forbidden topic must not stop the others.
pub async fn check(
    job: &Job,
    local: &mut Session,
    kafka: &mut Session,
    configs: &BTreeMap<String, String>,
    is_new: bool,
) -> Result<(), Failure> {
    let patterns = Vec::from_iter(expressions(&job.choice.include).map(str::to_owned));
    local.renew();
    let checks = Box::pin(check_source(local, MIRROR, Some(configs), &patterns)).await?;
    let (mut failures, mut commands) = (Vec::new(), checks.remedies.clone());
    for row in checks.rows.iter().filter(|row| CHECKS.contains(&row.check)) {
        let detail = match row.check {
            "disk" => format!("the directory is too small. {}Kafka has {}", compacted(&checks), row.detail),
            _ => row.detail.clone(),
        };
        match row.grade {
            Grade::Failed if is_new || row.check == IDENTITY => failures.push(detail),
            // The backup fills a small disk on purpose.
            Grade::Warn if row.check == "disk" => {}
            // Such a topic was created again, and will be copied anew.
            Grade::Failed if row.check == "topics" => {}
            Grade::Failed | Grade::Warn => eprintln!("warning: {detail}"),
            Grade::Ok if row.check == LEFT_OUT => println!("The backup leaves out {detail}."),
            Grade::Ok | Grade::Unknown => {}
        }
    }
    let principal = checks.principal.clone().unwrap_or_else(|| "User:NAME".to_owned());
    let tools = KafkaTools { principal, ..KafkaTools::for_source(&job.kafka.bootstrap(), configs) };
    commands.extend(Box::pin(for_hidden_names(job, kafka, &tools)).await?);
    if !commands.is_empty() {
        let commands = Vec::from_iter(commands.into_iter().map(output::next)).join("\n  ");
        eprintln!("To grant the missing permissions, Kafka's administrator runs:\n  {commands}");
    }
    if is_new && checks.topics.as_ref().is_some_and(Vec::is_empty) {
        failures.push("Kafka shows this user no topic to back up".to_owned());
    }
    if !failures.is_empty() {
        return Err(refused(format!("the backup has not begun: {}", failures.join(". Also, "))));
    }
    let sentence = compacted(&checks);
    if is_new && !sentence.is_empty() {
        println!("{}", sentence.trim_end());
    }
    Ok(())
}

/// Empty, or a sentence with a space at its end.
fn compacted(checks: &Checks) -> String {
    let whole = Vec::from_iter(checks.topics.iter().flatten().filter(|it| it.tiered_partition_bytes == 0));
    if whole.is_empty() {
        return String::new();
    }
    let sizes: Option<u64> = whole.iter().map(|topic| u64::try_from(topic.size_bytes).ok()).sum();
    format!(
        "Compacted topics stay whole in the directory, and need {} now: {}. ",
        sizes.map_or_else(|| "an unknown amount".to_owned(), bytes),
        some_of(whole.iter().map(|topic| topic.name.as_str()))
    )
}

/// Kafka leaves what a user may not describe out of its listings, without an error. A name that cannot exist shows
/// whether the user may describe all names.
async fn for_hidden_names(
    job: &Job,
    kafka: &mut Session,
    tools: &KafkaTools,
) -> Result<Vec<String>, Failure> {
    let (name, user) = (format!("kagami-{}", uuid::Uuid::new_v4()), &tools.principal);
    let mut commands = Vec::new();
    kafka.renew();
    let topics = metadata(kafka, Some(&name)).await?.topics;
    let hides_topics = topics.iter().any(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
    if hides_topics && job.arguments.topics.is_empty() {
        eprintln!("warning: {user} may not DESCRIBE all topics, so Kafka may hide some from the backup");
        let operations = [Operation::Read, Operation::DescribeConfigs];
        commands.extend(operations.into_iter().filter_map(|it| tools.grant(it, Resource::Topic(WILDCARD))));
    }
    let groups =
        kafka.call(DescribeGroupsRequest::default().with_groups(vec![GroupId(text(&name))])).await?.groups;
    if groups.iter().any(|it| it.error_code == ErrorCode::GroupAuthorizationFailed.code()) {
        eprintln!("warning: {user} may not DESCRIBE all groups, so the backup may lack their offsets");
        commands.extend(tools.grant(Operation::Describe, Resource::Group(WILDCARD)));
    }
    Ok(commands)
}
