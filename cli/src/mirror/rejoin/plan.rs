//! The preview of an undo or a failback. If one partition would not be copied afterwards, the whole command is refused.

use std::collections::BTreeSet;
use std::time::Duration;

use common::mirror::direction::mark_refused;
use protocol::mirror::plan_mirror::{PlanMirrorRequest, PlannedTopic};

use super::obstacles::Obstacles;
use super::{MayCut, Rejoin};
use crate::admin::configs::wire_configs;
use crate::admin::plans;
use crate::admin::settling::Settling;
use crate::failure::Failure;
use crate::mirror::cuts::{Cut, Cuts};
use crate::mirror::older::Older;
use crate::mirror::planned_loss;
use crate::session::Session;
use crate::stakes::{AtStake, Stakes};
use crate::{output, words};

/// A cluster that has just come back needs a moment until all partitions have leaders.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

pub struct Plan(pub(super) Vec<PlannedTopic>);

impl Rejoin {
    pub(super) async fn plan(&self, session: &mut Session) -> Result<Plan, Failure> {
        let (plan, obstacles) = self.survey(session).await?;
        let site = session.site();
        obstacles
            .require_none(self, &site.flags())
            .map_err(|failure| self.too_early(&site.status_command()).unwrap_or(failure))?;
        Ok(plan)
    }

    /// Before its release a leader knows of no failover, so its own reason would advise a copy made anew.
    fn too_early(&self, status_command: &str) -> Option<Failure> {
        (!self.unfinished.is_empty()).then(|| {
            Failure::refused(format!(
                "the failover of these topics has not ended: {}. Nothing was changed. Wait until they are writable, \
                 then repeat the undo. Look: {status_command}",
                words::some_of(&self.unfinished)
            ))
        })
    }

    pub(super) async fn survey(&self, session: &mut Session) -> Result<(Plan, Obstacles), Failure> {
        let request = PlanMirrorRequest {
            config: wire_configs(&self.filters.for_plan(self.configs.clone())),
            undo: self.may_cut == MayCut::SinceTheFailover,
            include_cuts: true,
            ..plans::request(&self.mirror, self.topics.iter().map(String::as_str))
        };
        let settling = Settling::begin(session, SETTLES_WITHIN);
        loop {
            let mut topics = plans::topics_of(&request, plans::of_all_leaders(session, &request).await?)?;
            for topic in topics.iter_mut().filter(|_| self.may_cut == MayCut::WhatTheSourceLacks) {
                // The error of a partition tells more.
                if topic.partitions.iter().all(|one| one.error_code == 0) {
                    mark_refused(topic, self.force);
                }
            }
            let obstacles = Obstacles::of(&topics, self.may_cut);
            if !obstacles.may_pass() || !settling.wait().await {
                return Ok((Plan(topics), obstacles));
            }
        }
    }
}

fn cuts_of(topic: &PlannedTopic) -> impl Iterator<Item = Option<Cut>> {
    topic.partitions.iter().map(|one| {
        let detail = one.cut.clone().unwrap_or_default();
        Some(Cut { topic: topic.name.to_string(), partition: one.partition_index, broker: None, detail })
    })
}

impl AtStake for Plan {
    fn stakes(&self) -> Stakes {
        planned_loss::stakes(&self.0)
    }
}

impl Plan {
    pub fn cuts(&self) -> Cuts {
        self.0.iter().flat_map(cuts_of).collect()
    }

    /// The partitions that an earlier command has cut. Their leaders compare no logs, so they count nothing to copy.
    pub fn cut_earlier(&self) -> BTreeSet<(&str, i32)> {
        let of_topics = self.0.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
        let done = of_topics.filter(|(_, one)| one.records_to_delete == 0 && one.records_to_copy < 0);
        done.map(|(topic, one)| (topic.name.as_str(), one.partition_index)).collect()
    }

    pub fn older(&self) -> Older {
        Older::of(&self.0)
    }

    /// `None`: no emptied log begins above the source's log start.
    pub fn uncopied_warning(&self) -> Option<String> {
        let lacks = |topic: &&PlannedTopic| topic.partitions.iter().any(|one| one.uncopied_records > 0);
        let topics: Vec<&str> = self.0.iter().filter(lacks).map(|topic| topic.name.as_str()).collect();
        (!topics.is_empty()).then(|| {
            format!(
                "warning: the copy will lack the oldest records of these topics: {}. This cluster has deleted those \
                 records, and copies only from the cut on. The source keeps them, so `verify` can show a difference",
                words::some_of(&topics)
            )
        })
    }

    pub fn partitions(&self) -> usize {
        self.0.iter().map(|topic| topic.partitions.len()).sum()
    }

    pub fn table(&self, now_ms: i64) -> String {
        let row = |topic: &PlannedTopic| {
            let cuts: Cuts = cuts_of(topic).collect();
            let to_copy =
                topic.partitions.iter().map(|one| (one.records_to_copy >= 0).then_some(one.records_to_copy));
            let to_copy = words::total_if_known(to_copy).map_or("unknown".to_owned(), words::number);
            vec![
                topic.name.to_string(),
                words::number(topic.partitions.len()),
                cuts.records()
                    .map_or_else(|| format!("at most {}", words::number(cuts.offsets())), words::number),
                cuts.written(now_ms).unwrap_or_else(|| "-".to_owned()),
                if topic.partitions.is_empty() { "all".to_owned() } else { to_copy },
            ]
        };
        output::table(
            &["topic", "partitions", "cut here", "written here", "to copy"],
            self.0.iter().map(row).collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::plan_mirror::PlannedPartition;

    use super::*;

    #[test]
    fn an_undo_is_too_early_only_while_a_failover_has_not_ended() {
        let mut rejoin = Rejoin::new("m", vec!["a".to_owned()], MayCut::SinceTheFailover);
        assert!(rejoin.too_early("").is_none());
        rejoin.unfinished.insert("a".to_owned());
        assert!(rejoin.too_early("").unwrap().to_string().contains("repeat the undo"));
    }

    #[test]
    fn a_copy_that_will_lack_the_oldest_records_gets_a_warning() {
        for (uncopied_records, warns) in [(0, false), (10, true)] {
            let partitions = vec![PlannedPartition { uncopied_records, ..Default::default() }];
            let plan = Plan(vec![PlannedTopic { partitions, ..Default::default() }]);
            assert_eq!(plan.uncopied_warning().is_some(), warns);
        }
    }
}
