//! Case 60: after a broker's restart all TLS clients connect at once, beside connections that send nothing.
//! Also the threat of a flood of such connections.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use common::network::Stream;
use common::process::descriptors;
use common::security::tls::TlsContext;
use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use protocol::record_batch::BatchBuilder;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::tls::{LIMIT, client, visit};
use super::{Protocol, Secured};
use crate::client::Client;
use crate::eventually::eventually;
use crate::process::resident_kib;
use crate::transactional::batch_of;

const TOPIC: &str = "storm";
/// The limits before the login. The test states them a second time.
const FEWEST_PLACES: usize = 1_000;
const MOST_PLACES: usize = 10_000;
const LOGIN_TIME: Duration = Duration::from_secs(30);
/// The broker may open some sockets for its own work meanwhile.
const OWN_SOCKETS: usize = 16;

#[derive(Debug)]
pub struct Figures {
    pub all_back: Duration,
    /// Of a client that was connected before the storm.
    pub produce_p99: Duration,
    pub produce_longest: Duration,
    pub broker_grew_kib: u64,
}

#[derive(Debug)]
pub struct SilenceFigures {
    pub quiet_p99: Duration,
    pub produce_p99: Duration,
    pub all_back: Duration,
    pub most_sockets: usize,
}

pub async fn storm(secured: &mut Secured, clients: usize, silent: usize) -> Result<Figures> {
    let mut producer = restart(secured).await?;
    let (crowd, address) = (new_clients(secured, clients)?, secured.address(Protocol::Ssl, 1));
    let pid = secured.cluster.pid(1)?;
    let before_kib = resident_kib(pid)?;
    let ((all_back, after_kib), times) = beside_producer(&mut producer, move || async move {
        let back = async {
            let (all_back, _connected) = reconnect_all(&crowd, &address).await?;
            anyhow::Ok((all_back, resident_kib(pid)?))
        };
        beside_strangers(&address, silent, false, back).await
    })
    .await?;
    Ok(Figures {
        all_back,
        produce_p99: p99(&times),
        produce_longest: times[times.len() - 1],
        broker_grew_kib: after_kib.saturating_sub(before_kib),
    })
}

/// Half of the strangers send a byte each second. Fails if the broker breaks a limit before the login.
pub async fn silence(secured: &mut Secured, clients: usize, strangers: usize) -> Result<SilenceFigures> {
    let mut producer = restart(secured).await?;
    let (crowd, address) = (new_clients(secured, clients)?, secured.address(Protocol::Ssl, 1));
    let ((), quiet) = beside_producer(&mut producer, || async {
        sleep(Duration::from_secs(10)).await;
        anyhow::Ok(())
    })
    .await?;
    let pid = secured.cluster.pid(1)?;
    let before = sockets(pid)?;
    let ((all_back, most_sockets), times) = beside_producer(&mut producer, move || async move {
        let back = async {
            let all_back = reconnect_all(&crowd, &address).await?.0;
            await_closing(pid, &(&sockets(pid)? - &before)).await?;
            anyhow::Ok(all_back)
        };
        let mut flood = std::pin::pin!(beside_strangers(&address, strangers, true, back));
        let mut most = 0_usize;
        loop {
            tokio::select! {
                all_back = &mut flood => break anyhow::Ok((all_back?, most)),
                () = sleep(Duration::from_millis(500)) => {
                    most = most.max(sockets(pid)?.difference(&before).count());
                }
            }
        }
    })
    .await?;
    // The caller has raised the limit of this process as far as the broker raises its own.
    let places = (descriptors::limit() / 4).clamp(FEWEST_PLACES, MOST_PLACES);
    let allowed = places - OWN_SOCKETS..=places + clients + OWN_SOCKETS;
    ensure!(allowed.contains(&most_sockets), "the broker held up to {most_sockets} sockets, not {allowed:?}");
    Ok(SilenceFigures { quiet_p99: p99(&quiet), produce_p99: p99(&times), all_back, most_sockets })
}

/// Restarts the broker, and gives a producer that is connected again.
async fn restart(secured: &mut Secured) -> Result<Client> {
    secured.client(Protocol::Ssl, "admin")?.create_topic(TOPIC, 1, 1, &[]).await?;
    secured.cluster.stop(1)?;
    secured.cluster.start_node(1)?;
    let batch = batch_of(BatchBuilder::new(), &["x".to_owned()]);
    eventually("a write after the restart", LIMIT, || async {
        let mut producer = secured.access.client(Protocol::Ssl, "admin")?;
        Ok((producer.produce(TOPIC, 0, batch.clone()).await?.error_code == 0).then_some(producer))
    })
    .await
}

/// Each client has its own sessions, so each handshake is a full handshake.
fn new_clients(secured: &Secured, clients: usize) -> Result<Vec<TlsContext>> {
    let settings = secured.settings(Protocol::Ssl, "alice")?;
    (0..clients).map(|_| client(&settings)).collect()
}

/// Also gives the sorted times of the writes during the work.
async fn beside_producer<T: Send + 'static, F: Future<Output = Result<T>>>(
    producer: &mut Client,
    work: impl FnOnce() -> F + Send + 'static,
) -> Result<(T, Vec<Duration>)> {
    let batch = batch_of(BatchBuilder::new(), &["x".repeat(1024)]);
    // The work has its own thread. Else the producer would measure the queue of this process.
    let work = tokio::task::spawn_blocking(move || -> Result<T> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work())
    });
    let mut times = Vec::new();
    while times.is_empty() || !work.is_finished() {
        let began = Instant::now();
        let produced = producer.produce(TOPIC, 0, batch.clone()).await?;
        ensure!(produced.error_code == 0, "{produced:?}");
        times.push(began.elapsed());
        sleep(Duration::from_millis(5)).await;
    }
    times.sort();
    Ok((work.await??, times))
}

fn p99(sorted: &[Duration]) -> Duration {
    sorted[sorted.len() * 99 / 100]
}

/// The work begins when all strangers have connected. No stranger closes its connection before the work ends.
async fn beside_strangers<T>(
    address: &str,
    count: usize,
    half_trickle: bool,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let connected = Semaphore::new(0);
    let mut strangers: FuturesUnordered<_> =
        (0..count).map(|index| stranger(address, half_trickle && index % 2 == 1, &connected)).collect();
    let work = async {
        connected.acquire_many(u32::try_from(count)?).await?.forget();
        work.await
    };
    tokio::select! {
        Some(Err(error)) = strangers.next() => Err(error.context("a stranger could not connect")),
        outcome = work => outcome,
    }
}

async fn stranger(address: &str, trickles: bool, connected: &Semaphore) -> Result<()> {
    let mut socket = TcpStream::connect(address).await?;
    connected.add_permits(1);
    // The head of a long TLS record, so that the broker waits for more.
    let mut bytes = [0x16, 3, 1, 0x3f, 0].into_iter();
    while trickles && socket.write_u8(bytes.next().unwrap_or(9)).await.is_ok() {
        sleep(Duration::from_secs(1)).await;
    }
    std::future::pending().await
}

/// A stranger cannot tell whether the broker has accepted its connection. So the test looks at the broker's process.
fn sockets(pid: u32) -> Result<BTreeSet<PathBuf>> {
    // A descriptor may close during the listing.
    let targets =
        std::fs::read_dir(format!("/proc/{pid}/fd"))?.filter_map(|entry| entry.ok()?.path().read_link().ok());
    Ok(targets.filter(|target| target.to_string_lossy().starts_with("socket:")).collect())
}

async fn await_closing(pid: u32, held: &BTreeSet<PathBuf>) -> Result<()> {
    eventually("the broker closes the strangers", LOGIN_TIME + Duration::from_secs(2), || async move {
        // A listing costs time, and the producer's times must not show that cost.
        sleep(Duration::from_millis(500)).await;
        Ok((sockets(pid)?.intersection(held).count() <= OWN_SOCKETS).then_some(()))
    })
    .await
}

async fn reconnect_all(crowd: &[TlsContext], address: &str) -> Result<(Duration, Vec<Stream>)> {
    let began = Instant::now();
    let connected = try_join_all(crowd.iter().map(|client| reconnect(client, address))).await?;
    Ok((began.elapsed(), connected))
}

/// Like Java's client, this client gives up a try after 10 s.
async fn reconnect(client: &TlsContext, address: &str) -> Result<Stream> {
    eventually("a client's return", 2 * LIMIT, || async {
        tokio::time::timeout(Duration::from_secs(10), visit(client, address)).await?.map(Some)
    })
    .await
}
