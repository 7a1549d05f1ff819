//! The mirror that a switchover or a failback uses for the other direction. That mirror must choose the same topics,
//! groups and ACLs as the first mirror. Otherwise new topics have no copy, and unwanted ACLs are copied.

use std::collections::BTreeMap;

use common::config::mirror::{acls, synchronous, topics};
use common::mirror::operation::following::EXCLUDE as EXCLUDED_CONFIGS;
use protocol::mirror::synchronous::SyncMode;

use super::create::{Purpose, create_mirror};
use super::synchronous::mode_named;
use super::wish::in_force;
use crate::admin::configs::{Stored, alter_mirror, visible_configs};
use crate::admin::gather::copied_by;
use crate::failure::Failure;
use crate::session::Session;
use crate::words;

const KEYS: [&str; 9] = [
    topics::INCLUDE,
    topics::EXCLUDE,
    acls::INCLUDE,
    "mirror.groups.include",
    "mirror.groups.exclude",
    EXCLUDED_CONFIGS,
    synchronous::MODE,
    synchronous::TOPICS,
    synchronous::TIMEOUT_MS,
];

/// The configs with which a mirror chooses what to copy, and what its source waits for.
#[derive(Default)]
pub struct Filters {
    set: BTreeMap<String, String>,
    /// The first mirror has the default for each other key.
    pub is_known: bool,
}

impl Filters {
    pub async fn of(session: &mut Session, mirror: &str) -> Result<Filters, Failure> {
        let Some(stored) = visible_configs(session, mirror).await? else {
            eprintln!(
                "warning: could not read the filters of mirror {mirror}. A new mirror back copies no ACLs"
            );
            return Ok(Filters {
                set: [(acls::INCLUDE.to_owned(), "NONE".to_owned())].into(),
                is_known: false,
            });
        };
        let set = stored.into_iter().filter(|(key, _)| KEYS.contains(&key.as_str()));
        Ok(Filters { set: set.filter_map(|(key, value)| Some((key, value?))).collect(), is_known: true })
    }

    /// Tells what a new mirror inherits. The operator's own configs win.
    pub fn announce(&self, mirror: &str, configs: &BTreeMap<String, String>) {
        for (key, value) in self.set.iter().filter(|(key, _)| !configs.contains_key(*key)) {
            println!("The new mirror {mirror} inherits {key}={value}");
        }
    }

    /// Since the failover, production has run without a wait.
    pub fn tell_of_waiting(&self, production: &str) {
        if mode_named(self.set.get(synchronous::MODE).map(String::as_str)) != SyncMode::Off {
            println!("With a synchronous mirror back, {production} will wait for this cluster.");
        }
    }

    /// The configs for the plan of a new mirror. A plan must not warn of a topic config that the mirror will not copy.
    /// Empty `configs` stand for a mirror that exists.
    pub fn for_plan(&self, mut configs: BTreeMap<String, String>) -> BTreeMap<String, String> {
        if let Some(list) = self.set.get(EXCLUDED_CONFIGS).filter(|_| !configs.is_empty()) {
            configs.entry(EXCLUDED_CONFIGS.to_owned()).or_insert_with(|| list.clone());
        }
        configs
    }

    /// Patterns, ACL rules and a synchronous mode need more rights than a mirror. Without these rights the records
    /// still get their copy.
    pub async fn create(
        &self,
        session: &mut Session,
        mirror: &str,
        configs: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let mut modest = self.set.clone();
        modest.retain(|key, _| ![topics::INCLUDE, topics::EXCLUDE].contains(&key.as_str()));
        modest.retain(|key, _| !synchronous::KEYS.contains(&key.as_str()));
        modest.entry(acls::INCLUDE.to_owned()).and_modify(|rules| *rules = "NONE".to_owned());
        modest.extend(configs.clone());
        let mut all = self.set.clone();
        all.extend(configs.clone());
        match Box::pin(create_mirror(session, mirror, &all, Purpose::WayBack)).await {
            Err(Failure::Refused(why)) if modest != all => {
                Box::pin(create_mirror(session, mirror, &modest, Purpose::WayBack)).await?;
                eprintln!("warning: {why}");
                self.warn(session, mirror, |key| modest.get(key).cloned());
                Ok(())
            }
            created => created.map(drop),
        }
    }

    /// A mirror that exists keeps its filters, because the operator may want the difference.
    pub async fn compare(&self, session: &mut Session, mirror: &str) -> Result<(), Failure> {
        let Some(mut stored) = visible_configs(session, mirror).await? else { return Ok(()) };
        for (key, value) in Box::pin(self.sync_changes(session, mirror, &stored)).await? {
            match &value {
                Some(value) => println!("Mirror {mirror} inherits {key}={value}"),
                None => println!("Mirror {mirror} inherits the default of {key}"),
            }
            stored.insert(key, value);
        }
        self.warn(session, mirror, |key| in_force(&stored, key));
        Ok(())
    }

    /// An old mode of the mirror back must neither stop production nor leave it without its promise. But a mirror that
    /// copies other topics keeps its mode, because the mode would hold for these topics too.
    async fn sync_changes(
        &self,
        session: &mut Session,
        mirror: &str,
        stored: &Stored,
    ) -> Result<Stored, Failure> {
        let wanted = synchronous::KEYS.iter().map(|key| ((*key).to_owned(), self.set.get(*key).cloned()));
        let changes: Stored =
            wanted.filter(|(key, value)| stored.get(key).cloned().flatten() != *value).collect();
        let follows = self.is_known && !changes.is_empty() && copied_by(session, mirror).await?.is_empty();
        Ok(if follows { changes } else { Stored::new() })
    }

    /// For a mirror that exists, just before its topics come.
    pub async fn pass_on_mode(&self, session: &mut Session, mirror: &str) -> Result<(), Failure> {
        let Some(stored) = visible_configs(session, mirror).await? else { return Ok(()) };
        let changes = Box::pin(self.sync_changes(session, mirror, &stored)).await?;
        if changes.is_empty() {
            return Ok(());
        }
        match alter_mirror(session, mirror, &changes, false).await {
            Err(Failure::Refused(why)) => {
                eprintln!("warning: mirror {mirror} keeps its own {}: {why}", words::some_of(changes.keys()));
                Ok(())
            }
            altered => altered,
        }
    }

    fn warn(&self, session: &Session, mirror: &str, found: impl Fn(&str) -> Option<String>) {
        let (name, flags) = (session.site().name(), session.site().flags());
        for (key, value) in
            self.set.iter().filter(|(key, value)| found(key.as_str()).as_ref() != Some(*value))
        {
            let config = words::quoted(&format!("{key}={value}"));
            eprintln!(
                "warning: mirror {mirror} at {name} differs from the other direction in {key}. To copy the same: \
                 kagami mirror alter {flags} --mirror {mirror} --config {config}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plan_of_a_new_mirror_knows_the_excluded_configs() {
        let map = |pairs: &[(&str, &str)]| -> BTreeMap<_, _> {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let (source, inherited) = (("bootstrap.servers", "paris:9092"), (EXCLUDED_CONFIGS, "retention.*"));
        let filters = Filters { set: map(&[inherited, (topics::INCLUDE, ".*")]), is_known: true };
        assert_eq!(filters.for_plan(map(&[source])), map(&[source, inherited]));
        let own = map(&[source, (EXCLUDED_CONFIGS, "segment.ms")]);
        assert_eq!(filters.for_plan(own.clone()), own);
        assert_eq!(filters.for_plan(map(&[])), map(&[]));
    }
}
