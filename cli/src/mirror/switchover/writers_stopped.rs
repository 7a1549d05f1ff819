//! `--writers-stopped`: a switchover from a source that has no fence. The command can only watch the log ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli_support::admin::history::Ended;
use cli_support::admin::metadata::all_topics;
use cli_support::admin::offsets::{EARLIEST, LATEST, offsets};
use cli_support::failure::{Failure, and};
use cli_support::interrupt;
use cli_support::session::Session;
use common::words;
use kagami_mirror::operation::switchover::checks::NO_ROUND_OF_OFFSETS;
use kagami_mirror::operation::switchover::{Ends, Hindrance, Side, named};
use protocol::messages::TopicName;
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, TopicStanding};
use protocol::mirror::describe_drain::PartitionEnd;
use tokio::time::{Instant, sleep};

use crate::mirror::pair::finish::await_release;
use crate::mirror::pair::steps::{DONE_BEFORE, despite, drained_text, show_step, step_done};
use crate::mirror::pair::{
    Pair, Stop, copies_groups, left_behind, partition_count, pause_since, require_normal_mode, topic_names,
};
use crate::mirror::preflight::health::copy_is_healthy;
use crate::mirror::preflight::survey::{mirrored_topics, require_open_source};
use crate::mirror::preflight::{acls, configs, earlier};
use crate::mirror::results::tell;

const STILL_FOR: Duration = Duration::from_secs(5);

pub async fn switch(pair: &mut Pair) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    require_normal_mode(&mut pair.copy, &pair.mirror).await?;
    let topics = mirrored_topics(pair).await?;
    let mut topics = pair.look(Side::Copy, topics).await?;
    if topics.is_empty() {
        return Err(Failure::refused(format!("mirror {} has no topic", pair.mirror)));
    }
    let is_copying = topics.iter().any(|topic| topic.copied_from.is_some());
    topics.retain(|topic| topic.copied_from.is_some() == is_copying);
    if !is_copying {
        Box::pin(earlier::keep_switched(pair, &mut topics)).await?;
    }
    tell!(Switchover { topics: topic_names(&topics), partitions: partition_count(&topics) });
    let mut compared = None;
    if is_copying {
        interrupt::last_line("interrupted. Nothing was changed".to_owned());
        compared = Some(Box::pin(drain(pair, &topics)).await?);
    } else {
        for number in 1..=3 {
            step_done(number, DONE_BEFORE).await;
        }
    }
    if pair.arguments.dry_run {
        show_step(4, "-", &format!("{copy} would take writes"));
    } else {
        despite(&mut interrupt::take_over(), Box::pin(hand_over(pair, &topics, compared))).await?;
    }
    show_step(5, "-", &format!("left out. {source} still takes writes: keep its writers stopped"));
    if !pair.arguments.dry_run {
        Box::pin(left_behind::warn(pair, &topics, None)).await;
    }
    Ok(())
}

/// Gives what the leaders of the copy reported when the logs were equal.
async fn drain(pair: &mut Pair, topics: &[TopicStanding]) -> Result<Ends, Failure> {
    let (source, _) = pair.names();
    Box::pin(require_open_source(pair, topics)).await?;
    let lag = words::count(Box::pin(copy_is_healthy(pair, topics)).await?, "record");
    if let Err(why) = Box::pin(warn_of_starts(pair, topics)).await {
        eprintln!("warning: whether the copy lacks the oldest records of {source} is not known: {why}");
    }
    let (first, began) = (source_ends(pair, topics).await?, Instant::now());
    step_done(1, &format!("lag {lag}; you have stopped the writers at {source}")).await;
    pair.go_on_for(STILL_FOR + pair.arguments.max_pause + pair.arguments.target.common.timeout());
    while began.elapsed() < STILL_FOR {
        sleep(STILL_FOR / 20).await;
        require_still(pair, topics, &first).await?;
    }
    step_done(
        2,
        &format!("no fence; the log ends at {source} stood still for {}", words::duration(STILL_FOR)),
    )
    .await;
    let compared = loop {
        let here = pair.ends(Side::Copy, topics).await?;
        let Err(hindrance) = here.equal(&first, topics) else { break here };
        require_still(pair, topics, &first).await?;
        if began.elapsed() > STILL_FOR + pair.arguments.max_pause {
            return Err(Failure::timed_out(format!(
                "{hindrance}. A transaction may be open. Nothing was changed"
            )));
        }
        pause_since(began).await;
    };
    Box::pin(configs::await_equal(pair, topics)).await?;
    Box::pin(acls::await_round(pair, topics)).await?;
    let with_groups = copies_groups(&mut pair.copy, &pair.mirror).await?;
    if with_groups {
        copy_offsets(pair, topics).await?;
    }
    // Another switchover may have begun while this command waited.
    Box::pin(require_open_source(pair, topics)).await?;
    require_still(pair, topics, &first).await?;
    step_done(3, &drained_text(topics, with_groups)).await;
    Ok(compared)
}

/// Waits for a full round that begins after this call.
async fn copy_offsets(pair: &mut Pair, topics: &[TopicStanding]) -> Result<(), Stop> {
    let since = Instant::now();
    while !pair.has_copied_offsets(since).await? {
        pause_since(since).await;
        pair.require_copying(topics).await?;
    }
    Ok(())
}

async fn take_over(pair: &mut Pair, topics: &[TopicStanding], compared: &Ends) -> Result<(), Failure> {
    let request =
        |action, ticket| AlterFenceRequest { action, ticket, topics: named(topics), ..Default::default() };
    pair.go_on_for(pair.arguments.max_pause + pair.arguments.target.common.timeout());
    let with_groups = copies_groups(&mut pair.copy, &pair.mirror).await?;
    let (began, mut ticket_seen) = (Instant::now(), None);
    let hindrance = loop {
        let marked = pair.alter(Side::Copy, request(FenceAction::Expect, -1)).await?;
        let ticket = marked.first().and_then(|topic| topic.fence.as_ref()).map_or(-1, |mark| mark.version);
        let unchanged = pair.ends(Side::Copy, topics).await?.unchanged(compared, topics, ticket);
        // The ticket keeps the writes of older rounds out, so one more round follows it (ADR 79).
        let is_ready = unchanged.is_ok()
            && (!with_groups
                || pair.has_copied_offsets(*ticket_seen.get_or_insert_with(Instant::now)).await?);
        match unchanged {
            Ok(()) if is_ready => {
                pair.alter(Side::Copy, request(FenceAction::TakeOver, ticket)).await?;
                return Ok(());
            }
            Ok(()) | Err(Hindrance::TicketUnconfirmed(_)) if began.elapsed() < pair.arguments.max_pause => {
                pause_since(began).await;
            }
            Ok(()) => break NO_ROUND_OF_OFFSETS.to_owned(),
            Err(hindrance) => break hindrance.to_string(),
        }
    };
    // If this request fails, `status` at the copy shows the ticket until the next switchover.
    let _ = pair.alter(Side::Copy, request(FenceAction::Withdraw, -1)).await;
    Err(Failure::refused(format!(
        "{hindrance}. Nothing was changed. Run the switchover again: {}",
        pair.again()
    )))
}

/// Without `compared`, an earlier command has made the copy take over.
async fn hand_over(pair: &mut Pair, topics: &[TopicStanding], compared: Option<Ends>) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    if let Some(compared) = compared {
        Box::pin(take_over(pair, topics, &compared)).await?;
    }
    let took = await_release(pair, topics).await?;
    // Nothing holds a writer back, so a record may have come at the last moment.
    let unknown =
        |failure| and(failure, &format!("{copy} takes writes. Whether {source} took more is not known"));
    let there = source_ends(pair, topics).await.map_err(unknown)?;
    let began = Instant::now();
    let missing = loop {
        let here = pair.ends(Side::Copy, topics).await.map_err(unknown)?.partitions;
        let lacking = there.partitions.iter().map(|(key, end)| {
            let released_at = here.get(key).map(|end| end.release_offset).filter(|offset| *offset >= 0)?;
            Some((end.log_end_offset - released_at).max(0))
        });
        if let Some(missing) = words::total_if_known(lacking) {
            break missing;
        }
        pause_since(began).await;
    };
    let (records, ended) =
        (words::count(missing, "record"), if missing == 0 { Ended::Done } else { Ended::Failed });
    let loss = format!("{records}, and what {source} takes later");
    pair.command.ended(&mut pair.copy, &pair.mirror, ended, took, &loss).await;
    if missing == 0 {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "{copy} takes writes, but lacks {records} of {source}. Stop the writers at {source}"
    )))
}

async fn require_still(pair: &mut Pair, topics: &[TopicStanding], first: &Ends) -> Result<(), Failure> {
    let now = source_ends(pair, topics).await?;
    let moved = now.partitions.iter().find(|(key, end)| first.partitions.get(*key) != Some(*end));
    let Some(((id, index), _)) = moved else { return Ok(()) };
    let name = topics.iter().find(|topic| topic.topic_id == *id).map_or("", |topic| topic.name.as_str());
    Err(Failure::refused(format!(
        "a writer still writes to {name}-{index}. Nothing was changed. Stop that writer, then: {}",
        pair.again()
    )))
}

/// The high watermarks. A client cannot ask Apache Kafka for more.
async fn source_ends(pair: &mut Pair, topics: &[TopicStanding]) -> Result<Ends, Failure> {
    let metadata = all_topics(&mut pair.source).await?;
    let ids: BTreeMap<_, _> = topics.iter().map(|topic| (topic.name.clone(), topic.topic_id)).collect();
    let names = BTreeSet::from_iter(ids.keys());
    let mut ends = Ends::default();
    for ((name, index), log_end_offset) in offsets(&pair.source, &metadata, &names, LATEST).await? {
        let end = PartitionEnd { log_end_offset, ..Default::default() };
        ends.partitions.extend(ids.get(&name).map(|id| ((*id, index), end)));
    }
    let listed =
        metadata.topics.iter().filter(|topic| topic.name.as_ref().is_some_and(|name| names.contains(name)));
    let (reported, here) = (ends.partitions.len(), partition_count(topics));
    let there: usize = listed.map(|topic| topic.partitions.len()).sum();
    if reported == there && there as i64 == here {
        return Ok(ends);
    }
    Err(Failure::refused(format!(
        "the copy has {here} partitions. The source has {there}, and told the ends of {reported}"
    )))
}

/// For a source that does not become a copy, and so keeps its records.
async fn warn_of_starts(pair: &mut Pair, topics: &[TopicStanding]) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    // The copy follows the source's log start, so the command asks the copy first.
    let here = log_starts(&mut pair.copy, topics).await?;
    let there = log_starts(&mut pair.source, topics).await?;
    let mut lacking: BTreeMap<&str, i64> = BTreeMap::new();
    for (id, start) in &here {
        if let Some(earlier) = there.get(id).filter(|earlier| *earlier < start) {
            *lacking.entry(id.0.as_str()).or_default() += start - earlier;
        }
    }
    if !lacking.is_empty() {
        let counts = lacking.iter().map(|(topic, offsets)| format!("{topic} {}", words::number(offsets)));
        eprintln!(
            "warning: the logs at {copy} begin later. So many older offsets stay only at {source}: {}",
            words::some_of(counts)
        );
    }
    Ok(())
}

async fn log_starts(
    session: &mut Session,
    topics: &[TopicStanding],
) -> Result<BTreeMap<(TopicName, i32), i64>, Failure> {
    let metadata = all_topics(session).await?;
    let names: BTreeSet<&TopicName> = topics.iter().map(|topic| &topic.name).collect();
    offsets(session, &metadata, &names, EARLIEST).await
}
