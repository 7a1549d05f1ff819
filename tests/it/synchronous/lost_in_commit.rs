//! Paris dies while a transaction stands at each step of its commit.

use futures::future::try_join_all;
use kagami_tests::transactional::{Version, read_to_end};

use super::teller::*;
use super::*;

/// Berlin has stored a decision, and paris has not heard so.
const STORED_AT_BERLIN: &str = "mirror.commits.stored";
/// The tellers, named after the step of their second transaction. Berlin has the decision of these.
const KNOWN: [&str; 5] = ["acknowledged", "marked", "half_marked", "stored", "unanswered"];
/// Only paris has the decision of these.
const UNKNOWN: [&str; 3] = ["offered", "gathered", "prepared"];
const OPEN: &str = "open";

struct Steps {
    stage: Stage,
    commits: Vec<Commit>,
    /// The place of the marker that `half_marked` lacks.
    marker: String,
}

async fn stop_at_each_step(version: Version) -> Result<Steps> {
    let mut stage = bank(small(), small(), PATIENT).await?;
    // Only the journal brings the newest offsets.
    alter(&stage, "--config mirror.groups.sync.interval.ms=3600000").await?;
    let paris = &stage.paris;
    let starts = KNOWN.into_iter().chain(UNKNOWN).chain([OPEN]).map(|name| async move {
        let mut teller = Teller::start(paris, name, version).await?;
        teller.book(&BOOKS).await.map(|()| teller)
    });
    let mut tellers = try_join_all(starts).await?.into_iter();
    let mut next = async || {
        let mut teller = tellers.next().context("no further teller")?;
        teller.write(&BOOKS).await.map(|()| teller)
    };

    // From the last step to the first: a point stops no commit that has passed it.
    next().await?.commit().await?;
    let mut commits = vec![next().await?.commit_until(&stage.paris, MARKED).await?];
    let marker = stage.paris.place(MARKER, PAYMENTS, 0).await?;
    commits.push(next().await?.commit_until(&stage.paris, &marker).await?);
    assert_eq!(bookings(&mut stage.berlin, "half_marked", (ORDERS, 0)).await?, values("half_marked", 2));
    commits.push(next().await?.commit_until(&stage.paris, STORED).await?);
    commits.push(next().await?.commit_until(&stage.berlin, STORED_AT_BERLIN).await?);
    commits.push(next().await?.commit_until(&stage.paris, GATHERED).await?);
    stage.paris.faults(1).release(GATHERED)?;
    let gathered = next().await?;
    commits.push(gathered.commit_until(&stage.paris, GATHERED).await?);
    commits.push(next().await?.commit_until(&stage.paris, PREPARED).await?);
    next().await?;
    commits.iter_mut().try_for_each(Commit::ensure_waits)?;
    Ok(Steps { stage, commits, marker })
}

async fn lose_paris_at_each_step(version: Version) -> Result<()> {
    let Steps { mut stage, commits, .. } = stop_at_each_step(version).await?;
    let plain = stage.paris.write(ORDERS, 0, batch(&["plain"])).await?;
    lose(&mut stage.paris)?;
    drop(commits);
    stage.berlin.faults(1).release(STORED_AT_BERLIN)?;

    // The two commits that have all their markers are not open.
    let (committed, aborted) = (KNOWN.len() - 2, UNKNOWN.len() + 1);
    ensure_settled(&done(&stage, &format!("{FAILOVER} --dry-run")).await?, committed, aborted)?;
    assert!(offset_of(&stage.berlin, "stored").await? < 2, "the dry run has written an offset");
    let told = done(&stage, FAILOVER).await?;
    ensure_settled(&told, committed, aborted)?;
    let nothing = json!([]);
    ensure!(
        told["transactions"]["mixed"] == nothing && told["transactions"]["possibly_torn"] == nothing,
        "{told:#}"
    );
    for name in KNOWN {
        ensure_booked(&mut stage.berlin, name, 2).await?;
    }
    for name in UNKNOWN.into_iter().chain([OPEN]) {
        ensure_booked(&mut stage.berlin, name, 1).await?;
    }
    let last = read_to_end(&mut stage.berlin.client, ORDERS, 0).await?.pop();
    assert_eq!(last, Some((plain, "plain".to_owned())));

    for (name, count) in [("stored", 3), (OPEN, 2)] {
        Teller::start(&stage.berlin, name, version).await?.book(&BOOKS).await?;
        ensure_booked(&mut stage.berlin, name, count).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_transaction_of_version_1_is_whole_or_absent_with_its_offset() -> Result<()> {
    lose_paris_at_each_step(Version::One).await
}

#[tokio::test]
async fn a_transaction_of_version_2_is_whole_or_absent_with_its_offset() -> Result<()> {
    lose_paris_at_each_step(Version::Two).await
}

#[tokio::test]
async fn a_coordinator_that_returns_ends_each_commit() -> Result<()> {
    let Steps { mut stage, commits, marker } = stop_at_each_step(Version::Two).await?;
    stage.paris.kill(1)?;
    stage.berlin.faults(1).release(STORED_AT_BERLIN)?;
    for point in [PREPARED, GATHERED, STORED, &marker, MARKED] {
        stage.paris.faults(1).release(point)?;
    }
    stage.paris.restart(1)?;
    for commit in commits {
        commit.succeeds().await?;
    }

    lose(&mut stage.paris)?;
    ensure_settled(&done(&stage, FAILOVER).await?, 0, 1)?;
    for name in KNOWN.into_iter().chain(UNKNOWN) {
        ensure_booked(&mut stage.berlin, name, 2).await?;
    }
    ensure_booked(&mut stage.berlin, OPEN, 1).await
}
