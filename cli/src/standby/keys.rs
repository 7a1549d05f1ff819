//! The id and the keys of a standby. The first run makes them in `keys/`, and each later run reads them there.

use std::net::IpAddr;
use std::path::Path;

use cli_support::command_config;
use cli_support::failure::Failure;
use cli_support::identities::new_authority;
use common::config::{Properties, remote_store};
use common::process::{properties_file, storage};
use common::security::authority::{Authority, Holder};
use common::security::tls::{self, StoreError};
use common::security::{MasterKeys, sealing};
use common::words;
use x509_parser::error::X509Error::SignatureVerificationError;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

use super::changes::{self, Files, RECORD};
use super::file::{Bucket, Purpose, Standby};
use super::folder::ADMIN;
use super::nodes::Node;
use crate::certificate;

const WARNING_DAYS: i64 = 30;

/// Which of the existing certificates a run replaces, beside those that lack a name of their node.
#[derive(Clone, Copy, PartialEq)]
pub enum Renew {
    None,
    Expiring,
    All,
}

pub struct Keys<'a> {
    folder: &'a Path,
    renew: Renew,
    pub cluster_id: String,
    pub ca: String,
    pub master_keys: String,
    pub password: String,
    /// What this run has made, and has not written yet.
    pub new: Files,
    /// The owners of the certificates that need a renewal.
    pub expiring: Vec<String>,
}

impl Keys<'_> {
    pub fn open(folder: &Path, renew: Renew) -> Result<Keys<'_>, Failure> {
        // A part of the keys may be an incomplete restore, so a run makes all of them or none.
        let exists = folder.join(RECORD).exists() || folder.join("keys").exists();
        let new = if exists { Files::new() } else { first_keys()? };
        let text = |name: &str| needed(folder, &new, name);
        let (cluster_id, password) =
            (text("cluster.id")?.trim().to_owned(), text("admin.password")?.trim().to_owned());
        let (ca, master_keys) = (text("ca.pem")?, text("master.keys")?);

        let wrong =
            |name: &str, why: &str| Failure::refused(format!("{}/keys/{name}: {why}", folder.display()));
        storage::check_cluster_id(&cluster_id).map_err(|error| wrong("cluster.id", &error.to_string()))?;
        MasterKeys::parse(&master_keys).map_err(|error| wrong("master.keys", &error.to_string()))?;
        if !is_truststore(&ca) {
            return Err(wrong("ca.pem", NO_TRUSTSTORE));
        }
        // The password stands between quotes in the client file and in the list of the first users.
        if password.is_empty()
            || !password.bytes().all(|byte| byte.is_ascii_graphic() && !br#""\$"#.contains(&byte))
        {
            return Err(wrong("admin.password", "use ASCII characters other than spaces, \", \\ and $"));
        }
        Ok(Keys { folder, renew, cluster_id, ca, master_keys, password, new, expiring: Vec::new() })
    }

    /// The file for `storage format --add-scram-file`.
    pub fn first_users(&self) -> String {
        format!("SCRAM-SHA-512=[name={ADMIN},password=\"{}\"]\n", self.password)
    }

    pub fn node_keystore(&mut self, node: &Node) -> Result<String, Failure> {
        let hosts = Vec::from_iter(std::iter::once(&node.host).chain(&node.aliases).map(String::as_str));
        self.keystore(&Holder::node(&self.cluster_id, node.name(), &hosts))
    }

    /// Only a new certificate needs `ca.key`, so the operator can keep that file elsewhere.
    pub fn keystore(&mut self, holder: &Holder) -> Result<String, Failure> {
        let name = format!("keys/{}.pem", holder.common_name);
        let is_kept = self.renew != Renew::All;
        if let Some(found) = changes::read(&self.folder.join(&name))?.filter(|_| is_kept) {
            match days_left(&found, holder) {
                Some(WARNING_DAYS..) => return self.checked(&name, found),
                Some(_) if self.renew == Renew::None => {
                    self.expiring.push(holder.common_name.clone());
                    return self.checked(&name, found);
                }
                _ => {}
            }
        }
        let authority =
            Authority::open(&self.ca, &needed(self.folder, &self.new, "ca.key")?).map_err(|error| {
                Failure::refused(format!("{}/keys/ca.pem and ca.key: {error}", self.folder.display()))
            })?;
        let keystore = authority.issue(holder)?.keystore();
        self.new.insert(name, keystore.clone());
        Ok(keystore)
    }

    /// A running node goes on with the keys that it has loaded, so a wrong file would show only at its next start.
    fn checked(&self, name: &str, keystore: String) -> Result<String, Failure> {
        let why = match tls::read_keystore(keystore.as_bytes(), None, None) {
            Err(error) if error != StoreError::KeyPassword => format!("{error}. Put the right file back"),
            _ if is_trusted(&keystore, &self.ca) == Some(false) => {
                "no CA in keys/ca.pem has signed this certificate. If keys/ca.pem was replaced, put it back: \
                 each machine has a copy in /etc/kagami. Otherwise put the right certificate back, with its \
                 intermediate CAs"
                    .to_owned()
            }
            _ => return Ok(keystore),
        };
        Err(Failure::refused(format!(
            "{}/{name}: {why}, or move the file away and repeat the command, which then makes a new one with \
             keys/ca.key. Nothing was changed",
            self.folder.display()
        )))
    }
}

/// Whether signatures lead from the first certificate to a CA, whatever the dates. `None`: a file is unreadable.
pub fn is_trusted(keystore: &str, ca: &str) -> Option<bool> {
    let read = |text: &str| tls::read_truststore(text.as_bytes(), None).ok();
    let (mut unused, trusted) = (read(keystore)?, read(ca)?);
    let mut reached = vec![unused.remove(0)];
    while let Some(der) = reached.pop() {
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
        // An issuer or an algorithm that cannot be checked here is left to the nodes.
        let may_be_issuer = |other: &[u8]| {
            let Ok((_, other)) = x509_parser::parse_x509_certificate(other) else { return true };
            other.subject().as_raw() == certificate.issuer().as_raw()
                && certificate.verify_signature(Some(other.public_key())) != Err(SignatureVerificationError)
        };
        if trusted.iter().any(|other| *other == der || may_be_issuer(&other[..])) {
            return Some(true);
        }
        reached.extend(unused.iter().filter(|other| may_be_issuer(&other[..])).cloned());
        unused.retain(|other| !reached.contains(other));
    }
    Some(false)
}

fn first_keys() -> Result<Files, Failure> {
    let master_key = sealing::new_key().map_err(|error| Failure::refused(error.to_string()))?;
    let authority = new_authority(certificate::CA_DAYS)?;
    let made = [
        ("keys/cluster.id", cli_support::identities::random_uuid() + "\n"),
        ("keys/master.keys", format!("{}\n", *master_key)),
        ("keys/admin.password", format!("{}\n", uuid::Uuid::new_v4().simple())),
        ("keys/ca.key", authority.key()),
        ("keys/ca.pem", authority.certificate().to_owned()),
    ];
    Ok(made.into_iter().map(|(name, text)| (name.to_owned(), text)).collect())
}

fn needed(folder: &Path, new: &Files, name: &str) -> Result<String, Failure> {
    let name = format!("keys/{name}");
    let path = folder.join(&name);
    new.get(&name).cloned().or(changes::read(&path)?).ok_or_else(|| {
        Failure::refused(format!(
            "{} is missing. A new one would not fit the nodes that exist, so nothing was changed. Put the file \
             back. For a new cluster, move {} away",
            path.display(), folder.display()
        ))
    })
}

const NO_TRUSTSTORE: &str = "the file must hold certificates in PEM form, and no private key";

fn blocks(text: &str) -> impl Iterator<Item = Pem> {
    Pem::iter_from_buffer(text.as_bytes()).map_while(Result::ok)
}

fn is_truststore(text: &str) -> bool {
    !text.contains("PRIVATE KEY") && blocks(text).any(|block| block.parse_x509().is_ok())
}

pub fn read_truststore(path: &Path) -> Result<String, String> {
    match properties_file::read_text(path) {
        Ok(text) if is_truststore(&text) => Ok(text),
        Ok(_) => Err(format!("{}: {NO_TRUSTSTORE}", path.display())),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// `None`: the keystore has no certificate with all names of the holder.
fn days_left(keystore: &str, holder: &Holder) -> Option<i64> {
    let block = blocks(keystore).find(|block| block.label == "CERTIFICATE")?;
    let certificate = block.parse_x509().ok()?;
    let extension = certificate.subject_alternative_name().ok()?;
    let has = |wanted: &String| {
        extension.iter().flat_map(|names| &names.value.general_names).any(|name| {
            match (name, wanted.parse()) {
                (GeneralName::IPAddress(bytes), Ok(IpAddr::V4(address))) => **bytes == address.octets(),
                (GeneralName::IPAddress(bytes), Ok(IpAddr::V6(address))) => **bytes == address.octets(),
                (GeneralName::DNSName(host), _) => host.eq_ignore_ascii_case(wanted),
                (GeneralName::URI(uri), _) => *uri == wanted.as_str(),
                _ => false,
            }
        })
    };
    let days = certificate.validity().time_to_expiration().map_or(0, |left| left.whole_days());
    holder.hosts.iter().chain(&holder.uri).all(has).then_some(days)
}

/// What the files that `[bucket]` or `[witness]` names hold.
pub struct StoreAccess {
    pub purpose: Purpose,
    pub credentials: Option<Properties>,
    pub ca: Option<String>,
}

impl StoreAccess {
    pub fn read_all(standby: &Standby) -> Result<Vec<StoreAccess>, Failure> {
        standby.buckets().map(|(purpose, bucket)| StoreAccess::read(purpose, bucket)).collect()
    }

    fn read(purpose: Purpose, bucket: &Bucket) -> Result<StoreAccess, Failure> {
        let wrong = |key: &str, why: String| Failure::usage(format!("`{key}` in [{}]: {why}", purpose.table));
        let credentials =
            bucket.credentials.as_deref().map(|path| read_credentials(purpose, path)).transpose();
        let ca = bucket.ca.as_deref().map(read_truststore);
        Ok(StoreAccess {
            purpose,
            credentials: credentials.map_err(|why| wrong("credentials", why))?,
            ca: ca.transpose().map_err(|why| wrong("ca", why))?,
        })
    }
}

fn read_credentials(purpose: Purpose, path: &Path) -> Result<Properties, String> {
    let [id, secret] = [remote_store::KEY_ID, remote_store::SECRET_KEY].map(|key| purpose.keys.spell(key));
    let advice = format!("must have the lines {id}=KEY-ID and {secret}=SECRET");
    let found = properties_file::load(path).map_err(|error| format!("{error}. The file {advice}"))?;
    let values = command_config::resolved(&found, |key| key == id || key == secret)?;
    let pair = |key| Some((key, values.get(key).map(str::trim).filter(|value| !value.is_empty())?));
    let credentials: Option<Properties> = [id.as_str(), secret.as_str()].into_iter().map(pair).collect();
    let credentials = credentials.ok_or_else(|| format!("{} {advice}", path.display()))?;
    if let others @ 1.. = found.keys().filter(|key| !key.starts_with("config.providers")).count() - 2 {
        let others = words::count(others, "other key");
        eprintln!(
            "note: the standby takes only the credentials from {}, and ignores {others}",
            path.display()
        );
    }
    Ok(credentials)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standby::changes::Plan;

    #[test]
    fn a_certificate_stays_until_it_lacks_a_name_or_is_renewed() {
        let folder = tempfile::tempdir().unwrap();
        let holder = Holder::server("node", &["a.example.com", "192.0.2.1", "::1"]).valid_for_days(10);
        let mut keys = Keys::open(folder.path(), Renew::None).unwrap();
        let first = keys.keystore(&holder).unwrap();
        Plan::make(folder.path(), keys.new, Files::new(), false).unwrap().carry_out().unwrap();

        let moved = Holder::server("node", &["192.0.2.2"]);
        for (renew, holder, is_kept) in
            [(Renew::None, &holder, true), (Renew::None, &moved, false), (Renew::Expiring, &holder, false)]
        {
            let mut keys = Keys::open(folder.path(), renew).unwrap();
            assert_eq!(keys.keystore(holder).unwrap() == first, is_kept);
            assert_eq!(keys.expiring == ["node"], is_kept);
        }
    }

    #[test]
    fn a_certificate_must_fit_its_key_and_one_of_the_authorities() {
        let folder = tempfile::tempdir().unwrap();
        let mut keys = Keys::open(folder.path(), Renew::None).unwrap();
        let [ours, other] = ["CA", "CA"].map(|name| Authority::create(name, 10).unwrap());
        let holder = Holder { not_after: std::time::UNIX_EPOCH, ..Holder::client("node") };
        let (right, foreign) = (ours.issue(&holder).unwrap(), other.issue(&holder).unwrap());
        std::fs::create_dir(folder.path().join("keys")).unwrap();
        for (ca, keystore, expected) in [
            (other.certificate().to_owned(), right.keystore(), "node.pem: no CA in keys/ca.pem"),
            (
                ours.certificate().to_owned(),
                foreign.key + right.certificate.as_str(),
                "node.pem: the private key",
            ),
            ([other.certificate(), ours.certificate()].concat(), right.keystore(), "Ok("),
        ] {
            keys.ca = ca;
            std::fs::write(folder.path().join("keys/node.pem"), keystore).unwrap();
            let result = format!("{:?}", keys.keystore(&holder));
            assert!(result.contains(expected), "{result}");
        }
    }
}
