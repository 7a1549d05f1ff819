//! Topics are made anew while the mirror does not look. All batches on both sides have the leader epoch 0.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use kagami_mirror::reason::ReasonCode;
use protocol::record_batch::BatchHeader;

use super::site::{LIMIT, Site};
use crate::eventually::eventually;

pub const WATCH: &str = "watch";
pub const SURVIVORS: [&str; 3] = ["idle", "aged", "compacted"];
/// Each is made anew in its own way.
const VICTIMS: [&str; 6] = ["between", "same-end", "paused", "overtaken", "shorter", "restarted"];
const UNPROVEN: &str = ReasonCode::ContinuityUnproven.text();
const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0.01")];
const SHORT_RETENTION_MS: &str = "7654321";

pub async fn only_a_topic_that_is_made_anew_fails(site: &mut Site) -> Result<()> {
    let all = [&VICTIMS[..], &SURVIVORS[..]].concat();
    for &topic in &all {
        let configs: &[_] = if topic == "compacted" { &COMPACTED } else { &[] };
        site.create(topic, if topic == "between" { 2 } else { 1 }, configs).await?;
        site.fill(topic, 0, "a b c").await?;
    }
    site.create_mirror(WATCH, &format!("--topic {}", all.join("|"))).await?;
    let mut copies = BTreeMap::new();
    for topic in all {
        site.await_equal(topic).await?;
        copies.insert(topic, site.here.fetch(topic, 0, 0, false).await?.records);
    }
    Box::pin(between_two_fetches(site)).await?;
    Box::pin(during_a_pause(site)).await?;

    site.cluster.kill(1)?;
    site.make_anew("restarted", 1, &[("retention.ms", SHORT_RETENTION_MS)]).await?;
    site.fill("restarted", 0, "a b c d e").await?;
    site.restart_broker().await?;
    site.await_failure("restarted", 0, "source log differs").await?;

    for topic in SURVIVORS {
        site.fill(topic, 0, "z").await?;
        site.await_equal(topic).await?;
    }
    eventually("the configs of the new topic are held back", LIMIT, || async {
        let log = site.cluster.log(1);
        let mut lines = log.lines().filter(|line| line.contains("a config that deletes more waits"));
        Ok(lines.any(|line| line.contains("restarted")).then_some(()))
    })
    .await?;
    ensure!(site.retention_ms("restarted").await? != SHORT_RETENTION_MS);
    for topic in VICTIMS {
        let now = site.here.fetch(topic, 0, 0, false).await?;
        ensure!(now.records == copies[topic], "the copy of {topic} has changed: {now:?}");
    }
    ensure!(site.here.end_offset("between", 1, false).await? == 0, "an empty partition took new records");

    // The way out that the reason names.
    site.kagami("topic delete --topic overtaken --yes").await?;
    site.mirror_verb("add --topic overtaken --wait", WATCH).await?;
    site.await_equal("overtaken").await
}

pub async fn a_copy_that_starts_at_the_end_notices_a_new_topic(site: &mut Site) -> Result<()> {
    site.create("quiet", 1, &[]).await?;
    site.fill("quiet", 0, "a b c").await?;
    site.create_mirror("late", "--topic quiet --config mirror.start.offset=latest").await?;
    site.await_equal("quiet").await?;
    ensure!(site.here.fetch("quiet", 0, 1, false).await?.records.is_empty(), "the copy has older records");
    site.mirror_verb("pause", "late").await?;
    site.make_anew("quiet", 1, &[]).await?;
    site.fill("quiet", 0, "v w x y z").await?;
    site.mirror_verb("resume", "late").await?;
    site.await_failure("quiet", 0, "source log differs").await
}

/// The fetcher gets no error. One topic brings records, and one only a log start that would cut the copy.
async fn between_two_fetches(site: &mut Site) -> Result<()> {
    // The refresh must not see the moment in which the name is free.
    let places = ["mirror.fetch", "mirror.configs.compare"].map(|place| format!("{place}@{WATCH}"));
    for place in &places {
        site.cluster.faults(1).hold(place)?;
        site.cluster.faults(1).reached(place).await?;
    }
    site.make_anew("between", 2, &[]).await?;
    site.fill("between", 0, "a b c d e").await?;
    site.fill("between", 1, "a").await?;
    site.make_anew("same-end", 1, &[]).await?;
    site.fill("same-end", 0, "a b c").await?;
    site.delete_below("same-end", 2).await?;
    places.iter().try_for_each(|place| site.cluster.faults(1).release(place))?;
    site.await_failure("between", 0, UNPROVEN).await?;
    site.await_failure("between", 1, "is still the one that is copied").await?;
    site.await_failure("same-end", 0, UNPROVEN).await
}

async fn during_a_pause(site: &mut Site) -> Result<()> {
    site.mirror_verb("pause", WATCH).await?;
    for (topic, keys) in [("paused", "a b c d e"), ("overtaken", "a b c d e"), ("shorter", "a")] {
        site.make_anew(topic, 1, &[]).await?;
        site.fill(topic, 0, keys).await?;
    }
    site.delete_below("overtaken", 4).await?;
    site.delete_below("aged", 3).await?;
    site.fill("aged", 0, "d").await?;
    eventually("the source's cleaner takes the last copied batch", LIMIT, || async {
        site.fill("compacted", 0, "c").await?;
        let rest = site.source.another().fetch("compacted", 0, 2, false).await?.records;
        Ok((BatchHeader::parse(&rest)?.base_offset > 2).then_some(()))
    })
    .await?;
    site.mirror_verb("resume --delete-older-records --yes", WATCH).await?;
    site.await_failure("paused", 0, "source log differs").await?;
    site.await_failure("overtaken", 0, UNPROVEN).await?;
    site.await_failure("shorter", 0, "source log is shorter").await
}
