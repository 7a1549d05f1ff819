//! The store lists objects that it does not give out: a lifecycle rule has archived them, or their KMS key is denied.

use std::time::Instant;

use anyhow::{Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::client::error_name;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, Rule, S3};

use super::mending::{LATEST_TIERED, await_corrupt, await_reason, objects};
use super::{
    EVICTING, TOPIC, await_eviction, committed_from, configure, fill, fill_and_evict, first_segment, spec,
    tiered_side,
};
use crate::share_delivery::member::{Member, move_to};
use crate::support::{LIMIT, Side};

const REFUSED: &str = "UNKNOWN_SERVER_ERROR";

fn archive(s3: &S3, key: &str) {
    s3.inject(Rule::of(Fault::Fail(403, "InvalidObjectState")).call(Call::Get).keys_with(key));
}

#[tokio::test]
async fn a_consumer_of_an_archived_object_gets_an_error_and_later_all_records() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 1).await?;
    let written = fill_and_evict(&mut side, TOPIC, "old", 20).await?;
    let (key, offsets) = objects(&s3).remove(0);
    archive(&s3, &key);
    eventually("an error for the consumer and for a search", LIMIT, || async {
        let mut client = side.client.another();
        let fetched = client.fetch(TOPIC, 0, 0, false).await?;
        let found = client.list_offset(TOPIC, 0, 0, 2_000).await?;
        let errors = [fetched.error_code, found.error_code].map(error_name);
        ensure!(errors == [REFUSED, REFUSED], "{errors:?}");
        Ok(Some(()))
    })
    .await?;
    await_reason(&side, ReasonCode::RemoteUnreachable, Some(&key)).await?;
    ensure!(committed_from(&mut side, TOPIC, offsets.end).await? == written[offsets.end as usize..]);

    s3.heal();
    await_reason(&side, ReasonCode::RemoteUnreachable, None).await?;
    eventually("the first records", LIMIT, || async {
        let fetched = side.client.another().fetch(TOPIC, 0, 0, false).await?;
        Ok((!fetched.records.is_empty()).then_some(()))
    })
    .await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    ensure!(side.lines(1, &["the bucket lacks records"]).is_empty(), "a refusal is no loss");
    Ok(())
}

#[tokio::test]
async fn a_share_consumer_of_an_archived_object_gets_an_error_and_loses_no_delivery() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 1).await?;
    fill_and_evict(&mut side, TOPIC, "old", 1).await?;
    archive(&s3, &objects(&s3)[0].0);
    move_to(&mut side, TOPIC, 0).await?;
    let mut member = Member::connect(&mut side, TOPIC, "member").await?;
    let (mut is_refused, deadline) = (false, Instant::now() + LIMIT);
    loop {
        let answer = member.connection.ask(member.request.clone()).await?;
        member.request.share_session_epoch += 1;
        ensure!(answer.error_code == 0 && Instant::now() < deadline, "{answer:?}");
        let Some(partition) = answer.responses.first().map(|topic| &topic.partitions[0]) else { continue };
        if let Some(run) = partition.acquired_records.first() {
            ensure!(is_refused && (run.first_offset, run.delivery_count) == (0, 1), "{answer:?}");
            return Ok(());
        }
        // A state of the group that cannot be loaded has the same code.
        let names_store = partition.error_message.as_ref().is_some_and(|why| why.contains("refuses to read"));
        if names_store && error_name(partition.error_code) == REFUSED {
            is_refused = true;
            s3.heal();
        }
    }
}

#[tokio::test]
async fn an_object_whose_reads_keep_failing_is_a_finding() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1).with("remote.log.store.timeout.ms", "500")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    fill_and_evict(&mut side, TOPIC, "old", 20).await?;
    let (key, offsets) = objects(&s3).remove(1);
    s3.inject(Rule::of(Fault::Fail(500, "InternalError")).call(Call::Get).keys_with(&key));
    let fetched = side.client.fetch(TOPIC, 0, offsets.start, false).await?;
    ensure!(fetched.error_code == 0 && fetched.records.is_empty(), "{fetched:?}");
    let words = format!("offset {} of orders-0", offsets.start);
    await_reason(&side, ReasonCode::RemoteUnreachable, Some(&words)).await?;

    s3.heal();
    await_reason(&side, ReasonCode::RemoteUnreachable, None).await
}

#[tokio::test]
async fn the_scrub_finds_archived_objects_and_a_flipped_bit_without_any_consumer() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1).with("log.scrub.interval.ms", "200")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    fill_and_evict(&mut side, TOPIC, "old", 20).await?;
    let objects = objects(&s3);
    archive(&s3, &objects[0].0);
    await_reason(&side, ReasonCode::RemoteUnreachable, Some("offset 0 of orders-0")).await?;

    // The archived object hides no damage of the others.
    objects[1..].iter().try_for_each(|(key, _)| s3.flip_bit(key, 100))?;
    await_reason(&side, ReasonCode::LogDamaged, Some("in the bucket")).await?;
    await_corrupt(&side, 1, objects[1].1.start).await?;

    side.delete_records(TOPIC, 0, objects[0].1.end).await?;
    await_reason(&side, ReasonCode::RemoteUnreachable, None).await
}

#[tokio::test]
async fn a_full_disk_keeps_its_records_until_the_store_gives_their_objects_out() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1).with("remote.log.store.timeout.ms", "500")).await?;
    side.faults(1).set_disk_fill(80)?;
    side.client.create_topic(TOPIC, 1, 1, &[]).await?;
    configure(&mut side, TOPIC, "remote.storage.enable", "true").await?;
    let mut written = Vec::new();
    for (status, code) in [(403, "AccessDenied"), (503, "SlowDown")] {
        let local_start = written.len() as i64;
        s3.inject(Rule::of(Fault::Fail(status, code)).call(Call::Get).keys_with("/logs/"));
        written.extend(fill(&mut side, TOPIC, code, 1).await?);
        side.client.await_offset(TOPIC, 0, LATEST_TIERED, local_start + 9, LIMIT).await?;
        await_reason(&side, ReasonCode::RemoteUnreachable, Some(code)).await?;
        assert_eq!(first_segment(&side, 1, TOPIC)?, local_start);

        s3.heal();
        await_eviction(&side, 1, TOPIC, local_start + 10).await?;
        await_reason(&side, ReasonCode::RemoteUnreachable, None).await?;
    }
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}

#[tokio::test]
async fn an_error_with_the_status_200_is_neither_an_empty_listing_nor_a_damaged_object() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1).with("remote.log.store.timeout.ms", "500")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let written = fill_and_evict(&mut side, TOPIC, "old", 20).await?;
    // A broker that starts knows no object yet.
    side.stop(1)?;
    s3.inject(Rule::of(Fault::Fail(200, "InternalError")).call(Call::List).keys_with("/logs/"));
    super::restoring::start(&mut side, &[1]).await?;
    let listings = s3.requests(Call::List, "/logs/") + 3;
    eventually("fetches that need a listing", LIMIT, || async {
        let fetched = side.client.another().fetch(TOPIC, 0, 0, false).await?;
        assert_ne!(error_name(fetched.error_code), "CORRUPT_MESSAGE");
        Ok((fetched.error_code == 0 && s3.requests(Call::List, "/logs/") >= listings).then_some(()))
    })
    .await?;
    s3.heal();
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);

    s3.inject(Rule::of(Fault::Fail(200, "InternalError")).call(Call::Get).keys_with("/owner"));
    await_reason(&side, ReasonCode::RemoteUnreachable, Some("InternalError")).await?;
    for words in ["the bucket lacks records", "is damaged"] {
        ensure!(side.lines(1, &[words]).is_empty(), "a failure of the store is no loss");
    }
    Ok(())
}
