//! docs/start/tutorial.md, with free ports.

use anyhow::Result;
use common::network::ports::unused_ports;

use super::Page;

pub async fn run() -> Result<()> {
    let mut addresses = Vec::new();
    for port in [19_092, 29_092] {
        let free = unused_ports(3)?;
        addresses
            .extend([":", "--port "].map(|before| (format!("{before}{port}"), format!("{before}{free}"))));
    }
    Page { path: "start/tutorial.md", addresses, ..Page::default() }.run().await
}
