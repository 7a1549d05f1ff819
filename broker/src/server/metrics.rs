//! What the partitions and disks here look like, counted at the time of a scrape: an idle partition costs nothing.

use std::path::PathBuf;
use std::sync::Arc;

use common::config::BrokerConfig;
use common::ids::{BrokerId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::names::OFFSETS_TOPIC;
use common::process::telemetry::{Metrics, Page};

use super::{coordinator_metrics, hold_metrics, mirror_metrics, tier_metrics, witness_metrics};
use crate::api::BrokerContext;
use crate::api::describe_log_dirs::volume;
use crate::api::mirror::tier::survey;
use broker_replica::ReplicaManager;

pub fn register(metrics: &Metrics, config: &BrokerConfig, broker: &Arc<BrokerContext>) {
    metrics.name_node(&broker.node.cluster_id, broker.node.id, "broker");
    hold_metrics::register(metrics, &broker.replicas);
    let (broker, log_dirs) = (Arc::downgrade(broker), config.log_dirs.clone());
    metrics.on_scrape(move |page| {
        let Some(broker) = broker.upgrade() else { return };
        let image = broker.metadata.image();
        partitions(page, &broker, &image);
        directories(page, &broker.replicas, &log_dirs);
        topics(page, &broker, &image);
        let tier = survey(&broker, &image).map(|(_, summary)| summary);
        mirror_metrics::write(page, &broker, &image, tier.as_ref().map_or(&[], |tier| &tier.reasons));
        mirror_metrics::write_site(page, &broker.moving.described(&image));
        hold_metrics::write(page, &broker.transactions, &image);
        witness_metrics::write(page, &broker, &image);
        coordinator_metrics::write(page, &broker);
        tier_metrics::write(page, &broker, &image, tier.as_ref());
    });
}

fn partitions(page: &mut Page<'_>, broker: &BrokerContext, image: &MetadataImage) {
    let me = BrokerId(broker.node.id);
    let (mut replicas, mut leaders, mut under_replicated) = (0, 0, 0);
    for partition in image.topics.by_id.values().flat_map(|topic| topic.partitions.iter()) {
        let registration = &partition.registration;
        replicas += i64::from(registration.replicas.contains(&me));
        if registration.leader == Some(me) {
            leaders += 1;
            under_replicated += i64::from(registration.isr.len() < registration.replicas.len());
        }
    }
    let fenced = image.brokers.get(&me).is_none_or(|broker| broker.fenced);
    for (name, help, value) in [
        ("broker_replicas", "Replicas on this broker", replicas),
        ("broker_leaders", "Partitions that this broker leads", leaders),
        ("broker_under_replicated_partitions", "Partitions led here that have a small ISR", under_replicated),
        ("broker_fenced", "1 while the controller fences this broker, else 0", i64::from(fenced)),
        ("metadata_offset", "The last metadata batch that this node has applied", image.offset.0),
        (
            "offsets_topic_unstable_records",
            "Records above the last stable offset in the partitions of __consumer_offsets that are led here",
            unstable_offset_records(&broker.replicas, image),
        ),
    ] {
        page.gauge(name, help).set(value as f64);
    }
}

/// The cleaner cannot compact these records, and each new group coordinator has to load all of them.
fn unstable_offset_records(replicas: &ReplicaManager, image: &MetadataImage) -> i64 {
    let Some(topic) = image.topic(OFFSETS_TOPIC) else { return 0 };
    let ids = (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index));
    let statuses = ids.filter_map(|id| replicas.partition(id)).map(|partition| partition.status());
    let led = statuses.filter(|status| status.is_leader());
    led.map(|status| status.high_watermark.0 - status.last_stable_offset.0).sum()
}

/// Goes by the configuration, because a directory that was unusable at the start has no logs.
fn directories(page: &mut Page<'_>, replicas: &ReplicaManager, log_dirs: &[PathBuf]) {
    let read = |path: &PathBuf| {
        let mut opened = replicas.log_manager().directories().iter();
        let online = opened.any(|directory| directory.path() == path && directory.is_online());
        // A disk that has failed can hang, so the broker does not ask that disk.
        let (size, free) = online.then(|| volume(path)).filter(|(size, _)| *size >= 0).unzip();
        (path.display().to_string(), [Some(i64::from(online)), size, free])
    };
    let readings: Vec<_> = log_dirs.iter().map(read).collect();
    let gauges = [
        ("log_directory_online", "1 while this broker can use a log directory, else 0"),
        ("log_directory_size_bytes", "Bytes that the disk of a log directory can hold. Absent while offline"),
        ("log_directory_free_bytes", "Free bytes on the disk of a log directory. Absent while offline"),
    ];
    for (column, (name, help)) in gauges.into_iter().enumerate() {
        let mut samples = page.gauge(name, help);
        for (directory, values) in &readings {
            samples.add(&[("directory", directory.as_str())], values[column].map(|value| value as f64));
        }
    }
}

fn topics(page: &mut Page<'_>, broker: &BrokerContext, image: &MetadataImage) {
    let topics = broker.topic_bytes.as_ref().map(|counted| counted.by_name(image)).unwrap_or_default();
    let mut samples =
        page.counter("topic_received_bytes", "Bytes that producers have written to a topic here");
    topics.iter().for_each(|(topic, traffic)| samples.add(&[("topic", *topic)], traffic.received as f64));
    let help = "Bytes of a topic that this broker has sent in answers to Fetch, without its own followers";
    let mut samples = page.counter("topic_sent_bytes", help);
    topics.iter().for_each(|(topic, traffic)| samples.add(&[("topic", *topic)], traffic.sent as f64));
}
