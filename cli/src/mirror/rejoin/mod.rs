//! Makes writable topics read-only copies again: `failover --undo` at the cluster that took over, and `failback` at the
//! old source, which copies in a *reverse mirror*. `change-source` gives copies another source. In each case the
//! leaders save the records that only this cluster has to files, and truncate (*cut*) them.

pub mod change_source;
pub(super) mod direction;
pub mod failback;
mod obstacles;
mod pairs;
mod screen;
pub mod verb;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli_support::admin::configs::{alter_mirror, wire_configs};
use cli_support::admin::gather::{MirrorLook, copied_by, look_at};
use cli_support::admin::history::Command;
use cli_support::admin::operation::{Operation, Watched, await_undo};
use cli_support::admin::text;
use cli_support::admin::wait::{OnProgress, Standing, Wanted, watch};
use cli_support::failure::{Failure, and};
use cli_support::mirror::selection::Selection;
use cli_support::session::Session;
use common::words;
use kagami_mirror::operation::dry_run::Preview;
use kagami_mirror::sides::direction::Force;
use kagami_mirror::topics::partitions::DescribedPartition;
use protocol::mirror::PreviewMirrorOperationRequest as Request;
use protocol::mirror::cut_detail::{NO_CUTS, PREPARING_CUTS};
use protocol::mirror::operations::{Kind, OperationConsent};
use protocol::mirror::plan_mirror::PlannedTopic;
use tokio::time::Instant;
use uuid::Uuid;

use self::obstacles::Obstacles;
use super::cuts::Cuts;
use super::older::OlderConsent;
use super::preview;
use super::reverse::Filters;

/// Which records the leaders may cut.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MayCut {
    SinceTheFailover,
    WhatTheSourceLacks,
}

struct Rejoin {
    mirror: String,
    /// The configs with which the brokers reach the source, if the mirror does not have them yet.
    configs: BTreeMap<String, String>,
    new_source: Option<NewSource>,
    filters: Filters,
    topics: Vec<String>,
    /// Of a failback of all topics: the patterns by which its preview names the topics that stay behind.
    patterns: BTreeMap<String, String>,
    /// The topics that fit these patterns, and that only the source had when the command began.
    arriving: BTreeSet<String>,
    may_cut: MayCut,
    /// Of a failback and of a change of source.
    force: Force,
    no_salvage: bool,
    older: OlderConsent,
    /// The plan to which a person has agreed.
    shown: Option<Vec<PlannedTopic>>,
    /// The drill that had some of the topics when the command began.
    drill: Option<Drilled>,
    /// The topics of an undo whose failover had not ended when the command began.
    unfinished: BTreeSet<String>,
}

struct NewSource {
    cluster_id: String,
    /// They lead the mirror to that cluster. Empty: it is the source already.
    changes: BTreeMap<String, Option<String>>,
}

impl NewSource {
    /// The cluster stores no secret for a wait, so the configs come first. Alone they copy nothing and delete nothing.
    async fn follow(self, session: &mut Session, mut operation: Operation) -> Result<(), Failure> {
        let (id, mirror) = (operation.request.id, operation.request.mirror_name.clone());
        let mut state = "The mirror keeps its source";
        if !self.changes.is_empty() {
            alter_mirror(session, &mirror, &self.changes, false).await?;
            state = "But the mirror has the address of the new source already, and copies nothing until this command \
                     succeeds";
        }
        operation.is_all = true;
        operation.request.options.source_cluster_id = text(&self.cluster_id);
        Box::pin(operation.start(session)).await.map(drop).map_err(|failure| match failure {
            Failure::Refused(_) => and(failure, state),
            other => other,
        })?;
        // Before the end, a leader may still show its partition as MIRRORING from the old source.
        let mut watched = Watched::of(session, id).await.map_err(session.open_end())?;
        Box::pin(watched.until(session, &[])).await.map_err(session.open_end())?;
        watched.outcome()
    }
}

struct Drilled {
    id: Uuid,
    topics: BTreeSet<String>,
    /// No topic of the command had a real failover.
    is_all: bool,
}

pub struct DrillEnd {
    /// `None`: no topic could go back.
    pub back: Option<Rejoined>,
    /// Tells the topics that stay in the drill, and their way out.
    pub stuck: Option<Failure>,
}

pub struct Rejoined {
    pub topics: Vec<String>,
    /// After a time-out it names the partitions that are left.
    pub standing: Standing,
    /// Also those that an earlier try has caused.
    pub cuts: Cuts,
    partitions: Vec<DescribedPartition>,
    pub took: Duration,
}

impl Rejoin {
    fn new(mirror: &str, topics: Vec<String>, may_cut: MayCut) -> Rejoin {
        Rejoin {
            mirror: mirror.to_owned(),
            configs: BTreeMap::new(),
            new_source: None,
            filters: Filters::default(),
            topics,
            patterns: BTreeMap::new(),
            arriving: BTreeSet::new(),
            may_cut,
            force: Force::No,
            no_salvage: false,
            shown: None,
            drill: None,
            unfinished: BTreeSet::new(),
            older: OlderConsent::default(),
        }
    }

    async fn undo(session: &mut Session, mirror: &str, selection: &Selection) -> Result<Rejoin, Failure> {
        Rejoin::undo_of(&look_at(session, mirror, NO_CUTS).await?, mirror, selection)
    }

    fn undo_of(look: &MirrorLook, mirror: &str, selection: &Selection) -> Result<Rejoin, Failure> {
        let names = look.partitions.iter().map(|one| &*one.topic);
        selection.require_matches(names, &format!("of mirror {mirror}"))?;
        // Other topics than those of the drill may have had a real failover.
        let drill = look.head.drill.as_ref().filter(|_| selection.is_all());
        let partitions = look.partitions.iter().filter(|one| one.partition >= 0);
        let partitions =
            partitions.filter(|one| drill.is_none_or(|drill| drill.topics.contains(&one.topic_id)));
        let topics = selection.choose(partitions.map(|one| &*one.topic));
        if topics.is_empty() {
            return Err(Failure::refused(format!("no topic of mirror {mirror} matches")));
        }
        let drill = look.head.drill.as_ref().and_then(|drill| {
            let chosen = look.partitions.iter().filter(|one| topics.contains(&one.topic));
            let (drilled, others): (Vec<_>, Vec<_>) =
                chosen.partition(|one| drill.topics.contains(&one.topic_id));
            (!drilled.is_empty()).then(|| Drilled {
                id: drill.id,
                topics: drilled.iter().map(|one| one.topic.clone()).collect(),
                is_all: others.iter().all(|one| !one.writable),
            })
        });
        let stopping = look.partitions.iter().filter(|one| one.failover_accepted && !one.writable);
        let unfinished =
            stopping.map(|one| &one.topic).filter(|topic| topics.contains(*topic)).cloned().collect();
        Ok(Rejoin {
            drill,
            unfinished,
            ..Rejoin::new(mirror, topics.into_iter().collect(), MayCut::SinceTheFailover)
        })
    }

    fn kind(&self) -> Kind {
        match self.may_cut {
            MayCut::SinceTheFailover => Kind::Undo,
            MayCut::WhatTheSourceLacks if self.new_source.is_some() => Kind::ChangeSource,
            MayCut::WhatTheSourceLacks => Kind::Failback,
        }
    }

    fn consent(&self) -> OperationConsent {
        OperationConsent {
            delete_local_records: true,
            no_salvage: self.no_salvage,
            delete_older_records: self.older.delete_older_records,
            ..Default::default()
        }
    }

    fn preview_request(&self) -> Request {
        let mut request = preview::request_by_name(self.kind(), &self.mirror, &self.topics);
        (request.consent, request.options.force) = (self.consent(), self.force.code());
        request.new_mirror = wire_configs(&self.filters.for_plan(self.configs.clone()));
        if let Some(new_source) = &self.new_source {
            // The cluster names the topics.
            request.topics.clear();
            request.options.source_cluster_id = text(&new_source.cluster_id);
        }
        request.configs = wire_configs(&self.patterns);
        request
    }

    /// If one partition would not be copied afterwards, the whole command is refused.
    async fn preview(&self, session: &mut Session) -> Result<Preview, Failure> {
        let preview = preview::settled(session, &self.preview_request()).await?;
        let site = session.site();
        if self.new_source.is_some() {
            preview::require_none(&self.preview_request(), preview.hindrances(), &site.access())?;
            return Ok(preview);
        }
        let passed = Obstacles { rejoin: self, preview: &preview, access: &site.access() }.require_none();
        passed.map_err(|failure| self.too_early(&site.status_command()).unwrap_or(failure))?;
        Ok(preview)
    }

    /// Before its release a leader knows of no failover, so its own reason would advise a copy made anew.
    fn too_early(&self, status_command: &str) -> Option<Failure> {
        (!self.unfinished.is_empty()).then(|| {
            Failure::refused(format!(
                "the failover of these topics has not ended: {}. Nothing was changed. Wait until they are writable, \
                 then repeat the undo. To see what they wait for: {status_command}",
                words::some_of(&self.unfinished)
            ))
        })
    }

    async fn carry_out(
        mut self,
        session: &mut Session,
        command: &Command,
        progress: OnProgress<'_>,
    ) -> Result<Rejoined, Failure> {
        let began = Instant::now();
        if self.new_source.is_none() && !self.configs.is_empty() {
            self.filters.create(session, &self.mirror, &self.configs).await?;
        } else if self.filters.is_known {
            Box::pin(self.filters.pass_on_mode(session, &self.mirror)).await?;
        }
        let (kind, consent) = (self.kind(), self.consent());
        let topics = self.topics.iter().map(|name| (name, Uuid::nil()));
        let mut operation = Operation::new(kind, &self.mirror, command.note()).of_topics(topics);
        (operation.shown, operation.request.options.force) = (self.shown, self.force.code());
        operation.request.consent = consent;
        match self.new_source {
            Some(new_source) => Box::pin(new_source.follow(session, operation)).await?,
            None => drop(operation.start(session).await?),
        }
        // The operation takes the arriving topics, unless the patterns of a new mirror were faster.
        if kind == Kind::Failback
            && let Ok(started) = Box::pin(Watched::of(session, command.note().id)).await
        {
            let mut topics = BTreeSet::from_iter(self.topics.into_iter().chain(started.topics()));
            if !self.arriving.is_subset(&topics) {
                let copied = Box::pin(copied_by(session, &self.mirror)).await.unwrap_or_default();
                topics.extend(copied.intersection(&self.arriving).cloned());
            }
            self.topics = Vec::from_iter(topics);
        }
        let (standing, partitions) =
            watch(session, &self.mirror, &self.topics, Wanted::Mirroring, PREPARING_CUTS, progress).await?;
        if partitions.is_empty() {
            standing.check()?;
        }
        if kind == Kind::Undo && standing.check().is_ok() {
            Box::pin(await_undo(session, &self.mirror, &self.topics)).await?;
        }
        Ok(Rejoined {
            topics: self.topics,
            standing,
            cuts: Cuts::of(&partitions),
            partitions,
            took: began.elapsed(),
        })
    }
}

/// Takes the failover of a drill back, without a question. Topics that are copies already count as done. A topic that
/// cannot go back must not leave the other topics without a copy. But if the source does not answer, the drill may be
/// turning into a disaster, and nothing is undone.
pub async fn end_drill(
    session: &mut Session,
    mirror: &str,
    selection: &Selection,
    command: &Command,
) -> Result<DrillEnd, Failure> {
    // Without the drill, the copy would have followed the source's log start too.
    let older = OlderConsent { delete_older_records: true };
    let mut rejoin = Rejoin { older, ..Rejoin::undo(session, mirror, selection).await? };
    let preview = preview::settled(session, &rejoin.preview_request()).await?;
    let access = session.site().access();
    let obstacles = Obstacles { rejoin: &rejoin, preview: &preview, access: &access };
    if preview.may_change() {
        obstacles.require_none()?;
    }
    let (stuck, others) = (obstacles.left_in_drill(), obstacles.others());
    rejoin.topics = others;
    if rejoin.topics.is_empty() {
        return Ok(DrillEnd { back: None, stuck });
    }
    Ok(DrillEnd { back: Some(rejoin.carry_out(session, command, &mut |_| {}).await?), stuck })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undo_counts_only_its_own_topics_whose_failover_has_not_ended() {
        let rows = [
            ("copied", 0, false, false),
            ("half", 0, true, true),
            ("half", 1, true, false),
            ("over", 0, true, true),
            ("other", 0, true, false),
        ];
        let partitions = rows.map(|(topic, partition, failover_accepted, writable)| DescribedPartition {
            topic: topic.to_owned(),
            partition,
            failover_accepted,
            writable,
            ..Default::default()
        });
        let look = MirrorLook { partitions: partitions.into(), ..Default::default() };
        let selection = Selection::new(&["copied", "half", "over"].map(str::to_owned)).unwrap();
        let rejoin = Rejoin::undo_of(&look, "m", &selection).unwrap();
        assert!(rejoin.too_early("").unwrap().to_string().contains("has not ended: half. "));
        assert!(Rejoin::new("m", Vec::new(), MayCut::SinceTheFailover).too_early("").is_none());
    }
}
