//! The old site returns after a failover, while producers of Java and librdkafka list both sites.

use std::collections::HashSet;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use common::security::acl::{Acl, Operation, Resource};
use protocol::ErrorCode;
use protocol::record_batch::{BatchBuilder, batches};
use tempfile::TempDir;
use tokio::time::sleep;

use super::applications::{Applications, ONLY_PRODUCERS, PARTITIONS, Settings, TOPIC};
use super::{LIMIT, MIRROR, spec};
use crate::client::Client;
use crate::cluster::{Cluster, copy_directory};
use crate::eventually::eventually;
use crate::interop::mirroring::caught_up;
use crate::interop::note;
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::secured::mirror::{SCRAM_512, rights};
use crate::secured::{Protocol, Secured, password};
use crate::sites::{BERLIN, PARIS, Sites, salvage_directory};
use crate::status::{await_status, roles};
use crate::transactional::batch_of;
use crate::{acls, bootstrap_listeners, salvage};

const USER: &str = "mirror";
const FAIL_OVER: &str = "mirror failover --cluster berlin --mirror dr --all --yes";
const FAIL_BACK: &str = "mirror failback --cluster paris --from berlin --yes";
/// Of each library, whenever paris has returned. A new producer tries its addresses in any order.
const NEW_PRODUCERS: usize = 3;
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Return {
    WithItsDisks,
    /// These disks know of no notice, and lack records that berlin has copied.
    FromASnapshot,
    FormattedAnew,
}

pub async fn kagami() -> Result<()> {
    let (sites, mut paris, berlin) = Box::pin(start_mirror()).await?;
    let snapshot = TempDir::with_prefix("snapshot-")?;
    let saved = |id: i32| snapshot.path().join(id.to_string());
    kill(&mut paris.cluster)?;
    for id in nodes(&paris.cluster) {
        copy_directory(&paris.cluster.data_directory(id), &saved(id))?;
    }
    paris.launch().await?;
    bootstrap_listeners::await_open_at(&paris.cluster, Some(&berlin.cluster)).await?;

    let [old_listener, new_listener] =
        [&paris, &berlin].map(|site| bootstrap_listeners::addresses(&site.cluster).join(","));
    let mut applications =
        start_producers(&format!("{old_listener},{new_listener}"), &berlin.cluster).await?;
    kill(&mut paris.cluster)?;
    fail_over(&sites, &mut applications, &berlin.cluster).await?;

    for way in [Return::WithItsDisks, Return::FromASnapshot, Return::FormattedAnew] {
        for id in nodes(&paris.cluster) {
            match way {
                Return::WithItsDisks => {}
                Return::FromASnapshot => {
                    fs::remove_dir_all(paris.cluster.data_directory(id))?;
                    copy_directory(&saved(id), &paris.cluster.data_directory(id))?;
                }
                Return::FormattedAnew => paris.cluster.wipe(id)?,
            }
        }
        tokio::select! {
            outcome = Box::pin(come_back(&sites, &mut paris, way, &mut applications)) => {
                outcome.with_context(|| format!("{way:?}"))?;
            }
            () = await_opening(&old_listener) => bail!("{way:?}: paris has opened its bootstrap listener"),
        }
        // A record that paris has acknowledged would be missing at berlin.
        applications.check_log(&berlin.cluster.bootstrap()).await.with_context(|| format!("{way:?}"))?;
        note(&format!("{way:?}: paris is superseded, and berlin has each acknowledged record"));
        if way != Return::FormattedAnew {
            kill(&mut paris.cluster)?;
        }
    }

    // The next steps of the runbook `site-lost`.
    drop(applications);
    sites.run_until(FAIL_BACK, |outcome| outcome.code == 0).await?;
    sites.kagami("status --cluster paris --wait --copying from-berlin").await?;
    let [mut source, mut copy] = [&berlin, &paris].map(|site| Client::new(&site.cluster.bootstrap()));
    caught_up(&mut source, &mut copy, TOPIC, PARTITIONS, LIMIT).await?;
    await_status(&sites, PARIS, |status| roles(status) == ["standby"]).await?;
    bootstrap_listeners::await_open_at(&berlin.cluster, Some(&paris.cluster)).await
}

/// Berlin copies paris as a user with only the documented permissions. The producers and the operator are super users.
async fn start_mirror() -> Result<(Sites, Secured, Secured)> {
    let spec = acls::small_cluster()
        .with("super.users", "User:admin;User:broker;User:ANONYMOUS")
        // The result must not depend on how soon a loaded machine creates the user and delivers the notice.
        .with("mirror.bootstrap.wait.ms", "120000");
    let (mut paris, mut berlin) = (Secured::format(spec.clone())?, Secured::format(spec)?);
    let sites = Sites::without_clusters()?;
    for (name, site) in [(PARIS, &paris), (BERLIN, &berlin)] {
        bootstrap_listeners::add(&site.cluster, Some(&paris.cluster))?;
        for at in [PARIS, BERLIN] {
            sites.write_cluster_file(at, name, &site.cluster.bootstrap())?;
        }
    }
    paris.launch().await?;
    berlin.launch().await?;
    create_user(&paris).await?;
    Client::new(&paris.cluster.bootstrap()).create_topic(TOPIC, PARTITIONS, 1, &[]).await?;
    let settings = paris.scram_settings(Protocol::SaslSsl, SCRAM_512, USER)?;
    acls::mirror(&berlin, "admin", paris.bootstrap(Protocol::SaslSsl), settings, TOPIC).await?;
    bootstrap_listeners::await_open_at(&paris.cluster, Some(&berlin.cluster)).await?;
    Ok((sites, paris, berlin))
}

async fn create_user(paris: &Secured) -> Result<()> {
    let file = paris.write("mirror.password", &password(USER))?;
    acls::kagami(paris, &format!("user create --user {USER} --password-file {}", file.display())).await?;
    let principal = format!("User:{USER}");
    let needed = rights(TOPIC).into_iter().chain([(Operation::Alter, Resource::Mirror(MIRROR))]);
    let needed = Vec::from_iter(needed.map(|(operation, on)| Acl::allow(&principal, operation, on)));
    acls::set(paris, &needed).await
}

fn nodes(cluster: &Cluster) -> Vec<i32> {
    [cluster.brokers(), cluster.controllers()].concat()
}

fn kill(cluster: &mut Cluster) -> Result<()> {
    nodes(cluster).into_iter().try_for_each(|id| cluster.kill(id))
}

/// Ends when the copy has records of the producers in each partition.
async fn start_producers(bootstrap: &str, copy: &Cluster) -> Result<Applications> {
    let mut applications = Applications::default();
    applications.start(&ONLY_PRODUCERS, bootstrap, Settings::Quick).await?;
    eventually("berlin copies the records of the producers", LIMIT, || async {
        let ends = Client::new(&copy.bootstrap()).end_offsets(TOPIC, PARTITIONS, false).await?;
        Ok(ends.iter().all(|end| *end > 0).then_some(()))
    })
    .await?;
    Ok(applications)
}

/// The source is dead. Ends when the running producers write at berlin.
async fn fail_over(sites: &Sites, applications: &mut Applications, berlin: &Cluster) -> Result<()> {
    sites.run_until(&format!("{FAIL_OVER} --dry-run"), |outcome| outcome.code == 0).await?;
    applications.end_stay().await?;
    applications.forget_acknowledgements();
    sites.kagami(FAIL_OVER).await?;
    applications.await_commits().await?;
    applications.check_log(&berlin.bootstrap()).await
}

/// Asks for metadata, because a starting broker listens on the port for an instant to see whether that port is free.
async fn await_opening(listener: &str) {
    while Client::new(listener).metadata(None).await.is_err() {
        sleep(PAUSE).await;
    }
}

/// New producers start as soon as paris answers, and again when it knows of the failover.
async fn come_back(
    sites: &Sites,
    paris: &mut Secured,
    way: Return,
    applications: &mut Applications,
) -> Result<()> {
    paris.launch().await?;
    applications.add_producers(NEW_PRODUCERS).await?;
    if way == Return::FormattedAnew {
        create_user(paris).await?;
    }
    let (code, status) = await_status(sites, PARIS, |status| roles(status) == ["superseded"]).await?;
    ensure!(code == 1, "the status of a superseded site has exit code {code}: {status}");
    applications.add_producers(1).await?;
    applications.end_stay().await?;
    applications.await_commits().await
}

pub async fn kafka() -> Result<()> {
    let kafka = RealKafka::start("4.4.0", 1).await?;
    let (paris, mut sites) = (Side::new(&kafka.bootstrap()), Sites::without_clusters()?);
    let mut berlin = sites.format(BERLIN, PARIS, spec(Settings::Quick)).await?;
    bootstrap_listeners::add(&berlin, None)?;
    Sites::launch(&mut [&mut berlin]).await?;
    for at in [PARIS, BERLIN] {
        sites.write_cluster_file(at, PARIS, &paris.bootstrap)?;
    }
    paris.client().create_topic(TOPIC, PARTITIONS, 1, &[]).await?;
    let create = format!("mirror create --cluster berlin --mirror {MIRROR} --source paris --topic {TOPIC}");
    sites.run_until(&create, |outcome| outcome.code == 0).await?;
    let both = format!("{},{}", paris.bootstrap, bootstrap_listeners::addresses(&berlin).join(","));
    let mut applications = start_producers(&both, &berlin).await?;

    // So Kafka has a record to save, even if the fence arrives before the first write after its return.
    berlin.stop(1)?;
    paris.write(TOPIC, 0, "uncopied", 1).await?;
    kafka.kill()?;
    super::start_again(&mut berlin).await?;
    fail_over(&sites, &mut applications, &berlin).await?;

    let ((), mut strays) = tokio::try_join!(kafka.start_again(), write_until_fenced(&paris))?;
    strays.push("uncopied-0".to_owned());
    let ends = paris.client().end_offsets(TOPIC, PARTITIONS, false).await?;
    applications.end_stay().await?;
    applications.await_commits().await?;
    applications.check_log(&berlin.bootstrap()).await?;
    drop(applications);
    for partition in 0..PARTITIONS {
        let code = write(&mut paris.client(), partition, "late").await?;
        ensure!(code == ErrorCode::MessageTooLarge.code(), "the fence has ended: error code {code}");
    }
    let later = paris.client().end_offsets(TOPIC, PARTITIONS, false).await?;
    ensure!(later == ends, "behind the fence, the logs of Kafka have grown from {ends:?} to {later:?}");

    Box::pin(go_home(&sites, &paris, &berlin, &strays)).await
}

async fn write(client: &mut Client, partition: i32, value: &str) -> Result<i16> {
    Ok(client.produce(TOPIC, partition, batch_of(BatchBuilder::new(), &[value.to_owned()])).await?.error_code)
}

/// A producer that knows only Kafka. Returns its acknowledged values when each partition has refused a write.
async fn write_until_fenced(kafka: &Side) -> Result<Vec<String>> {
    let first_answer = eventually("Kafka answers", 2 * LIMIT, || async {
        kafka.client().metadata(None).await.map(|_| Some(Instant::now()))
    })
    .await?;
    let (mut client, mut fenced, mut strays) = (kafka.client(), HashSet::new(), Vec::new());
    let (mut number, mut last_write) = (0, Duration::ZERO);
    while fenced.len() < PARTITIONS as usize {
        ensure!(first_answer.elapsed() < LIMIT, "Kafka is not fenced {LIMIT:?} after its first answer");
        number += 1;
        let (partition, value) = (number % PARTITIONS, format!("stray-{number}"));
        match write(&mut client, partition, &value).await {
            Ok(0) => {
                last_write = first_answer.elapsed();
                strays.push(value);
            }
            Ok(code) if code == ErrorCode::MessageTooLarge.code() => {
                fenced.insert(partition);
            }
            _ => client.forget_leaders(),
        }
        sleep(PAUSE).await;
    }
    note(&format!(
        "the returned Kafka took writes for {last_write:.2?} after its first answer ({} records), and all partitions \
         refused them after {:.2?}",
        strays.len(),
        first_answer.elapsed(),
    ));
    Ok(strays)
}

async fn go_home(sites: &Sites, kafka: &Side, berlin: &Cluster, strays: &[String]) -> Result<()> {
    Side::new(&berlin.bootstrap()).write(TOPIC, 0, "from-berlin", 1).await?;
    sites.run_until(FAIL_BACK, |outcome| outcome.code == 0).await?;
    let home = "mirror switchover --cluster paris --from berlin --yes";
    sites.run_until(home, |outcome| outcome.code == 0).await?;

    let mut saved = HashSet::new();
    for partition in 0..PARTITIONS {
        let bytes = salvage::batches(&salvage_directory(berlin, 1), TOPIC, partition)?;
        for batch in batches(&bytes) {
            for record in batch?.records() {
                saved.insert(String::from_utf8_lossy(record?.value.unwrap_or_default()).into_owned());
            }
        }
    }
    let unsaved = Vec::from_iter(strays.iter().filter(|value| !saved.contains(*value)));
    ensure!(unsaved.is_empty(), "no salvage file has {unsaved:?}");
    let at_kafka = kafka.records(TOPIC, 0, 0).await?;
    let has_come_home = at_kafka.iter().any(|record| record.value.as_deref() == Some("from-berlin-0"));
    ensure!(has_come_home, "Kafka lacks the last record of berlin");
    kafka.await_configs(TOPIC, &[]).await?;
    kafka.write(TOPIC, 0, "home", 1).await?;
    note(&format!("production is at Kafka again, and salvage files have all {} stray records", strays.len()));
    sites.run_until("mirror verify --cluster berlin", |outcome| outcome.code == 0).await.map(drop)
}
