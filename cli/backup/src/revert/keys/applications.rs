//! PURE: what the applications that keep their state in compacted topics need of a revert.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::Value;

use super::rule::{Author, Event, KeyHash};
use crate::committed::OwnedRow;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Application {
    Other,
    /// It applies some records as commands, and needs each schema behind those that it references.
    SchemaRegistry,
    ConnectConfigs,
    ConnectOffsets,
    Changelog,
}

impl Application {
    /// `keys` are those of the first records.
    pub fn of(topic: &str, partitions: usize, keys: &[Vec<u8>]) -> Application {
        let has =
            |is_meant: &dyn Fn(&str) -> bool| keys.iter().any(|key| is_meant(&String::from_utf8_lossy(key)));
        let is_config = |key: &str| {
            key == "session-key" || ["connector-", "target-state-"].iter().any(|it| key.starts_with(it))
        };
        if topic.ends_with("-changelog") {
            Application::Changelog
        } else if partitions == 1 && keys.iter().any(|key| key_type(key).is_some()) {
            Application::SchemaRegistry
        } else if partitions == 1 && has(&is_config) {
            Application::ConnectConfigs
        } else if has(&|key| key.starts_with("[\"") && key.contains("\",{")) {
            Application::ConnectOffsets
        } else {
            Application::Other
        }
    }

    /// In the other order, Connect would start a connector that was stopped.
    pub fn comes_first(self, key: &[u8]) -> bool {
        self == Application::ConnectConfigs && key.starts_with(b"target-state-")
    }

    /// These records are no state.
    pub fn ignores(self, key: &[u8]) -> bool {
        match self {
            Application::ConnectConfigs => key == b"session-key" || key.starts_with(b"restart-connector-"),
            Application::SchemaRegistry => key_type(key).as_deref() == Some("NOOP"),
            _ => false,
        }
    }

    pub fn note(self) -> Option<&'static str> {
        match self {
            Application::SchemaRegistry => Some(
                "This is the topic of a schema registry. All its records are appended again in their order, and the \
                 schemas that the window has created stay, because records use their ids.",
            ),
            Application::ConnectOffsets => {
                Some("Stop the connectors first. A running task overwrites its offsets again.")
            }
            Application::Changelog => Some(
                "Keep the Streams application stopped until the revert has ended. It does not process the window's input \
                 again.",
            ),
            Application::Other | Application::ConnectConfigs => None,
        }
    }
}

fn key_type(key: &[u8]) -> Option<String> {
    Some(serde_json::from_slice::<Value>(key).ok()?.get("keytype")?.as_str()?.to_owned())
}

pub type Entry = (Event, OwnedRow);

/// The last record of each key, in their order.
fn compacted<'a>(log: impl IntoIterator<Item = &'a Entry>) -> Vec<&'a Entry> {
    let last = HashMap::<KeyHash, _>::from_iter(
        log.into_iter().zip(0..).map(|(entry, at)| (entry.0.key, (at, entry))),
    );
    BTreeMap::<usize, _>::from_iter(last.into_values()).into_values().collect()
}

/// What to append to a schema registry's log, so that it replays as if the window had not happened. `later` has the
/// records behind the window, and `now` all that Kafka has. The error names two schemas with one id.
pub fn rewritten([before, window, later, now]: [&[Entry]; 4]) -> Result<Vec<&OwnedRow>, String> {
    let has_value = |entry: &&Entry| !entry.0.is_tombstone();
    let old = Vec::from_iter(compacted(before).into_iter().filter(has_value));
    let known = BTreeSet::from_iter(old.iter().map(|entry| entry.0.key));
    let is_new_schema =
        |it: &&Entry| !known.contains(&it.0.key) && key_type(&it.1.key).as_deref() == Some("SCHEMA");
    let foreign = later.iter().filter(|entry| !matches!(entry.0.author, Author::Own { .. }));
    let mut wanted = compacted(old.into_iter().chain(window.iter().filter(is_new_schema)).chain(foreign));
    let mut present = compacted(now);
    present.retain(has_value);
    // A tombstone is repeated only if an earlier attempt has hidden it.
    let alive = BTreeSet::from_iter(present.iter().map(|entry| entry.0.key));
    wanted.retain(|entry| has_value(entry) || alive.contains(&entry.0.key));

    let mut ids = HashMap::new();
    for (_, row) in wanted.iter().filter(|it| key_type(&it.1.key).as_deref() == Some("SCHEMA")) {
        let Some(schema) = row.value.as_ref().and_then(|it| serde_json::from_slice::<Value>(it).ok()) else {
            continue;
        };
        let subject = schema["subject"].as_str().unwrap_or_default().to_owned();
        let context =
            subject.strip_prefix(":.").and_then(|it| it.split_once(':')).map_or("", |it| it.0).to_owned();
        let references = schema["references"].as_array().cloned().unwrap_or_default();
        let content = (
            schema["schema"].clone(),
            schema["schemaType"].as_str().unwrap_or("AVRO").to_owned(),
            references,
        );
        let (other, its) =
            ids.entry((context, schema["id"].to_string())).or_insert((subject.clone(), content.clone()));
        if *its != content {
            return Err(format!(
                "{other} and {subject} would have different schemas with the id {}",
                schema["id"]
            ));
        }
    }
    let states =
        |entries: &[&Entry]| Vec::from_iter(entries.iter().map(|(event, _)| (event.key, event.digest)));
    let is_done = states(&present).ends_with(&states(&wanted));
    Ok(wanted.into_iter().filter(|_| !is_done).map(|(_, row)| row).collect())
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use serde_json::json;

    use super::*;

    fn entry(key: Value, value: Option<Value>) -> Entry {
        let hash = |it: &Value| BuildHasherDefault::<DefaultHasher>::default().hash_one(it.to_string());
        let event = Event {
            offset: 0,
            key: [hash(&key), 0],
            digest: value.as_ref().map_or(0, hash),
            author: Author::Application,
        };
        let (key, value) = (key.to_string().into(), value.map(|it| it.to_string().into()));
        (event, OwnedRow { key, value, ..OwnedRow::default() })
    }

    /// The schema of a subject references that of `needs`.
    fn schema(subject: &str, id: i64, needs: Option<&str>) -> Entry {
        let value =
            json!({ "subject": subject, "id": id, "schema": subject, "references": Vec::from_iter(needs) });
        entry(json!({ "keytype": "SCHEMA", "subject": subject }), Some(value))
    }

    fn soft_deletion(subject: &str) -> Entry {
        entry(json!({ "keytype": "DELETE_SUBJECT", "subject": subject }), Some(json!({ "subject": subject })))
    }

    fn hard_deletion(subject: &str) -> Entry {
        entry(json!({ "keytype": "SCHEMA", "subject": subject }), None)
    }

    /// The subjects that a registry serves after this log. It drops a schema whose reference it does not know yet.
    fn replay<'a>(log: impl IntoIterator<Item = &'a Entry>) -> String {
        let mut is_live = BTreeMap::<String, bool>::new();
        for (_, row) in log {
            let key: Value = serde_json::from_slice(&row.key).unwrap();
            let subject = key["subject"].as_str().unwrap().to_owned();
            let value = row.value.as_ref().map(|it| serde_json::from_slice::<Value>(it).unwrap());
            match (key["keytype"].as_str().unwrap(), value) {
                ("SCHEMA", None) => drop(is_live.remove(&subject)),
                ("SCHEMA", Some(it))
                    if it["references"][0].as_str().is_none_or(|it| is_live.contains_key(it)) =>
                {
                    is_live.insert(subject, true);
                }
                ("DELETE_SUBJECT", Some(_)) => {
                    is_live.entry(subject).and_modify(|it| *it = false).or_default().clone_from(&false)
                }
                _ => {}
            }
        }
        is_live.into_iter().filter(|(_, is_live)| *is_live).map(|(subject, _)| subject).collect()
    }

    /// Returns the log after the revert.
    fn revert(before: &[Entry], window: &[Entry], mut later: Vec<Entry>) -> Result<Vec<Entry>, String> {
        for _ in 0..2 {
            let now = [before, window, &later].concat();
            let rows = rewritten([before, window, &later, &now])?;
            if rows.is_empty() {
                return Ok(now);
            }
            let json = |bytes: &[u8]| serde_json::from_slice(bytes).unwrap();
            let own =
                Vec::from_iter(rows.iter().map(|row| entry(json(&row.key), row.value.as_deref().map(json))));
            later.extend(
                own.into_iter().map(|(event, row)| (Event { author: Author::Own { seen: 0 }, ..event }, row)),
            );
        }
        Err("a second run has appended something".to_owned())
    }

    #[test]
    fn a_registry_gets_its_subjects_back_and_keeps_the_intended_deletions_and_the_new_schemas() {
        let before = [
            schema("a", 1, None),
            schema("b", 2, Some("a")),
            schema("c", 3, None),
            schema("d", 4, None),
            soft_deletion("d"),
        ];
        let window = [hard_deletion("a"), soft_deletion("b"), schema("e", 5, None)];
        let log = revert(&before, &window, vec![soft_deletion("c"), schema("f", 6, None)]).unwrap();
        assert_eq!([replay(&log), replay(compacted(&log))], ["abef", "abef"]);
    }

    #[test]
    fn a_hard_deletion_that_the_revert_has_hidden_is_repeated() {
        let (event, row) = schema("a", 1, None);
        let later = vec![hard_deletion("a"), (Event { author: Author::Own { seen: 0 }, ..event }, row)];
        let log =
            revert(&[schema("a", 1, None), schema("b", 2, None)], &[soft_deletion("b")], later).unwrap();
        assert_eq!(replay(&log), "b");
    }

    #[test]
    fn two_schemas_may_share_an_id_only_in_different_contexts() {
        let taken =
            |subject| revert(&[schema("a", 1, None)], &[hard_deletion("a")], vec![schema(subject, 1, None)]);
        assert!(taken("b").unwrap_err().contains("with the id 1") && taken(":.other:b").is_ok());
    }
}
