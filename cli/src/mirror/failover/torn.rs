//! The committed transactions of which a failover may have left only a part (ADR 68). The mirror's coordinator tells
//! the horizon, and the leaders list the commits above the horizon.

use std::collections::{BTreeMap, BTreeSet};

use common::client::QUICK;
use futures::future::join_all;
use protocol::StrBytes;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::describe_mirrors::TopicPartitions;
use protocol::mirror::transactions::{CopiedCommit, Horizon};
use serde_json::{Value, json};

use crate::admin::metadata::brokers;
use crate::session::Session;
use crate::words;

pub struct PossiblyTorn {
    topic: String,
    partition: i32,
    commit: CopiedCommit,
}

/// `None`: not known for some partition of the topics.
pub async fn ask(session: &mut Session, mirror: &str, topics: &[String]) -> Option<Vec<PossiblyTorn>> {
    if topics.is_empty() {
        return Some(Vec::new());
    }
    if session.are_controllers() {
        return None;
    }
    let brokers = brokers(session).await.ok()?;
    let addresses = Vec::from_iter(brokers.iter().map(|broker| format!("{}:{}", &*broker.host, broker.port)));
    let mirror_names = Some(vec![StrBytes::from_string(mirror.to_owned())]);
    let request = DescribeMirrorsRequest { mirror_names, ..Default::default() };
    let chosen = BTreeSet::from_iter(topics.iter().map(String::as_str));

    let question =
        DescribeMirrorsRequest { include_horizons: true, include_led_elsewhere: true, ..request.clone() };
    let mut horizons = BTreeMap::new();
    for topic in told_by(session, &addresses, &question, &chosen).await {
        for told in &topic.partitions {
            let horizon = horizons.entry((topic.topic_id, told.partition_index)).or_insert((-1, -1));
            // A former coordinator knows an older horizon.
            *horizon = (told.horizon, told.horizon_stable_offset).max(*horizon);
        }
    }
    let horizons = horizons.into_iter().map(|((topic_id, partition_index), (offset, stable_offset))| {
        (offset >= 0).then_some(Horizon { topic_id, partition_index, offset, stable_offset })
    });
    let horizons = horizons.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())?;

    let question = DescribeMirrorsRequest { horizons, ..request };
    let mut listed = BTreeMap::new();
    for topic in told_by(session, &addresses, &question, &chosen).await {
        for told in topic.partitions {
            let key = (topic.topic_name.as_str().to_owned(), told.partition_index);
            listed.extend(told.possibly_torn.map(|commits| (key, commits)));
        }
    }
    if listed.len() != question.horizons.len() {
        return None;
    }
    let all = listed.into_iter().flat_map(|((topic, partition), commits)| {
        commits.into_iter().map(move |commit| PossiblyTorn { topic: topic.clone(), partition, commit })
    });
    Some(all.collect())
}

async fn told_by(
    session: &Session,
    addresses: &[String],
    request: &DescribeMirrorsRequest,
    chosen: &BTreeSet<&str>,
) -> Vec<TopicPartitions> {
    let asked = Vec::from_iter(
        addresses.iter().map(|address| session.call_with_offset(address, request.clone(), QUICK)),
    );
    let mirrors = join_all(asked).await.into_iter().flatten().flat_map(|(answer, _)| answer.mirrors);
    mirrors
        .flat_map(|mirror| mirror.topics)
        .filter(|topic| chosen.contains(topic.topic_name.as_str()))
        .collect()
}

pub fn as_value(all: &[PossiblyTorn]) -> Value {
    let values = all.iter().map(|PossiblyTorn { topic, partition, commit }| {
        json!({
            "topic": topic, "partition": partition, "producer_id": commit.producer_id,
            "producer_epoch": commit.producer_epoch, "first_offset": commit.first_offset,
            "last_offset": commit.last_offset,
        })
    });
    values.collect()
}

/// `None`: each committed transaction is whole.
pub fn sentence(all: Option<&[PossiblyTorn]>) -> Option<String> {
    let Some(all) = all else {
        return Some("The cluster cannot tell whether each committed transaction is whole here.".to_owned());
    };
    let named = all.iter().map(|PossiblyTorn { topic, partition, commit }| {
        let CopiedCommit { producer_id, first_offset, last_offset, .. } = commit;
        format!("{topic}-{partition} at {first_offset}..{last_offset} (producer {producer_id})")
    });
    (!all.is_empty()).then(|| {
        format!(
            "POSSIBLY TORN: the transactions of {} may lack records in other partitions: {}. With -o json this \
             command lists all.",
            words::count(all.len(), "commit"),
            words::some_of(named)
        )
    })
}
