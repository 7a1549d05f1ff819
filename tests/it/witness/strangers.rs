//! Only a peer that proves to be paris is a sign of life. Berlin reaches paris through an ingress that speaks TLS.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use common::config::Properties;
use common::security::Settings;
use common::security::authority::{Authority, Holder};
use common::security::tls::{TlsContext, TlsSettings};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, FAR_PORT, PARIS};
use kagami_tests::status::{await_hold, await_status, roles};
use kagami_tests::witness::await_armed;
use protocol::ErrorCode;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::fixture::{ORDERS, TIMEOUT_MS, Witness, alter_line, start};
use super::takeover::entries;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Wanted, batch};
use crate::synchronous::lose;

/// It ends when it is dropped.
struct Ingress {
    /// The CA that berlin trusts.
    authority: Authority,
    holder: Holder,
    shown: watch::Sender<TlsContext>,
    _task: JoinSet<()>,
}

fn server(authority: &Authority, holder: &Holder) -> Result<TlsContext> {
    let issued = authority.issue(holder)?;
    let properties = Properties::from_iter([
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", issued.key.as_str()),
        ("ssl.keystore.certificate.chain", issued.certificate.as_str()),
    ]);
    Ok(TlsContext::server(TlsSettings::read(&Settings::bare(&properties))?)?)
}

/// Another certificate ends all connections.
async fn serve(listener: TcpListener, backend: String, mut shown: watch::Receiver<TlsContext>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            changed = shown.changed() => match changed {
                Ok(()) => connections.abort_all(),
                Err(_) => return,
            },
            Ok((socket, _)) = listener.accept() => {
                let tls = shown.borrow().clone();
                connections.spawn(forward(tls, socket, backend.clone()));
            }
        }
    }
}

async fn forward(tls: TlsContext, socket: TcpStream, backend: String) -> Result<()> {
    socket.set_nodelay(true)?;
    let mut front = tls.accept(socket).await?;
    let mut back = TcpStream::connect(backend).await?;
    back.set_nodelay(true)?;
    copy_bidirectional(&mut front, &mut back).await?;
    Ok(())
}

impl Ingress {
    fn show_foreign_certificate(&self) -> Result<()> {
        self.shown.send_replace(server(&Authority::create("foreign", 1)?, &self.holder)?);
        Ok(())
    }
}

async fn armed_behind_ingress(timeout_ms: u32) -> Result<(Stage, Witness, Ingress)> {
    let (mut stage, witness) =
        start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1).with_master_key()).await?;
    let (front, host) = (stage.sites.far_address(PARIS), stage.paris.cluster.host().to_owned());
    stage.sites.set_link_to(PARIS, 1, Link::Refused);
    stage.sites.write_cluster_file(BERLIN, PARIS, &stage.paris.bootstrap())?;
    let listener =
        eventually("the address of the link", LIMIT, || async { Ok(Some(TcpListener::bind(&front).await?)) })
            .await?;
    let (authority, holder) = (Authority::create("paris", 1)?, Holder::server("paris", &[host.as_str()]));
    let (shown, watching) = watch::channel(server(&authority, &holder)?);
    let mut task = JoinSet::new();
    task.spawn(serve(listener, format!("{host}:{}", FAR_PORT + 1), watching));

    let configs = [
        ("bootstrap.servers", front.as_str()),
        ("security.protocol", "SSL"),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", authority.certificate()),
    ];
    let (code, message) = stage.berlin.try_create_mirror(Some(DR), &configs).await?;
    ensure!(code == ErrorCode::None, "{}: {message:?}", code.name());
    stage.paris.client.create_topic(ORDERS, 1, 1, &[]).await?;
    stage.paris.write(ORDERS, 0, batch(&["before"])).await?;
    stage.berlin.add(DR, ORDERS).await?;
    stage.berlin.await_partitions(DR, ORDERS, 1, Wanted::State("MIRRORING")).await?;
    stage.berlin.await_end(ORDERS, 0, 1).await?;
    stage.sites.kagami(&alter_line("on", timeout_ms)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    Ok((stage, witness, Ingress { authority, holder, shown, _task: task }))
}

#[tokio::test]
async fn an_expired_certificate_of_the_source_is_an_answer_and_that_of_a_stranger_is_not() -> Result<()> {
    /// The standby waits 4 s. No condition shows that it has done nothing.
    const LONGER_THAN_THE_WAIT: Duration = Duration::from_millis(5_500);
    let (mut stage, witness, ingress) = armed_behind_ingress(TIMEOUT_MS).await?;
    // Paris would otherwise win the term, and then nothing could make berlin take over.
    witness.links.set(PARIS, Link::Refused);
    await_armed(&stage.sites, BERLIN).await?;
    let not_after = SystemTime::now() - Duration::from_secs(60);
    let expired = Holder { not_after, ..Holder::server("paris", &[stage.paris.cluster.host()]) };
    ingress.shown.send_replace(server(&ingress.authority, &expired)?);
    sleep(LONGER_THAN_THE_WAIT).await;
    let claims = entries(&stage, "claim").await?;
    ensure!(claims.is_empty(), "{claims:#?}");

    lose(&mut stage.paris)?;
    ingress.show_foreign_certificate()?;
    await_status(&stage.sites, BERLIN, |status| roles(status) == ["production"]).await?;
    stage.berlin.await_partitions(DR, ORDERS, 1, Wanted::Writable).await?;
    assert_eq!(stage.berlin.write(ORDERS, 0, batch(&["after"])).await?, 1);
    Ok(())
}

#[tokio::test]
async fn a_living_source_with_a_new_ca_claims_first_and_stays_production() -> Result<()> {
    // Paris has a head start of 4 s, which also suffices on a busy machine.
    let (mut stage, _witness, ingress) = armed_behind_ingress(8_000).await?;
    ingress.show_foreign_certificate()?;
    await_hold(&stage.sites, PARIS, "lifted").await?;
    stage.paris.write(ORDERS, 0, batch(&["alone"])).await?;
    await_status(&stage.sites, BERLIN, |status| {
        status["mirrors"][0]["sync"]["automatic_failover"]["cause"] == "source_has_won"
            && status["findings"].to_string().contains("the peer may be a stranger")
    })
    .await?;
    let failovers = entries(&stage, "failover").await?;
    ensure!(failovers.is_empty(), "{failovers:#?}");
    Ok(())
}
