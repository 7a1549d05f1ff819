//! What versions the other side serves, and which one both know.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Buf;
use protocol::api::ApiKey;
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ErrorCode, StrBytes};

use super::connection::Connection;
use super::error::ClientError;
use super::identity::{FIRST_VERSION_WITH_IDENTITY, NodeIdentity};

/// Of ApiVersions; nodes since Kafka 2.4 know it.
const VERSION_WITH_SOFTWARE_NAME: i16 = 3;

/// The ranges an ApiVersions answer named.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerVersions {
    ranges: HashMap<i16, (i16, i16)>,
}

impl PeerVersions {
    pub(super) fn new(ranges: impl IntoIterator<Item = (i16, i16, i16)>) -> PeerVersions {
        PeerVersions { ranges: ranges.into_iter().map(|(key, min, max)| (key, (min, max))).collect() }
    }

    /// What the other side serves, whether we know it or not.
    pub(super) fn range(&self, key: i16) -> Option<(i16, i16)> {
        self.ranges.get(&key).copied()
    }

    /// The highest version that both know.
    pub(super) fn highest_common(&self, key: ApiKey) -> Option<i16> {
        let (their_min, their_max) = self.range(key.code())?;
        let spec = key.spec();
        // CreateTopics 8 is ours. If a later Kafka has a version 8, that version is a different message.
        let is_ours = self.range(ApiKey::CreateMirror.code()).is_some();
        let our_max = if is_ours { spec.max_version } else { spec.advertised_max_version(None) };
        let highest = their_max.min(our_max);
        (highest >= their_min.max(spec.min_version)).then_some(highest)
    }
}

impl Connection {
    /// ApiVersions 3 names this software, 5 also the node that is meant. A node that does not know the version
    /// answers UNSUPPORTED_VERSION in version 0 and is asked again in one that it knows, as Kafka's clients do.
    ///
    /// Where `meant` names a node, another node is an error.
    pub(super) async fn negotiate(
        &mut self,
        meant: Option<&NodeIdentity>,
        timeout: Duration,
    ) -> Result<(), ClientError> {
        let mut version = match meant {
            Some(_) => FIRST_VERSION_WITH_IDENTITY,
            None => VERSION_WITH_SOFTWARE_NAME,
        };
        let mut response = self.ask_versions(version, meant, timeout).await?;
        while response.error_code == ErrorCode::UnsupportedVersion.code() && version > 0 {
            let own = ApiKey::ApiVersions as i16;
            let served = response.api_keys.iter().find(|range| range.api_key == own);
            let newest = served.map_or(0, |range| range.max_version.clamp(0, VERSION_WITH_SOFTWARE_NAME));
            version = newest.min(version - 1);
            response = self.ask_versions(version, meant, timeout).await?;
        }
        if let Some(node) = meant {
            if response.error_code == ErrorCode::RebootstrapRequired.code() {
                self.give_up();
                return Err(ClientError::OtherNode {
                    address: self.address().to_owned(),
                    node: node.clone(),
                });
            }
            self.proved = version >= FIRST_VERSION_WITH_IDENTITY && response.error_code == 0;
        }
        if response.error_code != 0 {
            self.give_up();
            return Err(ClientError::Negotiation {
                address: self.address().to_owned(),
                error_code: response.error_code,
            });
        }
        self.metadata_offset = response.finalized_features_epoch;
        self.versions = PeerVersions::new(
            response.api_keys.iter().map(|range| (range.api_key, range.min_version, range.max_version)),
        );
        Ok(())
    }

    async fn ask_versions(
        &mut self,
        version: i16,
        meant: Option<&NodeIdentity>,
        timeout: Duration,
    ) -> Result<ApiVersionsResponse, ClientError> {
        let mut request = ApiVersionsRequest::default();
        if version >= VERSION_WITH_SOFTWARE_NAME {
            request.client_software_name = StrBytes::from_static_str(self.software);
            request.client_software_version = StrBytes::from_static_str(env!("CARGO_PKG_VERSION"));
        }
        if let Some(node) = meant.filter(|_| version >= FIRST_VERSION_WITH_IDENTITY) {
            request.cluster_id = Some(StrBytes::from_string(node.cluster_id.clone()));
            request.node_id = node.node_id;
        }
        let key = ApiKey::ApiVersions;
        let (expected, body) = self.exchange(&request.into(), key, version, timeout).await?;
        // An older node answers version 3 in version 0. Only the error code tells: it stands right after the
        // correlation id in every version.
        let mut head = body.clone();
        let error_code = if head.remaining() >= 6 {
            head.advance(4);
            head.get_i16()
        } else {
            0
        };
        let read_as = if error_code == ErrorCode::UnsupportedVersion.code() { 0 } else { version };
        let decoded = protocol::decode_response(key, read_as, body);
        let (received, response) = decoded.map_err(|error| self.unreadable(key.name(), read_as, &error))?;
        self.check_correlation(expected, received)?;
        ApiVersionsResponse::try_from(response).map_err(|_| ClientError::UnexpectedResponse {
            address: self.address().to_owned(),
            api: key.name(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_version_that_both_know() {
        let peer = PeerVersions::new([(1, 4, 11), (0, 99, 120), (19, 2, 8)]);
        assert_eq!(peer.highest_common(ApiKey::Fetch), Some(11));
        assert_eq!(peer.highest_common(ApiKey::Produce), None, "nothing in common");
        assert_eq!(peer.highest_common(ApiKey::Metadata), None, "not served there");
        assert_eq!(peer.highest_common(ApiKey::CreateTopics), Some(7), "its version 8 is not ours");
        let ours = PeerVersions::new([(19, 2, 8), (12790, 0, 0)]);
        assert_eq!(ours.highest_common(ApiKey::CreateTopics), Some(8));
    }
}
