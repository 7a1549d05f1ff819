//! The key of a mirror that chooses the client quotas to copy (ADR 93).

use std::collections::BTreeMap;

use super::Patterns;
use crate::config::definition::{ConfigDef, ValueType};
use crate::config::error::ConfigError;
use crate::expression::split_expressions;
use crate::metadata::quotas::{Entity, Name};

pub const INCLUDE: &str = "mirror.quotas.include";
/// What a rule matches for the default user and for the default client id. Kafka's tools write it in the same way.
const DEFAULT_NAME: &str = "<default>";

pub(super) const INCLUDE_KEY: ConfigDef = ConfigDef::new(
    INCLUDE,
    ValueType::List,
    Some("NONE"),
    "The client quotas that are copied: * for all, or rules USER;NAME and CLIENT-ID;NAME. NAME is a regular expression.",
);

fn rules(value: &str) -> impl Iterator<Item = &str> {
    split_expressions(value).filter(|rule| !rule.eq_ignore_ascii_case("NONE"))
}

/// `values` are the configs of a mirror. Compiles nothing.
pub fn copies_quotas(values: &BTreeMap<String, String>) -> bool {
    values.get(INCLUDE).is_some_and(|value| rules(value).next().is_some())
}

#[derive(Clone, Debug)]
pub struct QuotaFilter {
    users: Patterns,
    client_ids: Patterns,
}

impl QuotaFilter {
    pub fn parse(value: &str) -> Result<QuotaFilter, ConfigError> {
        let (mut users, mut client_ids) = (Vec::<&str>::new(), Vec::<&str>::new());
        for rule in rules(value) {
            let (kind, name) = rule.split_once(';').unwrap_or((rule, "*"));
            let name = if name.trim() == "*" { ".*" } else { name.trim() };
            let kind = kind.trim().to_ascii_lowercase().replace('_', "-");
            if name.is_empty() || !["*", Entity::USER, Entity::CLIENT_ID].contains(&kind.as_str()) {
                let allowed =
                    "a rule is *, USER;NAME or CLIENT-ID;NAME. Quotas of IP addresses are never copied";
                return Err(ConfigError::invalid(INCLUDE, rule, allowed));
            }
            users.extend((kind != Entity::CLIENT_ID).then_some(name));
            client_ids.extend((kind != Entity::USER).then_some(name));
        }
        Ok(QuotaFilter {
            users: Patterns::parse(INCLUDE, &users.join(","))?,
            client_ids: Patterns::parse(INCLUDE, &client_ids.join(","))?,
        })
    }

    /// `None`: the mirror with these configs copies no quotas.
    pub fn of(values: &BTreeMap<String, String>) -> Option<QuotaFilter> {
        QuotaFilter::parse(values.get(INCLUDE).filter(|_| copies_quotas(values))?).ok()
    }

    /// A quota of a user with a client id is chosen by either name.
    pub fn chooses(&self, entity: &Entity) -> bool {
        let fits = |patterns: &Patterns, name: Option<&Name>| match name {
            Some(Name::Given(name)) => patterns.is_match(name),
            Some(Name::Default) => patterns.is_match(DEFAULT_NAME),
            None => false,
        };
        fits(&self.users, entity.user.as_ref()) || fits(&self.client_ids, entity.client_id.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_chooses_by_the_user_or_by_the_client_id_and_never_an_address() {
        let name = |name: &str| Some(Name::from_wire(Some(name).filter(|name| !name.is_empty())));
        let entities = [
            Entity { user: name("app"), ..Entity::default() },
            Entity { user: name(""), ..Entity::default() },
            Entity { user: name("other"), client_id: name("app"), ip: None },
            Entity { ip: name(""), ..Entity::default() },
        ];
        for (value, chosen) in [
            ("*", [true, true, true, false]),
            ("USER;ap{1,2}", [true, false, false, false]),
            ("user;<default>, client_id", [false, true, true, false]),
            ("*;app", [true, false, true, false]),
            ("NONE", [false; 4]),
        ] {
            let filter = QuotaFilter::parse(value).unwrap();
            assert_eq!(entities.each_ref().map(|entity| filter.chooses(entity)), chosen, "{value}");
        }
        for value in ["IP;*", ".*", "USER;", "USER;a("] {
            assert!(QuotaFilter::parse(value).is_err(), "{value}");
        }
    }
}
