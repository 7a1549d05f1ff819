//! `kagami standby init`: looks at a running Kafka, and writes the TOML file that describes a fitting *standby*: a
//! Kagami cluster that mirrors this Kafka for disaster recovery. The other `standby` commands build it from that file.

mod listeners;
mod proposal;
mod screen;
mod settings;
mod sizing;
mod survey;
mod text;

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use clap::Args;
use cli_support::failure::Failure;
use cli_support::mirror::selection::Selection;
use cli_support::{dry_run, output, terminal};
use common::config::mirror::acls::SOURCE_SUPER_USERS;
use common::config::mirror::topics::StandingPatterns;
use common::config::mirror::validate_mirror_config;
use common::words;
use kagami_mirror::compatibility::source_check::left_out;
use serde_json::json;

use self::survey::Survey;
use self::text::{Choices, Learned};
use super::file::Standby;
use super::kafka::{Kafka, user_of};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami standby init berlin.toml --source kafka-admin.properties",
    "kagami standby init backup.toml --source kafka-admin.properties --one-machine backup-1 --topic 'orders.*'",
))]
pub struct InitArguments {
    /// The file to write. Its name, without .toml, becomes the name of the standby.
    file: PathBuf,
    #[command(flatten)]
    choices: Choices,
    /// Seconds that the command waits for Kafka.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,
    /// Look at Kafka, and show the file instead of writing it.
    #[arg(long)]
    dry_run: bool,
}

pub async fn run(arguments: InitArguments) -> Result<(), Failure> {
    let InitArguments { file, choices, timeout, dry_run } = arguments;
    let (name, shown) = (file.file_stem().unwrap_or_default().to_string_lossy(), file.display());
    // The folder of the nodes gets the standby's name, so the file needs another one.
    if file.extension().is_none_or(|extension| extension != "toml") {
        return Err(Failure::usage(format!(
            "{shown}: give a name that ends with .toml, such as berlin.toml"
        )));
    }
    if file.exists() && !dry_run {
        return Err(Failure::refused(format!(
            "{shown} exists, and is not replaced. To look at Kafka again, add --dry-run"
        )));
    }
    let text_with = |learned: &Learned| choices.text(&name, learned, &|path| seen_from(&file, path));
    let selection = Selection::lenient(&choices.topic)?;
    let standby = Standby::parse(&text_with(&Learned::default())).map_err(|why| {
        Failure::usage(format!("{shown} was not written, because it would be wrong in {why}"))
    })?;

    let (bootstrap, timeout) = (choices.bootstrap_server.as_deref(), Duration::from_secs(timeout));
    let mut kafka = Box::pin(Kafka::open(&choices.source, bootstrap, "--bootstrap-server", timeout)).await?;
    selection.require_matches(kafka.topic_names(), &format!("of {}", choices.source_name))?;
    let chosen = selection.choose(kafka.topic_names());
    let of_clients = kafka.metadata.topics.iter().filter(|topic| !topic.is_internal);
    let names = of_clients.filter_map(|topic| Some(topic.name.as_ref()?.as_str()));
    let others = Vec::from_iter(names.filter(|name| !chosen.contains(*name)));
    println!(
        "{} has {} and {}. The mirror will copy {}.",
        choices.source_name,
        words::count(kafka.metadata.brokers.len(), "broker"),
        words::count(chosen.len() + others.len(), "topic"),
        if others.is_empty() {
            "all".to_owned()
        } else {
            format!("{}, and not {}", words::number(chosen.len()), words::some_of(&others))
        },
    );
    let patterns = StandingPatterns::parse(&choices.topic.join(","), "");
    let own =
        Vec::from_iter(others.iter().filter(|name| patterns.as_ref().is_some_and(|it| it.leaves_out(name))));
    if !own.is_empty() {
        println!("Left out are {}.", left_out(&own));
    }
    let mut survey = Box::pin(Survey::make(&mut kafka, &chosen)).await;
    survey.drop_refused_settings(&text_with(&Learned::default()));
    screen::show(&survey, if choices.brokers.is_empty() { 3 } else { choices.brokers.len() });

    if choices.one_machine.is_some() && choices.bucket.is_none() {
        eprintln!(
            "warning: without --bucket, the machine has the only copy, and no restore points are written"
        );
    }

    if choices.is_backup() {
        println!(
            "The machine is judged as a backup. If it must be ready for a failover, remove mirror.purpose from the file."
        );
    }

    let administrator =
        user_of(&kafka.settings).filter(|user| survey.users.iter().any(|users| users.contains(user)));
    if let Some(user) = &administrator {
        println!(
            "The standby will not get Kafka's administrator, {user}. No application should use that user."
        );
    }
    let mut super_users = None;
    if survey.hides_super_users && !choices.is_backup() {
        let source = &choices.source_name;
        if !dry_run && terminal::is_attended() {
            super_users = ask_for_super_users(source).await;
        }
        if super_users.is_none() {
            println!("{source} hides its super users. `kagami status` will warn until you name them.");
        }
    }
    let unneeded = Vec::from_iter(administrator.into_iter().chain([standby.mirror_user()]));
    let text = text_with(&Learned { unneeded, with_quotas: survey.lists_quotas, super_users });
    let text = format!("{text}{}{}", settings::tables(&survey.settings), survey.proposal.text());
    let text = text + &survey.connections.text();
    if !survey.settings.is_empty() {
        let (source, keys) = (&choices.source_name, words::some_of(survey.settings.keys()));
        println!("The standby gets these broker settings of {source}: {keys}.");
    }
    output::fields(json!({ "file": shown.to_string(), "content": text }));
    if dry_run {
        println!("\n{text}");
        return dry_run::done(&format!("This would be {shown}."), json!({}));
    }
    File::create_new(&file)
        .and_then(|mut new| new.write_all(text.as_bytes()))
        .map_err(|error| Failure::refused(format!("cannot write {shown}: {error}")))?;
    let [up, apply] = ["up", "apply"]
        .map(|verb| output::next(format!("kagami standby {verb} {}", words::quoted(&shown.to_string()))));
    let has_examples = choices.brokers.is_empty() && choices.one_machine.is_none();
    println!("\nWrote {shown}. Nothing was changed at {}.", choices.source_name);
    println!("  To try the standby on this machine, run: {up}");
    println!(
        "  For the real machines, {}run: {apply}",
        if has_examples { "enter them in [nodes], and " } else { "" }
    );
    Ok(())
}

/// `None`: the operator will answer later.
async fn ask_for_super_users(source: &str) -> Option<String> {
    output::show_unseen();
    eprintln!(
        "\nA super user needs no ACL at {source}, so the standby would refuse it. Kafka does not show its super users."
    );
    loop {
        eprint!("Type the value of super.users in Kafka's config, or none. To answer later, press Enter: ");
        let answer = terminal::read_line().await.filter(|answer| !answer.is_empty())?;
        match validate_mirror_config(SOURCE_SUPER_USERS, &answer) {
            Ok(()) => return Some(answer),
            Err(why) => eprintln!("{why}"),
        }
    }
}

/// The paths in a standby's file start from that file's directory.
fn seen_from(file: &Path, path: &Path) -> String {
    let [file, path] = [file, path].map(|path| absolute(path).unwrap_or_else(|_| path.to_owned()));
    file.parent()
        .and_then(|directory| path.strip_prefix(directory).ok())
        .unwrap_or(&path)
        .display()
        .to_string()
}
