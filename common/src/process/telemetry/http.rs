//! `/metrics`, `/livez`, `/readyz` and `/metadata`.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;

use super::metrics::Metrics;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// What a daemon tells of itself beside its metrics; nothing here may block.
pub trait Status: Send + Sync + 'static {
    /// Why the process is not ready.
    fn readiness(&self) -> Result<(), String>;
    /// How far it has replayed the metadata log, with the digest of what that gave: equal on all nodes at
    /// one offset.
    fn metadata(&self) -> String;
}

pub fn status_pages(metrics: Metrics, status: Arc<dyn Status>) -> Router {
    let daemon = status.clone();
    let readiness = move || match daemon.readiness() {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    };
    Router::new()
        .route("/metrics", get(move || ready(([(header::CONTENT_TYPE, OPEN_METRICS)], metrics.encode()))))
        .route("/livez", get("ok\n"))
        .route("/readyz", get(move || ready(readiness())))
        .route("/metadata", get(move || ready(status.metadata())))
        .fallback((StatusCode::NOT_FOUND, "/metrics, /livez, /readyz or /metadata\n"))
}
