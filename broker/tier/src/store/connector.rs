//! Carries the requests that `object_store` has signed. It reaches only the configured server, and follows no redirect.
//!
//! The library keeps the status and the code of a refusal to itself. So the connector judges each answer, and its
//! [`StoreError`] travels through the library as the cause of an error.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use common::security::endpoint::Url;
use common::security::tls::TlsContext;
use hyper::header::{HOST, HeaderValue, IF_NONE_MATCH, USER_AGENT};
use hyper::{Method, Response, StatusCode};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};
use parking_lot::Mutex;

use super::connection::{Connection, Failure};
use super::counters::Counters;
use super::error::{Call, Refusal, StoreError};
use super::proxy::Proxy;

/// Room for a thousand keys of the greatest length.
const USUAL_ANSWER_BYTES: usize = 4 << 20;
/// Amazon S3 closes a connection after about 20 idle seconds.
const LONGEST_IDLE: Duration = Duration::from_secs(15);

/// An extension of a request: the longest answer.
#[derive(Clone, Copy)]
pub(super) struct MostBytes(pub usize);

#[derive(Clone)]
pub(super) struct Connector {
    pub server: Url,
    pub is_azure: bool,
    /// Exactly if the server's scheme is `https`.
    pub tls: Option<TlsContext>,
    pub proxy: Option<Proxy>,
    pub timeout: Duration,
    pub is_read_only: bool,
    pub counters: Arc<Counters>,
    /// The newest is last. The store's turns limit their number.
    pub idle: Arc<Mutex<Vec<(Instant, Connection)>>>,
}

impl Connector {
    async fn send(&self, call: Call, mut request: HttpRequest) -> Result<Response<Bytes>, StoreError> {
        // Each request passes here, so no caller and no later kind of call can forget this check.
        if self.is_read_only && request.method() != Method::GET {
            return Err(StoreError::ReadOnly);
        }
        let unsendable =
            || StoreError::Unexpected("the library has made a request for another server".to_owned());
        let is_ours =
            |url: &Url| url.authority() == self.server.authority() && url.uses_tls() == self.tls.is_some();
        let url = Url::of(request.uri().clone()).filter(is_ours).ok_or_else(unsendable)?;
        *request.uri_mut() = url.path_and_query().parse().map_err(|_| unsendable())?;
        let host = HeaderValue::from_str(url.authority()).map_err(|_| unsendable())?;
        request.headers_mut().insert(HOST, host);
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("kagami"));

        let (connection, answer) = self.exchange(&request).await?;
        let sent_bytes = request.body().content_length();
        // A server that refuses a request may have left its body unread.
        if connection.is_open() && (answer.status().is_success() || sent_bytes == 0) {
            self.idle.lock().push((Instant::now(), connection));
        }
        // The path of an endpoint is no part of an object's name.
        let path = request.uri().path();
        let path = path.strip_prefix(&self.server.path_and_query()).unwrap_or(path);
        match refusal_in(&answer, call, path, self.is_azure) {
            Some(error) => Err(error),
            None => {
                self.counters.count_bytes(call, sent_bytes + answer.body().len());
                Ok(answer)
            }
        }
    }

    /// Most requests may take effect twice, so a connection that was closed meanwhile costs no failure. A creation is
    /// sent only once, and so gets a new connection.
    async fn exchange(&self, request: &HttpRequest) -> Result<(Connection, Response<Bytes>), StoreError> {
        let most_bytes = request.extensions().get::<MostBytes>().map_or(USUAL_ANSWER_BYTES, |most| most.0);
        let mut kept = self.take_idle().filter(|_| !request.headers().contains_key(IF_NONE_MATCH));
        let address = self.server.address();
        loop {
            let was_kept = kept.is_some();
            let mut connection = match kept.take() {
                Some(connection) => connection,
                None => {
                    Connection::open(&self.server, self.tls.as_ref(), self.proxy.as_ref(), self.timeout)
                        .await?
                }
            };
            match connection.exchange(request.clone(), most_bytes, &address, self.timeout).await {
                Ok(answer) => return Ok((connection, answer)),
                Err(Failure::Closed(_)) if was_kept => {}
                Err(Failure::Closed(error) | Failure::Other(error)) => return Err(error),
            }
        }
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|(since, _)| since.elapsed() < LONGEST_IDLE);
        idle.pop().map(|(_, connection)| connection)
    }
}

fn call_of(request: &HttpRequest) -> Call {
    let method = request.method();
    if method == Method::GET {
        // A read with a SAS token has a query too.
        let mut query = request.uri().query().unwrap_or_default().split('&');
        if query.any(|pair| matches!(pair, "list-type=2" | "comp=list")) { Call::List } else { Call::Get }
    } else if method == Method::PUT {
        Call::Put
    } else {
        Call::Delete
    }
}

fn refusal_in(answer: &Response<Bytes>, call: Call, path: &str, is_azure: bool) -> Option<StoreError> {
    let is_success = answer.status().is_success();
    // A range of an object can begin with any bytes, and has a checksum.
    if call == Call::Get && answer.status() == StatusCode::PARTIAL_CONTENT {
        return None;
    }
    let text = String::from_utf8_lossy(answer.body());
    let region = answer.headers().get("x-amz-bucket-region").and_then(|region| region.to_str().ok());
    let refusal = Refusal { call, path, status: answer.status().as_u16(), region, body: &text };
    if is_azure {
        return StoreError::of_azure(&refusal);
    }
    if is_success { StoreError::of_success(&refusal) } else { Some(StoreError::of(&refusal)) }
}

#[async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let call = call_of(&request);
        self.counters.count_request(call);
        match self.send(call, request).await {
            Ok(answer) => Ok(answer.map(HttpResponseBody::from)),
            Err(error) => {
                if !matches!((call, &error), (Call::Delete, StoreError::Missing(_))) {
                    self.counters.count_failure(call);
                }
                Err(HttpError::new(HttpErrorKind::Unknown, error))
            }
        }
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Connector({})", self.server)
    }
}

#[cfg(test)]
mod tests {
    use common::config::Properties;
    use common::config::remote_store::{ENDPOINT, KEY_ID, SECRET_KEY, StoreConfig, URL};

    use super::*;
    use crate::store::Store;

    #[tokio::test]
    async fn a_store_for_reading_refuses_each_change_before_it_connects() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        server.set_nonblocking(true).unwrap();
        let endpoint = format!("http://{}", server.local_addr().unwrap());
        let keys = [(URL, "s3://tier"), (ENDPOINT, endpoint.as_str()), (KEY_ID, "a"), (SECRET_KEY, "b")];
        let store = Store::open(&StoreConfig::for_reading(&Properties::from_iter(keys)).unwrap()).unwrap();
        assert_eq!(store.put("owner", vec![Bytes::from_static(b"x")]).await, Err(StoreError::ReadOnly));
        assert_eq!(store.delete(&["owner".to_owned()]).await, Err(StoreError::ReadOnly));
        assert_eq!(server.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    }
}
