//! The journal in berlin's `__mirror_state`: what does not fit, and what keeps it small.

use std::collections::BTreeMap;

use kagami_tests::transactional::Version;

use super::teller::*;
use super::*;
use crate::support::{TOPIC_RESOURCE, records_of};

/// The first bytes of the keys: of a producer's records in a partition, and of a group offset.
const PART: &str = "\0\u{4}";
const GROUP_OFFSET: &str = "\0\u{5}";

fn berlin() -> ClusterSpec {
    small().with("mirror.state.topic.num.partitions", "1").with("log.cleaner.backoff.ms", "100")
}

async fn configure(berlin: &mut Side, key: &str, value: &str) -> Result<()> {
    let (code, why) = berlin.set_config(TOPIC_RESOURCE, STATE_TOPIC, key, value).await?;
    ensure!(code == ErrorCode::None, "{key}={value}: {why:?}");
    Ok(())
}

/// The number of records of this kind in the log, and how many of their keys have a value in the end.
fn records_and_entries(berlin: &Side, kind: &str) -> Result<(usize, usize)> {
    let mut records = records_of(&berlin.replica(1, STATE_TOPIC, 0)?)?;
    records.retain(|(_, key, _)| key.starts_with(kind));
    let last = BTreeMap::from_iter(records.iter().map(|(_, key, value)| (key, value)));
    Ok((records.len(), last.values().filter(|value| value.is_some()).count()))
}

async fn await_log(berlin: &Side, kind: &str, is_wanted: impl Fn(usize, usize) -> bool) -> Result<()> {
    eventually("a smaller journal", 2 * LIMIT, || async {
        let (records, entries) = records_and_entries(berlin, kind)?;
        ensure!(is_wanted(records, entries), "{records} records and {entries} entries");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_commit_that_fits_no_batch_waits_alone_and_the_status_names_the_config() -> Result<()> {
    let mut stage = bank(small(), berlin(), PATIENT).await?;
    let mut large = Teller::start(&stage.paris, "large", Version::Two).await?;
    let mut little = Teller::start(&stage.paris, "little", Version::Two).await?;
    configure(&mut stage.berlin, "max.message.bytes", "300").await?;
    large.write(&BOOKS).await?;
    let mut commit = large.commit_meanwhile();
    let names_config = |status: &Value| {
        let sync = &status["mirrors"][0]["sync"];
        sync["state"] == "unknown" && sync["reason"].to_string().contains("Raise max.message.bytes")
    };
    await_status(&stage.sites, BERLIN, names_config).await?;
    little.book(&BOOKS[..1]).await?;
    commit.ensure_waits()?;
    configure(&mut stage.berlin, "max.message.bytes", "1000000").await?;
    commit.succeeds().await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await.map(drop)
}

#[tokio::test]
#[ignore = "slow: a sweep runs every 30 s, and unit tests check its rule"]
async fn the_journal_is_compacted_and_swept_and_goes_with_the_mode() -> Result<()> {
    const COMMITS: usize = 40;
    let mut stage = bank(small(), berlin(), PATIENT).await?;
    let configs = stage.berlin.configs(TOPIC_RESOURCE, STATE_TOPIC, None).await?;
    assert_eq!(configs["segment.bytes"].as_deref(), Some("8388608"));
    configure(&mut stage.berlin, "internal.segment.bytes", "2000").await?;
    let mut teller = Teller::start(&stage.paris, "teller", Version::Two).await?;
    for _ in 0..COMMITS {
        teller.book(&BOOKS).await?;
    }
    await_log(&stage.berlin, GROUP_OFFSET, |records, entries| records < COMMITS / 2 && entries == 1).await?;
    await_log(&stage.berlin, PART, |_, entries| entries == 0).await?;
    alter(&stage, OFF).await?;
    await_log(&stage.berlin, GROUP_OFFSET, |_, entries| entries == 0).await
}
