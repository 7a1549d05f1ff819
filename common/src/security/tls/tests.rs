use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, HandshakeKind, NamedGroup, RootCertStore};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use super::crypto::kx_group::{SECP256R1, SECP384R1, X25519};
use super::loaded::Loaded;
use super::*;
use crate::config::describe::describe_broker;
use crate::config::{BrokerConfig, ConfigError, Properties, Warning};
use crate::security::Settings;
use crate::security::authority::{Authority, Holder};

fn broker(lines: &str) -> Result<(BrokerConfig, Vec<Warning>), ConfigError> {
    let base = "node.id=1\ncontroller.quorum.voters=9@127.0.0.1:1\nlisteners=PLAINTEXT://h:1,SSL://h:2\n\
                ssl.keystore.location=/k\n";
    BrokerConfig::from_properties(&Properties::parse(&format!("{base}{lines}")).unwrap())
}

#[test]
fn case_08_a_subject_is_written_as_java_writes_it() {
    let mut parameters = CertificateParams::default();
    let name = &mut parameters.distinguished_name;
    *name = DistinguishedName::new();
    name.push(DnType::OrganizationName, "Müller, Söhne+Co");
    name.push(DnType::CommonName, "  #a=b c ");
    name.push(
        DnType::from_oid(&[1, 2, 840, 113_549, 1, 9, 1]),
        DnValue::Ia5String("a@b.c".try_into().unwrap()),
    );
    let made = parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
    let expected = r"1.2.840.113549.1.9.1=#16056140622e63,CN=\ \ \#a\=b c\ ,O=Müller\, Söhne\+Co";
    assert_eq!(Certificate::parse(made.der()).unwrap().subject, expected);
}

#[test]
fn case_09_the_first_rule_that_fits_the_whole_subject_gives_the_name() {
    for (rules, name) in [
        ("RULE:^CN=(.*?),OU=Eng.*$/$1/L,DEFAULT", Some("alice")),
        ("RULE:^CN=(.*?),OU=Ops.*$/$1/L, DEFAULT", Some("CN=Alice,OU=Eng")),
        (r"RULE:CN=(\w+),OU=(.*)/$1x\/$21$3/U", Some("ALICEX/ENG1$3")),
        ("RULE:CN=Alice/x/", None),
    ] {
        assert_eq!(MappingRules::parse(rules).unwrap().apply("CN=Alice,OU=Eng").as_deref(), name, "{rules}");
    }
}

#[test]
fn case_29_classes_and_bad_values_stop_the_start_and_the_error_names_the_key() {
    for (lines, key) in [
        ("principal.builder.class=a.B", "principal.builder.class"),
        ("quorum.ssl.engine.factory.class=a.B", "quorum.ssl.engine.factory.class"),
        (
            "listener.name.x.plain.sasl.server.callback.handler.class=a.B",
            "plain.sasl.server.callback.handler.class",
        ),
        ("sasl.login.class=a.B", "sasl.login.class"),
        ("ssl.keystore.location=", "ssl.keystore.location"),
        ("ssl.client.auth=requested", "listener.name.ssl.ssl.truststore.location"),
        ("listener.name.ssl.ssl.client.auth=yes", "listener.name.ssl.ssl.client.auth"),
        ("ssl.enabled.protocols=TLSv1.1", "ssl.enabled.protocols"),
        ("ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA", "ssl.cipher.suites"),
        ("ssl.enabled.protocols=TLSv1.2\nssl.cipher.suites=TLS_AES_128_GCM_SHA256", "ssl.cipher.suites"),
        ("ssl.endpoint.identification.algorithm=none", "identification.algorithm"),
        ("ssl.principal.mapping.rules=RULE:(?=a)/b/", "mapping.rules"),
        ("ssl.principal.mapping.rules=RULE:a)|(b/b/", "mapping.rules"),
        ("ssl.principal.mapping.rules=RULE:a/b", "mapping.rules"),
        ("ssl.principal.mapping.rules=default", "mapping.rules"),
        ("ssl.keystore.key=canary", "ssl.keystore.certificate.chain"),
        ("ssl.keystore.key=canary\nssl.keystore.certificate.chain=c", "ssl.keystore.type"),
        (
            "ssl.keystore.key=canary\nssl.keystore.certificate.chain=c\nssl.keystore.type=PEM",
            "ssl.keystore.key",
        ),
        ("ssl.keystore.type=PEM\nssl.keystore.password=canary", "ssl.keystore.password"),
        ("max.connections.per.ip.overrides=host:1", "overrides"),
        ("listener.name.ssl.max.connections=-1", "listener.name.ssl.max.connections"),
    ] {
        let error = broker(lines).expect_err(lines);
        assert!(error.key().ends_with(key) && !error.to_string().contains("canary"), "{lines}: {error}");
    }
}

#[test]
fn a_key_without_effect_gives_a_warning() {
    for line in [
        "ssl.provider=BC",
        "sasl.kerberos.service.name=kafka",
        "ssl.cipher.suites=TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_CBC_SHA",
    ] {
        let (key, warnings) = (line.split_once('=').unwrap().0, broker(line).unwrap().1);
        assert_eq!(warnings.iter().filter(|warning| warning.to_string().contains(key)).count(), 1, "{line}");
    }
}

#[test]
fn sasl_ssl_asks_for_certificates_only_by_its_own_key() {
    let sasl = "listeners=PLAINTEXT://h:1,SASL_SSL://h:2\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
                listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=\
                org.apache.kafka.common.security.scram.ScramLoginModule required;\nssl.truststore.location=/t\n";
    for (prefix, expected) in [("", ClientAuth::None), ("listener.name.sasl_ssl.", ClientAuth::Required)] {
        let (config, _) = broker(&format!("{sasl}{prefix}ssl.client.auth=required")).unwrap();
        assert_eq!(config.security.tls["SASL_SSL"].client_auth, expected);
    }
}

#[test]
fn keys_of_a_listener_are_described_without_their_secrets() {
    let keys =
        ["listener.name.ssl.ssl.key.password", "listener.name.ssl.ssl.keystore.location"].map(String::from);
    let dynamic = keys.iter().map(|key| (key.clone(), "set".to_owned())).collect();
    let entries = describe_broker(Some(&dynamic), None, &Properties::new(), Some(&keys[..]));
    assert_eq!(entries.iter().map(|entry| entry.value.as_deref()).collect::<Vec<_>>(), [None, Some("set")]);
}

#[test]
fn a_bad_store_names_its_fault() {
    let authority = Authority::create("test", 1).unwrap();
    let [one, two] = ["one", "two"].map(|name| authority.issue(&Holder::client(name)).unwrap());
    for (store, expected) in [
        (one.keystore().replace('\n', " ").into_bytes(), None),
        (Vec::new(), Some(StoreError::Damaged)),
        (one.keystore().as_bytes()[..400].to_vec(), Some(StoreError::Damaged)),
        ([jks::MAGIC, &[0, 0, 0, 2], &[0xff; 60]].concat(), Some(StoreError::Damaged)),
        (vec![0x30, 0x84, 0x7f, 0xff, 0xff, 0xff], Some(StoreError::Pkcs12)),
        (one.key.clone().into_bytes(), Some(StoreError::NoCertificate)),
        ((one.keystore() + &two.key).into_bytes(), Some(StoreError::Keys(2))),
        ((one.key + &two.certificate).into_bytes(), Some(StoreError::OtherKey)),
    ] {
        assert_eq!(read_keystore(&store, None, None).err(), expected);
    }
}

fn node_settings(authority: &Authority) -> TlsSettings {
    let issued = authority.issue(&Holder::server("node", &["127.0.0.1"])).unwrap();
    let properties = Properties::from_iter([
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &issued.key),
        ("ssl.keystore.certificate.chain", &issued.certificate),
        ("ssl.truststore.certificates", authority.certificate()),
    ]);
    TlsSettings::read(&Settings::bare(&properties)).unwrap()
}

/// The group of a handshake that needed only one hello.
async fn negotiated_group(client: Arc<ClientConfig>, server: &TlsContext) -> NamedGroup {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let socket = TcpStream::connect(address).await.unwrap();
    let dialing = TlsConnector::from(client).connect(ServerName::from(address.ip()), socket);
    let accepting = server.accept(listener.accept().await.unwrap().0);
    let (dialed, accepted) = tokio::join!(dialing, accepting);
    assert_eq!(accepted.err().map(|error| error.to_string()), None);
    let dialed = dialed.unwrap();
    let session = dialed.get_ref().1;
    assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
    session.negotiated_key_exchange_group().unwrap().name()
}

#[tokio::test]
async fn only_a_trusted_certificate_for_its_name_makes_a_refusing_server_trusted() {
    let (own, foreign) = (Authority::create("own", 1).unwrap(), Authority::create("foreign", 1).unwrap());
    let client = TlsContext::client(node_settings(&own)).unwrap();
    let (valid, minute) = (|host: &str| Holder::server("node", &[host]), Duration::from_secs(60));
    let expired = |host: &str| Holder { not_after: SystemTime::now() - minute, ..valid(host) };
    let early = Holder { not_before: SystemTime::now() + 60 * minute, ..valid("127.0.0.1") };
    for (authority, holder, is_trusted, words) in [
        (&own, expired("127.0.0.1"), true, "has expired"),
        (&own, early, true, "not valid yet"),
        (&own, valid("127.0.0.1"), true, "UnknownCA"),
        (&own, valid("other.example"), false, "may be a stranger"),
        (&own, expired("other.example"), false, "may be a stranger"),
        (&foreign, valid("127.0.0.1"), false, "may be a stranger"),
        (&foreign, expired("127.0.0.1"), false, "may be a stranger"),
    ] {
        let issued = authority.issue(&holder).unwrap();
        // With TLS 1.2, the refusal of the client's certificate arrives within the handshake.
        let properties = Properties::from_iter([
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.key", issued.key.as_str()),
            ("ssl.keystore.certificate.chain", issued.certificate.as_str()),
            ("ssl.truststore.certificates", foreign.certificate()),
            ("ssl.enabled.protocols", "TLSv1.2"),
        ]);
        let mut settings = TlsSettings::read(&Settings::bare(&properties)).unwrap();
        settings.client_auth = ClientAuth::Required;
        let server = TlsContext::server(settings).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let accepting = server.accept(listener.accept().await.unwrap().0);
        let error = tokio::join!(client.dial("127.0.0.1", socket), accepting).0.unwrap_err();
        let reason = refusal(&error).unwrap_or_default();
        assert!(is_server_trusted(&error) == is_trusted && reason.contains(words), "{error}: {reason}");
    }
    let unknown_name = rustls::Error::AlertReceived(rustls::AlertDescription::UnrecognisedName);
    assert!(!is_server_trusted(&std::io::Error::other(unknown_name)));
}

#[tokio::test]
async fn key_exchange_between_two_nodes_is_x25519() {
    let settings = node_settings(&Authority::create("test", 1).unwrap());
    let client = Loaded::read(settings.clone(), false).unwrap().client;
    assert_eq!(negotiated_group(client, &TlsContext::server(settings).unwrap()).await, NamedGroup::X25519);
}

#[tokio::test]
async fn key_exchange_takes_the_first_group_of_the_client_even_p384() {
    let authority = Authority::create("test", 1).unwrap();
    let settings = node_settings(&authority);
    let own = Loaded::read(settings.clone(), false).unwrap().client;
    let server = TlsContext::server(settings).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(read_truststore(authority.certificate().as_bytes(), None).unwrap());
    for kx_groups in [vec![SECP384R1], vec![SECP384R1, X25519], vec![SECP256R1, SECP384R1, X25519]] {
        let first = kx_groups[0].name();
        let provider = CryptoProvider { kx_groups, ..CryptoProvider::clone(own.crypto_provider()) };
        let client = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        assert_eq!(negotiated_group(Arc::new(client), &server).await, first);
    }
}
