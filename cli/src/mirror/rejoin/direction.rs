//! After a failover both clusters take writes. At the wrong cluster an undo or a failback cuts the records of
//! production. The cluster tells which side took over last (ADR 60), and the command puts that into words.

use std::collections::{BTreeMap, BTreeSet};

use cli_support::admin::configs::wire_configs;
use cli_support::admin::gather::look_at;
use cli_support::admin::history::{self, Entry};
use cli_support::failure::Failure;
use cli_support::mirror::choice::list_mirrors;
use cli_support::output;
use cli_support::session::Session;
use common::words;
use kagami_mirror::sides::direction::{Direction, FORKS, Force};
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::operations::Kind;

use crate::mirror::history_order::direction::{
    DOUBTS, Past, taken_over_here, unchecked, warn_of_unknown, writable,
};
use crate::mirror::history_order::hidden;
use crate::mirror::preview;

#[derive(Default)]
pub struct Directions(BTreeMap<String, Direction>);

impl Directions {
    pub fn topics(&self, wanted: Direction) -> Vec<&str> {
        self.0.iter().filter(|(_, found)| **found == wanted).map(|(topic, _)| topic.as_str()).collect()
    }

    pub fn decides(&self, topic: &str) -> bool {
        matches!(self.0.get(topic), Some(Direction::Onward | Direction::Wrong | Direction::Forked))
    }
}

/// Of a failback to this cluster. `configs` are those of a mirror that does not exist yet.
pub async fn ask(
    session: &mut Session,
    mirror: &str,
    configs: &BTreeMap<String, String>,
    topics: &BTreeSet<String>,
) -> Result<Directions, Failure> {
    let mut request = preview::request_by_name(Kind::Add, mirror, topics);
    request.new_mirror = wire_configs(configs);
    let plan = Box::pin(preview::of_one_broker(session, &request)).await?.plan;
    Ok(Directions(plan.iter().map(|topic| (topic.name.to_string(), Direction::of_plan(topic))).collect()))
}

/// The clusters of a failback without `--force`.
pub(super) struct Sides<'a> {
    pub here: &'a mut Session,
    pub topics_here: BTreeSet<&'a str>,
    pub there: &'a Session,
    pub their_cluster_id: &'a str,
    pub their_past: &'a Past,
}

impl Sides<'_> {
    /// The cluster checks the chains once more when it takes the failback. The result tells it what is checked here.
    pub async fn check(
        &mut self,
        mirror: &str,
        configs: &BTreeMap<String, String>,
        topics: &BTreeSet<String>,
    ) -> Result<Force, Failure> {
        self.require_no_drill(topics)?;
        if topics.is_empty() {
            // The failback is refused anyway. The mirrors here tell whether the operator has swapped the clusters.
            return self.check_histories(topics).await.map(|()| Force::No);
        }
        let told = ask(self.here, mirror, configs, topics).await?;
        self.require_none_later_here(told.topics(Direction::Wrong))?;
        self.require_no_doubt(told.topics(Direction::Forked), FORKS)?;
        let unrecorded =
            BTreeSet::from_iter(told.topics(Direction::Unrecorded).into_iter().map(str::to_owned));
        if unrecorded.is_empty() {
            return Ok(Force::No);
        }
        self.check_histories(&unrecorded).await.map(|()| Force::IfUnrecorded)
    }

    async fn check_histories(&mut self, topics: &BTreeSet<String>) -> Result<(), Failure> {
        let ours = Box::pin(Past::read(self.here, self.their_cluster_id, false)).await?;
        let mirrors = list_mirrors(self.here).await?;
        let seen = Box::pin(hidden::require_none(self.here, topics, &mirrors)).await;
        seen.map_err(|failure| unchecked(failure, self.here.site().name()))?;
        let found = taken_over_here(&ours, self.their_past, topics, |topic| self.topics_here.contains(topic));
        self.require_no_doubt(found.doubtful, DOUBTS)?;
        warn_of_unknown(found.unknown, self.there.site().name());
        self.require_none_later_here(found.later_here)
    }

    fn require_no_drill(&self, topics: &BTreeSet<String>) -> Result<(), Failure> {
        if !self.their_past.is_in_drill(topics) {
            return Ok(());
        }
        let (name, other) = (self.here.site().name(), self.there.site().name());
        let status = output::next(self.there.site().status_command());
        Err(Failure::refused(format!(
            "{other} is only in a drill, so a failback would truncate the records of production at {name}. \
             Nothing was changed. End the drill, or make its failover final. To see the drill, run: \
             {status}"
        )))
    }

    fn require_no_doubt(&self, topics: Vec<&str>, causes: &str) -> Result<(), Failure> {
        if topics.is_empty() {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "the command cannot tell which cluster took over last ({causes}): {}. Nothing was changed. If you are \
             sure that production runs at {}, give --force and --topic",
            words::some_of(topics),
            self.there.site().name()
        )))
    }

    fn require_none_later_here(&self, topics: Vec<&str>) -> Result<(), Failure> {
        if topics.is_empty() {
            return Ok(());
        }
        let (here, there) = (self.here.site(), self.there.site());
        let (name, other) = (here.name(), there.name());
        let swapped = format!("kagami mirror failback {} {} --dry-run", there.flags(), here.as_from());
        Err(Failure::refused(format!(
            "the last known change of sides made {name} writable: {}. This failback would truncate what clients have \
             written at {name} since then. Nothing was changed.\n  If production runs at {other} all the same, add \
             --force and --topic.\n  If production runs at {name}, you have swapped the clusters: {}",
            words::some_of(topics),
            output::next(swapped)
        )))
    }
}

/// The commands that may have made topics writable, oldest first.
async fn releases(session: &mut Session, mirror: &str) -> Result<Vec<Entry>, Failure> {
    let mut entries = history::read_if_kept(session, Some(mirror)).await?;
    entries.retain(history::is_release);
    Ok(entries)
}

/// `is_all`: the operator has named no topics.
pub async fn check_undo(
    session: &mut Session,
    mirror: &str,
    topics: &[String],
    is_all: bool,
) -> Result<(), Failure> {
    let mut look = look_at(session, mirror, NO_CUTS).await?;
    let drilled = look.head.drill.take().map(|drill| drill.topics).unwrap_or_default();
    look.partitions.retain(|one| topics.contains(&one.topic) && !drilled.contains(&one.topic_id));
    let real = words::some_of(writable(&look));
    if real.is_empty() {
        return Ok(());
    }
    // The same command line has ended the drill, and has left these topics alone. A repetition must not do more.
    let is_drill = |entry: &Entry| history::kind_of_release(&entry.told) == Some(Kind::Drill);
    if is_all && releases(session, mirror).await?.last().is_some_and(is_drill) {
        return Err(Failure::refused(format!(
            "the drill is over. These topics had a real failover before the drill: {real}. Nothing was changed. To \
             undo that failover too, name the topics with --topic"
        )));
    }
    eprintln!(
        "warning: these topics had a real failover: {real}. The undo is right if production has stayed at the source, \
         as after a test or a repair. If production runs at {}, the undo truncates its records, so follow `kagami \
         runbook failback` instead",
        session.site().name()
    );
    Ok(())
}
