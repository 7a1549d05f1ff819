//! The metrics of tiered logs. Where Kafka has such a metric, the name follows it: `RemoteCopyLagBytes` is
//! `remote_copy_lag_bytes`. A cluster without tiering has no sample of any of them.

use common::metadata::MetadataImage;
use common::process::clock::{Clock, SystemClock};
use common::process::telemetry::Page;
use kagami_mirror::reason::ReasonCode;

use crate::api::BrokerContext;
use broker_replica::tiered::TierSummary;
use broker_tier::objects::Objects;
use broker_tier::store::Call;

pub fn write(
    page: &mut Page<'_>,
    broker: &BrokerContext,
    image: &MetadataImage,
    summary: Option<&TierSummary>,
) {
    logs(page, summary);
    let help = "When the newest restore point was listed, in Unix time. Absent before the first one";
    let newest = image.tiers.points.back().filter(|_| summary.is_some());
    page.gauge("remote_restore_point_timestamp_seconds", help)
        .set(newest.map(|it| it.listed_ms as f64 / 1e3));
    let objects = broker.replicas.tiering().objects.as_deref().filter(|_| summary.is_some());
    requests(page, objects);
    memory(page, objects);
    let job = broker.points.facts();
    let is_backup = broker.replicas.tiering().backup.is_some();
    let help = "The time between two restore points. Only `kagami backup run` has this gauge";
    let interval_ms = broker.config.current().tiering.restore_interval_ms;
    page.gauge("backup_interval_seconds", help).set(is_backup.then_some(interval_ms as f64 / 1e3));
    let help = "Losses of records at Kafka that nobody has accepted. Only `kagami backup run` has this gauge";
    page.gauge("backup_incidents", help)
        .set(job.as_ref().and_then(|it| it.incidents.as_ref()).map(|all| all.len() as f64));
    for (name, help, count) in [
        (
            "remote_swept_objects",
            "Objects that the sweep has deleted. Absent unless it runs here",
            job.as_ref().map(|it| it.swept_objects),
        ),
        (
            "remote_swept_bytes",
            "Bytes that the sweep has deleted. Absent unless it runs here",
            job.as_ref().map(|it| it.swept_bytes),
        ),
    ] {
        page.counter(name, help).set(count.map(|count| count as f64));
    }
}

fn logs(page: &mut Page<'_>, summary: Option<&TierSummary>) {
    let figures = summary.map(|summary| summary.figures).unwrap_or_default();
    let bytes = |figure: Option<i64>| figure.map(|figure| figure as f64);
    let now_ms = SystemClock::new().now_ms();
    for (name, help, value) in [
        (
            "remote_copy_complete_timestamp_seconds",
            "The bucket has the records that the partitions led here had at this Unix time",
            figures.lag_ms.map(|lag_ms| now_ms.saturating_sub(lag_ms) as f64 / 1e3),
        ),
        (
            "remote_copy_lag_bytes",
            "Bytes of the partitions led here that wait for an upload",
            bytes(figures.lag_bytes),
        ),
        (
            "remote_local_size_bytes",
            "Bytes of tiered replicas on this broker's disks",
            bytes(figures.local_bytes),
        ),
        (
            "remote_log_size_bytes",
            "Bytes of the partitions led here in the bucket",
            bytes(figures.remote_bytes),
        ),
    ] {
        page.gauge(name, help).set(summary.map(|_| value.unwrap_or(f64::NAN)));
    }
    let mut samples =
        page.gauge("remote_finding", "1 while this broker reports this finding of the tier, else 0");
    for code in ReasonCode::OF_THE_TIER.into_iter().chain([ReasonCode::LeaderImpaired]) {
        let is_found = summary.map(|summary| summary.reasons.iter().any(|reason| reason.code == code));
        samples.add(&[("code", code.name())], is_found.map(f64::from));
    }
}

fn requests(page: &mut Page<'_>, objects: Option<&Objects>) {
    let counters = objects.map(|objects| objects.store().counters());
    for (call, name, kind) in [
        (Call::Put, "copy", "PUT"),
        (Call::Get, "fetch", "GET"),
        (Call::List, "list", "LIST"),
        (Call::Delete, "delete", "DELETE"),
    ] {
        let help = format!("{kind} requests of this broker to the object store");
        page.counter(&format!("remote_{name}_requests"), &help)
            .set(counters.map(|it| it.requests(call) as f64));
        let help = format!("{kind} requests to the object store that failed");
        page.counter(&format!("remote_{name}_errors"), &help)
            .set(counters.map(|it| it.failures(call) as f64));
    }
    for (call, name, help) in [
        (Call::Put, "remote_copy_bytes", "Bytes that this broker has written to the object store"),
        (Call::Get, "remote_fetch_bytes", "Bytes that this broker has read from the object store"),
    ] {
        page.counter(name, help).set(counters.map(|it| it.bytes(call) as f64));
    }
}

fn memory(page: &mut Page<'_>, objects: Option<&Objects>) {
    let mut samples =
        page.gauge("remote_memory_bytes", "What upload, read and cache use of remote.log.memory.bytes");
    let Some(objects) = objects else { return };
    samples.add(&[("use", "upload")], objects.upload_memory().used_bytes() as f64);
    samples.add(&[("use", "read")], objects.read_memory().used_bytes() as f64);
    samples.add(&[("use", "cache")], objects.cached_bytes() as f64);
}
