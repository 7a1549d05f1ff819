//! Logs, metrics, and the HTTP pages that show them.

mod http;
mod line_limit;
mod logging;
mod metrics;
mod own_process;
mod page;
mod reason;

pub use http::{Status, StatusSlot, status_pages};
pub use line_limit::LineLimit;
pub use logging::{LogFormat, init_logging};
pub use metrics::{Metrics, NetworkMetrics, RequestMetrics};
pub use page::{Page, Samples};
pub use reason::reason;
