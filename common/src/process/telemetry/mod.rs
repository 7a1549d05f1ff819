//! Logs, metrics, and the small HTTP server that shows them.

mod deprecated;
mod http;
mod line_limit;
mod logging;
mod metrics;
mod own_process;
mod page;
mod reason;

pub use http::{Status, serve_http};
pub use line_limit::LineLimit;
pub use logging::{LogFormat, init_logging};
pub use metrics::{Metrics, NetworkMetrics, RequestMetrics};
pub use page::{Page, Samples};
pub use reason::reason;
