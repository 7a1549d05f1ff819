//! What `/metrics` shows of the quorum and of the cluster, read from the committed image when asked.

use std::sync::Arc;

use common::ids::Term;
use common::metadata::MetadataImage;
use common::metadata::commands::is_failover;
use common::metadata::record::LeaderRecoveryState;
use common::process::telemetry::{Metrics, Page};
use kagami_mirror::synchronous::witness::ACTOR;

use crate::api::ApiContext;

pub fn register(metrics: &Metrics, context: &Arc<ApiContext>) {
    metrics.name_node(&context.node.cluster_id, context.node.id, "controller");
    let context = context.clone();
    metrics.on_scrape(move |page| {
        let image = context.image();
        quorum(page, &context);
        disk(page, &context);
        cluster(page, &image);
        page.gauge("acls_limit", "The most ACLs that the cluster may have (max.acls)")
            .set(context.settings.acl.max_acls as f64);
        mirrors(page, &image);
    });
}

fn quorum(page: &mut Page<'_>, context: &ApiContext) {
    let status = *context.controller.status().borrow();
    let quorum = context.raft.status();
    for (name, help, value) in [
        ("controller_active", "1 on the active controller, else 0", f64::from(status.active)),
        (
            "quorum_has_leader",
            "1 while this controller knows a leader, else 0",
            status.leader.is_some().into(),
        ),
        ("quorum_term", "The quorum's term at this controller", Term(status.term).leader_epoch().into()),
        ("quorum_voters", "Voters of the quorum", quorum.voters.len() as f64),
        ("quorum_log_end_offset", "End of the quorum's log at this controller", quorum.log_end_index as f64),
        (
            "quorum_committed_offset",
            "End of the committed part of the quorum's log",
            quorum.committed_end_index as f64,
        ),
    ] {
        page.gauge(name, help).set(value);
    }
}

/// These are the brokers' gauges, so the same alerts and panels cover both kinds of nodes.
fn disk(page: &mut Page<'_>, context: &ApiContext) {
    let disk = context.disk.report();
    for (name, help, bytes) in [
        (
            "log_directory_size_bytes",
            "Bytes that the disk of a log directory can hold. Absent while offline",
            disk.total_bytes,
        ),
        (
            "log_directory_free_bytes",
            "Free bytes on the disk of a log directory. Absent while offline",
            disk.usable_bytes,
        ),
    ] {
        page.gauge(name, help)
            .add(&[("directory", disk.path.as_str())], (bytes >= 0).then_some(bytes as f64));
    }
}

fn cluster(page: &mut Page<'_>, image: &MetadataImage) {
    let (mut partitions, mut leaderless, mut under_replicated, mut recovering) = (0, 0, 0, 0);
    for partition in image.topics.by_id.values().flat_map(|topic| topic.partitions.iter()) {
        let registration = &partition.registration;
        partitions += 1;
        leaderless += usize::from(registration.leader.is_none());
        under_replicated += usize::from(registration.isr.len() < registration.replicas.len());
        recovering += usize::from(registration.leader_recovery_state == LeaderRecoveryState::Recovering);
    }
    let mirrored = image.topics.by_id.values().filter(|topic| topic.mirror.is_some()).count();
    for (name, help, count) in [
        ("cluster_topics", "Topics of the cluster", image.topics.by_id.len()),
        ("cluster_partitions", "Partitions of the cluster", partitions),
        ("cluster_partitions_without_leader", "Partitions of the cluster that no broker leads", leaderless),
        (
            "cluster_under_replicated_partitions",
            "Partitions of the cluster with a small ISR",
            under_replicated,
        ),
        ("cluster_recovering_partitions", "Partitions that recover from an unclean election", recovering),
        ("scram_credentials", "SCRAM passwords that the cluster stores", image.scram.count()),
        ("acls", "ACLs of the cluster", image.acls.count()),
        ("mirrors", "Mirrors of the cluster", image.mirrors.len()),
        ("mirror_topics", "Topics of the cluster that belong to a mirror", mirrored),
        (
            "mirror_topics_pending",
            "Topics that mirrors still have to create",
            image.pending_mirror_topics.len(),
        ),
    ] {
        page.gauge(name, help).set(count as f64);
    }
    page.gauge("metadata_offset", "The last metadata batch that this node has applied")
        .set(image.offset.0 as f64);
    let mut brokers = page.gauge("cluster_brokers", "Registered brokers of the cluster, active or fenced");
    for (state, fenced) in [("active", false), ("fenced", true)] {
        let count = image.brokers.values().filter(|broker| broker.fenced == fenced).count();
        brokers.add(&[("state", state)], count as f64);
    }
}

fn mirrors(page: &mut Page<'_>, image: &MetadataImage) {
    let mut gauge = |name: &str, help: &str, value: &dyn Fn(&str) -> Option<f64>| {
        let mut samples = page.gauge(name, help);
        image.mirrors.keys().for_each(|mirror| samples.add(&[("mirror", &**mirror)], value(mirror)));
    };
    gauge("mirror_paused", "1 while a mirror is paused, else 0", &|mirror| {
        Some(image.is_paused(mirror).into())
    });
    gauge("mirror_drill_active", "1 while a drill keeps topics of a mirror writable, else 0", &|mirror| {
        Some(image.mirrors.get(mirror)?.mode.drill.is_some().into())
    });
    gauge(
        "mirror_last_failover_duration_seconds",
        "Seconds that the last failover of a mirror took. Absent if the history has no failover",
        &|mirror| Some(image.commands.last_failover_ms(mirror)? as f64 / 1_000.0),
    );
    gauge(
        "mirror_last_automatic_failover_timestamp_seconds",
        "Unix time at which the last automatic failover of a mirror began. Absent if the history has none",
        &|mirror| {
            let mut entries = image.commands.iter();
            let last =
                entries.rfind(|it| it.mirror == mirror && it.principal == ACTOR && is_failover(&it.verb))?;
            Some(last.at_ms as f64 / 1_000.0)
        },
    );
}
