//! Running clients follow a change of sides: bootstrap listeners, and `switchover --move-clients` (ADR 69).

use std::io::ErrorKind;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common::client::{ClientError, Connection, Dialer, NodeIdentity};
use kagami_tests::client::{Client, text, topic_name};
use kagami_tests::cluster::Cluster;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::secured::{Protocol, Secured, SecuredSpec};
use kagami_tests::sites::Running;
use kagami_tests::transactional::{Producer, Version, batch_of};
use protocol::ErrorCode::{
    self, ConcurrentTransactions, CoordinatorNotAvailable, LeaderNotAvailable, NotCoordinator,
    NotEnoughReplicas, NotLeaderOrFollower, ReadOnlyTopic, RebootstrapRequired,
};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, GroupId, ListGroupsRequest, MetadataRequest,
    MetadataResponse,
};
use protocol::outcome::first_error;
use protocol::record_batch::BatchBuilder;
use protocol::{Request, Response};
use tokio::net::TcpStream;

use super::Stage;
use crate::support::{LIMIT, Side, batch, slots};

const ORDERS: &str = "orders";
const APPS_PORT: u16 = 9901;
const BOOT_PORT: u16 = 9921;
const INTERNAL_PORT: u16 = 9941;
const TO_BERLIN: &str = "mirror switchover --cluster berlin --from paris --max-pause 80s";
const TO_PARIS: &str = "mirror switchover --cluster paris --from berlin --max-pause 80s";
const BEFORE_TAKE_OVER: &str = "switchover.before@TakeOver";
/// The last version of AddPartitionsToTxn that clients send.
const OF_CLIENTS: i16 = 3;

fn apps(side: &Side) -> String {
    format!("{}:{APPS_PORT}", side.cluster.host())
}

fn boot(side: &Side) -> String {
    format!("{}:{BOOT_PORT}", side.cluster.host())
}

/// Adds to a list in the file of broker 1.
fn extend(cluster: &Cluster, key: &str, more: &str) -> Result<()> {
    let file = std::fs::read_to_string(cluster.properties(1))?;
    let old = file.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).context("the key")?;
    cluster.set_properties(1, &[(key, &format!("{old},{more}"))])
}

/// Each site has the listeners APPS and BOOT. Paris is the first cluster, and no mirror exists.
async fn stage() -> Result<Stage> {
    let mut stage = Stage::small().await?;
    let first = stage.paris.cluster.cluster_id().to_owned();
    for side in [&mut stage.paris, &mut stage.berlin] {
        extend(&side.cluster, "listeners", &format!("APPS://{},BOOT://{}", apps(side), boot(side)))?;
        extend(&side.cluster, "advertised.listeners", &format!("APPS://{}", apps(side)))?;
        extend(&side.cluster, "listener.security.protocol.map", "APPS:PLAINTEXT,BOOT:PLAINTEXT")?;
        let keys = [
            ("mirror.bootstrap.listeners", "BOOT:APPS:dr"),
            ("mirror.bootstrap.first.cluster.id", &*first),
            ("mirror.bootstrap.wait.ms", "500"),
        ];
        side.cluster.set_properties(1, &keys)?;
        restart(side).await?;
    }
    Ok(stage)
}

async fn restart(side: &mut Side) -> Result<()> {
    side.stop(1)?;
    side.restart(1)?;
    side.await_start().await
}

/// Unlike our own software, an application is sent away.
fn application(software: &'static str) -> Dialer {
    Dialer { software, ..Dialer::new("billing") }
}

/// Sends each request to that address, as a client with old metadata does.
fn client_at(address: &str) -> Client {
    let mut client = Client::with_dialer(address, application("apache-kafka-java"));
    client.assume_leader(ORDERS, 0, address);
    client
}

async fn is_open(address: &str) -> Result<bool> {
    match TcpStream::connect(address).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(false),
        Err(error) => Err(error.into()),
    }
}

async fn await_listener(address: &str, open: bool) -> Result<()> {
    let what = format!("{address} is open: {open}");
    eventually(&what, LIMIT, || async { Ok((is_open(address).await? == open).then_some(())) }).await
}

async fn await_closed(connection: &Connection) -> Result<()> {
    eventually("the end of a connection", LIMIT, || async { Ok((!connection.is_usable()).then_some(())) })
        .await
}

fn metadata_of(topic: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false)
}

fn addresses(metadata: &MetadataResponse) -> Vec<String> {
    metadata.brokers.iter().map(|broker| format!("{}:{}", broker.host.as_str(), broker.port)).collect()
}

fn code(code: i16) -> Result<ErrorCode> {
    ErrorCode::from_code(code).context("an unknown code")
}

async fn error_at(address: &str, request: impl Into<Request>, version: i16) -> Result<ErrorCode> {
    let answer = client_at(address).call_at(address, request.into(), version).await?;
    code(first_error(&answer).map_or(0, |(code, _)| code))
}

async fn produce_at(address: &str, batch: Bytes) -> Result<ErrorCode> {
    code(client_at(address).produce(ORDERS, 0, batch).await?.error_code)
}

async fn fetch_at(address: &str) -> Result<ErrorCode> {
    code(client_at(address).fetch(ORDERS, 0, 0, false).await?.error_code)
}

async fn await_sent_away(address: &str) -> Result<()> {
    eventually("REBOOTSTRAP_REQUIRED", LIMIT, || async {
        Ok((error_at(address, metadata_of(ORDERS), 13).await? == RebootstrapRequired).then_some(()))
    })
    .await
}

/// A member that reads the topic, in a group of the same name.
fn member(topic: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(topic)))
        .with_member_id(text("first"))
        .with_rebalance_timeout_ms(300_000)
        .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
        .with_topic_partitions(Some(Vec::new()))
}

/// The fence of paris is permanent, and berlin has not taken over.
async fn sealed(stage: &Stage, line: &str) -> Result<Running> {
    stage.berlin.faults(1).hold(BEFORE_TAKE_OVER)?;
    let running = stage.sites.spawn(line)?;
    let reached = stage.berlin.faults(1).reached(BEFORE_TAKE_OVER).await;
    reached.with_context(|| format!("{}{}", running.output(), running.errors()))?;
    Ok(running)
}

async fn finish(stage: &Stage, running: Running) -> Result<()> {
    stage.berlin.faults(1).release(BEFORE_TAKE_OVER)?;
    let outcome = running.finish().await?;
    ensure!(outcome.code == 0, "{outcome:?}");
    Ok(())
}

#[tokio::test]
async fn librdkafka_loses_its_connection_if_no_commit_follows_its_offsets() -> Result<()> {
    let stage = stage().await?;
    let (guided, plain) = (apps(&stage.paris), stage.paris.bootstrap());
    let mut connections = Vec::new();
    for (name, address, version) in
        [("commits", &guided, 0), ("java", &guided, 3), ("plain", &plain, 0), ("stuck", &guided, 0)]
    {
        let mut producer = Producer::start(&plain, name, Version::One, 600_000).await?;
        let mut connection = application("librdkafka").connect(address).await?;
        let answer = connection.call(producer.add_offsets_request().into(), version).await?;
        assert!(first_error(&answer).is_none(), "{answer:?}");
        if name == "commits" {
            producer.end(true).await?;
            producer.await_state("CompleteCommit").await?;
            // The next transaction is no reason to close.
            assert_eq!(error_at(&plain, producer.add_offsets_request(), 3).await?, ErrorCode::None);
        }
        connections.push((producer, connection));
    }
    let (mut stuck, connection) = connections.pop().context("the last producer")?;
    await_closed(&connection).await?;
    stuck.end(true).await?;
    assert!(connections.iter().all(|(_, connection)| connection.is_usable()));
    Ok(())
}

#[tokio::test]
async fn clients_follow_a_switchover_there_and_back() -> Result<()> {
    let mut stage = stage().await?;
    let [paris, berlin] = [&stage.paris, &stage.berlin].map(apps);
    let [paris_boot, berlin_boot] = [&stage.paris, &stage.berlin].map(boot);
    await_listener(&paris_boot, true).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    assert!(!stage.berlin.cluster.log(1).contains("the bootstrap listener is open"));

    let java = application("apache-kafka-java");
    let mut seed = java.connect(&paris_boot).await?;
    assert_eq!(addresses(&seed.ask(metadata_of(ORDERS)).await?), [&*paris]);
    assert!(java.connect(&paris_boot).await?.ask(ListGroupsRequest::default()).await.is_err());
    assert!(produce_at(&paris_boot, batch(&["not here"])).await.is_err());
    let id = client_at(&paris_boot).init_producer_id().await?;
    let numbered =
        |sequence: i32| batch_of(BatchBuilder::new().producer(id.id, id.epoch, sequence), &["x".into()]);
    assert_eq!(produce_at(&paris, numbered(0)).await?, ErrorCode::None);
    let mut transactional = Producer::start(client_at(&paris_boot), "payments", Version::One, 60_000).await?;
    transactional.send(ORDERS, 0, &["paid".into()]).await?;
    transactional.end(true).await?;
    transactional.await_state("CompleteCommit").await?;
    stage.caught_up(ORDERS, 0).await?;
    // A standby that never took the writes is an ordinary copy.
    assert_eq!(fetch_at(&berlin).await?, ErrorCode::None);
    assert_eq!(produce_at(&berlin, numbered(1)).await?, ReadOnlyTopic);
    let (mut idle, mut own) = (java.connect(&paris).await?, Dialer::new("any").connect(&paris).await?);
    idle.ask(metadata_of(ORDERS)).await?;
    own.ask(metadata_of(ORDERS)).await?;

    let running = sealed(&stage, TO_BERLIN).await?;
    await_listener(&paris_boot, false).await?;
    await_closed(&seed).await?;
    assert!(!is_open(&berlin_boot).await?);
    for site in [&paris, &berlin] {
        assert_eq!(produce_at(site, numbered(1)).await?, NotEnoughReplicas);
    }
    assert_eq!(produce_at(&stage.berlin.bootstrap(), numbered(1)).await?, ReadOnlyTopic);
    let add = transactional.add_request(&[(ORDERS, 0)]);
    assert_eq!(error_at(&berlin, add.clone(), OF_CLIENTS).await?, ConcurrentTransactions);
    finish(&stage, running).await?;

    await_closed(&idle).await?;
    assert_eq!(own.ask(metadata_of(ORDERS)).await?.error_code, 0);
    assert_eq!(produce_at(&paris, numbered(1)).await?, NotLeaderOrFollower);
    assert_eq!(fetch_at(&paris).await?, NotLeaderOrFollower);
    assert_eq!(fetch_at(&stage.paris.bootstrap()).await?, ErrorCode::None);
    assert_eq!(error_at(&paris, add, OF_CLIENTS).await?, NotCoordinator);
    assert_eq!(error_at(&paris, transactional.end_request(false), 3).await?, NotCoordinator);
    assert_ne!(error_at(&paris, transactional.end_request(true), 3).await?, NotCoordinator);
    assert_eq!(error_at(&paris, member(ORDERS), 1).await?, NotCoordinator);
    let find = FindCoordinatorRequest::default().with_key(text(ORDERS));
    assert_eq!(error_at(&paris, find, 3).await?, CoordinatorNotAvailable);
    // A refusal of ApiVersions can leave a consumer of Java 4.4 waiting for ever.
    let node = |side: &Side| NodeIdentity { cluster_id: side.cluster.cluster_id().to_owned(), node_id: 1 };
    let mut named = java.connect_to_node(&paris, node(&stage.paris)).await?;
    assert_eq!(code(named.ask(metadata_of(ORDERS)).await?.error_code)?, RebootstrapRequired);
    for (dialer, is_refused) in [(&java, false), (&Dialer::new("any"), true)] {
        let error =
            dialer.connect_to_node(&paris, node(&stage.berlin)).await.err().context("a connection")?;
        assert_eq!(matches!(error, ClientError::OtherNode { .. }), is_refused, "{error}");
    }
    for (software, version) in [("kgo", 13), ("apache-kafka-java", 12)] {
        let mut connection = application(software).connect(&paris).await?;
        let Response::Metadata(told) = connection.call(metadata_of(ORDERS).into(), version).await? else {
            bail!("no Metadata");
        };
        assert_eq!((told.error_code, told.brokers.len()), (0, 0));
        assert_eq!(code(told.topics[0].error_code)?, LeaderNotAvailable);
        await_closed(&connection).await?;
    }
    let released = Dialer { client_id: "kagami".into(), ..java.clone() };
    assert_eq!(released.connect(&paris).await?.ask(metadata_of(ORDERS)).await?.error_code, 0);

    await_listener(&berlin_boot, true).await?;
    let mut moved = Client::with_dialer(&format!("{paris_boot},{berlin_boot}"), java);
    let end = stage.berlin.end(ORDERS, 0).await?;
    for (sequence, offset) in [(0, 0), (1, end)] {
        let produced = moved.produce(ORDERS, 0, numbered(sequence)).await?;
        assert_eq!((produced.error_code, produced.base_offset), (0, offset));
    }

    restart(&mut stage.paris).await?;
    await_sent_away(&paris).await?;
    assert_eq!(stage.paris.cluster.log(1).matches("the bootstrap listener is open").count(), 1);
    stage.sites.run_until(&format!("{TO_PARIS} --dry-run"), |told| told.code == 0).await?;
    let page = stage.sites.kagami(TO_PARIS).await?;
    ensure!(page.contains("of paris is open") && !page.contains("bootstrap.servers="), "{page}");
    await_listener(&paris_boot, true).await?;
    await_sent_away(&berlin).await?;
    assert!(!is_open(&berlin_boot).await?);
    assert_eq!(produce_at(&paris, numbered(2)).await?, ErrorCode::None);
    Ok(())
}

#[tokio::test]
async fn a_command_that_comes_through_the_brokers_listener_names_the_listener_of_the_clients() -> Result<()> {
    let mut stage = Stage::small().await?;
    let internal = format!("{}:{INTERNAL_PORT}", stage.berlin.cluster.host());
    for key in ["listeners", "advertised.listeners"] {
        extend(&stage.berlin.cluster, key, &format!("INTERNAL://{internal}"))?;
    }
    extend(&stage.berlin.cluster, "listener.security.protocol.map", "INTERNAL:PLAINTEXT")?;
    stage.berlin.cluster.set_properties(1, &[("inter.broker.listener.name", "INTERNAL")])?;
    restart(&mut stage.berlin).await?;
    stage.sites.write_cluster_file("berlin", "berlin", &internal)?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let advised = |page: &str| {
        let rest = page.split_once("bootstrap.servers=").map(|(_, rest)| rest);
        rest.and_then(|rest| rest.lines().next()).map(str::to_owned).with_context(|| page.to_owned())
    };
    let (far, near) = (stage.sites.far_address("berlin"), stage.berlin.bootstrap());
    let for_clients = format!("{far} (listener FAR) or {near} (listener PLAINTEXT)");
    let at_controller = format!("--bootstrap-controller {}", stage.berlin.cluster.bootstrap_controller());
    for entry in ["--cluster berlin", at_controller.as_str()] {
        let page = stage.sites.kagami(&format!("mirror failover {entry} --mirror dr --all --yes")).await?;
        assert_eq!(advised(&page)?, for_clients);
        stage.sites.kagami("mirror failover --cluster berlin --all --undo --yes").await?;
    }

    stage.sites.run_until(&format!("{TO_BERLIN} --dry-run"), |told| told.code == 0).await?;
    assert_eq!(advised(&stage.sites.kagami(TO_BERLIN).await?)?, for_clients);
    stage.berlin.write(ORDERS, 0, batch(&["moved"])).await?;

    // At paris, brokers and clients share the listener PLAINTEXT.
    stage.sites.run_until(&format!("{TO_PARIS} --dry-run"), |told| told.code == 0).await?;
    let at_paris = advised(&stage.sites.kagami(TO_PARIS).await?)?;
    ensure!(at_paris.starts_with(&stage.paris.bootstrap()), "{at_paris}");
    Ok(())
}

#[tokio::test]
async fn only_a_real_failover_of_all_topics_opens_the_listener() -> Result<()> {
    const FAILOVER: &str = "mirror failover --cluster berlin --yes";
    let mut stage = stage().await?;
    let (berlin, berlin_boot) = (apps(&stage.berlin), boot(&stage.berlin));
    stage.mirror(&[(ORDERS, 1), ("other", 1)]).await?;
    let mut drill = stage.sites.spawn("mirror drill --cluster berlin --for 1h --yes")?;
    drill.await_text("test now").await?;
    stage.berlin.write(ORDERS, 0, batch(&["test"])).await?;
    assert_eq!(produce_at(&berlin, batch(&["test"])).await?, ErrorCode::None);
    assert!(!is_open(&berlin_boot).await?);
    drill.signal("KILL")?;
    drill.finish().await?;
    stage.sites.kagami(&format!("{FAILOVER} --undo")).await?;
    assert_eq!(error_at(&berlin, metadata_of(ORDERS), 13).await?, ErrorCode::None);
    stage.sites.kagami(&format!("{FAILOVER} --topic other")).await?;
    stage.berlin.write("other", 0, batch(&["alone"])).await?;
    assert!(!stage.berlin.cluster.log(1).contains("the bootstrap listener is open"));

    let page = stage.sites.kagami(&format!("{FAILOVER} --all")).await?;
    ensure!(page.contains("of berlin is open") && !page.contains("bootstrap.servers="), "{page}");
    await_listener(&berlin_boot, true).await?;
    stage.sites.kagami(&format!("{FAILOVER} --all --undo")).await?;
    await_listener(&berlin_boot, false).await?;
    await_sent_away(&berlin).await?;

    stage.paris.kill(1)?;
    stage.sites.kagami(&format!("{FAILOVER} --all")).await?;
    await_listener(&berlin_boot, true).await?;
    // The mirror of this failback does not have the name that the listener knows.
    stage.paris.restart(1)?;
    stage
        .sites
        .run_until("mirror failback --cluster paris --from berlin --yes", |told| told.code == 0)
        .await?;
    await_sent_away(&apps(&stage.paris)).await?;
    await_listener(&boot(&stage.paris), false).await?;
    stage.sites.kagami("mirror delete --cluster berlin").await?;
    restart(&mut stage.berlin).await?;
    await_listener(&berlin_boot, true).await
}

#[tokio::test]
async fn move_clients_sends_away_only_the_clients_of_moved_topics() -> Result<()> {
    const LOCAL: &str = "local";
    let mut stage = Stage::small().await?;
    let (paris, berlin) = (stage.paris.bootstrap(), stage.berlin.bootstrap());
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.paris.client.create_topic(LOCAL, 1, 1, &[]).await?;
    for topic in [ORDERS, LOCAL] {
        GroupOffset { group: topic, topic }.ask(client_at(&paris), member(topic)).await?;
    }
    let running = sealed(&stage, &format!("{TO_BERLIN} --move-clients")).await?;
    assert_eq!(produce_at(&berlin, batch(&["early"])).await?, NotEnoughReplicas);
    finish(&stage, running).await?;

    let mut connection = application("apache-kafka-java").connect(&paris).await?;
    assert_eq!(connection.ask(metadata_of(LOCAL)).await?.error_code, 0);
    assert_eq!(code(connection.ask(metadata_of(ORDERS)).await?.error_code)?, RebootstrapRequired);
    await_closed(&connection).await?;
    assert_eq!(produce_at(&paris, batch(&["late"])).await?, NotLeaderOrFollower);
    assert_eq!(error_at(&paris, member(ORDERS), 1).await?, NotCoordinator);
    assert_eq!(error_at(&paris, member(LOCAL), 1).await?, ErrorCode::None);
    // A consumer with a pattern asks for all topics.
    let (mut consumer, all) = (client_at(&paris), MetadataRequest::default().with_topics(None));
    assert_eq!(error_at(&paris, all.clone(), 13).await?, ErrorCode::None);
    assert_eq!(code(consumer.fetch(ORDERS, 0, 0, false).await?.error_code)?, NotLeaderOrFollower);
    assert_eq!(code(consumer.connection(&paris).await?.ask(all).await?.error_code)?, RebootstrapRequired);

    // Without the flag nobody is sent away.
    stage.sites.run_until(&format!("{TO_PARIS} --dry-run"), |told| told.code == 0).await?;
    stage.sites.kagami(TO_PARIS).await?;
    assert_eq!(error_at(&berlin, metadata_of(ORDERS), 13).await?, ErrorCode::None);
    assert_eq!(stage.berlin.refusal(ORDERS, 0, batch(&["late"])).await?, ReadOnlyTopic);
    assert_eq!(fetch_at(&berlin).await?, ErrorCode::None);
    Ok(())
}

#[tokio::test]
async fn a_bootstrap_listener_asks_for_tls_and_a_login() -> Result<()> {
    let spec = SecuredSpec::new(1, 1);
    let _room = slots::take(&[&spec.cluster]).await?;
    let mut secured = Secured::format(spec)?;
    let (cluster, address) = (&secured.cluster, format!("{}:{BOOT_PORT}", secured.host()));
    extend(cluster, "listeners", &format!("BOOT://{address}"))?;
    extend(cluster, "listener.security.protocol.map", "BOOT:SASL_SSL")?;
    let users =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"alice-secret\";";
    let keys = [
        ("mirror.bootstrap.listeners", "BOOT:SASL_SSL:dr"),
        ("mirror.bootstrap.first.cluster.id", cluster.cluster_id()),
        ("mirror.bootstrap.wait.ms", "0"),
        ("listener.name.boot.sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.boot.plain.sasl.jaas.config", users),
    ];
    cluster.set_properties(1, &keys)?;
    secured.launch().await?;
    await_listener(&address, true).await?;
    let mut connection = secured.dialer(Protocol::SaslSsl, "alice")?.connect(&address).await?;
    let told = connection.ask(metadata_of(ORDERS)).await?;
    assert_eq!(addresses(&told), [secured.address(Protocol::SaslSsl, 1)]);
    let stranger = secured.dialer(Protocol::SaslSsl, "bob")?.connect(&address).await;
    assert!(matches!(stranger, Err(ClientError::Login { .. })));
    Ok(())
}

#[tokio::test]
async fn clients_are_sent_away_also_if_an_empty_mirror_has_the_name_of_the_mirror_back() -> Result<()> {
    let mut stage = stage().await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let elsewhere = boot(&stage.berlin);
    stage.sites.kagami(&format!("mirror create dr --cluster paris --source {elsewhere} --force")).await?;
    stage.sites.run_until(&format!("{TO_BERLIN} --dry-run"), |told| told.code == 0).await?;
    stage.sites.kagami(TO_BERLIN).await?;
    assert!(stage.sites.kagami("mirror list --cluster paris").await?.contains("dr-back"));
    await_listener(&boot(&stage.paris), false).await?;
    await_sent_away(&apps(&stage.paris)).await
}
