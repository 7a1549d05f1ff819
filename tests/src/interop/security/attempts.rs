//! One JVM makes many attempts with Kafka's clients. `scripts/interop/Attempts.java` lists the verbs.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::process::Command;

use crate::foreign::script;
use crate::process::Conversation;
use crate::secured::{Access, ClientSettings, Protocol};

/// The longest attempt sends a gigabyte.
const LIMIT: Duration = Duration::from_secs(300);
pub const DONE: &str = "done";
pub const CLUSTER_DENIED: &str = "ClusterAuthorizationException";
pub const TOPIC_DENIED: &str = "TopicAuthorizationException";

pub struct Java(Conversation);

impl Java {
    pub fn start() -> Result<Java> {
        let mut command = Command::new(script("interop/java.sh"));
        command.arg("Attempts");
        Conversation::start("Attempts.java", command).map(Java)
    }

    pub async fn attempt(
        &mut self,
        at: &Access,
        protocol: Protocol,
        settings: &ClientSettings,
        line: &str,
    ) -> Result<String> {
        let file = at.write_settings("attempt.properties", settings)?;
        self.0.ask(&format!("{} {} {line}", at.bootstrap(protocol), file.display()), LIMIT).await
    }

    /// The user logs in over SASL_SSL.
    pub async fn expect(&mut self, at: &Access, user: &str, line: &str, expected: &str) -> Result<()> {
        let found = self.attempt(at, Protocol::SaslSsl, &at.settings(Protocol::SaslSsl, user)?, line).await?;
        ensure!(found == expected, "{user}, {line}: {found} instead of {expected}");
        Ok(())
    }
}
