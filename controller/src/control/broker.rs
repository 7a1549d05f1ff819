//! Brokers: register, heartbeat, fence and unfence, controlled shutdown.

use common::ids::*;
use common::metadata::features::{self, KnownLevels};
use common::metadata::record::{BrokerRegistration, Endpoint};
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use super::ControlError;
use super::directories::directories_failed;
use super::heartbeat::Liveness;
use super::partition::{BrokerEvent, broker_changes, leads_any, registration_changes};
use super::result::{ControllerResult, refuse};
use super::settings::ControlSettings;

/// The sender of a request that only a registered broker may make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    pub broker_id: BrokerId,
    pub broker_epoch: BrokerEpoch,
}

/// Refuses a request unless it comes from the registered incarnation. If the broker registered with a later controller,
/// this controller does not call the broker's epoch stale, because that answer stops the broker.
pub fn check_broker_epoch(image: &MetadataImage, sender: Sender) -> Result<(), ControlError> {
    let Sender { broker_id, broker_epoch } = sender;
    let registered = image.brokers.get(&broker_id).map(|broker| broker.broker_epoch);
    if registered == Some(broker_epoch) {
        return Ok(());
    }
    // Controllers that a recovery gave up can have skipped past that registration.
    if broker_epoch.0 > registered.map_or(image.offset.0, |epoch| epoch.0) {
        return refuse(ErrorCode::NotController, format!("broker epoch {broker_epoch} is not known here"));
    }
    match registered {
        None => refuse(ErrorCode::BrokerIdNotRegistered, format!("broker {broker_id} is not registered")),
        Some(epoch) => refuse(
            ErrorCode::StaleBrokerEpoch,
            format!("broker {broker_id} has epoch {epoch}, not {broker_epoch}"),
        ),
    }
}

/// A broker process introduces itself.
#[derive(Clone, Debug, PartialEq)]
pub struct Registration {
    pub broker_id: BrokerId,
    pub incarnation_id: IncarnationId,
    pub endpoints: Vec<Endpoint>,
    pub inter_broker_endpoint: u32,
    pub rack: Option<String>,
    pub directories: Vec<DirectoryId>,
    /// What its program knows.
    pub features: KnownLevels,
    /// The epoch of the registration that ended with a clean shutdown (KIP-966).
    pub previous_broker_epoch: Option<BrokerEpoch>,
}

/// What the image has of a broker before it registers, and what soft state knows.
pub fn register(
    image: &MetadataImage,
    settings: &ControlSettings,
    request: &Registration,
    controllers: &[ControllerId],
    liveness: Liveness,
) -> Result<ControllerResult<BrokerEpoch>, ControlError> {
    let id = request.broker_id;
    if id.0 < 0 || request.inter_broker_endpoint as usize >= request.endpoints.len() {
        return refuse(ErrorCode::InvalidRegistration, "a broker id below 0, or no inter-broker endpoint");
    }
    if controllers.contains(&ControllerId(id.0)) {
        return refuse(ErrorCode::InvalidRegistration, format!("node.id {id} is that of a controller"));
    }
    if request.directories.iter().any(|directory| directory.is_zero()) {
        return refuse(ErrorCode::InvalidRegistration, "a log directory without an id");
    }
    if let Some(reason) = image.features.iter().find_map(|(name, level)| {
        let reason = features::not_supported(&request.features, name, *level)?;
        Some(format!("{name} is at level {level}, and the program of this broker {reason}: upgrade it"))
    }) {
        return refuse(ErrorCode::UnsupportedVersion, reason);
    }
    let existing = image.brokers.get(&id);
    if let Some(broker) = existing {
        if broker.incarnation_id == request.incarnation_id {
            // The answer to its first attempt was lost.
            if same_process(broker, request) {
                return Ok(ControllerResult::unchanged(broker.broker_epoch));
            }
        } else if !broker.fenced && liveness == Liveness::Alive {
            return refuse(
                ErrorCode::DuplicateBrokerRegistration,
                format!("another process with node.id {id} is running at {}", place_of(broker)),
            );
        }
    }
    if let Some((other, directory)) = shared_directory(image, request) {
        return refuse(
            ErrorCode::InvalidRegistration,
            format!("log directory {directory} is registered by broker {other}"),
        );
    }
    // A broker that is no longer registered may come back with any disk, so it is not an eligible leader.
    let clean = existing.is_some_and(|broker| {
        broker.incarnation_id == request.incarnation_id
            || request.previous_broker_epoch == Some(broker.broker_epoch)
    });
    // An orderly stop says nothing of a directory that is gone. The broker may begin its replicas anew, empty.
    let is_there = |directory: &DirectoryId| request.directories.contains(directory);
    let has_all_directories = existing.is_some_and(|broker| broker.directories.iter().all(is_there));
    let mut records = registration_changes(image, settings, id, |partition| {
        clean && partition.directory_of(id).as_ref().map_or(has_all_directories, is_there)
    });
    records.insert(
        0,
        MetadataRecord::RegisterBroker {
            broker_id: id,
            incarnation_id: request.incarnation_id,
            endpoints: request.endpoints.clone(),
            rack: request.rack.clone(),
            directories: request.directories.clone(),
            inter_broker_endpoint: request.inter_broker_endpoint,
            features: request.features.clone(),
        },
    );
    Ok(ControllerResult::new(records, BrokerEpoch(image.offset.next().0)))
}

fn place_of(broker: &BrokerRegistration) -> String {
    match broker.inter_broker() {
        Some(endpoint) => format!("{}:{}", endpoint.host, endpoint.port),
        None => format!("an address that is not known (incarnation {})", broker.incarnation_id),
    }
}

fn same_process(broker: &BrokerRegistration, request: &Registration) -> bool {
    broker.endpoints == request.endpoints
        && broker.inter_broker_endpoint == request.inter_broker_endpoint
        && broker.rack == request.rack
        && broker.directories == request.directories
        && broker.features == request.features
}

fn shared_directory(image: &MetadataImage, request: &Registration) -> Option<(BrokerId, DirectoryId)> {
    image.brokers.iter().filter(|(id, _)| **id != request.broker_id).find_map(|(id, broker)| {
        let shared = request.directories.iter().find(|directory| broker.directories.contains(directory))?;
        Some((*id, *shared))
    })
}

/// What a heartbeat tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub sender: Sender,
    pub metadata_offset: MetadataOffset,
    pub want_fence: bool,
    pub want_shutdown: bool,
    /// That failed since the registration.
    pub offline_directories: Vec<DirectoryId>,
}

/// What it is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatAnswer {
    pub caught_up: bool,
    pub fenced: bool,
    pub should_shut_down: bool,
}

/// One heartbeat. The state follows: fenced, until caught up to its own registration; unfenced; in
/// controlled shutdown, until it leads nothing; fenced again, and told to stop.
pub fn heartbeat(
    image: &MetadataImage,
    settings: &ControlSettings,
    request: Heartbeat,
) -> Result<ControllerResult<HeartbeatAnswer>, ControlError> {
    check_broker_epoch(image, request.sender)?;
    let Sender { broker_id, broker_epoch } = request.sender;
    let Some(broker) = image.brokers.get(&broker_id) else {
        return refuse(ErrorCode::BrokerIdNotRegistered, format!("broker {broker_id} is not registered"));
    };
    let caught_up = request.metadata_offset.0 >= broker_epoch.0;
    let answer = |fenced, should_shut_down| HeartbeatAnswer { caught_up, fenced, should_shut_down };
    let failed = directories_failed(image, settings, broker_id, broker, &request.offline_directories);
    if !failed.is_empty() {
        // What else it wants comes with the next heartbeat again.
        return Ok(ControllerResult::new(failed, answer(broker.fenced, false)));
    }
    if request.want_shutdown {
        if broker.fenced {
            return Ok(ControllerResult::unchanged(answer(true, true)));
        }
        // The leaders move in one step; it is told to stop once that is committed and it leads nothing.
        let led = leads_any(image, broker_id);
        let mut records = Vec::new();
        if !broker.in_controlled_shutdown || !led {
            records.push(MetadataRecord::BrokerChange {
                broker_id,
                broker_epoch,
                fenced: (!led).then_some(true),
                in_controlled_shutdown: Some(true),
            });
        }
        records.extend(broker_changes(image, settings, broker_id, BrokerEvent::Gone));
        return Ok(ControllerResult::new(records, answer(!led, !led)));
    }
    if request.want_fence {
        let records = if broker.fenced { Vec::new() } else { fence(image, settings, broker_id) };
        return Ok(ControllerResult::new(records, answer(true, false)));
    }
    if broker.fenced && caught_up {
        let mut records = vec![MetadataRecord::BrokerChange {
            broker_id,
            broker_epoch,
            fenced: Some(false),
            in_controlled_shutdown: Some(false),
        }];
        records.extend(broker_changes(image, settings, broker_id, BrokerEvent::Unfenced));
        return Ok(ControllerResult::new(records, answer(false, false)));
    }
    Ok(ControllerResult::unchanged(answer(broker.fenced, false)))
}

/// A broker is taken out for good. Its replicas stay where they are until they are reassigned, and the keys of its
/// certificates are barred. A broker without a certificate could register again at once, so it has to be stopped first.
pub fn unregister(
    image: &MetadataImage,
    settings: &ControlSettings,
    broker_id: BrokerId,
) -> Result<ControllerResult<()>, ControlError> {
    let Some(broker) = image.brokers.get(&broker_id) else {
        return refuse(
            ErrorCode::BrokerIdNotRegistered,
            format!("Broker ID {broker_id} is not currently registered"),
        );
    };
    let keys = image.broker_keys.in_use(broker_id);
    if !broker.fenced && keys.is_empty() {
        let message = format!("broker {broker_id} is running: stop it before it is unregistered");
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let mut records = broker_changes(image, settings, broker_id, BrokerEvent::Gone);
    records.extend(keys.iter().map(|&key| MetadataRecord::BrokerKey { broker_id, key, barred: true }));
    records.extend(super::moves::forget_drain(image, broker_id));
    records.push(MetadataRecord::UnregisterBroker { broker_id, broker_epoch: broker.broker_epoch });
    Ok(ControllerResult::new(records, ()))
}

/// The broker's session lapsed, or it asked for it.
pub fn fence(image: &MetadataImage, settings: &ControlSettings, broker_id: BrokerId) -> Vec<MetadataRecord> {
    let Some(broker) = image.brokers.get(&broker_id).filter(|broker| !broker.fenced) else {
        return Vec::new();
    };
    let mut records = vec![MetadataRecord::BrokerChange {
        broker_id,
        broker_epoch: broker.broker_epoch,
        fenced: Some(true),
        in_controlled_shutdown: None,
    }];
    records.extend(broker_changes(image, settings, broker_id, BrokerEvent::Gone));
    records
}

#[cfg(test)]
#[path = "broker_tests.rs"]
mod tests;
