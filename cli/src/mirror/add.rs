//! add: topics begin to be mirrored, or begin again. The command may be repeated: topics that the mirror copies
//! already count as done, so an expression adds those that are new at the source.

use std::collections::BTreeSet;

use clap::Args;
use common::names::is_valid_topic_name;
use protocol::messages::TopicName;
use protocol::mirror::add_topics_to_mirror::{AddTopicsToMirrorRequest, TopicState};
use protocol::mirror::list_source_topics::{ListSourceTopicsRequest, SourceTopic};
use serde_json::json;
use uuid::Uuid;

use super::change::{check_topics, plural, text};
use super::gather::describe_all;
use super::plan;
use super::selection::Selection;
use super::wait::{Wanted, wait_until};
use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::target::AnyTarget;

#[derive(Args)]
pub struct AddArguments {
    #[arg(long)]
    pub mirror: String,
    /// A topic at the source, or a regular expression over whole names there; may be repeated. A name that exists
    /// means exactly that topic.
    #[arg(long, value_name = "REGEX", required = true, num_args = 1..)]
    pub topic: Vec<String>,
    /// Wait until everything that the source has now is here.
    #[arg(long)]
    pub wait: bool,
    /// Delete the records of partitions that share nothing recorded with the source, and copy them anew.
    #[arg(long)]
    pub recopy: bool,
    /// Delete records that were written here and that the source does not have. Look with --dry-run first.
    #[arg(long)]
    pub delete_local_records: bool,
    /// Show how many records would be deleted here, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// A topic to be added.
pub(super) struct Chosen {
    pub name: String,
    /// Zero: not known.
    pub topic_id: Uuid,
    /// At the source; -1: not known.
    partitions: i32,
}

pub async fn add(target: AnyTarget, arguments: AddArguments) -> Result<(), Failure> {
    let mirror = &*arguments.mirror;
    let mut session = target.session()?;
    let chosen = choose(&mut session, mirror, &arguments.topic).await?;
    if arguments.dry_run {
        return plan::show(&mut session, &arguments, &chosen, target.common.json).await;
    }
    let copied = copied_already(&mut session, mirror).await?;
    let topics = chosen.iter().map(|topic| TopicState {
        topic_id: topic.topic_id,
        topic_name: TopicName(text(&topic.name)),
        mirror_name: Some(text(mirror)),
    });
    let request = AddTopicsToMirrorRequest {
        topics: topics.collect(),
        recopy: arguments.recopy,
        delete_local_records: arguments.delete_local_records,
        skip_mirrored: true,
    };
    let what = format!("mirror {mirror}");
    let response = session.change(&what, request).await?.response;
    check_topics(&what, response.error_code, response.error_message.as_deref(), &response.topics)?;
    let partitions = chosen.iter().map(|topic| (topic.name.clone(), topic.partitions)).collect();
    let names: Vec<String> = chosen.into_iter().map(|topic| topic.name).collect();
    if arguments.wait {
        wait_until(&mut session, mirror, &names, Wanted::caught_up(partitions), target.common.json).await?;
    }
    let (old, new): (Vec<String>, Vec<String>) = names.into_iter().partition(|name| copied.contains(name));
    let value = json!({ "mirror": mirror, "added": new, "there_already": old });
    output::done(target.common.json, &told(mirror, new.len(), old.len()), value)
}

fn told(mirror: &str, new: usize, old: usize) -> String {
    let there = if old == 1 { "1 was there already".to_owned() } else { format!("{old} were there already") };
    match (new, old) {
        (_, 0) => format!("Added {new} topic{} to mirror {mirror}.", plural(new)),
        _ => format!("Added {new} topic{} to mirror {mirror}; {there}.", plural(new)),
    }
}

/// Topics that are being mirrored: only for the last line, which must not call them new.
async fn copied_already(session: &mut Session, mirror: &str) -> Result<BTreeSet<String>, Failure> {
    let partitions = describe_all(session, Some(mirror)).await?;
    let read_only = partitions.into_iter().filter(|partition| !partition.writable);
    Ok(read_only.map(|partition| partition.topic).collect())
}

async fn choose(session: &mut Session, mirror: &str, patterns: &[String]) -> Result<Vec<Chosen>, Failure> {
    // Wrong usage is told before anybody is asked.
    Selection::new(patterns)?;
    if session.are_controllers() {
        // Only brokers speak to sources.
        if let Some(pattern) = patterns.iter().find(|pattern| !is_valid_topic_name(pattern)) {
            return Err(Failure::usage(format!(
                "--topic {pattern:?}: brokers resolve expressions; with --bootstrap-controller give whole topic names"
            )));
        }
        let names: BTreeSet<&String> = patterns.iter().collect();
        return Ok(names
            .into_iter()
            .map(|name| Chosen { name: name.clone(), topic_id: Uuid::nil(), partitions: -1 })
            .collect());
    }
    let topics = source_topics(session, mirror, patterns).await?;
    if topics.is_empty() {
        return Err(Failure::refused(format!(
            "no topic at the source of {mirror} matches {}; a source shows only topics that the mirror's user may \
             describe",
            patterns.join(", ")
        )));
    }
    Ok(topics
        .into_iter()
        .map(|topic| Chosen {
            name: topic.name.to_string(),
            topic_id: topic.topic_id,
            partitions: topic.partitions,
        })
        .collect())
}

/// The source's topics that the patterns choose, as a broker resolves them with the mirror's own credentials.
async fn source_topics(
    session: &mut Session,
    mirror: &str,
    patterns: &[String],
) -> Result<Vec<SourceTopic>, Failure> {
    let request = ListSourceTopicsRequest {
        mirror_name: text(mirror),
        patterns: patterns.iter().map(|pattern| text(pattern)).collect(),
    };
    let response = session.call(request).await?;
    let what = format!("source of mirror {mirror}");
    Failure::check(&what, response.error_code, response.error_message.as_deref())?;
    Ok(response.topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_does_not_call_old_topics_new() {
        assert_eq!(told("m", 1, 0), "Added 1 topic to mirror m.");
        assert_eq!(told("m", 2, 1), "Added 2 topics to mirror m; 1 was there already.");
        assert_eq!(told("m", 0, 3), "Added 0 topics to mirror m; 3 were there already.");
    }
}
