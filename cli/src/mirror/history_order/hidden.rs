//! A cluster leaves a mirror out of its list and its history if the user may not describe that mirror. The topics of
//! the mirror would then look as if they had never been failed over. Only their own `mirror.name` tells of the mirror.

use std::collections::BTreeSet;

use cli_support::admin::text;
use cli_support::admin::topic_configs::TOPIC_RESOURCE;
use cli_support::failure::Failure;
use cli_support::session::Session;
use common::mirror_state::{MIRROR_NAME_CONFIG, REMOVED_SUFFIX};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use protocol::mirror::list_mirrors::ListedMirror;
use protocol::mirror::mirror_commands::DescribeMirrorHistoryRequest;
use protocol::{ApiKey, ErrorCode};

const TOPICS_IN_A_REQUEST: usize = 1_000;

/// Refuses if one of the topics names a mirror whose history the user may not read.
pub async fn require_none(
    session: &mut Session,
    topics: &BTreeSet<String>,
    listed: &[ListedMirror],
) -> Result<(), Failure> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_configuration_keys(Some(vec![text(MIRROR_NAME_CONFIG)]));
    let resources: Vec<_> =
        topics.iter().map(|topic| resource.clone().with_resource_name(text(topic))).collect();
    let mut mirrors = BTreeSet::new();
    for chunk in resources.chunks(TOPICS_IN_A_REQUEST) {
        let response = session.call(DescribeConfigsRequest::default().with_resources(chunk.to_vec())).await?;
        mirrors.extend(unlisted(&response, listed));
    }
    // A deleted mirror is not listed either, and its topics keep its name.
    for mirror in mirrors {
        let mirror_name = Some(text(&mirror));
        let request = DescribeMirrorHistoryRequest { mirror_name, number_only: true, ..Default::default() };
        match session.call(request).await {
            Err(_) if session.lacks(ApiKey::DescribeMirrorHistory) => {}
            answer => {
                let response = answer?;
                check(&mirror, response.error_code, response.error_message.as_deref())?;
            }
        }
    }
    Ok(())
}

/// A topic with an error does not exist here, or the user lacks a right that the plan needs too.
fn unlisted(response: &DescribeConfigsResponse, listed: &[ListedMirror]) -> BTreeSet<String> {
    let configs = response.results.iter().flat_map(|result| &result.configs);
    configs
        .filter(|config| config.name.as_str() == MIRROR_NAME_CONFIG)
        .filter_map(|config| config.value.as_deref())
        .map(|value| value.strip_suffix(REMOVED_SUFFIX).unwrap_or(value))
        .filter(|name| !name.is_empty() && !listed.iter().any(|mirror| mirror.mirror_name.as_str() == *name))
        .map(str::to_owned)
        .collect()
}

/// A cluster that keeps no history of this mirror hides nothing.
fn check(mirror: &str, code: i16, message: Option<&str>) -> Result<(), Failure> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::UnknownMirror) => Ok(()),
        _ => Failure::check(&format!("history of mirror {mirror}"), code, message),
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_configs_response::{
        DescribeConfigsResourceResult, DescribeConfigsResult,
    };

    use super::*;

    #[test]
    fn a_topic_tells_of_a_mirror_that_the_list_leaves_out() {
        let topic = |value: &str| {
            let config = DescribeConfigsResourceResult::default()
                .with_name(text(MIRROR_NAME_CONFIG))
                .with_value(Some(text(value)));
            DescribeConfigsResult::default().with_configs(vec![config])
        };
        let results = ["dr.removed", "other", "seen", "seen.removed", ""].map(topic);
        let response = DescribeConfigsResponse::default().with_results(results.into());
        let listed = [ListedMirror { mirror_name: text("seen"), ..Default::default() }];
        assert_eq!(Vec::from_iter(unlisted(&response, &listed)), ["dr", "other"]);
    }

    #[test]
    fn a_hidden_mirror_stops_a_failback_and_a_deleted_mirror_does_not() {
        for (code, passes) in [
            (ErrorCode::None, true),
            (ErrorCode::UnknownMirror, true),
            (ErrorCode::MirrorAuthorizationFailed, false),
            (ErrorCode::RequestTimedOut, false),
        ] {
            assert_eq!(check("dr", code.code(), None).is_ok(), passes, "{code:?}");
        }
    }
}
