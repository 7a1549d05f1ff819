//! How a client secures its connections.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::Mutex;

use super::aws::IamAccount;
use super::kerberos::KerberosAccount;
use super::token::TokenAccount;
use crate::config::security::issued::{AWS_MSK_IAM, GSSAPI, OAUTHBEARER};
use crate::config::security::outgoing::{ClientConfig, LoginConfig, LoginMethod};
use crate::config::{ConfigError, Properties};
use crate::security::reach::{Forbidden, SourceAccess};
use crate::security::sasl::{Credentials, Mechanism, SaltedPassword, Stretch};
use crate::security::tls::TlsContext;

/// The default is PLAINTEXT. Clones share the certificates, the salted password, and what an issuer has given.
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub(super) tls: Option<TlsContext>,
    pub(super) account: Option<Arc<Account>>,
}

impl Security {
    pub fn new(tls: Option<TlsContext>, login: Option<LoginConfig>) -> Security {
        Security { tls, account: login.map(|config| Arc::new(Account::with_password(config))) }
    }

    /// From Kafka's client keys. Reads the files that the keys name, or the system's root certificates.
    pub fn of_client(properties: &Properties) -> Result<Security, ConfigError> {
        let ClientConfig { tls, login } = ClientConfig::read(properties)?;
        let tls = tls.map(TlsContext::client).transpose()?;
        Ok(Security { tls, account: login.map(Account::new).transpose()?.map(Arc::new) })
    }

    /// The same TLS and mechanism for another user. `None` unless that mechanism is SCRAM, which sends no password.
    pub fn for_scram_user(&self, credentials: Credentials) -> Option<Security> {
        let Account::Password(account) = self.account.as_deref()? else { return None };
        let mechanism = account.config.mechanism;
        matches!(mechanism, Mechanism::ScramSha256 | Mechanism::ScramSha512)
            .then(|| Security::new(self.tls.clone(), Some(LoginConfig { mechanism, credentials })))
    }

    pub fn has_password(&self) -> bool {
        self.account.is_some()
    }
}

pub(super) enum Account {
    Password(PasswordAccount),
    Token(TokenAccount),
    Iam(IamAccount),
    Kerberos(KerberosAccount),
}

impl Account {
    fn new(method: LoginMethod) -> Result<Account, ConfigError> {
        Ok(match method {
            LoginMethod::Password(config) => Account::with_password(config),
            LoginMethod::Token(config) => Account::Token(TokenAccount::new(config)?),
            LoginMethod::Iam(config) => Account::Iam(IamAccount::new(config)),
            LoginMethod::Kerberos(config) => Account::Kerberos(KerberosAccount::new(config)),
        })
    }

    fn with_password(config: LoginConfig) -> Account {
        Account::Password(PasswordAccount { config, salted: Arc::default() })
    }

    pub fn mechanism(&self) -> &'static str {
        match self {
            Account::Password(account) => account.config.mechanism.name(),
            Account::Iam(account) if !account.config.as_bearer => AWS_MSK_IAM,
            Account::Token(_) | Account::Iam(_) => OAUTHBEARER,
            Account::Kerberos(_) => GSSAPI,
        }
    }

    /// The owner of a mirror may send the owner's secrets anywhere, but not what belongs to the broker.
    pub fn check_host(&self, access: &SourceAccess, host: &str, address: IpAddr) -> Result<(), Forbidden> {
        let (hosts, refusal) = match self {
            Account::Iam(account) if account.config.needs_identity_of_machine() => {
                (&access.aws_hosts, Forbidden::AwsIdentity)
            }
            Account::Kerberos(_) => (&access.kerberos_hosts, Forbidden::Keytab),
            Account::Password(_) | Account::Token(_) | Account::Iam(_) => return Ok(()),
        };
        if hosts.lists(host, address) { Ok(()) } else { Err(refusal) }
    }
}

pub(super) struct PasswordAccount {
    pub config: LoginConfig,
    /// The newest result of PBKDF2. All brokers of a cluster tell the same salt.
    salted: Arc<Mutex<Option<(Stretch, SaltedPassword)>>>,
}

impl PasswordAccount {
    /// The computation owns the lock. So a server that tells a new salt each time keeps at most one thread busy, and
    /// the result is kept even if the caller has given up. `None`: the runtime shuts down.
    pub async fn salted_password(&self, stretch: Stretch) -> Option<SaltedPassword> {
        let mut newest = self.salted.clone().lock_owned().await;
        if let Some((_, salted)) = newest.as_ref().filter(|(known, _)| *known == stretch) {
            return Some(salted.clone());
        }
        let credentials = self.config.credentials.clone();
        let compute = move || {
            let salted = stretch.run(&credentials);
            *newest = Some((stretch, salted.clone()));
            salted
        };
        tokio::task::spawn_blocking(compute).await.ok()
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.mechanism())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::security::sasl::{Credentials, Mechanism};

    /// While the only blocking thread is busy, nothing but the kept result can answer.
    #[test]
    fn a_salted_password_is_computed_once_and_on_another_thread() {
        let mechanism = Mechanism::ScramSha256;
        let stretch =
            |salt| Stretch { hash: mechanism.scram_hash().unwrap(), salt: vec![salt], iterations: 4096 };
        let config = LoginConfig { mechanism, credentials: Credentials::new("u", "p") };
        let account = PasswordAccount { config, salted: Arc::default() };
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        runtime.block_on(async {
            assert!(account.salted_password(stretch(1)).await.is_some());
            let (_release, held) = std::sync::mpsc::channel::<()>();
            tokio::task::spawn_blocking(move || held.recv());
            assert!(account.salted_password(stretch(1)).now_or_never().is_some());
            assert!(account.salted_password(stretch(2)).now_or_never().is_none());
        });
    }
}
