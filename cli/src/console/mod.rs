//! `kagami console`: the status as a web page. The console makes the same calls as the other verbs, and needs nothing
//! in the daemons.
//!
//! `server` checks each request with `access`. `reading` gathers what a page needs, `pages` makes the HTML, and
//! `actions` carries out the forms.

mod access;
mod actions;
mod background;
mod certificate;
mod chart;
mod pages;
mod reading;
mod server;
mod surveys;
mod watching;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use common::network::Entrance;
use common::network::http::{self, HttpLimits};
use common::process::concurrent::join_all;
use common::security::Secret;
use common::security::tls::TlsContext;
use futures::future::try_join_all;
use protocol::mirror::describe_mirrors::DescribedMirror;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use uuid::Uuid;

use crate::failure::Failure;
use crate::site::Site;
use crate::status::known_source;
use crate::{interrupt, output};
use access::{Access, Key};
use pages::failover::Run;
use watching::{Watched, keep_looking};

const SHORTEST_PASSWORD: usize = 12;
/// The events of a page last long, and the browser opens them again. It also sends the cookies of all other ports.
const LIMITS: HttpLimits = HttpLimits {
    connections: 256,
    head_bytes: 64 << 10,
    timeout: Duration::from_secs(3600),
    uses_reserve: false,
};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami console --cluster berlin --cluster paris",
    "kagami console --cluster localhost:9092 --listen 127.0.0.1:8080 --read-only"
))]
pub struct ConsoleCommand {
    /// A cluster to show: the name of its file, or its brokers. May be repeated [default: $KAGAMI_CLUSTER].
    #[arg(long, value_name = "NAME|HOST:PORT")]
    cluster: Vec<String>,
    /// The address to listen on. Any address but loopback needs --certificate, --key and --password-file.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:9480")]
    listen: SocketAddr,
    /// Show no button, and refuse each change.
    #[arg(long)]
    read_only: bool,
    /// The console's certificate chain, as PEM.
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// The certificate's private key, as PEM. May be the same file.
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// Ask visitors for the password in the first line of this file.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// A host name under which browsers reach the console. May be repeated.
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,
}

struct Console {
    access: Access,
    is_read_only: bool,
    clusters: Vec<Watched>,
    /// The newest failover of each cluster and mirror.
    failovers: Mutex<BTreeMap<(String, String), watch::Receiver<Run>>>,
    /// Passwords are checked one at a time.
    login_turn: Mutex<()>,
}

impl Console {
    fn cluster(&self, name: &str) -> Option<&Watched> {
        self.clusters.iter().find(|watched| watched.site.name() == name)
    }

    /// A watched cluster, or else the cluster whose file names the source.
    fn source_of(&self, mirror: &DescribedMirror) -> Option<Site> {
        let id = mirror.source_cluster_id.as_deref();
        let is_source = |other: &&Watched| id.is_some() && other.seen().cluster_id.as_deref() == id;
        self.clusters.iter().find(is_source).map(|other| other.site.clone()).or_else(|| known_source(mirror))
    }
}

impl ConsoleCommand {
    fn check_address(&self) -> Result<(), Failure> {
        let listen = self.listen;
        if !listen.ip().is_loopback() && (self.certificate.is_none() || self.password_file.is_none()) {
            return Err(Failure::usage(format!(
                "other machines can reach {listen}, so the console needs --certificate, --key and --password-file. \
                 Or leave --listen out, and use a tunnel: ssh -L 9480:127.0.0.1:9480 HOST"
            )));
        }
        if listen.ip().is_unspecified() && self.host.is_empty() {
            return Err(Failure::usage(format!(
                "with --listen {listen}, give the name that browsers use as --host"
            )));
        }
        Ok(())
    }

    fn sites(&self) -> Result<Vec<Site>, Failure> {
        let default = std::env::var("KAGAMI_CLUSTER").ok().filter(|_| self.cluster.is_empty());
        let names: Vec<&String> = self.cluster.iter().chain(&default).collect();
        if names.is_empty() {
            return Err(Failure::usage("name a cluster: give --cluster NAME or --cluster HOST:PORT"));
        }
        names.into_iter().map(|name| Site::parse(name, "--cluster")).collect()
    }

    fn tls(&self) -> Result<Option<TlsContext>, Failure> {
        let (Some(certificate), Some(key)) = (&self.certificate, &self.key) else { return Ok(None) };
        certificate::load(certificate, key).map(Some)
    }

    fn entry_key(&self) -> Result<Key, Failure> {
        let Some(path) = &self.password_file else { return Ok(Key::Token(random())) };
        match read(path)?.lines().next() {
            Some(password) if password.len() >= SHORTEST_PASSWORD => {
                if password.trim() != password {
                    eprintln!(
                        "warning: --password-file: the password begins or ends with a space, which visitors must type too"
                    );
                }
                Ok(Key::Password(Secret::new(password)))
            }
            _ => Err(Failure::usage(format!(
                "--password-file: the first line needs {SHORTEST_PASSWORD} characters"
            ))),
        }
    }
}

fn read(path: &Path) -> Result<String, Failure> {
    common::process::properties_file::read_text(path)
        .map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

fn random() -> Secret {
    Secret::new(Uuid::new_v4().simple().to_string())
}

pub async fn run(command: ConsoleCommand) -> Result<(), Failure> {
    command.check_address()?;
    let (sites, tls, key) = (command.sites()?, command.tls()?, command.entry_key()?);
    let cannot_serve =
        |error| Failure::refused(format!("cannot serve at {} (see --listen): {error}", command.listen));
    let socket = TcpListener::bind(command.listen).await.map_err(cannot_serve)?;
    let bound = socket.local_addr().map_err(cannot_serve)?;
    let place = command.host.first().map_or(bound.to_string(), |host| format!("{host}:{}", bound.port()));
    let hosts = command.host.iter().cloned().chain([bound.ip().to_string()]).collect();
    let access = Access {
        key,
        session: random(),
        form_token: random(),
        hosts,
        port: bound.port(),
        has_tls: tls.is_some(),
    };
    let begun = try_join_all(sites.into_iter().map(Watched::begin)).await?;
    let (clusters, observers): (Vec<_>, Vec<_>) = begun.into_iter().unzip();
    announce(&access, &place)?;
    let (failovers, login_turn) = Default::default();
    let console =
        Arc::new(Console { access, is_read_only: command.read_only, clusters, failovers, login_turn });
    let renewals = certificate::follow_files(tls.clone());
    let looking = console.clusters.iter().zip(observers);
    let looking = join_all(looking.map(|(watched, observer)| keep_looking(&console, watched, observer)));
    let operations = join_all(console.clusters.iter().map(background::follow_operations));
    let sources =
        join_all(console.clusters.iter().map(|watched| background::identify_sources(&console, watched)));
    let entrance =
        tls.map_or_else(|| Entrance::plaintext("console"), |tls| Entrance::with_tls("console", tls));
    tokio::select! {
        () = http::serve(socket, entrance, server::router(console.clone()), LIMITS) => Ok(()),
        () = renewals => Ok(()),
        _ = looking => Ok(()),
        _ = operations => Ok(()),
        _ = sources => Ok(()),
    }
}

fn announce(access: &Access, place: &str) -> Result<(), Failure> {
    let address = match &access.key {
        Key::Token(token) => format!("{}://{place}/?token={}", access.scheme(), token.expose()),
        Key::Password(_) => format!("{}://{place}/", access.scheme()),
    };
    interrupt::last_line("the console has ended. A failover that has begun goes on".to_owned());
    println!("Open {address}\nCtrl-C ends the console.");
    if output::is_json() { output::print_json(&json!({ "address": address })) } else { Ok(()) }
}
