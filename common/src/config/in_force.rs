//! What a daemon's `--check` prints: the values that a properties file gives, without any secret.

use super::definition::ConfigDef;
use super::error::shown_key;
use super::properties::Properties;
use super::reader::{find, without_prefixes};
use crate::security::is_secret_key;

/// The keys that are set, then the defaults, in the form of a properties file.
pub fn in_force(defs: &'static [ConfigDef], properties: &Properties) -> String {
    let mut lines = vec!["# Set in the file or by --override".to_owned()];
    for (key, value) in properties.iter() {
        lines.push(match without_prefixes(key).find_map(|name| find(defs, name)) {
            Some(def) if def.sensitive || is_secret_key(key) => format!("{key}=[hidden]"),
            Some(_) => format!("{key}={}", value.trim().replace('\n', "\\n")),
            // The key may be the key of a secret with a typing error, so the value stays hidden.
            None => format!("# {} has no effect on this daemon", shown_key(key)),
        });
    }
    lines.push("# Defaults".to_owned());
    let unset = defs.iter().filter(|def| properties.get(def.name).is_none());
    let mut defaults: Vec<String> =
        unset.filter_map(|def| Some(format!("{}={}", def.name, def.default?))).collect();
    defaults.sort();
    lines.extend(defaults);
    lines.join("\n")
}
