//! docs/cluster/security.md as it is written.

use anyhow::Result;

use crate::interop::manual::Page;
use crate::ports;

pub async fn run() -> Result<()> {
    let addresses = vec![("127.0.0.1".to_owned(), ports::cluster_host())];
    Page { path: "cluster/security.md", addresses, ..Page::default() }.run().await
}
