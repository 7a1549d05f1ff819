//! PURE: the tables `[authentication.*]` that fit Kafka's listeners. They stay comments, because only the operator can
//! give the CA and the passwords, and decide whom the standby trusts.

use common::config::{Properties, SecurityProtocol};
use common::security::Settings;
use common::security::sasl::Mechanism;
use kagami_mirror::compatibility::access::admission::{Listener, listeners};

use super::text::string;
use crate::standby::authentication::{MAPPING_RULES, MECHANISMS, OAUTH_KEYS};

#[derive(Default)]
pub struct Proposal {
    /// What applications can use at Kafka, and the lines that add it to the standby.
    tables: Vec<(&'static str, Vec<String>)>,
}

impl Proposal {
    /// `configs` are those of one broker of Kafka.
    pub fn of(configs: &Properties) -> Proposal {
        let mut proposal = Proposal::default();
        for Listener { name, protocol, .. } in listeners(configs).into_iter().filter(|it| it.is_for_clients) {
            let settings = Settings::of_listener(configs, &name);
            let asks_for_certificate =
                settings.text("ssl.client.auth").is_some_and(|mode| !mode.eq_ignore_ascii_case("none"));
            if protocol == SecurityProtocol::Ssl && asks_for_certificate {
                let rules = settings.text(MAPPING_RULES).filter(|rules| *rules != "DEFAULT");
                let lines = [("ca", Some("company-ca.pem")), ("mapping_rules", rules)];
                proposal.add("client certificates", "certificates", lines);
            }
            let offers = |mechanism: Mechanism| {
                protocol.uses_sasl() && settings.list(MECHANISMS).contains(&mechanism.name())
            };
            if offers(Mechanism::Plain) {
                proposal.add("PLAIN", "plain", [("users", Some("plain-users.jaas"))]);
            }
            if offers(Mechanism::OAuthBearer) {
                let settings = settings.of_mechanism("oauthbearer");
                // An empty value asks the operator for one. A URL with a user name may hold a password.
                let value =
                    |key| settings.text(key).filter(|text| !text.contains("://") || !text.contains('@'));
                let lines = OAUTH_KEYS.map(|(name, key)| match name {
                    "subject_claim" => (name, value(key).filter(|claim| *claim != "sub")),
                    _ => (name, value(key).or(Some(""))),
                });
                proposal.add("OAUTHBEARER", "oauth", lines);
            }
        }
        proposal
    }

    /// The standby has one listener of each kind, so the first of Kafka's listeners decides.
    fn add<const N: usize>(&mut self, way: &'static str, table: &str, keys: [(&str, Option<&str>); N]) {
        if self.ways().all(|known| known != way) {
            let mut lines = vec![format!("[authentication.{table}]")];
            lines.extend(
                keys.into_iter().filter_map(|(key, value)| Some(format!("{key} = {}", string(value?)))),
            );
            self.tables.push((way, lines));
        }
    }

    pub fn ways(&self) -> impl Iterator<Item = &'static str> {
        self.tables.iter().map(|(way, _)| *way)
    }

    pub fn text(&self) -> String {
        let table = |(way, lines): &(&str, Vec<String>)| {
            format!(
                "\n# If applications use {way} at Kafka, complete this table:\n# {}\n",
                lines.join("\n# ")
            )
        };
        self.tables.iter().map(table).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standby::file::Standby;

    fn proposal(lines: &str) -> Proposal {
        let shared = "controller.listener.names=CONTROLLER\ninter.broker.listener.name=INNER\n\
            listener.security.protocol.map=CONTROLLER:SSL,INNER:SSL,APPS:SSL,TOKENS:SASL_SSL\n\
            ssl.client.auth=required\nsasl.enabled.mechanisms=PLAIN\n";
        Proposal::of(&Properties::parse(&format!("{shared}{lines}")).unwrap())
    }

    #[test]
    fn only_what_clients_can_use_is_proposed() {
        for (listeners, wanted) in [
            ("CONTROLLER://:1,INNER://:2", "client certificates"),
            ("CONTROLLER://:1,INNER://:2,PLAINTEXT://:3", ""),
            ("INNER://:2,TOKENS://:3,SASL_PLAINTEXT://:4", "PLAIN"),
            ("INNER://:2,APPS://:3\nlistener.name.apps.ssl.client.auth=none", ""),
        ] {
            let ways = Vec::from_iter(proposal(&format!("listeners={listeners}")).ways());
            assert_eq!(ways.join(","), wanted, "{listeners}");
        }
    }

    #[test]
    fn a_listener_that_the_brokers_share_with_clients_is_proposed() {
        let file =
            "listeners=SSL://:1,PLAINTEXT://:2\ninter.broker.listener.name=SSL\nssl.client.auth=required";
        let proposed = Proposal::of(&Properties::parse(file).unwrap());
        assert_eq!(Vec::from_iter(proposed.ways()), ["client certificates"]);
    }

    #[test]
    fn the_proposed_tables_are_valid_without_their_comment_signs() {
        let proposed = proposal(
            "listeners=INNER://:2,APPS://:3,TOKENS://:4\n\
             listener.name.apps.ssl.principal.mapping.rules=RULE:^CN=(\\\\w+),.*$/$1/L,\\nDEFAULT\n\
             listener.name.tokens.sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\n\
             sasl.oauthbearer.jwks.endpoint.url=file:/etc/keys.json\n\
             sasl.oauthbearer.expected.issuer=company\nsasl.oauthbearer.expected.audience=kafka",
        )
        .text();
        let file = "name = 'berlin'\n[nodes]\ncontrollers = ['m']\nbrokers = ['m']\n\
            [source]\nname = 'paris'\nadmin = 'a'\nallow = []\n[mirrors.dr]\nsource = 'paris'\n";
        let parsed = |tables: &str| Standby::parse(&format!("{file}{tables}")).unwrap().authentication;
        assert!(parsed(&proposed).is_empty(), "{proposed}");

        let mut active = parsed(&proposed.replace("\n# If", "\n## If").replace("\n# ", "\n"));
        assert_eq!(active.paths_mut().count(), 2, "{proposed}");
        assert!(active.place_of("sasl.oauthbearer.expected.issuer").is_some(), "{proposed}");
        assert_eq!(active.certificates.unwrap().mapping_rules(), "RULE:^CN=(\\w+),.*$/$1/L,\nDEFAULT");
    }
}
