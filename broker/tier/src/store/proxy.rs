//! The proxy that `HTTPS_PROXY` and `NO_PROXY` choose for a store. TLS runs through its tunnel, so it sees no key and
//! no record. The requests for the machine's credentials never come here.

use std::future::ready;
use std::io;
use std::time::Duration;

use common::client::open_socket;
use common::config::ConfigError;
use common::process::telemetry::reason;
use common::security::endpoint::Url;
use hyper::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::{ServiceExt as _, service_fn};

use super::StoreError;

#[derive(Clone)]
pub(super) struct Proxy {
    chosen: Intercept,
    address: String,
    server: Uri,
}

impl Proxy {
    /// `None`: the connections go directly to the server.
    pub fn for_server(server: &Url) -> Result<Option<Proxy>, ConfigError> {
        let variable = |names: [&str; 2]| {
            names.into_iter().find_map(|name| std::env::var(name).ok()).unwrap_or_default()
        };
        // The value may hold a password.
        let invalid =
            || ConfigError::invalid("HTTPS_PROXY", "[hidden]", "allowed is http://[USER:PASSWORD@]HOST:PORT");
        let Some(server) = server.to_string().parse::<Uri>().ok().filter(|_| server.uses_tls()) else {
            return Ok(None);
        };
        let matcher = Matcher::builder()
            .https(variable(["HTTPS_PROXY", "https_proxy"]))
            .no(variable(["NO_PROXY", "no_proxy"]));
        let Some(chosen) = matcher.build_strict().map_err(|_| invalid())?.intercept(&server) else {
            return Ok(None);
        };
        let url = Url::of(chosen.uri().clone()).filter(|url| !url.uses_tls()).ok_or_else(invalid)?;
        Ok(Some(Proxy { chosen, address: url.address(), server }))
    }

    pub async fn tunnel(&self, timeout: Duration) -> Result<TcpStream, StoreError> {
        let failed = |why: String| {
            let address = &self.address;
            StoreError::Unavailable(format!(
                "the proxy {address} gives no connection: {why}. NO_PROXY can exempt the store"
            ))
        };
        let socket = open_socket(&self.address, None, timeout).await.map_err(|error| {
            failed(std::error::Error::source(&error).map_or_else(|| "no answer".to_owned(), reason))
        })?;
        let mut socket = Some(TokioIo::new(socket));
        let connector = service_fn(move |_: Uri| {
            ready(socket.take().ok_or_else(|| io::Error::other("the socket is in use")))
        });
        let mut tunnel = Tunnel::new(self.chosen.uri().clone(), connector);
        if let Some(credentials) = self.chosen.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let opened = tokio::time::timeout(timeout, tunnel.oneshot(self.server.clone())).await;
        let opened = opened.map_err(|_| failed("no answer".to_owned()))?;
        opened.map(TokioIo::into_inner).map_err(|error| failed(reason(&error)))
    }
}
