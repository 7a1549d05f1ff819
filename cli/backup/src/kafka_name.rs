//! How one flag names Apache Kafka: by a client file, by a cluster's name, or by its brokers.

use std::path::Path;

use clap::Args;
use cli_support::failure::Failure;
use cli_support::site::Site;
use cli_support::{command_config, target};

const SERVERS_FLAG: &str = "--bootstrap-server";

// For `#[command(flatten)]`, beside the flag that takes FILE|NAME|HOST:PORT.
#[derive(Args, Clone, Debug)]
pub struct KafkaServers {
    /// Kafka's brokers as HOST:PORT[,HOST:PORT], for a client file without bootstrap.servers. It wins over that key.
    #[arg(long, value_name = "HOST:PORT")]
    pub bootstrap_server: Option<String>,
}

impl KafkaServers {
    /// `name` is the value of `flag`.
    pub fn site(&self, name: &str, flag: &str) -> Result<Site, Failure> {
        let given = self.bootstrap_server.as_deref();
        let given = given.map(|servers| target::parse(servers, SERVERS_FLAG, false)).transpose()?;
        let path = Path::new(name);
        let looks_like_path = !name.contains("://") && (name.contains('/') || name.ends_with(".properties"));
        if !(path.is_file() || looks_like_path) {
            return match given {
                None => Site::parse(name, flag),
                Some(_) if name.contains(':') => Err(Failure::usage(format!(
                    "both {flag} and {SERVERS_FLAG} name brokers. Leave out {SERVERS_FLAG}"
                ))),
                Some(addresses) => Ok(Site::parse(name, flag)?.through(addresses)),
            };
        }
        let addresses = if given.is_some() { given } else { command_config::addresses(path, flag)? };
        let addresses = addresses.ok_or_else(|| {
            Failure::usage(format!("{flag}: {name} lacks bootstrap.servers. Add {SERVERS_FLAG} HOST:PORT"))
        })?;
        // A later message about the file would name --command-config.
        command_config::security(path, flag)?;
        Ok(Site::at(addresses).with_client_file(Some(path)))
    }
}
