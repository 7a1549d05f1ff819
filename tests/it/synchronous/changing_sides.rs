//! Production moves while both sites live.

use kagami_tests::group_offset::GroupOffset;
use kagami_tests::transactional::Version;

use super::load::Load;
use super::teller::*;
use super::*;

#[tokio::test]
async fn a_failover_stops_a_living_source_until_an_undo() -> Result<()> {
    let mut stage = in_sync(&[(ORDERS, 1)], IMPATIENT).await?;
    let mut load = Load::start(&mut stage.paris, &[(ORDERS, 1)]).await?;
    load.goes_on().await?;
    let preview = stage.sites.kagami(&format!("{FAILOVER} --dry-run")).await?;
    ensure!(preview.contains("stop") && preview.contains("unsync"), "{preview}");

    stage.sites.set_link(Link::Silent);
    assert_eq!(done(&stage, FAILOVER).await?["nothing_lost"], true);
    // These offsets must not confirm the same offsets at paris.
    let copied = stage.berlin.write(ORDERS, 0, batch(&values("berlin", 50))).await?;
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["line down"])).await?;
    stage.sites.set_link(LINE);
    await_hold(&stage.sites, PARIS, "blocked").await?;
    let unsync = stage.sites.run("mirror unsync --cluster paris --mirror dr --force").await?;
    ensure!(unsync.code == 1 && unsync.errors.contains("HAS TAKEN OVER"), "{unsync:?}");
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["line back"])).await?;
    lose(&mut stage.paris)?;
    revive(&mut stage.paris)?;
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["restarted"])).await?;
    await_hold(&stage.sites, PARIS, "blocked").await?;
    // ListOffsets has no answer while the high watermark is below the start of the leader's epoch.
    let shown = stage.paris.client.fetch(ORDERS, 0, 0, false).await?.high_watermark;
    ensure!((0..=copied).contains(&shown), "paris shows {shown} records, and berlin has copied {copied}");
    load.ensure_kept_by(&mut stage.berlin).await?;

    done(&stage, "mirror failover --cluster berlin --undo --yes").await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    load.goes_on().await?;
    load.stop().await;
    load.ensure_kept_by(&mut stage.berlin).await
}

#[tokio::test]
async fn a_failover_says_which_requests_a_living_source_still_acknowledges() -> Result<()> {
    let mut stage = in_sync(&[(ORDERS, 1)], PATIENT).await?;
    stage.paris.write(ORDERS, 0, batch(&["shared"])).await?;
    let page = stage.sites.kagami(FAILOVER).await?;
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["acks=all"])).await?;
    let produced = stage.paris.client.produce_with(ORDERS, 0, batch(&["acks=1"]), 1, SHORT_WAIT_MS).await?;
    ensure!(produced.error_code == 0, "{produced:?}");
    assert_eq!(stage.paris.client.fetch(ORDERS, 0, 0, false).await?.high_watermark, 1);
    GroupOffset { group: "billing", topic: ORDERS }.commit(stage.paris.client.another(), 1, -1).await?;
    ensure!(page.contains("Offset commits still succeed") && page.contains("acks=1"), "{page}");
    Ok(())
}

#[tokio::test]
async fn a_failback_fails_the_produce_that_waits_and_ends_in_sync() -> Result<()> {
    let mut stage = in_sync(&[(ORDERS, 1)], PATIENT).await?;
    stage.paris.write(ORDERS, 0, batch(&["shared"])).await?;
    done(&stage, FAILOVER).await?;
    let mut client = stage.paris.client.another();
    client.dialer.timeouts.request = 4 * LIMIT;
    let waiting =
        tokio::spawn(async move { client.produce_with(ORDERS, 0, batch(&["cut"]), -1, 120_000).await });
    eventually("paris appends the batch", LIMIT, || async {
        Ok((values_of(&stage.paris.replica(1, ORDERS, 0)?)?.len() == 2).then_some(()))
    })
    .await?;
    stage.berlin.write(ORDERS, 0, batch(&values("berlin", 3))).await?;

    let told = done(&stage, "mirror failback --cluster paris --from berlin --yes").await?;
    ensure!(told["cut"]["records"] == 1 && told["sync"]["state"] == "in_sync", "{told:#}");
    let answer = waiting.await??;
    ensure!(answer.error_code == ErrorCode::ReadOnlyTopic.code(), "{answer:?}");
    assert_eq!(await_sync(&stage.sites, PARIS, "in_sync").await?.1["mode"], "strict");
    await_no_hold(&stage, PARIS).await?;
    ensure_synchronous(&mut stage.berlin, &mut stage.paris, ORDERS).await?;
    assert_eq!(consumed(&mut stage.paris, ORDERS, 0).await?, consumed(&mut stage.berlin, ORDERS, 0).await?);
    stage.sites.kagami("mirror verify --cluster paris").await.map(drop)
}

#[tokio::test]
async fn a_switchover_there_and_back_ends_in_sync() -> Result<()> {
    let topics = [(ORDERS, 2), (PAYMENTS, 1)];
    let mut stage = in_sync(&topics, STRICT).await?;
    for (old, new) in [(PARIS, BERLIN), (BERLIN, PARIS)] {
        let source = if old == PARIS { &mut stage.paris } else { &mut stage.berlin };
        let mut load = Load::start(source, &topics).await?;
        load.goes_on().await?;
        stage.sites.kagami(&format!("status --cluster {new} --wait")).await?;
        let told = done(&stage, &format!("mirror switchover --cluster {new} --from {old} --yes")).await?;
        load.stop().await;
        let sync =
            json!({"mode": "strict", "state": "in_sync", "topics": [ORDERS, PAYMENTS], "reason": null});
        ensure!(told["sync"] == sync, "{told:#}");
        await_hold(&stage.sites, new, "holding").await?;
        await_no_hold(&stage, old).await?;
        let (source, copy) = match new {
            PARIS => (&mut stage.paris, &mut stage.berlin),
            _ => (&mut stage.berlin, &mut stage.paris),
        };
        load.ensure_kept_by(source).await?;
        ensure_synchronous(source, copy, ORDERS).await?;
    }
    ensure!(claims_nothing_lost(&stage).await?, "the claim does not return");
    Ok(())
}

#[tokio::test]
async fn a_failback_fences_the_commits_that_wait() -> Result<()> {
    let mut stage = bank(small(), small(), PATIENT).await?;
    let one = Teller::in_second_transaction(&stage.paris, "one", Version::One).await?;
    let two = Teller::in_second_transaction(&stage.paris, "two", Version::Two).await?;
    let stored = Teller::in_second_transaction(&stage.paris, "stored", Version::Two).await?;
    let stored = stored.commit_until(&stage.paris, STORED).await?;
    ensure_settled(&done(&stage, FAILOVER).await?, 1, 2)?;
    // Two decisions wait for berlin, and so do the markers of the third commit.
    let mut commits = [one.commit_meanwhile(), two.commit_meanwhile(), stored];
    stage.paris.faults(1).release(STORED)?;
    Teller::start(&stage.berlin, "one", Version::One).await?.book(&BOOKS).await?;
    commits.iter_mut().try_for_each(Commit::ensure_waits)?;

    let told = done(&stage, "mirror failback --cluster paris --from berlin --yes").await?;
    ensure!(told["sync"]["state"] == "in_sync", "{told:#}");
    for commit in commits {
        commit.ensure_fenced().await?;
    }
    for (name, count) in [("one", 2), ("two", 1), ("stored", 2)] {
        ensure_booked(&mut stage.berlin, name, count).await?;
        ensure_records(&mut stage.paris, name, count).await?;
        await_offset(&stage.paris, name, count).await?;
    }
    stage.sites.kagami("mirror verify --cluster paris").await.map(drop)
}

#[tokio::test]
async fn an_undo_lets_a_waiting_commit_succeed_and_the_next_failover_settles_anew() -> Result<()> {
    let mut stage = bank(small(), small(), PATIENT).await?;
    let teller = Teller::in_second_transaction(&stage.paris, "teller", Version::One).await?;
    ensure_settled(&done(&stage, FAILOVER).await?, 0, 1)?;
    let mut commit = teller.commit_meanwhile();
    ensure_booked(&mut stage.berlin, "teller", 1).await?;
    commit.ensure_waits()?;

    done(&stage, "mirror failover --cluster berlin --undo --yes").await?;
    let mut teller = commit.succeeds().await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    ensure_records(&mut stage.berlin, "teller", 2).await?;
    teller.write(&BOOKS).await?;
    let _commit = teller.commit_until(&stage.paris, STORED).await?;
    lose(&mut stage.paris)?;
    ensure_settled(&done(&stage, FAILOVER).await?, 1, 0)?;
    ensure_booked(&mut stage.berlin, "teller", 3).await
}

#[tokio::test]
async fn exactly_once_work_moves_there_and_back_and_is_still_protected() -> Result<()> {
    let mut stage = bank(small(), small(), STRICT).await?;
    for (old, new) in [(PARIS, BERLIN), (BERLIN, PARIS)] {
        let mut tellers = BusyTellers::start(if old == PARIS { &stage.paris } else { &stage.berlin }).await?;
        tellers.go_on().await?;
        stage.sites.kagami(&format!("status --cluster {new} --wait")).await?;
        let told = done(&stage, &format!("mirror switchover --cluster {new} --from {old} --yes")).await?;
        ensure!(told["sync"]["state"] == "in_sync", "{told:#}");
        tellers.ensure_kept_by(if new == PARIS { &mut stage.paris } else { &mut stage.berlin }).await?;
    }
    let mut teller = Teller::start(&stage.paris, "one", Version::One).await?;
    let booked = offset_of(&stage.paris, "one").await?;
    teller.write(&BOOKS).await?;
    let _commit = teller.commit_until(&stage.paris, STORED).await?;
    lose(&mut stage.paris)?;
    ensure_settled(&done(&stage, FAILOVER).await?, 1, 0)?;
    ensure_booked(&mut stage.berlin, "one", booked + 1).await
}
