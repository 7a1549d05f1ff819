//! Cases that also print a figure.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use common::config::Properties;
use common::config::security::quorum::QuorumSecurity;
use common::network::grpc::{Transport, endpoint};
use protocol::messages::{DescribeQuorumRequest, UnregisterBrokerRequest};
use protocol::proto::metadata::SubscribeRequest;
use protocol::proto::metadata::metadata_client::MetadataClient;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::attempts::{CLUSTER_DENIED, DONE, Java, TOPIC_DENIED};
use crate::acls::SASL;
use crate::client::Client;
use crate::eventually::eventually;
use crate::interop::{note, note_time};
use crate::message;
use crate::rights::requests::name;
use crate::secured::mirror::admin;
use crate::secured::tls::LIMIT;
use crate::secured::{Protocol, Secured, SecuredSpec};

const TOPIC: &str = "orders";

pub async fn case_13_a_connection_outlives_a_thousand_key_updates() -> Result<()> {
    const MEGABYTES: i64 = 1100;
    let here = Secured::start(SecuredSpec::new(1, 1)).await?;
    admin(&here)?.create_topic(TOPIC, 1, 1, &[]).await?;
    let (alice, line) = (here.settings(Protocol::Ssl, "alice")?, format!("key-updates {TOPIC} {MEGABYTES}"));
    let said = Java::start()?.attempt(&here, Protocol::Ssl, &alice, &line).await?;
    let (handshakes, updates) = said.split_once(' ').with_context(|| format!("Java said {said}"))?;
    note(&format!("{MEGABYTES} MB, {handshakes} handshakes, {updates} key updates"));
    ensure!(handshakes == "2", "the producer needs one connection for the bootstrap and one for the records");
    ensure!(updates.parse::<u32>()? >= 1000, "too few key updates on one connection");
    ensure!(admin(&here)?.end_offset(TOPIC, 0, false).await? == MEGABYTES, "the log has another length");
    Ok(())
}

pub async fn quorum() -> Result<()> {
    let mut here = Secured::format(SecuredSpec::new(3, 3).with_authorizer().with_quorum_tls())?;
    case_46_a_leader_comes_soon(&mut here).await?;
    let java = &mut Java::start()?;
    case_46_only_super_users_are_served(java, &here).await?;
    case_49_the_controller_judges_the_client(java, &here).await?;
    case_50_an_unregistered_broker_is_cut_off_soon(&here).await
}

async fn await_leader(here: &Secured) -> Result<i32> {
    eventually("a leader", LIMIT, || async {
        for id in here.cluster.controllers() {
            let mut connection =
                here.dialer(SASL, "admin")?.connect(&here.cluster.controller_address(id)).await?;
            let request = message!(DescribeQuorumRequest {
                topics: [topic_name: name("__cluster_metadata"), partitions: []]
            });
            let answer = connection.ask(request).await?;
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            if partitions.any(|quorum| quorum.error_code == 0 && quorum.leader_id.0 == id) {
                return Ok(Some(id));
            }
        }
        Ok(None)
    })
    .await
}

async fn case_46_a_leader_comes_soon(here: &mut Secured) -> Result<()> {
    let began = Instant::now();
    for id in [here.cluster.controllers(), here.cluster.brokers()].concat() {
        here.cluster.start_node(id)?;
    }
    await_leader(here).await?;
    note_time("from the first start to a leader", began.elapsed(), Duration::from_secs(5));
    for id in here.cluster.brokers() {
        Client::new(&here.cluster.broker_address(id)).await_brokers(3, LIMIT).await?;
    }
    Ok(())
}

async fn case_46_only_super_users_are_served(java: &mut Java, here: &Secured) -> Result<()> {
    admin(here)?.create_topic(TOPIC, 1, 3, &[]).await?;
    for (verb, count) in [("count-voters", "3"), ("count-unfenced", "3"), ("count-acls", "0")] {
        java.expect(here, "admin", verb, count).await?;
    }
    java.expect(here, "admin", &format!("write {TOPIC} first"), DONE).await?;
    java.expect(here, "alice", &format!("read {TOPIC} 0"), TOPIC_DENIED).await
}

async fn case_49_the_controller_judges_the_client(java: &mut Java, here: &Secured) -> Result<()> {
    java.expect(here, "alice", "unregister 9", CLUSTER_DENIED).await?;
    java.expect(here, "admin", "unregister 9", "BrokerIdNotRegisteredException").await?;
    let host = TcpStream::connect(here.address(Protocol::SaslSsl, 1)).await?.local_addr()?.ip();
    let audit = format!("Principal = User:alice is Denied operation = ALTER from host = {host} ");
    eventually(&audit, LIMIT, || async {
        let logs: String = here.cluster.controllers().into_iter().map(|id| here.cluster.log(id)).collect();
        Ok(logs
            .lines()
            .any(|line| line.contains(&audit) && line.contains("sent_on_by_broker="))
            .then_some(()))
    })
    .await
}

/// A thief has the key of broker 3. The thief's connection passes a relay, because a channel hides its socket.
async fn case_50_an_unregistered_broker_is_cut_off_soon(here: &Secured) -> Result<()> {
    let leader = await_leader(here).await?;
    let front = TcpListener::bind((here.host(), 0)).await?;
    let address = front.local_addr()?.to_string();
    let relay = async {
        let (mut thief, _) = front.accept().await?;
        let mut controller = TcpStream::connect(here.cluster.quorum_address(leader)).await?;
        // A reset ends the connection too.
        let _ = copy_bidirectional(&mut thief, &mut controller).await;
        anyhow::Ok(Instant::now())
    };
    let [keystore, truststore] = ["quorum-3.pem", "ca.pem"].map(|file| here.path(file).display().to_string());
    let stores =
        [("quorum.ssl.keystore.location", &*keystore), ("quorum.ssl.truststore.location", &*truststore)];
    let (stores, cluster_id) = (stores.into_iter().collect::<Properties>(), here.cluster.cluster_id());
    let transport = Transport::open(&QuorumSecurity::read(&stores)?, cluster_id, None)?;
    let mut thief = MetadataClient::new(transport.channel(&endpoint(&address)?));
    let unregister = async {
        let request =
            SubscribeRequest { cluster_id: cluster_id.to_owned(), broker_id: 3, ..Default::default() };
        let stream = thief.subscribe(request).await?;
        let mut operator = here.connect(SASL, "admin", 1).await?;
        let asked = Instant::now();
        let answer = operator.ask(UnregisterBrokerRequest::default().with_broker_id(3.into())).await?;
        ensure!(answer.error_code == 0, "{answer:?}");
        anyhow::Ok((asked, stream))
    };
    let both = timeout(LIMIT, futures::future::try_join(relay, unregister));
    let (closed, (asked, _stream)) = both.await.context("the thief's connection stays open")??;
    let took = closed.checked_duration_since(asked).context("the connection ended before the request")?;
    note_time("from UnregisterBroker to the closed connection", took, Duration::from_secs(1));
    Ok(())
}
