//! Secured clusters of real processes. docs/development/threats.md lists the threats.

mod acl_sync;
mod acls;
mod canary;
mod client_files;
mod encodings;
mod hostile_client;
mod hostile_content;
mod hostile_source;
mod mirror_back;
mod quorum;
mod refused_clients;
mod rights;
mod rights_of_brokers;
mod sasl;
mod sealing;
mod secret_files;
mod secured_source;
mod slips;
mod source_checks;
mod standby_connect;
mod strangers;
mod tls;
mod token_server;
mod user_commands;

use anyhow::{Result, bail};
use kagami_tests::eventually::eventually;
use kagami_tests::secured::{Secured, SecuredSpec};
use tokio::sync::OwnedSemaphorePermit;

use crate::support::{LIMIT, slots};

/// No node runs yet.
async fn format(spec: SecuredSpec) -> Result<(OwnedSemaphorePermit, Secured)> {
    Ok((slots::take(&[&spec.cluster]).await?, Secured::format(spec)?))
}

async fn start(spec: SecuredSpec) -> Result<(OwnedSemaphorePermit, Secured)> {
    Ok((slots::take(&[&spec.cluster]).await?, Secured::start(spec).await?))
}

async fn await_line(secured: &Secured, node: i32, text: &str) -> Result<()> {
    eventually(text, 2 * LIMIT, || async {
        let log = secured.cluster.log(node);
        if log.contains(text) { Ok(Some(())) } else { bail!("node {node} has logged {log}") }
    })
    .await
}
