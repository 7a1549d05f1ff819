//! The console in a real browser, and the times of commands.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use common::process::clock::{Clock, SystemClock};
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;
use tokio::process::Command;
use tokio::time::{interval, sleep};

use super::{note, note_time};
use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::foreign::script;
use crate::group_offset::GroupOffset;
use crate::kafka::RealKafka;
use crate::proxy::Link;
use crate::secured::mirror::SCRAM_512;
use crate::secured::on_call::OnCall;
use crate::secured::{Access, Protocol, Secured, SecuredKafka, SecuredSpec, password};
use crate::sites::{BERLIN, PARIS, Running, Sites, salvage_directory};
use crate::status::{STATUS, await_condition, time_ms};
use crate::transactional::{Producer, Version, batch_of, commit_behind_an_open_transaction};
use crate::{http, process};

const TOPIC: &str = "orders";
const LIMIT: Duration = Duration::from_secs(30);
const VISIT_LIMIT: Duration = Duration::from_secs(360);
const PASSWORD: &str = "only for this test";

async fn mirrored(here: ClusterSpec, partitions: i32) -> Result<(Sites, Cluster, Cluster)> {
    let (sites, paris, berlin) = Sites::start(ClusterSpec::new(1, 1), here).await?;
    sites
        .kagami(&format!("mirror create --cluster berlin --mirror dr --source {}", sites.far_address(PARIS)))
        .await?;
    add(&sites, &paris, TOPIC, partitions).await?;
    Ok((sites, paris, berlin))
}

async fn add(sites: &Sites, paris: &Cluster, topic: &str, partitions: i32) -> Result<()> {
    Client::new(&paris.bootstrap()).create_topic(topic, partitions, 1, &[]).await?;
    sites.kagami(&format!("mirror add --cluster berlin --mirror dr --topic {topic}")).await?;
    await_condition(sites, "copying").await.map(drop)
}

/// Writes 2,000 records a second until the work ends.
async fn under_load<T>(bootstrap: &str, work: impl Future<Output = T>) -> T {
    let (mut client, values) = (Client::new(bootstrap), vec!["record".to_owned(); 20]);
    let load = async {
        let mut turns = interval(Duration::from_millis(10));
        loop {
            turns.tick().await;
            // The work kills the source.
            let _ = client.produce(TOPIC, 0, batch_of(BatchBuilder::new(), &values)).await;
        }
    };
    tokio::select! {
        result = work => result,
        never = load => never,
    }
}

async fn console(sites: &Sites, flags: &str) -> Result<(Running, String)> {
    console_at(sites, "127.0.0.1:0", flags).await
}

async fn console_at(sites: &Sites, place: &str, flags: &str) -> Result<(Running, String)> {
    let mut console = sites.spawn(&format!("console --cluster berlin --listen {place} {flags}"))?;
    let said = console.await_text("Ctrl-C").await?;
    let address = said.split_whitespace().find(|word| word.starts_with("http")).context("no address")?;
    Ok((console, address.to_owned()))
}

/// The offsets are 0, because the load begins later.
async fn commit_groups(paris: &Cluster, berlin: &Cluster) -> Result<()> {
    for group in ["billing", "search-indexer", "<img src=x> 'a' `b`"] {
        let offset = GroupOffset { group, topic: TOPIC };
        offset.commit(&paris.bootstrap(), 0, -1).await?;
        offset.becomes(&berlin.bootstrap(), 0).await?;
    }
    Ok(())
}

/// `address` is what the console has printed.
async fn await_page(address: &str, path: &str, text: &str) -> Result<String> {
    let (host, token) = address.trim_start_matches("http://").split_once('/').context("no token")?;
    let head = http::get(host, &format!("/{token}")).await?.head;
    let cookie =
        head.split_once("set-cookie: ").and_then(|(_, rest)| rest.split_once(';')).context("no cookie")?.0;
    let (line, host_header, cookie) =
        (format!("GET {path}"), format!("Host: {host}"), format!("Cookie: {cookie}"));
    let headers = [host_header.as_str(), cookie.as_str()];
    eventually(text, LIMIT, || async {
        let page = http::send(host, &line, &headers, "", LIMIT).await?.body;
        ensure!(page.contains(text), "{page}");
        Ok(Some(page))
    })
    .await
}

pub async fn groups_and_commands_fit_a_source_that_runs_kafka() -> Result<()> {
    let kafka = RealKafka::start("4.4.0", 1).await?;
    let (sites, _, berlin) = Box::pin(Sites::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1))).await?;
    sites.write_cluster_file(BERLIN, "kafka", &kafka.bootstrap())?;
    let mut client = Client::new(&kafka.bootstrap());
    client.create_topic(TOPIC, 1, 1, &[]).await?;
    super::mirroring::mirror(&berlin, &kafka.bootstrap(), TOPIC).await?;
    client.produce(TOPIC, 0, batch_of(BatchBuilder::new(), &vec!["record".to_owned(); 10])).await?;
    GroupOffset { group: "billing", topic: TOPIC }.commit(&kafka.bootstrap(), 4, -1).await?;
    for (cluster, row) in [("berlin", "billing 0 4 6 0 4 6"), ("kafka", "billing 0 4 6")] {
        let has_row = |told: &process::Outcome| {
            told.code == 0 && told.output.split_whitespace().collect::<Vec<_>>().join(" ").ends_with(row)
        };
        sites.run_until(&format!("group list --cluster {cluster}"), has_row).await?;
    }

    let (_console, address) = console(&sites, "").await?;
    let page = await_page(&address, "/", "mirror switchover").await?;
    let offered = page.split_once("<code>kagami ").and_then(|(_, rest)| rest.split_once("</code>"));
    sites.run_until(offered.context("no command")?.0, |told| told.code == 0).await?;
    sites.kagami("mirror failover --cluster berlin --all").await?;
    let page = await_page(&address, "/", "mirror failback --cluster kafka --from berlin").await?;
    ensure!(page.contains("Writable in this cluster: nothing is copied"), "{page}");
    await_page(&address, "/groups", "0 of 1 group. Not arrived: 1.").await.map(drop)
}

pub async fn two_mirrors_in_a_browser() -> Result<()> {
    let (sites, paris, _berlin) = mirrored(ClusterSpec::new(1, 1), 6).await?;
    Client::new(&paris.bootstrap()).create_topic("payments", 2, 1, &[]).await?;
    sites.kagami("mirror create pay --cluster berlin --source paris --topic payments").await?;
    let (_console, address) = console(&sites, "--cluster paris").await?;
    visit(&["console-mirrors.js", &address, &paris.pid(1)?.to_string()]).await
}

pub async fn cases_32_33_35_in_a_browser() -> Result<()> {
    let (sites, paris, berlin) = mirrored(ClusterSpec::new(1, 1), 6).await?;
    sites.kagami("mirror drill --cluster berlin --for 1s --yes").await?;
    commit_groups(&paris, &berlin).await?;
    sites.kagami("certificate ca --dir ca").await?;
    let id = berlin.cluster_id();
    sites.kagami(&format!("certificate node broker-1 --dir ca --cluster-id={id} --host 127.0.0.1")).await?;
    std::fs::write(sites.directory().join("password"), PASSWORD)?;
    let (_plain, plain) = console(&sites, "--cluster paris").await?;
    let flags = "--certificate ca/broker-1.pem --key ca/broker-1.pem --password-file password --read-only";
    let (_secured, secured) = console(&sites, flags).await?;
    let mut browser = Command::new(script("interop/browser.sh"));
    browser.args(["console.js", &plain, &secured, PASSWORD, &paris.pid(1)?.to_string()]);
    browser.arg(script("../target/console-screenshots"));
    let visit = process::run("the browser", browser, Duration::from_secs(360));
    under_load(&paris.bootstrap(), visit).await?.success("the browser")?.lines().for_each(note);
    await_condition(&sites, "failed_over").await.map(drop)
}

pub async fn a_visitor_fails_over_while_the_brokers_hang() -> Result<()> {
    let OnCall { sites, paris: _paris, berlin } = Box::pin(OnCall::start()).await?;
    let (_console, address) = console(&sites, "--sign-in").await?;
    visit(&["console-outage.js", &address, &password("alice"), &berlin.cluster.pid(1)?.to_string()]).await?;
    sites.run_until("mirror history --cluster paris", |told| told.output.contains("fence")).await.map(drop)
}

async fn visit(arguments: &[&str]) -> Result<()> {
    let mut browser = Command::new(script("interop/browser.sh"));
    browser.args(arguments).arg(script("../target/console-screenshots"));
    process::run("the browser", browser, VISIT_LIMIT).await?.success("the browser").map(drop)
}

pub async fn a_paused_mirror_and_many_partitions_in_a_browser() -> Result<()> {
    let (sites, paris, _berlin) = mirrored(ClusterSpec::new(1, 1), 400).await?;
    Client::new(&paris.bootstrap()).create_topic("payments", 2, 1, &[]).await?;
    sites.kagami("mirror create pay --cluster berlin --source paris --topic payments").await?;
    std::fs::write(sites.directory().join("password"), PASSWORD)?;
    let (_plain, plain) = console(&sites, "").await?;
    let (first, guarded) = console(&sites, "--password-file password").await?;
    let (signal, source) = (sites.directory().join("restart"), paris.pid(1)?.to_string());
    let restart = async {
        eventually("the browser's signal", VISIT_LIMIT, || async { Ok(signal.exists().then_some(())) })
            .await?;
        first.signal("KILL")?;
        first.finish().await?;
        console_at(
            &sites,
            guarded.trim_start_matches("http://").trim_end_matches('/'),
            "--password-file password",
        )
        .await
    };
    let signal_file = signal.display().to_string();
    let arguments = ["console-pause.js", &plain, &guarded, PASSWORD, &signal_file, &source];
    tokio::try_join!(visit(&arguments), restart).map(drop)
}

fn write_secured_file(sites: &Sites, name: &str, cluster: &Access) -> Result<()> {
    let settings = cluster.scram_settings(Protocol::SaslSsl, SCRAM_512, "admin")?;
    let lines = std::fs::read_to_string(cluster.write_settings("console.properties", &settings)?)?;
    sites.write_cluster_file(BERLIN, name, &format!("{}\n{lines}", cluster.bootstrap(Protocol::SaslSsl)))
}

pub async fn a_visitor_fails_over_from_a_secured_kafka_and_fences_it_later() -> Result<()> {
    let spec = || SecuredSpec::new(1, 1).with_scram_users();
    let (paris, berlin) =
        tokio::try_join!(SecuredKafka::start(spec()), Secured::start(spec().with_authorizer()))?;
    let sites = Sites::without_clusters()?;
    write_secured_file(&sites, BERLIN, &berlin)?;
    write_secured_file(&sites, PARIS, &paris)?;
    let mut client = Client::new(&paris.kafka.bootstrap());
    client.create_topic(TOPIC, 2, 1, &[]).await?;
    let records = || batch_of(BatchBuilder::new(), &vec!["record".to_owned(); 7]);
    eventually("the records", LIMIT, || async {
        Ok((client.another().produce(TOPIC, 1, records()).await?.error_code == 0).then_some(()))
    })
    .await?;
    let mirror_file = sites.cluster_files(BERLIN).join("paris.properties");
    let id = berlin.cluster.cluster_id();
    for line in [
        format!(
            "mirror create dr --cluster berlin --source paris --mirror-config {} --topic {TOPIC}",
            mirror_file.display()
        ),
        "acl add --cluster berlin --principal User:alice --operation describe --cluster".to_owned(),
        "acl add --cluster berlin --principal User:alice --operation alter --mirror dr".to_owned(),
        format!(
            "acl add --cluster berlin --principal User:alice --operation describe,alter-configs --topic {TOPIC}"
        ),
        "certificate ca --dir ca".to_owned(),
        format!("certificate node broker-1 --dir ca --cluster-id={id} --host 127.0.0.1"),
    ] {
        sites.kagami(&line).await?;
    }
    let flags = "--cluster paris --sign-in --certificate ca/broker-1.pem --key ca/broker-1.pem";
    let (_console, address) = console(&sites, flags).await?;
    visit(&["console-secured-kafka.js", &address, &password("alice")]).await?;
    let refused = client.produce(TOPIC, 1, records()).await?;
    ensure!(refused.error_code != 0, "Kafka accepts a write behind the fence");
    Ok(())
}

fn note_ms(what: &str, measured_ms: u128, goal_ms: u64) {
    note_time(what, Duration::from_millis(measured_ms as u64), Duration::from_millis(goal_ms));
}

async fn behind_ms(sites: &Sites) -> Result<u128> {
    let (code, status) = sites.json(STATUS).await?;
    ensure!(code == 0, "{status}");
    Ok(status["mirrors"][0]["behind_ms"].as_u64().context("the age is not known")?.into())
}

/// A source that hangs closes no connection, so only the time tells that this source is gone.
async fn time_of_a_source_that_hangs(sites: &Sites, paris: &Cluster) -> Result<()> {
    let paused = Instant::now();
    paris.pause(1)?;
    await_condition(sites, "source_silent").await?;
    note_ms("until a source that hangs is SILENT", paused.elapsed().as_millis(), 10_000);
    paris.resume(1)?;
    await_condition(sites, "copying").await.map(drop)
}

async fn times_of_a_disaster(sites: &Sites, paris: &mut Cluster, berlin: &mut Cluster) -> Result<()> {
    sleep(Duration::from_secs(1)).await;
    note_ms("age under load", behind_ms(sites).await?, 100);
    paris.pause(1)?;
    sleep(Duration::from_secs(3)).await;
    ensure!(behind_ms(sites).await? >= 3_000, "the age does not grow in a stall");
    paris.resume(1)?;
    sleep(Duration::from_secs(2)).await;
    note_ms("age 2 s after a stall", behind_ms(sites).await?, 1_000);
    let (killed, killed_ms) = (Instant::now(), SystemClock::new().now_ms());
    paris.kill(1)?;
    let silent = await_condition(sites, "source_silent").await?;
    note_ms("until SILENT", killed.elapsed().as_millis(), 10_000);
    note_ms("error of \"since\"", time_ms(&silent["silent_since"])?.abs_diff(killed_ms).into(), 1_000);
    error_of_the_age("before the restart", sites, killed).await?;
    berlin.kill(1)?;
    berlin.start_node(1)?;
    error_of_the_age("after the restart", sites, killed).await?;
    sleep(Duration::from_secs(3)).await;
    error_of_the_age("3 s later", sites, killed).await
}

/// The age must be the time since the kill of the source.
async fn error_of_the_age(when: &str, sites: &Sites, killed: Instant) -> Result<()> {
    let age_ms = eventually("the age is known", LIMIT, || async {
        Ok(await_condition(sites, "source_silent").await?["behind_ms"].as_u64())
    })
    .await?;
    note_ms(&format!("error of the age {when}"), killed.elapsed().as_millis().abs_diff(age_ms.into()), 1_000);
    Ok(())
}

async fn time_of_a_pattern(sites: &Sites, paris: &Cluster) -> Result<()> {
    sites.kagami("mirror alter --cluster berlin --config 'mirror.topics.include=new-.*'").await?;
    // The second topic comes just after a listing of the source, so that topic waits longest.
    for (topic, copying) in [("new-1", "2 MIRRORING"), ("new-2", "3 MIRRORING")] {
        let created = Instant::now();
        Client::new(&paris.bootstrap()).create_topic(topic, 1, 1, &[]).await?;
        sites.run_until(STATUS, |told| told.output.contains(copying)).await?;
        note_ms("until a new topic is copied", created.elapsed().as_millis(), 5_000);
    }
    Ok(())
}

async fn time_of_a_drill(sites: &Sites) -> Result<()> {
    let mut drill = sites.spawn("mirror drill --cluster berlin --for 10s --yes")?;
    drill.await_text("test now").await?;
    sleep(Duration::from_secs(10)).await;
    let ended = Instant::now();
    await_condition(sites, "copying").await?;
    note_ms("from the end of a drill to MIRRORING", ended.elapsed().as_millis(), 2_000);
    drill.finish().await?.success("the drill").map(drop)
}

async fn times_of_the_verbs() -> Result<()> {
    let rarely = ClusterSpec::new(1, 1).with("mirror.metadata.refresh.interval.ms", "3600000");
    let (sites, paris, _berlin) = mirrored(rarely, 1).await?;
    time_of_a_pattern(&sites, &paris).await?;
    time_of_a_drill(&sites).await?;
    let began = Instant::now();
    let (code, done) = sites.json("mirror failover --cluster berlin --all").await?;
    let outside_ms = began.elapsed().as_millis();
    ensure!(code == 0, "{done}");
    let took_ms = done["took_ms"].as_u64().context("no took_ms")?;
    note_ms("error of took_ms", outside_ms.abs_diff(took_ms.into()), 50);
    Ok(())
}

/// All failovers cut the same records. For every second topic, a file stands where the salvage directory belongs.
async fn time_of_a_failover_that_cannot_save() -> Result<()> {
    let (sites, paris, berlin) = mirrored(ClusterSpec::new(1, 1), 1).await?;
    let pairs = [["a", "full-a"], ["b", "full-b"], ["c", "full-c"], ["d", "full-d"], ["e", "full-e"]];
    for [saved, full] in pairs {
        add(&sites, &paris, saved, 1).await?;
        add(&sites, &paris, full, 1).await?;
        std::fs::write(salvage_directory(&berlin, 1).join(format!("{full}-0")), "")?;
    }
    let mut times_ms = [Vec::new(), Vec::new()];
    for (topic, is_saved) in pairs.into_iter().flat_map(|[saved, full]| [(saved, true), (full, false)]) {
        commit_behind_an_open_transaction(&paris.bootstrap(), topic, &vec!["open".to_owned(); 31]).await?;
        eventually("the copy has the transaction", LIMIT, || async {
            let end = Client::new(&berlin.bootstrap()).end_offset(topic, 0, false).await?;
            Ok((end == 31).then_some(()))
        })
        .await?;
        let (code, done) = sites.json(&format!("mirror failover --cluster berlin --topic {topic}")).await?;
        let cut = &done["cut"]["partitions"][0];
        ensure!(code == 0 && cut.is_object() && cut["not_saved"].is_null() == is_saved, "{done}");
        times_ms[usize::from(is_saved)].push(done["took_ms"].as_u64().context("no took_ms")?);
    }
    let [full_ms, saved_ms] = times_ms.map(|mut times| {
        times.sort_unstable();
        times[times.len() / 2]
    });
    note_ms("median delay of a failover that cannot save", full_ms.saturating_sub(saved_ms).into(), 50);
    Ok(())
}

/// Returns the moment at which a write first gets this answer.
async fn await_answer(cluster: &Cluster, wanted: ErrorCode) -> Result<Instant> {
    eventually(wanted.name(), LIMIT, || async {
        let batch = batch_of(BatchBuilder::new(), &["probe".to_owned()]);
        let produced = Client::new(&cluster.bootstrap()).produce(TOPIC, 0, batch).await?;
        Ok((produced.error_code == wanted.code()).then(Instant::now))
    })
    .await
}

async fn time_of_a_fence() -> Result<()> {
    let (sites, paris, _berlin) = mirrored(ClusterSpec::new(1, 1), 1).await?;
    // Release builds have no fault points. An open transaction holds the switchover behind its fence.
    let mut producer =
        Producer::start(Client::new(&paris.bootstrap()), "open", Version::Two, 600_000).await?;
    producer.send(TOPIC, 0, &["open".to_owned()]).await?;
    let mut switchover = sites.spawn("mirror switchover --cluster berlin --from paris --max-pause 5s")?;
    let fenced = await_answer(&paris, ErrorCode::NotEnoughReplicas).await?;
    switchover.await_text("a transaction is open").await?;
    sites.set_link(Link::Refused);
    let stood_ms = (await_answer(&paris, ErrorCode::None).await? - fenced).as_millis();
    ensure!(stood_ms >= 4_500, "a fence of 5 s stood for only {stood_ms} ms");
    // The controller looks for ended fences eight times in a broker's session, which has 9 s here.
    note_ms("a fence of 5 s without a link", stood_ms, 6_500);
    let outcome = switchover.finish().await?;
    ensure!(outcome.code == 3, "{outcome:?}");
    Ok(())
}

pub async fn times_of_commands() -> Result<()> {
    Box::pin(times_of_the_verbs()).await?;
    Box::pin(time_of_a_failover_that_cannot_save()).await?;
    Box::pin(time_of_a_fence()).await?;
    let (sites, mut paris, mut berlin) = mirrored(ClusterSpec::new(1, 1), 1_000).await?;
    under_load(&paris.bootstrap(), times_of_a_disaster(&sites, &mut paris, &mut berlin)).await?;
    paris.start_node(1)?;
    await_condition(&sites, "copying").await?;
    under_load(&paris.bootstrap(), time_of_a_source_that_hangs(&sites, &paris)).await?;
    for number in 1..10 {
        add(&sites, &paris, &format!("more-{number}"), 1_000).await?;
    }
    let asked = Instant::now();
    let page = sites.kagami(STATUS).await?;
    ensure!(page.contains("10,000 MIRRORING") && page.lines().count() <= 10, "{page}");
    note_ms("status of 10,000 partitions", asked.elapsed().as_millis(), 1_000);
    Ok(())
}
