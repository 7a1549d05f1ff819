//! `kagami mirror create`: the brokers check the source, then the mirror is made. The command may be repeated.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use cli_support::admin::configs::visible_configs;
use cli_support::admin::gather::settled_verdict;
use cli_support::admin::{text, was_found};
use cli_support::arguments::key_values;
use cli_support::failure::Failure;
use cli_support::mirror::check::{Checks, check_source, require_kagami};
use cli_support::mirror::choice::NameArgument;
use cli_support::mirror::creation::{Purpose, create, require_same};
use cli_support::mirror::wish::Wish;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::target::AnyTarget;
use cli_support::{command_config, dry_run, output};
use common::config::client_file::{BOOTSTRAP_SERVERS, without_schemes};
use common::config::mirror::synchronous::{AUTOMATIC_FAILOVER, MODE};
use common::config::mirror::topics::INCLUDE;
use common::words;
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::command::Access;
use kagami_report::status::mirror_findings::start_patterns;
use kagami_report::status::verdict::{Verdict, code};
use protocol::mirror::DescribeMirrorsRequest;
use serde_json::json;

use super::add::add_new_topics;
use super::swapped::advice_to_create;
use super::synchronous::tell_of_mode;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror create --cluster berlin --mirror dr --source paris --topic 'orders-.*' --dry-run",
    "kagami mirror create --cluster berlin --mirror dr --source paris-1:9093 --mirror-config login.properties",
))]
pub struct CreateArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    argument: NameArgument,
    /// The name of the new mirror.
    #[arg(long, value_name = "NAME", required_unless_present = "name")]
    mirror: Option<String>,
    /// The source's brokers as HOST:PORT[,HOST:PORT], or a name as for --cluster.
    #[arg(long, value_name = "HOST:PORT|NAME")]
    source: String,
    /// A client properties file for the source, used instead of the named cluster's credentials. The command sends the
    /// certificates and keys that it names to the cluster.
    #[arg(long, value_name = "FILE")]
    mirror_config: Option<PathBuf>,
    /// A mirror config; may be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE")]
    configs: Vec<String>,
    /// Copy the topics with this name or pattern, also those that the source gets later; may be repeated.
    #[arg(long, value_name = "REGEX", num_args = 1..)]
    topic: Option<Vec<String>>,
    /// Create the mirror even if a check fails.
    #[arg(long)]
    force: bool,
    #[arg(long, help = dry_run::HELP)]
    dry_run: bool,
}

impl CreateArguments {
    fn wish(&self) -> Result<Wish, Failure> {
        // The cluster judges addresses.
        let named =
            (!self.source.contains(':')).then(|| Site::parse(&self.source, "--source")).transpose()?;
        let source = named.as_ref().map_or_else(|| without_schemes(&self.source), Site::bootstrap);
        let mut given = BTreeMap::from_iter(key_values(&self.configs)?);
        if let Some(value) = given.insert(BOOTSTRAP_SERVERS.to_owned(), source.clone())
            && without_schemes(&value) != source
        {
            return Err(Failure::usage(format!(
                "--config {BOOTSTRAP_SERVERS}={value}: --source names another address, {source}"
            )));
        }
        let configs = match (named, &self.mirror_config) {
            (_, Some(path)) => command_config::of_new_mirror(path, "--mirror-config", given)?,
            (Some(site), None) => site.mirror_configs_with(given)?,
            (None, None) => given,
        };
        Wish::new(
            self.argument.name.clone().or_else(|| self.mirror.clone()).unwrap_or_default(),
            configs,
            self.topic.clone(),
        )
    }
}

pub async fn run(arguments: CreateArguments) -> Result<(), Failure> {
    let wish = arguments.wish()?;
    let mirror = &wish.mirror;
    output::fields(json!({ "mirror": mirror, "created": false }));
    let mut session = arguments.target.session()?;
    let stored = visible_configs(&mut session, mirror).await?;
    if let Err(refusal) = require_kagami(&session) {
        let Ok(source) = Site::parse(&arguments.source, "--source") else { return Err(refusal) };
        let source = source.with_client_file(arguments.mirror_config.as_deref());
        let topics = arguments.topic.as_deref().unwrap_or_default();
        let advice = Box::pin(advice_to_create(session.site(), &source, mirror, topics)).await;
        return Err(Failure::refused(format!("{refusal}{advice}")));
    }
    // A repeated call needs the source only for topics and secrets.
    let is_decided = stored.as_ref().is_some_and(|stored| {
        !wish.differences(stored, true).is_empty() || (wish.patterns.is_empty() && !wish.has_secrets())
    });
    let mut checks =
        if is_decided { Checks::default() } else { checked(&mut session, &wish, &arguments).await? };
    let has_same_login = checks.has_same_login == Some(true);
    let has_patterns = stored.as_ref().is_some_and(|stored| stored.contains_key(INCLUDE));
    let stopped = if has_patterns { Box::pin(stopped_patterns(&mut session, mirror)).await? } else { None };
    output::fields(json!({ "patterns_stopped": stopped.is_some() }));
    if let Some(stored) = &stored {
        let absent = words::some_of(checks.leave_to_patterns(stored, stopped.is_some())?);
        if !absent.is_empty() {
            println!("These topics are absent here, and the command leaves them to the patterns: {absent}");
        }
    }
    let names: Vec<&str> = checks.new_topics().into_iter().map(|topic| topic.name.as_str()).collect();
    let topics = words::count(names.len(), "topic");
    if let Some(mode) = wish.configs.get(MODE).filter(|_| stored.is_none()) {
        tell_of_mode(&session, Some(mode), wish.configs.get(AUTOMATIC_FAILOVER));
    }
    let flags = session.site().flags();
    let tell_of_stop = || stopped.iter().for_each(|patterns| print_stop(&flags, mirror, patterns));
    if arguments.dry_run {
        let state = match &stored {
            Some(stored) => require_same(&wish, stored, has_same_login).map(|()| "exists already")?,
            None => "would be created",
        };
        let more = if checks.topics.is_some() { format!(", and would get {topics}") } else { String::new() };
        let would_add = (checks.topics.is_some() || wish.patterns.is_empty()).then_some(&names);
        tell_of_stop();
        return dry_run::done(&format!("Mirror {mirror} {state}{more}."), json!({ "would_add": would_add }));
    }
    let created = create(&mut session, &wish, has_same_login, Purpose::Ordinary).await?;
    output::fields(json!({ "created": created }));
    match created {
        true => println!("Created mirror {mirror}."),
        false => println!("Mirror {mirror} exists already, with these configs."),
    }
    tell_of_stop();
    if wish.patterns.is_empty() {
        return Ok(());
    }
    let added = add_new_topics(&mut session, mirror, &checks, created).await;
    added.map_err(|failure| if created { after_creation(failure) } else { failure })?;
    if !names.is_empty() && checks.verdict().is_ok() {
        Box::pin(print_verdict(&mut session, mirror)).await;
    }
    let look = output::next(session.site().status_command());
    let later = if stopped.is_some() { "" } else { " The brokers add each new topic that matches." };
    output::done(
        &format!("Added {topics}.{later} To follow the copying, run: {look}"),
        json!({ "added": names }),
    )
}

/// The first copy can take days, so the command waits only for the first checks. The mirror exists whatever they find.
async fn print_verdict(session: &mut Session, mirror: &str) {
    use ReasonCode::{
        CatchingUp, Coordinator, GroupOffsetsAwaited, NotChecked, NotKnown, Preparing, SourceAccessHidden,
        SyncJoining,
    };
    let is_checked = |verdict: &Verdict| {
        !verdict
            .reasons()
            .iter()
            .any(|reason| matches!(code(reason), Some(Coordinator | NotKnown | Preparing)))
    };
    match settled_verdict(session, mirror, is_checked).await {
        Ok(verdict) => {
            output::fields(json!({ "readiness": verdict.as_value() }));
            // The check of the permissions has named a missing one.
            let lasting = verdict.only(|reason| {
                !matches!(
                    code(reason),
                    Some(
                        CatchingUp
                            | GroupOffsetsAwaited
                            | NotChecked
                            | Preparing
                            | SourceAccessHidden
                            | SyncJoining
                    )
                )
            });
            let found = lasting.findings();
            if !found.is_empty() {
                println!("{}", cli_support::findings::text(&found, &session.site().access()));
            }
        }
        Err(why) => println!("not checked: how the copy differs from its source: {why}"),
    }
}

pub(super) async fn stopped_patterns(session: &mut Session, mirror: &str) -> Result<Option<String>, Failure> {
    let mirror_names = Some(vec![text(mirror)]);
    let request = DescribeMirrorsRequest { mirror_names, summary_only: true, ..Default::default() };
    let what = format!("mirror {mirror}");
    let described = session.call(request).await?.mirrors.pop().ok_or_else(|| Failure::not_told(&what))?;
    // A denial must not pass for patterns that run.
    was_found(&what, described.error_code, described.error_message.as_deref())?;
    Ok(described.stopped_patterns.map(|patterns| patterns.to_string()))
}

/// The command does not start the patterns by itself: a script may repeat the command after a real failover.
fn print_stop(flags: &str, mirror: &str, patterns: &str) {
    println!(
        "A failover has stopped the patterns of mirror.topics.include, so the brokers add no new topic."
    );
    let access = Access { flags: flags.to_owned(), ..Access::default() };
    for command in start_patterns(mirror, patterns) {
        println!("  {}  # {}", output::next(command.line(&access)), command.purpose);
    }
}

fn after_creation(failure: Failure) -> Failure {
    let Failure::Refused(why) = failure else { return failure };
    Failure::refused(format!(
        "the mirror was created, but no topic was added: {why}. When the cause is gone, the brokers add the topics"
    ))
}

async fn checked(session: &mut Session, wish: &Wish, arguments: &CreateArguments) -> Result<Checks, Failure> {
    let mut checks = match check_source(session, &wish.mirror, Some(&wish.configs), &wish.patterns).await {
        Err(Failure::TimedOut(why)) if arguments.force => {
            session.renew();
            Checks::not_made(why)
        }
        checks => checks?,
    };
    let lacks_key = Box::pin(checks.lacks_master_key(session, &wish.configs)).await;
    checks.print();
    output::fields(json!({ "checks": checks.as_value() }));
    checks.require_other_cluster(&wish.mirror)?;
    match checks.verdict() {
        Err(failed) if lacks_key => Err(failed),
        Err(failed) if !arguments.force => {
            Err(Failure::refused(format!("{failed}. To go on anyway: --force")))
        }
        _ => Ok(checks),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_of_the_topics_does_not_deny_the_new_mirror() {
        let said = after_creation(Failure::refused("mirror m: t: why")).to_string();
        assert!(
            said.starts_with("the mirror was created, but no topic was added: mirror m: t: why"),
            "{said}"
        );
        assert_eq!(after_creation(Failure::timed_out("no answer")).to_string(), "timed out: no answer");
    }
}
