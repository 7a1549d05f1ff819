//! The failover: its preview, its request, and the wait for its end. Only `verb` prints. A failover may be repeated,
//! and several may run at the same time.

pub mod claim;
mod fence;
mod request;
mod settled;
mod torn;
pub mod verb;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::mirror::reason::{ReasonCode, codes_in};
use common::process::fault;
use protocol::mirror::cut_detail::{FAILOVER_CUTS, FAILOVER_PREVIEW, NO_CUTS};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use self::claim::Claim;
use super::cuts::Cuts;
use super::group_offsets;
use super::missing::Missing;
use super::selection::Selection;
use crate::admin::gather::{MirrorLook, look_with_verdict};
use crate::admin::history::Command;
use crate::admin::wait::{OnProgress, Standing, Wanted, await_end_of_large_operation, topics_of, watch};
use crate::failure::Failure;
use crate::session::Session;
use crate::site::Site;
use crate::stakes::{AtStake, Stakes};
use crate::status::synchronous;
use crate::verdict::code;
use crate::words::{self, count};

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
    /// Holds only the chosen topics.
    look: MirrorLook,
}

pub struct FailedOver {
    /// Its `cuts` tell what the failover has cut, and its `claim` is from after the last release.
    pub before: Preview,
    pub standing: Standing,
    pub took: Duration,
}

/// The controller also stops the patterns if a request names the last topics that the mirror copies.
fn takes_the_rest(look: &MirrorLook, chosen: &BTreeSet<String>) -> bool {
    let copied =
        look.partitions.iter().filter(|one| one.partition >= 0 && !one.writable && !one.failover_accepted);
    let mut copied = copied.peekable();
    copied.peek().is_some() && copied.all(|one| chosen.contains(&one.topic))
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
        let mut look = look_with_verdict(session, mirror, cuts).await?;
        let stops_all = selection.is_all() && look.head.patterns_active;
        let names = look.partitions.iter().map(|partition| &*partition.topic);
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
        let stops_patterns =
            look.head.patterns_active && (selection.is_all() || takes_the_rest(&look, &chosen));
        look.partitions.retain(|partition| chosen.contains(&partition.topic));
        if !selection.is_all() {
            look.verdict = look.verdict.of_topics(|topic| chosen.contains(topic));
        }
        let copies: Vec<_> =
            look.partitions.iter().filter(|partition| !partition.writable).cloned().collect();
        let drill = look.head.drill.as_ref();
        let drill =
            drill.filter(|drill| look.partitions.iter().any(|one| drill.topics.contains(&one.topic_id)));
        let drilled_since_ms = drill.map(|drill| drill.since_ms);
        let mut seen = Preview {
            partitions: look.partitions.iter().filter(|partition| partition.partition >= 0).count(),
            writable: look.partitions.len() - copies.len(),
            missing: Missing::of(&copies, look.at_ms)
                .with_drill(drilled_since_ms)
                .with_pause(look.head.pause.as_ref().map(|pause| pause.since_ms)),
            cuts: Cuts::of(&copies),
            claim: Claim::of(&look.sync, &chosen, copies.is_empty()),
            topics: chosen.into_iter().collect(),
            stops_patterns,
            is_all: selection.is_all(),
            no_settle: false,
            look,
        };
        if cuts == FAILOVER_PREVIEW {
            seen.claim.require_preview();
        }
        seen.leave_open_transactions_to_settling();
        Ok(seen)
    }

    fn with_no_settle(mut self, no_settle: bool) -> Preview {
        if no_settle {
            self.no_settle = true;
            self.claim.skip_settling();
            self.leave_open_transactions_to_settling();
        }
        self
    }

    /// A leader tells which transactions are open at its cut, and not which of them commit.
    fn leave_open_transactions_to_settling(&mut self) {
        let may_commit = self.claim.transactions.committed != Some(0);
        let topics = self.claim.topics.iter().chain(&self.look.sync.topics);
        self.cuts.may_commit_in = topics.filter(|_| may_commit).cloned().collect();
    }

    /// The name of the source, if a cluster's file has its address.
    pub fn source(&self) -> String {
        let MirrorLook { head, partitions, .. } = &self.look;
        let codes = partitions.iter().flat_map(|one| one.reason_codes.iter().copied());
        let is_wrong = codes
            .chain(codes_in(head.source_error.as_deref().unwrap_or_default()))
            .any(ReasonCode::is_wrong_cluster);
        let site = head.source_bootstrap.as_deref().filter(|_| !is_wrong).and_then(Site::known_at);
        site.as_ref().map_or("the source", Site::name).to_owned()
    }

    /// The mirror has a synchronous mode, or has had one.
    pub fn knows_sync(&self) -> bool {
        self.look.head.sync.is_some()
    }

    fn is_done(&self) -> bool {
        self.writable == self.look.partitions.len()
    }

    pub(super) fn wanted(&self) -> Wanted {
        if self.is_all && self.look.head.patterns_active { Wanted::AllWritable } else { Wanted::Writable }
    }

    fn drill_row(&self) -> Option<String> {
        let drilled: BTreeSet<_> = self.look.head.drill.as_ref()?.topics.iter().collect();
        let topics = count(drilled.len(), "topic");
        Some(match self.is_all || self.look.partitions.iter().any(|one| drilled.contains(&one.topic_id)) {
            true => format!(
                "the whole drill ({topics}) becomes a real failover. What its tests wrote here stays, unless the \
                 drill ends first. A group that a test has used skips what the test has read"
            ),
            false => format!(
                "the drill of other topics ({topics}) goes on. Its end cuts what clients write to them"
            ),
        })
    }

    pub fn patterns_row(&self, source: &str) -> Option<(&'static str, String)> {
        let text = format!("the patterns of the mirror stop, so the brokers add no new topic of {source}");
        self.stops_patterns.then_some(("new topics", text))
    }

    pub fn headline(&self, source: &str) -> String {
        if self.topics.is_empty() {
            return "The mirror has no topic, so there is nothing to fail over.".to_owned();
        }
        let all = format!("{} of {}", count(self.partitions, "partition"), count(self.topics.len(), "topic"));
        match self.is_done() {
            true => format!("Writable here already: {all}."),
            false => format!("The failover makes {all} writable here. Copying from {source} ends."),
        }
    }

    /// Rows of a page: a label and its text.
    pub fn rows(&self, source: &str) -> Vec<(&'static str, String)> {
        let mut rows = self.rows_without_cuts(source);
        if !self.is_done() {
            rows.extend(self.cuts.rows(self.look.at_ms));
        }
        rows.extend(self.claim.transaction_rows(source));
        rows
    }

    /// What the source had reported beyond a proven copy, it has acknowledged to no producer with acks=all.
    fn loss_rows(&self, source: &str) -> Vec<(&'static str, String)> {
        let mut rows = self.claim.rows(source);
        rows.extend(self.claim.uncovered_row(&self.topics, source));
        if !self.claim.proves_all(&self.topics) {
            rows.extend(self.missing.rows(source));
        }
        rows
    }

    /// For the history.
    pub fn loss_sentence(&self, source: &str) -> String {
        match self.claim.proves_all(&self.topics) {
            true => "no acknowledged record (strict)".to_owned(),
            false if self.claim.nothing_lost => format!(
                "no acknowledged record of the synchronous topics (strict); of the others: {}",
                self.missing.sentence(source)
            ),
            false => self.missing.sentence(source),
        }
    }

    fn rows_without_cuts(&self, source: &str) -> Vec<(&'static str, String)> {
        if self.topics.is_empty() {
            return Vec::from_iter(self.patterns_row(source));
        }
        let mut rows = self.loss_rows(source);
        let pending = self.look.partitions.iter().filter(|partition| partition.partition < 0);
        let pending = words::some_of(pending.map(|partition| &partition.topic));
        if !pending.is_empty() {
            rows.push(("not copied", format!("topics that do not exist here yet: {pending}")));
        }
        // The reason of a partition whose leader hangs is the operator's only hint.
        let mut untold: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for one in self.look.partitions.iter().filter(|one| one.partition >= 0 && one.destination_offset < 0)
        {
            let why = one.reason.as_deref().unwrap_or("no leader has reported");
            untold.entry(why).or_default().push(format!("{}-{}", one.topic, one.partition));
        }
        rows.extend(
            untold.iter().map(|(why, names)| ("no answer", format!("{}: {why}", words::some_of(names)))),
        );
        rows.extend(self.patterns_row(source));
        rows.extend(self.drill_row().map(|text| ("drill", text)));
        if !self.is_done() {
            rows.extend(group_offsets::failover_rows(self.look.head.group_offsets.as_ref(), self.look.at_ms));
        }
        let groups = words::some_of(self.look.groups_in_use());
        if !groups.is_empty() {
            let text =
                format!("groups that were in use here can skip records that they have not read at {source}");
            rows.push(("own offsets", format!("{text}: {groups}")));
        }
        // The rows above tell of these reasons.
        let told = [ReasonCode::SourceSilent, ReasonCode::Paused, ReasonCode::Drill].map(Some);
        let verdict = self.look.verdict.clone().only(|reason| !told.contains(&code(reason)));
        rows.extend(verdict.only(|reason| !(self.claim.nothing_lost && synchronous::is_told(reason))).rows());
        rows.extend(self.claim.source_row(source));
        if !self.claim.proves_all(&self.topics) {
            let which = if self.claim.nothing_lost { "clients of the other topics" } else { "clients" };
            rows.push((
                "not stopped",
                format!("{which} that still reach {source}. This command cannot stop them"),
            ));
        }
        rows
    }

    /// After the failover of a topic, the mirror's report is of other topics.
    pub fn group_offsets_value(&self) -> Value {
        let told = self.look.head.group_offsets.as_ref().filter(|_| !self.is_done());
        group_offsets::failover_value(told, self.look.at_ms)
    }

    pub fn missing_value(&self) -> Value {
        json!({
            "records_at_most": self.missing.records_at_most(),
            "unknown_since": self.missing.unknown_since_ms().map(words::rfc3339),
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
    before: &Preview,
    command: &Command,
) -> Result<(), Failure> {
    fault::point("failover.request", mirror).await;
    request::remove(session, mirror, &before.look, before.is_all, before.no_settle, command).await
}

pub(super) async fn begin(
    session: &mut Session,
    mirror: &str,
    selection: &Selection,
    command: &Command,
) -> Result<Preview, Failure> {
    let before = Preview::last(session, mirror, selection, command).await?;
    submit(session, mirror, &before, command).await?;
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
    await_end_of_large_operation(session, command.note().id, before.partitions).await;
    let (standing, partitions) =
        watch(session, mirror, &before.topics, before.wanted(), FAILOVER_CUTS, progress).await?;
    if !partitions.is_empty() {
        before.cuts = Cuts::of(&partitions);
    }
    if standing.partitions > before.partitions {
        (before.topics, before.partitions) = (topics_of(&partitions), standing.partitions);
    }
    if before.writable > 0 && standing.left.is_empty() {
        fence::require_none(session, &before.topics).await?;
    }
    let took = began.elapsed();
    if !standing.left.is_empty() {
        before.claim = before.claim.unproven();
    } else if before.knows_sync() {
        before.claim =
            Box::pin(before.claim.after_release(session, mirror, command.note().id, &before.topics)).await;
    }
    before.leave_open_transactions_to_settling();
    Ok(FailedOver { before, standing, took })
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
    use crate::admin::gather::DescribedPartition;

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
