//! The journal and the rounds both bring group offsets.

use kagami_tests::group_offset::GroupOffset;
use kagami_tests::transactional::Version;

use super::teller::*;
use super::*;

async fn commit_plainly(stage: &Stage, group: &str, offset: i64) -> Result<()> {
    GroupOffset { group, topic: INPUT }.commit(stage.paris.client.another(), offset, -1).await
}

/// A whole round begins and ends within this call.
async fn await_round(stage: &Stage) -> Result<()> {
    let first = offset_of(&stage.paris, "witness").await? + 1;
    for offset in first..first + 3 {
        commit_plainly(stage, "witness", offset as i64).await?;
        await_offset(&stage.berlin, "witness", offset).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_later_commit_wins_whether_a_round_or_the_journal_has_brought_it() -> Result<()> {
    let flags = format!("{PATIENT} --config mirror.groups.exclude=excluded");
    let mut stage = bank(small(), small(), &flags).await?;
    // A round may never see the transaction between two equal offsets.
    commit_plainly(&stage, "repeated", 5).await?;
    await_offset(&stage.berlin, "repeated", 5).await?;
    let plain = [("repeated", 5), ("reset", 1), ("advanced", 9)];
    for (name, offset) in plain {
        let mut teller = Teller::start(&stage.paris, name, Version::Two).await?;
        teller.book(&BOOKS[..1]).await?;
        teller.book(&BOOKS[..1]).await?;
        commit_plainly(&stage, name, offset).await?;
    }
    Teller::start(&stage.paris, "excluded", Version::Two).await?.book(&BOOKS).await?;
    let mut lowered = Teller::start(&stage.paris, "lowered", Version::One).await?;
    commit_plainly(&stage, "lowered", 7).await?;
    await_round(&stage).await?;
    assert_eq!(offset_of(&stage.berlin, "lowered").await?, 7);
    lowered.write(&BOOKS).await?;
    let _commit = lowered.commit_until(&stage.paris, STORED).await?;

    lose(&mut stage.paris)?;
    // The stamps and the journal must come from the disk. A kill of the only replica would end the proof.
    stage.berlin.stop(1)?;
    stage.berlin.restart(1)?;
    stage.berlin.end(ORDERS, 0).await?;
    ensure_settled(&done(&stage, FAILOVER).await?, 1, 0)?;
    for (name, offset) in plain.into_iter().chain([("excluded", 0)]) {
        assert_eq!(offset_of(&stage.berlin, name).await? as i64, offset, "{name}");
    }
    ensure_booked(&mut stage.berlin, "lowered", 1).await
}

#[tokio::test]
async fn fallback_skips_no_input_whose_result_is_in_a_partition_far_behind() -> Result<()> {
    let flags = "--config mirror.sync.mode=fallback --config mirror.sync.timeout.ms=3000";
    let mut stage = bank(ClusterSpec::new(1, 2), small(), flags).await?;
    let (near, far) = ((ORDERS, 0), (ORDERS, 1));
    ensure!(
        stage.paris.leader(ORDERS, 0).await? != stage.paris.leader(ORDERS, 1).await?,
        "one broker leads both"
    );
    let mut teller = Teller::start(&stage.paris, "teller", Version::Two).await?;
    teller.write(&BOOKS).await?;
    // Only the decision waits, and no record.
    stage.sites.set_link(Link::Refused);
    teller.commit().await?;
    await_hold(&stage.sites, PARIS, "lifted").await?;
    stage.sites.set_link(LINE);
    await_hold(&stage.sites, PARIS, "holding").await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    teller.book(&BOOKS).await?;
    await_offset(&stage.berlin, "teller", 2).await?;

    let append = stage.berlin.place("mirror.append", far.0, far.1).await?;
    stage.berlin.faults(1).hold(&append)?;
    teller.book(&[far]).await?;
    // Berlin gets all of this transaction, but its offset would skip the input of the last one.
    teller.book(&[near]).await?;
    stage.caught_up(near.0, near.1).await?;
    lose(&mut stage.paris)?;

    assert_eq!(done(&stage, FAILOVER).await?["nothing_lost"], false);
    assert_eq!(bookings(&mut stage.berlin, "teller", near).await?, ["teller-0", "teller-1", "teller-3"]);
    assert_eq!(bookings(&mut stage.berlin, "teller", far).await?, values("teller", 2));
    assert_eq!(offset_of(&stage.berlin, "teller").await?, 2);
    Ok(())
}
