//! The restore points of a standby of Kafka 4.4 in MinIO: what they hold, and rebuilds from them while Kafka runs.

mod last_values;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::network::ports::unused_ports;
use serde_json::Value;
use tokio::time::sleep;

use super::mirroring::{caught_up, http_get};
use super::note;
use super::round_trip::Side;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::kafka::RealKafka;
use crate::process::last_lines;
use crate::real_store::{Product, RealStore};
use crate::site_loss::{self, Point, next_point};
use crate::sites::{BERLIN, PARIS, Sites};
use crate::{bootstrap_listeners, rebuild};

const LIMIT: Duration = Duration::from_secs(90);
const HOUR_MS: &str = "3600000";
const ORDERS: &str = "orders";
const ORDER_BYTES: usize = 10_000;
const TABLE: &str = "table";
const STEPS: i64 = 48;
const KEYS_IN_A_STEP: i64 = 4;
const STEP_PAUSE: Duration = Duration::from_millis(500);
/// Order N needs the schema of step N, and follows it after two seconds.
const STEPS_UNTIL_ORDER: i64 = 4;

struct Scene {
    sites: Sites,
    kafka: Side,
    copy: Side,
    berlin: Cluster,
    store: RealStore,
}

pub async fn run() -> Result<()> {
    let (store, mut sites) = (RealStore::start(Product::Minio).await?, Sites::without_clusters()?);
    // Kafka's cleaner rests, so each end of the copy stands for one known table.
    let spec = ClusterSpec::new(0, 1).with("log.cleaner.backoff.ms", HOUR_MS);
    let paris = RealKafka::start_as("4.4.0", &spec.with("broker.session.timeout.ms", "20000")).await?;
    for site in [PARIS, BERLIN] {
        sites.write_cluster_file(site, PARIS, &paris.bootstrap())?;
    }
    let mut berlin = sites.format(BERLIN, PARIS, standby_spec(&store)).await?;
    bootstrap_listeners::add(&berlin, None)?;
    let spare = berlin.copy()?;
    Sites::launch(&mut [&mut berlin]).await?;
    let (kafka, copy) = (Side::new(&paris.bootstrap()), Side::new(&berlin.bootstrap()));
    let mut scene = Scene { sites, kafka, copy, berlin, store };
    let outcome = Box::pin(scene.play(spare)).await;
    outcome.with_context(|| last_lines(&scene.berlin.log(1)))?;
    drop(scene);
    Box::pin(last_values::run(Side::new(&paris.bootstrap()))).await.context("the last values")
}

/// Each order fills an object, so it is uploaded long before the table's deadline. The sweep deletes nothing.
fn standby_spec(store: &RealStore) -> ClusterSpec {
    store
        .tiering(ClusterSpec::new(1, 1))
        .with("log.remote.storage.enable", "true")
        .with("remote.log.backup.compacted.enable", "true")
        .with("remote.log.object.bytes", &ORDER_BYTES.to_string())
        .with("remote.log.store.timeout.ms", "10000")
        .with("log.remote.upload.deadline.ms", "3000")
        .with("remote.log.restore.interval.ms", "3000")
        .with("remote.log.restore.window.ms", HOUR_MS)
        .with("remote.log.sweep.interval.ms", HOUR_MS)
        .with("log.cleaner.backoff.ms", "200")
        .with("mirror.bootstrap.wait.ms", "0")
}

/// A step adds two keys, changes one, and deletes one.
fn writes_of(step: i64) -> [(String, Option<String>); KEYS_IN_A_STEP as usize] {
    [
        (format!("schema-{step}"), Some(step.to_string())),
        (format!("session-{step}"), Some(step.to_string())),
        ("price".to_owned(), Some(format!("{step:01000}"))),
        (format!("session-{}", step - 1), None),
    ]
}

fn table_after(steps: i64) -> BTreeMap<String, String> {
    let newest = BTreeMap::from_iter((0..steps).flat_map(writes_of));
    newest.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

impl Scene {
    async fn play(&mut self, spare: Cluster) -> Result<()> {
        let first = Box::pin(self.write_through_faults()).await.context("the writes")?;
        Box::pin(self.each_point_has_the_last_values_and_the_schemas_of_its_orders(first)).await?;
        Box::pin(self.a_rebuild_skips_a_damaged_point()).await.context("the damaged point")?;
        Box::pin(self.a_resume_fetches_only_new_records()).await.context("the resume")?;
        note("the standby was rebuilt from the point before a damaged one, and has resumed");
        let point = Box::pin(self.switch_over_and_back()).await.context("the switchovers")?;
        Box::pin(self.an_outdated_rebuild_and_dev_change_nothing(spare, &point)).await
    }

    /// Returns the first point that must have both topics.
    async fn write_through_faults(&mut self) -> Result<i64> {
        let cleaned =
            [("cleanup.policy", "compact"), ("segment.ms", "500"), ("min.cleanable.dirty.ratio", "0.01")];
        self.kafka.client().create_topic(TABLE, 1, 1, &cleaned).await?;
        self.kafka.client().create_topic(ORDERS, 1, 1, &[]).await?;
        self.write_keys(0).await?;
        self.sites.kagami("mirror create dr --cluster berlin --source paris --topic '.*'").await?;
        self.await_copy().await?;
        let first = self.sites.await_next_point().await?;
        for step in 1..STEPS {
            sleep(STEP_PAUSE).await;
            self.write_keys(step).await?;
            if step >= STEPS_UNTIL_ORDER {
                self.write_order().await?;
            }
            match step {
                20 => self.store.kill().await?,
                26 => self.store.start_again().await?,
                36 => self.berlin.kill(1)?,
                37 => self.berlin.start_node(1)?,
                _ => {}
            }
        }
        self.await_copy().await?;
        self.sites.await_next_point().await?;
        Ok(first)
    }

    async fn each_point_has_the_last_values_and_the_schemas_of_its_orders(&self, first: i64) -> Result<()> {
        let mut points = self.points("--cluster berlin").await?;
        points.retain(|point| point["point"].as_i64() >= Some(first));
        let (mut amid_orders, mut cleaned) = (0, 0);
        for point in &points {
            let (id, orders) = (&point["point"], point["topic"]["offsets"].as_i64().unwrap_or(0));
            let topic = format!("restored-{id}");
            let line =
                format!("topic restore --cluster berlin --topic {TABLE} --as {topic} --point {id} --yes");
            self.sites.kagami(&line).await?;
            let (end, table) = (self.copy.end(&topic, 0).await?, self.copy.table(&topic, 0).await?);
            let steps = end / KEYS_IN_A_STEP;
            ensure!(steps > 0 && table == table_after(steps), "{topic} ends at {end}, and has {table:?}");
            if point["moment"]["complete"] == true {
                ensure!(orders <= steps, "only {steps} schemas are in {point}");
                amid_orders += usize::from(orders > 0 && steps < STEPS);
            }
            cleaned += usize::from(self.copy.records(&topic, 0, 0).await?.len() < end as usize);
            self.copy.delete_topic(&topic).await?;
        }
        let seen = format!(
            "of {} points, {amid_orders} were complete amid orders, and {cleaned} cleaned",
            points.len()
        );
        ensure!(amid_orders > 0 && cleaned > 0, "{seen}");
        note(&seen);
        Ok(())
    }

    async fn a_rebuild_skips_a_damaged_point(&mut self) -> Result<()> {
        next_point(&self.sites, BERLIN).await?;
        self.berlin.kill(1)?;
        self.berlin.kill(101)?;
        let points = self.points(&format!("--config {}", self.berlin.properties(1).display())).await?;
        let [earlier, newest] = points.last_chunk::<2>().context("too few points")?;
        let key = self.store.keys("/points/").await?.pop().context("no point")?;
        self.store.put(&key, &"damaged".repeat(100)).await?;

        let machines = rebuild::machines(standby_spec(&self.store))?;
        let (_, output, errors) = rebuild::command(&machines, &["--dry-run"])?;
        let warning = format!("restore point {} cannot be read", newest["point"]);
        ensure!(output.contains(&warning), "no {warning:?} in {output}{errors}");
        let report = rebuild::report(&machines, &["--dry-run"])?;
        ensure!(report["rebuilt"]["point"] == earlier["point"], "{report} is not from {earlier}");
        site_loss::rebuild(&self.sites, &mut self.berlin, "").await
    }

    async fn a_resume_fetches_only_new_records(&self) -> Result<()> {
        self.await_copy().await?;
        self.write_keys(STEPS).await?;
        self.write_order().await?;
        self.run_when_accepted("mirror resume dr --cluster berlin").await?;
        self.await_copy().await?;
        eventually("the bytes of one order and one step", LIMIT, || async {
            let page = http_get(&self.berlin.metrics_address(1), "/metrics").await?;
            let line = page.lines().find(|line| line.starts_with("kagami_mirror_fetched_bytes_total"));
            let bytes: usize = line.and_then(|it| it.rsplit(' ').next()).context("no metric")?.parse()?;
            ensure!((ORDER_BYTES..3 * ORDER_BYTES).contains(&bytes), "the mirror has fetched {bytes} bytes");
            Ok(Some(()))
        })
        .await?;
        self.sites.kagami("mirror verify --cluster berlin").await?;
        self.ensure_equal_to_kafka(&self.copy).await
    }

    /// Returns a point in which berlin is production.
    async fn switch_over_and_back(&self) -> Result<Point> {
        self.run_when_accepted("mirror switchover --cluster berlin --from paris --yes").await?;
        bootstrap_listeners::await_open_at(&self.berlin, None).await?;
        let point = next_point(&self.sites, BERLIN).await?;
        self.run_when_accepted("mirror failback --cluster paris --from berlin --yes").await?;
        self.run_when_accepted("mirror switchover --cluster paris --from berlin --yes").await?;
        next_point(&self.sites, BERLIN).await?;
        Ok(point)
    }

    async fn an_outdated_rebuild_and_dev_change_nothing(
        &self,
        mut rome: Cluster,
        point: &Point,
    ) -> Result<()> {
        let (objects, configs) = (self.store.entries().await?, self.kafka.configs(ORDERS).await?);
        let (end, port) = (self.kafka.end(ORDERS, 0).await?, unused_ports(3)?);
        let eager = [("remote.log.restore.window.ms", "4000"), ("remote.log.sweep.interval.ms", "500")];
        rome.set_properties(1, &eager)?;
        self.sites.write_cluster_file(BERLIN, "rome", &rome.bootstrap())?;
        site_loss::rebuild(&self.sites, &mut rome, &point.flags()).await?;
        let from = format!("--from {} {}", rome.properties(1).display(), point.flags());
        let mut dev =
            self.sites.spawn(&format!("dev {from} --port {port} --directory look --open -o json"))?;
        dev.await_text("\"point\"").await?;
        for address in [rome.bootstrap(), format!("127.0.0.1:{port}")] {
            let side = Side::new(&address);
            self.ensure_equal_to_kafka(&side).await?;
            side.write(ORDERS, 0, "rehearsal", 1).await?;
            side.delete_records(ORDERS, 0, end).await?;
        }
        let folder = format!("{}/points/", next_point(&self.sites, "rome").await?.owner);
        let own = self.store.keys(&folder).await?.pop().context("rome has no point")?;
        let is_swept = || async { Ok(self.store.keys(&own).await?.is_empty().then_some(())) };
        eventually("a sweep of rome", LIMIT, is_swept).await?;

        ensure!(!bootstrap_listeners::is_open_at(&rome, 0).await, "clients can move to rome");
        let left = self.store.entries().await?;
        let changed = Vec::from_iter(objects.iter().filter(|object| !left.contains(object)));
        ensure!(!objects.is_empty() && changed.is_empty(), "changed or deleted: {changed:?}");
        ensure!(self.kafka.configs(ORDERS).await? == configs, "Kafka's configs have changed");
        ensure!(self.write_order().await? == end, "Kafka has got records of a rehearsal");
        self.await_copy().await?;
        self.ensure_equal_to_kafka(&self.copy).await
    }

    async fn write_keys(&self, step: i64) -> Result<i64> {
        let writes = writes_of(step);
        let pairs = Vec::from_iter(writes.iter().map(|(key, value)| (key.as_str(), value.as_deref())));
        self.kafka.write_keys(TABLE, 0, &pairs).await
    }

    async fn write_order(&self) -> Result<i64> {
        self.kafka.write(ORDERS, 0, &"o".repeat(ORDER_BYTES), 1).await
    }

    async fn await_copy(&self) -> Result<()> {
        for topic in [ORDERS, TABLE] {
            caught_up(&mut self.kafka.client(), &mut self.copy.client(), topic, 1, LIMIT).await?;
        }
        Ok(())
    }

    async fn ensure_equal_to_kafka(&self, side: &Side) -> Result<()> {
        let (orders, table) = (self.kafka.records(ORDERS, 0, 0).await?, self.kafka.table(TABLE, 0).await?);
        ensure!(side.records(ORDERS, 0, 0).await? == orders, "{side:?} has other orders than Kafka");
        ensure!(side.table(TABLE, 0).await? == table, "{side:?} has another table than Kafka");
        Ok(())
    }

    async fn points(&self, target: &str) -> Result<Vec<Value>> {
        let (_, told) = self.sites.json(&format!("remote points {target} --topic {ORDERS}")).await?;
        told["points"].as_array().cloned().with_context(|| told.to_string())
    }

    async fn run_when_accepted(&self, line: &str) -> Result<()> {
        self.sites.run_until(line, |told| told.code == 0).await.map(drop)
    }
}
