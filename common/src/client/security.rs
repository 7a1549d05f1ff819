//! How a client secures its connections.

use std::fmt;
use std::sync::Arc;

use tokio::sync::Mutex;

use crate::config::security::outgoing::{ClientConfig, LoginConfig};
use crate::config::{ConfigError, Properties};
use crate::security::sasl::{SaltedPassword, Stretch};
use crate::security::tls::TlsContext;

/// The default is PLAINTEXT. Clones share the certificates and the salted password.
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub(super) tls: Option<TlsContext>,
    pub(super) account: Option<Arc<Account>>,
}

impl Security {
    pub fn new(tls: Option<TlsContext>, login: Option<LoginConfig>) -> Security {
        Security { tls, account: login.map(|config| Arc::new(Account { config, salted: Arc::default() })) }
    }

    /// From Kafka's client keys. Reads the files that the keys name, or the system's root certificates.
    pub fn of_client(properties: &Properties) -> Result<Security, ConfigError> {
        let ClientConfig { tls, login } = ClientConfig::read(properties)?;
        Ok(Security::new(tls.map(TlsContext::client).transpose()?, login))
    }

    pub fn has_password(&self) -> bool {
        self.account.is_some()
    }
}

pub(super) struct Account {
    pub config: LoginConfig,
    /// The newest result of PBKDF2. All brokers of a cluster tell the same salt.
    salted: Arc<Mutex<Option<(Stretch, SaltedPassword)>>>,
}

impl Account {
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
        self.config.fmt(f)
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
        let account = Account { config, salted: Arc::default() };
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
