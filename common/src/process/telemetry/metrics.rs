//! The metrics of a process. Each part registers its own; those that both daemons have are here.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry};

use super::{Page, own_process};
use crate::process::clock::{Clock, SystemClock};

const PREFIX: &str = "kagami";

/// What the connections of one listener count. The default one counts for nobody.
#[derive(Clone, Debug, Default)]
pub struct NetworkMetrics {
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    pub connections: Gauge,
    pub connections_accepted: Counter,
    pub connections_refused: Counter,
    pub tls_handshakes_failed: Counter,
    pub logins_too_slow: Counter,
}

type Reader = Box<dyn Fn(&mut Page<'_>) + Send>;

/// All metrics of a process, with `kagami_` before their names. Clones share them.
#[derive(Clone)]
pub struct Metrics {
    registry: Arc<Mutex<Registry>>,
    readers: Arc<Mutex<Vec<Reader>>>,
    started_ms: i64,
    requests: RequestMetrics,
    network: NetworkFamilies,
}

/// The registry leaves out a family that has no sample yet. Our page describes every metric from the start.
#[derive(Debug)]
struct AlwaysDescribed<M>(M);

impl<M: EncodeMetric> EncodeMetric for AlwaysDescribed<M> {
    fn encode(&self, encoder: MetricEncoder<'_>) -> fmt::Result {
        self.0.encode(encoder)
    }

    fn metric_type(&self) -> MetricType {
        self.0.metric_type()
    }
}

impl Metrics {
    pub fn new() -> Metrics {
        let metrics = Metrics {
            registry: Arc::new(Mutex::new(Registry::with_prefix(PREFIX))),
            readers: Arc::default(),
            started_ms: SystemClock::new().now_ms(),
            requests: RequestMetrics::default(),
            network: NetworkFamilies::default(),
        };
        metrics.requests.register(&metrics);
        metrics.network.register(&metrics);
        metrics
    }

    /// Adds a metric that its owner counts. A counter's name is given without `_total`, a unit stands in the name.
    pub fn register(&self, name: &str, help: &str, metric: &(impl Metric + Clone)) {
        self.registry.lock().register(name, help, AlwaysDescribed(metric.clone()));
    }

    /// Adds metrics that are read at each scrape.
    pub fn on_scrape(&self, read: impl Fn(&mut Page<'_>) + Send + 'static) {
        self.readers.lock().push(Box::new(read));
    }

    /// Adds `node_info`.
    pub fn name_node(&self, cluster_id: &str, node_id: i32, role: &'static str) {
        let (cluster_id, node_id) = (cluster_id.to_owned(), node_id.to_string());
        self.on_scrape(move |page| {
            let version = env!("CARGO_PKG_VERSION");
            let labels =
                [("cluster_id", &*cluster_id), ("node_id", &*node_id), ("role", role), ("version", version)];
            page.gauge("node_info", "Always 1. The labels name this node and its version").add(&labels, 1.0);
        });
    }

    pub fn requests(&self) -> RequestMetrics {
        self.requests.clone()
    }

    /// What the connections of this listener count.
    pub fn network(&self, listener: &str) -> NetworkMetrics {
        self.network.of(listener)
    }

    /// The text that Prometheus reads.
    pub fn encode(&self) -> String {
        let mut text = String::new();
        own_process::write(&mut Page::new(&mut text, "process"), self.started_ms);
        for read in self.readers.lock().iter() {
            read(&mut Page::new(&mut text, PREFIX));
        }
        if encode(&mut text, &self.registry.lock()).is_err() {
            // Writing into a string does not fail; a metric of ours that cannot be written may.
            tracing::error!("a metric cannot be written");
        }
        text
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Metrics::new()
    }
}

type ApiLabel = [(&'static str, &'static str); 1];

/// Requests by API: how many, and how long until their answer was ready.
#[derive(Clone, Debug)]
pub struct RequestMetrics {
    requests: Family<ApiLabel, Counter>,
    seconds: Family<ApiLabel, Histogram, fn() -> Histogram>,
    errors: Family<[(&'static str, &'static str); 2], Counter>,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        RequestMetrics {
            requests: Family::default(),
            seconds: Family::new_with_constructor(new_histogram),
            errors: Family::default(),
        }
    }
}

/// From 0.1 ms, each bucket twice the former, to 26 s.
fn new_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.0001, 2.0, 19))
}

impl RequestMetrics {
    fn register(&self, metrics: &Metrics) {
        metrics.register("requests", "Requests that this node has answered", &self.requests);
        metrics.register("request_duration_seconds", "Seconds from a request to its answer", &self.seconds);
        metrics.register(
            "request_errors",
            "Answers of this node with an error, by the first error",
            &self.errors,
        );
    }

    pub fn observe(&self, api: &'static str, took: Duration) {
        let label = [("api", api)];
        self.requests.get_or_create(&label).inc();
        self.seconds.get_or_create(&label).observe(took.as_secs_f64());
    }

    /// A request counts once, with Kafka's name of its first error.
    pub fn observe_error(&self, api: &'static str, error: &'static str) {
        self.errors.get_or_create(&[("api", api), ("error", error)]).inc();
    }
}

type ListenerLabel = [(&'static str, String); 1];

#[derive(Clone, Debug, Default)]
struct NetworkFamilies {
    bytes_in: Family<ListenerLabel, Counter>,
    bytes_out: Family<ListenerLabel, Counter>,
    connections: Family<ListenerLabel, Gauge>,
    accepted: Family<ListenerLabel, Counter>,
    refused: Family<ListenerLabel, Counter>,
    handshakes_failed: Family<ListenerLabel, Counter>,
    too_slow: Family<ListenerLabel, Counter>,
}

impl NetworkFamilies {
    fn register(&self, metrics: &Metrics) {
        metrics.register("connections", "Open connections of a listener", &self.connections);
        for (name, help, counters) in [
            ("network_received_bytes", "Bytes of requests that a listener has read", &self.bytes_in),
            ("network_sent_bytes", "Bytes of answers that a listener has sent", &self.bytes_out),
            ("connections_accepted", "Connections that a listener has accepted", &self.accepted),
            ("connections_refused", "Connections that were over a limit of a listener", &self.refused),
            (
                "tls_handshakes_failed",
                "TLS handshakes that a listener or a client refused",
                &self.handshakes_failed,
            ),
            (
                "logins_too_slow",
                "Connections that a listener closed before their login ended",
                &self.too_slow,
            ),
        ] {
            metrics.register(name, help, counters);
        }
    }

    fn of(&self, listener: &str) -> NetworkMetrics {
        let label = [("listener", listener.to_owned())];
        NetworkMetrics {
            bytes_in: self.bytes_in.get_or_create(&label).clone(),
            bytes_out: self.bytes_out.get_or_create(&label).clone(),
            connections: self.connections.get_or_create(&label).clone(),
            connections_accepted: self.accepted.get_or_create(&label).clone(),
            connections_refused: self.refused.get_or_create(&label).clone(),
            tls_handshakes_failed: self.handshakes_failed.get_or_create(&label).clone(),
            logins_too_slow: self.too_slow.get_or_create(&label).clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_bytes_show_under_their_labels() {
        let metrics = Metrics::new();
        let requests = metrics.requests();
        requests.observe("Produce", Duration::from_millis(3));
        requests.observe("Produce", Duration::from_millis(1));
        requests.observe_error("Fetch", "NOT_LEADER_OR_FOLLOWER");
        metrics.network("PLAINTEXT").bytes_in.inc_by(7);
        metrics.network("PLAINTEXT").bytes_in.inc_by(1);
        metrics.on_scrape(|page| page.gauge("partitions", "Partitions here").set(5.0));
        let text = metrics.encode();
        for line in [
            "kagami_requests_total{api=\"Produce\"} 2",
            "kagami_request_duration_seconds_count{api=\"Produce\"} 2",
            "kagami_request_errors_total{api=\"Fetch\",error=\"NOT_LEADER_OR_FOLLOWER\"} 1",
            "kagami_network_received_bytes_total{listener=\"PLAINTEXT\"} 8",
            "kagami_partitions 5",
            "# EOF",
        ] {
            assert!(text.lines().any(|written| written == line), "{line} in\n{text}");
        }
    }
}
