//! `kagami quorum upgrade`: raises the feature levels when all nodes run the new program.

use std::collections::BTreeMap;

use clap::Args;
use common::metadata::features::FEATURES;
use protocol::StrBytes;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::target::AnyTarget;
use crate::terminal::Consent;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami quorum upgrade --cluster berlin --dry-run",
    "kagami quorum upgrade --cluster berlin",
))]
pub struct UpgradeArgs {
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    target: AnyTarget,
}

struct Raise {
    feature: String,
    from: i16,
    to: i16,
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

async fn ask_for_raises(session: &mut Session) -> Result<Vec<Raise>, Failure> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("kagami"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let node = session.call(request).await?;
    Failure::check("feature levels", node.error_code, None).map(|()| raises(&node))
}

/// For the nodes that the command itself embeds.
#[cfg(feature = "embedded")]
pub async fn raise_all(session: &mut Session) -> Result<(), Failure> {
    let raises = ask_for_raises(session).await?;
    if raises.is_empty() { Ok(()) } else { update(session, &raises, false).await }
}

pub async fn run(UpgradeArgs { consent, target }: UpgradeArgs) -> Result<(), Failure> {
    let mut session = target.session()?;
    let raises = ask_for_raises(&mut session).await?;
    let rows = raises
        .iter()
        .map(|Raise { feature, from, to }| json!({ "feature": feature, "from": from, "to": to }));
    output::fields(json!({ "features": rows.collect::<Vec<Value>>() }));
    if raises.is_empty() {
        println!("All features are at their highest level.");
        return Ok(());
    }
    let rows =
        raises.iter().map(|raise| vec![raise.feature.clone(), raise.from.to_string(), raise.to.to_string()]);
    output::print_table(&["feature", "level", "new-level"], rows.collect());
    update(&mut session, &raises, true).await?;
    println!("All nodes know the new levels. After the upgrade, no node can go back to an older program.");
    if consent.dry_run {
        let next = output::next(format!("kagami quorum upgrade {}", session.site().flags()));
        println!("Nothing was changed. Next: {next}");
        return Ok(());
    }
    // The controller checks all nodes again when it raises the levels.
    consent.ask(&mut session, ("the word upgrade", "upgrade"), (), async |_, ()| Ok(())).await?;
    session.renew();
    update(&mut session, &raises, false).await?;
    println!("The cluster works at the new levels.");
    Ok(())
}

async fn update(session: &mut Session, raises: &[Raise], validate_only: bool) -> Result<(), Failure> {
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
