//! Raises the feature levels of a cluster.

use std::collections::BTreeMap;

use common::metadata::features::FEATURES;
use protocol::StrBytes;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest};

use crate::failure::Failure;
use crate::output;
use crate::session::Session;

pub struct Raise {
    pub feature: String,
    pub from: i16,
    pub to: i16,
}

/// The levels of this command count too. Otherwise a node with the old program would say that nothing is left to do.
fn raises(node: &ApiVersionsResponse) -> Vec<Raise> {
    let mut highest: BTreeMap<&str, i16> =
        FEATURES.iter().map(|feature| (feature.name, feature.highest)).collect();
    for feature in &node.supported_features {
        let level = highest.entry(feature.name.as_str()).or_default();
        *level = feature.max_version.max(*level);
    }
    let all = highest.into_iter().map(|(name, to)| {
        let current = node.finalized_features.iter().find(|feature| feature.name.as_str() == name);
        Raise { feature: name.to_owned(), from: current.map_or(0, |feature| feature.max_version_level), to }
    });
    all.filter(|raise| raise.from < raise.to).collect()
}

pub async fn ask_for_raises(session: &mut Session) -> Result<Vec<Raise>, Failure> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("kagami"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let node = session.call(request).await?;
    Failure::check("feature levels", node.error_code, None).map(|()| raises(&node))
}

/// For the nodes that the command itself embeds.
pub async fn raise_all(session: &mut Session) -> Result<(), Failure> {
    let raises = ask_for_raises(session).await?;
    if raises.is_empty() { Ok(()) } else { update(session, &raises, false).await }
}

pub async fn update(session: &mut Session, raises: &[Raise], validate_only: bool) -> Result<(), Failure> {
    let updates = raises.iter().map(|raise| {
        let feature = StrBytes::from_string(raise.feature.clone());
        FeatureUpdateKey::default().with_feature(feature).with_max_version_level(raise.to)
    });
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(updates.collect())
        .with_validate_only(validate_only);
    let response = session.change("feature levels", request).await?.response;
    let mut message = response.error_message.map(|message| message.to_string());
    if response.error_code == protocol::ErrorCode::InvalidUpdateVersion.code() {
        let next = output::next(session.site().status_command());
        *message.get_or_insert_default() +=
            &format!(" Start all nodes with the new program first. To check the nodes, run: {next}");
    }
    Failure::check("feature levels", response.error_code, message.as_deref())
}
