//! Only the witness fails.

use anyhow::Result;
use kagami_tests::bootstrap_listeners::await_open_at;
use kagami_tests::proxy::Link;
use kagami_tests::sites::BERLIN;
use kagami_tests::status::await_status;
use kagami_tests::witness::await_armed;

use super::fixture::{ORDERS, armed};
use crate::synchronous::ensure_synchronous;

#[tokio::test]
async fn a_pair_without_its_witness_stays_strict_and_is_armed_again_afterwards() -> Result<()> {
    let (mut stage, witness) = armed().await?;
    witness.links.set_both(Link::Silent);
    await_status(&stage.sites, BERLIN, |status| {
        let sync = &status["mirrors"][0]["sync"];
        sync["state"] == "in_sync" && sync["automatic_failover"]["armed"] == false
    })
    .await?;
    await_open_at(&stage.paris.cluster, Some(&stage.berlin.cluster)).await?;
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await?;
    witness.links.set_both(Link::Open);
    await_armed(&stage.sites, BERLIN).await.map(drop)
}
