//! The partition's leader is killed while a member holds records.

use std::time::Instant;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;

use super::member::*;
use crate::support::{LIMIT, Side, batch, values};

#[tokio::test]
async fn case_41_the_next_leader_delivers_what_was_not_acknowledged() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 3)).await?;
    create(&mut side, "jobs", 0, &[]).await?;
    side.write("jobs", 0, batch(&values("job", 6))).await?;
    let mut first = Member::connect(&mut side, "jobs", "first").await?;
    assert_eq!(first.receive().await?, [(0..6, 1)]);
    assert_eq!(first.acknowledge(0, &[ACCEPT, RELEASE, REJECT, ACCEPT]).await?, "NONE");

    let killed = side.leader("jobs", 0).await?;
    side.kill(killed)?;
    let deadline = Instant::now() + LIMIT;
    while side.leader("jobs", 0).await? == killed {
        ensure!(Instant::now() < deadline, "no new leader");
        tokio::time::sleep(PAUSE).await;
    }
    let mut second = Member::connect(&mut side, "jobs", "second").await?;
    assert_eq!(second.receive().await?, [(1..2, 2), (4..6, 1)]);
    assert_eq!(second.acknowledge(4, &[ACCEPT, ACCEPT]).await?, "NONE");
    Ok(())
}
