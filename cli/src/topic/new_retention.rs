//! What the dry run of `topic alter` tells of the records that the new configs would delete.

use std::collections::BTreeMap;

use common::config::topic::deleting;
use common::process::clock::{Clock, SystemClock};
use kagami_mirror::past_retention::{PastRetention, Share};
use serde_json::json;

use super::configs;
use super::contents::{EARLIEST, offsets_since};
use crate::output;
use crate::session::Session;
use crate::words::some_of;

const RETENTION_MS: &str = "retention.ms";
const POLICY: &str = "cleanup.policy";

/// A value of `None` in `changes` deletes the key.
pub async fn show(session: &mut Session, topics: &[&str], changes: &BTreeMap<String, Option<String>>) {
    let limit = |key: &str| changes.get(key)?.as_deref()?.trim().parse::<i64>().ok();
    if let Some(retention_ms) = limit(RETENTION_MS).filter(|ms| *ms >= 0) {
        let policy = changes.get(POLICY).and_then(Option::as_deref);
        let estimate = Box::pin(older_than(session, topics, retention_ms, policy)).await;
        output::fields(json!({ "past_retention": kagami_report::json::PastRetention::of(&estimate) }));
        match &estimate.lines()[..] {
            [] => println!("No record is past the new retention now."),
            lines => {
                println!("The new retention DELETES the records that are past it:\n  {}", lines.join("\n  "))
            }
        }
    }
    let is_told = |key: &str| {
        deleting::is_retention(key) && limit(key).is_some_and(|limit| limit < 0 || key == RETENTION_MS)
    };
    let others = some_of(deleting::keys().filter(|key| changes.contains_key(*key) && !is_told(key)));
    if !others.is_empty() {
        println!("A change of {others} can delete records. The dry run cannot count them.");
    }
}

async fn older_than(
    session: &mut Session,
    topics: &[&str],
    ms: i64,
    new_policy: Option<&str>,
) -> PastRetention {
    let names = Vec::from_iter(topics.iter().map(ToString::to_string));
    let configs = configs::of_topics(session, &names).await.unwrap_or_default();
    let (oldest_ms, mut estimate) =
        (SystemClock::new().now_ms().saturating_sub(ms).max(0), PastRetention::default());
    for topic in topics {
        let policy = new_policy.or_else(|| configs.get(*topic)?.as_ref().ok()?.get(POLICY)?.as_deref());
        if policy.is_some_and(|policy| !policy.contains("delete")) {
            continue;
        }
        let (mut all, mut kept) = (None, None);
        if !session.are_controllers() {
            session.renew();
            all = offsets_since(session, topic, EARLIEST).await;
            kept = offsets_since(session, topic, oldest_ms).await;
        }
        let past = all.zip(kept).map(|(all, kept)| (all - kept).max(0));
        estimate.add(topic, Share { past, all: all.unwrap_or(0) });
    }
    estimate
}
