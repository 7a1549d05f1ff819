//! Lets the reverse mirror inherit the configs of the first mirror, such as what to copy. The command passes them on
//! with the operator's credentials, and `kagami_mirror::operation::reverse_configs` decides which keys.

use std::collections::BTreeMap;

use cli_support::admin::configs::{alter_mirror, visible_configs};
use cli_support::admin::gather::look_at;
use cli_support::failure::Failure;
use cli_support::mirror::alteration::mode_named;
use cli_support::mirror::creation::{Purpose, create_mirror};
use cli_support::session::Session;
use common::config::mirror::topics::{EXCLUDE, INCLUDE};
use common::config::mirror::{acls, synchronous, users};
use common::words;
use kagami_mirror::operation::following::EXCLUDE as EXCLUDED_CONFIGS;
use kagami_mirror::operation::reverse_configs::{Heir, Keys, inheritable, modest};
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::synchronous::SyncMode;

/// The configs with which a mirror chooses what to copy, and what its source waits for.
#[derive(Default)]
pub struct Filters {
    set: Keys,
    /// The first mirror has the default for each other key.
    pub is_known: bool,
}

/// `None`: the user may not read them.
async fn keys_of(session: &mut Session, mirror: &str) -> Result<Option<Keys>, Failure> {
    let Some(stored) = visible_configs(session, mirror).await? else { return Ok(None) };
    Ok(Some(inheritable(stored.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?))))))
}

impl Filters {
    pub async fn of(session: &mut Session, mirror: &str) -> Result<Filters, Failure> {
        if let Some(set) = keys_of(session, mirror).await? {
            return Ok(Filters { set, is_known: true });
        }
        eprintln!(
            "warning: could not read the filters of mirror {mirror}. A new reverse mirror copies no ACLs"
        );
        Ok(Filters { set: [(acls::INCLUDE.to_owned(), "NONE".to_owned())].into(), is_known: false })
    }

    /// Tells what a new mirror inherits. The operator's own configs win.
    pub fn announce(&self, mirror: &str, configs: &BTreeMap<String, String>) {
        for (key, value) in self.set.iter().filter(|(key, _)| Heir::New.takes(key, configs)) {
            println!("The new mirror {mirror} inherits {key}={value}");
        }
    }

    /// Since the failover, production has run without a wait.
    pub fn tell_of_waiting(&self, production: &str) {
        if mode_named(self.set.get(synchronous::MODE).map(String::as_str)) != SyncMode::Off {
            println!("With a synchronous reverse mirror, {production} will wait for this cluster.");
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

    /// The patterns that a reverse mirror with these own configs would have.
    pub fn patterns(&self, configs: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let value = |key: &str| Some((key.to_owned(), configs.get(key).or(self.set.get(key))?.clone()));
        [INCLUDE, EXCLUDE].into_iter().filter_map(value).collect()
    }

    /// Patterns, ACL rules and a synchronous mode need more rights than a mirror. Without these rights the records
    /// still get their copy.
    pub async fn create(
        &self,
        session: &mut Session,
        mirror: &str,
        configs: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let mut modest = modest(&self.set);
        modest.extend(configs.clone());
        let mut all = self.set.clone();
        all.remove(users::INCLUDE);
        all.extend(configs.clone());
        match Box::pin(create_mirror(session, mirror, &all, Purpose::WayBack)).await {
            Err(Failure::Refused(why)) if modest != all => {
                Box::pin(create_mirror(session, mirror, &modest, Purpose::WayBack)).await?;
                eprintln!("warning: {why}");
                self.warn(session, mirror, Heir::Copying, &modest);
                Ok(())
            }
            Ok(_) if !configs.contains_key(users::INCLUDE) => {
                self.warn(session, mirror, Heir::New, &Keys::new());
                Ok(())
            }
            created => created.map(drop),
        }
    }

    /// How much a mirror that exists inherits, and its own keys. `None`: there is nothing to hand on or to tell.
    async fn heir(&self, session: &mut Session, mirror: &str) -> Result<Option<(Heir, Keys)>, Failure> {
        let Some(own) = keys_of(session, mirror).await?.filter(|own| *own != self.set) else {
            return Ok(None);
        };
        if !self.is_known {
            return Ok(Some((Heir::Copying, own)));
        }
        let look = Box::pin(look_at(session, mirror, NO_CUTS)).await?;
        let copies = look.partitions.iter().any(|told| !told.writable);
        Ok(Some((Heir::of(look.head.inherits, !look.partitions.is_empty(), copies), own)))
    }

    /// For a mirror that exists. The operator may want a difference, so it only warns.
    pub async fn compare(&self, session: &mut Session, mirror: &str) -> Result<(), Failure> {
        let Some((heir, own)) = self.heir(session, mirror).await? else { return Ok(()) };
        for (key, value) in heir.changes(&self.set, &own) {
            match value {
                Some(value) => println!("Mirror {mirror} inherits {key}={value}"),
                None => println!("Mirror {mirror} inherits the default of {key}"),
            }
        }
        self.warn(session, mirror, heir, &own);
        Ok(())
    }

    /// For a mirror that exists, just before its topics come.
    pub async fn pass_on_mode(&self, session: &mut Session, mirror: &str) -> Result<(), Failure> {
        let Some((heir, own)) = self.heir(session, mirror).await? else { return Ok(()) };
        let changes = heir.changes(&self.set, &own);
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

    fn warn(&self, session: &Session, mirror: &str, heir: Heir, own: &Keys) {
        let (name, flags) = (session.site().name(), session.site().flags());
        for (key, value) in heir.differences(&self.set, own) {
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
    use common::config::mirror::topics;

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
