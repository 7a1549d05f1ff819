//! Asks the brokers of both clusters for the facts that a switchover needs. The other cluster is only read.

use std::sync::Arc;
use std::time::Duration;

use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::process::concurrent::join_all;
use kagami_mirror::operation::reverse_configs::excluded_keys;
use kagami_mirror::operation::switchover::{Answers, Ends, Question, Side};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::messages::TopicName;
use protocol::mirror::describe_drain::{SwitchoverQuestion, SwitchoverView};
use protocol::mirror::plan_mirror::{PlannedTopic, TopicToPlan};
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::{
    DescribeDrainRequest, DescribeDrainResponse, DescribeMirrorsRequest, PlanMirrorRequest,
};
use protocol::{Request, Response};
use tokio::time::{Instant, timeout};

use super::rounds;
use crate::driver::Driver;
use crate::metadata_sync::findings::printable;
use crate::source::SourceClient;

/// A broker that hangs must not hide the answers of the other brokers.
const PATIENCE: Duration = Duration::from_secs(3);
const ADDRESSES_LAST: Duration = Duration::from_secs(1);

pub struct Questions<'a> {
    driver: &'a Driver,
    /// When the other cluster last listed its brokers, and their addresses.
    addresses: Option<(Instant, Vec<String>)>,
}

impl<'a> Questions<'a> {
    pub fn new(driver: &'a Driver) -> Questions<'a> {
        Questions { driver, addresses: None }
    }

    pub async fn ask(&mut self, operation: &MirrorOperation, question: Question, answers: &mut Answers) {
        match question {
            Question::Peer => answers.peer = Some(self.peer(operation).await.map_err(|why| printable(&why))),
            Question::Ends(Side::Source) if operation.kind == Kind::SwitchoverCopy => {
                let request =
                    DescribeDrainRequest { switchover: Some(Default::default()), ..ends_of(operation) };
                let responses = self.ask_there(operation, request).await;
                answers.source_ends = Some(Ends::from_iter(responses.unwrap_or_default()));
            }
            Question::Ends(Side::Source) => answers.source_ends = Some(self.ends_here(operation).await),
            Question::Ends(Side::Copy) => answers.copy_ends = Some(self.ends_here(operation).await),
            Question::Rounds { within_ms } => {
                answers.rounds = Some(match self.client(operation) {
                    Ok(client) => rounds::require(self.driver, &client, operation, within_ms).await,
                    Err(why) => Err(why),
                });
            }
            Question::Verdict => answers.verdict = Some(self.verdict(operation).await),
            Question::WayBack => answers.way_back = Some(self.way_back(operation).await),
        }
    }

    fn client(&self, operation: &MirrorOperation) -> Result<Arc<SourceClient>, String> {
        let mirroring = &self.driver.mirroring;
        let client = mirroring.manager.source(&operation.mirror, &mirroring.cache.image());
        client.ok_or_else(|| "the mirror was deleted".to_owned())
    }

    /// A broker that has lost its controller would tell an old step for ever. So the newest answer of all counts.
    async fn peer(&mut self, operation: &MirrorOperation) -> Result<SwitchoverView, String> {
        let kind = if operation.kind == Kind::SwitchoverCopy {
            Kind::SwitchoverSource
        } else {
            Kind::SwitchoverCopy
        };
        let switchover =
            Some(SwitchoverQuestion { id: operation.id, kind, topics: operation.topics.clone() });
        let responses =
            self.ask_there(operation, DescribeDrainRequest { switchover, ..Default::default() }).await?;
        let newest = responses
            .into_iter()
            .filter_map(|answer| answer.switchover)
            .max_by_key(|view| view.metadata_offset);
        newest.ok_or_else(|| "its brokers have not reported on the switchover".to_owned())
    }

    /// An error: no broker has answered.
    async fn ask_there(
        &mut self,
        operation: &MirrorOperation,
        request: DescribeDrainRequest,
    ) -> Result<Vec<DescribeDrainResponse>, String> {
        let client = self.client(operation)?;
        if self.addresses.as_ref().is_none_or(|(listed_at, _)| listed_at.elapsed() > ADDRESSES_LAST) {
            let brokers = client.metadata(Some(&[])).await.map_err(|why| why.to_string())?.brokers;
            let addresses = brokers.values().map(|(host, port)| format!("{host}:{port}")).collect();
            self.addresses = Some((Instant::now(), addresses));
        }
        let addresses = self.addresses.iter().flat_map(|(_, addresses)| addresses);
        let calls =
            addresses.map(|address| timeout(PATIENCE, client.call_at(address, request.clone().into())));
        let calls = Vec::from_iter(calls);
        let (mut answers, mut trouble) = (Vec::new(), "no broker answers".to_owned());
        for result in join_all(calls).await {
            match result {
                Ok(Ok((Response::DescribeDrain(answer), _))) => answers.push(answer),
                Ok(Err(why)) => trouble = why.to_string(),
                _ => {}
            }
        }
        if answers.is_empty() { Err(trouble) } else { Ok(answers) }
    }

    pub async fn ask_here(&self, request: Request) -> Vec<Result<Response, String>> {
        let (mirroring, image) = (&self.driver.mirroring, self.driver.mirroring.cache.image());
        let mut calls = Vec::new();
        for (id, _) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
            calls.push(mirroring.peers.call(*id, request.clone(), PATIENCE));
        }
        join_all(calls).await
    }

    /// The partitions of a broker that does not answer are missing.
    pub async fn ends_here(&self, operation: &MirrorOperation) -> Ends {
        let answers = self.ask_here(ends_of(operation).into()).await;
        Ends::from_iter(answers.into_iter().filter_map(|answer| match answer {
            Ok(Response::DescribeDrain(answer)) => Some(answer),
            _ => None,
        }))
    }

    async fn verdict(&self, operation: &MirrorOperation) -> Vec<DescribedReason> {
        self.driver.mirroring.manager.mirrors().await_fresh_access(&operation.mirror).await;
        let mirror_names = Some(vec![operation.mirror.to_string().into()]);
        let request = DescribeMirrorsRequest { mirror_names, include_readiness: true, ..Default::default() };
        let parts = self.ask_here(request.into()).await.into_iter().map(|answer| match answer {
            Ok(Response::DescribeMirrors(mut answer)) => answer.mirrors.pop()?.readiness,
            _ => None,
        });
        let unknown = || vec![Reason::new(ReasonCode::NotKnown, "a broker has given no verdict").described()];
        parts.flat_map(|part| part.unwrap_or_else(unknown)).collect()
    }

    /// With `include_cuts` also an empty log asks the other cluster, which makes the first contact of a new mirror.
    async fn way_back(&self, operation: &MirrorOperation) -> Result<Vec<PlannedTopic>, String> {
        // The producers wait, and the other topics were checked before the fence.
        let late = operation.progress.coverage.as_ref().filter(|_| operation.progress.step == Step::Fenced);
        let topics = late.map_or(&operation.topics, |coverage| &coverage.late).iter();
        let topics =
            topics.map(|topic| TopicToPlan { topic_id: topic.topic_id, name: TopicName(topic.name.clone()) });
        let (mirror_name, topics) = (operation.mirror.to_string().into(), topics.collect());
        let request = PlanMirrorRequest {
            mirror_name,
            topics,
            include_cuts: true,
            excluded_keys: excluded_keys(operation),
            ..Default::default()
        };
        self.driver.plan(request).await.map_err(|(_, why)| why)
    }
}

fn ends_of(operation: &MirrorOperation) -> DescribeDrainRequest {
    let topics = operation.topics.iter().map(|topic| TopicName(topic.name.clone())).collect();
    DescribeDrainRequest { topics, ..Default::default() }
}
