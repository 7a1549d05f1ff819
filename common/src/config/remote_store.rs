//! The keys that tell a broker where its object store is, and how to authenticate there.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use super::azure::AzureAccount;
use super::definition::ValueType::{Boolean, OneOf, Password, String as Text};
use super::definition::{ConfigDef, ValueType, types};
use super::error::{ConfigError, Warning};
use super::properties::Properties;
use super::reader::Reader;
use super::store_url::is_made_of;
pub use super::store_url::{StoreKind, StoreUrl};
use crate::security::endpoint::{Endpoint, Url};
use crate::security::sasl::iam::AwsKeys;
use crate::security::tls::TlsSettings;
use crate::security::{Secret, Settings};

pub const URL: &str = "remote.log.store.url";
pub const ENDPOINT: &str = "remote.log.store.endpoint";
pub const REGION: &str = "remote.log.store.region";
pub const KEY_ID: &str = "remote.log.store.access.key.id";
pub const SECRET_KEY: &str = "remote.log.store.secret.access.key";
pub const MACHINE_IDENTITY: &str = "remote.log.store.machine.identity.enable";
pub const TRUSTSTORE: &str = "remote.log.store.ssl.truststore.location";
pub const CERTIFICATES: &str = "remote.log.store.ssl.truststore.certificates";
pub const CHECKSUM: &str = "remote.log.store.checksum.enable";
pub const ENCRYPTION: &str = "remote.log.store.encryption";
pub const KMS_KEY: &str = "remote.log.store.kms.key.id";
pub const KEY_FILE: &str = "remote.log.store.key.file";
const TIMEOUT: &str = "remote.log.store.timeout.ms";
pub const MEMORY: &str = "remote.log.memory.bytes";
pub const KEY_PREFIX: &str = "remote.log.store.";
pub(super) const ENCRYPTIONS: ValueType = OneOf(&["none", "AES256", "aws:kms", "aws:kms:dsse"]);

pub const STORE_KEYS: StoreKeys = StoreKeys { prefix: KEY_PREFIX, table: KEYS, needs_s3: false };

/// The keys of one store: that of tiered logs, or the witness.
#[derive(Clone, Copy)]
pub struct StoreKeys {
    pub(super) prefix: &'static str,
    pub(super) table: &'static [ConfigDef],
    /// A witness relies on the conditional writes of S3.
    pub(super) needs_s3: bool,
}

impl StoreKeys {
    /// Turns each `remote.log.store.*` in a key or a message into the key of this store.
    pub fn spell(self, text: &str) -> String {
        text.replace(KEY_PREFIX, self.prefix)
    }
}

pub(super) const KEYS: &[ConfigDef] = &[
    ConfigDef::new(
        MEMORY,
        types::long_from(1 << 20),
        Some("536870912"),
        "Memory for object storage: half for uploads, and half for reads and their caches.",
    ),
    ConfigDef::new(
        KEY_ID,
        Text,
        None,
        "The access key with which this broker authenticates at the object store. At Azure, the account's name.",
    ),
    ConfigDef::new(
        CHECKSUM,
        Boolean,
        Some("false"),
        "Each upload carries a SHA-256 checksum. A bucket with Object Lock needs that.",
    ),
    ConfigDef::new(
        ENCRYPTION,
        ENCRYPTIONS,
        Some("none"),
        "The server-side encryption that each upload asks for. With none, the bucket's default encryption applies.",
    ),
    ConfigDef::new(
        ENDPOINT,
        Text,
        None,
        "The object store's server, as https://HOST:PORT, or as http://HOST:PORT without TLS. If it is not set, the \
         broker uses Amazon S3, or Azure for az://.",
    ),
    ConfigDef::new(
        KEY_FILE,
        Text,
        None,
        "A file from `kagami master-key new`, with whose key the broker encrypts each object. Set it on all brokers \
         while the prefix is still empty. Without the file, nobody can read the store.",
    ),
    ConfigDef::new(
        KMS_KEY,
        Text,
        None,
        "The KMS key that each upload asks for, spelt as in the bucket's policy. It needs the encryption aws:kms or \
         aws:kms:dsse.",
    ),
    ConfigDef::new(
        MACHINE_IDENTITY,
        Boolean,
        Some("false"),
        "The broker authenticates at the object store with the AWS identity of its machine or pod, and not with an \
         access key.",
    ),
    ConfigDef::new(REGION, Text, Some("us-east-1"), "The region of the bucket."),
    ConfigDef::new(
        SECRET_KEY,
        Password,
        None,
        "The secret of the object store's access key. At Azure, an account key or a SAS token.",
    ),
    ConfigDef::new(CERTIFICATES, Password, None, "The CAs of the object store as PEM."),
    ConfigDef::new(
        TRUSTSTORE,
        Text,
        None,
        "The file with the CAs of the object store. Without a truststore, the broker trusts the system's CAs.",
    ),
    ConfigDef::new(
        "remote.log.store.ssl.truststore.password",
        Password,
        None,
        "Opens the truststore for the object store.",
    ),
    ConfigDef::new(
        "remote.log.store.ssl.truststore.type",
        Text,
        Some("JKS"),
        "PEM, PKCS12 or JKS. The first bytes of a file decide.",
    ),
    ConfigDef::new(
        TIMEOUT,
        types::int_range(100, 600_000),
        Some("10000"),
        "A request to the object store fails if no byte has moved for this time.",
    ),
    ConfigDef::new(
        URL,
        Text,
        None,
        "The store for tiered logs: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX at Azure, or file:///PATH for a \
         directory that all brokers share.",
    ),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    pub url: StoreUrl,
    /// A directory uses neither this field nor the next three.
    pub endpoint: Endpoint,
    pub region: String,
    pub credentials: StoreCredentials,
    pub put_headers: PutHeaders,
    /// With it, each object is encrypted before it leaves the machine. A witness has none.
    pub key_file: Option<PathBuf>,
    /// For a request without progress.
    pub timeout: Duration,
    pub memory_bytes: u64,
    /// The store's client sends nothing that could change the bucket. No key sets this, so no file can undo it.
    pub is_read_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreCredentials {
    Keys(AwsKeys),
    MachineIdentity,
    Azure(AzureAccount),
    /// Of a directory.
    Unneeded,
}

/// What a bucket can demand of each upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutHeaders {
    pub has_checksum: bool,
    pub encryption: Option<Encryption>,
    pub kms_key: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encryption {
    Aes256,
    Kms,
    DualLayerKms,
}

impl Encryption {
    pub const ALL: [Encryption; 3] = [Encryption::Aes256, Encryption::Kms, Encryption::DualLayerKms];

    /// The value of the key, and of the header `x-amz-server-side-encryption`.
    pub fn name(self) -> &'static str {
        match self {
            Encryption::Aes256 => "AES256",
            Encryption::Kms => "aws:kms",
            Encryption::DualLayerKms => "aws:kms:dsse",
        }
    }

    pub fn uses_kms(self) -> bool {
        self != Encryption::Aes256
    }
}

impl StoreConfig {
    /// For a command that only reads the bucket. A broker's other keys do not count, so its certificates and
    /// directories need not be on this machine.
    pub fn for_reading(properties: &Properties) -> Result<StoreConfig, ConfigError> {
        let (reader, _) = Reader::new(KEYS, &[], properties)?;
        let config =
            StoreConfig::read(STORE_KEYS, &reader, properties, &mut Vec::new())?.ok_or_else(|| {
                let allowed =
                    "give s3://BUCKET/PREFIX, a directory, or the file of a broker that has this key"
                        .to_owned();
                ConfigError::Missing { key: URL.to_owned(), allowed }
            })?;
        Ok(StoreConfig { is_read_only: true, ..config })
    }

    /// `None`: the file names no bucket.
    pub(super) fn read(
        keys: StoreKeys,
        reader: &Reader<'_>,
        properties: &Properties,
        warnings: &mut Vec<Warning>,
    ) -> Result<Option<StoreConfig>, ConfigError> {
        let [url_key, endpoint_key, region_key] = &[URL, ENDPOINT, REGION].map(|key| keys.spell(key));
        // Also without a bucket: `--check` prints the endpoint, which must hold no password.
        let text = reader.non_empty_text(url_key)?;
        let is_azure = text.is_some_and(|text| text.starts_with("az://")) && !keys.needs_s3;
        let account = reader.non_empty_text(KEY_ID)?.filter(|_| is_azure);
        let endpoint =
            reader.non_empty_text(endpoint_key)?.map(|text| server_url(endpoint_key, text, account));
        let endpoint = endpoint.transpose()?;
        let Some(text) = text else {
            if endpoint.is_some() {
                let text = format!("the key has no effect without {url_key}");
                warnings.push(Warning::About { key: endpoint_key.clone(), text });
            }
            return Ok(None);
        };
        let url = store_url(keys, url_key, text)?;
        let put_headers = put_headers(keys, reader)?;
        if let Some(encryption) = put_headers.encryption.filter(|_| url.kind != StoreKind::S3) {
            let reason =
                "the key works only with S3. Leave it out, and encrypt the disk or the storage account";
            return Err(ConfigError::inconsistent(ENCRYPTION, encryption.name(), reason));
        }
        let azure = is_azure.then(|| AzureAccount::read(reader)).transpose()?;
        let region = reader.text(region_key)?;
        if !is_made_of(region, "-_") || region.len() > 63 {
            return Err(ConfigError::invalid(region_key, region, "allowed is a name such as eu-central-1"));
        }
        let server = match (endpoint, &azure) {
            (Some(server), _) => server,
            (None, Some(account)) => {
                endpoint_url(endpoint_key, &format!("https://{}.blob.core.windows.net", account.name))?
            }
            (None, None) => {
                endpoint_url(endpoint_key, &format!("https://s3.{region}.{}", domain_of(region)))?
            }
        };
        let tls = tls_settings(keys, properties)?;
        if tls.has_truststore() && !server.uses_tls() {
            let reason = "a truststore is set for the object store, but http:// uses no TLS. Write https://";
            return Err(ConfigError::inconsistent(endpoint_key, &server, reason));
        }
        let credentials = match azure {
            Some(account) => StoreCredentials::Azure(account),
            None if url.kind == StoreKind::Directory => StoreCredentials::Unneeded,
            None => credentials(keys, reader)?,
        };
        let key_file = if keys.prefix == KEY_PREFIX { reader.non_empty_text(KEY_FILE)? } else { None };
        Ok(Some(StoreConfig {
            url,
            endpoint: Endpoint { tls: server.uses_tls().then_some(tls), url: server },
            region: region.to_owned(),
            credentials,
            put_headers,
            key_file: key_file.map(|path| path.trim().into()),
            timeout: Duration::from_millis(reader.number(&keys.spell(TIMEOUT))?),
            memory_bytes: reader.number(MEMORY)?,
            is_read_only: false,
        }))
    }
}

/// Some regions of AWS are clouds of their own.
fn domain_of(region: &str) -> &'static str {
    match region.split('-').next() {
        Some("cn") => "amazonaws.com.cn",
        Some("eusc") => "amazonaws.eu",
        _ => "amazonaws.com",
    }
}

/// The keys `remote.log.store.*` of a file that mean nothing.
pub fn unknown_keys(properties: &Properties) -> Vec<Warning> {
    let mut own = properties.clone();
    properties.keys().filter(|key| !key.starts_with(KEY_PREFIX)).for_each(|key| drop(own.remove(key)));
    Reader::unchecked(KEYS, &[], &own).1
}

fn store_url(keys: StoreKeys, key: &str, text: &str) -> Result<StoreUrl, ConfigError> {
    let bucket = "allowed is s3://BUCKET or s3://BUCKET/PREFIX, of at most 512 letters, digits, dots, hyphens, \
                  underscores and slashes";
    match StoreUrl::parse(text) {
        Some(url) if url.kind == StoreKind::S3 || !keys.needs_s3 => Ok(url),
        Some(_) => Err(invalid_url(key, text, "a witness must be an S3 bucket. Write s3://BUCKET/PREFIX")),
        None if keys.needs_s3 => Err(invalid_url(key, text, bucket)),
        None => Err(invalid_url(
            key,
            text,
            &format!("{bucket}. Azure is az://CONTAINER/PREFIX, and a directory file:///PATH"),
        )),
    }
}

/// Some tools take the credentials as a part of the URL.
fn invalid_url(key: &str, text: &str, allowed: &str) -> ConfigError {
    ConfigError::invalid(key, if text.contains(['@', '?']) { "[hidden]" } else { text }, allowed)
}

/// An emulator of Azure has the account's name as the path.
fn server_url(key: &str, text: &str, azure_account: Option<&str>) -> Result<Url, ConfigError> {
    let with_account = azure_account.and_then(|account| {
        let server = text.trim_end_matches('/').strip_suffix(account)?.strip_suffix('/')?;
        Url::parse(&format!("{}{account}", endpoint_url(key, server).ok()?))
    });
    with_account.map_or_else(|| endpoint_url(key, text), Ok)
}

/// In the spelling that a signature uses: lower case, and without the default port.
fn endpoint_url(key: &str, text: &str) -> Result<Url, ConfigError> {
    let normalised = || {
        let url = Url::parse(text).filter(|url| url.path_and_query() == "/")?;
        let host = match url.host().parse() {
            Ok(IpAddr::V6(address)) => format!("[{address}]"),
            _ => Some(url.host().to_ascii_lowercase()).filter(|host| is_host(host))?,
        };
        let address = url.address();
        let (_, port) = address.rsplit_once(':')?;
        Url::parse(&match (url.uses_tls(), port) {
            (true, "443") => format!("https://{host}"),
            (true, port) => format!("https://{host}:{port}"),
            (false, "80") => format!("http://{host}"),
            (false, port) => format!("http://{host}:{port}"),
        })
    };
    let allowed = "allowed is https://HOST or https://HOST:PORT, with no path and no user name. For a store \
                   without TLS, write http://";
    normalised().ok_or_else(|| invalid_url(key, text, allowed))
}

/// The signer reads a name that ends in a number as an address, and knows no international names.
fn is_host(host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host);
    let last = name.rsplit('.').next().unwrap_or_default();
    host.parse::<Ipv4Addr>().is_ok()
        || (name.split('.').all(|label| is_made_of(label, "-_") && !label.starts_with("xn--"))
            && !last.starts_with("0x")
            && last.contains(|letter: char| !letter.is_ascii_digit()))
}

/// Only the keys of the table count: the broker has warned that it ignores any other.
fn tls_settings(keys: StoreKeys, properties: &Properties) -> Result<TlsSettings, ConfigError> {
    let known = keys.table.iter().filter_map(|def| Some((def.name, properties.get(def.name)?)));
    TlsSettings::read(&Settings::prefixed(&Properties::from_iter(known), keys.prefix))
}

fn put_headers(keys: StoreKeys, reader: &Reader<'_>) -> Result<PutHeaders, ConfigError> {
    let [encryption_key, kms_id_key] = &[ENCRYPTION, KMS_KEY].map(|key| keys.spell(key));
    let (name, kms_key) = (reader.text(encryption_key)?, reader.non_empty_text(kms_id_key)?);
    let encryption = Encryption::ALL.into_iter().find(|encryption| encryption.name() == name);
    if let Some(key) = kms_key {
        // The key becomes a header.
        if !key.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(ConfigError::invalid(kms_id_key, key, "allowed are ASCII characters without spaces"));
        }
        if !encryption.is_some_and(Encryption::uses_kms) {
            let reason = format!("a KMS key needs {encryption_key}=aws:kms");
            return Err(ConfigError::inconsistent(kms_id_key, key, reason));
        }
    }
    Ok(PutHeaders {
        has_checksum: reader.boolean(&keys.spell(CHECKSUM))?,
        encryption,
        kms_key: kms_key.map(str::to_owned),
    })
}

fn credentials(keys: StoreKeys, reader: &Reader<'_>) -> Result<StoreCredentials, ConfigError> {
    let [url_key, id_key, secret_key, identity_key] =
        &[URL, KEY_ID, SECRET_KEY, MACHINE_IDENTITY].map(|key| keys.spell(key));
    let missing = |key: &str, allowed: String| Err(ConfigError::Missing { key: key.to_owned(), allowed });
    let secret = reader.non_empty_text(secret_key)?.map(str::trim);
    match (reader.boolean(identity_key)?, reader.non_empty_text(id_key)?, secret) {
        (true, None, None) => Ok(StoreCredentials::MachineIdentity),
        (true, _, _) => {
            let reason = format!("set either this key, or {id_key} with its secret");
            Err(ConfigError::inconsistent(identity_key, true, reason))
        }
        (false, None, _) => missing(id_key, format!("{url_key} needs an access key, or {identity_key}=true")),
        (false, Some(_), None) => missing(secret_key, format!("{id_key} needs its secret")),
        // The id becomes a part of a header.
        (false, Some(id), Some(_)) if !id.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Err(ConfigError::invalid(id_key, "[hidden]", "allowed are ASCII characters without spaces"))
        }
        (false, Some(id), Some(secret)) => Ok(StoreCredentials::Keys(AwsKeys {
            id: id.to_owned(),
            secret: Secret::new(secret),
            session_token: None,
        })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::broker::BROKER_CONFIGS;
    use crate::config::{BrokerConfig, in_force, witness_store};

    /// Each line gets the prefix of the store's keys, and wins over the usual lines.
    fn file(keys: StoreKeys, lines: &[&str]) -> Properties {
        let usual = ["url=s3://tier/a/b/", "access.key.id=kagami", "secret.access.key=canary"];
        let lines =
            String::from_iter(usual.iter().chain(lines).map(|line| format!("{}{line}\n", keys.prefix)));
        Properties::parse(&format!("node.id=1\nlog.dirs=/data\ncontroller.quorum.voters=9@h:1\n{lines}"))
            .unwrap()
    }

    fn store(lines: &[&str]) -> Result<StoreConfig, ConfigError> {
        BrokerConfig::from_properties(&file(STORE_KEYS, lines))
            .map(|(config, _)| config.remote_store.unwrap())
    }

    #[test]
    fn the_server_is_amazons_unless_the_endpoint_names_another() {
        let amazon = store(&["region=eu-west-1"]).unwrap();
        assert_eq!((amazon.url.to_string().as_str(), amazon.url.prefix.as_str()), ("s3://tier/a/b", "a/b/"));
        assert_eq!(amazon.endpoint.url.authority(), "s3.eu-west-1.amazonaws.com");
        let keys = [(URL, "s3://tier"), (REGION, "cn-north-1"), (MACHINE_IDENTITY, "true")];
        let china = StoreConfig::for_reading(&Properties::from_iter(keys)).unwrap();
        assert_eq!(china.endpoint.url.authority(), "s3.cn-north-1.amazonaws.com.cn");
        assert!(amazon.endpoint.tls.is_some());
        for (written, authority, uses_tls) in [
            ("https://Store.Example:443/", "store.example", true),
            ("https://store:80", "store:80", true),
            ("http://127.0.0.1:9000", "127.0.0.1:9000", false),
            ("http://[0::1]", "[::1]", false),
        ] {
            let endpoint = store(&[&format!("endpoint={written}")]).unwrap().endpoint;
            assert_eq!((endpoint.url.authority(), endpoint.tls.is_some()), (authority, uses_tls));
        }
    }

    #[test]
    fn a_store_that_cannot_work_is_refused_by_its_key() {
        let cases: &[(&[&str], &str)] = &[
            (&["url=tier/a"], URL),
            (&["url=s3://tier//a"], URL),
            (&["url=s3://tier/../a"], URL),
            (&["url=s3://kagami:canary@tier"], URL),
            (&["endpoint=store:9000"], ENDPOINT),
            (&["endpoint=https://store/tier"], ENDPOINT),
            (&["endpoint=https://127.0.0.999"], ENDPOINT),
            (&["endpoint=https://kagami:canary@store", "url="], ENDPOINT),
            (&["endpoint=http://store", "ssl.truststore.location=ca.pem"], ENDPOINT),
            (&["region=a/b"], REGION),
            (&["encryption=kms"], ENCRYPTION),
            (&["kms.key.id=history"], KMS_KEY),
            (&["kms.key.id=history", "encryption=AES256"], KMS_KEY),
            (&["kms.key.id=two words", "encryption=aws:kms"], KMS_KEY),
            (&["access.key.id="], KEY_ID),
            (&["access.key.id=kagami canary"], KEY_ID),
            (&["secret.access.key="], SECRET_KEY),
            (&["secret.access.key=${env:canary}"], SECRET_KEY),
        ];
        for (lines, key) in cases {
            for keys in [STORE_KEYS, witness_store::STORE_KEYS] {
                let error = BrokerConfig::from_properties(&file(keys, lines)).unwrap_err();
                assert_eq!(error.key(), keys.spell(key), "{lines:?}");
                let text = error.to_string();
                assert!(!text.contains("canary") && keys.spell(&text) == text, "{lines:?}: {text}");
            }
        }
    }

    #[test]
    fn a_directory_needs_no_credentials_and_is_no_witness() {
        let url = "url=file:///mnt/backup";
        let directory = store(&[url, "access.key.id=", "secret.access.key="]).unwrap();
        assert_eq!(
            (directory.url.kind, directory.url.bucket.as_str()),
            (StoreKind::Directory, "/mnt/backup")
        );
        assert_eq!(store(&[url, "encryption=AES256"]).unwrap_err().key(), ENCRYPTION);
        for url in [url, "url=az://witness"] {
            let refusal =
                BrokerConfig::from_properties(&file(witness_store::STORE_KEYS, &[url])).unwrap_err();
            assert!(
                refusal.to_string().contains("witness.store.url: a witness must be an S3 bucket"),
                "{refusal}"
            );
        }
    }

    #[test]
    fn the_secret_is_neither_shown_nor_taken_as_an_argument() {
        for keys in [STORE_KEYS, witness_store::STORE_KEYS] {
            let (mut file, key) = (file(keys, &[]), keys.spell(SECRET_KEY));
            let config = BrokerConfig::from_properties(&file).unwrap().0;
            let refusal = file.set_override(&format!("{key}=canary")).unwrap_err().to_string();
            for shown in [format!("{config:?}"), in_force(BROKER_CONFIGS, &file), refusal] {
                assert!(shown.contains(&key) && !shown.contains("canary"), "{shown}");
            }
        }
    }

    #[test]
    fn the_key_file_of_the_store_is_not_used_for_the_witness() {
        let mut both = file(STORE_KEYS, &["key.file=/etc/backup.key"]);
        both.overlay(file(witness_store::STORE_KEYS, &[]));
        let config = BrokerConfig::from_properties(&both).unwrap().0;
        let files = [config.remote_store, config.witness_store].map(|store| store.unwrap().key_file);
        assert_eq!(files, [Some("/etc/backup.key".into()), None]);
    }

    #[test]
    fn the_witness_has_each_key_of_the_store() {
        for def in KEYS.iter().filter(|def| ![MEMORY, KEY_FILE].contains(&def.name)) {
            let key = witness_store::STORE_KEYS.spell(def.name);
            assert!(
                witness_store::KEYS
                    .iter()
                    .any(|own| own.name == key && own.value_type.allowed() == def.value_type.allowed()),
                "{key}"
            );
        }
    }
}
