//! The demo's witness: as much of S3 as a witness needs, in memory and on loopback. It checks no signature.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::{ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use cli_support::failure::Failure;
use tokio::net::TcpListener;
use tokio::sync::Mutex;

/// By path.
type Objects = BTreeMap<String, Bytes>;

pub struct Bucket {
    listener: TcpListener,
    pub address: SocketAddr,
}

impl Bucket {
    pub async fn open() -> Result<Bucket, Failure> {
        let failed = |error: std::io::Error| Failure::refused(format!("no free port: {error}"));
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed)?;
        Ok(Bucket { address: listener.local_addr().map_err(failed)?, listener })
    }

    /// The keys that tell a broker of the bucket at this address.
    pub fn settings(
        [url, endpoint, key_id, secret]: [&str; 4],
        address: SocketAddr,
    ) -> Vec<(String, String)> {
        let address = format!("http://{address}");
        let keys = [(url, "s3://demo"), (endpoint, address.as_str()), (key_id, "demo"), (secret, "demo")];
        Vec::from(keys.map(|(key, value)| (key.to_owned(), value.to_owned())))
    }

    /// Serves for as long as it is awaited.
    pub async fn serve(self) -> Failure {
        let router: Router = Router::new().fallback(answer).with_state(Arc::new(Mutex::new(Objects::new())));
        let ended = axum::serve(self.listener, router).await;
        Failure::refused(format!("the demo's bucket has stopped: {ended:?}"))
    }
}

async fn answer(
    State(objects): State<Arc<Mutex<Objects>>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let key = uri.path();
    let mut objects = objects.lock().await;
    match method.as_str() {
        "GET" => match objects.get(key) {
            Some(bytes) => bytes.clone().into_response(),
            None => refusal(StatusCode::NOT_FOUND, "NoSuchKey"),
        },
        "PUT" if headers.contains_key(IF_NONE_MATCH) && objects.contains_key(key) => {
            refusal(StatusCode::PRECONDITION_FAILED, "PreconditionFailed")
        }
        "PUT" => {
            objects.insert(key.to_owned(), body);
            [(ETAG, "\"0\"")].into_response()
        }
        _ => refusal(StatusCode::NOT_IMPLEMENTED, "NotImplemented"),
    }
}

fn refusal(status: StatusCode, code: &str) -> Response {
    (status, format!("<Error><Code>{code}</Code></Error>")).into_response()
}
