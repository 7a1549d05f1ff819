//! `kagami mirror change-source`: after a failover elsewhere, a third cluster follows the cluster that took over.

use std::collections::BTreeMap;

use clap::Args;
use cli_support::admin::configs::{alter_mirror, visible_configs};
use cli_support::admin::metadata::cluster_id;
use cli_support::arguments::key_values;
use cli_support::failure::Failure;
use cli_support::mirror::choice::{MirrorChoice, list_mirrors};
use cli_support::site::Site;
use cli_support::target::{FromTarget, ServerTarget};
use cli_support::terminal::Consent;
use cli_support::{interrupt, output};
use common::config::mirror::MIRROR_CONFIGS;
use common::words;
use kagami_mirror::operation::following::EXCLUDE;
use kagami_mirror::sides::direction::Force;
use serde_json::json;

use super::{MayCut, NewSource, Rejoin};
use crate::mirror::older::OlderConsent;
use crate::mirror::swapped::{Given, Verb};

/// The keys with which a mirror logs in at its source, and trusts it.
const SECURITY_PREFIXES: [&str; 3] = ["security.", "sasl.", "ssl."];

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror change-source --cluster rome --from berlin --dry-run",
    "kagami mirror change-source --cluster rome --mirror dr --from berlin --from-config mirror-user.properties --yes"
))]
pub struct ChangeSourceArguments {
    #[command(flatten)]
    target: ServerTarget,
    #[command(flatten)]
    from: FromTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// A config that the mirror gets together with its new address; may be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE")]
    configs: Vec<String>,
    /// Truncate records even if a broker cannot save them to salvage files first.
    #[arg(long)]
    no_salvage: bool,
    #[command(flatten)]
    older: OlderConsent,
    /// Go on even if the clusters cannot tell that the new source took over last.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
}

pub async fn run(arguments: ChangeSourceArguments) -> Result<(), Failure> {
    let (target, from) = (arguments.target.site()?, arguments.from.site()?);
    let given = Given::new(Verb::ChangeSource, &target, &from, arguments.mirror.given());
    given.explain(Box::pin(change(arguments)).await).await
}

async fn change(arguments: ChangeSourceArguments) -> Result<(), Failure> {
    let ChangeSourceArguments { target, from, mirror, configs, no_salvage, older, force, consent } =
        arguments;
    let (site, from, given) = (target.site()?, from.site()?, key_values(&configs)?);
    let (mut here, mut there) = (target.session()?, from.session(target.common.timeout())?);
    consent.require()?;
    interrupt::last_line("interrupted. Nothing was changed".to_owned());
    let name = mirror.name(&mut here).await?;
    let cluster_id = cluster_id(&mut there).await?.to_string();
    output::fields(json!({ "source_cluster_id": cluster_id }));
    let mirrors = list_mirrors(&mut here).await?;
    let known = mirrors.iter().find(|one| *one.mirror_name == *name);
    let is_repeated = known.is_some_and(|one| one.source_cluster_id.as_deref() == Some(cluster_id.as_str()));
    let (mut configs, mut changes) = (BTreeMap::new(), BTreeMap::new());
    if is_repeated {
        println!("Mirror {name} has {} as its source already, so its configs stay.", from.name());
    } else {
        configs = connection(&from, &site)?;
        configs.extend(given);
        changes = replacing_login(&configs);
        alter_mirror(&mut here, &name, &changes, true).await?;
        // The plan must not warn of a topic config that the mirror does not copy.
        let stored = visible_configs(&mut here, &name).await?.unwrap_or_default();
        if let Some(Some(excluded)) = stored.get(EXCLUDE) {
            configs.entry(EXCLUDE.to_owned()).or_insert_with(|| excluded.clone());
        }
    }
    let rejoin = Rejoin {
        configs,
        new_source: Some(NewSource { cluster_id, changes }),
        force: if force { Force::Always } else { Force::No },
        no_salvage,
        older,
        ..Rejoin::new(&name, Vec::new(), MayCut::WhatTheSourceLacks)
    };
    Box::pin(rejoin.run(&mut here, from.name(), consent, ("this cluster's name", site.name()))).await?;
    if !consent.dry_run {
        let verify =
            format!("kagami mirror verify {} --mirror {}", site.broker_flags(), words::quoted(&name));
        println!(
            "Mirror {name} now copies from {}. Compare both sides: {}",
            from.name(),
            output::next(verify)
        );
    }
    Ok(())
}

fn connection(source: &Site, copy: &Site) -> Result<BTreeMap<String, String>, Failure> {
    let configs = source.mirror_configs()?;
    if copy.may_be_given(&configs) {
        return Ok(configs);
    }
    Err(Failure::refused(format!(
        "the mirror would give your credentials for {} to {}, which you have named only by its address. Nothing was \
         changed. If that cluster is yours, write its file NAME.properties, and give NAME instead of the address",
        source.name(),
        copy.name()
    )))
}

/// Nothing of the login for the old source may reach the new source.
fn replacing_login(configs: &BTreeMap<String, String>) -> BTreeMap<String, Option<String>> {
    let keys = MIRROR_CONFIGS.iter().map(|def| def.name);
    let old = keys.filter(|key| SECURITY_PREFIXES.iter().any(|prefix| key.starts_with(prefix)));
    let new = configs.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    let mut changes: BTreeMap<_, _> = old.map(|key| (key.to_owned(), None)).collect();
    changes.extend(new);
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_login_for_the_old_source_goes_and_the_filters_stay() {
        let changes = replacing_login(&[("security.protocol".to_owned(), "SSL".to_owned())].into());
        assert_eq!(changes["security.protocol"].as_deref(), Some("SSL"));
        for key in ["sasl.jaas.config", "ssl.keystore.key", "ssl.truststore.certificates"] {
            assert_eq!(changes[key], None);
        }
        assert!(!changes.keys().any(|key| key.starts_with("mirror.")));
    }
}
