//! The packs of a backup against a bucket, with the product's uploads, sweeps and readers (ADR 192).

use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use broker_log::ProducerState;
use broker_metadata::MetadataCache;
use broker_tier::format::{BuiltObject, ObjectBuilder};
use broker_tier::inventory::Inventory;
use broker_tier::marks::mark_of;
use broker_tier::objects::{Objects, Rates};
use broker_tier::paths::{ObjectName, object_key};
use broker_tier::points::folders::whole_catalog;
use broker_tier::points::format::{PointName, Summary, TieredTopic, encode_footer};
use broker_tier::points::keeping::Keeping;
use broker_tier::points::reading::{summary_bytes, summary_within};
use broker_tier::points::rebuild::losses::{Losses, leave_out_lost};
use broker_tier::points::sweeping::{Deleted, MOST_REQUESTS, Sweeper};
use broker_tier::points::{needs_of, writing};
use broker_tier::reader::history::History;
use bytes::Bytes;
use common::ids::{LeaderEpoch, MetadataOffset, Offset, RunId, TopicIdPartition};
use common::metadata::tier::{OpenRun, PartitionTier, Run};
use common::process::concurrent::join_all;
use kagami_tests::long_history::LongHistory;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use protocol::record_batch::{BatchBuilder, EndTxnMarker};
use tokio::time::Instant;

use crate::object_store::{PATIENT, open};

const EPOCH: LeaderEpoch = LeaderEpoch(0);
const POINT_MS: i64 = 300_000;
const DAY_MS: i64 = 86_400_000;
const PACKS: &str = "/packs/";

struct Log {
    id: TopicIdPartition,
    run: Run,
    end: i64,
    producers: ProducerState,
    /// All that it has uploaded.
    batches: Vec<Bytes>,
}

impl Log {
    /// Each transaction spans two objects, and every second one is aborted.
    fn next_object(&mut self, place: usize) -> Result<BuiltObject> {
        let offset = self.end;
        self.end += 1;
        let batch = BatchBuilder::new().base_offset(offset).producer(7, 0, offset as i32 / 2).transactional();
        let batch = match offset % 2 {
            0 => batch.record(offset, None, Some(format!("value-{place}-{offset}.").as_bytes())),
            _ => batch
                .end_txn_marker(offset, EndTxnMarker { committed: offset % 4 == 1, coordinator_epoch: 0 }),
        };
        self.batches.push(batch.build());
        let mut builder = ObjectBuilder::new(Offset(offset), self.producers.clone()).naming_size(true);
        builder.push(self.batches.last().context("a batch")?.clone())?;
        let built = builder.finish(EPOCH, &[(EPOCH, Offset::ZERO)])?;
        self.producers = built.producers.clone();
        Ok(built)
    }
}

struct Backup {
    s3: S3,
    writer: Objects,
    history: LongHistory,
    logs: Vec<Log>,
    oldest_point: MetadataOffset,
}

fn objects(s3: &S3) -> Result<Objects> {
    Ok(Objects::new(open(s3.properties(), &[PATIENT])?, || Rates { copy: i64::MAX, fetch: i64::MAX }))
}

impl Backup {
    fn new(partitions: usize) -> Result<Backup> {
        let (s3, mut history, mut logs) = (S3::start()?, LongHistory::new(partitions, 0), Vec::new());
        let (tiers, term) = (&mut history.image.tiers, history.image.term);
        for (number, id) in (1..).map(RunId).zip(Vec::from_iter(tiers.partitions.keys().copied())) {
            let run = Run { owner: history.owner.clone(), number, term };
            let open_run = Some(OpenRun { run: run.clone(), leader_epoch: EPOCH });
            tiers
                .partitions
                .insert(id, Arc::new(PartitionTier { open_run, ..PartitionTier::empty(Offset::ZERO) }));
            tiers.last_run = Some(number);
            logs.push(Log {
                id,
                run,
                end: 0,
                producers: ProducerState::at(Offset::ZERO),
                batches: Vec::new(),
            });
        }
        Ok(Backup { writer: objects(&s3)?, s3, history, logs, oldest_point: MetadataOffset::ZERO })
    }

    fn tier(&self, place: usize) -> Result<Arc<PartitionTier>> {
        self.history.image.tier(self.logs[place].id).cloned().context("a tier")
    }

    fn tier_mut(&mut self, place: usize) -> Result<&mut PartitionTier> {
        self.history.image.tiers.partitions.get_mut(&self.logs[place].id).map(Arc::make_mut).context("a tier")
    }

    /// Before each of them, each log uploads one batch.
    async fn points(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            let built = self.logs.iter_mut().enumerate().map(|(place, log)| log.next_object(place));
            let built = built.collect::<Result<Vec<_>>>()?;
            let upload = |(log, built): (&Log, _)| (log.run.clone(), built);
            let uploads = Vec::from_iter(self.logs.iter().zip(&built).map(upload));
            let puts =
                uploads.iter().map(|(run, it)| self.writer.upload_shared(run, it, self.history.now_ms));
            join_all(Vec::from_iter(puts)).await.into_iter().collect::<Result<(), _>>()?;
            for (place, (run, built)) in uploads.into_iter().enumerate() {
                self.tier_mut(place)?.append(&run, built.object.name.end, mark_of(built.last_batch));
                self.writer.note_committed(&run, built.object);
            }
            self.write_point().await?;
            self.history.now_ms += POINT_MS;
        }
        Ok(())
    }

    async fn write_point(&mut self) -> Result<MetadataOffset> {
        let image = self.history.image.clone();
        let (offset, topics) = (image.offset, TieredTopic::all(&image, None));
        let point = PointName { owner: self.history.owner.clone(), offset, term: image.term };
        let summary = Summary {
            written_ms: 0,
            groups_read_at: offset,
            silent: Vec::new(),
            topics,
            moment: None,
            watch: None,
        };
        let (key, needs) = (point.key(), needs_of(&image));
        let mut parts =
            writing::encode(self.writer.store(), point, image, needs, summary, Vec::new()).await?;
        parts.push(encode_footer(1));
        self.writer.store().put(&key, parts).await?;
        self.history.list_point(100);
        Ok(offset)
    }

    async fn pass_window(&mut self) -> Result<()> {
        self.oldest_point = self.write_point().await?;
        Ok(())
    }

    async fn sweep(&self) -> Result<()> {
        let keeping = Keeping { oldest: self.oldest_point, newest: None, window_ms: DAY_MS, given_up: None };
        let (metadata, merging) =
            (MetadataCache::new(Arc::new(self.history.image.clone())), (self.history.now_ms, false));
        let (mut sweeper, mut deleted) = (Sweeper::new(MOST_REQUESTS), Deleted::default());
        Ok(sweeper.sweep_backup(&self.writer, &metadata, &keeping, merging, &mut deleted).await?)
    }

    async fn losses(&self) -> Result<Losses> {
        let checked = leave_out_lost(self.writer.store(), &mut self.history.image.clone(), |_, _| ()).await?;
        ensure!(checked.unchecked_offsets == 0);
        Ok(checked.losses)
    }

    /// The batches, the aborts and the open transactions must be those that were uploaded.
    async fn verify(&self, objects: &Objects, place: usize) -> Result<()> {
        let (tier, mut read) = (self.tier(place)?, Vec::new());
        let (history, mut at) = (History { objects, tier: &tier }, tier.log_start);
        while at < tier.remote_end {
            let (bytes, end) = history.batches_from(at).await?;
            read.extend(bytes);
            at = end;
        }
        ensure!(
            read == self.logs[place].batches[tier.log_start.0 as usize..].concat(),
            "log {place} differs"
        );
        let offsets = tier.log_start.0..tier.remote_end.0;
        let aborted = history.aborted_in(tier.log_start..tier.remote_end).await?;
        let markers = Vec::from_iter(aborted.iter().map(|it| it.last_offset.0));
        ensure!(markers == Vec::from_iter(offsets.clone().filter(|it| it % 4 == 3)), "{markers:?}");
        for offset in offsets {
            let open = history.producers_at(Offset(offset + 1)).await?.open_transactions().count();
            ensure!(open == usize::from(offset % 2 == 0), "{open} transactions are open behind {offset}");
        }
        Ok(())
    }

    async fn verify_all(&self) -> Result<()> {
        let reader = objects(&self.s3)?;
        for place in 0..self.logs.len() {
            self.verify(&reader, place).await?;
        }
        Ok(())
    }

    /// The first key with this value, and the value's position.
    fn find(&self, value: &str) -> Option<(String, usize)> {
        let position =
            |key: &str| self.s3.object(key)?.windows(value.len()).position(|it| it == value.as_bytes());
        self.s3.keys("/logs/").into_iter().find_map(|key| position(&key).map(|at| (key, at)))
    }

    /// The packs, and the other objects of the logs.
    fn counts(&self) -> (usize, usize) {
        let packs = self.s3.keys(PACKS).len();
        (packs, self.s3.keys("/logs/").len() - packs)
    }
}

#[tokio::test]
async fn the_uploads_of_a_point_share_a_pack_and_each_log_gets_its_own_object_after_a_day() -> Result<()> {
    let mut backup = Backup::new(3)?;
    backup.points(8).await?;
    assert_eq!(backup.counts(), (8, 0));
    backup.verify_all().await?;
    backup.sweep().await?;
    assert_eq!(backup.counts(), (1, 0));
    backup.verify_all().await?;
    backup.points(2).await?;
    backup.history.now_ms += DAY_MS;
    backup.sweep().await?;
    assert_eq!(backup.counts(), (0, 3));
    backup.verify_all().await
}

#[tokio::test]
async fn a_reader_with_an_old_listing_reads_what_a_sweep_has_merged_since() -> Result<()> {
    for passed_ms in [0, DAY_MS] {
        let mut backup = Backup::new(1)?;
        backup.points(8).await?;
        let (run, end) = (backup.logs[0].run.clone(), backup.tier(0)?.remote_end);
        let [of_pieces, of_blocks, resuming] =
            [objects(&backup.s3)?, objects(&backup.s3)?, objects(&backup.s3)?];
        of_pieces.piece_at(&run, Offset::ZERO..end).await?;
        resuming.piece_at(&run, Offset::ZERO..Offset(4)).await?;
        let object =
            of_blocks.piece_at(&run, Offset(3)..end).await?.and_then(|it| it.object).context("an object")?;
        let trailer = of_blocks.trailer(&run, object).await?;
        backup.history.now_ms += passed_ms;
        backup.sweep().await?;

        backup.verify(&of_pieces, 0).await?;
        assert!(resuming.piece_at(&run, Offset(4)..end).await?.is_some_and(|piece| piece.object.is_some()));
        let memory = of_blocks.read_memory().reserve(1).await;
        assert_eq!(
            of_blocks.read_blocks(&run, &object.name, &trailer.blocks, memory).await?,
            backup.logs[0].batches[3]
        );
        assert_eq!(of_blocks.check(&run, object).await?, trailer);
    }
    Ok(())
}

#[tokio::test]
async fn erased_records_leave_with_the_window_although_they_share_packs_and_have_newer_neighbours()
-> Result<()> {
    let mut backup = Backup::new(2)?;
    backup.points(4).await?;
    backup.tier_mut(0)?.move_start(Offset(4));
    backup.points(4).await?;
    backup.sweep().await?;
    assert!(backup.counts() == (1, 0) && backup.find("value-0-2.").is_some(), "the window keeps them");
    backup.pass_window().await?;
    backup.sweep().await?;
    assert_eq!(backup.find("value-0-2."), None);
    backup.verify_all().await
}

#[tokio::test]
async fn a_sweep_that_fails_at_any_request_loses_nothing_and_the_next_one_ends_its_work() -> Result<()> {
    for (call, keys) in
        [(Call::Get, PACKS), (Call::Put, "/logs/"), (Call::Get, "/logs/0"), (Call::Delete, PACKS)]
    {
        let mut backup = Backup::new(2)?;
        backup.points(4).await?;
        backup.history.now_ms += DAY_MS;
        backup.s3.inject(Rule::of(Fault::Deny).call(call).keys_with(keys));
        assert!(backup.sweep().await.is_err() && backup.counts().0 == 4, "{call:?} {keys}");
        backup.s3.heal();
        backup.points(2).await?;
        backup.verify_all().await?;
        backup.sweep().await?;
        assert_eq!(backup.counts().0, 0);
        backup.verify_all().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_lost_or_cut_pack_is_a_loss_and_one_damaged_index_is_none() -> Result<()> {
    let mut backup = Backup::new(2)?;
    backup.points(4).await?;
    let (key, second) = backup.find("value-1-2.").context("a pack")?;
    let (bytes, lost): (_, Vec<Range<Offset>>) =
        (backup.s3.delete(&key)?, Vec::from_iter(Some(Offset(2)..Offset(3))));
    assert_eq!(backup.losses().await?, backup.logs.iter().map(|log| (log.id, lost.clone())).collect());
    backup.s3.put(&key, bytes.clone());
    backup.s3.flip_bit(&key, 9)?;
    backup.verify_all().await?;

    backup.s3.put(&key, bytes.slice(..second));
    assert_eq!(backup.losses().await?, Losses::from([(backup.logs[1].id, lost)]));
    backup.history.now_ms += DAY_MS;
    backup.sweep().await?;
    assert_eq!(backup.s3.keys(PACKS), std::slice::from_ref(&key), "the sweep has not seen all that it had");
    backup.s3.age(PACKS, std::time::Duration::from_millis(2 * DAY_MS.unsigned_abs()));
    backup.writer = objects(&backup.s3)?;
    backup.sweep().await?;
    assert_eq!(backup.counts().0, 0);
    backup.verify(&objects(&backup.s3)?, 0).await
}

#[tokio::test]
async fn a_damaged_member_is_kept_apart_and_spoils_no_other() -> Result<()> {
    let mut backup = Backup::new(2)?;
    backup.points(8).await?;
    let (key, position) = backup.find("value-0-2.").context("a pack")?;
    backup.s3.flip_bit(&key, position)?;
    backup.sweep().await?;
    assert_eq!(backup.counts(), (1, 1));
    assert!(backup.verify(&objects(&backup.s3)?, 0).await.is_err());
    let (key, position) = backup.find("walue-0-2.").context("the damaged member")?;
    backup.s3.flip_bit(&key, position)?;
    backup.verify_all().await
}

#[tokio::test]
async fn a_commit_costs_no_listing_although_the_cache_has_room_for_few_pieces() -> Result<()> {
    let mut backup = Backup::new(200)?;
    let store = open(backup.s3.properties(), &[PATIENT, ("remote.log.memory.bytes", "8388608")])?;
    backup.writer = Objects::new(store, || Rates { copy: i64::MAX, fetch: i64::MAX });
    let (mut inventories, mut listings) = (Vec::from_iter((0..200).map(|_| Inventory::default())), 0);
    backup.points(12).await?;
    for round in 0..3 {
        listings = backup.s3.requests(Call::List, "");
        for (place, inventory) in inventories.iter_mut().enumerate() {
            backup.tier_mut(place)?.move_start(Offset(1));
            inventory.update(&backup.writer, &*backup.tier(place)?, Instant::now()).await?;
        }
        backup.points(usize::from(round < 2)).await?;
    }
    assert_eq!(backup.s3.requests(Call::List, ""), listings);
    let size_bytes = backup.writer.size_bytes(&backup.logs[0].run, Offset(1)..Offset(14)).await?;
    assert_eq!(inventories[0].size_bytes(), Some(size_bytes));
    Ok(())
}

/// PUTs and LISTs, which have one price, and GETs.
#[derive(Clone, Copy, Debug)]
struct Requests(f64, f64);

impl Requests {
    fn dollars(self, times: usize) -> f64 {
        (self.0 * 5.0 + self.1 * 0.4) * times as f64 / 1e6
    }
}

/// The test has a tenth of 3,000 partitions, and pages of a tenth, so its listings have as many pages.
const SCALE: usize = 10;
const POINTS_IN_WINDOW: usize = 2_016;
const POINTS_IN_HOUR: usize = 12;

impl Backup {
    /// What the requests since the start would be at the full size.
    fn scaled(&self) -> Requests {
        let count = |call, part: &str| self.s3.requests(call, part) as f64;
        let more = |call, part, factor: usize| count(call, part) * (factor - 1) as f64;
        let reads = more(Call::Get, "/logs/0", SCALE)
            + more(Call::Get, "/points/", POINTS_IN_WINDOW / POINTS_IN_HOUR);
        // The points of a window fill three pages.
        let writes = more(Call::Put, "/logs/0", SCALE) + more(Call::List, "/points/", 3);
        Requests(count(Call::Put, "") + count(Call::List, "") + writes, count(Call::Get, "") + reads)
    }

    fn since(&self, before: &mut Requests) -> Requests {
        let Requests(writes, reads) = std::mem::replace(before, self.scaled());
        Requests(before.0 - writes, before.1 - reads)
    }

    /// Each log has an object for each of these days. Nothing reads them.
    fn fill(&mut self, days: i64) {
        for (log, day) in self.logs.iter().flat_map(|log| (0..days).map(move |day| (log, day))) {
            let (first, end, size_bytes) = (Offset(4 * day), Offset(4 * day + 4), Some(1));
            let name = ObjectName {
                first,
                end,
                epoch: EPOCH,
                newest_timestamp_ms: 0,
                crc: 0,
                batch_bytes: None,
                size_bytes,
            };
            self.s3.put(&object_key(&log.run, &name), "-");
        }
        self.logs
            .iter_mut()
            .for_each(|log| (log.end, log.producers) = (4 * days, ProducerState::at(Offset(4 * days))));
    }

    /// As the check and the process read the store: the list of the points twice, all summaries, and all objects.
    async fn check(&self) -> Result<()> {
        let store = self.writer.store();
        whole_catalog(store).await?;
        let catalog = whole_catalog(store).await?;
        let points = Vec::from_iter(catalog.of(&self.history.owner));
        let bytes = summary_bytes(store, points.last().context("a point")?).await;
        for point in &points[1..] {
            summary_within(store, point, bytes).await?;
        }
        ensure!(self.losses().await?.is_empty());
        Ok(())
    }
}

/// It runs the last hour of a day against a store that is full, and multiplies each step by its number in a month.
#[tokio::test]
#[allow(clippy::print_stdout)]
async fn a_month_of_3_000_slow_partitions_costs_15_dollars_and_keeps_fewer_than_400_000_objects() -> Result<()>
{
    /// What the process does by the clock: `running`, `owner`, the acceptances, and the test reads of the newest point
    /// and of one log each minute. That one needs up to three listings of its run, and as many of the packs.
    const BY_THE_CLOCK: Requests =
        Requests(259_200.0 + 8_640.0 + 6.0 * 43_200.0, 259_200.0 + 10.0 * 86_400.0 + 6.0 * 43_200.0);
    for (kept, days) in [("Kafka's week", 7 + 7), ("--keep 90d", 90 + 7)] {
        let mut backup = Backup::new(3_000 / SCALE)?;
        backup.s3.set_page_keys(1_000 / SCALE);
        backup.fill(days - 1);
        let mut before = backup.scaled();
        backup.points(POINTS_IN_HOUR).await?;
        let uploads = backup.since(&mut before);
        backup.check().await?;
        let check = backup.since(&mut before);
        backup.sweep().await?;
        let sweep = backup.since(&mut before);
        backup.history.now_ms += DAY_MS;
        backup.sweep().await?;
        let last_sweep = backup.since(&mut before);

        let objects = backup.counts().1 * SCALE + POINTS_IN_WINDOW + POINTS_IN_HOUR;
        // Each hour, the process also checks its backup. Each day, a leader lists its run to let an object expire.
        let hours = uploads.dollars(720) + check.dollars(720) + sweep.dollars(690) + last_sweep.dollars(30);
        let (run, checks) =
            (hours + Requests(3_000.0, 0.0).dollars(30) + BY_THE_CLOCK.dollars(1), check.dollars(2_880));
        println!("{kept}: {objects} objects, ${run:.2} for the run and ${checks:.2} for the checks");
        println!(
            "  an hour's uploads {uploads:?}, a check {check:?}, a sweep {sweep:?}, a day's last {last_sweep:?}"
        );
        assert!(objects < 400_000 && (run + checks).round() <= 15.0);
    }
    Ok(())
}
