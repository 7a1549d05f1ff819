//! Kafka's config providers: `${file:PATH:KEY}`, `${directory:PATH:NAME}` and `${env:NAME}`.
//!
//! Java leaves a variable that it cannot find, and that text becomes the password. Here it is a problem.

use std::collections::BTreeMap;

use super::{ClientFile, Machine};
use crate::config::definition::split_list;
use crate::config::{ConfigError, Properties};
use crate::text::require_decoded;

pub(super) const PROVIDERS: &str = "config.providers";
const MOST_VARIABLES: usize = 64;
const MOST_BYTES: usize = 4 << 20;

#[derive(Clone, Copy)]
enum Provider {
    KeyOfProperties,
    Directory,
    Environment,
}

/// The usual name, the class, and what they stand for.
const BUILT_IN: [(&str, &str, Provider); 3] = [
    ("file", "FileConfigProvider", Provider::KeyOfProperties),
    ("directory", "DirectoryConfigProvider", Provider::Directory),
    ("env", "EnvVarConfigProvider", Provider::Environment),
];
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// By name. `None`: the file gives that name a class that only Java can load.
pub(super) struct Providers(BTreeMap<String, Option<Provider>>);

impl Providers {
    /// The usual names need no lines.
    pub(super) fn take(values: &mut Properties) -> Providers {
        let mut all = BTreeMap::from(BUILT_IN.map(|(name, _, provider)| (name.to_owned(), Some(provider))));
        for name in split_list(&values.remove(PROVIDERS).unwrap_or_default()) {
            let Some(class) = values.remove(&format!("{PROVIDERS}.{name}.class")) else {
                all.entry(name.to_owned()).or_default();
                continue;
            };
            let built_in =
                BUILT_IN.iter().find(|(_, own, _)| class.trim().strip_prefix(PACKAGE) == Some(*own));
            all.insert(name.to_owned(), built_in.map(|(_, _, provider)| *provider));
        }
        Providers(all)
    }

    pub(super) fn resolve(&self, file: &mut ClientFile, machine: &dyn Machine) {
        let mut left = MOST_VARIABLES;
        for key in file.keys_where(|file, key| file.text(key).is_some_and(|value| value.contains("${"))) {
            match self.resolved(file.values.get(&key).unwrap_or_default(), machine, &mut left) {
                Ok(value) => file.values.set(key, value),
                Err(why) => file.refuse(ConfigError::invalid(&key, "[hidden]", why)),
            }
        }
    }

    /// What a variable gives is not searched again. As in Java, `${...}` without a provider's name is plain text.
    fn resolved(&self, value: &str, machine: &dyn Machine, left: &mut usize) -> Result<String, String> {
        let mut parts = value.split("${");
        let (mut whole, mut troubles) = (parts.next().unwrap_or_default().to_owned(), Vec::new());
        for part in parts {
            let variable = part.split_once('}').and_then(|(variable, rest)| {
                let (name, place) = variable.split_once(':')?;
                Some((variable, *self.0.get(name)?, place, rest))
            });
            let Some((variable, provider, place, rest)) = variable else {
                whole.extend(["${", part]);
                continue;
            };
            *left = left.checked_sub(1).filter(|_| whole.len() <= MOST_BYTES).ok_or_else(|| {
                format!("a file may have {MOST_VARIABLES} variables, and a value may grow to 4 MiB")
            })?;
            match look_up(provider, place, machine) {
                Ok(found) => whole.extend([found.as_str(), rest]),
                Err(why) => troubles.push(format!("${{{variable}}}: {why}")),
            }
        }
        if troubles.is_empty() { Ok(whole) } else { Err(troubles.join("; ")) }
    }
}

fn look_up(provider: Option<Provider>, place: &str, machine: &dyn Machine) -> Result<String, String> {
    match (provider, place.split_once(':')) {
        (None, _) => {
            Err("only Kafka's own providers for files, directories and the environment work".to_owned())
        }
        (Some(Provider::Environment), path_and_name) => machine
            .variable(path_and_name.map_or(place, |(_, name)| name))
            .ok_or_else(|| "the environment has no such variable".to_owned()),
        (Some(_), None) => Err("write ${PROVIDER:PATH:KEY}".to_owned()),
        (Some(Provider::Directory), Some((path, name))) => {
            let text = machine.text(&format!("{path}/{name}"))?;
            require_decoded(&text, 1).map(str::to_owned).map_err(|why| why.to_string())
        }
        (Some(Provider::KeyOfProperties), Some((path, key))) => {
            let mut secrets =
                Properties::parse_secrets(&machine.text(path)?).map_err(|why| why.to_string())?;
            secrets.remove(key).ok_or_else(|| "the file has no such key".to_owned())
        }
    }
}
