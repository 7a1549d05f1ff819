//! ApiVersions: which APIs and versions this node serves, and the levels of its features.
//!
//! Version 3 names the client's software (KIP-511), 4 may show features whose lowest level is 0, 5 names the node that
//! the client wants to reach (KIP-1242).

use protocol::StrBytes;
use protocol::api::ApiKey;
use protocol::error_code::ErrorCode;
use protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::{Call, ClientSoftware, Node, Role};
use crate::metadata::features::{FEATURES, Feature};

/// A client of this name gets the program's version. Other clients get no field that they do not know.
pub const STATUS_SOFTWARE: &str = "kagami-status";
/// Kafka counts its tags from 0, so this number stays free.
pub const PROGRAM_VERSION_TAG: i32 = 127;
const FIRST_VERSION_WITH_SOFTWARE: i16 = 3;
const FIRST_VERSION_WITH_LEVEL_0: i16 = 4;
const FIRST_VERSION_WITH_IDENTITY: i16 = 5;

/// Also keeps in the session what the client says of itself.
pub fn answer(call: &Call, node: &Node, request: &ApiVersionsRequest) -> ApiVersionsResponse {
    let version = call.version();
    if version >= FIRST_VERSION_WITH_SOFTWARE {
        match software(request) {
            Some(software) => call.session.introduce(software),
            None => return refused(ErrorCode::InvalidRequest),
        }
    }
    if version >= FIRST_VERSION_WITH_IDENTITY {
        match means_this_node(request, node) {
            Ok(true) => call.session.note_meant_for_this_node(),
            Ok(false) => {}
            Err(code) => return refused(code),
        }
    }
    let software_name = call.session.software().map(|software| software.name.as_str());
    let features = &call.image.features;
    // Older clients fail when they read a range that begins at 0.
    let shown = FEATURES.iter().filter(|feature| feature.lowest > 0 || version >= FIRST_VERSION_WITH_LEVEL_0);
    let is_asked = *request.client_software_name == *STATUS_SOFTWARE;
    let program = is_asked.then(|| (PROGRAM_VERSION_TAG, bytes::Bytes::from(env!("CARGO_PKG_VERSION"))));
    ApiVersionsResponse::default()
        .with_unknown_tagged_fields(program.into_iter().collect())
        .with_api_keys(ranges(node.role, software_name))
        .with_supported_features(shown.map(supported).collect())
        .with_finalized_features_epoch(call.image.offset.0)
        .with_finalized_features(features.iter().map(|(name, level)| finalized(name, *level)).collect())
}

/// The answer to a version that we do not know, for version 0. As Kafka, it names only ApiVersions itself: that is all
/// that the client needs to ask again.
pub(super) fn unsupported_version() -> ApiVersionsResponse {
    let spec = ApiKey::ApiVersions.spec();
    let range = ApiVersion::default()
        .with_api_key(spec.key.code())
        .with_min_version(spec.min_version)
        .with_max_version(spec.max_version);
    refused(ErrorCode::UnsupportedVersion).with_api_keys(vec![range])
}

fn refused(code: ErrorCode) -> ApiVersionsResponse {
    ApiVersionsResponse::default().with_error_code(code.code())
}

fn ranges(role: Role, software_name: Option<&str>) -> Vec<ApiVersion> {
    let served = ApiKey::ALL.iter().map(|key| key.spec()).filter(|spec| role.serves(spec));
    served
        .map(|spec| {
            ApiVersion::default()
                .with_api_key(spec.key.code())
                .with_min_version(spec.advertised_min_version())
                .with_max_version(spec.advertised_max_version(software_name))
        })
        .collect()
}

fn supported(feature: &Feature) -> SupportedFeatureKey {
    SupportedFeatureKey::default()
        .with_name(StrBytes::from_static_str(feature.name))
        .with_min_version(feature.lowest)
        .with_max_version(feature.highest)
}

fn finalized(name: &str, level: i16) -> FinalizedFeatureKey {
    FinalizedFeatureKey::default()
        .with_name(StrBytes::from_string(name.to_owned()))
        .with_min_version_level(level)
        .with_max_version_level(level)
}

/// `None`: a name or version that logs and metrics could not show.
fn software(request: &ApiVersionsRequest) -> Option<ClientSoftware> {
    let (name, version) = (request.client_software_name.as_str(), request.client_software_version.as_str());
    (is_valid_software(name) && is_valid_software(version))
        .then(|| ClientSoftware { name: name.to_owned(), version: version.to_owned() })
}

fn is_valid_software(text: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    let edge = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
    text.bytes().all(inner) && edge(text.bytes().next()) && edge(text.bytes().next_back())
}

/// `false`: the client does not say which node it wants to reach. A client that wants to reach another node learns here
/// that its addresses are out of date, before it asks for anything.
fn means_this_node(request: &ApiVersionsRequest, node: &Node) -> Result<bool, ErrorCode> {
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, -1) => Ok(false),
        // Kafka takes both or none.
        (None, _) | (Some(_), -1) => Err(ErrorCode::InvalidRequest),
        (Some(cluster), id) if cluster == &*node.cluster_id && id == node.id => Ok(true),
        // Kafka's controllers do not compare, and nodes speak gRPC to ours.
        _ if node.role == Role::Controller => Ok(false),
        _ => Err(ErrorCode::RebootstrapRequired),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(role: Role) -> Node {
        Node {
            role,
            authorizer: None,
            id: 1,
            cluster_id: "here".into(),
            metrics: Default::default(),
            quotas: Default::default(),
            logins: Default::default(),
        }
    }

    #[test]
    fn version_8_of_create_topics_is_for_our_own_clients() {
        let max = |software| {
            let range = ranges(Role::Broker, software).into_iter().find(|range| range.api_key == 19);
            range.expect("CreateTopics").max_version
        };
        assert_eq!(max(Some("apache-kafka-java")), 7);
        assert_eq!(max(Some("kagami")), 8);
    }

    #[test]
    fn an_api_that_the_node_does_not_serve_is_not_shown() {
        let keys = |role| ranges(role, None).iter().map(|range| range.api_key).collect::<Vec<_>>();
        let (broker, controller) = (keys(Role::Broker), keys(Role::Controller));
        assert!(broker.contains(&0) && broker.contains(&12790));
        assert!(!broker.contains(&88), "StreamsGroupHeartbeat");
        assert!(controller.contains(&82) && !controller.contains(&0));
    }

    /// librdkafka sends uncompressed batches otherwise.
    #[test]
    fn librdkafka_finds_the_versions_that_it_looks_for_before_it_compresses() {
        let lowest = |key: ApiKey| {
            let range = ranges(Role::Broker, None).into_iter().find(|range| range.api_key == key.code());
            range.map(|range| range.min_version)
        };
        assert_eq!([ApiKey::Produce, ApiKey::FindCoordinator].map(lowest), [Some(0), Some(0)]);
    }

    #[test]
    fn a_broker_tells_a_client_that_wants_to_reach_another_node() {
        let asked = |role, cluster: Option<&'static str>, node_id| {
            let request = ApiVersionsRequest::default()
                .with_cluster_id(cluster.map(StrBytes::from_static_str))
                .with_node_id(node_id);
            means_this_node(&request, &node(role))
        };
        for role in [Role::Broker, Role::Controller] {
            assert_eq!(asked(role, Some("here"), 1), Ok(true));
            assert_eq!(asked(role, None, -1), Ok(false));
            // As Kafka 4.4 answers them.
            assert_eq!(asked(role, Some("here"), -1), Err(ErrorCode::InvalidRequest));
            assert_eq!(asked(role, None, 1), Err(ErrorCode::InvalidRequest));
        }
        for (cluster, node_id) in [("here", 2), ("there", 1)] {
            assert_eq!(asked(Role::Broker, Some(cluster), node_id), Err(ErrorCode::RebootstrapRequired));
            assert_eq!(asked(Role::Controller, Some(cluster), node_id), Ok(false));
        }
    }

    #[test]
    fn names_of_software_are_checked() {
        let asked = |name: &'static str| {
            let request = ApiVersionsRequest::default()
                .with_client_software_name(StrBytes::from_static_str(name))
                .with_client_software_version(StrBytes::from_static_str("4.4.0"));
            software(&request).is_some()
        };
        assert!(asked("apache-kafka-java"));
        for name in ["", "-x", "x.", "a b"] {
            assert!(!asked(name), "{name}");
        }
    }
}
