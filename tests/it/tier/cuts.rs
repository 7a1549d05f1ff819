//! Failovers and failbacks of tiered topics.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::process::Outcome;
use kagami_tests::s3::{Fault, Rule, S3};
use kagami_tests::salvage;
use kagami_tests::sites::salvage_directory;
use kagami_tests::transactional::{Producer, Version, read_to_end};
use protocol::ErrorCode;
use serde_json::json;
use uuid::Uuid;

use super::{EVICTING, TOPIC, await_eviction, configure, fill, spec};
use crate::recovery::Stage;
use crate::support::{MIRROR, Pair, Side, Wanted, batch, values, values_of};

async fn turn_tiering_on(side: &mut Side) -> Result<()> {
    for (key, value) in EVICTING {
        configure(side, TOPIC, key, value).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_failback_cuts_a_commit_inside_an_evicted_object() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = Stage::start(spec(&s3, 1), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    let start = |name| Producer::start(stage.paris.client.another(), name, Version::Two, 600_000);
    let (mut kept, mut torn, mut late) = (start("kept").await?, start("torn").await?, start("late").await?);

    // The copy ends at offset 5, before the COMMIT of `torn`. Its failover aborts that transaction.
    kept.send(TOPIC, 0, &values("kept", 1)).await?;
    torn.send(TOPIC, 0, &values("torn", 3)).await?;
    kept.end(true).await?;
    stage.paris.await_end(TOPIC, 0, 5).await?;
    late.send(TOPIC, 0, &values("late", 1)).await?;
    torn.end(true).await?;
    stage.berlin.await_end(TOPIC, 0, 5).await?;
    let (code, done) = stage.sites.json("mirror failover --cluster berlin --all").await?;
    ensure!(code == 0, "{done:#}");
    stage.berlin.await_end(TOPIC, 0, 6).await?;
    late.end(true).await?;
    stage.paris.await_end(TOPIC, 0, 8).await?;
    turn_tiering_on(&mut stage.paris).await?;
    await_eviction(&stage.paris, 1, TOPIC, 8).await?;

    stage.sites.kagami("mirror create --cluster paris --mirror back --source berlin").await?;
    let failback = "mirror failback --cluster paris --from berlin --mirror back --topic orders";
    let counts =
        |told: &Outcome| told.code == 0 && told.output.contains("reopened        3 committed records");
    stage.sites.run_until(&format!("{failback} --dry-run"), counts).await?;
    let (code, done) = stage.sites.json(&format!("{failback} --yes")).await?;
    assert_eq!(
        json!([code, done["cut"]["records"], done["cut"]["reopened_records"]]),
        json!([0, 1, 3]),
        "{done:#}"
    );
    let saved = values_of(&salvage::batches(&salvage_directory(&stage.paris.cluster, 1), TOPIC, 0)?)?;
    ensure!(saved.starts_with(&[values("torn", 3), values("late", 1)].concat()), "{saved:?}");

    stage.paris.await_end(TOPIC, 0, 6).await?;
    assert_eq!(read_to_end(&mut stage.paris.client, TOPIC, 0).await?, [(0, "kept-0".to_owned())]);
    Ok(())
}

#[tokio::test]
async fn a_copy_resumes_and_fails_over_without_the_store_but_a_cut_into_the_bucket_waits() -> Result<()> {
    let s3 = S3::start()?;
    let mut pair = Pair::start(ClusterSpec::new(1, 1), spec(&s3, 1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    pair.mirror(TOPIC, 1).await?;
    turn_tiering_on(&mut pair.here).await?;
    fill(&mut pair.source, TOPIC, "old", 2).await?;
    await_eviction(&pair.here, 1, TOPIC, 20).await?;

    s3.inject(Rule::of(Fault::Hang));
    pair.here.kill(1)?;
    pair.here.restart(1)?;
    pair.source.write(TOPIC, 0, batch(&["copied"])).await?;
    assert_eq!(pair.caught_up(TOPIC, 0).await?, 21);
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    assert_eq!(pair.here.write(TOPIC, 0, batch(&["own"])).await?, 21);

    // The cut is allowed already when the store fails. After its restart the broker has no object in memory.
    s3.heal();
    await_eviction(&pair.here, 1, TOPIC, 22).await?;
    let faults = pair.here.faults(1);
    faults.hold("mirror.salvage.write")?;
    let (code, why) = pair.here.try_add_allowing(MIRROR, TOPIC, Uuid::nil(), (false, true)).await?;
    ensure!(code == ErrorCode::None, "{why}");
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::State("PREPARING")).await?;
    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).keys_with("/logs/"));
    pair.here.kill(1)?;
    faults.release("mirror.salvage.write")?;
    pair.here.restart(1)?;
    pair.here
        .await_described(MIRROR, "the cut waits for the store", |all| {
            all.iter().any(|it| it.reason.as_ref().is_some_and(|why| why.contains("cannot read them")))
        })
        .await?;
    assert_eq!(pair.here.end(TOPIC, 0).await?, 22);

    s3.heal();
    pair.here.await_end(TOPIC, 0, 21).await?;
    let saved = salvage::batches(&pair.here.cluster.data_directory(1).join("salvage"), TOPIC, 0)?;
    assert_eq!(values_of(&saved)?, ["own"]);
    pair.source.write(TOPIC, 0, batch(&["later"])).await?;
    assert_eq!(pair.caught_up(TOPIC, 0).await?, 22);
    Ok(())
}
