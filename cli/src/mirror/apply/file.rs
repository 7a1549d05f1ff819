//! The file of `mirror apply`: one TOML table for each mirror. A standby's file has the same tables.

use std::collections::BTreeMap;
use std::path::Path;

use cli_support::failure::Failure;
use cli_support::mirror::wish::{Wish, is_secret};
use cli_support::site::Site;
use cli_support::toml_file::{self, Mistake};
use common::config::mirror::{ROUTE, validate_mirror_config, validate_mirror_configs};
use common::topic_patterns::TopicPatterns;
use serde::Deserialize;
use toml::Value;

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with the name of a mirror, such as [dr]")]
pub struct Entry {
    pub source: String,
    pub topics: Option<Vec<String>>,
    #[serde(default)]
    pub config: BTreeMap<String, Value>,
}

pub fn read(path: &Path) -> Result<Vec<Wish>, Failure> {
    toml_file::read(path, |text| {
        let entries: BTreeMap<String, Entry> = toml_file::parse(text)?;
        if entries.is_empty() {
            return Err("the file names no mirror".to_owned());
        }
        entries
            .iter()
            .map(|(name, entry)| entry.wish(name).map_err(|why| format!("[{name}]: {why}")))
            .collect()
    })
}

impl Entry {
    pub fn wish(&self, mirror: &str) -> Result<Wish, Failure> {
        self.wish_with(mirror, Site::parse(&self.source, "source")?.mirror_configs()?)
    }

    /// `configs` tell how the mirror reaches its source.
    pub fn wish_with(&self, mirror: &str, mut configs: BTreeMap<String, String>) -> Result<Wish, Failure> {
        configs.extend(self.own_configs()?);
        self.check_patterns()?;
        let wish = Wish::new(mirror.to_owned(), configs, self.topics.clone())?;
        validate_mirror_configs(&wish.configs).map_err(|error| Failure::usage(error.to_string()))?;
        Ok(wish)
    }

    /// The checks that need no file of the source.
    pub fn check(&self) -> Result<(), Mistake> {
        let configs = self.own_configs().map_err(|mistake| mistake.within("config"))?;
        self.check_patterns()?;
        let wish = Wish::new(String::new(), configs, self.topics.clone());
        wish.map(drop).map_err(|why| Mistake::at(&["topics"], why))
    }

    /// The error of a `Wish` would name the flag `--topic`.
    fn check_patterns(&self) -> Result<(), Mistake> {
        let Some(topics) = &self.topics else { return Ok(()) };
        TopicPatterns::new(topics).map(drop).map_err(|why| Mistake::at(&["topics"], format!("topics: {why}")))
    }

    fn own_configs(&self) -> Result<BTreeMap<String, String>, Mistake> {
        let mut configs = BTreeMap::new();
        for (key, value) in &self.config {
            // The author of this file may not know the password, and must not decide how the password travels.
            if is_secret(key) || ROUTE.contains(&key.as_str()) {
                return Err(Mistake::at(
                    &[key],
                    format!("{key} belongs in the properties file that `source` names"),
                ));
            }
            let text = toml_file::config_text(key, value)?;
            validate_mirror_config(key, &text).map_err(|error| Mistake::at(&[key], error))?;
            configs.insert(key.clone(), text);
        }
        Ok(configs)
    }
}
