//! Case 60: after a broker's restart all TLS clients connect at once, beside connections that send nothing.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use common::network::Stream;
use common::security::tls::TlsContext;
use futures::future::try_join_all;
use protocol::record_batch::BatchBuilder;
use tokio::net::TcpStream;

use super::tls::{LIMIT, client, visit};
use super::{Protocol, Secured};
use crate::eventually::eventually;
use crate::process::resident_kib;
use crate::transactional::batch_of;

const TOPIC: &str = "storm";

#[derive(Debug)]
pub struct Figures {
    pub all_back: Duration,
    /// Of a client that was connected before the storm.
    pub produce_p99: Duration,
    pub produce_longest: Duration,
    pub broker_grew_kib: u64,
}

pub async fn storm(secured: &mut Secured, clients: usize, silent: usize) -> Result<Figures> {
    secured.client(Protocol::Ssl, "admin")?.create_topic(TOPIC, 1, 1, &[]).await?;
    secured.cluster.stop(1)?;
    secured.cluster.start_node(1)?;
    let batch = batch_of(BatchBuilder::new(), &["x".repeat(1024)]);
    let mut producer = eventually("a write after the restart", LIMIT, || async {
        let mut producer = secured.access.client(Protocol::Ssl, "admin")?;
        Ok((producer.produce(TOPIC, 0, batch.clone()).await?.error_code == 0).then_some(producer))
    })
    .await?;

    // Each client has its own sessions, so each handshake is a full handshake.
    let (settings, address) = (secured.settings(Protocol::Ssl, "alice")?, secured.address(Protocol::Ssl, 1));
    let crowd = (0..clients).map(|_| client(&settings)).collect::<Result<Vec<_>>>()?;
    let pid = secured.cluster.pid(1)?;
    let before_kib = resident_kib(pid)?;
    // The crowd has its own thread. Else the producer would measure the queue of this process.
    let crowd = tokio::task::spawn_blocking(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let _silent = try_join_all((0..silent).map(|_| TcpStream::connect(&address))).await?;
            let began = Instant::now();
            let _connected = try_join_all(crowd.iter().map(|client| reconnect(client, &address))).await?;
            anyhow::Ok((began.elapsed(), resident_kib(pid)?))
        })
    });
    let mut times = Vec::new();
    while times.is_empty() || !crowd.is_finished() {
        let began = Instant::now();
        let produced = producer.produce(TOPIC, 0, batch.clone()).await?;
        ensure!(produced.error_code == 0, "{produced:?}");
        times.push(began.elapsed());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let (all_back, after_kib) = crowd.await??;
    times.sort();
    Ok(Figures {
        all_back,
        produce_p99: times[times.len() * 99 / 100],
        produce_longest: times[times.len() - 1],
        broker_grew_kib: after_kib.saturating_sub(before_kib),
    })
}

/// Like Java's client, this client gives up a try after 10 s.
async fn reconnect(client: &TlsContext, address: &str) -> Result<Stream> {
    eventually("a client's return", 2 * LIMIT, || async {
        tokio::time::timeout(Duration::from_secs(10), visit(client, address)).await?.map(Some)
    })
    .await
}
