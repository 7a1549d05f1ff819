//! The metrics of the mirror partitions that this broker leads.
//!
//! A value that is not known is NaN: 0 would say that all is well, and a missing line would say that no mirror exists.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use common::metadata::MetadataImage;
use common::process::telemetry::Page;
use kagami_mirror::reason::Reason;
use kagami_mirror::status::answers::{Reporters, answers};
use kagami_mirror::topics::expiry::only_warns;
use kagami_report::status::{fences, roles};
use protocol::mirror::roles::{DescribedRole, DescribedSite, ListenerState, Role};
use protocol::mirror::synchronous::SyncState;

use crate::api::BrokerContext;
use crate::api::mirror::describe_mirrors::{faults_outside_mirrors, standing};
use crate::api::mirror::{evidence, probes};
use broker_mirroring::metrics::MirrorMetrics;
use broker_mirroring::to_kafka::push::Pushers;
use broker_mirroring::view::{MirrorLag, MirrorView, Now, Seen};

type LagGauge = (&'static str, &'static str, fn(&MirrorLag) -> Option<f64>);

const LAG_GAUGES: [LagGauge; 5] = [
    (
        "mirror_complete_timestamp_seconds",
        "The partitions led here have everything that the source had at this Unix time. NaN during the first copy",
        |lag| lag.complete_ms.map(seconds),
    ),
    (
        "mirror_lag_records",
        "The largest lag of the partitions led here, in records. NaN while the lag of a partition is not known",
        |lag| lag.largest.map(|records| records as f64),
    ),
    ("mirror_lag_unknown_partitions", "Read-only partitions led here whose lag is not known", |lag| {
        Some(lag.unknown_partitions as f64)
    }),
    ("mirror_source_silent_partitions", "Partitions led here whose source does not answer", |lag| {
        Some(lag.silent_partitions as f64)
    }),
    (
        "mirror_source_answered_timestamp_seconds",
        "The source has answered for all partitions led here since this Unix time. NaN before the first answers",
        |lag| lag.answered_ms.map(seconds),
    ),
];

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1_000.0
}

pub(super) fn write(page: &mut Page<'_>, broker: &BrokerContext, image: &MetadataImage, of_tier: &[Reason]) {
    let (mirroring, shared) = (&broker.mirroring, evidence::of_broker(broker, image));
    let manager = &mirroring.manager;
    let help = "1 if this broker knows no reason against a move of production to this copy, else 0";
    let mut samples = page.gauge("mirror_ready", help);
    let standings =
        Vec::from_iter(image.mirrors.keys().map(|name| (&**name, standing(broker, image, name, &shared))));
    for (mirror, standing) in &standings {
        samples.add(&[("mirror", mirror)], f64::from(standing.is_ready));
    }
    let mut reasons = faults_outside_mirrors(broker, image);
    // The cluster's evidence covers all listeners, so its answer needs the faults of all.
    reasons.extend(probes::faults_of_listeners(broker, |_| true));
    // The status derives these itself, so no report of a broker has them.
    let mut derived = Vec::from_iter(image.listed_fences(|_| true).iter().filter_map(fences::reason));
    derived.extend(broker.moving.described(image).listeners.iter().filter_map(roles::closed_at_source));
    reasons.extend(of_tier.iter().chain(&derived).map(Reason::described));
    let of_cluster = answers(&reasons, &evidence::without_copy(&shared), Reporters::OneBroker);
    let help = "1 for this broker's answer to each question of the readiness check. The worst answer of all brokers counts";
    let mut samples = page.gauge("readiness_answer", help);
    for (mirror, answers) in
        standings.iter().map(|(mirror, it)| (*mirror, &it.answers)).chain([("", &of_cluster)])
    {
        for answer in answers {
            let (question, outcome) = (answer.question.id(), answer.outcome.name());
            samples.add(&[("mirror", mirror), ("question", question), ("answer", outcome)], 1.0);
        }
    }
    let help =
        "1 if this broker's evidence for a question about the cluster itself is older than its limit, else 0";
    let mut samples = page.gauge("readiness_evidence_overdue", help);
    for answer in &of_cluster {
        let is_overdue = answer.evidence.values().any(|observation| observation.is_overdue());
        samples.add(&[("question", answer.question.id())], f64::from(is_overdue));
    }
    let help =
        "1 for the state of synchronous mirroring as far as this broker knows, and 0 for the other states";
    let mut samples = page.gauge("mirror_sync_state", help);
    for (mirror, standing) in &standings {
        for &state in SyncState::ALL {
            samples.add(&[("mirror", mirror), ("state", state.name())], f64::from(state == standing.sync));
        }
    }
    // A copy that expires by the operator's choice must raise no alert.
    let expires = |id| image.topic_by_id(id).is_some_and(|topic| only_warns(image, topic));
    gauges(page, &manager.view().without(expires), manager.now());
    push_gauges(page, manager.pushers());
    counters(page, manager.metrics(), image);
    page.counter(
        "mirror_state_records_left_out",
        "Records of __mirror_state that this broker could not read",
    )
    .set(mirroring.coordinator.records_left_out() as f64);
}

/// Two series must not have the same labels. The id is added only then, so that all other series keep their labels.
fn pair_labels<'a>(site: &DescribedSite, own: &'a DescribedRole) -> Vec<(&'static str, &'a str)> {
    let has_namesake = site.roles.iter().filter(|other| other.mirror_name == own.mirror_name).count() > 1;
    [("mirror", own.mirror_name.as_str())]
        .into_iter()
        .chain(has_namesake.then(|| ("pair", own.id())))
        .collect()
}

pub(super) fn write_site(page: &mut Page<'_>, site: &DescribedSite) {
    let mut samples =
        page.gauge("mirror_role", "1 for the role of this cluster for a mirror, and 0 for the other roles");
    for own in &site.roles {
        for &role in Role::ALL {
            samples.add(
                &[pair_labels(site, own), vec![("role", role.name())]].concat(),
                f64::from(role == own.role),
            );
        }
    }
    let help = "1 while this cluster knows of two sites that claim production for a mirror, else 0";
    let mut samples = page.gauge("mirror_role_conflict", help);
    for own in &site.roles {
        samples.add(&pair_labels(site, own), f64::from(!own.rival_cluster_id.is_empty()));
    }
    let help = "1 while this bootstrap listener of the broker is open, else 0";
    let mut samples = page.gauge("mirror_bootstrap_listener_open", help);
    for one in &site.listeners {
        let labels = [("mirror", one.mirror_name.as_str()), ("listener", one.name.as_str())];
        samples.add(&labels, f64::from(one.state == ListenerState::Open));
    }
}

/// Since when an open transaction at the source holds each mirror back. A copy stops at such a transaction, so the
/// transaction began after the copy was last complete.
fn held_back_since(view: &MirrorView, now: Now) -> BTreeMap<Arc<str>, f64> {
    let mut mirrors = BTreeMap::new();
    for (_, entry) in view.all() {
        if entry.lag.reading(now.steady_ms).held_back_at().is_some()
            && let Seen { lag: Some(_), complete_ms_ago, .. } = entry.seen(now)
        {
            let since = complete_ms_ago.map_or(f64::NAN, |ago| seconds(now.wall_ms - ago));
            let oldest = mirrors.entry(entry.mirror).or_insert(since);
            *oldest = since.min(*oldest);
        }
    }
    mirrors
}

fn gauges(page: &mut Page<'_>, view: &MirrorView, now: Now) {
    let mut samples =
        page.gauge("mirror_partitions", "Partitions of a mirror that this broker leads, by state");
    for ((mirror, state), count) in view.counts() {
        samples.add(&[("mirror", &*mirror), ("state", state.name())], count as f64);
    }
    let lags = view.lags(now);
    for (name, help, value) in LAG_GAUGES {
        let mut samples = page.gauge(name, help);
        lags.iter()
            .for_each(|(mirror, lag)| samples.add(&[("mirror", &**mirror)], value(lag).unwrap_or(f64::NAN)));
    }
    let help =
        "0 if the source is silent for a partition led here, else 1. NaN while this broker copies nothing";
    let mut samples = page.gauge("mirror_source_up", help);
    for (mirror, lag) in &lags {
        let answers = if lag.heard_partitions > 0 { 1.0 } else { f64::NAN };
        samples.add(&[("mirror", &**mirror)], if lag.silent_partitions > 0 { 0.0 } else { answers });
    }
    let help =
        "Since this Unix time an open transaction at the source holds back a partition led here. Else absent";
    let mut samples = page.gauge("mirror_oldest_transaction_timestamp_seconds", help);
    held_back_since(view, now)
        .iter()
        .for_each(|(mirror, since)| samples.add(&[("mirror", &**mirror)], *since));
}

fn push_gauges(page: &mut Page<'_>, pushers: &Pushers) {
    let (mut counts, mut lags) = (BTreeMap::<_, usize>::new(), BTreeMap::new());
    for (mirror, state, lag) in pushers.running() {
        *counts.entry((mirror.clone(), state)).or_default() += 1;
        let largest = lags.entry(mirror).or_insert(lag);
        *largest = largest.zip(lag).map(|(one, other)| one.max(other));
    }
    let mut samples =
        page.gauge("mirror_push_partitions", "Partitions that this broker pushes to Apache Kafka, by state");
    for ((mirror, state), count) in counts {
        samples.add(&[("mirror", &*mirror), ("state", state)], count as f64);
    }
    let help =
        "The largest lag of the partitions that this broker pushes, in offsets. NaN while one is not known";
    let mut samples = page.gauge("mirror_push_lag_records", help);
    for (mirror, lag) in lags {
        samples.add(&[("mirror", &*mirror)], lag.map_or(f64::NAN, |lag| lag as f64));
    }
}

fn counters(page: &mut Page<'_>, metrics: &MirrorMetrics, image: &MetadataImage) {
    metrics.retain(|mirror| image.mirrors.contains_key(mirror));
    let mirrors: Vec<_> =
        image.mirrors.keys().map(|mirror| (("mirror", &**mirror), metrics.of(mirror))).collect();
    let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed) as f64;
    let mut samples = page.counter("mirror_fetch_requests", "Fetches that this broker has sent to a source");
    mirrors.iter().for_each(|(mirror, counted)| samples.add(&[*mirror], read(&counted.requests)));
    let mut samples = page.counter("mirror_fetched_bytes", "Bytes that this broker has copied from a source");
    mirrors.iter().for_each(|(mirror, counted)| samples.add(&[*mirror], read(&counted.bytes)));
    let mut samples =
        page.counter("mirror_pushed_bytes", "Bytes of batches that Apache Kafka has taken from this broker");
    mirrors.iter().for_each(|(mirror, counted)| samples.add(&[*mirror], read(&counted.pushed_bytes)));
    let mut samples = page.counter("mirror_pushed_pads", "Pads that Apache Kafka has taken from this broker");
    mirrors.iter().for_each(|(mirror, counted)| samples.add(&[*mirror], read(&counted.pushed_pads)));
    let help = "Steps of a mirror that failed on this broker: fetch, metadata, configs or acls";
    let mut samples = page.counter("mirror_errors", help);
    for (mirror, counted) in &mirrors {
        for (step, errors) in [
            ("fetch", &counted.connection_errors),
            ("metadata", &counted.topic_metadata_refresh_errors),
            ("configs", &counted.topic_config_sync_errors),
            ("acls", &counted.acl_sync_errors),
        ] {
            samples.add(&[*mirror, ("step", step)], read(errors));
        }
    }
}
