//! `kagami mirror alter` changes the configs of a mirror, and `kagami mirror delete` removes a mirror.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use cli_support::admin::configs::tools_for_source;
use cli_support::admin::control::check_delete;
use cli_support::admin::history::Command;
use cli_support::admin::{text, was_found};
use cli_support::arguments::key_values;
use cli_support::failure::Failure;
use cli_support::mirror::alteration::protects_records;
use cli_support::mirror::check::connection::check_change;
use cli_support::mirror::choice::{MirrorChoice, list_mirrors};
use cli_support::mirror::wish::is_connection_key;
use cli_support::session::Session;
use cli_support::target::AnyTarget;
use cli_support::terminal::Consent;
use cli_support::{command_config, dry_run, output};
use common::config::mirror::synchronous::{AUTOMATIC_FAILOVER, MODE, TOPICS};
use common::words;
use kagami_mirror::sides::borrowed_configs::lift_command;
use protocol::mirror::{DeleteMirrorRequest, DescribeMirrorsRequest};
use serde_json::json;

use super::exclusion::{self, ConfigConsent, NewlyCopied};
use super::synchronous::tell_of_mode;
use crate::mirror::results::tell;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror alter --cluster berlin --mirror dr --mirror-config new-password.properties",
    "kagami mirror alter --cluster berlin --config 'mirror.groups.exclude=test-.*' --dry-run",
))]
pub struct AlterArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// A client properties file with the settings to change. The command sends the certificates and keys that it names
    /// to the cluster.
    #[arg(long, value_name = "FILE")]
    mirror_config: Option<PathBuf>,
    /// A mirror config. An empty value resets it to its default; may be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE", required_unless_present = "mirror_config")]
    configs: Vec<String>,
    #[command(flatten)]
    consent: ConfigConsent,
    #[arg(long, help = dry_run::HELP)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror delete --cluster berlin --mirror dr --dry-run",
    "kagami mirror delete --cluster berlin --mirror dr",
))]
pub struct DeleteArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    #[arg(long, help = dry_run::HELP)]
    dry_run: bool,
}

pub async fn alter(arguments: AlterArguments) -> Result<(), Failure> {
    let mut session = arguments.target.session()?;
    // An empty value in the file is a value. An empty value in an argument deletes the key.
    let (deleted, mut set): (BTreeMap<_, _>, BTreeMap<_, _>) =
        BTreeMap::from_iter(key_values(&arguments.configs)?)
            .into_iter()
            .partition(|(_, value)| value.is_empty());
    if let Some(path) = &arguments.mirror_config {
        set = command_config::of_changed_mirror(path, "--mirror-config", set)?;
    }
    let mut changes: BTreeMap<_, _> = set.into_iter().map(|(key, value)| (key, Some(value))).collect();
    changes.extend(deleted.into_keys().map(|key| (key, None)));
    let mirror = arguments.mirror.name(&mut session).await?;
    let consent = Consent { dry_run: arguments.dry_run, yes: arguments.yes };
    let changes_connection = changes.keys().any(|key| is_connection_key(key));
    if changes_connection || changes.keys().any(|key| protects_records(key)) {
        // No broker tries an address or a list that the controller would refuse.
        exclusion::validate(&mut session, &mirror, &changes).await?;
    }
    if changes_connection {
        Box::pin(check_change(&mut session, &mirror, &changes, consent)).await?;
    }
    let mut seen = None;
    if let Some(copied) = NewlyCopied::ask(&mut session, &mirror, &changes, arguments.consent).await? {
        copied.tell();
        copied.check(&mirror, arguments.consent)?;
        let has_loss = copied.loss().is_some();
        seen = Some(copied);
        if has_loss {
            let look_again = async |session: &mut Session, _: Option<NewlyCopied>| {
                NewlyCopied::ask(session, &mirror, &changes, arguments.consent).await
            };
            let question = ("the mirror's name", mirror.as_str());
            seen = Box::pin(consent.ask(&mut session, question, seen, look_again)).await?;
        }
        seen.take_if(|_| !consent.will_ask());
    }
    match arguments.dry_run {
        true => exclusion::check_alter(&mut session, &mirror, &changes).await?,
        false => exclusion::alter(&mut session, &mirror, &changes, arguments.consent, seen.as_ref()).await?,
    }
    if let Some(mode) = changes.get(MODE) {
        tell_of_mode(&session, mode.as_deref(), changes.get(AUTOMATIC_FAILOVER).and_then(Option::as_ref));
    } else if changes.contains_key(TOPICS) {
        println!("In the modes strict and fallback, the source waits for this copy in each topic that fits.");
    }
    tell!(Alter { altered: !arguments.dry_run, keys: changes.keys().cloned().collect() });
    if arguments.dry_run {
        let keys = words::some_of(changes.keys());
        return dry_run::done(&format!("Mirror {mirror} would be altered: {keys}."), json!({}));
    }
    println!("Altered mirror {mirror}.");
    Ok(())
}

pub async fn delete(arguments: DeleteArguments) -> Result<(), Failure> {
    let mut session = arguments.target.session()?;
    let mirror = arguments.mirror.name(&mut session).await?;
    let lifts = Box::pin(lift_commands(&mut session, &mirror)).await?;
    if arguments.dry_run {
        if !check_delete(&mut session, &mirror).await? {
            return nothing_to_delete(&mut session, &mirror).await;
        }
        warn_of_borrowed_configs(&lifts);
        let line = format!("Mirror {mirror} would be deleted. Its topics would stay.");
        return dry_run::done(&line, json!({ "deleted": false }));
    }
    let what = format!("mirror {mirror}");
    let command = Command::begin(&mut session, "delete").await.note();
    let answer = session.change(&what, DeleteMirrorRequest { mirror_name: text(&mirror), command }).await?;
    let response = answer.response;
    let existed = was_found(&what, response.error_code, response.error_message.as_deref())?;
    // An earlier try may have deleted it, and its answer was lost.
    if !existed && !answer.after_lost_answer {
        return nothing_to_delete(&mut session, &mirror).await;
    }
    warn_of_borrowed_configs(&lifts);
    let line = format!("Deleted mirror {mirror}. Its topics stay, and take writes.");
    output::done(&line, json!({ "mirror": mirror, "deleted": true }))
}

/// One line for each topic whose configs the mirror has changed at Apache Kafka. The old values end with the mirror.
async fn lift_commands(session: &mut Session, mirror: &str) -> Result<Vec<String>, Failure> {
    let mirror_names = Some(vec![text(mirror)]);
    let request = DescribeMirrorsRequest { mirror_names, summary_only: true, ..Default::default() };
    let described = session.call(request).await?.mirrors.pop();
    let Some(described) = described.filter(|one| !one.borrowed.is_empty()) else { return Ok(Vec::new()) };
    let bootstrap = described.source_bootstrap.as_deref().unwrap_or_default();
    let tools = tools_for_source(session, mirror, bootstrap).await;
    Ok(described.borrowed.iter().map(|one| lift_command(&tools, &one.topic, &one.keys)).collect())
}

fn warn_of_borrowed_configs(lifts: &[String]) {
    if lifts.is_empty() {
        return;
    }
    output::fields(json!({ "lift_commands": lifts }));
    eprintln!(
        "warning: Kafka keeps the fence or the configs that this mirror has set, and without the mirror no failback \
         or undo gives them back. To do that by hand:\n  {}",
        lifts.join("\n  ")
    );
}

/// A repeated command has nothing left to do. The names of the other mirrors show a typing error.
async fn nothing_to_delete(session: &mut Session, mirror: &str) -> Result<(), Failure> {
    let others = match list_mirrors(session).await {
        Ok(mut listed) => {
            // The broker may not have heard of the deletion yet.
            listed.retain(|other| &*other.mirror_name != mirror);
            let names = words::some_of(listed.iter().map(|other| &*other.mirror_name));
            format!(
                "Mirrors that this user may see: {}",
                if listed.is_empty() { "none" } else { names.as_str() }
            )
        }
        Err(why) => format!("The other mirrors are not known: {why}"),
    };
    let line = format!("There is no mirror {mirror}, so nothing was deleted. {others}.");
    output::done(&line, json!({ "deleted": false }))
}

pub(super) fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
