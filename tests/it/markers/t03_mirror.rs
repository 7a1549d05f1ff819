//! A topic becomes a mirror while transactions of this cluster are open in that topic.

use super::*;
use crate::support::{MIRROR, Pair, Wanted, batch, values};

#[tokio::test]
async fn markers_are_written_before_the_cut_and_left_out_after_the_cut() -> Result<()> {
    // The producers end their transactions, and the coordinator's search must not do so first.
    let here =
        ClusterSpec::new(1, 1).with("transaction.abort.timed.out.transaction.cleanup.interval.ms", "3600000");
    let mut pair = Pair::start(ClusterSpec::new(1, 1), here).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    pair.create_here(TOPIC, 1).await?;
    let here = &mut pair.here;
    let (early, late) = (Sender::start(here, "early").await?, Sender::start(here, "late").await?);
    done(here, early.produce(TOPIC, 0), ADDING).await?;
    done(here, late.produce(TOPIC, 0), ADDING).await?;

    // While the source is empty, the partition waits for its cut.
    here.add(MIRROR, TOPIC).await?;
    here.await_partitions(MIRROR, TOPIC, 1, Wanted::State("PREPARING")).await?;
    assert_eq!(error_in(&ask(here, early.produce(TOPIC, 1), ADDING).await?), ErrorCode::ReadOnlyTopic);
    assert_eq!(error_in(&ask(here, early.end(true), 5).await?), ErrorCode::InvalidTxnState);
    done(here, early.end(false), 5).await?;
    await_stable_offset(here, 1).await?;
    done(here, Sender { id: 1, ..early }.abort_marker(TOPIC, 0), 2).await?;
    assert_eq!(here.end(TOPIC, 0).await?, 3, "no marker for a producer without a transaction");

    pair.source.write(TOPIC, 0, batch(&values("source", 10))).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
    done(&mut pair.here, late.end(false), 5).await?;
    // The coordinator gives the next epoch only when all partitions have answered the marker.
    Sender::start(&mut pair.here, late.name).await?;
    pair.caught_up(TOPIC, 0).await?;
    pair.equal_to_source(TOPIC, 0).await?;
    Ok(())
}
