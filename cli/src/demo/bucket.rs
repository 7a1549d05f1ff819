//! The bucket of the demos: as much of S3 as a broker needs, in memory and on loopback. It checks no signature.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::header::{CONTENT_RANGE, ETAG, IF_NONE_MATCH, RANGE};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use tokio::net::TcpListener;
use tokio::sync::Mutex;

use crate::failure::Failure;

/// Twice the default of `remote.log.object.bytes`.
const LARGEST_OBJECT_BYTES: usize = 128 << 20;

/// By key, each with the time of its upload. No key of a broker needs an escape in a URL or in XML.
type Objects = BTreeMap<String, (Bytes, SystemTime)>;
type Parameters = BTreeMap<String, String>;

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
        let router: Router = Router::new()
            .fallback(answer)
            .layer(DefaultBodyLimit::max(LARGEST_OBJECT_BYTES))
            .with_state(Arc::new(Mutex::new(Objects::new())));
        let ended = axum::serve(self.listener, router).await;
        Failure::refused(format!("the demo's bucket has stopped: {ended:?}"))
    }
}

async fn answer(
    State(objects): State<Arc<Mutex<Objects>>>,
    Query(parameters): Query<Parameters>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let key = uri.path().splitn(3, '/').nth(2).unwrap_or_default();
    let mut objects = objects.lock().await;
    match method.as_str() {
        "GET" if key.is_empty() => listing(&objects, &parameters).into_response(),
        "GET" => match objects.get(key) {
            Some((bytes, _)) => content(bytes, headers.get(RANGE).and_then(|range| range.to_str().ok())),
            None => refusal(StatusCode::NOT_FOUND, "NoSuchKey"),
        },
        "PUT" if headers.contains_key(IF_NONE_MATCH) && objects.contains_key(key) => {
            refusal(StatusCode::PRECONDITION_FAILED, "PreconditionFailed")
        }
        "PUT" => {
            objects.insert(key.to_owned(), (body, SystemTime::now()));
            [(ETAG, "\"0\"")].into_response()
        }
        "DELETE" => {
            objects.remove(key);
            StatusCode::NO_CONTENT.into_response()
        }
        _ => refusal(StatusCode::NOT_IMPLEMENTED, "NotImplemented"),
    }
}

fn refusal(status: StatusCode, code: &str) -> Response {
    (status, format!("<Error><Code>{code}</Code></Error>")).into_response()
}

fn content(bytes: &Bytes, range: Option<&str>) -> Response {
    let Some(range) = range else { return bytes.clone().into_response() };
    let positions = || {
        let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
        let (first, last) = (first.parse::<usize>().ok()?, last.parse::<usize>().ok()?);
        Some(first..=last.min(bytes.len().checked_sub(1)?)).filter(|positions| !positions.is_empty())
    };
    let Some(positions) = positions() else {
        return refusal(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidRange");
    };
    let range = format!("bytes {}-{}/{}", positions.start(), positions.end(), bytes.len());
    (StatusCode::PARTIAL_CONTENT, [(CONTENT_RANGE, range)], bytes.slice(positions)).into_response()
}

/// The demo has so few objects that one page holds them all.
fn listing(objects: &Objects, parameters: &Parameters) -> String {
    let parameter = |name: &str| parameters.get(name).map_or("", String::as_str);
    let (prefix, mut entries, mut folders) = (parameter("prefix"), String::new(), BTreeSet::new());
    for (key, (bytes, uploaded)) in objects.iter().filter(|(key, _)| key.as_str() > parameter("start-after"))
    {
        let Some(rest) = key.strip_prefix(prefix) else { continue };
        if let Some((folder, _)) = rest.split_once('/').filter(|_| parameter("delimiter") == "/") {
            folders.insert(format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"));
        } else {
            let (size, time) = (bytes.len(), humantime::format_rfc3339_millis(*uploaded));
            entries += &format!(
                "<Contents><Key>{key}</Key><LastModified>{time}</LastModified><Size>{size}</Size></Contents>"
            );
        }
    }
    format!("<ListBucketResult>{entries}{}</ListBucketResult>", String::from_iter(folders))
}
