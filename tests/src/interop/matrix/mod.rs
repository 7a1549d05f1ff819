//! Consumers, idempotent and transactional producers of Java, librdkafka and franz-go run through a change of sides.
//! They list both sites. Nobody restarts them, and no name changes its address.

mod applications;
mod mirror;
pub mod old_site;
mod scripted;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;

use self::applications::{Applications, LIBRARIES, MOVING, PARTITIONS, Settings, TOPIC, await_coordinators};
use self::mirror::Mirror;
use super::note;
use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::kafka::RealKafka;
use crate::sites::{BERLIN, PARIS, Sites};

const LIMIT: Duration = Duration::from_secs(90);
const BOOTSTRAP_PORT: u16 = 9700;
const APPLICATIONS_PORT: u16 = 9701;
const MIRROR: &str = "dr";
/// An operator needs longer than this to decide, so the clients' pauses between attempts are at their longest.
const LONG_OUTAGE: Duration = Duration::from_secs(15);

/// Mirror case 34. After the running clients, restarted clients follow two failovers between Kagami clusters.
pub async fn failover() -> Result<()> {
    let (sites, mut paris, mut berlin) = start_sites(Settings::Quick).await?;
    let mut applications = from_kafka(&sites, &mut berlin, Settings::Quick, Duration::ZERO).await?;
    restart_at(&paris, "onward", &mut berlin, &mut applications).await?;
    start_again(&mut berlin).await?;
    restart_at(&berlin, "back", &mut paris, &mut applications).await
}

pub async fn switchover() -> Result<()> {
    switch(Settings::Quick, 2).await
}

pub async fn times() -> Result<()> {
    measure(Settings::Quick).await
}

pub async fn times_with_default_settings() -> Result<()> {
    measure(Settings::Default).await
}

async fn measure(settings: Settings) -> Result<()> {
    {
        let (sites, _, mut berlin) = start_sites(settings).await?;
        from_kafka(&sites, &mut berlin, settings, LONG_OUTAGE).await?;
    }
    switch(settings, 1).await
}

fn spec(settings: Settings) -> ClusterSpec {
    // The start of a JVM must not cost a broker its session.
    let spec = ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "30000");
    if settings == Settings::Default {
        return spec.with("group.initial.rebalance.delay.ms", "3000");
    }
    ["group.consumer", "group.consumer.min", "group.share", "group.share.min"].iter().fold(
        spec,
        |spec, kind| {
            spec.with(&format!("{kind}.session.timeout.ms"), "6000")
                .with(&format!("{kind}.heartbeat.interval.ms"), "1000")
        },
    )
}

fn bootstrap_listener(cluster: &Cluster) -> String {
    format!("{}:{BOOTSTRAP_PORT}", cluster.host())
}

/// Each site has a bootstrap listener, which hands out a listener for the applications.
async fn start_sites(settings: Settings) -> Result<(Sites, Cluster, Cluster)> {
    let (sites, mut paris, mut berlin) = Box::pin(Sites::start(spec(settings), spec(settings))).await?;
    let first = paris.cluster_id().to_owned();
    for cluster in [&mut paris, &mut berlin] {
        let applications = format!("APPS://{}:{APPLICATIONS_PORT}", cluster.host());
        let file = std::fs::read_to_string(cluster.properties(1))?;
        let extended = |key: &str, more: &str| {
            let old = file.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
            cluster.set_properties(1, &[(key, &format!("{},{more}", old.context("a list")?))])
        };
        extended("listeners", &format!("{applications},BOOT://{}", bootstrap_listener(cluster)))?;
        extended("advertised.listeners", &applications)?;
        extended("listener.security.protocol.map", "APPS:PLAINTEXT,BOOT:PLAINTEXT")?;
        cluster.set_properties(1, &[("mirror.bootstrap.listeners", &format!("BOOT:APPS:{MIRROR}"))])?;
        cluster.set_properties(1, &[("mirror.bootstrap.first.cluster.id", &first)])?;
        cluster.stop(1)?;
        cluster.start_node(1)?;
        Client::new(&cluster.bootstrap()).await_brokers(1, LIMIT).await?;
    }
    Ok((sites, paris, berlin))
}

async fn start_again(cluster: &mut Cluster) -> Result<()> {
    cluster.start_node(1)?;
    let mut client = Client::new(&cluster.bootstrap());
    client.await_brokers(1, LIMIT).await?;
    client.await_leaders(TOPIC, PARTITIONS).await.map(drop)
}

/// The copy lacks the last records of each producer, and each consumer has read and committed some of them.
async fn from_kafka(
    sites: &Sites,
    berlin: &mut Cluster,
    settings: Settings,
    outage: Duration,
) -> Result<Applications> {
    let kafka = RealKafka::start("4.4.0", 1).await?;
    let (source, copy) = (kafka.bootstrap(), berlin.bootstrap());
    let (mut client, (moving, restarting)) = (Client::new(&source), LIBRARIES.split_at(MOVING));
    client.create_topic(TOPIC, PARTITIONS, 1, &[]).await?;
    for library in moving {
        client.create_topic(library.name, scripted::PARTITIONS, 1, &[]).await?;
    }
    let mirror = Mirror { server: &copy, name: MIRROR };
    let topics = moving.iter().fold(TOPIC.to_owned(), |topics, library| format!("{topics}|{}", library.name));
    mirror.create(&source, &topics).await?;
    await_coordinators(&source).await?;
    let mut applications = Applications::default();
    applications.start(&LIBRARIES, &format!("{},{source}", bootstrap_listener(berlin)), settings).await?;
    mirror.await_groups(&mut applications).await?;
    let punctuality = match outage.is_zero() {
        true => mirror.await_punctual_rounds(&mut applications).await,
        false => Ok(()),
    };
    applications.note_start_offsets(&source).await?;
    // An open transaction of the script stops the rounds.
    let round_began = mirror.next_round(&mut applications).await?;
    let programs = applications.programs[..MOVING].iter_mut();
    try_join_all(programs.map(|program| scripted::write_what_is_copied(program, &copy))).await?;

    berlin.stop(1)?;
    try_join_all(applications.programs[..MOVING].iter_mut().map(scripted::write_what_is_lost)).await?;
    applications.listen().await?;
    applications.await_commits().await?;
    applications.go_on().await?;
    kafka.kill()?;
    start_again(berlin).await?;
    tokio::time::sleep(outage).await;
    let before = applications.end_stay().await?;
    applications.forget_acknowledgements();
    applications.kill(restarting);

    let command = Instant::now();
    let fail_over = format!("mirror failover --cluster berlin --mirror {MIRROR} --all --yes");
    sites.run_until(&fail_over, |outcome| outcome.code == 0).await?;
    applications.await_arrival(&copy, command, "failover").await?;
    applications.start(restarting, &copy, settings).await?;
    applications.check_log(&copy).await?;
    applications.check_repetitions(&before, round_began)?;
    take_failures(&mut applications, |_, name| !name.ends_with("idempotent"))?;

    try_join_all(applications.programs[..MOVING].iter_mut().map(|program| scripted::go_on(program, &copy)))
        .await?;
    let is_named = |page: &str| page.contains("java-commits") && page.contains("librdkafka-commits");
    sites.run_until("status --cluster berlin", |outcome| is_named(&outcome.output)).await?;
    punctuality.map(|()| applications)
}

/// `is_allowed` gets the event and the application.
fn take_failures(applications: &mut Applications, is_allowed: impl Fn(&str, &str) -> bool) -> Result<()> {
    let errors = applications.errors();
    errors.iter().for_each(|(error, count)| note(&format!("{count} x {error}")));
    let failures = std::mem::take(&mut applications.failures);
    ensure!(failures.iter().all(|[event, name, _]| is_allowed(event, name)), "{errors:?}");
    Ok(())
}

async fn restart_at(
    copy: &Cluster,
    name: &str,
    source: &mut Cluster,
    applications: &mut Applications,
) -> Result<()> {
    let mirror = Mirror { server: &copy.bootstrap(), name };
    mirror.create(&source.bootstrap(), TOPIC).await?;
    mirror.await_groups(applications).await?;
    applications.go_on().await?;
    let killed = Instant::now();
    source.kill(1)?;
    let round_began = mirror.last_round(killed).await?;
    let before = applications.end_stay().await?;
    applications.kill(&LIBRARIES);
    applications.failures.clear();
    applications.forget_acknowledgements();
    mirror.command(&["failover", "--all", "--no-fence-source", "--yes"]).await?;
    applications.start(&LIBRARIES, mirror.server, Settings::Quick).await?;
    applications.check_log(mirror.server).await?;
    applications.go_on().await?;
    applications.check_repetitions(&before, round_began)
}

async fn switch(settings: Settings, rounds: usize) -> Result<()> {
    let (sites, paris, berlin) = start_sites(settings).await?;
    Client::new(&paris.bootstrap()).create_topic(TOPIC, PARTITIONS, 1, &[]).await?;
    sites.kagami(&format!("mirror create --cluster berlin --mirror {MIRROR} --source paris")).await?;
    let add = format!("mirror add --cluster berlin --mirror {MIRROR} --topic {TOPIC} --wait");
    sites.run_until(&add, |outcome| outcome.code == 0).await?;
    let mut applications = Applications::default();
    let both = format!("{},{}", bootstrap_listener(&berlin), bootstrap_listener(&paris));
    applications.start(&LIBRARIES[..MOVING], &both, settings).await?;

    let (mut old, mut new) = ((PARIS, paris.bootstrap()), (BERLIN, berlin.bootstrap()));
    for _ in 0..rounds {
        // The way back follows at once, so the mirror must not spare the groups that were just in use.
        sites.kagami(&format!("mirror alter --cluster {} --config mirror.groups.idle.ms=0", new.0)).await?;
        let switch = format!("mirror switchover --cluster {} --from {}", new.0, old.0);
        sites.run_until(&format!("{switch} --dry-run"), |outcome| outcome.code == 0).await?;
        applications.go_on().await?;
        let command = Instant::now();
        sites.kagami(&switch).await?;
        applications.end_stay().await?;
        applications.await_arrival(&new.1, command, &format!("switchover to {}", new.0)).await?;
        applications.check_log(&new.1).await?;
        take_failures(&mut applications, |event, name| event == "failed" && !name.ends_with("idempotent"))?;
        std::mem::swap(&mut old, &mut new);
    }
    Ok(())
}
