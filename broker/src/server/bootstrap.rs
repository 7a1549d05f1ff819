//! Opens and closes a *bootstrap listener*: a port that is open only while this cluster is the production site, so that
//! clients which list both sites find the right one after a failover (ADR 69 and 89).
//!
//! A closed listener refuses connections. If it accepted and then closed them, franz-go would take that for a wrong
//! security protocol, and would not try its next address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::ids::{BrokerEpoch, BrokerId};
use common::metadata::MetadataImage;
use common::network::probe::Reception;
use common::network::{self, Entrance, Limits};
use common::service::Dispatcher;
use kagami_mirror::sides::role::listener;
use protocol::mirror::ControlMirrorRequest;
use protocol::mirror::mirror_commands::action;
use protocol::mirror::roles::ListenerState;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info};

use crate::api::BrokerContext;
use crate::api::moving::{ListenerPair, standing_back};
use broker_metadata::lifecycle::is_unfenced;
use broker_mirroring::report::report;

const REPORT_PAUSE: Duration = Duration::from_millis(100);
const LISTEN_PAUSE: Duration = Duration::from_secs(1);
/// After a change of the role, the port opens or closes before the next test connection.
const TIME_TO_FOLLOW: Duration = Duration::from_millis(50);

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

/// A test connection tries one address, but a program on any address of the host keeps a wildcard listener from opening.
/// Linux refuses this bind only if a socket listens.
fn is_taken(address: SocketAddr) -> bool {
    cfg!(target_os = "linux") && bound(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

pub(super) struct BootstrapDoor {
    pub(super) pair: Arc<ListenerPair>,
    /// `mirror.bootstrap.wait.ms`.
    pub(super) longest_wait: Duration,
    pub(super) entrance: Entrance,
    pub(super) limits: Limits,
    pub(super) dispatcher: Arc<Dispatcher<BrokerContext>>,
}

impl BootstrapDoor {
    pub(super) async fn serve(self, port: ClosedPort, shutdown: CancellationToken) {
        let (sender, is_open) = watch::channel(false);
        let (address, is_served) = (port.address, AtomicBool::new(false));
        tokio::join!(
            shutdown.run_until_cancelled(Box::pin(self.keep_probing(address, is_open.clone(), &is_served))),
            shutdown.run_until_cancelled(Box::pin(self.keep_reporting(is_open.clone()))),
            shutdown.run_until_cancelled(self.follow_metadata(sender)),
            self.listen_while(is_open, port, &is_served, &shutdown)
        );
    }

    /// After a restart, the broker first replays metadata from before the change of sides.
    fn current_epoch(&self, image: &MetadataImage) -> Option<BrokerEpoch> {
        let broker = &self.dispatcher.0;
        Some(broker.controller.broker_epoch())
            .filter(|epoch| is_unfenced(image, BrokerId(broker.node.id), *epoch))
    }

    async fn follow_metadata(&self, is_open: watch::Sender<bool>) {
        let (mut images, mut told) = (self.dispatcher.0.metadata.watch(), None);
        let mut unfenced_at: Option<Instant> = None;
        loop {
            images.mark_unchanged();
            let image = standing_back::review(&self.dispatcher.0);
            let epoch = self.current_epoch(&image);
            unfenced_at = unfenced_at.or_else(|| epoch.map(|_| Instant::now()));
            let left =
                self.longest_wait.saturating_sub(unfenced_at.map_or(Duration::ZERO, |at| at.elapsed()));
            let state = self.pair.follow(&image, epoch, left.is_zero());
            is_open.send_replace(state == ListenerState::Open);
            if epoch.is_some() && told.replace(state) != Some(state) {
                let config = &self.pair.config;
                let what = match state {
                    ListenerState::Open => "is open",
                    ListenerState::Closed => "is closed",
                    ListenerState::Waiting => "stays closed until a copy confirms the role of this cluster",
                    ListenerState::SendsAway => "is closed, and its clients are sent away",
                };
                info!(listener = %config.name, mirror = %config.mirror, "the bootstrap listener {what}");
                if state == ListenerState::SendsAway {
                    self.pair.close_connections();
                }
            }
            drop(image);
            let changed = tokio::select! {
                changed = images.changed() => changed,
                () = self.pair.standing_changed.notified() => Ok(()),
                () = sleep(left), if state == ListenerState::Waiting => Ok(()),
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Gets the first record of the role stored, and ends the wait of brokers that start later. `judged` changes with
    /// each look of `follow_metadata`.
    async fn keep_reporting(&self, mut judged: watch::Receiver<bool>) {
        let broker = &self.dispatcher.0;
        loop {
            judged.mark_unchanged();
            let (image, facts) = (broker.metadata.image(), self.pair.facts());
            let is_due = self.current_epoch(&image).is_some() && listener::records(&image, &facts).is_some();
            drop(image);
            if is_due {
                let request = ControlMirrorRequest {
                    action: action::NOTE_LISTENER,
                    listener: Some(facts),
                    ..Default::default()
                };
                if let Err((_, why)) = report(&broker.mirroring, &broker.controller, request).await {
                    debug!(listener = %self.pair.config.name, why, "the role was not stored");
                }
                sleep(REPORT_PAUSE).await;
            } else if judged.changed().await.is_err() {
                return;
            }
        }
    }

    async fn keep_probing(
        &self,
        address: SocketAddr,
        mut is_open: watch::Receiver<bool>,
        is_served: &AtomicBool,
    ) {
        loop {
            let should_be_open = *is_open.borrow();
            let reception = match is_served.load(Ordering::Relaxed) {
                false if is_taken(address) => Some(Reception::Stranger),
                is_served => self.entrance.probe.connect(address, is_served).await,
            };
            let pause = self.pair.note_probe(should_be_open, reception);
            if timeout(pause, becomes(&mut is_open, !should_be_open)).await == Ok(false) {
                return;
            }
            sleep(TIME_TO_FOLLOW).await;
        }
    }

    /// Ends when the sender of `is_open` is gone.
    async fn listen_while(
        &self,
        mut is_open: watch::Receiver<bool>,
        mut port: ClosedPort,
        is_served: &AtomicBool,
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
                    is_served.store(true, Ordering::Relaxed);
                    network::serve(listener, entrance, self.dispatcher.clone(), limits, closing.clone())
                        .await;
                    is_served.store(false, Ordering::Relaxed);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_program_on_one_address_takes_a_closed_wildcard_port() {
        let closed = bound(SocketAddr::from(([0, 0, 0, 0], 0))).unwrap();
        let address = closed.local_addr().unwrap();
        assert!(!is_taken(address));
        let _other = std::net::TcpListener::bind(("127.0.0.2", address.port())).unwrap();
        assert!(is_taken(address));
    }
}
