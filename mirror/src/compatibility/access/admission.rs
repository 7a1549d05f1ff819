//! PURE: how a cluster authenticates clients, and whom it allows without an ACL, read from the configs of one broker.
//! Comparing that for two clusters shows which clients a failover would lock out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::config::mirror::acls::{source_allows_everyone, source_super_users};
use common::config::security::reserved::ReservedUsers;
use common::config::{Properties, SecurityProtocol};
use common::metadata::access::ClientListener;
use common::metadata::image::ConfigMap;
use common::security::Settings;
use common::security::sasl::Jaas;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::shown;

const BROKERS_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const LISTENERS: &str = "listeners";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
pub(super) const PLAIN: &str = "PLAIN";
const OAUTH: &str = "OAUTHBEARER";
pub(super) const SUBJECT_CLAIM: &str = "sasl.oauthbearer.sub.claim.name";
/// The mapping rule that leaves the subject of a certificate as it is.
pub(super) const DEFAULT_RULES: &str = "DEFAULT";
/// The limit for listeners, and for the mechanisms of each. The source chooses their number.
const MOST_READ: usize = 16;

/// How a listener learns the principal of a client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Method {
    Anonymous,
    /// With `ssl.principal.mapping.rules`, without their spaces.
    Certificate(String),
    Sasl(String),
    /// OAUTHBEARER, with the claim that an operator has chosen for the name.
    Token(Option<String>),
}

/// In each field, `None` means that the cluster hides it. The default hides everything.
#[derive(Clone, Debug, Default)]
pub struct Admission {
    /// `false`: only the listener between the brokers has this method.
    pub(super) methods: Option<BTreeMap<Method, bool>>,
    pub(super) plain_users: Option<BTreeSet<String>>,
    pub(super) super_users: Option<Vec<Arc<str>>>,
    pub(super) allows_everyone: Option<bool>,
    pub(super) reserved: ReservedUsers,
    pub(super) client_listeners: Option<Vec<ClientListener>>,
    /// The brokers authenticate to each other as a SCRAM user.
    pub(super) brokers_use_scram: bool,
}

impl Admission {
    /// From the file of a broker of this cluster.
    pub fn of_file(file: &Properties) -> Admission {
        let all = Settings::bare(file);
        let (mut methods, mut plain_users) = (BTreeMap::new(), BTreeSet::new());
        let mut client_listeners = Vec::new();
        for Listener { name, protocol, is_for_clients } in listeners(file) {
            let settings = Settings::of_listener(file, &name);
            let own = methods_of(&settings, protocol);
            let is_open = own.contains(&Method::Anonymous);
            let listener =
                ClientListener { name: shown(&name), protocol: protocol.name().to_owned(), is_open };
            client_listeners.extend(is_for_clients.then_some(listener));
            for method in own {
                *methods.entry(method).or_insert(false) |= is_for_clients;
            }
            let entry = settings.of_mechanism(PLAIN).without_fallback().text("sasl.jaas.config");
            if let Some(Ok(jaas)) =
                entry.filter(|_| settings.list(MECHANISMS).contains(&PLAIN)).map(Jaas::parse)
            {
                plain_users.extend(jaas.users().map(|(user, _)| user.to_owned()));
            }
        }
        let super_users = all.text(SUPER_USERS).unwrap_or_default().split(';').map(str::trim);
        Admission {
            methods: Some(methods),
            client_listeners: Some(client_listeners),
            brokers_use_scram: all.text(BROKERS_MECHANISM).is_some_and(|name| name.starts_with("SCRAM-")),
            plain_users: Some(plain_users),
            reserved: ReservedUsers::of_file(file),
            super_users: Some(super_users.filter(|name| !name.is_empty()).map(Arc::from).collect()),
            allows_everyone: Some(
                all.text(ALLOW_EVERYONE).is_some_and(|text| text.eq_ignore_ascii_case("true")),
            ),
        }
    }

    /// From the configs that an operator has set. Kafka lists the keys of its authorizer, but without their values.
    pub fn of_described(entries: &[DescribeConfigsResourceResult]) -> Admission {
        let values = entries.iter().filter_map(|entry| Some((entry.name.as_str(), entry.value.as_deref()?)));
        let values = Properties::from_iter(values);
        // A hosted Kafka may leave its listeners out. Then a key that it does not list can be set too.
        let lists_all = values.get(LISTENERS).is_some();
        let is_hidden = |key: &str| {
            entries
                .iter()
                .find(|entry| entry.name.as_str() == key)
                .map_or(!lists_all, |it| it.value.is_none())
        };
        let shown = Admission::of_file(&values);
        Admission {
            methods: shown.methods.filter(|_| lists_all),
            client_listeners: shown.client_listeners.filter(|_| lists_all),
            brokers_use_scram: shown.brokers_use_scram,
            plain_users: None,
            reserved: shown.reserved,
            super_users: shown.super_users.filter(|_| !is_hidden(SUPER_USERS)),
            allows_everyone: shown.allows_everyone.filter(|_| !is_hidden(ALLOW_EVERYONE)),
        }
    }

    /// With what the mirror's `configs` say about its source. What the source shows now counts more.
    pub fn with_answers(self, configs: &ConfigMap) -> Admission {
        Admission {
            allows_everyone: self.allows_everyone.or(source_allows_everyone(configs)),
            super_users: self.super_users.or_else(|| source_super_users(configs)),
            ..self
        }
    }

    /// `None`: the cluster hides `allow.everyone.if.no.acl.found`.
    pub fn allows_everyone(&self) -> Option<bool> {
        self.allows_everyone
    }

    pub fn hides_super_users(&self) -> bool {
        self.super_users.is_none()
    }

    /// Empty if the listeners are hidden.
    pub(super) fn for_clients(&self) -> impl Iterator<Item = &Method> {
        self.methods.iter().flatten().filter(|(_, is_for_clients)| **is_for_clients).map(|(method, _)| method)
    }

    /// `false` also if the super users are hidden.
    pub fn is_super_user(&self, name: &str) -> bool {
        self.super_users.iter().flatten().any(|user| user.strip_prefix("User:") == Some(name))
    }
}

pub struct Listener {
    pub name: String,
    pub protocol: SecurityProtocol,
    pub is_for_clients: bool,
}

/// A broker's listeners, without those of the controllers.
pub fn listeners(configs: &Properties) -> Vec<Listener> {
    let all = Settings::bare(configs);
    let name_in = |entry: &str| entry.split(':').next().unwrap_or_default().trim().to_ascii_uppercase();
    let of_controllers =
        ["controller.listener.names", "control.plane.listener.name"].map(|key| all.list(key)).concat();
    let protocols = all.list("listener.security.protocol.map");
    let protocol_of = |name: &str| {
        let mapped = protocols.iter().copied().find(|entry| name_in(entry) == name);
        let protocol = mapped.and_then(|entry| entry.rsplit(':').next()).unwrap_or(name);
        SecurityProtocol::from_name(&protocol.trim().to_ascii_uppercase())
    };
    let names = all.text(LISTENERS).unwrap_or("PLAINTEXT").split(',').take(MOST_READ).map(name_in);
    let found: Vec<(String, SecurityProtocol)> = names
        .filter(|name| !of_controllers.iter().any(|other| other.eq_ignore_ascii_case(name)))
        .filter_map(|name| protocol_of(&name).map(|protocol| (name, protocol)))
        .collect();
    let (is_alone, inner) = (found.len() == 1, all.text("inter.broker.listener.name"));
    let listener = |(name, protocol): (String, SecurityProtocol)| {
        // The brokers may share a listener that is named after its protocol, but INTERNAL is theirs alone.
        let is_for_clients = is_alone
            || name == protocol.name()
            || inner.is_none_or(|inner| !inner.eq_ignore_ascii_case(&name));
        Listener { name, protocol, is_for_clients }
    };
    found.into_iter().map(listener).collect()
}

fn methods_of(listener: &Settings<'_>, protocol: SecurityProtocol) -> Vec<Method> {
    if protocol.uses_sasl() {
        let mechanisms = listener.list(MECHANISMS).into_iter().take(MOST_READ);
        let method = |name: &str| match name {
            OAUTH => Method::Token(listener.of_mechanism(OAUTH).text(SUBJECT_CLAIM).map(str::to_owned)),
            _ => Method::Sasl(name.to_owned()),
        };
        return mechanisms.map(method).collect();
    }
    let rules = listener.text("ssl.principal.mapping.rules").unwrap_or(DEFAULT_RULES);
    let certificate = Method::Certificate(rules.split_whitespace().collect());
    match listener
        .text("ssl.client.auth")
        .filter(|_| protocol.uses_tls())
        .map(str::to_ascii_lowercase)
        .as_deref()
    {
        Some("required") => vec![certificate],
        Some("requested") => vec![certificate, Method::Anonymous],
        _ => vec![Method::Anonymous],
    }
}
