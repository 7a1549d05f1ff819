//! The credentials of the mirrors' user. They live in `keys/`, and in the source's cluster file, which the failback
//! reads. A file that the operator has written is never changed, and a password only on request.

use std::path::{Path, PathBuf};

use cli_support::admin::metadata::cluster_id;
use cli_support::dry_run;
use cli_support::failure::Failure;
use cli_support::files::{properties_text, write_private};
use cli_support::site::Site;
use common::config::Properties;
use common::config::client_file::{BOOTSTRAP_SERVERS, PROTOCOL};
use common::security::is_secret_key;
use common::security::sasl::{Credentials, Jaas, Mechanism, ScramHash, fresh_nonce};

use super::Task;
use super::client_files::ClientFiles;
use crate::standby::changes;
use crate::standby::file::Standby;
use crate::standby::kafka::{ANONYMOUS, Entrance, Kafka, Settings, user_of};
use crate::user;

const IN_KEYS: &str = "mirror.properties";
/// The first line of a file tells that the command may replace it. This one also follows the administrator's file.
const GENERATED: &str = "The client file of a standby's mirror. Keep it for the failback.";
const COPIED: &str = "A copy of the mirror's client file. If you edit it, remove this line.";
const ELSEWHERE: &str = "Move that file away, or set KAGAMI_CLUSTERS to a directory for this standby";
const PRINCIPAL: &str = "the name that Kafka's ACLs use for them. In Confluent Cloud, that is the id of the service \
    account, such as sa-a1b2c3, and not the API key";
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
    /// The file that has the settings. For the result of `plan`, that is one of the `ClientFiles`.
    pub path: PathBuf,
    pub settings: Settings,
    /// Kafka, as this user reaches it.
    pub site: Site,
    /// The command has chosen the password.
    pub is_generated: bool,
    text: String,
    pub to_write: Vec<PathBuf>,
    pub to_create: Option<(ScramHash, Credentials)>,
    /// Kafka has the user of `to_create` already.
    pub replaces_password: bool,
}

impl Account {
    /// `is_known_source`: a mirror of the standby copies from the cluster that the administrator's file leads to.
    pub async fn plan(task: &Task, kafka: &mut Kafka, is_known_source: bool) -> Result<Account, Failure> {
        let ClientFiles { main, shared, is_main_lent } = ClientFiles::of(&task.standby)?;
        // A cluster file that the operator has written wins. Otherwise `keys/` does, if Kafka accepts it.
        let mut written = None;
        for file in shared.iter().chain([&main]) {
            if changes::read(file)?.is_some_and(|text| !may_replace(&text)) {
                written = Some(file.clone());
            }
        }
        let (is_own, path) = (written.is_some(), written.unwrap_or_else(|| main.clone()));
        let paths =
            Vec::from_iter(task.keys.iter().map(|keys| keys.join(IN_KEYS)).chain([main]).chain(shared));
        let mut found: Vec<Account> = Vec::new();
        for file in paths.iter().filter(|file| if **file == path { is_own || !is_main_lent } else { !is_own })
        {
            found.extend(Account::read(&task.standby, kafka, file, is_known_source)?);
        }
        let mut account = match found.iter().find(|account| !account.is_generated) {
            Some(own) if task.new_password => {
                let why = format!("the command has not chosen the credentials in {}", own.path.display());
                return Err(refusal(
                    &why,
                    "Change them at Kafka and in that file, and leave out --new-password",
                ));
            }
            _ if task.new_password || found.is_empty() => Account::generate(task, kafka, &path).await?,
            _ => Account::accepted(task, kafka, found).await?,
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
        for file in paths {
            if changes::read(&file)?.is_none_or(|text| may_replace(&text) && text != account.text) {
                account.to_write.push(file);
            }
        }
        Ok(Account { path, ..account })
    }

    fn new(user: Option<String>, path: &Path, settings: Settings, site: Site, text: String) -> Account {
        let (path, is_generated) = (path.to_owned(), has_heading(&text, GENERATED));
        let (to_write, to_create, replaces_password) = Default::default();
        Account { user, path, settings, site, is_generated, text, to_write, to_create, replaces_password }
    }

    /// Takes the addresses and the trusted certificates from the administrator's file.
    fn routed(
        source: &str,
        user: Option<String>,
        path: &Path,
        mut settings: Settings,
        kafka: &Kafka,
    ) -> Result<Account, Failure> {
        settings.retain(|key, _| !SHARED_KEYS.contains(&key.as_str()));
        settings.extend(shared(&kafka.settings));
        settings.insert(BOOTSTRAP_SERVERS.to_owned(), kafka.session.site().bootstrap());
        let keys: Properties = settings.iter().collect();
        let site = Site::unwritten(source, path.to_owned(), &keys)?;
        Ok(Account::new(user, path, settings, site, properties_text(GENERATED, &keys)))
    }

    async fn generate(task: &Task, kafka: &mut Kafka, path: &Path) -> Result<Account, Failure> {
        let (user, source, file) = (task.standby.mirror_user(), &task.standby.source.name, path.display());
        let hash = match kafka.entrance().await? {
            Entrance::Anonymous => return Account::routed(source, None, path, Settings::new(), kafka),
            Entrance::Scram(hash) => hash,
            Entrance::Other => {
                return Err(refusal(
                    &format!(
                        "the command cannot create a user at {source}. That needs Kafka 2.7 or later, and a listener \
                         that offers SCRAM without a client certificate"
                    ),
                    &format!(
                        "Get credentials for the mirror as for any application, write its client file to {file}, and \
                         set `user` in [source] to {PRINCIPAL}"
                    ),
                ));
            }
        };
        let replaces_password = kafka.users().await?.contains(&user);
        if replaces_password && !task.new_password {
            return Err(refusal(
                &format!(
                    "{source} has a user {user} already, and a new password would lock out whoever uses it"
                ),
                &format!(
                    "If it is this standby's user, get the current keys/{IN_KEYS}, copy its client file to {file}, or \
                     add --new-password. Otherwise set `user` in [source] to another name"
                ),
            ));
        }
        let password =
            fresh_nonce().ok_or_else(|| Failure::refused("the operating system gives no random numbers"))?;
        let options = [("username", user.as_str()), ("password", password.as_str())];
        let login = Settings::from([
            (JAAS.to_owned(), Jaas::write(Jaas::module_of(hash.mechanism()), options.into_iter())),
            (MECHANISM.to_owned(), hash.mechanism().to_string()),
        ]);
        let to_create = Some((hash, Credentials::new(&user, &password)));
        Ok(Account {
            to_create,
            replaces_password,
            ..Account::routed(source, Some(user), path, login, kafka)?
        })
    }

    /// `None`: there is no such file.
    fn read(
        standby: &Standby,
        kafka: &Kafka,
        path: &Path,
        is_known_source: bool,
    ) -> Result<Option<Account>, Failure> {
        let Some(text) = changes::read(path)? else { return Ok(None) };
        let (site, file) = (Site::of_file(&standby.source.name, path.to_owned())?, path.display());
        let settings = site.mirror_configs()?;
        if is_same_client(&settings, &kafka.settings) {
            let why = format!(
                "{file} has the credentials of Kafka's administrator, and the mirror would store them"
            );
            return Err(refusal(&why, ELSEWHERE));
        }
        let user = user_in_acls(&settings, standby.mirror_user(), standby.source.user.is_some()).map_err(
            |other| {
                refusal(
                    &format!("{file} has the credentials of {other}, and not of {}", standby.mirror_user()),
                    &format!(
                        "{ELSEWHERE}. If the mirror is to use them, set `user` in [source] to {PRINCIPAL}"
                    ),
                )
            },
        )?;
        let is_same_kafka = is_known_source || site.has_one_of(kafka.session.site().addresses());
        let [own, other] =
            [&settings, &kafka.settings].map(|keys| keys.get(PROTOCOL).map(|name| name.trim()));
        // With another protocol, the administrator uses a listener at which these credentials would not work.
        if has_heading(&text, GENERATED) && is_same_kafka && own == other {
            let routed = Account::routed(&standby.source.name, user.clone(), path, settings.clone(), kafka)?;
            if routed.text != text && routed.settings != settings {
                return Ok(Some(routed));
            }
        }
        // The copy names no other file, so it works on any machine.
        let text =
            if may_replace(&text) { text } else { properties_text(COPIED, &settings.iter().collect()) };
        Ok(Some(Account::new(user, path, settings, site, text)))
    }

    /// The first account that Kafka accepts.
    async fn accepted(task: &Task, kafka: &mut Kafka, found: Vec<Account>) -> Result<Account, Failure> {
        let mut rejected = None;
        for account in found {
            match cluster_id(&mut account.site.session(task.timeout)?).await {
                Ok(id) if Some(&id) == kafka.metadata.cluster_id.as_ref() => return Ok(account),
                Ok(_) => {
                    let file = account.path.display();
                    return Err(refusal(
                        &format!("{file} leads to another cluster than the administrator's file"),
                        ELSEWHERE,
                    ));
                }
                Err(failure @ Failure::TimedOut(_)) => return Err(failure),
                Err(rejection) => rejected = rejected.or(Some((account, rejection))),
            }
        }
        let (account, rejection) = rejected.ok_or_else(|| Failure::not_told("the mirror's user"))?;
        // An earlier run may have ended between the file and the user.
        let password = account.settings.get(JAAS).and_then(|text| Credentials::of_jaas(text).ok());
        let is_same_kafka = account.site.has_one_of(kafka.session.site().addresses());
        let to_create = scram_hash(&account.settings).zip(password).filter(|_| is_same_kafka);
        if to_create.is_none() || kafka.users().await?.contains(&task.standby.mirror_user()) {
            let advice = match account.is_generated {
                true => {
                    "If a colleague has changed the password, get the current keys/. Otherwise add --new-password"
                }
                false => "Correct that file",
            };
            return Err(refusal(&format!("{} does not work: {rejection}", account.path.display()), advice));
        }
        Ok(Account { to_create, ..account })
    }

    pub fn works(&self) -> bool {
        self.to_create.is_none()
    }

    /// The files come first, so that Kafka never has a password that nobody knows.
    pub async fn carry_out(&self, kafka: &mut Kafka) -> Result<(), Failure> {
        for path in &self.to_write {
            match write_private(path, &self.text) {
                // A deployment may get its `keys/` read-only.
                Err(why) if *path != self.path => eprintln!("warning: {why}"),
                written => written?,
            }
        }
        match &self.to_create {
            Some((hash, credentials)) => user::create(&mut kafka.session, *hash, credentials).await,
            None => Ok(()),
        }
    }
}

fn has_heading(text: &str, heading: &str) -> bool {
    text.lines().next().and_then(|line| line.strip_prefix("# ")) == Some(heading)
}

pub(super) fn may_replace(text: &str) -> bool {
    has_heading(text, GENERATED) || has_heading(text, COPIED)
}

fn scram_hash(settings: &Settings) -> Option<ScramHash> {
    Mechanism::parse(settings.get(MECHANISM)?)?.scram_hash()
}

/// `is_chosen`: the standby's file names `wanted`. The error is whose credentials these are instead.
pub(super) fn user_in_acls(
    settings: &Settings,
    wanted: String,
    is_chosen: bool,
) -> Result<Option<String>, String> {
    match user_of(settings) {
        Some(found) if found == ANONYMOUS => Ok(None),
        Some(found) if found == wanted => Ok(Some(wanted)),
        // Only Kafka knows which name a certificate, a token or an API key gets.
        _ if is_chosen && scram_hash(settings).is_none() => Ok(Some(wanted)),
        other => Err(other.unwrap_or_else(|| "another user".to_owned())),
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
        .map_err(|why| cli_support::failure::and(why, advice))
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

pub(super) fn is_same_client(one: &Settings, other: &Settings) -> bool {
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
    fn an_api_key_may_differ_from_its_principal_but_a_scram_user_may_not() {
        let user = |mechanism: &str, is_chosen| {
            let mut settings = client("APIKEY", "1");
            settings.insert(MECHANISM.to_owned(), mechanism.to_owned());
            user_in_acls(&settings, "sa-1".to_owned(), is_chosen)
        };
        assert_eq!(user("PLAIN", true), Ok(Some("sa-1".to_owned())));
        assert!(user("PLAIN", false).is_err() && user("SCRAM-SHA-512", true).is_err());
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
