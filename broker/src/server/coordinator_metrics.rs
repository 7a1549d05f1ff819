//! Gauges of coordinators, transactions and share groups. A scrape counts them, so requests pay nothing.

use common::process::clock::{Clock, SystemClock};
use common::process::telemetry::Page;

use crate::api::BrokerContext;
use broker_groups::transaction::Status;

/// Name, help and value. `None`: a shard is being loaded, and the count of the other shards would mislead.
type Reading = (&'static str, &'static str, Option<f64>);

pub(super) fn write(page: &mut Page<'_>, broker: &BrokerContext) {
    for (name, help, value) in transactions(broker).into_iter().chain(share_groups(broker)) {
        page.gauge(name, help).set(value.unwrap_or(f64::NAN));
    }
    let help = "Partitions of a coordinator that are led here and not served, because their last load failed";
    let mut samples = page.gauge("coordinator_partitions_failing", help);
    for (topic, partitions) in broker.failing_coordinator_partitions() {
        samples.add(&[("topic", topic)], partitions.len() as f64);
    }
}

fn transactions(broker: &BrokerContext) -> [Reading; 4] {
    let (shards, now_ms) = (broker.transactions.shards(), SystemClock::new().now_ms());
    let (mut ids, mut open, mut ending, mut oldest_ms) = (0.0, 0.0, 0.0, now_ms);
    for entry in shards.iter().flatten().flat_map(|shard| shard.entries()) {
        let transaction = &entry.transaction;
        ids += 1.0;
        match transaction.status {
            Status::Ongoing => open += 1.0,
            Status::Prepare(_) => ending += 1.0,
            Status::Empty | Status::Complete(_) => continue,
        }
        oldest_ms = oldest_ms.min(transaction.started_ms.unwrap_or(transaction.updated_ms));
    }
    let age = now_ms.saturating_sub(oldest_ms) as f64 / 1_000.0;
    [
        ("transactional_ids", "Transactional ids that this broker coordinates", ids),
        ("transactions_open", "Transactions that have begun and are not decided", open),
        ("transactions_ending", "Decided transactions that wait for their markers", ending),
        ("transaction_oldest_age_seconds", "Seconds since the oldest open or ending transaction began", age),
    ]
    .map(|(name, help, value)| (name, help, shards.is_some().then_some(value)))
}

fn share_groups(broker: &BrokerContext) -> [Reading; 6] {
    let sizes = broker.groups.share_group_sizes();
    let (groups, members) = sizes.map(|sizes| (sizes.len(), sizes.iter().sum::<usize>())).unzip();
    let (states, lent) = (broker.share_coordinator.state_count(), broker.share_delivery.counts());
    [
        ("share_groups", "Share groups that this broker coordinates", groups),
        ("share_group_members", "Members of the share groups that this broker coordinates", members),
        ("share_states", "Share-partitions whose state this broker stores as share coordinator", states),
        ("share_sessions", "Share sessions at this broker", Some(lent.sessions)),
        ("share_records_acquired", "Records of partitions led here that members hold", Some(lent.acquired)),
        ("share_records_given_up", "Records that wait for a dead-letter topic", Some(lent.given_up)),
    ]
    .map(|(name, help, count)| (name, help, count.map(|count| count as f64)))
}
