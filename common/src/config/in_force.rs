//! What a daemon's `--check` prints: the values that a properties file gives, without any secret.

use super::definition::ConfigDef;
use super::error::shown_key;
use super::properties::Properties;
use super::reader::{find, without_prefixes};
use crate::security::{MasterKeys, is_secret_key};

/// The keys that are set, then the defaults, in the form of a properties file.
pub fn in_force(defs: &'static [ConfigDef], properties: &Properties) -> String {
    let mut lines = vec!["# Set in the file or by --override".to_owned()];
    for (key, value) in properties.iter() {
        lines.push(match without_prefixes(key).find_map(|name| find(defs, name)) {
            Some(def) if def.sensitive || is_secret_key(key) || holds_secret(value) => {
                format!("{key}=[hidden]")
            }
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

/// A secret may stand in the place of its path, or behind another value if a line break is missing.
fn holds_secret(value: &str) -> bool {
    value.contains("PRIVATE KEY") || value.contains("password=") || MasterKeys::parse(value).is_ok()
}

#[cfg(test)]
mod tests {
    use super::holds_secret;

    #[test]
    fn a_secret_in_the_wrong_place_is_recognised() {
        let master_key = format!("{}=", "A".repeat(43));
        let values = ["-----BEGIN PRIVATE KEY-----", "PEMssl.key.password=x", &master_key, "/etc/keys", ""];
        assert_eq!(values.map(holds_secret), [true, true, true, false, false]);
    }
}
