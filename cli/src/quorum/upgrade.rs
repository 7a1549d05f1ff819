//! `kagami quorum upgrade`: raises the feature levels when all nodes run the new program.

use clap::Args;
use cli_support::admin::features::{Raise, ask_for_raises, update};
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::target::AnyTarget;
use cli_support::terminal::Consent;
use serde_json::{Value, json};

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
