//! The two clusters of a switchover, and the requests to them. `switchover` and `round_trip` share this.
//!
//! A switchover swaps a mirror's source and its copy in five steps: (1) check, (2) *fence* the source, so that it
//! refuses writes, (3) let the copy catch up, (4) make the fence permanent and *release* the copy, so that it accepts
//! writes, (5) let the old source copy in a reverse mirror, the *way back*. The *pause* is the time without writes.

mod arguments;
pub mod finish;
pub mod left_behind;
pub mod steps;
pub mod stranded;
pub mod way_back;

use std::collections::BTreeSet;
use std::time::Duration;

use cli_support::admin::configs::configs_of;
use cli_support::admin::history::Command;
use cli_support::admin::metadata::{address_of, brokers, cluster_id, listing};
use cli_support::admin::text;
use cli_support::failure::{Failure, and};
use cli_support::mirror::choice::list_mirrors;
use cli_support::output;
use cli_support::session::Session;
use common::process::concurrent::join_all;
use common::words;
use kagami_mirror::operation::switchover::checks::has_round_of_offsets;
use kagami_mirror::operation::switchover::{Ends, Side, named, peer_name};
use protocol::mirror::alter_fence::{FenceStage, ListedFence, TopicStanding, TopicToFence};
use protocol::mirror::list_mirrors::ListedMirror;
use protocol::mirror::operations::PartitionLoss;
use protocol::mirror::{
    AlterFenceRequest, AlterFenceResponse, DescribeDrainRequest, DescribeDrainResponse,
    DescribeMirrorsRequest,
};
use protocol::{ApiKey, ErrorCode, StrBytes};
use tokio::time::{Instant, sleep};

pub use self::arguments::SwitchoverArguments;

const BROKER_PATIENCE: Duration = Duration::from_secs(3);
/// For a cluster that is probably lost, while the clients wait.
pub const PEER_PATIENCE: Duration = Duration::from_secs(3);

pub struct Pair {
    pub arguments: SwitchoverArguments,
    pub source: Session,
    pub copy: Session,
    pub source_id: StrBytes,
    pub copy_id: StrBytes,
    pub mirror: String,
    pub command: Command,
    /// Step 1 has warned that these topics stay at the source.
    pub known_to_stay: BTreeSet<String>,
    /// The source copies these topics from the copy already, so they neither move nor stay.
    pub copied_back: BTreeSet<String>,
    /// The last warning about ACLs, so that step 3 does not repeat step 1.
    pub acl_warning: Option<String>,
    /// What a person has read before a typed answer.
    pub agreed_loss: Option<Vec<PartitionLoss>>,
}

/// Why a step was not done.
pub enum Stop {
    /// Another command, or the end of the fence's time, has changed what the step was decided on.
    Outdated(String),
    Failed(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Failed(failure)
    }
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Failure {
        match stop {
            Stop::Outdated(why) => Failure::refused(why),
            Stop::Failed(failure) => failure,
        }
    }
}

impl Pair {
    pub async fn open(
        arguments: SwitchoverArguments,
        mut copy: Session,
        mut source: Session,
    ) -> Result<Pair, Failure> {
        let copy_id = cluster_id(&mut copy).await?;
        let listed = match Box::pin(chosen_mirror(&arguments, &mut copy)).await {
            Err(failure @ Failure::Refused(_)) => {
                return Err(match Box::pin(way_without_mirror(&mut source, &mut copy, &copy_id)).await {
                    Some(way) => and(failure, &way),
                    None => failure,
                });
            }
            listed => listed?,
        };
        let mirror = listed.mirror_name.to_string();
        let source_id = cluster_id(&mut source).await.map_err(|failure| {
            let flags = copy.site().flags();
            let next =
                output::next(format!("kagami mirror failover {flags} --mirror {mirror} --all --dry-run"));
            and(failure, &format!("A switchover needs both clusters. If the source is lost: {next}"))
        })?;
        if listed.source_cluster_id.as_ref() != Some(&source_id) {
            return Err(Failure::refused(format!(
                "mirror {mirror} has copied nothing from {}. Its source is {}. Check --from and --mirror",
                source.site().name(),
                listed.source_bootstrap.as_str()
            )));
        }
        let (command, known_to_stay) = (Command::new("switchover"), BTreeSet::new());
        Ok(Pair {
            arguments,
            source,
            copy,
            source_id,
            copy_id,
            mirror,
            command,
            known_to_stay,
            copied_back: BTreeSet::new(),
            acl_warning: None,
            agreed_loss: None,
        })
    }

    /// The source's name, and the copy's.
    pub fn names(&self) -> (String, String) {
        (self.source.site().name().to_owned(), self.copy.site().name().to_owned())
    }

    /// This command, for the operator to repeat.
    pub fn again(&self) -> String {
        let (flags, from) = (self.copy.site().flags(), self.source.site().as_from());
        let flag = match &self.arguments {
            SwitchoverArguments { move_clients: true, .. } => " --move-clients",
            SwitchoverArguments { writers_stopped: true, .. } => " --writers-stopped",
            _ => "",
        };
        let older = if self.arguments.older.delete_older_records { " --delete-older-records" } else { "" };
        let unsaved = if self.arguments.no_salvage { " --no-salvage" } else { "" };
        let differences = if self.arguments.accept_differences { " --accept-differences" } else { "" };
        output::next(format!(
            "kagami mirror switchover {flags} {from} --mirror {}{flag}{older}{unsaved}{differences}",
            self.mirror
        ))
    }

    pub fn failback(&self) -> String {
        let (flags, from) = (self.source.site().flags(), self.copy.site().as_from());
        output::next(format!("kagami mirror failback {flags} {from} --dry-run"))
    }

    pub fn go_on_for(&mut self, time: Duration) {
        let deadline = Instant::now() + time;
        self.source.go_on_until(deadline);
        self.copy.go_on_until(deadline);
    }

    pub fn renew(&mut self) {
        self.go_on_for(self.arguments.target.common.timeout());
    }

    pub async fn alter(
        &mut self,
        side: Side,
        request: AlterFenceRequest,
    ) -> Result<Vec<TopicStanding>, Stop> {
        let response = self.send(side, request).await?;
        self.accepted(side, response)
    }

    async fn send(&mut self, side: Side, request: AlterFenceRequest) -> Result<AlterFenceResponse, Failure> {
        let (session, peer, peer_id) = match side {
            Side::Source => (&mut self.source, &self.copy, &self.copy_id),
            Side::Copy => (&mut self.copy, &self.source, &self.source_id),
        };
        let request = AlterFenceRequest {
            mirror_name: text(&self.mirror),
            peer_cluster_id: peer_id.clone(),
            peer_name: peer_name(&peer.site().reference()),
            command: self.command.note(),
            ..request
        };
        let what = session.site().name().to_owned();
        Ok(Box::pin(session.change(&what, request)).await?.response)
    }

    fn accepted(&self, side: Side, response: AlterFenceResponse) -> Result<Vec<TopicStanding>, Stop> {
        let (what, id) = match side {
            Side::Source => (self.source.site().name(), &self.source_id),
            Side::Copy => (self.copy.site().name(), &self.copy_id),
        };
        let message = response.error_message.as_deref();
        if response.error_code == ErrorCode::InvalidUpdateVersion.code() {
            return Err(Stop::Outdated(format!("{what}: {}", message.unwrap_or_default())));
        }
        Failure::check(what, response.error_code, message)?;
        // The DNS name of the clients changes during a switchover.
        if response.cluster_id != *id {
            return Err(
                Failure::refused(format!("another cluster answers at the address of {what} now")).into()
            );
        }
        Ok(response.topics)
    }

    pub async fn look(
        &mut self,
        side: Side,
        topics: Vec<TopicToFence>,
    ) -> Result<Vec<TopicStanding>, Failure> {
        Ok(self.alter(side, AlterFenceRequest { topics, ..Default::default() }).await?)
    }

    /// As `look`. `None`: the source is Apache Kafka, which has no fences. A refusal can hide one.
    pub async fn look_at_any_source(
        &mut self,
        topics: Vec<TopicToFence>,
    ) -> Result<Option<Vec<TopicStanding>>, Failure> {
        let answer = self.send(Side::Source, AlterFenceRequest { topics, ..Default::default() }).await;
        if answer.is_err() && self.source.lacks(ApiKey::AlterFence) {
            return Ok(None);
        }
        Ok(Some(self.accepted(Side::Source, answer?)?))
    }

    /// No round of a mirror runs after the take-over, so a wait for a round must look for that.
    pub async fn require_copying(&mut self, topics: &[TopicStanding]) -> Result<(), Stop> {
        if self.look(Side::Copy, named(topics)).await?.iter().any(|topic| topic.copied_from.is_none()) {
            return Err(Stop::Outdated("another command has ended the copying".to_owned()));
        }
        Ok(())
    }

    /// The partitions of a broker that does not answer are missing.
    pub async fn ends(&mut self, side: Side, topics: &[TopicStanding]) -> Result<Ends, Failure> {
        let topics = topics.iter().map(|topic| topic.name.clone()).collect();
        let answers =
            Box::pin(self.ask_brokers(side, DescribeDrainRequest { topics, ..Default::default() })).await?;
        Ok(Ends::from_iter(answers))
    }

    /// Whether a full round of group offsets has begun since that moment. If not, the next round begins soon.
    pub async fn has_copied_offsets(&mut self, since: Instant) -> Result<bool, Failure> {
        let passed_ms = since.elapsed().as_millis() as i64;
        let request = DescribeDrainRequest { hurry_group_offsets: true, ..Default::default() };
        let answers = Box::pin(self.ask_brokers(Side::Copy, request)).await?;
        let mut reports = answers.iter().filter_map(|answer| answer.group_offsets.as_ref());
        Ok(reports.any(|report| has_round_of_offsets(report, passed_ms)))
    }

    pub async fn ask_brokers(
        &mut self,
        side: Side,
        request: DescribeDrainRequest,
    ) -> Result<Vec<DescribeDrainResponse>, Failure> {
        let request = DescribeDrainRequest { mirror_name: text(&self.mirror), ..request };
        let session = if side == Side::Source { &mut self.source } else { &mut self.copy };
        let addresses: Vec<String> = brokers(session).await?.iter().map(address_of).collect();
        let session = &*session;
        let mut calls = Vec::new();
        for address in &addresses {
            calls.push(session.call_at(address, request.clone(), BROKER_PATIENCE));
        }
        let answers: Vec<DescribeDrainResponse> = join_all(calls).await.into_iter().flatten().collect();
        for answer in &answers {
            Failure::check(session.site().name(), answer.error_code, answer.error_message.as_deref())?;
        }
        Ok(answers)
    }
}

async fn chosen_mirror(arguments: &SwitchoverArguments, copy: &mut Session) -> Result<ListedMirror, Failure> {
    let mirror = arguments.choice.name(copy).await?;
    let listed = list_mirrors(copy).await?.into_iter().find(|listed| *listed.mirror_name == *mirror);
    listed.ok_or_else(|| Failure::refused(format!("{} has no mirror {mirror}", copy.site().name())))
}

/// If somebody deletes the mirror between steps 4 and 5, only the fence at the source still names the topics.
async fn way_without_mirror(source: &mut Session, copy: &mut Session, copy_id: &StrBytes) -> Option<String> {
    let mirrors = list_mirrors(copy).await.ok()?;
    source.go_on_until(Instant::now() + PEER_PATIENCE);
    let mut fences = listing(source, "fences").await.ok()?.fences;
    fences.retain(|ListedFence { fence, .. }| {
        let has_mirror = mirrors.iter().any(|listed| listed.mirror_name == fence.mirror_name);
        fence.stage == FenceStage::Permanent && fence.peer_cluster_id == *copy_id && !has_mirror
    });
    let topics = fences.iter().flat_map(|listed| &listed.topics).map(|topic| words::quoted(&topic.name));
    let topics = topics.reduce(|list, name| list + " " + &name)?;
    let (source, copy) = (source.site(), copy.site());
    let failback =
        format!("kagami mirror failback {} {} --topic {topics} --dry-run", source.flags(), copy.as_from());
    Some(format!(
        "The fence of a switchover still keeps {0} read-only. Without the mirror, make {0} a copy of {1} with: {2}",
        source.name(),
        copy.name(),
        output::next(failback)
    ))
}

/// Between two looks. The pause grows with the time that the wait has taken.
pub async fn pause_since(began: Instant) {
    sleep((began.elapsed() / 20).clamp(Duration::from_millis(5), Duration::from_millis(200))).await;
}

pub async fn require_normal_mode(session: &mut Session, mirror: &str) -> Result<(), Failure> {
    let mirror_names = Some(vec![text(mirror)]);
    let response = session
        .call(DescribeMirrorsRequest { mirror_names, summary_only: true, ..Default::default() })
        .await?;
    let (state, verb) = match response.mirrors.first() {
        Some(described) if described.pause.is_some() => ("is paused", "resume"),
        Some(described) if described.drill.is_some() => ("is in a drill", "failover --all --undo"),
        _ => return Ok(()),
    };
    // The other cluster may have chosen this name.
    let mirror = words::quoted(mirror);
    let next = output::next(format!("kagami mirror {verb} {} --mirror {mirror}", session.site().flags()));
    Err(Failure::refused(format!("mirror {mirror} at {} {state}. First: {next}", session.site().name())))
}

/// An empty list of groups turns the copying off.
pub async fn copies_groups(session: &mut Session, mirror: &str) -> Result<bool, Failure> {
    let configs = configs_of(session, mirror).await?.unwrap_or_default();
    let list = configs.get("mirror.groups.include").and_then(Option::as_deref);
    Ok(list.is_none_or(|list| list.split(',').any(|item| !item.trim().is_empty())))
}

pub fn partition_count(topics: &[TopicStanding]) -> i64 {
    topics.iter().map(|topic| i64::from(topic.partitions)).sum()
}

pub fn topic_names(topics: &[TopicStanding]) -> Vec<String> {
    topics.iter().map(|topic| topic.name.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_gets_as_many_whole_addresses_as_it_can_hold() {
        assert_eq!(peer_name("a:1,b:2").as_str(), "a:1,b:2");
        assert_eq!(peer_name(&["berlin:9092"; 200].join(",")).as_str(), ["berlin:9092"; 83].join(","));
    }
}
