//! Both sites live, and berlin cannot reach paris.

use kagami_tests::transactional::{Producer, Version, batch_of, read_committed, read_to_end};
use protocol::record_batch::BatchBuilder;

use super::load::Load;
use super::teller::*;
use super::*;
use crate::http_api::{Api, spec};
use crate::recovery::remedies::{await_remedies, run_remedies};
use crate::share_delivery::member::{self, Member};

/// Consumers of the leader and of the follower, and ListOffsets.
async fn ensure_all_readers_end_at(paris: &mut Side, end: i64) -> Result<()> {
    for broker in paris.cluster.brokers() {
        let mut client = paris.client.another();
        client.assume_leader(ORDERS, 0, &paris.cluster.broker_address(broker));
        for committed in [false, true] {
            let fetched = client.fetch(ORDERS, 0, 0, committed).await?;
            let seen = values_of(&fetched.records)?.len() as i64;
            assert_eq!((fetched.error_code, fetched.high_watermark, seen), (0, end, end), "broker {broker}");
            assert_eq!(paris.client.end_offset(ORDERS, 0, committed).await?, end);
        }
    }
    Ok(())
}

#[tokio::test]
async fn nobody_sees_a_record_that_the_copy_lacks_and_other_topics_go_on() -> Result<()> {
    let paris = ClusterSpec::new(1, 2).with_racks().with("broker.session.timeout.ms", "30000");
    let mut stage = Stage::start(paris.with("replica.lag.time.max.ms", "30000"), small()).await?;
    member::create(&mut stage.paris, ORDERS, 0, &[]).await?;
    let flags = format!("{IMPATIENT} --config mirror.sync.topics={ORDERS}");
    synchronise(&mut stage, &[(ORDERS, 1), (PAYMENTS, 1)], &flags).await?;
    let identity = stage.paris.client.init_producer_id().await?;
    let numbered = |sequence, values: &[String]| {
        batch_of(BatchBuilder::new().producer(identity.id, identity.epoch, sequence), values)
    };
    let (early, late) = (values("early", 5), values("late", 5));
    stage.paris.write(ORDERS, 0, numbered(0, &early)).await?;
    let mut worker = Member::connect(&mut stage.paris, ORDERS, "worker").await?;
    assert_eq!(worker.receive().await?, [(0..5, 1)]);

    stage.sites.set_link(Link::Refused);
    let repeated = numbered(5, &late);
    for _ in 0..2 {
        ensure_waits(&stage.paris, ORDERS, 0, repeated.clone()).await?;
    }
    assert_eq!(values_of(&stage.paris.equal_replicas(ORDERS, 0).await?)?.len(), 10);
    assert_eq!(await_hold(&stage.sites, PARIS, "blocked").await?.0, 1);
    let leader = stage.paris.leader(ORDERS, 0).await?;
    stage.paris.await_gauge(leader, "mirror_sync_blocked_partitions", 1.0..=1.0).await?;
    run_remedies(&stage.sites, PARIS, "sync_blocked").await?;
    ensure_waits(&stage.paris, ORDERS, 0, repeated.clone()).await?;
    let refused = stage.paris.client.produce_with(ORDERS, 0, batch(&["acks=1"]), 1, SHORT_WAIT_MS).await?;
    ensure!(refused.error_code == ErrorCode::NotEnoughReplicas.code(), "{refused:?}");
    ensure_all_readers_end_at(&mut stage.paris, 5).await?;
    assert_eq!(worker.fetch().await?, []);
    let (code, sync) = await_sync(&stage.sites, BERLIN, "unknown").await?;
    ensure!(code == 1 && sync["reason"]["code"] == "sync_unknown", "exit code {code}: {sync}");

    stage.paris.write(PAYMENTS, 0, batch(&["plain"])).await?;
    let mut producer = Producer::start(stage.paris.client.another(), "teller", Version::Two, 60_000).await?;
    producer.send(PAYMENTS, 0, &values("booked", 2)).await?;
    producer.end(true).await?;
    assert_eq!(read_to_end(&mut stage.paris.client, PAYMENTS, 0).await?.len(), 3);

    stage.sites.set_link(LINE);
    assert_eq!(stage.paris.write(ORDERS, 0, repeated).await?, 5);
    let all = [early, late].concat();
    assert_eq!(consumed(&mut stage.berlin, ORDERS, 0).await?, all);
    assert_eq!(consumed(&mut stage.paris, ORDERS, 0).await?, all);
    ensure!(
        worker.receive().await?.iter().any(|(offsets, _)| offsets.contains(&5)),
        "the member skips records"
    );
    await_hold(&stage.sites, PARIS, "holding").await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await.map(drop)
}

#[tokio::test]
async fn the_printed_commands_of_a_copy_that_confirms_no_commit_show_who_waits() -> Result<()> {
    const CONFIRMING: &str = "mirror.commits.stored";
    let stage = bank(small(), small(), IMPATIENT).await?;
    let mut teller = Teller::start(&stage.paris, "teller", Version::Two).await?;
    teller.write(&BOOKS).await?;
    // Without the network link, the finding `source_silent` would take the place of `sync_unknown`.
    stage.berlin.faults(1).hold(CONFIRMING)?;
    let commit = teller.commit_meanwhile();
    let lines = await_remedies(&stage.sites, BERLIN, "sync_unknown").await?;
    stage.sites.run_until(&lines[0], |told| told.code == 1 && told.output.contains("blocked")).await?;
    stage.sites.kagami(&lines[1]).await?;
    stage.berlin.faults(1).release(CONFIRMING)?;
    commit.succeeds().await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await.map(drop)
}

#[tokio::test]
async fn commits_wait_for_the_line_and_other_transactions_go_on() -> Result<()> {
    const LOGS: &str = "logs";
    // All transactions have the same coordinator.
    let paris = small().with("transaction.state.log.num.partitions", "1");
    let mut stage = bank(paris, small(), IMPATIENT).await?;
    stage.paris.client.create_topic(LOGS, 1, 1, &[]).await?;
    let mut offered = Teller::start(&stage.paris, "offered", Version::One).await?;
    let mut stored = Teller::start(&stage.paris, "stored", Version::Two).await?;
    offered.write(&BOOKS).await?;
    stored.write(&BOOKS).await?;
    let mut stored = stored.commit_until(&stage.paris, STORED).await?;

    stage.sites.set_link(Link::Refused);
    let mut offered = offered.commit_meanwhile();
    // No record waits, only a decision.
    assert_eq!(await_hold(&stage.sites, PARIS, "blocked").await?.0, 1);
    let without_marker = stage.paris.replica(1, PAYMENTS, 0)?.len();
    stage.paris.faults(1).release(STORED)?;
    eventually("paris appends a marker", LIMIT, || async {
        Ok((stage.paris.replica(1, PAYMENTS, 0)?.len() > without_marker).then_some(()))
    })
    .await?;
    for (name, version) in [("one", Version::One), ("two", Version::Two)] {
        let mut other = Teller::start(&stage.paris, name, version).await?;
        other.book(&[(LOGS, 0)]).await?;
        other.book(&[(LOGS, 0)]).await?;
        assert_eq!(bookings(&mut stage.paris, name, (LOGS, 0)).await?, values(name, 2));
        assert_eq!(offset_of(&stage.paris, name).await?, 2);
    }
    offered.ensure_waits()?;
    stored.ensure_waits()?;
    for (topic, index) in BOOKS {
        assert_eq!(read_committed(&mut stage.paris.client, topic, index, 0).await?.values, []);
    }

    stage.sites.set_link(LINE);
    offered.succeeds().await?;
    stored.succeeds().await?;
    await_hold(&stage.sites, PARIS, "holding").await?;
    for name in ["offered", "stored"] {
        ensure_booked(&mut stage.paris, name, 1).await?;
        await_offset(&stage.berlin, name, 1).await?;
        ensure_records(&mut stage.berlin, name, 1).await?;
    }
    Ok(())
}

#[tokio::test]
async fn writes_and_commits_go_on_after_a_load_balancer_has_dropped_all_connections() -> Result<()> {
    // The time-out of a fetch does not come to the rescue.
    let mut stage = bank(small(), small(), &format!("{PATIENT} --config request.timeout.ms=600000")).await?;
    let mut teller = Teller::start(&stage.paris, "teller", Version::Two).await?;
    teller.book(&BOOKS).await?;
    stage.sites.set_link(Link::SilentBefore { time: tokio::time::Instant::now() });
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, INPUT).await?;
    teller.book(&BOOKS).await?;
    ensure_booked(&mut stage.paris, "teller", 2).await
}

#[tokio::test]
async fn fallback_goes_on_alone_rejoins_by_itself_and_never_claims() -> Result<()> {
    let flags = "--config mirror.sync.mode=fallback --config mirror.sync.timeout.ms=5000";
    let mut stage = in_sync(&[(ORDERS, 2)], flags).await?;
    let mut load = Load::start(&mut stage.paris, &[(ORDERS, 2)]).await?;
    load.goes_on().await?;
    ensure!(!claims_nothing_lost(&stage).await?, "fallback claims that nothing is lost");

    stage.sites.set_link(Link::Silent);
    let (code, hold) = await_hold(&stage.sites, PARIS, "lifted").await?;
    ensure!(code == 1 && hold["mode"] == "fallback", "exit code {code}: {hold}");
    stage.paris.await_gauge(1, "mirror_sync_lifted", 1.0..=1.0).await?;
    run_remedies(&stage.sites, PARIS, "sync_lifted").await?;
    load.goes_on().await?;

    stage.sites.set_link(LINE);
    await_hold(&stage.sites, PARIS, "holding").await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    load.goes_on().await?;
    load.stop().await;
    load.ensure_kept_by(&mut stage.berlin).await?;

    let told = done(&stage, FAILOVER).await?;
    ensure!(told["nothing_lost"] == false, "{told:#}");
    stage.paris.write(ORDERS, 0, batch(&["paris is not stopped"])).await.map(drop)
}

#[tokio::test]
async fn a_new_partition_and_a_new_topic_wait_from_their_first_record() -> Result<()> {
    let mut stage = Stage::start(small(), spec(1)).await?;
    stage.sites.set_link(LINE);
    stage.paris.client.create_topic(ORDERS, 1, 1, &[]).await?;
    let create =
        format!("mirror create --cluster berlin --mirror dr --source paris --topic 'orders.*' {STRICT}");
    stage.sites.kagami(&create).await?;
    eventually("the claim covers the pattern", LIMIT, || async {
        Ok((preview(&stage).await?["covers_patterns"] == true).then_some(()))
    })
    .await?;

    stage.sites.set_link(Link::Refused);
    stage.paris.add_second_partition(ORDERS).await?;
    ensure_waits(&stage.paris, ORDERS, 1, batch(&["first"])).await?;
    assert_eq!(stage.paris.end(ORDERS, 1).await?, 0);
    for topic in ["orders-new", PAYMENTS] {
        stage.paris.client.create_topic(topic, 1, 1, &[]).await?;
    }
    ensure_waits(&stage.paris, "orders-new", 0, batch(&["first"])).await?;
    stage.paris.write(PAYMENTS, 0, batch(&["outside the pattern"])).await?;
    let covers_all = |told: &Value| {
        told["nothing_lost"] == true
            && told["covers_patterns"] == true
            && told["sync_topics"] == json!([ORDERS])
    };
    let api = Api::of(&stage.berlin.cluster, 101);
    eventually("both dry runs", LIMIT, || async {
        let dry_run = json!({"kind": "failover", "dry_run": true});
        let (_, over_http) = api.send("POST /v1/mirrors/dr/operations", &dry_run).await?;
        let by_command = preview(&stage).await?;
        ensure!(covers_all(&by_command) && covers_all(&over_http), "{by_command:#}\n{over_http:#}");
        Ok(Some(()))
    })
    .await?;

    stage.sites.set_link(LINE);
    stage.paris.write(ORDERS, 1, batch(&["second"])).await?;
    assert_eq!(consumed(&mut stage.berlin, ORDERS, 1).await?, ["first", "second"]);
    let both =
        json!({"mode": "strict", "state": "in_sync", "topics": [ORDERS, "orders-new"], "reason": null});
    await_status(&stage.sites, BERLIN, |status| status["mirrors"][0]["sync"] == both).await?;
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, "orders-new").await?;
    assert_eq!(consumed(&mut stage.berlin, "orders-new", 0).await?[0], "first");
    let told = done(&stage, FAILOVER).await?;
    ensure!(told["nothing_lost"] == true && told["sync_topics"] == both["topics"], "{told:#}");
    ensure!(told["covers_patterns"] == true, "{told:#}");
    Ok(())
}

#[tokio::test]
async fn the_source_names_only_the_topics_whose_producers_are_blocked() -> Result<()> {
    let mut stage = Stage::small().await?;
    synchronise(&mut stage, &[(ORDERS, 1), (PAYMENTS, 1)], IMPATIENT).await?;
    stage.berlin.faults(1).hold("mirror.append")?;
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["waits"])).await?;
    await_hold(&stage.sites, PARIS, "blocked").await?;
    let (_, status) = stage.sites.json("status --cluster paris").await?;
    let mut findings = status["findings"].as_array().into_iter().flatten();
    let blocked = findings.find(|found| found["code"] == "sync_blocked").context("no finding")?;
    assert_eq!(blocked["problem"], format!("producers are blocked in 1 partition of {ORDERS}"));
    assert_eq!(blocked["topics"], json!([ORDERS]));
    Ok(())
}
