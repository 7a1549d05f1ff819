//! PURE: the configs and topics that the operator wants a mirror to have (a `Wish`), and how the stored mirror differs.
//! So a repeated `create` or `apply` can tell what is done already.

use std::collections::BTreeMap;

use common::config::mirror::mirror_config_def;
use common::config::mirror::topics::{INCLUDE, expressions};
use common::names::is_valid_topic_name;

use super::selection::Selection;
use crate::admin::configs::Stored;
use crate::failure::Failure;

pub const HIDDEN: &str = "[hidden]";

/// Has no `Debug`, because it holds secrets.
pub struct Wish {
    pub mirror: String,
    pub configs: BTreeMap<String, String>,
    pub patterns: Vec<String>,
}

#[derive(Debug, PartialEq)]
pub struct Difference {
    pub key: String,
    /// `None`: the key has no value.
    pub found: Option<String>,
    pub wanted: String,
}

pub fn is_secret(key: &str) -> bool {
    mirror_config_def(key).is_some_and(|def| def.sensitive)
}

/// Whether the key decides where the brokers connect, whom they trust, or how they authenticate.
pub fn is_connection_key(key: &str) -> bool {
    ["bootstrap.", "security.", "sasl.", "ssl."].iter().any(|prefix| key.starts_with(prefix))
}

/// The value in force, as the command may show it.
pub fn in_force(stored: &Stored, key: &str) -> Option<String> {
    let set = stored.get(key).map(|value| value.as_deref().unwrap_or(HIDDEN));
    set.or_else(|| mirror_config_def(key)?.default).map(str::to_owned)
}

impl Wish {
    /// The patterns become a config, so the brokers also add the topics that the source gets later.
    pub fn new(
        mirror: String,
        mut configs: BTreeMap<String, String>,
        patterns: Option<Vec<String>>,
    ) -> Result<Wish, Failure> {
        if let Some(patterns) = &patterns {
            Selection::new(patterns)?;
            // The comma of `{1,3}` does not end a pattern.
            let is_one = |pattern: &str| expressions(pattern).eq([pattern.trim()]);
            if let Some(pattern) = patterns.iter().find(|pattern| !is_one(pattern)) {
                return Err(Failure::usage(format!(
                    "topic {pattern:?}: give each pattern alone, and without a comma"
                )));
            }
            // The name `orders.v1` must not choose `orders-v1` later.
            let exact = |text: &String| {
                if is_valid_topic_name(text) { text.replace('.', r"\.") } else { text.clone() }
            };
            let list = patterns.iter().map(exact).collect::<Vec<_>>().join(",");
            if configs.insert(INCLUDE.to_owned(), list).is_some() {
                return Err(Failure::usage(format!("give the topics or the config {INCLUDE}, but not both")));
            }
        }
        Ok(Wish { mirror, configs, patterns: patterns.unwrap_or_default() })
    }

    pub fn has_secrets(&self) -> bool {
        self.configs.keys().any(|key| is_secret(key))
    }

    /// Only a broker can compare secrets, and only all secrets together: that is `has_same_login`.
    pub fn differences(&self, stored: &Stored, has_same_login: bool) -> Vec<Difference> {
        let differences = self.configs.iter().filter_map(|(key, value)| {
            let (found, wanted) = (in_force(stored, key), if is_secret(key) { HIDDEN } else { value });
            let is_same = found.as_deref() == Some(wanted) && (has_same_login || !is_secret(key));
            (!is_same).then(|| Difference { key: key.clone(), found, wanted: wanted.to_owned() })
        });
        differences.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_is_no_difference_and_a_secret_is_never_shown() {
        let configs = [("request.timeout.ms", "30000"), ("ssl.key.password", "hunter2")];
        let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let wish = Wish::new("m".into(), configs, Some(vec!["a.v1".into(), "b.*".into()])).unwrap();
        let stored =
            Stored::from([(INCLUDE.into(), Some(r"a\.v1,b.*".into())), ("ssl.key.password".into(), None)]);
        assert_eq!(wish.differences(&stored, true), []);
        let secret =
            Difference { key: "ssl.key.password".into(), found: Some(HIDDEN.into()), wanted: HIDDEN.into() };
        assert_eq!(wish.differences(&stored, false), [secret]);
        assert_eq!(wish.differences(&Stored::new(), true).len(), 2);
    }
}
