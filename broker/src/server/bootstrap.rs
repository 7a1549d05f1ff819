//! Opens and closes a bootstrap listener (ADR 69).
//!
//! A closed listener refuses connections. If it accepted and then closed them, franz-go would take that for a wrong
//! security protocol, and would not try its next address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use common::ids::BrokerId;
use common::network::{self, Entrance, Limits};
use common::service::Dispatcher;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use crate::api::BrokerContext;
use crate::api::moving::{ListenerPair, Standing};
use crate::metadata::lifecycle::is_unfenced;

const LISTEN_PAUSE: Duration = Duration::from_secs(1);

/// The port of a closed listener. The system gives a bound port to no outgoing connection.
pub(super) struct ClosedPort {
    pub(super) address: SocketAddr,
    socket: Option<TcpSocket>,
}

impl ClosedPort {
    pub(super) fn keep(address: SocketAddr) -> ClosedPort {
        ClosedPort { address, socket: bound(address).ok() }
    }

    async fn open(mut self) -> TcpListener {
        loop {
            let socket = self.socket.take().map_or_else(|| bound(self.address), Ok);
            match socket.and_then(|socket| socket.listen(network::BACKLOG.unsigned_abs())) {
                Ok(listener) => return listener,
                Err(error) => error!(address = %self.address, %error, "cannot open the bootstrap listener"),
            }
            tokio::time::sleep(LISTEN_PAUSE).await;
        }
    }
}

fn bound(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

pub(super) struct BootstrapDoor {
    pub(super) pair: Arc<ListenerPair>,
    pub(super) entrance: Entrance,
    pub(super) limits: Limits,
    pub(super) dispatcher: Arc<Dispatcher<BrokerContext>>,
}

impl BootstrapDoor {
    pub(super) async fn serve(self, port: ClosedPort, shutdown: CancellationToken) {
        let (sender, is_open) = watch::channel(false);
        tokio::join!(
            shutdown.run_until_cancelled(self.follow_metadata(sender)),
            self.listen_while(is_open, port, &shutdown)
        );
    }

    async fn follow_metadata(&self, is_open: watch::Sender<bool>) {
        let broker = &self.dispatcher.0;
        let (mut images, mut told) = (broker.metadata.watch(), None);
        loop {
            let image = images.borrow_and_update().clone();
            let standing = self.pair.standing(&image);
            // After a restart, the broker first replays metadata from before the change of sides.
            let is_current = is_unfenced(&image, BrokerId(broker.node.id), broker.controller.broker_epoch());
            is_open.send_replace(is_current && standing == Standing::TakesWrites);
            if is_current && told.replace(standing) != Some(standing) {
                let config = &self.pair.config;
                let what = match standing {
                    Standing::TakesWrites => "is open",
                    Standing::StandsBy => "is closed",
                    Standing::GaveUp => "is closed, and its clients are sent away",
                };
                info!(listener = %config.name, mirror = %config.mirror, "the bootstrap listener {what}");
                if standing == Standing::GaveUp {
                    self.pair.close_connections();
                }
            }
            drop(image);
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    /// Ends when the sender of `is_open` is gone.
    async fn listen_while(
        &self,
        mut is_open: watch::Receiver<bool>,
        mut port: ClosedPort,
        shutdown: &CancellationToken,
    ) {
        let address = port.address;
        loop {
            // A standby can wait for longer than its certificate lasts.
            let opens = tokio::select! {
                opens = becomes(&mut is_open, true) => opens,
                () = self.entrance.watch_files(shutdown.clone()) => false,
            };
            if !opens || shutdown.is_cancelled() {
                return;
            }
            let closing = shutdown.child_token();
            let serving = async {
                if let Some(listener) = closing.run_until_cancelled(port.open()).await {
                    let (entrance, limits) = (self.entrance.clone(), self.limits.clone());
                    network::serve(listener, entrance, self.dispatcher.clone(), limits, closing.clone())
                        .await;
                }
            };
            let closes = async {
                becomes(&mut is_open, false).await;
                closing.cancel();
            };
            tokio::join!(serving, closes);
            port = ClosedPort::keep(address);
        }
    }
}

/// `false`: the sender is gone.
async fn becomes(is_open: &mut watch::Receiver<bool>, wanted: bool) -> bool {
    is_open.wait_for(|is_open| *is_open == wanted).await.is_ok()
}
