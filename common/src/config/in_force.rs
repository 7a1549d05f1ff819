//! What a daemon's `--check` prints: the values that a properties file gives, without any secret.

use super::definition::ConfigDef;
use super::misplaced::{has_key_or_password, shown_key};
use super::properties::Properties;
use super::reader::{find, without_prefixes};
use crate::security::sealing::KEYS_FILE;
use crate::security::{MasterKeys, is_secret_key};

/// The keys that are set, then the defaults, in the form of a properties file.
pub fn in_force(defs: &'static [ConfigDef], properties: &Properties) -> String {
    let mut lines = vec!["# Set in the file or by --override".to_owned()];
    for (key, value) in properties.iter() {
        lines.push(match without_prefixes(key).find_map(|name| find(defs, name)) {
            Some(def) if def.sensitive || is_secret_key(key) || holds_secret(def.name, value) => {
                format!("{key}=[hidden]")
            }
            Some(_) => format!("{key}={}", value.trim().replace('\n', "\\n")),
            // The key may be the key of a secret with a typing error, so the value stays hidden.
            None => {
                format!("# {} has no effect on this daemon", shown_key(key, properties.doubtful_line(key)))
            }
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
fn holds_secret(key: &str, value: &str) -> bool {
    // The wider test also fits some honest paths, so only the likely place of a master key gets that test.
    has_key_or_password(value)
        || MasterKeys::parse(value).is_ok()
        || (key == KEYS_FILE && MasterKeys::may_be_in(value))
}

#[cfg(test)]
mod tests {
    use super::{KEYS_FILE, holds_secret};

    #[test]
    fn a_secret_in_the_wrong_place_is_recognised() {
        let master_key = format!("{}=", "A".repeat(43));
        assert!(holds_secret(KEYS_FILE, master_key.trim_end_matches('=')));
        let values = ["-----BEGIN PRIVATE KEY-----", "PEMssl.key.password=x", &master_key, "/etc/keys", ""];
        assert_eq!(values.map(|value| holds_secret("log.dirs", value)), [true, true, true, false, false]);
    }

    #[test]
    fn a_long_path_is_no_secret() {
        assert!(!holds_secret("log.dirs", "/mnt/Data/kafka/production/cluster1/logs"));
    }
}
