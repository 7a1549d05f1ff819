//! `kagami mirror failover`: makes copies writable, and tells the operator what that loses.
//!
//! The cluster carries the failover out, so the command only previews, asks, and waits. A *look* is one description of
//! the mirror. A `Preview` keeps the look from just before the request, because afterwards nobody may know how far the
//! source was ahead. The *claim* is the cluster's statement on whether the synchronous topics have lost nothing.
//!
//! - `verb` is the command, `whole_source` runs it for several mirrors, and `choices` is the console's entry.
//! - `request` starts the failover, `claim` follows the claim, and `account` gets the report. `pages` and `screen` make
//!   the text. `source_fence` tells whether the old source is fenced.
//! - `blocked`, `fence`, `production` and `siblings` explain why writable topics may not be enough.
//!
//! A failover may be repeated, and several may run at the same time. None needs an answer from the source.

pub mod account;
mod blocked;
pub mod choices;
pub mod claim;
mod fence;
mod pages;
mod production;
mod request;
pub mod screen;
#[cfg(test)]
mod screen_tests;
mod siblings;
pub mod source_fence;
pub mod verb;
mod whole_source;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli_support::admin::gather::{MirrorLook, look_with_verdict};
use cli_support::admin::history::Command;
use cli_support::admin::wait::{
    OnProgress, Standing, Wanted, await_end_of_large_operation, topics_of, watch,
};
use cli_support::failure::Failure;
use cli_support::mirror::selection::Selection;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::stakes::{AtStake, Stakes};
use common::process::clock::{Clock, SystemClock};
use common::process::fault;
use common::words;
use kagami_mirror::reason::{ReasonCode, sentences};
use kagami_mirror::status::failover_report::claim::Moment;
use kagami_mirror::status::failover_report::compose;
use kagami_mirror::status::failover_report::facts::{Facts, PartitionFacts, copied_metadata};
use kagami_mirror::topics::partitions::DescribedPartition;
use kagami_report::json::PastRetention;
use kagami_report::status::production::Production;
use protocol::messages::BrokerId;
use protocol::mirror::cut_detail::{FAILOVER_CUTS, FAILOVER_PREVIEW, NO_CUTS};
use protocol::mirror::describe_mirrors::PartitionDetail;
use protocol::mirror::failover_report::FailoverReport;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use self::claim::Claim;
use self::source_fence::Fence;
use super::cuts::Cuts;
use super::group_offsets;
use super::missing::{FRESH_MS, Missing};

const LOOK_AGAIN: Duration = Duration::from_millis(100);

pub struct Preview {
    pub topics: Vec<String>,
    pub partitions: usize,
    /// The partitions that take writes already.
    pub writable: usize,
    pub missing: Missing,
    pub cuts: Cuts,
    pub claim: Claim,
    stops_patterns: bool,
    is_all: bool,
    no_settle: bool,
    /// The operator has accepted that.
    fewer_replicas: bool,
    two_writers: bool,
    fence: Fence,
    /// The source is fenced when it answers. Without `Fence::Always`, the cluster decides that.
    fences_source: bool,
    detach: bool,
    /// Why the source could not be fenced. Only a preview asks for that.
    fence_warnings: Vec<String>,
    /// Judged by the whole mirror, because a FAILED partition asks the source nothing.
    source: Heard,
    /// Known only if nothing is left to fail over, because the question must not delay a real failover.
    production: Production,
    /// How a suggested command reaches this cluster.
    cluster_flags: String,
    /// Holds only the chosen topics.
    look: MirrorLook,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Heard {
    /// So many milliseconds ago, for some partition.
    Lately(i64),
    Unreachable,
    NotKnown,
}

impl Heard {
    fn of(look: &MirrorLook) -> Heard {
        let copying = look.partitions.iter().filter(|one| !one.writable && one.lag >= 0);
        match copying.filter_map(|one| one.source_answered_ms_ago).min() {
            _ if look.partitions.iter().any(|one| one.source_silent) => Heard::Unreachable,
            Some(age_ms @ ..=FRESH_MS) => Heard::Lately(age_ms),
            _ if look.head.source_error.is_some() => Heard::Unreachable,
            _ => Heard::NotKnown,
        }
    }
}

pub struct FailedOver {
    /// Its `cuts` tell what the failover has cut, and its `claim` is from after the last release.
    pub before: Preview,
    pub standing: Standing,
    pub took: Duration,
    /// A partition that is left waits for replicas.
    lacks_replicas: bool,
    /// What the command itself has seen of all chosen topics.
    facts: Facts,
}

/// The name of a source, if a cluster's file has its address.
pub fn source_at(bootstrap: Option<&str>) -> String {
    bootstrap.and_then(Site::known_at).as_ref().map_or("the source", Site::name).to_owned()
}

fn facts_of(one: &DescribedPartition, asked_ms: i64) -> PartitionFacts {
    let told = PartitionDetail {
        partition_index: one.partition,
        leader_id: BrokerId(one.leader.unwrap_or(-1)),
        source_offset: one.source_offset,
        destination_offset: one.destination_offset,
        writable: one.writable,
        last_mirrored_offset: one.last_mirrored_offset.unwrap_or(-1),
        complete_ms_ago: one.complete_ms_ago.unwrap_or(-1),
        unconfirmed_ms: one.unconfirmed_ms,
        cut: one.cut.clone(),
        ..Default::default()
    };
    PartitionFacts::of(&one.topic, &told, asked_ms)
}

/// The controller also stops the patterns if a request names the last topics that the mirror copies.
fn takes_the_rest(look: &MirrorLook, chosen: &BTreeSet<String>) -> bool {
    let copied =
        look.partitions.iter().filter(|one| one.partition >= 0 && !one.writable && !one.failover_accepted);
    let mut copied = copied.peekable();
    copied.peek().is_some() && copied.all(|one| chosen.contains(&one.topic))
}

fn has_topic_in_drill(look: &MirrorLook) -> bool {
    let drilled = BTreeSet::from_iter(look.head.drill.iter().flat_map(|drill| &drill.topics));
    look.partitions.iter().any(|one| drilled.contains(&one.topic_id))
}

/// The lag and the open transactions are no stakes. They change at each moment while the source lives, so a person
/// could never confirm a failover. The source keeps these records.
impl AtStake for Preview {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for topic in self.topics.iter().filter(|_| !self.is_all) {
            stakes.fact(format!("the failover would now take topic {topic} too"));
        }
        if let Some(drill) = &self.look.head.drill {
            stakes.fact(format!("a drill runs since {}", words::rfc3339(drill.since_ms)));
        }
        if !self.claim.nothing_lost && !self.claim.topics.is_empty() {
            stakes.fact("it is not proven that the synchronous topics lose nothing".to_owned());
        }
        stakes
    }
}

impl Preview {
    /// The look just before the request. Afterwards nobody knows any more how far the source was ahead. No leader reads
    /// its log for this look.
    async fn last(
        session: &mut Session,
        mirror: &str,
        selection: &Selection,
        command: &Command,
    ) -> Result<Preview, Failure> {
        let seen = Preview::ask(session, mirror, selection, NO_CUTS, Some(command)).await?;
        // For a topic that seems writable the command sends nothing, so no controller would correct old metadata.
        if seen.writable == 0 || !session.may_be_stale() {
            return Ok(seen);
        }
        Box::pin(await_current(session)).await?;
        Box::pin(Preview::ask(session, mirror, selection, NO_CUTS, Some(command))).await
    }

    /// Without a `command` the look changes nothing.
    async fn ask(
        session: &mut Session,
        mirror: &str,
        selection: &Selection,
        cuts: i8,
        command: Option<&Command>,
    ) -> Result<Preview, Failure> {
        session.hurry();
        let look = look_with_verdict(session, mirror, cuts).await?;
        let stops_all = selection.is_all() && look.head.patterns_active;
        let names =
            look.partitions.chunk_by(|one, next| one.topic == next.topic).map(|of_topic| &*of_topic[0].topic);
        let matched = selection.require_matches(names.clone(), &format!("of mirror {mirror}"));
        // What an expression means is settled once: a topic that comes while the command runs was not asked for.
        let chosen = selection.choose(names);
        let finds_nothing = chosen.is_empty() && !stops_all;
        // The command refuses below. But a failback that was given up may still bring the topic into this mirror.
        if let Some(command) = command.filter(|_| finds_nothing || matched.is_err()) {
            Box::pin(command.confirm_failover(session, mirror)).await;
        }
        matched?;
        if finds_nothing {
            return Err(Failure::refused(match selection.is_all() {
                true => format!("mirror {mirror} has no topic, so there is nothing to fail over"),
                false => format!("no topic of mirror {mirror} matches"),
            }));
        }
        let mut seen = Preview::of(look, chosen, selection.is_all(), cuts == FAILOVER_PREVIEW);
        seen.cluster_flags = session.site().flags();
        if seen.is_done() {
            seen.production = Box::pin(production::ask(session, &seen.look)).await;
        }
        Ok(seen)
    }

    fn of(mut look: MirrorLook, chosen: BTreeSet<String>, is_all: bool, is_counted: bool) -> Preview {
        let stops_patterns = look.head.patterns_active && (is_all || takes_the_rest(&look, &chosen));
        let source = Heard::of(&look);
        look.partitions.retain(|partition| chosen.contains(&partition.topic));
        if let Some(estimate) = &mut look.past_retention {
            estimate.retain(|topic| chosen.contains(topic));
        }
        if !is_all {
            look.verdict = look.verdict.of_topics(|topic| chosen.contains(topic));
        }
        let mut copies = Cow::from(&look.partitions);
        if copies.iter().any(|partition| partition.writable) {
            copies.to_mut().retain(|partition| !partition.writable);
        }
        let moment = match (copies.is_empty(), is_counted) {
            (true, _) => Moment::Done,
            (false, true) => Moment::Preview,
            (false, false) => Moment::Before,
        };
        let mut seen = Preview {
            partitions: look.partitions.iter().filter(|partition| partition.partition >= 0).count(),
            writable: look.partitions.len() - copies.len(),
            missing: Missing::of(&copies, look.at_ms),
            cuts: Cuts::of(&copies),
            claim: Claim::of(&look.sync, &chosen, moment),
            topics: chosen.into_iter().collect(),
            stops_patterns,
            is_all,
            no_settle: false,
            fewer_replicas: false,
            two_writers: false,
            fence: Fence::Nothing,
            fences_source: false,
            detach: false,
            fence_warnings: Vec::new(),
            source,
            production: Production::Unknown,
            cluster_flags: String::new(),
            look,
        };
        seen.leave_open_transactions_to_settling();
        seen
    }

    fn with_no_settle(mut self, no_settle: bool) -> Preview {
        (self.no_settle, self.claim) = (no_settle, self.claim.with_no_settle(no_settle));
        self.leave_open_transactions_to_settling();
        self
    }

    fn with_fewer_replicas(self, fewer_replicas: bool) -> Preview {
        Preview { fewer_replicas, ..self }
    }

    fn is_detached(&self) -> bool {
        self.detach || self.look.verdict.with_code(ReasonCode::Detached).next().is_some()
    }

    /// A leader tells which transactions are open at its cut, and not which of them commit.
    fn leave_open_transactions_to_settling(&mut self) {
        let may_commit = self.claim.transactions.as_ref().is_none_or(|told| told.committed != 0);
        self.cuts.may_commit_in = self.claim.facts.topics.iter().filter(|_| may_commit).cloned().collect();
    }

    pub fn source(&self) -> String {
        let MirrorLook { head, partitions, .. } = &self.look;
        let codes = partitions.iter().flat_map(|one| one.reason_codes.iter().copied());
        let is_wrong = codes.chain(sentences::source_error_code(head)).any(ReasonCode::is_wrong_cluster);
        source_at(head.source_bootstrap.as_deref().filter(|_| !is_wrong))
    }

    /// The mirror has a synchronous mode, or has had one.
    pub fn knows_sync(&self) -> bool {
        self.look.head.sync.is_some()
    }

    pub fn is_done(&self) -> bool {
        self.writable == self.look.partitions.len()
    }

    pub(super) fn wanted(&self) -> Wanted {
        if self.is_all && self.look.head.patterns_active { Wanted::AllWritable } else { Wanted::Writable }
    }

    fn makes_drill_final(&self) -> bool {
        self.look.head.drill.is_some() && (self.is_all || has_topic_in_drill(&self.look))
    }

    /// An earlier failover has made all chosen topics writable.
    fn is_repeated(&self) -> bool {
        self.is_done() && !has_topic_in_drill(&self.look)
    }

    /// `partitions` are those of this look, or those that the command has seen after the failover.
    fn facts(&self, partitions: &[DescribedPartition], asked_ms: i64) -> Facts {
        let MirrorLook { head, at_ms, .. } = &self.look;
        let first = &self.look.partitions;
        let by_name =
            LazyCell::new(|| BTreeMap::from_iter(first.iter().map(|one| ((&one.topic, one.partition), one))));
        let partitions =
            partitions.iter().enumerate().filter(|(_, one)| one.partition >= 0).map(|(place, one)| {
                // As a rule, both looks have the same partitions.
                let then = first
                    .get(place)
                    .filter(|then| then.partition == one.partition && then.topic == one.topic);
                let then = then.or_else(|| by_name.get(&(&one.topic, one.partition)).copied());
                let now = facts_of(one, asked_ms);
                // Controllers and older brokers tell nothing of the source after a release.
                let then = then.map(|one| facts_of(one, *at_ms)).unwrap_or_default();
                PartitionFacts {
                    missing: then.missing.or(now.missing),
                    complete_ms: then.complete_ms.or(now.complete_ms),
                    ..now
                }
            });
        let pending = self.look.partitions.iter().filter(|one| one.partition < 0);
        let mut skipped = self.look.verdict.topics_with(ReasonCode::TopicSkipped);
        skipped.retain(|topic| !self.topics.contains(topic));
        // The sync jobs no longer speak for the topics of a drill.
        let syncs = (!self.is_done() && !has_topic_in_drill(&self.look)).then_some(head);
        Facts {
            mirror: head.mirror_name.to_string(),
            source_bootstrap: head.source_bootstrap.as_deref().map(str::to_owned),
            at_ms: *at_ms,
            partitions: partitions.collect(),
            absent_topics: pending.map(|one| one.topic.clone()).chain(skipped).collect(),
            metadata: copied_metadata(
                syncs.and_then(|head| head.group_offsets.as_ref()),
                syncs.and_then(|head| head.acls.as_ref()),
                *at_ms,
            ),
            sync: self.claim.facts.clone(),
            made_drill_final: self.makes_drill_final(),
            // Only the cluster's own report knows where it has lowered the minimum.
            fewer_replicas: Vec::new(),
        }
        .lacking_partitions_of(&self.look.verdict.topics_with(ReasonCode::PartitionsMissing))
    }

    /// Leaves out the topics of earlier failovers, unless there are no others.
    fn report_of(&self, mut facts: Facts) -> FailoverReport {
        let drilled = BTreeSet::from_iter(self.look.head.drill.iter().flat_map(|drill| &drill.topics));
        let mut earlier =
            BTreeSet::from_iter(self.look.partitions.iter().filter(|one| one.writable).map(|one| &one.topic));
        for moved in
            self.look.partitions.iter().filter(|one| !one.writable || drilled.contains(&one.topic_id))
        {
            earlier.remove(&moved.topic);
        }
        if !self.is_repeated() {
            facts.partitions.retain(|one| !earlier.contains(&one.topic));
        }
        compose(&facts)
    }

    /// As the failover would leave it now.
    pub fn report(&self) -> FailoverReport {
        self.report_of(self.facts(&self.look.partitions, self.look.at_ms))
    }

    /// After the failover of a topic, the mirror's report is of other topics.
    pub fn group_offsets_value(&self) -> Value {
        let told = self.look.head.group_offsets.as_ref().filter(|_| !self.is_done());
        group_offsets::failover_value(told, self.look.at_ms)
    }

    pub fn past_retention_value(&self) -> Value {
        json!(self.look.past_retention.as_ref().map(PastRetention::of))
    }

    pub fn missing_value(&self) -> Value {
        // `missing` leaves out the topics of a drill, and the partitions that only the source has.
        let missing = (!has_topic_in_drill(&self.look) && !self.look.verdict.lacks_partitions())
            .then_some(&self.missing);
        // The source reports nothing to a paused mirror.
        let is_paused = self.look.head.pause.is_some();
        json!({
            "records_at_most": missing.filter(|_| !is_paused).and_then(Missing::records_at_most),
            "unknown_since": missing.and_then(Missing::unknown_since_ms).map(words::rfc3339),
            "cut_records": self.cuts.records(),
            "open_transactions": self.cuts.open_transactions(),
        })
    }
}

/// Changes nothing.
pub async fn preview(session: &mut Session, mirror: &str, selection: &Selection) -> Result<Preview, Failure> {
    preview_for(session, mirror, selection, None).await
}

async fn preview_for(
    session: &mut Session,
    mirror: &str,
    selection: &Selection,
    command: Option<&Command>,
) -> Result<Preview, Failure> {
    let seen = Preview::ask(session, mirror, selection, FAILOVER_PREVIEW, command).await?;
    if seen.is_done() && seen.look.head.drill.is_none() {
        fence::require_none(session, &seen.topics).await?;
    }
    Ok(seen)
}

/// Ends when the controllers have accepted the failover.
async fn submit(
    session: &mut Session,
    mirror: &str,
    before: &mut Preview,
    command: &Command,
) -> Result<(), Failure> {
    fault::point("failover.request", mirror).await;
    Box::pin(before.settle_fence(session, mirror, command)).await;
    let is_ordered = request::remove(session, mirror, before, command).await?;
    before.fences_source = is_ordered || (before.fences_source && before.fence == Fence::Always);
    // With the consent, the acceptance does not show that the failover has won.
    if before.two_writers && before.claim.needs_witness {
        before.claim = before.claim.unproven(Moment::Before);
    }
    Ok(())
}

pub(super) async fn begin(
    session: &mut Session,
    mirror: &str,
    selection: &Selection,
    command: &Command,
) -> Result<Preview, Failure> {
    let mut before = Preview::last(session, mirror, selection, command).await?;
    submit(session, mirror, &mut before, command).await?;
    Ok(before)
}

async fn await_current(session: &mut Session) -> Result<(), Failure> {
    while !session.finds_current().await {
        if session.time_left().is_zero() {
            return Err(Failure::timed_out(
                "no broker reaches the active controller, so the command cannot tell which topics are writable. Check \
                 that a majority of the controllers runs",
            ));
        }
        sleep(LOOK_AGAIN).await;
    }
    Ok(())
}

async fn finish(
    session: &mut Session,
    mirror: &str,
    mut before: Preview,
    command: &Command,
    began: Instant,
    progress: OnProgress<'_>,
) -> Result<FailedOver, Failure> {
    let confirmed = await_end_of_large_operation(session, command.note().id, before.partitions).await;
    let mut has_waited = false;
    let mut waits = |standing: &Standing| {
        has_waited = true;
        progress(standing);
    };
    let (standing, partitions) =
        watch(session, mirror, &before.topics, before.wanted(), FAILOVER_CUTS, &mut waits).await?;
    let seen_ms = SystemClock::new().now_ms();
    if !partitions.is_empty() {
        before.cuts = Cuts::of(&partitions);
    }
    // The partitions were writable when their leaders confirmed it, however long the look at them has taken. That
    // holds only if the first look agrees: nobody confirms for a partition without a leader.
    let confirmed = confirmed.filter(|confirmed| {
        let is_covered = |one: &DescribedPartition| one.writable || confirmed.topics.contains(&one.topic);
        !has_waited
            && standing.left.is_empty()
            && standing.partitions <= before.partitions
            && before.look.partitions.iter().all(is_covered)
    });
    if standing.partitions > before.partitions {
        (before.topics, before.partitions) = (topics_of(&partitions), standing.partitions);
    }
    if before.writable > 0 && standing.left.is_empty() {
        fence::require_none(session, &before.topics).await?;
    }
    let took = confirmed.map_or_else(Instant::now, |confirmed| confirmed.at) - began;
    if !standing.left.is_empty() {
        before.claim = before.claim.unproven(Moment::Unfinished);
    } else if before.knows_sync() {
        before.claim =
            Box::pin(before.claim.after_release(session, mirror, command.note().id, &before.topics)).await;
    }
    if standing.left.is_empty() {
        before.claim.facts.moment = Moment::Done;
    }
    before.leave_open_transactions_to_settling();
    let seen = if partitions.is_empty() { &before.look.partitions } else { &partitions };
    let facts = before.facts(seen, seen_ms);
    let lacks_replicas = partitions.iter().any(|one| one.reason_codes.contains(&ReasonCode::TooFewReplicas));
    Ok(FailedOver { before, standing, took, lacks_replicas, facts })
}

impl FailedOver {
    /// As far as the command itself has seen it.
    pub fn report(&self) -> FailoverReport {
        self.before.report_of(self.facts.clone())
    }
}

/// After a time-out `standing` names the partitions that are left.
pub async fn fail_over(
    session: &mut Session,
    mirror: &str,
    selection: &Selection,
    command: &Command,
    progress: OnProgress<'_>,
) -> Result<FailedOver, Failure> {
    let began = Instant::now();
    let before = begin(session, mirror, selection, command).await?;
    finish(session, mirror, before, command, began, progress).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failover_of_the_last_copied_topics_takes_the_rest() {
        let rows = [("a", 0, false), ("b", 0, false), ("stopping", 0, true), ("pending", -1, false)];
        let partitions = rows.map(|(topic, partition, failover_accepted)| DescribedPartition {
            topic: topic.to_owned(),
            partition,
            failover_accepted,
            ..Default::default()
        });
        let look = MirrorLook { partitions: partitions.to_vec(), ..Default::default() };
        for (chosen, takes) in [("a b", true), ("a", false), ("stopping pending", false)] {
            assert_eq!(
                takes_the_rest(&look, &chosen.split(' ').map(str::to_owned).collect()),
                takes,
                "{chosen}"
            );
        }
    }
}
