//! PURE: the metric names of the first release. Their values come from the lines of today's metrics, so that nothing is
//! counted twice.

use std::fmt::Write as _;

use self::Value::{Milliseconds, Same, Sum};

enum Value {
    /// The same samples with the same labels.
    Same,
    /// Of the samples with this label.
    Sum(&'static str),
    /// Of a time in seconds; 0 without a sample.
    Milliseconds,
}

/// The old name and today's name, without prefix and `_total`.
const NAMES: &[(&str, &str, Value)] = &[
    ("brokers_active", "cluster_brokers", Sum(r#"state="active""#)),
    ("brokers_fenced", "cluster_brokers", Sum(r#"state="fenced""#)),
    ("bytes_in", "network_received_bytes", Same),
    ("bytes_out", "network_sent_bytes", Same),
    ("leader_partitions", "broker_leaders", Same),
    ("log_cleaner_last_failure_milliseconds", "log_cleaner_last_failure_timestamp_seconds", Milliseconds),
    ("mirror_config_sync_errors", "mirror_errors", Sum(r#"step="configs""#)),
    ("mirror_fetch_connection_errors", "mirror_errors", Sum(r#"step="fetch""#)),
    ("mirror_metadata_refresh_errors", "mirror_errors", Sum(r#"step="metadata""#)),
    ("partitions", "broker_replicas", Same),
    ("partitions", "cluster_partitions", Same),
    ("partitions_offline", "cluster_partitions_without_leader", Same),
    ("partitions_recovering", "cluster_recovering_partitions", Same),
    ("partitions_under_replicated", "cluster_under_replicated_partitions", Same),
    ("quorum_committed", "quorum_committed_offset", Same),
    ("quorum_log_end", "quorum_log_end_offset", Same),
    ("request_seconds", "request_duration_seconds", Same),
    ("topics", "cluster_topics", Same),
    ("under_replicated_partitions", "broker_under_replicated_partitions", Same),
];

/// The old metrics whose successors are on this page.
pub(super) fn lines(page: &str) -> String {
    let mut text = String::new();
    for (old, new, value) in NAMES {
        let (old, new) = (format!("kagami_{old}"), format!("kagami_{new}"));
        let Some((_, rest)) = page.split_once(&format!("\n# TYPE {new} ")) else { continue };
        let mut lines = rest.lines();
        let kind = lines.next().unwrap_or_default();
        let total = if kind == "counter" { "_total" } else { "" };
        let mut samples = lines.map_while(|line| line.strip_prefix(new.as_str()));
        // Writing into a string cannot fail.
        let _ = writeln!(text, "# HELP {old} Deprecated: use {new}{total}.\n# TYPE {old} {kind}");
        let _ = match value {
            Same => samples.try_for_each(|sample| writeln!(text, "{old}{sample}")),
            Sum(label) => {
                writeln!(text, "{old}{total} {}", sum(samples.filter(|sample| sample.contains(label))))
            }
            Milliseconds => writeln!(text, "{old} {}", (sum(samples) * 1_000.0).round()),
        };
    }
    text
}

fn sum<'a>(samples: impl Iterator<Item = &'a str>) -> f64 {
    let values = samples.filter_map(|sample| sample.rsplit(' ').next()?.parse::<f64>().ok());
    // `Iterator::sum` gives -0 for no values.
    values.fold(0.0, |sum, value| sum + value)
}
