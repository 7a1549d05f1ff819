//! `kagami user import`. The command reads Kafka's files, and the cluster decides what becomes of each credential.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use cli_support::admin::configs::of_all_mirrors;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use cli_support::target::ServerTarget;
use cli_support::terminal::Consent;
use cli_support::{dry_run, output};
use common::config::mirror::users::is_excluded;
use common::process::concurrent::spawn_blocking;
use common::process::kafka_metadata::{self, KafkaUsers};
use common::security::sasl::ScramHash;
use common::words;
use protocol::ApiKey;
use protocol::mirror::ImportScramCredentialsRequest;
use protocol::mirror::credentials::{
    CREDENTIALS_IN_A_REQUEST, ImportOutcome, ImportResult, StoredCredential,
};
use serde_json::{Value, json};

use super::{Credential, credentials_of};

const READ_ATTEMPTS: usize = 4;
const PAUSE_BETWEEN_READS: Duration = Duration::from_millis(150);

#[derive(Args)]
pub struct Import {
    #[command(flatten)]
    target: ServerTarget,
    /// The metadata.log.dir of a Kafka node in KRaft mode, or the __cluster_metadata-0 in it. The node may be running.
    #[arg(long, value_name = "DIRECTORY")]
    kafka_metadata: PathBuf,
    /// Import this user even if that replaces a credential, or if it is a super user or a node's user. May be repeated.
    #[arg(long, value_name = "NAME")]
    allow_user: Vec<String>,
    /// Leave this user out. May be repeated.
    #[arg(long, value_name = "NAME")]
    exclude_user: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

/// What the cluster has answered for each credential.
pub struct Outcomes<'a>(Vec<(&'a StoredCredential, ImportResult)>);

impl Outcomes<'_> {
    pub fn with(&self, wanted: &[ImportOutcome]) -> Vec<&str> {
        let chosen = self.0.iter().filter(|(_, result)| wanted.contains(&result.outcome));
        chosen.map(|(credential, _)| credential.user.as_str()).collect()
    }

    fn print(&self) {
        let row = |(credential, result): &(&StoredCredential, ImportResult)| {
            let user = credential.user.replace(char::is_control, "?");
            vec![
                user,
                mechanism(credential),
                credential.iterations.to_string(),
                describe(result).1.to_owned(),
            ]
        };
        output::print_table(&["user", "mechanism", "iterations", "action"], self.0.iter().map(row).collect());
    }

    fn as_value(&self) -> Value {
        let one = |(credential, result): &(&StoredCredential, ImportResult)| {
            json!({
                "user": credential.user.as_str(),
                "mechanism": mechanism(credential),
                "iterations": credential.iterations,
                "outcome": describe(result).0,
                "reason": result.message.as_deref(),
            })
        };
        self.0.iter().map(one).collect()
    }
}

impl AtStake for Outcomes<'_> {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for user in self.with(&[ImportOutcome::Replaced]) {
            stakes.fact(format!("a credential of {user} would be replaced"));
        }
        stakes
    }
}

fn mechanism(credential: &StoredCredential) -> String {
    let known = ScramHash::from_wire_code(credential.mechanism);
    known.map_or_else(|| credential.mechanism.to_string(), |hash| hash.mechanism().to_string())
}

/// For programs, and for people.
fn describe(result: &ImportResult) -> (&'static str, &str) {
    match result.outcome {
        ImportOutcome::Added => ("added", "add"),
        ImportOutcome::Replaced => ("replaced", "replace"),
        ImportOutcome::Unchanged => ("unchanged", "none: this cluster has the same credential"),
        ImportOutcome::Exists => {
            ("exists", "skip: this cluster has another credential, so the password may have changed")
        }
        ImportOutcome::Privileged => ("privileged", "skip: a super user or a node's user in this cluster"),
        ImportOutcome::NamedByAcl | ImportOutcome::Refused => {
            ("refused", result.message.as_deref().unwrap_or("refused"))
        }
    }
}

pub async fn run(import: &Import) -> Result<(), Failure> {
    let site = import.target.site()?;
    let KafkaUsers { mut credentials, written_ms } = read(&import.kafka_metadata).await?;
    let users = BTreeSet::from_iter(credentials.iter().map(|it| it.user.as_str()));
    for (flag, named) in [("--allow-user", &import.allow_user), ("--exclude-user", &import.exclude_user)] {
        if let Some(unknown) = named.iter().find(|it| !users.contains(it.as_str())) {
            let why = format!("{flag}: Kafka's metadata has no user {unknown}. Nothing was changed");
            return Err(Failure::usage(why));
        }
    }
    let age = match written_ms {
        Some(ms) => format!("Kafka wrote the last record at {}", words::rfc3339(ms)),
        None => "The directory has no log, so these are the users of `kafka-storage.sh format`. If the node has ever \
                 run, they may be out of date: copy the whole directory again"
            .to_owned(),
    };
    println!("Kafka's metadata has {}. {age}.", words::count(users.len(), "SCRAM user"));
    let at_kafka = BTreeSet::from_iter(
        credentials
            .iter()
            .filter_map(|it| Some((it.user.to_string(), ScramHash::from_wire_code(it.mechanism)?))),
    );
    credentials.retain(|it| !import.exclude_user.iter().any(|user| user == it.user.as_str()));

    let mut session = import.target.session()?;
    let preview = send(&mut session, &import.allow_user, &credentials, true).await?;
    preview.print();
    output::fields(json!({ "written": written_ms.map(words::rfc3339), "credentials": preview.as_value() }));
    tell_of_others(&mut session, &at_kafka).await;
    let changes = [ImportOutcome::Added, ImportOutcome::Replaced];
    Box::pin(tell_of_excluded(&mut session, &preview)).await;
    let mut outcomes = preview;
    if !import.consent.dry_run && !outcomes.with(&changes).is_empty() {
        let question = ("the cluster's name", site.name());
        let asked = import.consent.ask(&mut session, question, outcomes, async |session, _| {
            send(session, &import.allow_user, &credentials, true).await
        });
        asked.await?;
        outcomes = send(&mut session, &import.allow_user, &credentials, false).await?;
        output::fields(json!({ "credentials": outcomes.as_value() }));
    }

    let differing = BTreeSet::from_iter(outcomes.with(&[ImportOutcome::Exists]));
    if !differing.is_empty() {
        println!(
            "Skipped, and the password may differ from Kafka's: {}. To take Kafka's password, add --allow-user NAME.",
            words::some_of(&differing)
        );
    }
    let skipped = BTreeSet::from_iter(outcomes.with(&[ImportOutcome::Privileged]));
    if !skipped.is_empty() {
        println!("Skipped: {}. To import such a user, add --allow-user NAME.", words::some_of(&skipped));
    }
    let [added, replaced] = changes.map(|outcome| outcomes.with(&[outcome]).len());
    match import.consent.dry_run {
        true => dry_run::done(&format!("Credentials to add: {added}, to replace: {replaced}."), json!({}))?,
        false => println!("Credentials added: {added}, replaced: {replaced}."),
    }
    match BTreeSet::from_iter(outcomes.with(&[ImportOutcome::Refused])) {
        refused if refused.is_empty() => Ok(()),
        refused => Err(Failure::refused(format!(
            "the cluster refuses credentials of {}. Create these users with `kagami user create`",
            words::some_of(refused)
        ))),
    }
}

/// The import belongs to no mirror, and scripts rely on it to take these users too.
async fn tell_of_excluded(session: &mut Session, preview: &Outcomes<'_>) {
    let mirrors = of_all_mirrors(session).await;
    let mut users = BTreeSet::from_iter(preview.with(&[ImportOutcome::Added]));
    users.retain(|user| !mirrors.is_empty() && mirrors.values().all(|configs| is_excluded(configs, user)));
    if !users.is_empty() {
        let flags = Vec::from_iter(users.iter().map(|user| words::flag("--exclude-user", user)));
        eprintln!(
            "warning: this also imports users that are in mirror.users.exclude. To leave them out, add: {}",
            flags.join(" ")
        );
    }
}

/// Kafka may have deleted these credentials since an earlier import. All are named, because each one gives access.
async fn tell_of_others(session: &mut Session, at_kafka: &BTreeSet<(String, ScramHash)>) {
    match credentials_of(session, None).await {
        Ok(mut others) => {
            others.retain(|it| !at_kafka.contains(&(it.user.clone(), it.hash)));
            output::fields(json!({ "only_in_this_cluster": super::as_value(&others) }));
            if !others.is_empty() {
                let name = |it: &Credential| {
                    format!("{} ({})", it.user.replace(char::is_control, "?"), it.hash.mechanism())
                };
                println!("Only in this cluster: {}.", Vec::from_iter(others.iter().map(name)).join(", "));
                println!(
                    "They keep their access. If Kafka has deleted one, delete it with `kagami user delete`."
                );
            }
        }
        Err(why) => {
            eprintln!("warning: whether this cluster has users that Kafka has deleted is not known: {why}")
        }
    }
    session.renew();
}

pub async fn read(directory: &Path) -> Result<KafkaUsers, Failure> {
    let mut attempts = 1;
    loop {
        let directory = directory.to_owned();
        let read = spawn_blocking(move || kafka_metadata::read(&directory)).await;
        match read.map_err(|error| Failure::refused(error.to_string()))? {
            Err(error) if error.may_pass() && attempts < READ_ATTEMPTS => attempts += 1,
            read => return read.map_err(|error| Failure::refused(format!("{error}. Nothing was changed"))),
        }
        tokio::time::sleep(PAUSE_BETWEEN_READS).await;
    }
}

pub async fn send<'a>(
    session: &mut Session,
    allowed_users: &[String],
    credentials: &'a [StoredCredential],
    validate_only: bool,
) -> Result<Outcomes<'a>, Failure> {
    let mut outcomes = Vec::new();
    for some in credentials.chunks(CREDENTIALS_IN_A_REQUEST) {
        let request = ImportScramCredentialsRequest {
            credentials: some.to_vec(),
            allowed_users: allowed_users.iter().map(|user| user.clone().into()).collect(),
            validate_only,
            ..Default::default()
        };
        let response = match session.change("the import", request).await {
            Ok(changed) => changed.response,
            Err(_) if session.lacks(ApiKey::ImportScramCredentials) => {
                return Err(Failure::refused("only a Kagami cluster can import users"));
            }
            Err(failure) => return Err(failure),
        };
        Failure::check("the import", response.error_code, response.error_message.as_deref())?;
        if response.results.len() != some.len() {
            return Err(Failure::not_told("a credential"));
        }
        outcomes.extend(some.iter().zip(response.results));
    }
    Ok(Outcomes(outcomes))
}
