//! alter and delete, and what every command that changes something shares.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::mirror::DeleteMirrorRequest;
use protocol::mirror::add_topics_to_mirror::TopicResult;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::{ErrorCode, StrBytes};
use serde_json::json;

use super::check::require_same_source;
use super::choice::{MirrorChoice, list_mirrors};
use super::exclusion::{ConfigConsent, EXCLUDE, NewlyCopied};
use super::history::Command;
use super::pause::check_delete;
use super::wish::Stored;
use crate::command_config::BOOTSTRAP_SERVERS;
use crate::failure::Failure;
use crate::session::Session;
use crate::target::AnyTarget;
use crate::terminal::Consent;
use crate::topic::key_values;
use crate::{command_config, dry_run, output, words};

const MIRROR_RESOURCE: i8 = 64;
/// The source of a config that nobody has set.
const DEFAULT_CONFIG: i8 = 5;
/// Topics named in a message.
const NAMED: usize = 10;
pub(super) const NOTHING_CHANGED: &str = "nothing was changed: ";
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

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
    /// Client properties to set; files they name are sent inline as PEM.
    #[arg(long, value_name = "FILE")]
    mirror_config: Option<PathBuf>,
    /// A mirror config, empty value: back to its default; may be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE", required_unless_present = "mirror_config")]
    configs: Vec<String>,
    #[command(flatten)]
    consent: ConfigConsent,
    #[arg(long, help = dry_run::HELP)]
    dry_run: bool,
    /// Do not ask for the name.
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

pub(super) fn wire_configs(configs: &BTreeMap<String, String>) -> Vec<MirrorConfig> {
    configs.iter().map(|(name, value)| MirrorConfig { name: text(name), value: Some(text(value)) }).collect()
}

/// As `Failure::check`, but an unknown mirror is no failure.
pub(super) fn was_found(what: &str, code: i16, message: Option<&str>) -> Result<bool, Failure> {
    if code == ErrorCode::UnknownMirror.code() {
        return Ok(false);
    }
    Failure::check(what, code, message).map(|()| true)
}

/// `None`: there is no such mirror.
pub async fn configs_of(session: &mut Session, mirror: &str) -> Result<Option<Stored>, Failure> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(MIRROR_RESOURCE)
        .with_resource_name(text(mirror))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let what = format!("mirror {mirror}");
    let result = session.call(request).await?.results.pop().ok_or_else(|| Failure::not_told(&what))?;
    if !was_found(&what, result.error_code, result.error_message.as_deref())? {
        return Ok(None);
    }
    let set = result.configs.iter().filter(|config| config.config_source != DEFAULT_CONFIG);
    Ok(Some(
        set.map(|config| (config.name.to_string(), config.value.as_deref().map(str::to_owned))).collect(),
    ))
}

/// A user may have the right to create a mirror, and lack the right to read its configs.
pub(super) async fn visible_configs(session: &mut Session, mirror: &str) -> Result<Option<Stored>, Failure> {
    match configs_of(session, mirror).await {
        Err(Failure::Refused(_)) => Ok(None),
        other => other,
    }
}

pub(super) fn read_mirror_config(path: Option<&Path>) -> Result<BTreeMap<String, String>, Failure> {
    path.map_or_else(|| Ok(BTreeMap::new()), |path| command_config::inlined(path, "--mirror-config"))
}

pub async fn alter(arguments: AlterArguments) -> Result<(), Failure> {
    let mut session = arguments.target.session()?;
    // An empty value in the file is a value. An empty value in an argument deletes the key.
    let of_file = read_mirror_config(arguments.mirror_config.as_deref())?;
    let mut changes: BTreeMap<_, _> = of_file.into_iter().map(|(key, value)| (key, Some(value))).collect();
    let given = key_values(&arguments.configs)?.into_iter();
    changes.extend(given.map(|(key, value)| (key, (!value.is_empty()).then_some(value))));
    let mirror = arguments.mirror.name(&mut session).await?;
    if changes.contains_key(BOOTSTRAP_SERVERS) || changes.contains_key(EXCLUDE) {
        // No broker tries an address or a list that the controller would refuse.
        alter_mirror(&mut session, &mirror, &changes, true).await?;
    }
    if changes.contains_key(BOOTSTRAP_SERVERS) {
        Box::pin(require_same_source(&mut session, &mirror, &changes)).await?;
    }
    if let Some(copied) = NewlyCopied::ask(&mut session, &mirror, &changes).await? {
        output::fields(json!({ "older": copied.as_value() }));
        copied.check(&mirror, arguments.consent)?;
        if copied.loss().is_some() {
            let consent = Consent { dry_run: arguments.dry_run, yes: arguments.yes };
            let look_again = async |session: &mut Session, _: Option<NewlyCopied>| {
                NewlyCopied::ask(session, &mirror, &changes).await
            };
            let question = ("the mirror's name", mirror.as_str());
            Box::pin(consent.ask(&mut session, question, Some(copied), look_again)).await?;
        }
    }
    alter_mirror(&mut session, &mirror, &changes, arguments.dry_run).await?;
    let value = json!({ "altered": !arguments.dry_run, "keys": Vec::from_iter(changes.keys()) });
    if arguments.dry_run {
        let keys = words::some_of(changes.keys());
        return dry_run::done(&format!("Mirror {mirror} would be altered: {keys}."), value);
    }
    output::done(&format!("Altered mirror {mirror}."), value)
}

/// A key without a value goes back to its default.
pub async fn alter_mirror(
    session: &mut Session,
    mirror: &str,
    changes: &BTreeMap<String, Option<String>>,
    dry_run: bool,
) -> Result<(), Failure> {
    let configs = changes.iter().map(|(key, value)| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.as_deref().map(text))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(MIRROR_RESOURCE)
        .with_resource_name(text(mirror))
        .with_configs(configs.collect());
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(dry_run);
    let what = format!("mirror {mirror}");
    let response = session.change(&what, request).await?.response;
    let result = response.responses.first().ok_or_else(|| Failure::not_told(&what))?;
    Failure::check(&what, result.error_code, result.error_message.as_deref())
}

pub async fn delete(arguments: DeleteArguments) -> Result<(), Failure> {
    let mut session = arguments.target.session()?;
    let mirror = arguments.mirror.name(&mut session).await?;
    if arguments.dry_run {
        if !check_delete(&mut session, &mirror).await? {
            return nothing_to_delete(&mut session, &mirror).await;
        }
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
    let line = format!("Deleted mirror {mirror}. Its topics stay, and take writes.");
    output::done(&line, json!({ "mirror": mirror, "deleted": true }))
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

/// The topics that caused the head's error. Those that only shared the request with them say nothing: with an
/// expression they may be thousands.
pub(super) fn check_topics(
    what: &str,
    code: i16,
    message: Option<&str>,
    topics: &[TopicResult],
) -> Result<(), Failure> {
    let innocent = [ErrorCode::None.code(), ErrorCode::OperationNotAttempted.code()];
    let refused: Vec<String> = topics
        .iter()
        .filter(|topic| !innocent.contains(&topic.error_code))
        .map(|topic| {
            let name = topic.topic_name.to_string();
            Failure::words(&name, topic.error_code, topic.error_message.as_deref())
        })
        .collect();
    // A reason that is not of the topics, but of all of them, is told once.
    let is_heads =
        |topic: &TopicResult| topic.error_code == code && topic.error_message.as_deref() == message;
    if refused.is_empty() || (topics.len() > 1 && topics.iter().all(is_heads)) {
        return Failure::check(what, code, message);
    }
    let more = refused.len().saturating_sub(NAMED);
    let more = if more > 0 { format!("; and {more} more") } else { String::new() };
    let shown = refused[..refused.len().min(NAMED)].join("; ");
    Err(Failure::refused(format!("{what}: {NOTHING_CHANGED}{shown}{more}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::TopicName;

    fn result(name: &str, code: ErrorCode) -> TopicResult {
        let topic_name = TopicName(text(name));
        TopicResult { topic_name, error_code: code.code(), ..Default::default() }
    }

    #[test]
    fn a_refusal_names_the_topics_that_caused_it_and_not_the_others() {
        let mut topics: Vec<TopicResult> =
            (0..2_000).map(|n| result(&format!("innocent-{n}"), ErrorCode::OperationNotAttempted)).collect();
        topics.push(result("guilty", ErrorCode::InconsistentTopicId));
        let code = ErrorCode::InconsistentTopicId.code();
        let failure = check_topics("mirror m", code, None, &topics).unwrap_err();
        assert_eq!(failure.to_string(), "mirror m: nothing was changed: guilty: INCONSISTENT_TOPIC_ID");
        let all: Vec<TopicResult> =
            (0..2_000).map(|n| result(&format!("t-{n}"), ErrorCode::InvalidRequest)).collect();
        let failure = check_topics("mirror m", code, None, &all).unwrap_err().to_string();
        assert!(failure.ends_with("and 1990 more") && failure.len() < 1_000, "{failure}");
        assert!(check_topics("mirror m", 0, None, &[result("t", ErrorCode::None)]).is_ok());
        assert!(check_topics("mirror m", code, Some("why"), &[]).is_err());
    }
}
