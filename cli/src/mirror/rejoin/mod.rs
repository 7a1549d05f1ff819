//! Topics that take writes here become copies again: `failover --undo` and `failback`. The leaders save and cut the
//! records that only this cluster has.

mod direction;
pub mod failback;
mod plan;
pub mod verb;

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::TopicName;
use protocol::mirror::add_topics_to_mirror::{AddTopicsToMirrorRequest, TopicState};
use protocol::mirror::cut_detail::{NO_CUTS, PREPARING_CUTS};
use tokio::time::Instant;
use uuid::Uuid;

use super::change::{check_topics, text};
use super::cuts::Cuts;
use super::gather::look_at;
use super::history::Command;
use super::reverse::Filters;
use super::selection::Selection;
use super::wait::{OnProgress, Standing, Wanted, watch};
use crate::failure::Failure;
use crate::session::Session;

/// Which records the leaders may cut.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MayCut {
    Nothing,
    SinceTheFailover,
    WhatTheSourceLacks,
}

struct Rejoin {
    mirror: String,
    /// The configs of the mirror, if the mirror does not exist yet.
    configs: BTreeMap<String, String>,
    filters: Filters,
    topics: Vec<String>,
    may_cut: MayCut,
    no_salvage: bool,
}

pub struct Rejoined {
    pub topics: Vec<String>,
    /// After a time-out it names the partitions that are left.
    pub standing: Standing,
    pub cuts: Cuts,
    pub took: Duration,
}

impl Rejoin {
    fn new(mirror: &str, topics: Vec<String>, may_cut: MayCut) -> Rejoin {
        Rejoin {
            mirror: mirror.to_owned(),
            configs: BTreeMap::new(),
            filters: Filters::default(),
            topics,
            may_cut,
            no_salvage: false,
        }
    }

    async fn undo(session: &mut Session, mirror: &str, selection: &Selection) -> Result<Rejoin, Failure> {
        let look = look_at(session, mirror, NO_CUTS).await?;
        // Other topics than those of the drill may have had a real failover.
        let drill = look.head.drill.as_ref().filter(|_| selection.is_all());
        let partitions = look.partitions.iter().filter(|one| one.partition >= 0);
        let partitions =
            partitions.filter(|one| drill.is_none_or(|drill| drill.topics.contains(&one.topic_id)));
        let topics = selection.choose(partitions.map(|one| &*one.topic));
        if topics.is_empty() {
            return Err(Failure::refused(format!("no topic of mirror {mirror} matches")));
        }
        Ok(Rejoin::new(mirror, topics.into_iter().collect(), MayCut::SinceTheFailover))
    }

    async fn carry_out(
        self,
        session: &mut Session,
        command: &Command,
        progress: OnProgress<'_>,
    ) -> Result<Rejoined, Failure> {
        let began = Instant::now();
        if !self.configs.is_empty() {
            self.filters.create(session, &self.mirror, &self.configs).await?;
        }
        let mirror_name = Some(text(&self.mirror));
        let topic = |name: &String| TopicState {
            topic_id: Uuid::nil(),
            topic_name: TopicName(text(name)),
            mirror_name: mirror_name.clone(),
        };
        let request = AddTopicsToMirrorRequest {
            topics: self.topics.iter().map(topic).collect(),
            delete_local_records: self.may_cut == MayCut::WhatTheSourceLacks,
            undo: self.may_cut == MayCut::SinceTheFailover,
            no_salvage: self.no_salvage,
            skip_mirrored: true,
            command: command.note(),
            ..Default::default()
        };
        let what = format!("mirror {}", self.mirror);
        let response = session.change(&what, request).await?.response;
        check_topics(&what, response.error_code, response.error_message.as_deref(), &response.topics)?;
        let (standing, partitions) =
            watch(session, &self.mirror, &self.topics, Wanted::Mirroring, PREPARING_CUTS, progress).await?;
        if partitions.is_empty() {
            standing.check()?;
        }
        Ok(Rejoined { topics: self.topics, standing, cuts: Cuts::of(&partitions), took: began.elapsed() })
    }
}

/// Takes a failover back without a question. Topics that are copies already count as done.
pub async fn undo(
    session: &mut Session,
    mirror: &str,
    selection: &Selection,
    command: &Command,
    progress: OnProgress<'_>,
) -> Result<Rejoined, Failure> {
    let rejoin = Rejoin::undo(session, mirror, selection).await?;
    rejoin.plan(session).await?;
    rejoin.carry_out(session, command, progress).await
}

/// Makes the topics copies in a mirror that exists, without a question.
pub async fn fail_back(
    session: &mut Session,
    mirror: &str,
    topics: &[String],
    may_delete: bool,
    command: &Command,
    progress: OnProgress<'_>,
) -> Result<Rejoined, Failure> {
    let may_cut = if may_delete { MayCut::WhatTheSourceLacks } else { MayCut::Nothing };
    let rejoin = Rejoin::new(mirror, topics.to_vec(), may_cut);
    rejoin.plan(session).await?;
    rejoin.carry_out(session, command, progress).await
}
