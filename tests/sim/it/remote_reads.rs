//! The reader of evicted offsets, over the broker's client and the tests' server.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use broker_log::{ProducerState, RemoteError, RemoteLog};
use broker_tier::format::ObjectBuilder;
use broker_tier::objects::Objects;
use broker_tier::paths::object_key;
use broker_tier::reader::Reader;
use bytes::Bytes;
use common::ids::{LeaderEpoch, Offset, ProducerId, RunId, TopicId, TopicIdPartition};
use common::metadata::tier::{PartitionTier, RemoteRange, Run};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use protocol::record_batch::{BatchBuilder, EndTxnMarker, batches};

use crate::object_store::{PATIENT, objects, open, run};

const LIMIT: Duration = Duration::from_secs(60);
const FETCH_BYTES: usize = 1 << 20;

struct Bucket {
    s3: S3,
    objects: Arc<Objects>,
    reader: Arc<Reader>,
}

impl Bucket {
    fn start(memory_bytes: u64) -> Result<Bucket> {
        let (s3, memory) = (S3::start()?, memory_bytes.to_string());
        let store = open(s3.properties(), &[PATIENT, ("remote.log.memory.bytes", memory.as_str())])?;
        let objects = Arc::new(objects(store));
        Ok(Bucket { s3, reader: Reader::new(objects.clone(), || true), objects })
    }

    /// Stores objects of so many batches, beginning with the batch at `first`. Returns their keys.
    fn put(&self, number: i64, log: &[Bytes], first: usize, each: usize) -> Result<Vec<String>> {
        let (mut producers, mut keys) = (ProducerState::at(Offset(0)), Vec::new());
        producers.replay(&log[..first].concat(), Offset(first as i64))?;
        for row in log[first..].chunks(each) {
            let mut builder = ObjectBuilder::new(producers.end_offset, producers);
            builder.push(row.concat().into())?;
            let built = builder.finish(LeaderEpoch(1), &[])?;
            let key = object_key(&numbered(number), &built.object.name);
            self.s3.put(&key, built.parts.concat());
            keys.push(key);
            producers = built.producers;
        }
        Ok(keys)
    }

    /// `ends` has the run and the end of each range.
    fn log(&self, partition: i32, ends: &[(i64, i64)]) -> Arc<dyn RemoteLog> {
        let mut tier = PartitionTier::empty(Offset(0));
        for &(number, end) in ends {
            tier.ranges.push(RemoteRange { run: numbered(number), from: tier.remote_end, end: Offset(end) });
            tier.remote_end = Offset(end);
        }
        self.reader.log(TopicIdPartition::new(TopicId::ZERO, partition), &Arc::new(tier))
    }

    async fn await_free_memory(&self) -> Result<()> {
        let is_free = || async { Ok((self.objects.read_memory().used_bytes() == 0).then_some(())) };
        eventually("free memory", LIMIT, is_free).await
    }
}

fn numbered(number: i64) -> Run {
    Run { number: RunId(number), ..run() }
}

fn span(offsets: Range<i64>) -> Range<Offset> {
    Offset(offsets.start)..Offset(offsets.end)
}

/// Each batch has one record, and its offset as its time.
fn plain(offsets: Range<i64>, value_bytes: usize) -> Vec<Bytes> {
    let value = vec![7; value_bytes];
    offsets
        .map(|offset| BatchBuilder::new().base_offset(offset).record(offset, None, Some(&value)).build())
        .collect()
}

async fn settled<T>(mut ask: impl FnMut() -> Result<T, RemoteError>) -> Result<T> {
    let asking = async {
        loop {
            match ask() {
                Ok(answer) => return Ok(answer),
                Err(RemoteError::NotNow(not_now)) => not_now.passed().await,
                Err(RemoteError::Damaged(why)) => bail!("damaged: {why}"),
            }
        }
    };
    tokio::time::timeout(LIMIT, asking).await?
}

/// Takes one batch with each read, and compares it.
async fn consume(log: &dyn RemoteLog, expected: &[Bytes], offsets: Range<i64>) -> Result<()> {
    for offset in offsets {
        let batch = &expected[offset as usize];
        let read = settled(|| log.batches(span(offset..expected.len() as i64), batch.len())).await?;
        assert!(read.context("batches")?.starts_with(batch), "at offset {offset}");
    }
    Ok(())
}

#[tokio::test]
async fn a_reader_that_goes_on_is_read_ahead_for_in_few_requests() -> Result<()> {
    let (bucket, all) = (Bucket::start(512 << 20)?, plain(0..96, 255 << 10));
    bucket.put(1, &all, 0, 48)?;
    let (log, gets) = (bucket.log(0, &[(1, 96)]), || bucket.s3.requests(Call::Get, ""));
    consume(&*log, &all, 0..1).await?;
    assert_eq!(gets(), 2, "a trailer and one piece");
    consume(&*log, &all, 1..2).await?;
    eventually("two more pieces", LIMIT, || async { Ok((gets() >= 4).then_some(())) }).await?;
    consume(&*log, &all, 2..96).await?;
    assert_eq!(gets(), 2 + 6);

    // A commit keeps the pieces, and a cut drops them.
    assert!(Arc::ptr_eq(&log, &bucket.log(0, &[(1, 96), (2, 97)])));
    let mut other = all[..90].to_vec();
    other.extend(plain(90..92, 1));
    bucket.put(2, &other, 90, 2)?;
    let after_cut = bucket.log(0, &[(1, 90), (2, 92)]);
    drop(log);
    bucket.await_free_memory().await?;
    assert_eq!(settled(|| after_cut.batches(span(89..92), FETCH_BYTES)).await?.as_ref(), Some(&all[89]));
    consume(&*after_cut, &other, 90..92).await
}

#[tokio::test]
async fn a_thousand_readers_share_little_memory_and_those_that_leave_free_it() -> Result<()> {
    let (bucket, all) = (Bucket::start(8 << 20)?, plain(0..4, 16 << 10));
    bucket.put(1, &all, 0, 2)?;
    let logs = Vec::from_iter((0..1_100).map(|partition| bucket.log(partition, &[(1, 4)])));
    // These alone want more than all memory, and never come back.
    for log in &logs[1_000..] {
        assert!(matches!(log.batches(span(0..4), FETCH_BYTES), Err(RemoteError::NotNow(_))));
    }
    futures::future::try_join_all(logs[..1_000].iter().map(|log| consume(&**log, &all, 0..4))).await?;
    let gets = bucket.s3.requests(Call::Get, "");
    assert!(gets < 4_000, "{gets} requests for 2,100 pieces");
    bucket.await_free_memory().await
}

fn transaction(marker_at: i64, committed: bool) -> Vec<Bytes> {
    let at = |offset: i64| BatchBuilder::new().base_offset(offset).producer(7, 0, 0);
    let mut log = vec![at(0).transactional().record(0, None, None).build()];
    log.extend(plain(1..marker_at, 1));
    log.push(at(marker_at).end_txn_marker(0, EndTxnMarker { committed, coordinator_epoch: 1 }).build());
    log
}

#[tokio::test]
async fn the_aborts_of_a_piece_count_in_the_memory_for_reads() -> Result<()> {
    let all = Vec::from_iter((0..2_000_i64).map(|offset| {
        let batch = BatchBuilder::new().base_offset(offset).producer(1, 0, 0);
        match offset % 2 {
            0 => batch.transactional().record(0, None, None).build(),
            _ => batch.end_txn_marker(0, EndTxnMarker { committed: false, coordinator_epoch: 1 }).build(),
        }
    }));
    let bucket = Bucket::start(512 << 20)?;
    bucket.put(1, &all, 0, 2_000)?;
    let log = bucket.log(0, &[(1, 2_000)]);
    let read = settled(|| log.batches(span(0..2_000), FETCH_BYTES)).await?.context("batches")?;
    // An abort has four numbers.
    assert!(bucket.objects.read_memory().used_bytes() >= read.len() as u64 + 1_000 * 32);
    assert_eq!(settled(|| log.aborted(span(0..2_000), Offset(2_000))).await?.found.len(), 1_000);
    drop((read, log));
    bucket.await_free_memory().await
}

#[tokio::test]
async fn aborts_come_from_later_objects_and_never_from_beyond_a_range() -> Result<()> {
    let (bucket, all) = (Bucket::start(512 << 20)?, transaction(79, false));
    let keys = bucket.put(1, &all, 0, 2)?;
    let markers = async |log: &dyn RemoteLog, end: i64| {
        let aborted = settled(|| log.aborted(span(0..1), Offset(end))).await?;
        anyhow::Ok((Vec::from_iter(aborted.found.iter().map(|one| one.last_offset.0)), aborted.is_complete))
    };

    let lost = bucket.s3.delete(&keys[20])?;
    let error = markers(&*bucket.log(0, &[(1, 80)]), 80).await.err().context("no records")?;
    assert!(error.to_string().starts_with("damaged"), "{error}");
    bucket.s3.put(&keys[20], lost);
    assert!(bucket.objects.gaps(&numbered(1), span(0..80)).await?.is_empty());

    let log = bucket.log(1, &[(1, 80)]);
    assert_eq!(markers(&*log, 80).await?, (vec![79], true));
    for offset in 0..80 {
        settled(|| log.batches(span(offset..80), FETCH_BYTES)).await?;
        let at_once = log.aborted(span(offset..offset + 1), Offset(80));
        assert!(at_once.is_ok_and(|aborted| aborted.found.len() == 1), "at offset {offset}");
    }
    for end in [0, 1, 2, 79, 80] {
        let state = settled(|| log.producers_at(Offset(end))).await?;
        let open = (1..80).contains(&end).then_some((Offset(0), ProducerId(7)));
        assert_eq!((state.end_offset, state.open_transactions().next()), (Offset(end), open));
    }

    assert_eq!(markers(&*bucket.log(1, &[(1, 79)]), 79).await?, (vec![], false));
    bucket.put(2, &transaction(79, true), 79, 1)?;
    assert_eq!(markers(&*bucket.log(1, &[(1, 79), (2, 80)]), 80).await?, (vec![], true));
    Ok(())
}

#[tokio::test]
async fn times_count_only_within_the_ranges_and_damage_is_told_from_an_outage() -> Result<()> {
    let (bucket, all) = (Bucket::start(512 << 20)?, plain(0..16, 255 << 10));
    let keys = bucket.put(1, &all, 0, 12)?;
    let log = bucket.log(0, &[(1, 14)]);
    assert_eq!(settled(|| log.newest_ms(span(0..14))).await?, Some(13));
    assert_eq!(settled(|| log.first_reaching(9, span(1..14))).await?, Some(Offset(8)));
    assert_eq!(settled(|| log.first_reaching(16, span(1..14))).await?, None);
    assert!(matches!(log.batches(span(14..16), FETCH_BYTES), Err(RemoteError::NotNow(_))), "no range");

    let mut damage = bucket.reader.damage();
    bucket.s3.flip_bit(&keys[0], 3 << 19)?;
    bucket.s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).times(2));
    let before = settled(|| log.batches(span(0..14), FETCH_BYTES)).await?.context("batches")?;
    assert_eq!(batches(&before).count(), 4);
    assert!(settled(|| log.batches(span(5..14), FETCH_BYTES)).await.is_err());
    let told = damage.try_recv()?;
    assert_eq!((told.run, told.offsets), (numbered(1), span(5..8)));
    consume(&*log, &all, 8..14).await
}
