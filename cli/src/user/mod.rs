//! `kagami user`: the SCRAM users of a cluster. All verbs but `import` also work at Apache Kafka.

pub mod import;
mod password;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::target::ServerTarget;
use cli_support::{dry_run, output};
use common::metadata::scram::check_name;
use common::security::sasl::scram::{DEFAULT_ITERATIONS, STORED_ITERATIONS};
use common::security::sasl::{Credentials, Mechanism, ScramHash, Stretch, fresh_nonce};
use common::words;
use protocol::ErrorCode;
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::describe_user_scram_credentials_request::UserName;
use protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use protocol::mirror::credentials::COPIED_BY_TAG;
use serde_json::{Value, json};

use self::password::PasswordSource;

#[derive(Subcommand)]
pub enum UserCommand {
    /// List the SCRAM users, with their mechanisms and iterations.
    #[command(after_help = examples!(
        "kagami user list --cluster berlin",
        "kagami user list --bootstrap-server berlin-1:9092 -o json",
    ))]
    List {
        #[command(flatten)]
        target: ServerTarget,
    },
    /// Show the credentials of one user. Exit code 1 if the user has none.
    #[command(after_help = examples!(
        "kagami user describe --cluster berlin --user shop",
        "kagami user describe --cluster berlin --user shop -o json",
    ))]
    Describe {
        #[command(flatten)]
        target: ServerTarget,
        /// The name, without User: before it.
        #[arg(long, value_name = "NAME", value_parser = user_name)]
        user: String,
    },
    /// Create a user. At a terminal, the command asks for the password.
    #[command(after_help = examples!(
        "kagami user create --cluster berlin --user shop",
        "kagami user create --cluster berlin --user shop --mechanism SCRAM-SHA-256 --password-file shop.password",
    ))]
    Create(NewPassword),
    /// Give a user a new password. At a terminal, the command asks for the password.
    #[command(after_help = examples!(
        "kagami user alter --cluster berlin --user shop",
        "kagami user alter --cluster berlin --user shop --iterations 8192 --password-stdin",
    ))]
    Alter(NewPassword),
    /// Delete the credentials of a user. Its ACLs, quotas and open connections stay.
    #[command(after_help = examples!(
        "kagami user delete --cluster berlin --user shop --dry-run",
        "kagami user delete --cluster berlin --user shop --mechanism SCRAM-SHA-256",
    ))]
    Delete {
        #[command(flatten)]
        target: ServerTarget,
        /// The name, without User: before it.
        #[arg(long, value_name = "NAME", value_parser = user_name)]
        user: String,
        /// Only the credential of SCRAM-SHA-256, or of SCRAM-SHA-512.
        #[arg(long, value_parser = mechanism)]
        mechanism: Option<ScramHash>,
        #[arg(long, help = dry_run::HELP)]
        dry_run: bool,
    },
    /// Import the SCRAM users of Apache Kafka from its metadata files. The users keep their passwords.
    #[command(after_help = examples!(
        "kagami user import --cluster berlin --kafka-metadata /var/lib/kafka/data --dry-run",
        "kagami user import --cluster berlin --kafka-metadata __cluster_metadata-0 --allow-user shop",
    ))]
    Import(import::Import),
}

#[derive(Args)]
pub struct NewPassword {
    #[command(flatten)]
    target: ServerTarget,
    /// The name, without User: before it.
    #[arg(long, value_name = "NAME", value_parser = user_name)]
    user: String,
    /// SCRAM-SHA-256, SCRAM-SHA-512, or both with a comma. The default is SCRAM-SHA-512 for a new user, and else all
    /// mechanisms that the user has.
    #[arg(long, value_delimiter = ',', value_parser = mechanism)]
    mechanism: Vec<ScramHash>,
    /// 4096 to 16384. The default is 4096 for a new credential, and else the number that the credential has.
    #[arg(long, value_name = "NUMBER", value_parser = iterations)]
    iterations: Option<u32>,
    #[command(flatten)]
    source: PasswordSource,
    #[arg(long, help = dry_run::HELP)]
    dry_run: bool,
}

fn user_name(text: &str) -> Result<String, String> {
    check_name(text).map(|()| text.to_owned()).map_err(|why| why.to_string())
}

fn mechanism(text: &str) -> Result<ScramHash, &'static str> {
    let known = Mechanism::parse(&text.to_ascii_uppercase()).and_then(Mechanism::scram_hash);
    known.ok_or("allowed are SCRAM-SHA-256 and SCRAM-SHA-512")
}

fn iterations(text: &str) -> Result<u32, String> {
    let allowed = text.parse().ok().filter(|number| STORED_ITERATIONS.contains(number));
    allowed.ok_or_else(|| format!("allowed are {} to {}", STORED_ITERATIONS.start(), STORED_ITERATIONS.end()))
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Credential {
    user: String,
    hash: ScramHash,
    iterations: u32,
    /// The mirror that has copied the credential.
    mirror: Option<String>,
}

fn as_value(credentials: &[Credential]) -> Value {
    let one = |it: &Credential| {
        let mechanism = it.hash.mechanism().name();
        json!({ "user": it.user, "mechanism": mechanism, "iterations": it.iterations, "mirror": it.mirror })
    };
    credentials.iter().map(one).collect()
}

fn mechanisms(credentials: &[Credential]) -> String {
    words::some_of(credentials.iter().map(|it| it.hash.mechanism()))
}

/// `None`: of all users.
async fn credentials_of(session: &mut Session, user: Option<&str>) -> Result<Vec<Credential>, Failure> {
    let users = user.map(|user| vec![UserName::default().with_name(user.to_owned().into())]);
    let response = session.call(DescribeUserScramCredentialsRequest::default().with_users(users)).await?;
    Failure::check("users", response.error_code, response.error_message.as_deref())?;
    let mut found = Vec::new();
    for result in response.results.iter().filter(|it| it.error_code != ErrorCode::ResourceNotFound.code()) {
        let user = result.user.as_str();
        Failure::check(&format!("user {user}"), result.error_code, result.error_message.as_deref())?;
        for info in &result.credential_infos {
            let hash = ScramHash::from_wire_code(info.mechanism)
                .ok_or_else(|| Failure::refused(format!("user {user} has an unknown mechanism")))?;
            let mirror = info.unknown_tagged_fields.get(&COPIED_BY_TAG);
            found.push(Credential {
                user: user.to_owned(),
                hash,
                iterations: info.iterations.unsigned_abs(),
                mirror: mirror.map(|name| String::from_utf8_lossy(name).into_owned()),
            });
        }
    }
    found.sort();
    Ok(found)
}

pub async fn names(session: &mut Session) -> Result<BTreeSet<String>, Failure> {
    Ok(credentials_of(session, None).await?.into_iter().map(|it| it.user).collect())
}

async fn of_existing(session: &mut Session, user: &str) -> Result<Vec<Credential>, Failure> {
    let found = credentials_of(session, Some(user)).await?;
    if found.is_empty() {
        return Err(Failure::refused(format!("user {user} does not exist: see `kagami user list`")));
    }
    Ok(found)
}

pub async fn run(command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::List { target } => show(&credentials_of(&mut target.session()?, None).await?),
        UserCommand::Describe { target, user } => show(&of_existing(&mut target.session()?, &user).await?),
        UserCommand::Create(new) => set_password(&new, true).await,
        UserCommand::Alter(new) => set_password(&new, false).await,
        UserCommand::Delete { target, user, mechanism, dry_run } => {
            delete(&mut target.session()?, &user, mechanism, dry_run).await
        }
        UserCommand::Import(import) => import::run(&import).await,
    }
}

fn show(credentials: &[Credential]) -> Result<(), Failure> {
    if output::is_json() {
        return output::print_json(&as_value(credentials));
    }
    let row = |it: &Credential| {
        let origin =
            it.mirror.as_ref().map_or_else(|| "operator".to_owned(), |name| format!("mirror {name}"));
        let user = it.user.replace(char::is_control, "?");
        vec![user, it.hash.mechanism().to_string(), it.iterations.to_string(), origin]
    };
    output::print_table(
        &["user", "mechanism", "iterations", "origin"],
        credentials.iter().map(row).collect(),
    );
    Ok(())
}

async fn set_password(new: &NewPassword, is_creation: bool) -> Result<(), Failure> {
    let user = new.user.as_str();
    if is_creation && user.starts_with("User:") {
        return Err(Failure::usage("--user: give the name without User: before it"));
    }
    // A file is read also in a dry run, but nobody should type a password in vain.
    let given = new.source.given(new.dry_run).await?;
    let mut session = new.target.session()?;
    let old = match is_creation {
        true => credentials_of(&mut session, Some(user)).await?,
        false => of_existing(&mut session, user).await?,
    };
    if is_creation && !old.is_empty() {
        return Err(Failure::refused(format!(
            "user {user} exists. To set a password or to add a mechanism, use `kagami user alter`"
        )));
    }
    let hashes = match (&new.mechanism[..], is_creation) {
        ([], true) => BTreeSet::from([ScramHash::Sha512]),
        ([], false) => old.iter().map(|it| it.hash).collect(),
        (named, _) => named.iter().copied().collect(),
    };
    let wanted = Vec::from_iter(hashes.iter().map(|&hash| {
        let kept = old.iter().find(|it| it.hash == hash).map(|it| it.iterations);
        let iterations = new.iterations.or(kept).unwrap_or(DEFAULT_ITERATIONS);
        Credential { user: user.to_owned(), hash, iterations, mirror: None }
    }));
    let only_adds = !is_creation && old.iter().all(|it| !hashes.contains(&it.hash));
    for it in old.iter().filter(|_| !only_adds) {
        if !hashes.contains(&it.hash) {
            eprintln!("warning: the old password of {user} still works with {}", it.hash.mechanism());
        } else if let Some(mirror) = &it.mirror {
            eprintln!(
                "warning: mirror {mirror} will no longer update the {} credential",
                it.hash.mechanism()
            );
        }
    }
    dry_run::require_alter(&mut session, false).await?;
    let (named, fields) = (mechanisms(&wanted), json!({ "user": user, "credentials": as_value(&wanted) }));
    if new.dry_run {
        let change = match (is_creation, only_adds) {
            (true, _) => "be created",
            (false, true) => "get another mechanism",
            (false, false) => "get a new password",
        };
        return dry_run::done(&format!("User {user} would {change} ({named})."), fields);
    }
    let password = match given {
        Some(password) => password,
        None => password::ask(user).await?,
    };
    session.renew();
    let credentials = Credentials::new(user, password.expose());
    for it in &wanted {
        store(&mut session, it, &credentials).await?;
    }
    if only_adds {
        let kept = mechanisms(&old);
        return output::done(
            &format!("Added {named} to user {user}. Its password for {kept} is unchanged."),
            fields,
        );
    }
    let done = if is_creation { "Created user" } else { "Changed the password of user" };
    output::done(&format!("{done} {user} ({named})."), fields)
}

/// Replaces a credential that exists, so the caller looks first.
pub async fn create(
    session: &mut Session,
    hash: ScramHash,
    credentials: &Credentials,
) -> Result<(), Failure> {
    let user = credentials.user().to_owned();
    store(session, &Credential { user, hash, iterations: DEFAULT_ITERATIONS, mirror: None }, credentials)
        .await
}

async fn store(session: &mut Session, wanted: &Credential, credentials: &Credentials) -> Result<(), Failure> {
    let salt =
        fresh_nonce().ok_or_else(|| Failure::refused("the operating system gives no random numbers"))?;
    let stretch = Stretch { hash: wanted.hash, salt: salt.into_bytes(), iterations: wanted.iterations };
    let upsertion = ScramCredentialUpsertion::default()
        .with_name(wanted.user.clone().into())
        .with_mechanism(wanted.hash.wire_code())
        .with_iterations(i32::try_from(wanted.iterations).unwrap_or(i32::MAX))
        .with_salted_password(stretch.run(credentials).expose().to_vec().into())
        .with_salt(stretch.salt.into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
    change(session, wanted, request).await
}

async fn delete(
    session: &mut Session,
    user: &str,
    only: Option<ScramHash>,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let mut doomed = of_existing(session, user).await?;
    doomed.retain(|it| only.is_none_or(|hash| it.hash == hash));
    if doomed.is_empty() {
        return Err(Failure::refused(format!("user {user} has no credential for this mechanism")));
    }
    if let Some(mirror) = doomed.iter().find_map(|it| it.mirror.as_ref()) {
        eprintln!(
            "warning: while mirror {mirror} runs, it copies the user again. Delete it at the source too"
        );
    }
    let (named, fields) = (mechanisms(&doomed), json!({ "user": user, "credentials": as_value(&doomed) }));
    if is_dry_run {
        dry_run::require_alter(session, false).await?;
        return dry_run::done(&format!("User {user} would lose its credentials ({named})."), fields);
    }
    for it in &doomed {
        let deletion = ScramCredentialDeletion::default()
            .with_name(user.to_owned().into())
            .with_mechanism(it.hash.wire_code());
        change(session, it, AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]))
            .await?;
    }
    output::done(&format!("Deleted the credentials of user {user} ({named})."), fields)
}

/// Kafka's request can change only one credential of a user.
async fn change(
    session: &mut Session,
    credential: &Credential,
    request: AlterUserScramCredentialsRequest,
) -> Result<(), Failure> {
    let what = format!("user {} ({})", credential.user, credential.hash.mechanism());
    let changed = session.change(&what, request).await?;
    let result = changed.response.results.first().ok_or_else(|| Failure::not_told(&what))?;
    // The request whose answer was lost has deleted the credential.
    if changed.after_lost_answer && result.error_code == ErrorCode::ResourceNotFound.code() {
        return Ok(());
    }
    Failure::check(&what, result.error_code, result.error_message.as_deref())
}
