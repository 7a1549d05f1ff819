//! A group finishes records during a rehearsal. The mirror then replaces these records while nobody fetches.

use anyhow::Result;
use kagami_tests::cluster::ClusterSpec;

use super::member::*;
use crate::support::{MIRROR, Pair, Wanted, batch, values};

/// In the first topic the start offset gets above the cut. In the second topic only acknowledgements do.
const TOPICS: [(&str, i8); 2] = [("ahead", ACCEPT), ("held", RELEASE)];

async fn kill_and_restart(pair: &mut Pair) -> Result<()> {
    pair.here.kill(1)?;
    pair.here.restart(1)?;
    for (topic, _) in TOPICS {
        pair.here.await_end(topic, 0, 30).await?;
    }
    Ok(())
}

#[tokio::test]
async fn c16_a_group_gets_the_records_that_replace_finished_records() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    for (topic, first_verdict) in TOPICS {
        pair.source.client.create_topic(topic, 1, 1, &[]).await?;
        pair.source.write(topic, 0, batch(&values("shared", 10))).await?;
        pair.mirror(topic, 1).await?;
        pair.caught_up(topic, 0).await?;
        pair.here.remove(MIRROR, topic).await?;
        pair.here.await_partitions(MIRROR, topic, 1, Wanted::Writable).await?;
        pair.here.write(topic, 0, batch(&values("rehearsed", 10))).await?;
        move_to(&mut pair.here, topic, 5).await?;
        let mut member = Member::connect(&mut pair.here, topic, "first").await?;
        assert_eq!(member.receive().await?, [(5..20, 1)]);
        assert_eq!(member.acknowledge(5, &[first_verdict]).await?, "NONE");
        assert_eq!(member.acknowledge(6, &[ACCEPT; 14]).await?, "NONE");
        drop(member);

        pair.source.write(topic, 0, batch(&values("real", 20))).await?;
        pair.mirror(topic, 1).await?;
        pair.caught_up(topic, 0).await?;
    }
    kill_and_restart(&mut pair).await?;
    let mut held = Member::connect(&mut pair.here, "held", "second").await?;
    assert_eq!(held.receive().await?, [(5..6, 2), (10..30, 1)]);
    let mut ahead = Member::connect(&mut pair.here, "ahead", "second").await?;
    assert_eq!(ahead.receive().await?, [(10..30, 1)]);
    assert_eq!(ahead.acknowledge(10, &[ACCEPT; 5]).await?, "NONE");

    kill_and_restart(&mut pair).await?;
    let mut ahead = Member::connect(&mut pair.here, "ahead", "third").await?;
    assert_eq!(ahead.receive().await?, [(15..30, 1)], "the next coordinator does not apply the cut again");
    Ok(())
}
