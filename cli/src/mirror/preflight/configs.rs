//! Waits until the copy has the source's topic configs, which the mirror copies only at intervals. After an earlier
//! swap the reverse mirror would put the old value on both sides, and an old `retention.ms` would delete records.

use std::collections::BTreeMap;
use std::time::Duration;

use cli_support::admin::configs::configs_of;
use cli_support::admin::text;
use cli_support::admin::topic_configs::TOPIC_RESOURCE;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::terminal;
use common::config::mirror::{TopicPropertiesExclude, own_retention};
use common::config::topic::copying::DescribedTopic;
use kagami_mirror::operation::following::EXCLUDE;
use kagami_mirror::operation::switchover::checks::differing_key;
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::mirror::alter_fence::TopicStanding;
use tokio::time::Instant;

use crate::mirror::exclusion::excluded;
use crate::mirror::pair::{Pair, pause_since, topic_names};

/// An answer has all keys of each topic.
const TOPICS_IN_A_REQUEST: usize = 1_000;
/// The wait ends so long before the time limit. Otherwise a request would fail, and would not name the config.
pub const LAST_LOOK: Duration = Duration::from_secs(1);

struct Comparison {
    excluded: TopicPropertiesExclude,
    own_retention_topics: String,
    /// The topics that have not been equal yet.
    open: Vec<String>,
}

impl Comparison {
    async fn new(pair: &mut Pair, topics: &[TopicStanding]) -> Result<Comparison, Failure> {
        let mut stored = configs_of(&mut pair.copy, &pair.mirror).await?.unwrap_or_default();
        Ok(Comparison {
            excluded: excluded(stored.remove(EXCLUDE).flatten())?,
            own_retention_topics: stored.remove(own_retention::TOPICS).flatten().unwrap_or_default(),
            open: topic_names(topics),
        })
    }

    /// Says what the copy still lacks. `None`: nothing.
    async fn hindrance(&mut self, pair: &mut Pair) -> Result<Option<String>, Failure> {
        let (there, here) = tokio::try_join!(
            Box::pin(described(&mut pair.source, &self.open)),
            Box::pin(described(&mut pair.copy, &self.open))
        )?;
        let mut first = None;
        for ((topic, there), here) in std::mem::take(&mut self.open).into_iter().zip(&there).zip(&here) {
            let is_excluded = |key: &str| {
                self.excluded.is_excluded(key)
                    || own_retention::excludes(&self.own_retention_topics, &topic, key)
            };
            if let Some(key) = differing_key(there, here, is_excluded) {
                first.get_or_insert_with(|| {
                    format!("the mirror has not copied the config {key} of topic {topic}")
                });
                self.open.push(topic);
            }
        }
        Ok(first)
    }
}

/// Waits while the source still takes writes.
pub async fn await_equal(pair: &mut Pair, topics: &[TopicStanding]) -> Result<(), Failure> {
    let mut comparison = Comparison::new(pair, topics).await?;
    let (began, mut progress) = (Instant::now(), terminal::Progress::begin());
    while let Some(why) = comparison.hindrance(pair).await? {
        if pair.copy.time_left() < LAST_LOOK {
            return Err(Failure::timed_out(format!(
                "{why}. Nothing was changed. If that lasts, the log of the brokers at {} tells why. Then: {}",
                pair.copy.site().name(),
                pair.again()
            )));
        }
        progress.show(&why);
        pause_since(began).await;
    }
    terminal::clear_progress();
    Ok(())
}

/// In the order of `topics`.
async fn described(session: &mut Session, topics: &[String]) -> Result<Vec<DescribedTopic>, Failure> {
    let mut all = Vec::new();
    for chunk in topics.chunks(TOPICS_IN_A_REQUEST) {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_configuration_keys(None);
        let resources = chunk.iter().map(|topic| resource.clone().with_resource_name(text(topic))).collect();
        let results =
            session.call(DescribeConfigsRequest::default().with_resources(resources)).await?.results;
        let by_name: BTreeMap<_, _> =
            results.iter().map(|result| (result.resource_name.as_str(), result)).collect();
        for topic in chunk {
            let what = format!("the configs of topic {topic} at {}", session.site().name());
            let result = by_name.get(topic.as_str()).ok_or_else(|| Failure::not_told(&what))?;
            Failure::check(&what, result.error_code, result.error_message.as_deref())?;
            all.push(DescribedTopic::of(result));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switchover_waits_only_for_configs_that_the_mirror_copies() {
        let configs = |list: &str| {
            let pairs = list.split(' ').filter_map(|pair| pair.split_once('='));
            let own = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            DescribedTopic { own, ..Default::default() }
        };
        for (there, here, list, key) in [
            ("retention.ms=2", "retention.ms=2", None, None),
            ("retention.ms=2", "retention.ms=1", None, Some("retention.ms")),
            ("retention.ms=2", "", None, Some("retention.ms")),
            ("", "retention.ms=1", None, Some("retention.ms")),
            ("retention.ms=2", "retention.ms=1", Some("retention.*"), None),
            ("min.insync.replicas=2", "", None, None),
            ("min.insync.replicas=2", "", Some("retention.*"), Some("min.insync.replicas")),
            ("only.in.kafka=1 retention.ms=x", "retention.ms=1", None, None),
        ] {
            let excluded = excluded(list.map(str::to_owned)).unwrap();
            assert_eq!(
                differing_key(&configs(there), &configs(here), |key| excluded.is_excluded(key)).as_deref(),
                key,
                "{there} | {here}"
            );
        }
    }
}
