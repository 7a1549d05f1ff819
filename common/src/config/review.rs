//! Collects all problems of a node's properties file, so that an operator can fix them at once. Reading the file for a
//! start stops at the first problem, and does not notice ports that collide.

use super::broker::{BROKER_CONFIGS, Listeners, check_role, log_dirs, metrics_listener, node_id};
use super::controller::{self, CONTROLLER_CONFIGS, QUORUM_LISTENER};
use super::listener::{parse_address, parse_voters};
use super::reader::Reader;
use super::remote_store::{self, StoreConfig};
use super::security::{self, NodeFile};
use super::witness_store;
use super::{ConfigDef, ConfigError, HostPort, ListenerEndpoint, Properties, QuorumVoter, Warning};

const VOTERS: &str = "controller.quorum.voters";

#[derive(Debug, Default)]
pub struct Review {
    /// At most one for each key.
    pub problems: Vec<ConfigError>,
    /// Where the node would listen, with the key of each address.
    pub sockets: Vec<(&'static str, HostPort)>,
}

/// What both kinds of node have. A part with a problem is empty.
struct Shared<'a> {
    reader: Reader<'a>,
    warnings: Vec<Warning>,
    node_id: Option<i32>,
    voters: Vec<QuorumVoter>,
}

impl Review {
    pub fn of_broker(properties: &Properties) -> Review {
        let mut review = Review::default();
        let shared = review.shared(properties, "broker", [BROKER_CONFIGS, CONTROLLER_CONFIGS]);
        review.take(log_dirs(&shared.reader));
        for keys in [remote_store::STORE_KEYS, witness_store::STORE_KEYS] {
            review.take(StoreConfig::read(keys, &shared.reader, properties, &mut Vec::new()));
        }
        if let Some(Listeners { bound, inter_broker, .. }) = review.take(Listeners::read(&shared.reader)) {
            review.listeners(properties, &bound, Some(&inter_broker), &shared.warnings);
        }
        let is_own = |voter: &&QuorumVoter| review.sockets.iter().any(|(_, own)| *own == voter.address);
        if let Some(voter) = shared.voters.iter().find(is_own) {
            let reason =
                format!("this broker listens there itself. Name the {QUORUM_LISTENER} of each controller");
            review.add(ConfigError::inconsistent(VOTERS, &voter.address, reason));
        }
        review
    }

    pub fn of_controller(properties: &Properties) -> Review {
        let mut review = Review::default();
        let shared = review.shared(properties, "controller", [CONTROLLER_CONFIGS, BROKER_CONFIGS]);
        review.take(controller::log_dir(&shared.reader));
        if let Some(listeners) = review.take(controller::listeners(&shared.reader)) {
            review.listeners(properties, &listeners, None, &shared.warnings);
        }
        if let Ok(Some(text)) = shared.reader.non_empty_text("admin.listener")
            && let Some(address) = review.take(parse_address("admin.listener", text))
        {
            review.listen("admin.listener", address);
        }
        if let Some(quorum) = review.take(controller::quorum_listener(&shared.reader)) {
            // Any other port may be that of a proxy.
            let own = shared.voters.iter().find(|voter| Some(voter.node_id) == shared.node_id);
            if let Some(QuorumVoter { node_id, address }) = own.filter(|own| own.address.port != quorum.port)
                && let Some((key, _)) = review.sockets.iter().find(|(_, other)| other.port == address.port)
            {
                let reason = format!(
                    "this voter names the port of {key}, where no broker can register. Name the port of \
                     {QUORUM_LISTENER}, which is {}",
                    quorum.port
                );
                review.add(ConfigError::inconsistent(VOTERS, format!("{node_id}@{address}"), reason));
            }
            review.listen(QUORUM_LISTENER, quorum);
        }
        review
    }

    pub fn add(&mut self, problem: ConfigError) {
        if self.problems.iter().all(|known| known.key() != problem.key()) {
            self.problems.push(problem);
        }
    }

    fn take<T>(&mut self, result: Result<T, ConfigError>) -> Option<T> {
        result.map_err(|problem| self.add(problem)).ok()
    }

    fn shared<'a>(
        &mut self,
        properties: &'a Properties,
        role: &str,
        [own, other]: [&'static [ConfigDef]; 2],
    ) -> Shared<'a> {
        let (reader, warnings) = Reader::unchecked(own, other, properties);
        reader.invalid_values().for_each(|problem| self.add(problem));
        self.take(check_role(&reader, role));
        if let Some(address) = self.take(metrics_listener(&reader)).flatten() {
            self.listen("metrics.listener", address);
        }
        let node_id = self.take(node_id(&reader));
        let voters = self.take(reader.text(VOTERS).and_then(parse_voters)).unwrap_or_default();
        Shared { reader, warnings, node_id, voters }
    }

    fn listeners(
        &mut self,
        properties: &Properties,
        listeners: &[ListenerEndpoint],
        inter_broker_listener: Option<&str>,
        warnings: &[Warning],
    ) {
        listeners.iter().for_each(|listener| self.listen("listeners", listener.address.clone()));
        let node = NodeFile { properties, listeners, inter_broker_listener };
        security::problems(&node, warnings).into_iter().for_each(|problem| self.add(problem));
    }

    fn listen(&mut self, key: &'static str, address: HostPort) {
        let clash =
            self.sockets.iter().find(|(other_key, other)| *other_key != key && overlap(other, &address));
        if let Some((other_key, other)) = clash {
            let reason = format!("{other_key} has that port too ({other}). Give each key a port of its own");
            self.add(ConfigError::inconsistent(key, &address, reason));
        }
        self.sockets.push((key, address));
    }
}

/// Whether the second socket would find its address in use. Other names of one host do not show in a file.
fn overlap(one: &HostPort, other: &HostPort) -> bool {
    let host = |address: &HostPort| match address.host.to_ascii_lowercase() {
        name if name == "localhost" => "127.0.0.1".to_owned(),
        name => name,
    };
    let covers = |all: &HostPort, any: &HostPort| match all.host.as_str() {
        "::" => true,
        "" | "0.0.0.0" => !any.host.contains(':'),
        _ => host(all) == host(any),
    };
    one.port == other.port && one.port != 0 && (covers(one, other) || covers(other, one))
}
