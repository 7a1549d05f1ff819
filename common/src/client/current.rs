//! Finds a broker whose metadata is current (rules.md#current-broker). A broker that has lost its controllers goes on
//! answering from old metadata, and no answer of that broker shows this.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::mirror::LastMirroredOffsetsRequest;
use protocol::{ApiKey, ErrorCode};
use tokio::time::sleep;

use super::cluster::QUICK;
use super::connection::Connection;
use super::dialer::Dialer;
use super::error::ClientError;
use crate::config::HostPort;
use crate::network::Staggered;
use crate::network::resolver::Deadline;

/// The first broker gets this lead, and two round trips, before the client asks the other brokers too.
const LEAD: Duration = Duration::from_millis(30);
/// After a request has waited so long, the client checks the broker that has it.
const CHECK_AFTER: Duration = Duration::from_millis(500);
/// The lead of that broker. It is long, because the request is sent again if another broker wins.
const LEAD_WITH_REQUEST: Duration = Duration::from_secs(1);

/// The first broker that reaches the active controller, so a dead broker holds up nothing. `given` are further
/// addresses of the cluster. `None`: no broker has done so within `patience`.
///
/// Only a broker of Kagami can give that proof. The client takes every other node as it is.
pub fn find_current(
    dialer: &Dialer,
    first: Connection,
    given: &[String],
    patience: Duration,
) -> impl Future<Output = Result<Option<Connection>, ClientError>> {
    search(dialer, first, given, LEAD, patience)
}

/// Ends when another broker reaches the active controller and the broker at `address` does not. Gives the address of
/// that other broker.
pub(super) async fn overtaken(dialer: &Dialer, address: &str, given: &[String]) -> String {
    loop {
        sleep(CHECK_AFTER).await;
        let mut tries = Staggered::new(LEAD_WITH_REQUEST, LEAD_WITH_REQUEST);
        tries.push(dialer.connect(address));
        for other in given {
            if other != address {
                tries.push(dialer.connect(other));
            }
        }
        let connected = tries.first_success().await;
        let Some(Ok(first)) = connected else { continue };
        let found = search(dialer, first, given, LEAD_WITH_REQUEST, LEAD_WITH_REQUEST * 3).await;
        if let Ok(Some(current)) = found
            && current.address() != address
        {
            return current.address().to_owned();
        }
    }
}

async fn search(
    dialer: &Dialer,
    mut first: Connection,
    given: &[String],
    lead: Duration,
    patience: Duration,
) -> Result<Option<Connection>, ClientError> {
    if first.version_of(ApiKey::Metadata).is_none() || first.version_of(ApiKey::LastMirroredOffsets).is_none()
    {
        return Ok(Some(first));
    }
    let cluster = ask_metadata(&mut first).await?;
    let mut others: BTreeSet<String> = given.iter().cloned().collect();
    for broker in &cluster.brokers {
        let Ok(port) = u16::try_from(broker.port) else { continue };
        others.insert(HostPort::new(broker.host.to_string(), port).to_string());
    }
    others.remove(first.address());
    let (lead, cluster_id) = (lead + first.round_trip().min(patience) * 2, &cluster.cluster_id);
    let mut tries = Staggered::new(lead, lead);
    tries.push(prove(first));
    for address in others {
        tries.push(async move {
            let mut other = dialer.connect(&address).await.map_err(drop)?;
            // An old list can name an address that belongs to another cluster by now.
            if ask_metadata(&mut other).await.map_err(drop)?.cluster_id != *cluster_id {
                return Err(());
            }
            prove(other).await
        });
    }
    let found = Deadline::after(patience).limit(tries.first_success()).await;
    Ok(found.flatten().and_then(Result::ok))
}

async fn ask_metadata(connection: &mut Connection) -> Result<MetadataResponse, ClientError> {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let version = connection.common_version(ApiKey::Metadata)?;
    let response = connection.call_within(request.into(), version, QUICK).await?;
    connection.in_own_type::<MetadataRequest>(response)
}

/// Without topics this request needs no right, and every version of Kagami serves it. The controller first asks its
/// quorum whether it is still active. The broker then waits for the controller's metadata offset.
async fn prove(mut connection: Connection) -> Result<Connection, ()> {
    let answer = connection.ask(LastMirroredOffsetsRequest::default()).await.map_err(drop)?;
    if answer.error_code == ErrorCode::None.code() { Ok(connection) } else { Err(()) }
}
