//! A leader of paris stops answering, and keeps its connections open.

use super::*;

#[tokio::test]
async fn the_copy_finds_the_successor_of_a_leader_that_hangs() -> Result<()> {
    // Neither a refresh nor the time-out of a fetch comes to the rescue.
    let berlin = small().with("mirror.metadata.refresh.interval.ms", "3600000");
    let mut stage = Stage::start(ClusterSpec::new(1, 3), berlin).await?;
    synchronise(&mut stage, &[(ORDERS, 1)], &format!("{STRICT} --config request.timeout.ms=600000")).await?;
    stage.paris.write(ORDERS, 0, batch(&["before"])).await?;
    let (leader, follower) = (stage.paris.leader(ORDERS, 0).await?, stage.paris.follower(ORDERS, 0).await?);
    stage.paris.cluster.pause(leader)?;
    let survivor = Client::new(&stage.paris.cluster.broker_address(follower));
    let hanging = stage.paris.cluster.broker_address(leader);
    let offset = eventually("the successor acknowledges a record", LIMIT, || async {
        let mut client = survivor.another();
        ensure!(client.leader(ORDERS, 0).await? != hanging, "broker {leader} still leads");
        let produced = client.produce_with(ORDERS, 0, batch(&["after"]), -1, SHORT_WAIT_MS).await?;
        ensure!(produced.error_code == 0, "{produced:?}");
        Ok(Some(produced.base_offset))
    })
    .await?;
    ensure!(stage.berlin.end(ORDERS, 0).await? > offset, "the copy lacks offset {offset}");
    Ok(())
}
