//! The credentials of the mirrors' user. They live in the source's cluster file, which the failback reads too.
//! The command never changes that file once it exists, and never changes the password of a user that Kafka has.

use std::path::PathBuf;
use std::time::Duration;

use common::config::client_file::PROTOCOL;
use common::security::is_secret_key;
use common::security::sasl::{Credentials, Jaas, Mechanism, ScramHash, fresh_nonce};

use crate::admin::metadata::cluster_id;
use crate::command_config::BOOTSTRAP_SERVERS;
use crate::failure::Failure;
use crate::site::Site;
use crate::standby::configs;
use crate::standby::file::Standby;
use crate::standby::folder::{site_path, write_private};
use crate::standby::kafka::{ANONYMOUS, Entrance, Kafka, Settings, user_of};
use crate::{dry_run, user};

const JAAS: &str = "sasl.jaas.config";
const MECHANISM: &str = "sasl.mechanism";
/// All that the mirror takes from the administrator's file. None of these keys tells who the client is.
const SHARED_KEYS: [&str; 7] = [
    PROTOCOL,
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.type",
];

/// Has no `Debug`, because it holds secrets.
pub struct Account {
    /// `None`: the listener does not authenticate its clients.
    pub user: Option<String>,
    pub path: PathBuf,
    pub settings: Settings,
    pub lacks_file: bool,
    pub to_create: Option<(ScramHash, Credentials)>,
}

impl Account {
    pub async fn plan(standby: &Standby, kafka: &mut Kafka, timeout: Duration) -> Result<Account, Failure> {
        let path = site_path(&standby.source.name)?;
        let account = match path.exists() {
            true => Account::of_file(standby, kafka, path, timeout).await?,
            false => Account::without_file(standby, kafka, path).await?,
        };
        if account.user.is_some() && account.user == user_of(&kafka.settings) {
            return Err(refusal(
                "`user` in [source] names Kafka's administrator",
                "Give the mirror its own user",
            ));
        }
        if account.to_create.is_some() {
            require_administrator(kafka).await?;
        }
        Ok(account)
    }

    async fn without_file(standby: &Standby, kafka: &mut Kafka, path: PathBuf) -> Result<Account, Failure> {
        let (user, source, file) = (standby.mirror_user(), &standby.source.name, path.display());
        let mut settings = shared(&kafka.settings);
        settings.insert(BOOTSTRAP_SERVERS.to_owned(), kafka.session.site().bootstrap());
        let hash = match kafka.entrance().await? {
            Entrance::Anonymous => {
                return Ok(Account { user: None, path, settings, lacks_file: true, to_create: None });
            }
            Entrance::Scram(hash) => hash,
            Entrance::Other => {
                return Err(refusal(
                    &format!(
                        "the command cannot create a user at {source}. That needs Kafka 2.7 or later, and a listener \
                         that offers SCRAM without a client certificate"
                    ),
                    &format!(
                        "Get credentials for the mirror as for any application, write its client file to {file}, and \
                         set `user` in [source] to the name that Kafka's ACLs use for it"
                    ),
                ));
            }
        };
        if kafka.users().await?.contains(&user) {
            return Err(refusal(
                &format!(
                    "{source} has a user {user} already, and a new password would lock out whoever uses it"
                ),
                &format!(
                    "If it is this standby's user, copy its client file to {file}. Otherwise set `user` in [source] to \
                     another name"
                ),
            ));
        }
        let password =
            fresh_nonce().ok_or_else(|| Failure::refused("the operating system gives no random numbers"))?;
        let options = [("username", user.as_str()), ("password", password.as_str())];
        settings.insert(JAAS.to_owned(), Jaas::write(Jaas::module_of(hash.mechanism()), options.into_iter()));
        settings.insert(MECHANISM.to_owned(), hash.mechanism().to_string());
        let to_create = Some((hash, Credentials::new(&user, &password)));
        Ok(Account { user: Some(user), path, settings, lacks_file: true, to_create })
    }

    async fn of_file(
        standby: &Standby,
        kafka: &mut Kafka,
        path: PathBuf,
        timeout: Duration,
    ) -> Result<Account, Failure> {
        let (site, file) = (Site::named(&standby.source.name)?, path.display());
        let settings = site.mirror_configs()?;
        let elsewhere = "Move that file away, or set KAGAMI_CLUSTERS to a directory for this standby";
        if is_same_client(&settings, &kafka.settings) {
            let why = format!(
                "{file} has the credentials of Kafka's administrator, and the mirror would store them"
            );
            return Err(refusal(&why, elsewhere));
        }
        let password = settings.get(JAAS).and_then(|text| Credentials::of_jaas(text).ok());
        let (wanted, found) = (standby.mirror_user(), user_of(&settings));
        let user = match found.as_deref() {
            Some(ANONYMOUS) => None,
            Some(found) if found == wanted => Some(wanted),
            // Only Kafka knows which name a certificate or a token gets.
            _ if password.is_none() && standby.source.user.is_some() => Some(wanted),
            other => {
                let why = format!(
                    "{file} has the credentials of {}, and not of {wanted}",
                    other.unwrap_or("another user")
                );
                return Err(refusal(
                    &why,
                    &format!("{elsewhere}. If the mirror is to use them, set `user` in [source]"),
                ));
            }
        };
        let to_create = match cluster_id(&mut site.session(timeout)?).await {
            Ok(id) if Some(&id) == kafka.metadata.cluster_id.as_ref() => None,
            Ok(_) => {
                return Err(refusal(
                    &format!("{file} leads to another cluster than the administrator's file"),
                    elsewhere,
                ));
            }
            Err(failure @ Failure::TimedOut(_)) => return Err(failure),
            Err(rejection) => {
                // An earlier run may have ended between the file and the user.
                let hash = settings.get(MECHANISM).and_then(|name| Mechanism::parse(name)?.scram_hash());
                let scram = hash.zip(password).filter(|_| site.has_one_of(kafka.session.site().addresses()));
                if scram.is_none() || kafka.users().await?.contains(&standby.mirror_user()) {
                    return Err(refusal(&format!("{file} does not work: {rejection}"), "Correct that file"));
                }
                scram
            }
        };
        Ok(Account { user, path, settings, lacks_file: false, to_create })
    }

    pub fn works(&self) -> bool {
        !self.lacks_file && self.to_create.is_none()
    }

    /// The file comes first, so that Kafka never has a password that nobody knows.
    pub async fn create(&self, kafka: &mut Kafka) -> Result<(), Failure> {
        if self.lacks_file {
            let heading = "The client file of a standby's mirror. Keep it for the failback.";
            write_private(&self.path, &configs::text(heading, &self.settings.iter().collect()))?;
        }
        match &self.to_create {
            Some((hash, credentials)) => user::create(&mut kafka.session, *hash, credentials).await,
            None => Ok(()),
        }
    }
}

/// Kafka before 2.8 does not tell what a user may do.
pub async fn require_administrator(kafka: &mut Kafka) -> Result<(), Failure> {
    if kafka.session.lacks(protocol::ApiKey::DescribeCluster) {
        return Ok(());
    }
    let advice =
        "Nothing was changed. `admin` in [source] must name the client file of Kafka's administrator";
    dry_run::require_alter(&mut kafka.session, false)
        .await
        .map(drop)
        .map_err(|why| crate::failure::and(why, advice))
}

fn refusal(why: &str, advice: &str) -> Failure {
    Failure::refused(format!("{why}. Nothing was changed. {advice}"))
}

fn shared(administrator: &Settings) -> Settings {
    SHARED_KEYS
        .into_iter()
        .filter_map(|key| Some((key.to_owned(), administrator.get(key)?.clone())))
        .collect()
}

fn is_same_client(one: &Settings, other: &Settings) -> bool {
    let is_shared = |key: &str| one.get(key).is_some_and(|value| other.get(key) == Some(value));
    let mut secrets = one.keys().filter(|key| key.starts_with("sasl.") && is_secret_key(key));
    is_shared("ssl.keystore.key")
        || match user_of(one) {
            Some(user) => user != ANONYMOUS && user_of(other) == Some(user),
            None => secrets.all(|key| is_shared(key)),
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(user: &str, key: &str) -> Settings {
        let jaas = Jaas::write(
            Jaas::module_of(Mechanism::Plain),
            [("username", user), ("password", key)].into_iter(),
        );
        let pairs = [
            (PROTOCOL, "SASL_SSL"),
            (JAAS, &jaas),
            ("ssl.keystore.key", key),
            ("ssl.truststore.certificates", "ca"),
        ];
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    #[test]
    fn neither_the_password_nor_the_key_of_the_administrator_reaches_the_mirror() {
        let administrator = client("admin", "1");
        assert_eq!(Vec::from_iter(shared(&administrator).into_values()), ["SASL_SSL", "ca"]);
        assert!(is_same_client(&client("admin", "2"), &administrator));
        assert!(is_same_client(&client("mirror", "1"), &administrator));
        assert!(!is_same_client(&client("mirror", "2"), &administrator));
        assert!(!is_same_client(&Settings::new(), &Settings::new()));
    }
}
