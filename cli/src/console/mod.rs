//! `kagami console`: the status as a web page, with forms for a failover, a pause and a resume.
//!
//! The console makes the same calls as the other verbs, and needs nothing in the daemons. It must stay usable while a
//! cluster is lost. So a task takes a *look* at each cluster once a second, and the first page shows the newest look
//! from memory. A *view* is all clusters as one user sees them. With `--sign-in`, each visitor has a view of their own.
//!
//! - `server` checks each request with `access`. `sign_in` and `sessions` keep the visitors.
//! - `watching` and `background` keep what a `view` has `seen`, `chart` the lag over time, and `surveys` the groups.
//! - `reading` gathers what a page needs, `pages` makes the HTML, and `actions` carries out the forms.
//!
//! The invariant: only the clusters decide what a user may see and do, and old data never passes for the present.

mod access;
mod actions;
mod background;
mod certificate;
mod chart;
mod pages;
mod reading;
mod seen;
mod server;
mod sessions;
mod sign_in;
mod surveys;
mod view;
mod watching;

use std::fs::{self, File};
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use clap::Args;
use cli_support::failure::Failure;
use cli_support::site::Site;
use cli_support::{interrupt, output};
use common::network::Entrance;
use common::network::http::{self, HttpLimits};
use common::process::concurrent::join_all;
use common::security::Secret;
use common::security::sasl::Credentials;
use common::security::tls::TlsContext;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use access::{Access, Key};
use sessions::Sessions;
use sign_in::SignedIn;
use view::View;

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
    /// The address to listen on. Any address but loopback needs --certificate and --key, with --password-file or
    /// --sign-in.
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
    /// Ask each visitor for their own SCRAM user. Its permissions apply, and the history names it.
    #[arg(long, conflicts_with = "password_file")]
    sign_in: bool,
    /// A host name under which browsers reach the console. May be repeated.
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,
    /// Write the address into this file, which only this user can read, and print it without its token.
    #[arg(long, value_name = "FILE")]
    address_file: Option<PathBuf>,
}

/// Whom a request acts as.
#[derive(Clone)]
struct Visitor {
    view: Arc<View>,
    form_token: Secret,
}

struct Console {
    access: Access,
    is_read_only: bool,
    /// With the users of the cluster files. Without `--sign-in`, all visitors share it.
    own: Visitor,
    sessions: std::sync::Mutex<Sessions<SignedIn>>,
    started: Instant,
    /// Passwords wait for their check one at a time.
    login_turn: Mutex<()>,
}

impl Console {
    fn sessions(&self) -> MutexGuard<'_, Sessions<SignedIn>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn visitor(&self, cookies: &[Secret]) -> Option<Visitor> {
        match self.access.key {
            Key::OwnUser => {
                self.sessions().find(cookies, self.started.elapsed()).map(|it| it.visitor.clone())
            }
            Key::Token(_) | Key::Password(_) => {
                cookies.contains(&self.access.session).then(|| self.own.clone())
            }
        }
    }
}

impl ConsoleCommand {
    fn check_address(&self) -> Result<(), Failure> {
        let (listen, asks_password) = (self.listen, self.password_file.is_some() || self.sign_in);
        if !listen.ip().is_loopback() && (self.certificate.is_none() || !asks_password) {
            return Err(Failure::usage(format!(
                "other machines can reach {listen}, so the console needs --certificate and --key, with --password-file \
                 or --sign-in. Or leave --listen out, and use a tunnel: ssh -L 9480:127.0.0.1:9480 HOST"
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

    fn entry_key(&self, sites: &[Site]) -> Result<Key, Failure> {
        if self.sign_in {
            for site in sites {
                let security = site.clone().with_user(Credentials::new("", "")).security();
                security.map_err(|why| Failure::usage(format!("--sign-in: {why}")))?;
            }
            return Ok(Key::OwnUser);
        }
        let Some(path) = &self.password_file else { return Ok(Key::Token(random())) };
        let text = read(path)?;
        let first = text.lines().next().map(|line| common::text::require_decoded(line, 1)).transpose();
        match first.map_err(|why| Failure::usage(format!("--password-file: {why}")))? {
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

/// A new file takes the place of the old one, which others may be able to read.
fn write_privately(path: &Path, text: &str) -> std::io::Result<()> {
    let next = path.with_added_extension(Uuid::new_v4().simple().to_string());
    File::options().write(true).create_new(true).mode(0o600).open(&next)?.write_all(text.as_bytes())?;
    fs::rename(&next, path).inspect_err(|_| drop(fs::remove_file(&next)))
}

fn random() -> Secret {
    Secret::new(Uuid::new_v4().simple().to_string())
}

pub async fn run(command: ConsoleCommand) -> Result<(), Failure> {
    command.check_address()?;
    let (sites, tls) = (command.sites()?, command.tls()?);
    let key = command.entry_key(&sites)?;
    let cannot_serve =
        |error| Failure::refused(format!("cannot serve at {} (see --listen): {error}", command.listen));
    let socket = TcpListener::bind(command.listen).await.map_err(cannot_serve)?;
    let bound = socket.local_addr().map_err(cannot_serve)?;
    let place = command.host.first().map_or(bound.to_string(), |host| format!("{host}:{}", bound.port()));
    let hosts = command.host.iter().cloned().chain([bound.ip().to_string()]).collect();
    let access = Access { key, session: random(), hosts, port: bound.port(), has_tls: tls.is_some() };
    let (view, observers) = View::open(sites, None).await?;
    let view = Arc::new(view);
    announce(&access, &place, command.address_file.as_deref())?;
    let console = Arc::new(Console {
        access,
        is_read_only: command.read_only,
        own: Visitor { view: view.clone(), form_token: random() },
        sessions: Default::default(),
        started: Instant::now(),
        login_turn: Mutex::default(),
    });
    let renewals = certificate::follow_files(tls.clone());
    let looking = view.clusters.iter().zip(observers);
    let looking = join_all(looking.map(|(watched, observer)| view.follow(watched, observer)));
    let sources = join_all(view.clusters.iter().map(|watched| background::ask_sources(&view, watched)));
    let entrance =
        tls.map_or_else(|| Entrance::plaintext("console"), |tls| Entrance::with_tls("console", tls));
    tokio::select! {
        () = http::serve(socket, entrance, server::router(console.clone()), LIMITS) => Ok(()),
        () = renewals => Ok(()),
        _ = looking => Ok(()),
        () = sign_in::expire_sessions(&console) => Ok(()),
        _ = sources => Ok(()),
    }
}

fn announce(access: &Access, place: &str, file: Option<&Path>) -> Result<(), Failure> {
    let bare = format!("{}://{place}/", access.scheme());
    let whole = match &access.key {
        Key::Token(token) => format!("{bare}?token={}", token.expose()),
        Key::Password(_) | Key::OwnUser => bare.clone(),
    };
    let address = match file {
        Some(path) => {
            write_privately(path, &format!("{whole}\n"))
                .map_err(|error| Failure::usage(format!("--address-file: {}: {error}", path.display())))?;
            println!("The console runs at {bare}. Open the address in {}.", path.display());
            bare
        }
        None => {
            println!("Open {whole}");
            whole
        }
    };
    interrupt::last_line("the console has ended. A failover that has begun goes on".to_owned());
    println!("Ctrl-C ends the console.");
    if output::is_json() { output::print_json(&json!({ "address": address })) } else { Ok(()) }
}
