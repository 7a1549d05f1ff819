//! Applies `--keep`: each copy keeps its records for that time, or for as long as Kafka does if that is longer.

use std::collections::BTreeMap;

use cli_support::admin::topic_configs::{TOPICS_IN_A_REQUEST, alter, of_topics};
use cli_support::failure::Failure;
use cli_support::session::Session;
use common::config::topic::deleting::is_longer;
use common::metadata::record::ConfigResourceType;

use super::nodes::Nodes;
use super::{Job, MIRROR};

const TIME: &str = "retention.ms";
const SIZE: &str = "retention.bytes";
const KAFKAS_DEFAULT_MS: &str = "604800000";
const UNLIMITED: &str = "-1";

/// Without `may_shorten` it only lengthens, so a lower retention at Kafka deletes nothing from the backup.
pub async fn apply(
    job: &Job,
    nodes: &Nodes,
    (local, kafka): (&mut Session, &mut Session),
    may_shorten: bool,
) -> Result<(), Failure> {
    let image = nodes.image();
    let Some(keep_ms) = job.choice.keep_ms.map(|keep_ms| keep_ms.to_string()) else { return Ok(()) };
    let copies = image.topics.by_id.values().filter(|it| it.is_copy_in(MIRROR) && !it.is_orphan_in(MIRROR));
    let names =
        copies.map(|topic| topic.name.to_string()).filter(|name| job.choice.keep_ms_of(name).is_some());
    kafka.renew();
    let mut by_time = BTreeMap::<String, Vec<String>>::new();
    for (name, at_kafka) in of_topics(kafka, &Vec::from_iter(names)).await? {
        let at_kafka =
            at_kafka.ok().map(|mut it| it.remove(TIME).flatten().unwrap_or(KAFKAS_DEFAULT_MS.to_owned()));
        let here = |key: &str| image.config(ConfigResourceType::Topic, &name)?.get(key).cloned();
        let kept = here(TIME).filter(|_| !may_shorten || at_kafka.is_none());
        let longer = |one: String, other: String| if is_longer(&other, &one) { other } else { one };
        let time = at_kafka.into_iter().chain(kept).fold(keep_ms.clone(), longer);
        if here(TIME).as_ref() != Some(&time) || here(SIZE).as_deref() != Some(UNLIMITED) {
            by_time.entry(time).or_default().push(name);
        }
    }
    for (time, names) in by_time {
        let changes =
            [(TIME, time), (SIZE, UNLIMITED.to_owned())].map(|(key, value)| (key.to_owned(), Some(value)));
        for names in names.chunks(TOPICS_IN_A_REQUEST) {
            local.renew();
            alter(local, names, &changes.clone().into(), false)
                .await?
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
    }
    Ok(())
}
