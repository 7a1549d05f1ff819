//! `kagami mirror unsync`: the source of a synchronous mirror stops waiting for a lost copy, so that producers can go
//! on. A *hold* is the source's promise to wait for one copy, and the command *lifts* it.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use cli_support::admin::gather::look_at_visible;
use cli_support::admin::history::Command;
use cli_support::admin::metadata::cluster_id;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::mirror::choice::NameArgument;
use cli_support::session::Session;
use cli_support::site::{CLIENT_ID, Site};
use cli_support::target::AnyTarget;
use cli_support::{dry_run, interrupt, output};
use common::metadata::synchronous::SyncMode;
use common::metadata::witness::Held;
use common::network::resolver::Deadline;
use common::words;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kagami_mirror::topics::partitions::DescribedPartition;
use kagami_report::status::synchronous::{copy_name, held_topics, topic_names, unsync};
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::alter_fence::ListedFence;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::synchronous::{AlterSyncHoldRequest, DescribedHold, HoldAction};
use serde_json::json;

use crate::mirror::cuts::lines;

/// The copy is usually lost, and production waits meanwhile.
const COPY_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror unsync --cluster paris --dry-run",
    "kagami mirror unsync --cluster paris --mirror dr --force"
))]
pub struct UnsyncArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    argument: NameArgument,
    /// The mirror's name at the copy; may be left out if this cluster waits for only one mirror.
    #[arg(long, value_name = "NAME")]
    mirror: Option<String>,
    /// The cluster id of the copy, if several clusters have a mirror of that name.
    #[arg(long, value_name = "ID")]
    copy_cluster_id: Option<String>,
    /// Confirm the change. The copy is not told of it, so a failover to the copy can then lose acknowledged records.
    #[arg(long)]
    force: bool,
    /// The copy is lost for good: the topics are no longer synchronous. No record is deleted.
    #[arg(long)]
    delete: bool,
    /// Go on although the copy has been failed over. Both clusters then accept writes.
    #[arg(long)]
    despite_failover: bool,
    /// Go on although the witness does not answer. First set mirror.automatic.failover=off at the standby, or stop all
    /// its nodes, and check that it has not failed over.
    #[arg(long)]
    standby_is_disarmed: bool,
    #[arg(long, help = dry_run::HELP)]
    dry_run: bool,
}

pub async fn run(arguments: UnsyncArguments) -> Result<(), Failure> {
    let UnsyncArguments {
        target,
        argument,
        mirror,
        copy_cluster_id,
        force,
        delete,
        despite_failover,
        standby_is_disarmed,
        dry_run,
    } = arguments;
    output::fields(json!({ "lifted": false, "deleted": false }));
    let mut session = target.session()?;
    interrupt::last_line("interrupted. Nothing was changed".to_owned());
    let (here, flags) = (session.site().name().to_owned(), session.site().flags());
    let mirror = match argument.name.or(mirror) {
        Some(mirror) => mirror,
        None => the_only(&holds(&mut session).await?, copy_cluster_id.as_deref(), &here)?,
    };
    output::fields(json!({ "mirror": mirror }));
    let mut request = AlterSyncHoldRequest {
        action: if delete { HoldAction::Delete } else { HoldAction::Lift },
        copy_cluster_id: text(copy_cluster_id.as_deref().unwrap_or_default()),
        mirror_name: text(&mirror),
        hold: None,
        validate_only: true,
        command: Command::new("unsync").note(),
        // The first request only reads the hold.
        despite_failover: 1,
        standby_is_disarmed,
    };
    let hold = send(&mut session, request.clone()).await?;
    output::fields(json!({
        "copy_cluster_id": hold.copy_cluster_id.as_str(), "mode": hold.mode.name(), "topics": topic_names(&hold),
    }));
    let has_topics = !hold.topics.is_empty() || hold.hidden_topics > 0;
    request.despite_failover = despite_failover.into();
    if has_topics && !despite_failover {
        Box::pin(require_no_failover(&hold, &here)).await?;
        session.renew();
        send(&mut session, request.clone()).await?;
    }
    match has_topics {
        true => println!("{}", page(&hold, &here, delete)),
        false => println!("No topic of {here} waits for {}.", copy_name(&hold)),
    }
    if dry_run || !force {
        let chosen = unsync(&hold, &flags, copy_cluster_id.is_some());
        let more = [
            (delete, " --delete"),
            (despite_failover, " --despite-failover"),
            (standby_is_disarmed, " --standby-is-disarmed"),
        ];
        let more =
            String::from_iter(more.into_iter().filter_map(|(is_given, flag)| is_given.then_some(flag)));
        let command = output::next(format!("kagami {chosen} --force{more}"));
        if !dry_run {
            return Err(Failure::usage(format!("nothing was changed. To go on without the copy: {command}")));
        }
        println!("This was a dry run. Nothing was changed. To go on without the copy: {command}");
        return Ok(());
    }
    let status = session.site().status_command();
    interrupt::last_line(format!(
        "interrupted. The cluster may have carried it out. To check, run: {status}"
    ));
    (request.copy_cluster_id, request.validate_only) = (hold.copy_cluster_id.clone(), false);
    send(&mut session, request).await.map_err(session.open_end())?;
    let line = format!(
        "{here} acknowledges writes without the copy. To see its state, run: {}",
        output::next(status)
    );
    output::done(&line, json!({ "lifted": true, "deleted": delete }))
}

/// The cluster itself refuses if the copy has told it of a failover. But the link between them may be down, or one of
/// them may be older. So the command also asks the copy, if that cluster has a file and answers.
async fn require_no_failover(hold: &DescribedHold, here: &str) -> Result<(), Failure> {
    let mut answers = FuturesUnordered::from_iter(Site::all_known().map(|site| ask_if_copy(site, hold)));
    let first = async {
        loop {
            if let Some(answer) = answers.next().await? {
                return Some(answer);
            }
        }
    };
    let Some(Some((copy, partitions))) = Deadline::after(COPY_PATIENCE).limit(first).await else {
        return Ok(());
    };
    let taken = taken_over(hold, &partitions);
    if taken.is_empty() {
        return Ok(());
    }
    let copy = copy.name();
    Err(Failure::refused(format!(
        "{copy} HAS TAKEN OVER {}, so both clusters would take writes. Nothing was changed. Move the clients \
         there, and go on with `kagami runbook failback`. If production must stay at {here}, take the failover back \
         at {copy} with `kagami mirror failover --undo`, or add --despite-failover",
        words::some_of(taken)
    )))
}

async fn ask_if_copy(site: Site, hold: &DescribedHold) -> Option<(Site, Vec<DescribedPartition>)> {
    let mut session = Session::new(&site, COPY_PATIENCE, CLIENT_ID).ok()?;
    cluster_id(&mut session).await.ok().filter(|id| *id == hold.copy_cluster_id)?;
    let (look, _) = look_at_visible(&mut session, &hold.mirror_name, NO_CUTS).await.ok()?;
    Some((site, look.partitions))
}

fn taken_over<'a>(hold: &DescribedHold, at_copy: &'a [DescribedPartition]) -> BTreeSet<&'a str> {
    let held = BTreeSet::from_iter(topic_names(hold));
    let moved = at_copy.iter().filter(|one| one.partition >= 0 && (one.writable || one.failover_accepted));
    moved.map(|one| one.topic.as_str()).filter(|topic| held.contains(topic)).collect()
}

fn page(hold: &DescribedHold, here: &str, delete: bool) -> String {
    let later = match delete {
        true => "a copy that returns after all makes the topics synchronous again",
        false => "when the copy has caught up, the topics wait for it again",
    };
    let mut rows = vec![
        ("producers", format!("go on at once. {here} acknowledges what the copy does not have")),
        ("check first", "if the copy has taken over, BOTH clusters then take writes".to_owned()),
        (
            "tell others",
            "a copy that is cut off does not learn of this. Its failover may still say that nothing is lost"
                .to_owned(),
        ),
        ("later", later.to_owned()),
    ];
    rows.extend(witness_text(hold).map(|text| ("witness", text.to_owned())));
    let (copy, mode) = (copy_name(hold), hold.mode.name());
    format!("This command ends the wait of {} for {copy} ({mode}).\n{}", held_topics(hold), lines(&rows))
}

fn witness_text(hold: &DescribedHold) -> Option<&'static str> {
    let held = hold.witness.as_ref().map(Held::of_wire).filter(|held| held.agreement.is_on())?;
    Some(match () {
        () if hold.is_lift_granted => "has already let this cluster continue alone",
        () if held.is_restored => {
            "a restored cluster cannot claim it, so the command needs --standby-is-disarmed"
        }
        () => {
            "--force claims it first, and a dry run does not. After a win the copy cannot fail over by itself"
        }
    })
}

async fn holds(session: &mut Session) -> Result<Vec<DescribedHold>, Failure> {
    Ok(session.call(DescribeMirrorsRequest { summary_only: true, ..Default::default() }).await?.holds)
}

/// An unfence lifts no hold, so a strict source still waits for the lost clusters that have set these fences.
pub(super) async fn commands_after_unfence(
    session: &mut Session,
    fences: &[&ListedFence],
) -> Result<Vec<String>, Failure> {
    if fences.is_empty() {
        return Ok(Vec::new());
    }
    let mut waiting = holds(session).await?;
    waiting.retain(|hold| {
        let held = BTreeSet::from_iter(topic_names(hold));
        let of_copy = fences.iter().filter(|listed| listed.fence.peer_cluster_id == hold.copy_cluster_id);
        let was_fenced =
            of_copy.flat_map(|listed| &listed.topics).any(|topic| held.contains(topic.name.as_str()));
        was_fenced && hold.mode == SyncMode::Strict && hold.lift < 0
    });
    let flags = session.site().flags();
    Ok(waiting
        .iter()
        .map(|hold| format!("kagami {} --force --despite-failover", unsync(hold, &flags, true)))
        .collect())
}

fn the_only(all: &[DescribedHold], copy_cluster_id: Option<&str>, here: &str) -> Result<String, Failure> {
    let fitting =
        all.iter().filter(|hold| copy_cluster_id.is_none_or(|id| id == hold.copy_cluster_id.as_str()));
    match &Vec::from_iter(fitting)[..] {
        [only] => Ok(only.mirror_name.to_string()),
        [] => Err(Failure::refused(format!(
            "{here} waits for no such copy that this user may see. This command is for the source of a synchronous \
             mirror"
        ))),
        several => Err(Failure::usage(format!(
            "{here} waits for {}. Choose with --mirror or --copy-cluster-id",
            words::some_of(several.iter().map(|hold| copy_name(hold)))
        ))),
    }
}

async fn send(session: &mut Session, request: AlterSyncHoldRequest) -> Result<DescribedHold, Failure> {
    let what = format!("mirror {}", request.mirror_name.as_str());
    let response = Box::pin(session.change(&what, request)).await?.response;
    Failure::check(&what, response.error_code, response.error_message.as_deref())?;
    response.hold.ok_or_else(|| Failure::not_told(&what))
}

#[cfg(test)]
mod tests {
    use protocol::mirror::synchronous::DescribedHeldTopic;

    use super::*;

    #[test]
    fn only_the_failover_of_a_held_topic_stands_in_the_way() {
        let held =
            ["copied", "stopping"].map(|name| DescribedHeldTopic { name: name.into(), ..Default::default() });
        let hold = DescribedHold { topics: held.to_vec(), ..Default::default() };
        let at_copy =
            [("copied", false), ("stopping", true), ("logs", true)].map(|(topic, failover_accepted)| {
                DescribedPartition { topic: topic.to_owned(), failover_accepted, ..Default::default() }
            });
        assert_eq!(taken_over(&hold, &at_copy), BTreeSet::from(["stopping"]));
    }
}
