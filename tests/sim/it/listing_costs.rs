//! Counts the requests of a sweep, of a new leader and of a rebuild, against a bucket with a generated history (ADR 140).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use broker_log::ProducerState;
use broker_metadata::MetadataCache;
use broker_tier::examination::{RANGES_AT_ELECTION, examine};
use broker_tier::format::ObjectBuilder;
use broker_tier::inventory::Inventory;
use broker_tier::objects::Objects;
use broker_tier::owner_object::OwnerObject;
use broker_tier::paths::{ObjectName, object_key, owner_folder, owner_key, run_folder};
use broker_tier::points::format::{PointName, Summary, encode_footer};
use broker_tier::points::rebuild::losses::{Checked, leave_out_lost};
use broker_tier::points::sweeping::{Deleted, MOST_REQUESTS, Sweeper};
use broker_tier::points::{needs_of, reading, writing};
use broker_tier::reader::history::History;
use common::ids::{LeaderEpoch, Offset, Term, TopicIdPartition};
use common::metadata::tier::{PartitionTier, RemoteRange, Run};
use kagami_tests::long_history::LongHistory;
use kagami_tests::s3::{Call, Fault, IMAGINED_BYTES, Rule, S3};
use protocol::record_batch::BatchBuilder;
use tokio::time::Instant;

use crate::object_store::{PATIENT, objects, open};

/// One upload every five minutes.
const OBJECTS_A_WEEK: i64 = 2_016;
/// Short pages save no request, and spare the test the parsing of millions of keys.
const SHORT_PAGE: usize = 20;
const EPOCH: LeaderEpoch = LeaderEpoch(1);

fn name(offsets: Range<Offset>) -> ObjectName {
    ObjectName {
        first: offsets.start,
        end: offsets.end,
        epoch: EPOCH,
        newest_timestamp_ms: 0,
        crc: 0,
        batch_bytes: None,
        size_bytes: None,
    }
}

/// By the folder of each run: its offsets, and how many of them an object has.
struct Layout(BTreeMap<String, (Range<Offset>, i64)>);

impl Layout {
    fn key_after(&self, key: &str) -> Option<String> {
        let (own_folder, rest) = key.split_at(key.rfind('/').map_or(0, |at| at + 1));
        let key_at = |folder: &str, (offsets, step): &(Range<Offset>, i64), place: i64| {
            let first = offsets.start.plus(place * step);
            (first < offsets.end)
                .then(|| format!("{folder}{}", name(first..first.plus(*step).min(offsets.end))))
        };
        let within = self.0.get(own_folder).and_then(|run| {
            let first = if rest.is_empty() { 0 } else { rest.get(..20)?.parse::<i64>().ok()? };
            let place = (first - run.0.start.0).max(0) / run.1;
            (place..place + 2)
                .filter_map(|place| key_at(own_folder, run, place))
                .find(|next| next.as_str() > key)
        });
        within.or_else(|| {
            let (folder, run) = self.0.range::<str, _>((Bound::Excluded(key), Bound::Unbounded)).next()?;
            key_at(folder, run, 0)
        })
    }
}

struct Site {
    s3: S3,
    objects: Objects,
    history: LongHistory,
}

impl Site {
    fn new(partitions: usize, weeks: usize) -> Result<Site> {
        let (s3, history) = (S3::start()?, LongHistory::new(partitions, weeks));
        s3.put(
            &owner_key(&history.owner),
            OwnerObject { owner: history.owner.clone(), adopter: None }.encode(),
        );
        Ok(Site { objects: objects(open(s3.properties(), &[PATIENT])?), s3, history })
    }

    /// The run of a restart has one object. Only the last object of each log has bytes.
    fn fill_bucket(&self, objects_a_week: i64) -> Result<Arc<Layout>> {
        let mut layout = Layout(BTreeMap::new());
        for tier in self.history.image.tiers.partitions.values() {
            let last = tier.remote_end.plus(-1);
            for (range, count) in tier.ranges.iter().zip([1, objects_a_week].into_iter().cycle()) {
                let step = (range.end.0 - range.from.0) / count + 1;
                layout.0.insert(run_folder(&range.run), (range.from..range.end.min(last), step));
            }
            self.upload(&tier.range_at(last).context("a range")?.run, last)?;
        }
        let layout = Arc::new(layout);
        let of_store = layout.clone();
        self.s3.imagine(move |key| of_store.key_after(key));
        Ok(layout)
    }

    fn upload(&self, run: &Run, offset: Offset) -> Result<String> {
        let mut builder = ObjectBuilder::new(offset, ProducerState::at(offset));
        builder.push(BatchBuilder::new().base_offset(offset.0).record(0, None, None).build())?;
        let built = builder.finish(EPOCH, &[])?;
        let key = object_key(run, &built.object.name);
        self.s3.put(&key, built.parts.concat());
        Ok(key)
    }

    /// For the range of a restart. Returns its offsets.
    async fn lose(&self, range: &RemoteRange) -> Result<Range<Offset>> {
        self.objects.store().delete(&[object_key(&range.run, &name(range.from..range.end))]).await?;
        Ok(range.from..range.end)
    }

    fn last_log(&self) -> Result<(TopicIdPartition, Arc<PartitionTier>)> {
        self.history.image.tiers.partitions.get_max().cloned().context("a partition")
    }

    /// Without the deletions.
    fn requests(&self) -> usize {
        [Call::List, Call::Get, Call::Put].into_iter().map(|call| self.s3.requests(call, "")).sum()
    }

    /// A sweep keeps the last three.
    async fn write_point(&mut self) -> Result<String> {
        let image = self.history.image.clone();
        let point = PointName { owner: self.history.owner.clone(), offset: image.offset, term: image.term };
        let summary = Summary {
            written_ms: 0,
            groups_read_at: image.offset,
            silent: Vec::new(),
            topics: Vec::new(),
            moment: None,
            watch: None,
        };
        let (key, needs) = (point.key(), needs_of(&image));
        let mut parts =
            writing::encode(self.objects.store(), point, image, needs, summary, Vec::new()).await?;
        parts.push(encode_footer(1));
        self.s3.put(&key, parts.concat());
        self.history.list_point(2);
        Ok(key)
    }

    /// All nodes restart, and the oldest records expire. Both then leave the window. Also returns the point before that.
    async fn pass_a_week(
        &mut self,
        objects_a_week: i64,
        expired_seconds: i64,
    ) -> Result<(Arc<Layout>, String)> {
        let before = self.write_point().await?;
        let term = Term(self.history.image.term.0 + Term::STEP);
        self.history.image.skip_offsets(1, term);
        self.history.restart_brokers();
        self.history.pass(7 * 24 * 3_600);
        let layout = self.fill_bucket(objects_a_week)?;
        self.history.expire(expired_seconds);
        for _ in 0..4 {
            self.write_point().await?;
        }
        Ok((layout, before))
    }

    /// Returns the requests and the gaps.
    async fn sweep(&self, sweeper: &mut Sweeper) -> Result<(usize, Vec<(TopicIdPartition, Offset)>)> {
        let (before, mut gaps) = (self.requests(), Vec::new());
        let metadata = MetadataCache::new(Arc::new(self.history.image.clone()));
        sweeper
            .sweep(&self.objects, &metadata, &self.history.owner, &mut Deleted::default(), &mut gaps)
            .await?;
        Ok((self.requests() - before, gaps))
    }

    fn position_key(&self) -> String {
        format!("{}sweep", owner_folder(&self.history.owner))
    }

    /// What a leader with an empty disk asks of the store, until it serves and its first checks are over.
    async fn lead(&self, tier: &PartitionTier, now: Instant) -> Result<(usize, Inventory)> {
        let (before, mut inventory) = (self.requests(), Inventory::default());
        History { objects: &self.objects, tier }.base_at(tier.remote_end).await?;
        assert!(self.requests() - before <= 4, "{} requests before it serves", self.requests() - before);
        examine(&self.objects, &self.history.owner, tier, &[], RANGES_AT_ELECTION).await?;
        inventory.update(&self.objects, tier, now).await?;
        Ok((self.requests() - before, inventory))
    }

    async fn rebuild(&self) -> Result<(usize, Checked)> {
        let (before, mut snapshot) = (self.requests(), self.history.image.clone());
        let checked = leave_out_lost(self.objects.store(), &mut snapshot, |_, _| {}).await?;
        Ok((self.requests() - before, checked))
    }
}

#[tokio::test]
async fn sweeps_with_few_requests_cover_the_bucket_although_the_broker_restarts_after_each() -> Result<()> {
    let mut site = Site::new(50, 3)?;
    site.s3.set_page_objects(40);
    let (id, before) = site.last_log()?;
    let forgotten = site.upload(&before.ranges[5].run, before.remote_end)?;
    let (layout, evidence) = site.pass_a_week(20, 5 * 24 * 3_600).await?;
    let lost = site.lose(&before.ranges[4]).await?;
    let mut expected = site.s3.deleted();
    let ranges = site.history.image.tiers.partitions.values().flat_map(|tier| &tier.ranges);
    let starts = BTreeMap::from_iter(ranges.map(|range| (run_folder(&range.run), range.from)));
    for key in std::iter::successors(layout.key_after(""), |key| layout.key_after(key)) {
        let (folder, name) = key.split_at(key.rfind('/').context("a folder")? + 1);
        let end = ObjectName::parse(name).context("a name")?.end;
        if starts.get(folder).is_none_or(|start| end <= *start) {
            expected.insert(key);
        }
    }

    site.s3.put(&site.position_key(), "a damaged position");
    let (mut sweeps, mut gaps) = (0, Vec::new());
    while site.s3.object(&site.position_key()).is_some() {
        let (requests, found) = site.sweep(&mut Sweeper::new(48)).await?;
        assert!(requests <= 100 && sweeps < 10, "sweep {sweeps} has made {requests} requests");
        gaps.extend(found);
        sweeps += 1;
    }
    assert!(sweeps > 5 && expected.len() > 500, "{sweeps} sweeps for {} objects", expected.len());
    assert_eq!(gaps, [(id, lost.start)]);
    assert_eq!(
        BTreeSet::from_iter(site.s3.deleted().into_iter().filter(|key| key.contains("/logs/"))),
        expected
    );

    // So far the requests never sufficed to check the forgotten upload. A full bucket stops no sweep.
    site.s3.inject(Rule::of(Fault::Deny).call(Call::Put));
    let mut sweeper = Sweeper::new(48);
    for _ in 0..4 {
        gaps.extend(site.sweep(&mut sweeper).await?.1);
    }
    assert!(gaps.len() > 1);
    assert!(site.s3.object(&evidence).is_some());
    site.s3.delete(&forgotten)?;
    site.sweep(&mut sweeper).await?;
    assert!(site.s3.object(&evidence).is_none());
    Ok(())
}

#[tokio::test]
async fn a_new_leader_lists_its_older_runs_in_turns_and_knows_their_size_only_then() -> Result<()> {
    let site = Site::new(1, 104)?;
    site.fill_bucket(3)?;
    let ((_, tier), elected_at) = (site.last_log()?, Instant::now());
    let lost = site.lose(&tier.ranges[50]).await?;
    let (requests, mut inventory) = site.lead(&tier, elected_at).await?;
    assert_eq!(requests, 4);

    let (mut now, mut gaps) = (elected_at, Vec::new());
    while let Some(turn) = inventory.next_turn() {
        assert_eq!(inventory.size_bytes(), None);
        let before = site.requests();
        inventory.update(&site.objects, &tier, turn - Duration::from_millis(1)).await?;
        now = now.max(turn);
        gaps.extend(inventory.update(&site.objects, &tier, now).await?);
        assert_eq!(site.requests() - before, 1);
    }
    assert_eq!(now - elected_at, Duration::from_millis(50) * (207 - 100));
    assert_eq!(gaps, [lost]);
    assert_eq!(inventory.size_bytes().map(|bytes| bytes / IMAGINED_BYTES as u64), Some(104 * 4 - 1));
    Ok(())
}

#[tokio::test]
async fn a_reader_leaps_into_a_long_run_and_takes_no_long_object_for_a_gap() -> Result<()> {
    let site = Site::new(1, 1)?;
    let layout = site.fill_bucket(52 * OBJECTS_A_WEEK)?;
    let (_, tier) = site.last_log()?;
    History { objects: &site.objects, tier: &tier }.base_at(tier.remote_end).await?;
    assert_eq!(site.s3.requests(Call::List, ""), 2);

    let RemoteRange { run, from, end } = &tier.ranges[1];
    let start_of = |place: i64| from.plus(place * layout.0[&run_folder(run)].1);
    let replaced = (50_000..50_100).map(|place| object_key(run, &name(start_of(place)..start_of(place + 1))));
    site.objects.store().delete(&Vec::from_iter(replaced)).await?;
    site.s3.put(&object_key(run, &name(start_of(50_000)..start_of(50_100))), "long");
    for (place, first) in [(50_099, 50_000), (50_100, 50_100), (50_200, 50_200)] {
        let piece = site.objects.piece_at(run, start_of(place)..*end).await?;
        assert_eq!(piece.and_then(|piece| Some(piece.object?.name.first)), Some(start_of(first)));
    }
    assert!(site.s3.requests(Call::List, "") <= 6);
    Ok(())
}

#[tokio::test]
async fn a_rebuild_lists_no_more_for_a_longer_history_and_counts_what_it_has_not_checked() -> Result<()> {
    for weeks in [50, 500] {
        let site = Site::new(2, weeks)?;
        site.fill_bucket(3)?;
        let (id, tier) = site.last_log()?;
        let lost = site.lose(&tier.ranges[0]).await?;
        site.s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).times(1));
        let (requests, checked) = site.rebuild().await?;
        // The failed request, two listings of the packs, and the pages and the last trailer of each log.
        assert_eq!(requests, 1 + 2 + 2 * (100 + 1));
        assert_eq!(Vec::from_iter(checked.losses), [(id, vec![lost])]);
        let logs = site.history.image.tiers.partitions.values();
        let unchecked: i64 = logs.map(|log| log.ranges[2 * weeks - 1].from.0 - log.ranges[99].from.0).sum();
        assert_eq!(checked.unchecked_offsets, unchecked);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "takes minutes, so .ci/release runs it"]
#[allow(clippy::print_stdout)]
async fn at_full_size_a_sweep_makes_at_most_20_000_requests() -> Result<()> {
    /// The test writes only five points. A window has 864, and a sweep reads each with two requests.
    const OF_FURTHER_POINTS: usize = 2 * 864;
    let mut site = Site::new(10_000, 51)?;
    let (_, evidence) = site.pass_a_week(OBJECTS_A_WEEK, 3_600).await?;
    site.s3.set_page_objects(SHORT_PAGE);
    // Only the first sweep has a change of the term to check.
    for _ in 0..2 {
        let (position, deleted) = (site.s3.object(&site.position_key()), site.s3.deleted().len());
        let (requests, gaps) = site.sweep(&mut Sweeper::new(MOST_REQUESTS)).await?;
        println!("a sweep has made {requests} requests");
        assert!(requests + OF_FURTHER_POINTS <= 20_000);
        assert!(gaps.is_empty() && site.s3.object(&evidence).is_none());
        assert!(site.s3.object(&site.position_key()) > position && site.s3.deleted().len() > deleted + 500);
    }
    // Its base has left the window.
    let listed = PointName::from(site.history.image.tiers.points.front().context("a point")?);
    reading::read_back(site.objects.store(), &listed).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "takes minutes, so .ci/release runs it"]
#[allow(clippy::print_stdout)]
async fn at_full_size_an_election_and_a_rebuild_make_few_requests_for_each_log() -> Result<()> {
    let site = Site::new(10_000, 52)?;
    site.fill_bucket(OBJECTS_A_WEEK)?;
    for tier in site.history.image.tiers.partitions.values().step_by(100) {
        let (requests, _) = site.lead(tier, Instant::now()).await?;
        assert!(requests <= 8, "a new leader has made {requests} requests");
    }
    println!("100 new leaders have made {} requests", site.requests());
    site.s3.set_page_objects(SHORT_PAGE);
    let (requests, checked) = site.rebuild().await?;
    println!("a rebuild has made {requests} requests");
    assert!(requests <= 40_000 && checked.losses.is_empty() && checked.unchecked_offsets > 0);
    Ok(())
}
