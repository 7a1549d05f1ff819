//! Reads a topic's cleanup policy and retention at the source, brokers' defaults included. Code that compares two logs
//! needs them to tell whether compaction or retention explains a missing record.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use broker_log::Retention;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::{Request, Response};

use crate::source::SourceClient;
use crate::source::client::unexpected;
use crate::source::configs;
use crate::state::SourceFailure;

/// Of one side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleaningPolicy {
    /// Now or, as far as it can tell, ever.
    pub compacts: bool,
    pub delete_retention_ms: Option<i64>,
    /// `None`: not told.
    pub retention: Option<Retention>,
}

impl CleaningPolicy {
    /// A source that does not tell its policy may well compact.
    pub fn keeps_all(self) -> bool {
        !self.compacts && self.delete_retention_ms.is_some()
    }
}

/// A topic is missing if the source does not tell its policy (no permission to describe configs). Then only this
/// cluster's policy decides.
pub async fn of_source(client: &SourceClient, topics: &[Arc<str>]) -> HashMap<String, CleaningPolicy> {
    let request = Request::DescribeConfigs(configs::request(topics));
    let Ok((Response::DescribeConfigs(answer), _)) = client.call(request).await else {
        return HashMap::new();
    };
    answer.results.iter().filter_map(|it| Some((it.resource_name.to_string(), of_answer(it)?))).collect()
}

/// Those of `topics` of which the source tells that it does not compact them.
pub async fn uncompacted(client: &SourceClient, topics: &[Arc<str>]) -> HashSet<String> {
    let mut request = configs::request(topics);
    for resource in &mut request.resources {
        resource.configuration_keys = Some(vec!["cleanup.policy".into()]);
    }
    let Ok((Response::DescribeConfigs(answer), _)) = client.call(Request::DescribeConfigs(request)).await
    else {
        return HashSet::new();
    };
    let found = answer.results.iter().filter(|result| of_answer(result).is_some_and(|told| !told.compacts));
    found.map(|result| result.resource_name.to_string()).collect()
}

/// `None`: the source has refused to tell.
pub fn of_answer(result: &DescribeConfigsResult) -> Option<CleaningPolicy> {
    (result.error_code == 0).then(|| told(result))
}

/// Whether a cleaner works at the source. Unlike above, a source that does not tell is never taken for a source
/// that does not compact: a cut of records may follow from the answer.
pub async fn source_compacts(client: &SourceClient, topic: &Arc<str>) -> Result<bool, SourceFailure> {
    let request = Request::DescribeConfigs(configs::request(std::slice::from_ref(topic)));
    match client.call(request).await? {
        (Response::DescribeConfigs(answer), _) => compacts(&answer.results),
        _ => Err(unexpected("DescribeConfigs")),
    }
}

fn compacts(results: &[DescribeConfigsResult]) -> Result<bool, SourceFailure> {
    let not_told = |why: &str| SourceFailure::CouldNotAsk(format!("DescribeConfigs: {why}"));
    let result = results.first().ok_or_else(|| not_told("the answer leaves the topic out"))?;
    configs::refusal(result).map_or_else(|| Ok(told(result).compacts), |why| Err(not_told(&why)))
}

/// Values in force, whether set on the topic or by default.
fn told(result: &DescribeConfigsResult) -> CleaningPolicy {
    let value = |key: &str| {
        let entry = result.configs.iter().find(|entry| &*entry.name == key)?;
        entry.value.as_ref().map(|value| value.to_string())
    };
    let number = |key: &str| value(key).and_then(|value| value.parse::<i64>().ok());
    let does = |what: &str| {
        value("cleanup.policy").is_some_and(|policy| policy.split(',').any(|policy| policy.trim() == what))
    };
    let limits = number("retention.ms").zip(number("retention.bytes"));
    CleaningPolicy {
        compacts: does("compact"),
        delete_retention_ms: number("delete.retention.ms"),
        retention: limits.map(|(ms, bytes)| Retention::new(does("delete"), ms, bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata_sync::configs::tests::source as described;

    #[test]
    fn a_default_of_the_broker_counts_like_a_config_of_the_topic() {
        for source in [1, 4, 5] {
            let policy = told(&described(&[
                ("cleanup.policy", "compact,delete", source),
                ("delete.retention.ms", "50", source),
            ]));
            assert_eq!(
                policy,
                CleaningPolicy { compacts: true, delete_retention_ms: Some(50), retention: None }
            );
        }
        assert!(!told(&described(&[("cleanup.policy", "delete", 5)])).compacts);
    }

    #[test]
    fn a_source_that_denies_its_configs_may_well_compact() {
        let denied = described(&[]).with_error_code(protocol::ErrorCode::TopicAuthorizationFailed.code());
        assert!(compacts(&[denied]).is_err() && compacts(&[]).is_err());
        assert_eq!(compacts(&[described(&[("cleanup.policy", "delete", 5)])]), Ok(false));
    }
}
