//! One case's clusters, and the operator's verbs between them. `paris` is Kafka, `berlin` is Kagami, and the mirror `dr`
//! copies each topic whose name comes from `Trip::name`.

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{Kafka, LIMIT, Side};
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::interop::mirroring;
use crate::sites::{BERLIN, PARIS, Sites};

pub const LEAVE: &str = "mirror switchover --cluster berlin --from paris --yes";
pub const FAIL_OVER: &str = "mirror failover --cluster berlin --all --yes";
pub const FAIL_BACK: &str = "mirror failback --cluster paris --from berlin --yes";
pub const CANCEL_PUSH: &str = "mirror failback --cluster paris --from berlin --cancel";
pub const GO_HOME: &str = "mirror switchover --cluster paris --from berlin --yes";

pub struct Trip {
    pub paris: Side,
    pub berlin: Side,
    /// The processes of berlin.
    pub cluster: Cluster,
    /// Runs commands, with the cluster files `paris` and `berlin`.
    pub sites: Sites,
    prefix: String,
}

impl Trip {
    /// With one broker at berlin.
    pub async fn start(kafka: &Kafka) -> Result<Trip> {
        // The start of a JVM must not cost the broker its session.
        Trip::start_as(kafka, ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000")).await
    }

    pub async fn start_as(kafka: &Kafka, berlin: ClusterSpec) -> Result<Trip> {
        let (cluster, _) = mirroring::start(berlin).await?;
        let trip = Trip {
            paris: Side::new(&kafka.bootstrap),
            berlin: Side::new(&cluster.bootstrap()),
            cluster,
            sites: Sites::without_clusters()?,
            prefix: format!("t{:08x}", uuid::Uuid::new_v4().as_fields().0),
        };
        trip.name_cluster(PARIS, &trip.paris.bootstrap)?;
        trip.name_cluster(BERLIN, &trip.berlin.bootstrap)?;
        Ok(trip)
    }

    /// From now on, commands find this cluster by this name.
    pub fn name_cluster(&self, name: &str, bootstrap: &str) -> Result<()> {
        [PARIS, BERLIN].iter().try_for_each(|at| self.sites.write_cluster_file(at, name, bootstrap))
    }

    /// A name for a topic, a group or a transaction that no other case has.
    pub fn name(&self, word: &str) -> &'static str {
        format!("{}-{word}", self.prefix).leak()
    }

    /// Creates a topic at Kafka, and returns its name.
    pub async fn topic(&self, word: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<&'static str> {
        let topic = self.name(word);
        self.paris.client().create_topic(topic, partitions, -1, configs).await?;
        Ok(topic)
    }

    /// Creates the mirror, and waits until berlin has what Kafka has now.
    pub async fn mirror(&self) -> Result<()> {
        let topics = format!("--cluster berlin --mirror dr --topic '{}-.*'", self.prefix);
        for line in [format!("mirror create {topics} --source paris"), format!("mirror add {topics} --wait")]
        {
            self.sites.run_until(&line, |outcome| outcome.code == 0).await?;
        }
        Ok(())
    }

    /// A switchover from Kafka.
    pub async fn leave(&self) -> Result<Value> {
        self.succeed(LEAVE).await
    }

    /// Kafka stays open, so a case can give it a tail.
    pub async fn fail_over(&self) -> Result<Value> {
        self.succeed(&format!("{FAIL_OVER} --no-fence-source")).await
    }

    pub async fn fail_back(&self, flags: &str) -> Result<Value> {
        self.succeed(&format!("{FAIL_BACK} {flags}")).await
    }

    /// A switchover to Kafka.
    pub async fn go_home(&self) -> Result<Value> {
        self.succeed(GO_HOME).await
    }

    /// The JSON of a command that must succeed.
    pub async fn succeed(&self, line: &str) -> Result<Value> {
        let (code, told) = self.sites.json(line).await?;
        ensure!(code == 0, "kagami {line}: exit code {code}: {told:#}");
        Ok(told)
    }

    /// All that a command has printed. The command must end with exit code 1.
    pub async fn refused(&self, line: &str) -> Result<String> {
        let outcome = self.sites.run(line).await?;
        ensure!(outcome.code == 1, "kagami {line}: {outcome:?}");
        Ok(outcome.output + &outcome.errors)
    }

    /// The rows of `mirror describe` for a topic, one for each partition.
    pub async fn partitions(&self, topic: &str) -> Result<Vec<Value>> {
        let (_, rows) = self.sites.json("mirror describe --cluster berlin").await?;
        Ok(rows.as_array().into_iter().flatten().filter(|row| row["topic"] == topic).cloned().collect())
    }

    /// Until each partition of the topic is in this state. Returns their rows.
    pub async fn await_state(&self, topic: &str, state: &str) -> Result<Vec<Value>> {
        eventually(&format!("{topic} is {state}"), LIMIT, || async {
            let rows = self.partitions(topic).await?;
            ensure!(!rows.is_empty() && rows.iter().all(|row| row["state"] == state), "{rows:?}");
            Ok(Some(rows))
        })
        .await
    }

    /// Until Kafka has confirmed all that is stable at berlin. Returns the rows of `mirror describe`.
    pub async fn await_pushed(&self, topic: &str) -> Result<Vec<Value>> {
        eventually(&format!("{topic} is pushed"), LIMIT, || async {
            let rows = self.partitions(topic).await?;
            let ends = self.berlin.client().end_offsets(topic, rows.len().try_into()?, true).await?;
            let is_level = |(row, end): (&Value, &i64)| {
                row["state"] == "PUSHING" && row["push"]["pushed_offset"] == *end
            };
            ensure!(!rows.is_empty() && rows.iter().zip(&ends).all(is_level), "ends {ends:?}: {rows:?}");
            Ok(Some(rows))
        })
        .await
    }

    /// Until `mirror verify` finds berlin equal to Kafka.
    pub async fn await_equal(&self) -> Result<()> {
        self.sites.run_until("mirror verify --cluster berlin", |outcome| outcome.code == 0).await.map(drop)
    }
}
