//! PURE: finds the value of a security key that may stand behind a prefix.

use std::str::FromStr;

use crate::config::definition::{parse_boolean, split_list};
use crate::config::{ConfigError, Properties};

/// Every key of one listener begins with this text and the listener's name in lower case.
pub const LISTENER_PREFIX: &str = "listener.name.";

/// Properties as one listener, one mechanism, the quorum or a client sees them. The longest prefix wins.
#[derive(Clone)]
pub struct Settings<'a> {
    properties: &'a Properties,
    /// The longest prefix first.
    prefixes: Vec<String>,
}

impl<'a> Settings<'a> {
    /// Only `KEY`.
    pub fn bare(properties: &'a Properties) -> Settings<'a> {
        Settings::prefixed(properties, "")
    }

    /// Only `prefix` and `KEY` together. The prefix ends with its dot.
    pub fn prefixed(properties: &'a Properties, prefix: &str) -> Settings<'a> {
        Settings { properties, prefixes: vec![prefix.to_owned()] }
    }

    /// `listener.name.NAME.KEY`, then `KEY`.
    pub fn of_listener(properties: &'a Properties, name: &str) -> Settings<'a> {
        let prefix = format!("{LISTENER_PREFIX}{}.", name.to_ascii_lowercase());
        Settings { properties, prefixes: vec![prefix, String::new()] }
    }

    /// `listener.name.NAME.MECHANISM.KEY`, then what the listener sees.
    pub fn of_mechanism(&self, mechanism: &str) -> Settings<'a> {
        let mut settings = self.clone();
        settings.prefixes.insert(0, format!("{}{}.", self.longest_prefix(), mechanism.to_ascii_lowercase()));
        settings
    }

    /// Only the key with the longest prefix counts.
    pub fn without_fallback(&self) -> Settings<'a> {
        Settings::prefixed(self.properties, self.longest_prefix())
    }

    /// The value as it was written, even an empty value.
    pub fn get(&self, key: &str) -> Option<&'a str> {
        self.spellings(key).find_map(|key| self.properties.get(&key))
    }

    /// The value without spaces around it. An empty value counts as no value.
    pub fn text(&self, key: &str) -> Option<&'a str> {
        self.get(key).map(str::trim).filter(|text| !text.is_empty())
    }

    pub fn list(&self, key: &str) -> Vec<&'a str> {
        split_list(self.get(key).unwrap_or_default()).collect()
    }

    pub fn number<N: FromStr>(&self, key: &str) -> Result<Option<N>, ConfigError> {
        let parse = |text: &str| text.parse().map_err(|_| self.invalid(key, "allowed is a whole number"));
        self.text(key).map(parse).transpose()
    }

    pub fn boolean(&self, key: &str) -> Result<Option<bool>, ConfigError> {
        let parse = |text| parse_boolean(text).ok_or_else(|| self.invalid(key, "allowed is true or false"));
        self.text(key).map(parse).transpose()
    }

    /// For messages: the key as the operator wrote it. A key without a value gets the longest prefix.
    pub fn full_key(&self, key: &str) -> String {
        self.spellings(key)
            .find(|key| self.properties.get(key).is_some())
            .unwrap_or_else(|| format!("{}{key}", self.longest_prefix()))
    }

    /// The error shows the value.
    pub fn invalid(&self, key: &str, allowed: impl Into<String>) -> ConfigError {
        ConfigError::invalid(&self.full_key(key), self.text(key).unwrap_or_default(), allowed)
    }

    /// The error hides the value.
    pub fn invalid_secret(&self, key: &str, allowed: impl Into<String>) -> ConfigError {
        ConfigError::invalid(&self.full_key(key), "[hidden]", allowed)
    }

    pub fn missing(&self, key: &str, allowed: impl Into<String>) -> ConfigError {
        ConfigError::Missing { key: self.full_key(key), allowed: allowed.into() }
    }

    fn longest_prefix(&self) -> &str {
        self.prefixes.first().map_or("", String::as_str)
    }

    fn spellings(&self, key: &str) -> impl Iterator<Item = String> {
        self.prefixes.iter().map(move |prefix| format!("{prefix}{key}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_wins() {
        let file =
            Properties::parse("a=1\nb=1\nc=1\nlistener.name.in.b=2\nlistener.name.in.plain.c=3\n").unwrap();
        let values =
            |settings: &Settings<'_>| ["a", "b", "c"].map(|key| settings.get(key).unwrap_or("-")).concat();
        let listener = Settings::of_listener(&file, "IN");
        assert_eq!(values(&listener), "121");
        assert_eq!(values(&listener.of_mechanism("PLAIN")), "123");
        assert_eq!(values(&listener.without_fallback()), "-2-");
        assert_eq!(values(&Settings::prefixed(&file, "quorum.")), "---");
        assert_eq!([listener.full_key("a"), listener.full_key("d")], ["a", "listener.name.in.d"]);
    }
}
