//! A controller below the floor raises the level as soon as it is active, which would stop each node that cannot read
//! the floor. So it does not start beside such a node (ADR 189).

use std::time::Duration;

use common::client::{Dialer, Security};
use common::config::listener::HostPort;
use common::config::listener::SecurityProtocol::{SaslSsl, Ssl};
use common::metadata::MetadataImage;
use common::metadata::features::KnownLevels;
use common::metadata::floor::{OldPeer, reads_floor};
use common::metadata::record::BrokerRegistration;
use common::network::Entrances;
use common::process::concurrent::join_all;
use protocol::messages::ApiVersionsRequest;

use crate::api::peers::Peers;

const PATIENCE: Duration = Duration::from_secs(2);

pub(super) async fn require_none(
    image: &MetadataImage,
    (peers, controllers): (&Peers, &[(i32, String)]),
    entrances: &Entrances,
) -> Result<(), OldPeer> {
    if !image.is_below_floor() {
        return Ok(());
    }
    let refusal = |peer| Err(OldPeer { level: image.metadata_level(), peer });
    if let Some((id, _)) = peers.ask(controllers).await.iter().find(|(_, it)| !reads_floor(&it.features)) {
        return refusal(format!("controller {id}"));
    }
    // A registration tells only which program ran last. By now a new one may listen there.
    let old = Vec::from_iter(image.brokers.iter().filter(|(_, it)| !reads_floor(&it.features)));
    let asking = old.iter().map(|(_, broker)| tokio::time::timeout(PATIENCE, program_of(broker, entrances)));
    for ((id, _), answer) in old.iter().zip(join_all(Vec::from_iter(asking)).await) {
        if answer.ok().flatten().is_some_and(|program| !reads_floor(&program)) {
            return refusal(format!("broker {id}"));
        }
    }
    Ok(())
}

/// Each broker answers this question before a login.
async fn program_of(broker: &BrokerRegistration, entrances: &Entrances) -> Option<KnownLevels> {
    let endpoint = broker.inter_broker()?;
    let is_encrypted = [Ssl.id(), SaslSsl.id()].contains(&endpoint.security_protocol);
    let tls = entrances.any_tls().filter(|_| is_encrypted).cloned();
    let dialer = Dialer { security: Security::new(tls, None), ..Dialer::new("kagami-controller") };
    let mut connection =
        dialer.connect(&HostPort::new(&endpoint.host, endpoint.port).to_string()).await.ok()?;
    let request = ApiVersionsRequest::default()
        .with_client_software_name(dialer.software.into())
        .with_client_software_version(env!("CARGO_PKG_VERSION").into());
    let known = connection.ask(request).await.ok()?.supported_features.into_iter();
    Some(known.map(|it| (it.name.to_string(), (it.min_version, it.max_version))).collect())
}
