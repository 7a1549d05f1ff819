//! Turns metadata records into lines of the controller's log, so that an operator can see what has changed, and why.

use common::ids::BrokerId;
use common::metadata::commands::MirrorCommand;
use common::metadata::record::{ConfigResourceType, CutKind};
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::{MIRROR_NAME_CONFIG, REMOVED_SUFFIX, SourceGone};
use tracing::info;

/// A mass election must not flood the log.
const MAX_LINES: usize = 50;
/// Clients and sources choose names of up to 32 kB. The name of each topic and each mirror stays whole.
const NAME_LETTERS: usize = 256;
const TEXT_LETTERS: usize = 1_000;

/// A line for the log. Some lines are events of docs/reference/events.md.
pub struct Line {
    text: String,
    subject: Subject,
}

enum Subject {
    Broker { id: i32, fenced: bool },
    Config { kind: ConfigResourceType, name: String, key: String },
    Command(Box<MirrorCommand>),
    Other,
}

impl Line {
    pub fn log(&self) {
        let text = &self.text;
        match &self.subject {
            Subject::Broker { id, fenced: true } => info!(event = "broker.fenced", broker = id, "{text}"),
            Subject::Broker { id, fenced: false } => info!(event = "broker.unfenced", broker = id, "{text}"),
            Subject::Config { kind, name, key } => {
                info!(event = "config.changed", ?kind, name, key, "{text}")
            }
            Subject::Command(command) => info!(
                event = "mirror.command",
                number = command.number,
                mirror = command.mirror,
                verb = command.verb,
                principal = command.principal,
                address = command.address,
                result = command.result.word(),
                took_ms = command.took_ms,
                "{text}"
            ),
            Subject::Other => info!("{text}"),
        }
    }
}

/// Lines about records, as `after` shows them. The limit never leaves out an event.
pub fn lines(reason: &str, records: &[MetadataRecord], after: &MetadataImage) -> Vec<Line> {
    let (mut lines, mut is_cut_short) = (Vec::new(), false);
    for record in records {
        let subject = subject(record);
        if lines.len() >= MAX_LINES && matches!(subject, Subject::Other) {
            is_cut_short = is_cut_short || line(record, after).is_some();
        } else if let Some(text) = line(record, after) {
            lines.push(Line { text: format!("{} ({reason})", shortened(&text, TEXT_LETTERS)), subject });
        }
    }
    if is_cut_short {
        let text =
            format!("further changes of the same step are not listed ({} records, {reason})", records.len());
        lines.push(Line { text, subject: Subject::Other });
    }
    lines
}

fn shortened(text: &str, most_letters: usize) -> String {
    match text.char_indices().nth(most_letters) {
        Some((end, _)) => format!("{}... ({} bytes)", &text[..end], text.len()),
        None => text.to_owned(),
    }
}

fn subject(record: &MetadataRecord) -> Subject {
    match record {
        MetadataRecord::BrokerChange { broker_id, fenced: Some(fenced), .. } => {
            Subject::Broker { id: broker_id.0, fenced: *fenced }
        }
        // A failover changes this key of every topic, and has an event of its own.
        MetadataRecord::Config { resource, key, .. } if key != MIRROR_NAME_CONFIG => {
            let (name, key) = (shortened(&resource.name, NAME_LETTERS), shortened(key, NAME_LETTERS));
            Subject::Config { kind: resource.resource_type, name, key }
        }
        MetadataRecord::MirrorCommand { command } => Subject::Command(Box::new(command.clone())),
        _ => Subject::Other,
    }
}

fn line(record: &MetadataRecord, after: &MetadataImage) -> Option<String> {
    use MetadataRecord as R;
    let name = |id| after.topic_by_id(id).map_or_else(|| format!("{id}"), |topic| topic.name.to_string());
    Some(match record {
        R::RegisterBroker { broker_id, incarnation_id, .. } => {
            format!("broker {broker_id} registered with epoch {}, incarnation {incarnation_id}", after.offset)
        }
        R::BrokerChange { broker_id, fenced, in_controlled_shutdown, .. } => {
            match (fenced, in_controlled_shutdown) {
                (Some(true), _) => format!("broker {broker_id} fenced"),
                (Some(false), _) => format!("broker {broker_id} unfenced"),
                (None, Some(true)) => format!("broker {broker_id} begins its controlled shutdown"),
                (None, _) => return None,
            }
        }
        R::BrokerDirectories { broker_id, online, .. } => {
            format!("broker {broker_id} has lost a log directory, {} are left", online.len())
        }
        R::BrokerKey { broker_id, key, barred: false } => format!("broker {broker_id} has a new key, {key}"),
        R::BrokerKey { broker_id, key, barred: true } => format!("key {key} of broker {broker_id} is barred"),
        R::BrokerImpairment { broker_id, impairment: Some(impairment) } => {
            format!("{}, so other replicas take over where possible", impairment.sentence(*broker_id))
        }
        R::BrokerImpairment { broker_id, impairment: None } => {
            format!("broker {broker_id} is no longer impaired")
        }
        R::LoweredMinIsr { topic, replicas: Some(replicas) } => {
            format!("min.insync.replicas of topic {topic} is lowered to {replicas}")
        }
        R::LoweredMinIsr { topic, replicas: None } => {
            format!("min.insync.replicas of topic {topic} holds again")
        }
        R::UnregisterBroker { broker_id, .. } => format!("broker {broker_id} unregistered"),
        R::Topic { topic_id, name } => format!("topic {name} created with the id {topic_id}"),
        R::RemoveTopic { topic_id } => format!("topic {topic_id} deleted"),
        R::PartitionChange { topic_id, partition, change } => {
            let registration =
                &after.partition(common::ids::TopicIdPartition::new(*topic_id, *partition))?.registration;
            let isr: Vec<i32> = registration.isr.iter().map(|id| id.0).collect();
            let what = match change.leader {
                Some(Some(leader)) => format!("led by broker {leader}"),
                Some(None) => "without a leader".to_owned(),
                None => "changed".to_owned(),
            };
            let ids = |list: &[BrokerId]| list.iter().map(|id| id.0).collect::<Vec<i32>>();
            let moves = match (&change.adding_replicas, &change.removing_replicas) {
                (None, None) => String::new(),
                _ => format!(
                    ", replicas {:?}, adding {:?}, removing {:?}",
                    ids(&registration.replicas),
                    ids(&registration.adding_replicas),
                    ids(&registration.removing_replicas)
                ),
            };
            format!(
                "partition {}-{partition} {what}: leader epoch {}, isr {isr:?}, {:?}{moves}",
                name(*topic_id),
                registration.leader_epoch,
                registration.leader_recovery_state
            )
        }
        R::Config { resource, key, value: Some(value) } if key == MIRROR_NAME_CONFIG => {
            match value.strip_suffix(REMOVED_SUFFIX) {
                Some(mirror) => format!("topic {} removed from mirror {mirror}", resource.name),
                None => {
                    format!("topic {} added to mirror {value} as association {}", resource.name, after.offset)
                }
            }
        }
        // Never the value, which can be a secret.
        R::Config { key, value, .. } => {
            format!("config {key} {}", if value.is_some() { "set" } else { "deleted" })
        }
        R::Fence { topic_id, fence: Some(fence) } => {
            format!(
                "the fence of topic {} is {:?}, switchover with {}",
                name(*topic_id),
                fence.stage,
                fence.peer_name
            )
        }
        R::Fence { topic_id, fence: None } => format!("the fence of topic {} is lifted", name(*topic_id)),
        R::MirrorCommand { command } => format!("mirror command: {} {}", command.verb, command.detail),
        R::SyncRequest { mirror, request: Some(request) } => format!(
            "mirror {mirror} asks its source for the mode {} with {} topics, request {}{}",
            request.mode.name(),
            request.topics.len(),
            request.id,
            if request.is_accepted { ", accepted" } else { "" }
        ),
        R::InSync { mirror, in_sync: Some(in_sync) } => {
            format!(
                "mirror {mirror} is in sync for {} topics, request {}",
                in_sync.topics.len(),
                in_sync.request_id
            )
        }
        R::InSync { mirror, in_sync: None } => format!("mirror {mirror} is no longer known to be in sync"),
        R::SyncHold { hold } => format!(
            "the hold for mirror {} of cluster {} has the mode {} and {} topics, request {}{}",
            hold.mirror,
            hold.copy_cluster_id,
            hold.mode.name(),
            hold.topics.len(),
            hold.id,
            if hold.lift.is_some() { ", lifted" } else { "" }
        ),
        R::SettledTopic { topic_id, settled } => format!(
            "topic {} is {}, with commits in {} partitions",
            name(*topic_id),
            match (settled.awaits_offsets, settled.is_complete) {
                (true, _) => "settled except for its group offsets",
                (false, true) => "settled",
                (false, false) => "not settled completely, and may be released",
            },
            settled.commits.len()
        ),
        R::SiteRole { role: Some(role), .. } if role.since == after.offset => format!(
            "the role of this cluster for mirror {} is {}, generation {}",
            role.name,
            role.role.name(),
            role.generation
        ),
        R::Mirror { name } => format!("mirror {name} created"),
        R::RemoveMirror { name } => format!("mirror {name} deleted"),
        R::MirrorSource { name, source_cluster_id } => {
            format!("the source of mirror {name} is cluster {source_cluster_id}")
        }
        R::PendingMirrorTopic { topic, mirror: Some(mirror) } => {
            format!("topic {topic} waits to be created by mirror {mirror}")
        }
        R::PendingMirrorTopic { topic, mirror: None } => {
            format!("topic {topic} no longer waits to be created")
        }
        R::Cut { topic_id, partition, kind, offset, leader_epoch, .. } => {
            let kind = match kind {
                CutKind::Preparing => "PREPARING",
                CutKind::Stopping => "STOPPING",
                CutKind::Loss => "LOSS",
                CutKind::Source => "SOURCE",
            };
            format!(
                "partition {}-{partition} cut to {offset} ({kind}), leader epoch {leader_epoch}, cut {}",
                name(*topic_id),
                after.offset
            )
        }
        R::Release { topic_id, partition, association, offset, .. } => {
            format!(
                "partition {}-{partition} released at {offset}, association {association}",
                name(*topic_id)
            )
        }
        R::MirrorRecopy { topic_id, association } => {
            format!("topic {} may be copied anew, association {association}", name(*topic_id))
        }
        R::MirrorUndo { topic_id, association } => {
            format!("the failover of topic {} is undone, association {association}", name(*topic_id))
        }
        R::MirrorNoSalvage { topic_id, association } => {
            format!("topic {} may be cut without a salvage file, association {association}", name(*topic_id))
        }
        R::MirrorDeleteLocal { topic_id, association } => {
            format!("records that only topic {} here has may go, association {association}", name(*topic_id))
        }
        R::MirrorSourceGone { topic_id, gone: SourceGone::Deleted, .. } => {
            format!("topic {} is no longer copied: its source deleted it", name(*topic_id))
        }
        R::MirrorSourceGone { topic_id, gone: SourceGone::MadeAnew, .. } => {
            format!("topic {} is no longer copied: its source made it anew", name(*topic_id))
        }
        R::RemoteOwner { owner } => format!("the cluster uploads under the new owner {}", owner.id),
        R::RemoteStore { store } => format!("the cluster's owner is written in {}", store.url),
        R::AdoptedOwner { owner, .. } => format!("the objects of owner {} are adopted", owner.id),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use common::metadata::record::ConfigResource;

    use super::*;

    #[test]
    fn threat_long_names_fill_the_controllers_log() {
        for (given, is_whole) in [("x".repeat(249), true), ("é".repeat(16_000), false)] {
            let resource =
                ConfigResource { resource_type: ConfigResourceType::Group, name: given.as_str().into() };
            let record = MetadataRecord::Config { resource, key: given.clone(), value: None };
            let Line { text, subject } = lines("why", &[record], &MetadataImage::default()).remove(0);
            let Subject::Config { name, key, .. } = subject else { panic!("{text}") };
            assert!(text.len() + name.len() + key.len() < 4_000 && text.ends_with("(why)"), "{text}");
            assert_eq!(name == given, is_whole);
        }
    }
}
