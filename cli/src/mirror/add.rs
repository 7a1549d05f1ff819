//! `kagami mirror add`: topics begin to be mirrored, or begin again. The command may be repeated: topics that the
//! mirror copies already count as done, so an expression adds those that are new at the source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use cli_support::admin::gather::copied_by;
use cli_support::admin::history::{Command, Ended};
use cli_support::admin::metadata::source_topics;
use cli_support::admin::operation::Operation;
use cli_support::admin::wait::{Wanted, watch};
use cli_support::failure::Failure;
use cli_support::mirror::check::{Checks, check_source};
use cli_support::mirror::choice::MirrorChoice;
use cli_support::mirror::selection::Selection;
use cli_support::session::Session;
use cli_support::target::AnyTarget;
use cli_support::terminal::Consent;
use cli_support::{interrupt, output};
use common::names::is_valid_topic_name;
use common::process::clock::{Clock, SystemClock};
use kagami_mirror::operation::dry_run::Preview;
use protocol::mirror::PreviewMirrorOperationRequest as Request;
use protocol::mirror::cut_detail::PREPARING_CUTS;
use protocol::mirror::operations::{Kind, OperationConsent};
use tokio::time::Instant;
use uuid::Uuid;

use super::change::plural;
use super::cuts::{Cuts, lines};
use super::older::OlderConsent;
use super::wait::wait_until;
use super::{plan, preview};
use crate::mirror::results::tell;

/// Without `--wait` the command waits so long for the leaders' cuts, because a partition may wait for ever.
const CUTS_WITHIN: Duration = Duration::from_secs(10);
/// After a `--wait` that has failed, the time is over.
const LAST_LOOK: Duration = Duration::from_secs(2);

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror add --cluster berlin --topic 'orders-.*' --dry-run",
    "kagami mirror add --cluster berlin --mirror dr --topic payments --wait",
))]
pub struct AddArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// A topic at the source, or a regular expression that must match a whole name; may be repeated. If a topic has
    /// exactly this name, only that topic is chosen.
    #[arg(long, value_name = "REGEX", required = true, num_args = 1..)]
    pub topic: Vec<String>,
    /// Wait until all records that the source has now are copied.
    #[arg(long)]
    pub wait: bool,
    /// Delete this cluster's records of compacted topics, and of partitions that wait because they cannot continue from
    /// their log. Then copy them from the source again.
    #[arg(long)]
    pub recopy: bool,
    /// Delete records that were written to this cluster and that the source does not have. Check with --dry-run first.
    #[arg(long)]
    pub delete_local_records: bool,
    /// Delete records even if the brokers cannot save them to salvage files first.
    #[arg(long)]
    no_salvage: bool,
    #[command(flatten)]
    pub older: OlderConsent,
    #[command(flatten)]
    consent: Consent,
}

impl AddArguments {
    fn flags(&self) -> OperationConsent {
        OperationConsent {
            recopy: self.recopy,
            delete_local_records: self.delete_local_records,
            no_salvage: self.no_salvage,
            delete_older_records: self.older.delete_older_records,
            ..Default::default()
        }
    }

    fn preview_request(&self, mirror: &str, chosen: &[Chosen]) -> Request {
        let topics = chosen.iter().map(|topic| (topic.name.as_str(), topic.topic_id));
        Request { consent: self.flags(), ..preview::request(Kind::Add, mirror, topics) }
    }
}

/// A topic to be added.
pub struct Chosen {
    pub name: String,
    /// Zero: not known.
    pub topic_id: Uuid,
    /// At the source; -1: not known.
    pub partitions: i32,
}

pub async fn run(arguments: AddArguments) -> Result<(), Failure> {
    let consent = arguments.consent;
    // Wrong usage is told before anybody is asked.
    Selection::new(&arguments.topic)?;
    let mut session = arguments.target.session()?;
    let mirror = &arguments.mirror.name(&mut session).await?;
    if consent.dry_run {
        return dry_run(&mut session, mirror, &arguments).await;
    }
    let chosen = choose(&mut session, mirror, &arguments.topic).await?;
    let counted = match arguments.flags() != OperationConsent::default() {
        true => Box::pin(agree(&mut session, mirror, &arguments, &chosen)).await?,
        false => None,
    };
    let copied = copied_by(&mut session, mirror).await?;
    let command = Command::begin(&mut session, "add").await;
    let mut operation = Operation::new(Kind::Add, mirror, command.note());
    operation.request.consent = arguments.flags();
    operation.shown = counted.as_ref().filter(|_| consent.will_ask()).map(|counted| counted.plan.clone());
    let began = Instant::now();
    if let Err(failure) = add_topics(&mut session, operation, &chosen).await {
        let request = arguments.preview_request(mirror, &chosen);
        return Err(Box::pin(explained(&mut session, &request, failure)).await);
    }
    interrupt::last_line(format!(
        "The copying goes on. To follow it, run: {}",
        session.site().status_command()
    ));
    let partitions = chosen.iter().map(|topic| (topic.name.clone(), topic.partitions)).collect();
    let names: Vec<String> = chosen.into_iter().map(|topic| topic.name).collect();
    let waited = match arguments.wait {
        true => {
            wait_until(&mut session, mirror, &names, Wanted::caught_up(partitions), output::is_json()).await
        }
        false => Ok(()),
    };
    let took = began.elapsed();
    let to_cut = counted
        .map(|counted| plan::partitions_to_cut(&counted, |topic| copied.contains(topic)))
        .unwrap_or_default();
    let patience = match (arguments.wait, &waited) {
        (true, Ok(())) => CUTS_WITHIN,
        (true, Err(_)) => LAST_LOOK,
        (false, _) => CUTS_WITHIN.min(session.time_left()),
    };
    let cuts = Box::pin(report_cuts(&mut session, mirror, &to_cut, patience)).await;
    if arguments.wait {
        command.ended(&mut session, mirror, Ended::of(&waited), took, &cuts.remark()).await;
    }
    waited?;
    let (old, new): (Vec<String>, Vec<String>) = names.into_iter().partition(|name| copied.contains(name));
    println!("{}", told(mirror, new.len(), old.len()));
    tell!(Add { added: new, there_already: old });
    Ok(())
}

/// Shows what the command deletes, and asks a person. `None`: nobody could count.
async fn agree(
    session: &mut Session,
    mirror: &str,
    arguments: &AddArguments,
    chosen: &[Chosen],
) -> Result<Option<Preview>, Failure> {
    let (consent, question) = (arguments.consent, ("the mirror's name", mirror));
    if session.are_controllers() {
        println!("The number of records that this deletes is not known, because only brokers can count.");
        consent.ask(session, question, (), async |_, ()| Ok(())).await?;
        session.renew();
        return Ok(None);
    }
    let request = arguments.preview_request(mirror, chosen);
    let mut counted = count(session, &request).await?;
    if plan::warn(session.site(), &request, &counted) {
        let look_again = async |session: &mut Session, _| count(session, &request).await;
        counted = consent.ask(session, question, counted, look_again).await?;
    }
    // The counting must not use up the time of the change.
    session.renew();
    Ok(Some(counted))
}

/// A refusal names one cause. The preview has all of them, with their remedies.
async fn explained(session: &mut Session, request: &Request, failure: Failure) -> Failure {
    let is_plain = request.consent == OperationConsent::default() && !session.are_controllers();
    if !(is_plain && matches!(failure, Failure::Refused(_))) {
        return failure;
    }
    match preview::ask(session, request).await {
        Ok(preview) if !preview.may_change() => {
            plan::require_possible(session.site(), request, &preview).err().unwrap_or(failure)
        }
        _ => failure,
    }
}

/// The cluster itself refuses what the flags do not cover.
async fn count(session: &mut Session, request: &Request) -> Result<Preview, Failure> {
    let preview = preview::settled(session, request).await?;
    preview::require_none(request, preview.hindrances(), &session.site().access())?;
    Ok(preview)
}

/// Tells what the leaders have cut, and where they have saved it. Cannot fail, because the topics are added by now.
async fn report_cuts(
    session: &mut Session,
    mirror: &str,
    partitions: &[(String, i32)],
    patience: Duration,
) -> Cuts {
    if partitions.is_empty() {
        return Cuts::default();
    }
    let topics: BTreeSet<String> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
    let topics = Vec::from_iter(topics);
    session.go_on_until(Instant::now() + patience);
    let watched = watch(session, mirror, &topics, Wanted::Mirroring, PREPARING_CUTS, &mut |_| {}).await;
    let told = watched.map(|(_, told)| told).unwrap_or_default();
    let mut told: BTreeMap<_, _> =
        told.into_iter().map(|one| ((one.topic.clone(), one.partition), one)).collect();
    // A partition that no leader has told of counts as not known.
    let told: Vec<_> =
        partitions.iter().map(|partition| told.remove(partition).unwrap_or_default()).collect();
    let cuts = Cuts::of(&told);
    println!("{}", lines(&cuts.rows(SystemClock::new().now_ms())));
    tell!(Add { cut: cuts.as_value() });
    cuts
}

async fn dry_run(session: &mut Session, mirror: &str, arguments: &AddArguments) -> Result<(), Failure> {
    if session.are_controllers() {
        return Err(Failure::usage("--dry-run: only brokers can compare both logs; give --bootstrap-server"));
    }
    let checks = check_source(session, mirror, None, &arguments.topic).await?;
    checks.print();
    tell!(Add { checks: checks.as_value() });
    checks.verdict()?;
    println!();
    let chosen = choose(session, mirror, &arguments.topic).await?;
    let request = arguments.preview_request(mirror, &chosen);
    let preview = preview::settled(session, &request).await?;
    plan::show(session.site(), &request, &preview)
}

/// Topics that the mirror copies already count as done.
async fn add_topics(session: &mut Session, operation: Operation, chosen: &[Chosen]) -> Result<(), Failure> {
    let operation = operation.of_topics(chosen.iter().map(|topic| (&topic.name, topic.topic_id)));
    // An operation looks a bare name up at the source. The older request lets that name wait for its topic.
    match chosen.iter().any(|topic| topic.topic_id.is_nil()) {
        true => operation.send_as_older_request(session).await,
        false => operation.start(session).await.map(drop),
    }
}

/// Adds the topics that the checks have found at the source and not here.
pub async fn add_new_topics(
    session: &mut Session,
    mirror: &str,
    checks: &Checks,
    follows_change: bool,
) -> Result<(), Failure> {
    let chosen = checks.new_topics().into_iter().map(|topic| Chosen {
        name: topic.name.to_string(),
        topic_id: Uuid::nil(),
        partitions: topic.partitions,
    });
    match &chosen.collect::<Vec<_>>()[..] {
        [] => Ok(()),
        chosen => {
            let command = Command::begin(session, "add").await.note();
            let operation = Operation { follows_change, ..Operation::new(Kind::Add, mirror, command) };
            add_topics(session, operation, chosen).await
        }
    }
}

fn told(mirror: &str, new: usize, old: usize) -> String {
    let there = if old == 1 { "1 was there already".to_owned() } else { format!("{old} were there already") };
    match (new, old) {
        (_, 0) => format!("Added {new} topic{} to mirror {mirror}.", plural(new)),
        _ => format!("Added {new} topic{} to mirror {mirror}; {there}.", plural(new)),
    }
}

async fn choose(session: &mut Session, mirror: &str, patterns: &[String]) -> Result<Vec<Chosen>, Failure> {
    if session.are_controllers() {
        // Only brokers speak to sources.
        if let Some(pattern) = patterns.iter().find(|pattern| !is_valid_topic_name(pattern)) {
            return Err(Failure::usage(format!(
                "--topic {pattern:?}: brokers resolve expressions; with --bootstrap-controller give whole topic names"
            )));
        }
        let names: BTreeSet<&String> = patterns.iter().collect();
        return Ok(names
            .into_iter()
            .map(|name| Chosen { name: name.clone(), topic_id: Uuid::nil(), partitions: -1 })
            .collect());
    }
    let topics = source_topics(session, mirror, patterns).await?;
    if topics.is_empty() {
        return Err(Failure::refused(format!(
            "no topic at the source of {mirror} matches {}; a source shows only topics that the mirror's user may \
             describe",
            patterns.join(", ")
        )));
    }
    let names = topics.iter().map(|topic| topic.name.as_str());
    Selection::new(patterns)?
        .require_matches(names, &format!("that mirror {mirror} can see at its source"))?;
    Ok(topics
        .into_iter()
        .map(|topic| Chosen {
            name: topic.name.to_string(),
            topic_id: topic.topic_id,
            partitions: topic.partitions,
        })
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_does_not_call_old_topics_new() {
        assert_eq!(told("m", 1, 0), "Added 1 topic to mirror m.");
        assert_eq!(told("m", 2, 1), "Added 2 topics to mirror m; 1 was there already.");
        assert_eq!(told("m", 0, 3), "Added 0 topics to mirror m; 3 were there already.");
    }
}
