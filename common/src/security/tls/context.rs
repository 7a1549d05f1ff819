//! The current certificates of one listener or client. A change reaches only new connections.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::loaded::Loaded;
use super::{Certificate, HandshakeError, TlsSettings, handshake};
use crate::config::ConfigError;
use crate::network::Stream;

const RENEWAL_WARNING_INTERVAL_S: i64 = 3600;
const OUTDATED: &str =
    "the stores of the dynamic configuration cannot be read. An earlier line of this log says why";

/// The contexts of this process whose files are being watched.
static WATCHED: Mutex<Vec<Weak<TlsContext>>> = Mutex::new(Vec::new());

/// Clones share their certificates. The methods that return a `ConfigError` read files, and so they block.
#[derive(Clone)]
pub struct TlsContext(Arc<Shared>);

struct Shared {
    current: ArcSwap<Loaded>,
    /// Differs from the current settings while the new stores are refused. The lock also puts changes in a row.
    /// `None`: the right settings are unknown.
    wanted: Mutex<Option<TlsSettings>>,
    outdated: AtomicBool,
    /// Why the last change or reload has failed.
    failure: Mutex<Option<String>>,
    store_changes: watch::Sender<u64>,
    handshake_turns: Semaphore,
}

impl fmt::Debug for TlsContext {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("TlsContext").field(&self.own_certificate()).finish()
    }
}

impl TlsContext {
    /// Only dials. Without a truststore the client trusts the system's CAs.
    pub fn client(settings: TlsSettings) -> Result<TlsContext, ConfigError> {
        Loaded::read(settings, false).map(TlsContext::new)
    }

    /// Accepts and dials.
    pub fn server(settings: TlsSettings) -> Result<TlsContext, ConfigError> {
        let loaded = Loaded::read(settings, true)?;
        // No error: the metadata log may name newer stores than the file does.
        if let Err(error) = loaded.check_with(&loaded) {
            tracing::warn!("{error}");
        }
        Ok(TlsContext::new(loaded))
    }

    fn new(loaded: Loaded) -> TlsContext {
        TlsContext(Arc::new(Shared {
            wanted: Mutex::new(Some(loaded.settings.clone())),
            outdated: AtomicBool::new(false),
            failure: Mutex::new(None),
            current: ArcSwap::from_pointee(loaded),
            store_changes: watch::Sender::new(0),
            handshake_turns: Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)),
        }))
    }

    /// The caller sets the time limit.
    pub fn connect(
        &self,
        host: &str,
        socket: TcpStream,
    ) -> BoxFuture<'static, Result<Stream, HandshakeError>> {
        let dialing = self.dial(host, socket);
        Box::pin(async move { dialing.await.map_err(HandshakeError::from) })
    }

    /// As `connect`, for a caller that decides by the error of rustls.
    pub fn dial(&self, host: &str, socket: TcpStream) -> BoxFuture<'static, std::io::Result<Stream>> {
        Box::pin(handshake::connect(self.0.current.load().client.clone(), host.to_owned(), socket))
    }

    /// The caller sets the time limit. If the caller drops the future, the client gets no alert and tries again.
    pub fn accept(&self, socket: TcpStream) -> BoxFuture<'static, Result<Stream, HandshakeError>> {
        let shared = self.0.clone();
        Box::pin(async move {
            if shared.outdated.load(Ordering::Acquire) {
                return Err(HandshakeError::Refused(OUTDATED.to_owned()));
            }
            let socket = handshake::await_hello(socket).await?;
            let server = shared.current.load().server.clone();
            let server = server.ok_or_else(|| HandshakeError::Refused("this side only dials".to_owned()))?;
            handshake::accept(&server, socket, &shared.handshake_turns).await
        })
    }

    /// Whether handshakes wait for a core.
    pub fn is_busy(&self) -> bool {
        self.0.handshake_turns.available_permits() == 0
    }

    /// Other stores have replaced the current stores, which may trust a CA that is no longer wanted. The context
    /// accepts no client until a change succeeds. That change needs no likeness with the current stores.
    pub fn mark_outdated(&self) {
        let mut wanted = self.0.wanted.lock();
        *wanted = None;
        self.0.outdated.store(true, Ordering::Release);
    }

    pub fn own_certificate(&self) -> Option<Certificate> {
        self.0.current.load().certificate.clone()
    }

    /// The name that the mapping rules give to a subject.
    pub fn name_of(&self, subject: &str) -> Option<String> {
        self.0.current.load().settings.rules.apply(subject)
    }

    /// Whether the current truststore takes this chain of a node now.
    pub fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        self.0.current.load().trusts(chain)
    }

    /// Counts how often the keystore or the truststore has changed.
    pub fn store_changes(&self) -> watch::Receiver<u64> {
        self.0.store_changes.subscribe()
    }

    /// Whether [`TlsContext::change`] would take these settings.
    pub fn check_change(&self, settings: &TlsSettings) -> Result<(), ConfigError> {
        self.successor(settings).map(drop)
    }

    /// After an error the old stores stay in use, and each reload tries the new settings again.
    pub fn change(&self, settings: &TlsSettings) -> Result<(), ConfigError> {
        let mut wanted = self.0.wanted.lock();
        if wanted.as_ref() == Some(settings) {
            return Ok(());
        }
        self.follow(wanted.insert(settings.clone()))
    }

    /// Reads the files again. After an error the old stores stay in use.
    pub fn reload(&self) -> Result<(), ConfigError> {
        self.0.wanted.lock().as_ref().map_or(Ok(()), |wanted| self.follow(wanted))
    }

    /// Reloads every `ssl.reload.interval.ms`, until `shutdown`.
    pub fn watch_files(&self, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        let (context, interval) = (Arc::new(self.clone()), self.0.current.load().settings.reload_interval);
        WATCHED.lock().retain(|watched| watched.strong_count() > 0);
        WATCHED.lock().push(Arc::downgrade(&context));
        Box::pin(async move {
            let mut next_warning = 0;
            while shutdown.run_until_cancelled(tokio::time::sleep(interval)).await.is_some() {
                context.warn_of_expiry(&mut next_warning);
                let context = context.clone();
                if let Ok(Err(error)) = tokio::task::spawn_blocking(move || context.reload()).await {
                    tracing::warn!("the new certificates are not in use: {error}");
                }
            }
        })
    }

    /// Of all stores that this process watches: why their files are not in use. It reads no file.
    pub fn failed_reloads() -> BTreeSet<String> {
        let watched = Vec::from_iter(WATCHED.lock().iter().filter_map(Weak::upgrade));
        watched.iter().filter_map(|context| context.0.failure.lock().clone()).collect()
    }

    /// Open connections outlive their certificate. So without a warning, only the next restart would show the expiry.
    fn warn_of_expiry(&self, next_warning: &mut i64) {
        let now = UnixTime::now().as_secs() as i64;
        if let Some(own) =
            self.own_certificate().filter(|own| now >= *next_warning && own.needs_renewal_at(now))
        {
            *next_warning = now + RENEWAL_WARNING_INTERVAL_S;
            let (subject, hours_left) = (own.subject.as_str(), (own.not_after - now).div_euclid(3600));
            tracing::warn!(subject, hours_left, "a certificate of this node needs renewal");
        }
    }

    /// `None`: nothing has changed. Then the sessions of clients stay valid.
    fn successor(&self, settings: &TlsSettings) -> Result<Option<Loaded>, ConfigError> {
        let old = self.0.current.load_full();
        let new = Loaded::read(settings.clone(), old.server.is_some())?;
        if new.is_the_same(&old) {
            return Ok(None);
        }
        if !self.0.outdated.load(Ordering::Acquire) {
            old.check_successor(&new)?;
        }
        Ok(Some(new))
    }

    fn follow(&self, settings: &TlsSettings) -> Result<(), ConfigError> {
        let installed = self.install(settings);
        *self.0.failure.lock() = installed.as_ref().err().map(ToString::to_string);
        installed.inspect(|()| self.0.outdated.store(false, Ordering::Release))
    }

    fn install(&self, settings: &TlsSettings) -> Result<(), ConfigError> {
        let Some(new) = self.successor(settings)?.map(Arc::new) else { return Ok(()) };
        let new_trust = !self.0.current.swap(new.clone()).trusts_the_same(&new);
        self.0.store_changes.send_modify(|changes| *changes += 1);
        let subject = new.certificate.as_ref().map(|certificate| certificate.subject.as_str());
        tracing::info!(subject, new_trust, "new certificates are in use");
        Ok(())
    }
}
