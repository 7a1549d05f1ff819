//! A daemon's HTTP pages for Prometheus and health probes: `/metrics`, `/livez`, `/readyz`, `/metadata` (how far it has
//! replayed the metadata log), and `/insyncz` (it has caught up since its start, so a rolling restart may go on).

use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use super::metrics::Metrics;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(250);

/// What a daemon tells of itself beside its metrics; nothing here may block.
pub trait Status: Send + Sync + 'static {
    /// Why the process is not ready.
    fn readiness(&self) -> Result<(), String>;
    /// Why a ready node is behind the others now. Nobody asks again after the first `Ok`.
    fn caught_up(&self) -> Result<(), String>;
    /// Why the others cannot count on this node, although it is ready.
    fn membership(&self) -> Result<(), String> {
        Ok(())
    }
    /// How far it has replayed the metadata log, with the digest of what that gave: equal on all nodes at
    /// one offset.
    fn metadata(&self) -> String;
}

/// The pages are served before the daemon has started, so that `/livez` answers during a long recovery.
#[derive(Clone, Default)]
pub struct StatusSlot(Arc<OnceLock<Started>>);

struct Started {
    metrics: Metrics,
    status: Box<dyn Status>,
    caught_up_once: OnceLock<()>,
}

impl Started {
    fn in_sync(&self) -> Result<(), String> {
        self.status.readiness()?;
        self.status.membership()?;
        if self.caught_up_once.get().is_none() {
            self.status.caught_up()?;
            let _ = self.caught_up_once.set(());
        }
        Ok(())
    }
}

impl StatusSlot {
    pub fn fill(&self, metrics: Metrics, status: impl Status) {
        let _ = self.0.set(Started { metrics, status: Box::new(status), caught_up_once: OnceLock::new() });
    }

    /// Notices that the node has caught up, also if no probe asks at that time.
    pub async fn await_in_sync(&self) {
        while self.0.get().is_none_or(|started| started.in_sync().is_err()) {
            tokio::time::sleep(CATCH_UP_INTERVAL).await;
        }
    }
}

fn probe(outcome: Result<(), String>) -> Response {
    match outcome {
        Ok(()) => "ok\n".into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

fn metrics_page(started: &Started) -> Response {
    ([(header::CONTENT_TYPE, OPEN_METRICS)], started.metrics.encode()).into_response()
}

pub fn status_pages(slot: &StatusSlot) -> Router {
    let page = |answer: fn(&Started) -> Response| -> axum::routing::MethodRouter {
        let slot = slot.clone();
        get(move || {
            ready(match slot.0.get() {
                Some(started) => answer(started),
                None => probe(Err("the node is starting, and opens its logs".to_owned())),
            })
        })
    };
    Router::new()
        .route("/metrics", page(metrics_page))
        .route("/livez", get("ok\n"))
        .route("/readyz", page(|started| probe(started.status.readiness())))
        .route("/insyncz", page(|started| probe(started.in_sync())))
        .route("/metadata", page(|started| started.status.metadata().into_response()))
        .fallback((StatusCode::NOT_FOUND, "/metrics, /livez, /readyz, /insyncz or /metadata\n"))
}
