//! docs/two-sites/by-hand.md, on a loopback address of its own.

use anyhow::Result;

use super::Page;
use crate::ports;

pub async fn run() -> Result<()> {
    let setup = "export no_proxy='*'".to_owned();
    let addresses = vec![("127.0.0.1".to_owned(), ports::cluster_host())];
    Page { path: "two-sites/by-hand.md", setup, addresses }.run().await
}
