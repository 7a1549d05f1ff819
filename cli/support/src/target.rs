//! The flags that say which cluster a command speaks to.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, Args};
use common::config::client_file::without_schemes;
use common::config::definition::split_list;

use crate::command_config;
use crate::failure::Failure;
use crate::session::Session;
use crate::site::Site;

const DEFAULT_TIMEOUT_SECONDS: u64 = 60;
const DEFAULT_CLUSTER: &str = "KAGAMI_CLUSTER";
const HEADING: &str = "Cluster";
/// The value of `--cluster` without a name. No file can have this name.
const NO_NAME: &str = "/";

// For a command that needs brokers.
#[derive(Args, Clone, Debug)]
pub struct ServerTarget {
    #[command(flatten)]
    pub common: CommonArgs,
}

// For a command that controllers can answer too.
#[derive(Args, Clone, Debug)]
pub struct AnyTarget {
    #[command(flatten)]
    pub common: CommonArgs,
    /// The controllers to connect to, as HOST:PORT[,HOST:PORT]. Use this if you can reach no broker.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "bootstrap_server", help_heading = HEADING)]
    pub bootstrap_controller: Option<String>,
}

#[derive(Args, Clone, Debug)]
pub struct CommonArgs {
    /// Read NAME.properties from $KAGAMI_CLUSTERS, ~/.config/kagami or /etc/kagami/clusters [default:
    /// $KAGAMI_CLUSTER].
    #[arg(long, value_name = "NAME", action = ArgAction::Set, help_heading = HEADING)]
    cluster: Vec<String>,
    /// The brokers to connect to, as HOST:PORT[,HOST:PORT].
    #[arg(long, value_name = "HOST:PORT", help_heading = HEADING)]
    pub bootstrap_server: Option<String>,
    /// A Kafka client properties file, for example with TLS and SASL settings.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub command_config: Option<PathBuf>,
    /// Seconds until the command gives up [default: 60].
    #[arg(long, value_name = "SECONDS", help_heading = HEADING)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub timeout: Option<u64>,
}

/// For `kagami acl`. As in Kafka's tool, `--cluster` without a name is a resource there.
pub fn also_as_resource(cluster: Arg) -> Arg {
    cluster
        .action(ArgAction::Append)
        .num_args(0..=1)
        .default_missing_value(NO_NAME)
        .help_heading(None::<&str>)
        .help("With NAME: the cluster to ask. Without NAME: the cluster as the resource. Both may be given")
}

impl CommonArgs {
    pub fn has_cluster_as_resource(&self) -> bool {
        self.cluster.iter().any(|name| name == NO_NAME)
    }

    pub fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout.unwrap_or(DEFAULT_TIMEOUT_SECONDS))
    }

    fn site(&self, controllers: Option<&str>) -> Result<Site, Failure> {
        let given = match (&self.bootstrap_server, controllers) {
            (Some(servers), _) => Some(parse(servers, "--bootstrap-server", false)?),
            (None, Some(controllers)) => Some(parse(controllers, "--bootstrap-controller", true)?),
            (None, None) => None,
        };
        let mut names = self.cluster.iter().filter(|name| *name != NO_NAME);
        let (name, None) = (names.next(), names.next()) else {
            return Err(Failure::usage("--cluster: give only one name"));
        };
        let of_file = match (name, &given, &self.command_config) {
            (None, None, Some(path)) => command_config::addresses(path, "--command-config")?,
            _ => None,
        };
        let site = match (name, given) {
            (Some(name), None) => Site::named(name)?,
            (Some(name), Some(addresses)) => Site::named(name)?.through(addresses),
            // Not with the default cluster's file: its password must not go to another cluster.
            (None, Some(addresses)) => Site::at(addresses),
            (None, None) => match std::env::var(DEFAULT_CLUSTER) {
                Ok(name) if !name.is_empty() => {
                    let site = Site::named(&name)?;
                    if of_file.is_some_and(|of_file| !site.has_one_of(&of_file)) {
                        return Err(Failure::usage(format!(
                            "{DEFAULT_CLUSTER} is {name}, but the file of --command-config names other brokers. \
                             Give --cluster NAME or --bootstrap-server HOST:PORT"
                        )));
                    }
                    site
                }
                _ => of_file.map(Site::at).ok_or_else(|| {
                    Failure::usage(format!(
                        "name a cluster: give --cluster NAME or --bootstrap-server HOST:PORT, or set \
                         {DEFAULT_CLUSTER}"
                    ))
                })?,
            },
        };
        Ok(site.with_client_file(self.command_config.as_deref()))
    }
}

impl ServerTarget {
    pub fn site(&self) -> Result<Site, Failure> {
        self.common.site(None)
    }

    pub fn session(&self) -> Result<Session, Failure> {
        self.site()?.session(self.common.timeout())
    }
}

impl AnyTarget {
    pub fn site(&self) -> Result<Site, Failure> {
        self.common.site(self.bootstrap_controller.as_deref())
    }

    pub fn session(&self) -> Result<Session, Failure> {
        self.site()?.session(self.common.timeout())
    }
}

// The second cluster of a command that changes sides.
#[derive(Args, Clone, Debug)]
pub struct FromTarget {
    /// The other cluster: a name as for --cluster, or its brokers as HOST:PORT[,HOST:PORT].
    #[arg(long, value_name = "NAME|HOST:PORT")]
    pub from: String,
    /// Client properties for the other cluster.
    #[arg(long, value_name = "FILE")]
    pub from_config: Option<PathBuf>,
}

impl FromTarget {
    pub fn site(&self) -> Result<Site, Failure> {
        Ok(Site::parse(&self.from, "--from")?.with_client_file(self.from_config.as_deref()))
    }
}

/// Where to connect, and what answers there.
#[derive(Clone, Debug)]
pub struct Addresses {
    pub addresses: Vec<String>,
    pub are_controllers: bool,
}

pub fn parse(list: &str, flag: &str, are_controllers: bool) -> Result<Addresses, Failure> {
    // This comes before the split, because a password may hold a comma. With a port, later messages would show it too.
    if let Some((_, rest)) = list.rsplit_once('@') {
        let shown = format!("[hidden]@{rest}");
        return Err(Failure::usage(format!("{flag}: {shown:?} is not HOST:PORT")));
    }
    let addresses: Vec<String> = split_list(&without_schemes(list)).map(str::to_owned).collect();
    if addresses.is_empty() {
        return Err(Failure::usage(format!("{flag} names no address")));
    }
    for address in &addresses {
        let port = address.rsplit_once(':').and_then(|(host, port)| {
            (!host.is_empty()).then(|| port.parse::<u16>().ok()).flatten().filter(|port| *port > 0)
        });
        if port.is_none() {
            return Err(Failure::usage(format!("{flag}: {address:?} is not HOST:PORT")));
        }
    }
    Ok(Addresses { addresses, are_controllers })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threat_a_login_in_an_address_is_refused_and_not_shown() {
        for list in ["u:canary@host", "u:canary@host:1", "a:1,u:canary,x@canary@host:1"] {
            let told = parse(list, "-", false).unwrap_err().to_string();
            assert!(told.contains("[hidden]@host") && !told.contains("canary"), "{told}");
        }
    }

    #[test]
    fn addresses_need_a_host_and_a_port() {
        assert_eq!(parse("a:1, b:2,", "-", false).unwrap().addresses, ["a:1", "b:2"]);
        for wrong in ["", ",", "a", "a:", ":1", "a:0", "a:70000", "a:b"] {
            assert!(parse(wrong, "-", false).is_err(), "{wrong:?}");
        }
    }
}
