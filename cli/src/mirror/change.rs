//! create, alter and delete, and what every command that changes something shares.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use common::process::properties_file;
use common::security::tls::inline_stores;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest};
use protocol::mirror::DeleteMirrorRequest;
use protocol::mirror::add_topics_to_mirror::TopicResult;
use protocol::mirror::create_mirror::{CreateMirrorRequest, MirrorConfig};
use protocol::{ErrorCode, StrBytes};
use serde_json::json;

use crate::command_config::require_protocol;
use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::target::AnyTarget;
use crate::topic::key_values;

const MIRROR_RESOURCE: i8 = 64;
const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
/// Topics named in a message.
const NAMED: usize = 10;
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

pub async fn create(
    target: AnyTarget,
    mirror: String,
    source: String,
    mirror_config: Option<PathBuf>,
    configs: Vec<String>,
) -> Result<(), Failure> {
    let mut settings = read_mirror_config(mirror_config.as_deref())?;
    for (key, value) in key_values(&configs)? {
        if key == BOOTSTRAP_SERVERS && value != source {
            return Err(Failure::usage(format!(
                "--config {key}={value}: --source names another address, {source}"
            )));
        }
        settings.insert(key, value);
    }
    if mirror_config.is_some() {
        require_protocol(settings.keys().map(String::as_str))
            .map_err(|error| Failure::usage(format!("--mirror-config: {error}")))?;
    }
    settings.insert(BOOTSTRAP_SERVERS.to_owned(), source);
    let mut session = target.session()?;
    let config =
        settings.iter().map(|(name, value)| MirrorConfig { name: text(name), value: Some(text(value)) });
    let request = CreateMirrorRequest { mirror_name: Some(text(&mirror)), config: config.collect() };
    let what = format!("mirror {mirror}");
    let response = session.change(&what, request).await?.response;
    // An earlier try may have created it, and its answer was lost.
    let is_there = response.error_code == ErrorCode::MirrorAlreadyExists.code()
        && has_configs(&mut session, &mirror, &settings).await?;
    if is_there {
        let line = format!("Mirror {mirror} exists already, with these configs.");
        return output::done(target.common.json, &line, json!({ "mirror": mirror, "created": false }));
    }
    Failure::check(&what, response.error_code, response.error_message.as_deref())?;
    output::done(
        target.common.json,
        &format!("Created mirror {mirror}."),
        json!({ "mirror": mirror, "created": true }),
    )
}

/// Whether the mirror has these configs. A value that is not shown, such as a password, may be another one.
async fn has_configs(
    session: &mut Session,
    mirror: &str,
    settings: &BTreeMap<String, String>,
) -> Result<bool, Failure> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(MIRROR_RESOURCE)
        .with_resource_name(text(mirror))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    Ok(are_configs(&session.call(request).await?, settings))
}

fn are_configs(response: &DescribeConfigsResponse, settings: &BTreeMap<String, String>) -> bool {
    let configs = response.results.iter().flat_map(|result| &result.configs);
    let found: BTreeMap<&str, &str> =
        configs.filter_map(|config| Some((&*config.name, config.value.as_deref()?))).collect();
    settings.iter().all(|(key, value)| found.get(key.as_str()) == Some(&value.as_str()))
}

/// The properties of the file; a file that one of them names is read here and sent inline, since no path
/// of this machine means anything to a broker.
fn read_mirror_config(path: Option<&Path>) -> Result<BTreeMap<String, String>, Failure> {
    let Some(path) = path else { return Ok(BTreeMap::new()) };
    let usage = |error: &dyn Display| Failure::usage(format!("--mirror-config: {error}"));
    let properties = properties_file::load(path).map_err(|error| usage(&error))?;
    let properties = inline_stores(properties).map_err(|error| usage(&error))?;
    Ok(properties.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

pub async fn alter(
    target: AnyTarget,
    mirror: String,
    mirror_config: Option<PathBuf>,
    configs: Vec<String>,
) -> Result<(), Failure> {
    let mut session = target.session()?;
    // An empty value in the file is a value. An empty value in an argument deletes the key.
    let of_file = read_mirror_config(mirror_config.as_deref())?;
    let mut changes: BTreeMap<_, _> = of_file.into_iter().map(|(key, value)| (key, Some(value))).collect();
    changes.extend(
        key_values(&configs)?.into_iter().map(|(key, value)| (key, (!value.is_empty()).then_some(value))),
    );
    let configs = changes.iter().map(|(key, value)| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.as_deref().map(text))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(MIRROR_RESOURCE)
        .with_resource_name(text(&mirror))
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let what = format!("mirror {mirror}");
    let response = session.change(&what, request).await?.response;
    let result = response.responses.first().ok_or_else(|| Failure::not_told(&what))?;
    Failure::check(&what, result.error_code, result.error_message.as_deref())?;
    output::done(
        target.common.json,
        &format!("Altered mirror {mirror}."),
        json!({ "mirror": mirror, "altered": true }),
    )
}

pub async fn delete(target: AnyTarget, mirror: String) -> Result<(), Failure> {
    let mut session = target.session()?;
    let what = format!("mirror {mirror}");
    let answer = session.change(&what, DeleteMirrorRequest { mirror_name: text(&mirror) }).await?;
    let response = answer.response;
    // An earlier try may have deleted it, and its answer was lost.
    let is_gone = answer.after_lost_answer && response.error_code == ErrorCode::UnknownMirror.code();
    if !is_gone {
        Failure::check(&what, response.error_code, response.error_message.as_deref())?;
    }
    let line = format!("Deleted mirror {mirror}. Its topics stay, and take writes.");
    output::done(target.common.json, &line, json!({ "mirror": mirror, "deleted": true }))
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
    Err(Failure::refused(format!("{what}: nothing was changed: {shown}{more}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::TopicName;
    use protocol::messages::describe_configs_response::{
        DescribeConfigsResourceResult, DescribeConfigsResult,
    };

    fn result(name: &str, code: ErrorCode) -> TopicResult {
        let topic_name = TopicName(text(name));
        TopicResult { topic_name, error_code: code.code(), ..Default::default() }
    }

    #[test]
    fn a_mirror_that_is_there_already_is_the_same_only_with_the_same_configs() {
        let shown = |name: &str, value: Option<&str>| {
            DescribeConfigsResourceResult::default().with_name(text(name)).with_value(value.map(text))
        };
        let result = DescribeConfigsResult::default()
            .with_configs(vec![shown(BOOTSTRAP_SERVERS, Some("a:1")), shown("secret", None)]);
        let found = DescribeConfigsResponse::default().with_results(vec![result]);
        let is_same = |settings: &[(&str, &str)]| {
            are_configs(&found, &settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect())
        };
        assert!(is_same(&[(BOOTSTRAP_SERVERS, "a:1")]));
        assert!(!is_same(&[(BOOTSTRAP_SERVERS, "b:1")]));
        assert!(!is_same(&[(BOOTSTRAP_SERVERS, "a:1"), ("secret", "x")]), "nobody shows it");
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
