//! The keys `quorum.ssl.*`: mutual TLS on the channel between the controllers, and from brokers to controllers.

use std::net::IpAddr;
use std::path::PathBuf;

use super::NodeFile;
use crate::config::definition::{ConfigDef, ValueType};
use crate::config::listener::parse_voters;
use crate::config::{ConfigError, HostPort, Properties, SecurityProtocol, Warning};
use crate::security::Settings;
use crate::security::tls::{ClientAuth, KEY_FILE, TlsSettings};

const MODE: &str = "quorum.ssl.mode";
const KEYSTORE: &str = "ssl.keystore.location";

pub(super) const KEYS: &[ConfigDef] = &[ConfigDef::new(
    MODE,
    ValueType::String,
    None,
    "TLS on the quorum's channel: off, accept, dial or required. With a quorum.ssl keystore the default is required.",
)];

/// The steps from plaintext to TLS. A node understands the nodes that are one step away.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuorumMode {
    /// Accepts and dials plaintext.
    #[default]
    Off,
    /// Accepts both, dials plaintext.
    Accept,
    /// Accepts both, dials TLS.
    Dial,
    /// Accepts and dials TLS.
    Required,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct QuorumSecurity {
    pub mode: QuorumMode,
    /// `None` in the mode `off`.
    pub tls: Option<TlsSettings>,
    /// Whether the mapping rules name a node. Else the URI in its certificate names a node.
    pub names_by_rules: bool,
    /// The file with the private key. It must not lie in `log_dirs`.
    pub keystore: Option<PathBuf>,
    pub log_dirs: Vec<PathBuf>,
}

impl QuorumSecurity {
    pub fn read(properties: &Properties) -> Result<QuorumSecurity, ConfigError> {
        let (file, settings) = (Settings::bare(properties), Settings::prefixed(properties, "quorum."));
        let mut tls = TlsSettings::read(&settings)?;
        let mode = match file.text(MODE).map(str::to_ascii_lowercase).as_deref() {
            // A truststore alone shows that the operator wants TLS, and that the keystore is missing by mistake.
            None if tls.has_keystore() || tls.has_truststore() => QuorumMode::Required,
            None | Some("off") => return Ok(QuorumSecurity::default()),
            Some("accept") => QuorumMode::Accept,
            Some("dial") => QuorumMode::Dial,
            Some("required") => QuorumMode::Required,
            Some(_) => return Err(file.invalid(MODE, "allowed is off, accept, dial or required")),
        };
        if !tls.has_keystore() {
            return Err(
                settings.missing(KEYSTORE, "the node needs a certificate; see `kagami certificate node`")
            );
        }
        if !tls.has_truststore() {
            return Err(settings.missing("ssl.truststore.location", "name the CA of the nodes' certificates"));
        }
        if settings.text("ssl.client.auth").is_some() && tls.client_auth != ClientAuth::Required {
            return Err(settings.invalid("ssl.client.auth", "the quorum always requires a certificate"));
        }
        tls.client_auth = ClientAuth::Required;
        tls.between_nodes = true;
        tls.alpn = vec![b"h2".to_vec()];
        // Nodes connect seldom, and a resumed session would not show a new certificate.
        tls.resumes_sessions = false;
        let log_dirs = file.list(if file.text("log.dirs").is_some() { "log.dirs" } else { "log.dir" });
        Ok(QuorumSecurity {
            mode,
            tls: Some(tls),
            names_by_rules: settings
                .text("ssl.principal.mapping.rules")
                .is_some_and(|rules| rules != "DEFAULT"),
            keystore: settings.text(KEY_FILE).or(settings.text(KEYSTORE)).map(PathBuf::from),
            log_dirs: log_dirs.into_iter().chain(file.list("metadata.log.dir")).map(PathBuf::from).collect(),
        })
    }
}

/// Any peer that reaches an open channel can write the metadata log. So a node that guards its listeners does not start
/// with an open channel, unless its file names the mode.
pub(super) fn read(node: &NodeFile<'_>, warnings: &mut Vec<Warning>) -> Result<QuorumSecurity, ConfigError> {
    let (security, file) = (QuorumSecurity::read(node.properties)?, Settings::bare(node.properties));
    let is_guarded = file.text("authorizer.class.name").is_some()
        || node.listeners.iter().any(|listener| listener.security_protocol != SecurityProtocol::Plaintext);
    if security.mode == QuorumMode::Required || !is_guarded {
        return Ok(security);
    }
    let Some(address) = channel_addresses(node).into_iter().find(|address| !is_loopback(&address.host))
    else {
        return Ok(security);
    };
    let danger = format!(
        "this node has an authorizer or a secured listener, but everybody who reaches the quorum at {address} can \
         change the cluster"
    );
    if file.text(MODE).is_none() {
        let cure = format!(
            "{danger}. Make a keystore with `kagami certificate`, or accept the risk with {MODE}=off"
        );
        return Err(file.missing("quorum.ssl.keystore.location", cure));
    }
    warnings
        .push(Warning::About { key: MODE.to_owned(), text: format!("{danger}, until the mode is required") });
    Ok(security)
}

/// The readers of these two keys report bad values.
fn channel_addresses(node: &NodeFile<'_>) -> Vec<HostPort> {
    let file = Settings::bare(node.properties);
    let is_controller = node.inter_broker_listener.is_none();
    let own =
        file.text("quorum.listener").filter(|_| is_controller).and_then(|text| text.parse::<HostPort>().ok());
    let voters = parse_voters(file.text("controller.quorum.voters").unwrap_or_default()).unwrap_or_default();
    own.into_iter().chain(voters.into_iter().map(|voter| voter.address)).collect()
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ListenerEndpoint;

    const KEY: (&str, &str) = ("quorum.ssl.keystore.location", "node.pem");
    const TRUST: (&str, &str) = ("quorum.ssl.truststore.location", "ca.pem");

    /// The mode and the number of warnings, or the key that the error names.
    fn outcome(protocol: SecurityProtocol, lines: &[(&str, &str)]) -> Result<(QuorumMode, usize), String> {
        let properties: Properties = lines.iter().copied().collect();
        let listeners = [ListenerEndpoint {
            name: "A".into(),
            address: HostPort::new("", 1),
            security_protocol: protocol,
        }];
        let node = NodeFile { properties: &properties, listeners: &listeners, inter_broker_listener: None };
        let mut warnings = Vec::new();
        let security = read(&node, &mut warnings).map_err(|error| error.key().to_owned())?;
        Ok((security.mode, warnings.len()))
    }

    #[test]
    fn the_mode_follows_the_keystore_and_bad_keys_are_named() {
        let mode = |lines: &[(&str, &str)]| outcome(SecurityProtocol::Plaintext, lines).map(|(mode, _)| mode);
        assert_eq!(mode(&[(KEYSTORE, "node.pem")]), Ok(QuorumMode::Off));
        assert_eq!(mode(&[KEY, TRUST]), Ok(QuorumMode::Required));
        assert_eq!(mode(&[KEY, TRUST, (MODE, "Dial")]), Ok(QuorumMode::Dial));
        let bad: [(&[(&str, &str)], &str); 5] = [
            (&[KEY, TRUST, (MODE, "on")], MODE),
            (&[(MODE, "accept")], KEY.0),
            (&[TRUST], KEY.0),
            (&[KEY, ("ssl.truststore.location", "ca.pem")], TRUST.0),
            (&[KEY, TRUST, ("quorum.ssl.client.auth", "none")], "quorum.ssl.client.auth"),
        ];
        for (lines, key) in bad {
            assert_eq!(mode(lines), Err(key.to_owned()));
        }
    }

    #[test]
    fn a_guarded_node_does_not_start_with_an_open_channel() {
        use SecurityProtocol::{Plaintext, SaslPlaintext, Ssl};
        for open in
            [("quorum.listener", "0.0.0.0:1"), ("controller.quorum.voters", "1@localhost:1,2@other:1")]
        {
            assert_eq!(outcome(Plaintext, &[open]), Ok((QuorumMode::Off, 0)));
            assert_eq!(outcome(Plaintext, &[open, ("authorizer.class.name", "x")]), Err(KEY.0.to_owned()));
            assert_eq!(outcome(SaslPlaintext, &[open]), Err(KEY.0.to_owned()));
            assert_eq!(outcome(Ssl, &[open, (MODE, "off")]), Ok((QuorumMode::Off, 1)));
            assert_eq!(outcome(Ssl, &[open, KEY, TRUST, (MODE, "accept")]), Ok((QuorumMode::Accept, 1)));
            assert_eq!(outcome(Ssl, &[open, KEY, TRUST]), Ok((QuorumMode::Required, 0)));
        }
        for address in ["localhost:1", "127.3.2.1:1", "[::1]:1"] {
            assert_eq!(outcome(Ssl, &[("quorum.listener", address)]), Ok((QuorumMode::Off, 0)));
        }
    }
}
