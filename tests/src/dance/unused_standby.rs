//! A real standby sees its first application in the first failover. Clients that try both sites all the time would hide
//! what the standby prepares only on demand.

use anyhow::{Context, Result};

use super::Dance;
use super::census::BERLIN;
use super::load::{Hold, TRANSACTION_TIMEOUT_MS};
use super::logs::ORDERS;
use crate::interop::note;
use crate::transactional::{Producer, Refused, Version};

/// While this value lives, the writers and the groups stay away from berlin.
pub struct UnusedStandby {
    _hold: Hold,
    /// It has started at paris, and never starts again.
    producer: Producer,
}

impl Dance {
    pub(super) async fn keep_standby_unused(&mut self) -> Result<()> {
        let paris = self.floor.client(1 - BERLIN);
        let producer = Producer::start(paris, "first-user", Version::Two, TRANSACTION_TIMEOUT_MS).await?;
        self.unused_standby = Some(UnusedStandby { _hold: self.load.hold(BERLIN).await, producer });
        Ok(())
    }

    /// Berlin takes writes now. Its first request is the offset commit of a running transactional producer, which has
    /// not looked for its transaction coordinator. The other clients follow.
    pub(super) async fn use_standby(&mut self) -> Result<()> {
        let Some(mut unused) = self.unused_standby.take() else { return Ok(()) };
        unused.producer.move_to(&self.floor.client(BERLIN).bootstrap());
        let transaction = async {
            unused.producer.send_offset(ORDERS, 0, 0).await?;
            unused.producer.end(false).await
        };
        match transaction.await {
            Ok(()) => note("  berlin has served its first application"),
            // An application goes on after a final refusal. Only an endless wait stops it.
            Err(error) if error.is::<Refused>() => {
                note(&format!("  berlin tells its first application {error}"))
            }
            Err(error) => return Err(error).context("the first application at berlin"),
        }
        Ok(())
    }
}
