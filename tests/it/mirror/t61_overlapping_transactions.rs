//! The transactions of two producers always overlap, so a transaction is open at every offset of the log.

use anyhow::Result;
use kagami_tests::client::Client;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::transactional::{Producer, Version, committed_in};

use crate::support::{LIMIT, MIRROR, Pair, Side, Wanted};

const TOPIC: &str = "orders";
const BACK: &str = "back";

async fn producer(side: &Side, name: &str) -> Result<Producer> {
    Producer::start(&side.bootstrap(), name, Version::Two, 600_000).await
}

/// What a read_committed consumer gets, once the last stable offset is `stable`.
async fn committed(side: &Side, stable: i64) -> Result<Vec<String>> {
    eventually(&format!("the last stable offset {stable}"), LIMIT, || async {
        let mut client = Client::new(&side.bootstrap());
        let found = client.end_offset(TOPIC, 0, true).await?;
        anyhow::ensure!(found == stable, "the last stable offset is {found}");
        let mut values = Vec::new();
        for fetched in client.fetch_all(TOPIC, 0, 0, Some(stable), true).await? {
            values.extend(committed_in(fetched, 0)?.values.into_iter().map(|(_, value)| value));
        }
        Ok(Some(values))
    })
    .await
}

/// The source has `a0 b1 A a2 B b3 A a4 B`, where a capital letter is a commit. The copy ends before `a4`, so `b3` is
/// open in the copy. Also returns the producer of `a4`.
async fn copied(brokers: ClusterSpec) -> Result<(Pair, Producer)> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), brokers).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    let (mut open, mut next) = (producer(&pair.source, "a").await?, producer(&pair.source, "b").await?);
    open.send(TOPIC, 0, &["0".to_owned()]).await?;
    for number in 1..=4 {
        next.send(TOPIC, 0, &[number.to_string()]).await?;
        open.end(true).await?;
        open.await_state("CompleteCommit").await?;
        std::mem::swap(&mut open, &mut next);
    }
    pair.mirror(TOPIC, 1).await?;
    assert_eq!(committed(&pair.here, 5).await?, ["0", "1", "2"]);
    Ok((pair, open))
}

async fn fail_over(here: &mut Side) -> Result<()> {
    here.remove(MIRROR, TOPIC).await?;
    here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    assert_eq!(committed(here, 8).await?, ["0", "1", "2"]);
    assert_eq!(here.end(TOPIC, 0).await?, 8, "the whole copy and one marker");
    Ok(())
}

#[tokio::test]
async fn a_failover_keeps_what_was_committed_and_the_failback_ends_equal() -> Result<()> {
    let (mut pair, _open) = copied(ClusterSpec::new(1, 3)).await?;
    pair.source.kill(1)?;
    fail_over(&mut pair.here).await?;
    let mut successor = producer(&pair.here, "a").await?;
    successor.send(TOPIC, 0, &["here".to_owned()]).await?;
    successor.end(true).await?;
    assert_eq!(committed(&pair.here, 10).await?, ["0", "1", "2", "here"]);

    pair.source.restart(1)?;
    committed(&pair.source, 7).await?;
    pair.source.create_mirror(BACK, &pair.here.bootstrap()).await?;
    pair.source.add(BACK, TOPIC).await?;
    assert_eq!(committed(&pair.source, 10).await?, ["0", "1", "2", "here"]);
    pair.equal_to_source(TOPIC, 0).await?;

    // The copied marker fences neither the producer nor its coordinator at home.
    pair.source.remove(BACK, TOPIC).await?;
    pair.source.await_partitions(BACK, TOPIC, 1, Wanted::Writable).await?;
    let mut at_home = producer(&pair.source, "b").await?;
    at_home.send(TOPIC, 0, &["home".to_owned()]).await?;
    at_home.end(true).await?;
    assert_eq!(committed(&pair.source, 12).await?, ["0", "1", "2", "here", "home"]);
    Ok(())
}

#[tokio::test]
async fn after_a_rehearsal_the_sources_commit_replaces_the_abort() -> Result<()> {
    let (mut pair, mut open) = copied(ClusterSpec::new(1, 1)).await?;
    fail_over(&mut pair.here).await?;
    open.end(true).await?;
    pair.here.add(MIRROR, TOPIC).await?;
    assert_eq!(committed(&pair.here, 10).await?, ["0", "1", "2", "3", "4"]);
    pair.equal_to_source(TOPIC, 0).await?;
    Ok(())
}
