//! The small objects with which `kagami backup accept` gives up lost records. Readers heed them at once, and
//! `kagami backup run` acts on them, and deletes each when nothing is left that it names.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use broker_tier::store::{Store, StoreError};
use common::ids::TopicIdPartition;
use common::names::is_valid_topic_name;
use common::topic_patterns::TopicPatterns;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

const FOLDER: &str = "accepted/";
const MOST_BYTES: usize = 16 << 20;

/// The topic's id, and the point before its loss. A topic is deleted only once, so a deletion has no point.
pub type IncidentId = (Uuid, Option<i64>);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Acceptance {
    pub incidents: BTreeSet<IncidentId>,
    pub lost: Vec<LostOffsets>,
    /// The names or patterns of topics whose later incidents are accepted too.
    pub always: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LostOffsets {
    pub topic_id: Uuid,
    pub partition: i32,
    pub offsets: Range<i64>,
}

/// By the key of the object.
#[derive(Default)]
pub struct Acceptances(pub BTreeMap<String, Acceptance>);

impl Acceptance {
    /// Returns the key. Each has its own, so two operators cannot overwrite each other.
    pub async fn write(&self, store: &Store) -> Result<String, StoreError> {
        let key = format!("{FOLDER}{}", Uuid::new_v4());
        store.put(&key, vec![serde_json::json!(self).to_string().into()]).await.map(|()| key)
    }
}

impl Acceptances {
    /// A damaged object accepts nothing.
    pub async fn read(store: &Store) -> Result<Acceptances, StoreError> {
        let (mut listing, mut all) = (store.list(FOLDER), Acceptances::default());
        while let Some(page) = listing.next_page().await? {
            for entry in page.objects.into_iter().filter(|entry| entry.size_bytes <= MOST_BYTES as u64) {
                match store.get(&entry.key, MOST_BYTES).await {
                    Ok(bytes) => all.0.extend(serde_json::from_slice(&bytes).ok().map(|it| (entry.key, it))),
                    Err(StoreError::Missing(_) | StoreError::Damaged { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(all)
    }

    pub fn has_incident(&self, id: &IncidentId) -> bool {
        self.0.values().any(|it| it.incidents.contains(id))
    }

    pub fn has_lost(&self, id: TopicIdPartition, offsets: &Range<i64>) -> bool {
        self.0.values().flat_map(|it| &it.lost).any(|lost| {
            (lost.topic_id, lost.partition) == (id.topic_id.0, id.partition)
                && lost.offsets.start <= offsets.start
                && offsets.end <= lost.offsets.end
        })
    }

    /// Those of the names whose incidents are always accepted.
    pub fn always<'a>(&self, names: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
        self.0.values().flat_map(|it| &it.always).flat_map(|pattern| matching(pattern, names)).collect()
    }
}

/// A valid name means only that topic, also before it exists. So `a.b` never gives up the records of `a-b`.
pub fn matching<'a>(pattern: &str, names: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    match is_valid_topic_name(pattern) {
        true => names.get(pattern).copied().into_iter().collect(),
        false => TopicPatterns::new(&[pattern]).map(|it| it.choose(names)).unwrap_or_default(),
    }
}
