//! The metadata and the restore points of a cluster with a year of weekly restarts (ADR 139).

// The manual's figures come from this output.
#![allow(clippy::print_stdout)]

use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use broker_log::ProducerState;
use broker_tier::format::ObjectBuilder;
use broker_tier::marks::mark_of;
use broker_tier::owner_object::OwnerObject;
use broker_tier::paths::{object_key, owner_key};
use broker_tier::points::format::*;
use broker_tier::points::reading::{self, StoredPoint};
use broker_tier::points::{Needed, needs_of, writing};
use broker_tier::store::Store;
use bytes::Bytes;
use common::ids::*;
use common::metadata::features::METADATA_LEVEL;
use common::metadata::record::PartitionChange;
use common::metadata::tier::TierChange;
use common::metadata::{MetadataBatch, MetadataImage, MetadataRecord, codec, snapshot};
use controller::control::ControlSettings;
use controller::control::tier::partition::change;
use kagami_tests::client::Client;
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::eventually::eventually;
use kagami_tests::long_history::LongHistory;
use kagami_tests::random::Random;
use kagami_tests::rebuild;
use kagami_tests::s3::S3;
use protocol::record_batch::{BatchBuilder, batches};

use crate::object_store::{PATIENT, open};

const WEEKS: usize = 52;
const INTERVAL_SECONDS: i64 = 300;
const POINTS_OF_THREE_DAYS: usize = 864;
/// A base, and the points of the hour after it.
const POINTS_OF_A_BASE: usize = 13;
const GROUPS_OF_A_PARTITION: usize = 10;

fn lagging_groups(image: &MetadataImage) -> Vec<Bytes> {
    let (mut random, mut bytes) = (Random::new(image.offset.0 as u64), Vec::new());
    for group in 0..GROUPS_OF_A_PARTITION {
        let offsets = image.all_saved().map(|(id, tier)| SavedOffset {
            id,
            offset: tier.remote_end.plus(-random.between(0, 100_000)),
            metadata: String::new(),
        });
        SavedGroup { id: format!("group-{group}"), kind: GroupKind::Consumer, offsets: offsets.collect() }
            .put(&mut bytes);
    }
    vec![bytes.into()]
}

/// Also returns the size of the point.
async fn write_point(
    store: &Store,
    history: &mut LongHistory,
    groups: Vec<Bytes>,
) -> Result<(PointName, usize)> {
    let image = history.image.clone();
    let name = PointName { owner: history.owner.clone(), offset: image.offset, term: image.term };
    let (topics, needs) = (TieredTopic::all(&image, None), needs_of(&image));
    let summary = Summary {
        written_ms: history.now_ms,
        groups_read_at: image.offset,
        silent: Vec::new(),
        topics,
        moment: None,
        watch: None,
    };
    let mut parts = writing::encode(store, name.clone(), image, needs, summary, groups).await?;
    parts.push(encode_footer(INTERVAL_SECONDS as u64 * 1_000));
    let bytes = parts.iter().map(Bytes::len).sum();
    store.put(&name.key(), parts).await?;
    history.list_point(POINTS_OF_THREE_DAYS);
    Ok((name, bytes))
}

/// Measures the points of one base, and counts as if all brokers were restarted after each base.
async fn check_points(partitions: usize, most_bytes: usize) -> Result<()> {
    let (s3, mut history) = (S3::start()?, LongHistory::new(partitions, WEEKS));
    let store = open(s3.properties(), &[PATIENT])?;
    (0..POINTS_OF_THREE_DAYS).for_each(|_| history.list_point(POINTS_OF_THREE_DAYS));
    let (mut points, mut newest) = (Vec::new(), MetadataImage::default());
    for number in 0..POINTS_OF_A_BASE {
        if number == 2 {
            history.restart_brokers()
        } else {
            history.pass(INTERVAL_SECONDS)
        }
        history.expire(INTERVAL_SECONDS);
        newest = history.image.clone();
        points.push(write_point(&store, &mut history, lagging_groups(&newest)).await?);
    }
    let (names, sizes): (Vec<PointName>, Vec<usize>) = points.into_iter().unzip();
    let bytes = sizes.iter().sum::<usize>() * POINTS_OF_THREE_DAYS.div_ceil(POINTS_OF_A_BASE) + sizes[0];
    println!("{partitions} partitions: points of {sizes:?} bytes, and {bytes} in three days");
    assert!(bytes <= most_bytes);

    let last = &names[POINTS_OF_A_BASE - 1];
    let point = StoredPoint::open(&store, last).await?;
    ensure!(point.snapshot().await? == newest, "other metadata has come back");
    ensure!(
        point.section(Section::Groups).await? == lagging_groups(&newest)[0],
        "other groups have come back"
    );
    let mut needed = Needed::default();
    let bases = reading::all_needs(&store, std::slice::from_ref(last), &mut needed).await?;
    assert_eq!(Vec::from_iter(bases), names[..1]);
    let lacking =
        needs_of(&newest).into_iter().find(|it| !needed.without(&it.run, it.from..it.end).is_empty());
    assert_eq!(lacking, None);

    let (base, base_bytes) = write_point(&store, &mut history, Vec::new()).await?;
    assert_eq!(reading::base(&store, &base).await?, None, "a base serves for an hour");
    let (dependent, _) = write_point(&store, &mut history, Vec::new()).await?;
    s3.flip_bit(&base.key(), base_bytes / 2)?;
    let error = reading::read_back(&store, &dependent).await.err().context("the damage is not noticed")?;
    assert!(error.to_string().contains(&format!("builds on restore point {}", base.offset)), "{error}");
    let (after_damage, _) = write_point(&store, &mut history, Vec::new()).await?;
    reading::read_back(&store, &after_damage).await?;
    Ok(())
}

#[tokio::test]
async fn large_points_share_their_ranges_for_an_hour_or_until_their_base_is_damaged() -> Result<()> {
    check_points(1_000, 500_000_000).await
}

#[tokio::test]
#[ignore = "full size: .ci/release runs it"]
async fn at_full_size_the_points_of_three_days_need_at_most_5_gb() -> Result<()> {
    check_points(10_000, 5_000_000_000).await
}

#[tokio::test]
async fn a_small_point_stands_alone_and_is_packed() -> Result<()> {
    let (s3, mut history) = (S3::start()?, LongHistory::new(1, WEEKS));
    let store = open(s3.properties(), &[PATIENT])?;
    let (first, _) = write_point(&store, &mut history, Vec::new()).await?;
    let image = history.image.clone();
    let (second, _) = write_point(&store, &mut history, Vec::new()).await?;
    assert!(Header::parse(&s3.delete(&first.key())?)?.is_compressed);
    assert_eq!(StoredPoint::open(&store, &second).await?.snapshot().await?, image);
    assert_eq!(reading::needs(&store, &second).await?, needs_of(&image));
    assert!(snapshot::write(&image).len() < 2 * WEEKS * 60);
    Ok(())
}

#[test]
fn a_new_leader_does_not_write_the_ranges_again() -> Result<()> {
    let (mut history, leader) = (LongHistory::new(1, WEEKS), BrokerId(1));
    let (id, _) = history.image.all_saved().next().context("no tier")?;
    let elected = PartitionChange { leader: Some(Some(leader)), ..PartitionChange::default() };
    history.apply(vec![MetadataRecord::PartitionChange {
        topic_id: id.topic_id,
        partition: 0,
        change: elected,
    }]);
    let epoch = history.image.partition(id).context("no partition")?.registration.leader_epoch;
    let opening = TierChange::OpenRun { log_start: Offset(7) };
    let records = change(&history.image, &ControlSettings::default(), leader, id, epoch, &opening)?;
    let (term, offset) = (history.image.term, history.image.offset);
    let batch = MetadataBatch { term, offset, predecessor_term: term, timestamp_ms: 0, records };
    assert!(codec::encode(&batch, METADATA_LEVEL)?.len() <= 200, "{batch:?}");
    Ok(())
}

fn batch(offset: i64, epoch: i32) -> Bytes {
    BatchBuilder::new()
        .base_offset(offset)
        .leader_epoch(epoch)
        .record(1_700_000_000_000, None, Some(b"value"))
        .build()
}

/// Each range gets one object, which has a record only at the range's last offset.
fn fill_bucket(s3: &S3, history: &mut LongHistory) -> Result<()> {
    s3.put(&owner_key(&history.owner), OwnerObject { owner: history.owner.clone(), adopter: None }.encode());
    for (id, tier) in std::mem::take(&mut history.image.tiers.partitions) {
        let mut tier = Arc::unwrap_or_clone(tier);
        for (epoch, range) in (1..).zip(&tier.ranges) {
            let mut builder = ObjectBuilder::new(range.from, ProducerState::at(range.from));
            builder.push(batch(range.end.0 - 1, epoch))?;
            let built = builder.finish(LeaderEpoch(epoch), &[(LeaderEpoch(epoch), range.from)])?;
            s3.put(&object_key(&range.run, &built.object.name), built.parts.concat());
            tier.mark = Some(mark_of(built.last_batch));
        }
        history.image.tiers.partitions.insert(id, Arc::new(tier));
    }
    Ok(())
}

struct Rebuilt {
    cluster: Cluster,
    /// Of each wait.
    limit: Duration,
}

impl Rebuilt {
    fn kagami(&self, line: &str) -> Result<()> {
        let line = format!(
            "{line} --bootstrap-server {} --timeout {}",
            self.cluster.bootstrap(),
            self.limit.as_secs()
        );
        let (code, output, errors) = self.cluster.kagami(&Vec::from_iter(line.split(' ')))?;
        ensure!(code == 0, "`{line}` has ended with {code}: {output}{errors}");
        Ok(())
    }

    fn back_up(&self) -> Result<Vec<u8>> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("backup");
        self.kagami(&format!("quorum backup --to {}", file.display()))?;
        Ok(std::fs::read(file)?)
    }

    async fn await_record(&self, topic: &str, offset: Offset) -> Result<()> {
        eventually("a record from the bucket", self.limit, || async {
            let fetched = Client::new(&self.cluster.bootstrap()).fetch(topic, 0, offset.0, false).await?;
            let first = batches(&fetched.records).map_while(Result::ok).next();
            ensure!(first.is_some_and(|batch| batch.header.base_offset == offset.0), "{fetched:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Waits until each partition has accepted a record.
    async fn write_to_all(&self, image: &MetadataImage) -> Result<()> {
        let client = tokio::sync::Mutex::new(Client::new(&self.cluster.bootstrap()));
        for (id, _) in image.all_saved() {
            let topic = &image.topic_by_id(id.topic_id).context("no topic")?.name;
            eventually("a write", self.limit, || async {
                let produced = client.lock().await.produce(topic, id.partition, batch(0, 0)).await?;
                ensure!(produced.error_code == 0, "{topic}-{}: {produced:?}", id.partition);
                Ok(Some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Returns the size of the first backup in which each partition has so many ranges.
    async fn await_ranges(&self, ranges: usize) -> Result<usize> {
        eventually("the uploads of the new leaders", self.limit, || async {
            let bytes = self.back_up()?;
            let waiting =
                snapshot::read(&bytes)?.all_saved().filter(|(_, tier)| tier.ranges.len() < ranges).count();
            ensure!(waiting == 0, "{waiting} partitions have fewer than {ranges} ranges");
            Ok(Some(bytes.len()))
        })
        .await
    }
}

/// With real processes. The rebuild gives each partition a new leader, which opens a run and uploads.
async fn check_cluster(partitions: usize, spec: ClusterSpec, limit: Duration) -> Result<()> {
    let (s3, mut history) = (S3::start()?, LongHistory::new(partitions, WEEKS));
    let store = open(s3.properties(), &[PATIENT])?;
    fill_bucket(&s3, &mut history)?;
    history.now_ms = UNIX_EPOCH.elapsed()?.as_millis() as i64;
    write_point(&store, &mut history, Vec::new()).await?;
    let (point, _) = write_point(&store, &mut history, Vec::new()).await?;
    let first = TopicIdPartition::new(history.image.topic("history-0").context("no topic")?.id, 0);
    let old_offset = history.image.tier(first).context("no tier")?.ranges[WEEKS].end.plus(-1);

    let began = Instant::now();
    let note =
        |step: &str| println!("{partitions} partitions, after {} s: {step}", began.elapsed().as_secs());
    let spec = s3
        .properties()
        .iter()
        .fold(ClusterSpec { disk_fill: Some(0), ..spec }, |spec, (key, value)| spec.with(key, value));
    let spec = spec.with("log.remote.upload.deadline.ms", "1000").with(PATIENT.0, PATIENT.1);
    let (mut cluster, told) = rebuild::format(spec, &["--replication-factor", "1"])?;
    assert_eq!(told["rebuilt"]["short_topics"], serde_json::json!([]));
    note("rebuilt");
    [cluster.controllers(), cluster.brokers()]
        .concat()
        .into_iter()
        .try_for_each(|node| cluster.start_node(node))?;
    let rebuilt = Rebuilt { cluster, limit };
    rebuilt.await_record("history-0", old_offset).await?;
    note("read an old record");

    rebuilt.write_to_all(&history.image).await?;
    let bytes = rebuilt.await_ranges(2 * WEEKS + 1).await?;
    note(&format!("all new leaders have uploaded, and a backup through a broker has {bytes} bytes"));

    rebuilt
        .kagami(&format!("topic restore --topic history-0 --as restored --yes --point {}", point.offset))?;
    rebuilt.await_record("restored", old_offset).await?;
    note("restored a topic");
    let image = snapshot::read(&rebuilt.back_up()?)?;
    let restored = image.topic("restored").context("no restored topic")?.id;
    for (id, saved) in history.image.all_saved().filter(|(id, _)| id.topic_id == first.topic_id) {
        let tier = image.tier(TopicIdPartition::new(restored, id.partition));
        assert_eq!(tier.map(|tier| &tier.ranges), Some(&saved.ranges));
    }
    Ok(())
}

#[tokio::test]
async fn a_cluster_with_a_long_history_is_rebuilt_backed_up_and_restores_a_topic() -> Result<()> {
    check_cluster(4, ClusterSpec::new(1, 1), Duration::from_secs(60)).await
}

#[tokio::test]
#[ignore = "full size: .ci/release runs it"]
async fn at_full_size_a_cluster_is_rebuilt_backed_up_and_restores_a_topic() -> Result<()> {
    check_cluster(10_000, ClusterSpec::new(1, 3).with_default_times(), Duration::from_secs(900)).await
}
