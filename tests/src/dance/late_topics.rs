//! Nothing is left behind unseen: a topic that fits the patterns appears during a switchover, or while the link is down.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::LIMIT;
use super::check::Site;
use super::features::Mode;
use super::floor::{Floor, NAMES};
use crate::client::{Client, Produced};
use crate::eventually::eventually;
use crate::interop::note;
use crate::interop::round_trip::Side;
use crate::transactional::batch_of;

/// A strict source holds a write back, so a probe must not wait long.
const PROBE_TIMEOUT_MS: i32 = 500;

pub struct LateTopic {
    name: String,
    /// Where the topic was created.
    site: Site,
}

pub async fn probe(client: &mut Client, topic: &str) -> Result<Produced> {
    let batch = batch_of(BatchBuilder::new(), &["probe".to_owned()]);
    client.produce_with(topic, 0, batch, -1, PROBE_TIMEOUT_MS).await
}

impl Floor {
    /// At the present source. Its records are not in the journal, because the topic may stay behind.
    pub fn create_late_topic(&mut self, delay: Duration) -> JoinHandle<Result<LateTopic>> {
        self.late_topics += 1;
        let topic = LateTopic { name: format!("orders-late-{}", self.late_topics), site: self.source };
        let mut client = self.client(self.source);
        tokio::spawn(async move {
            sleep(delay).await;
            client.create_topic(&topic.name, 1, -1, &[("cleanup.policy", "delete")]).await?;
            Ok(topic)
        })
    }

    pub async fn create_topic_without_link(&mut self) -> Result<LateTopic> {
        let topic = self.create_late_topic(Duration::ZERO).await??;
        if self.features.mode == Mode::Strict {
            let no_leader = [ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownTopicOrPartition];
            let code = eventually(&format!("the leader of {} answers", topic.name), LIMIT, || async {
                let code = probe(&mut self.client(topic.site), &topic.name).await?.error_code;
                Ok(no_leader.iter().all(|error| error.code() != code).then_some(code))
            })
            .await?;
            ensure!(
                code != 0,
                "a strict source has acknowledged a write to {}, which has no copy",
                topic.name
            );
        }
        Ok(topic)
    }

    /// At the end of the round, the topic has one writable site and a copy, or a failing status names it. Unless it is
    /// writable at production, the operator then deletes it.
    pub async fn judge_late_topic(&self, topic: &LateTopic) -> Result<()> {
        let (name, standby) = (topic.name.as_str(), 1 - self.source);
        let what = format!("{name} has one writable site and a copy, or a status names it");
        let writable = eventually(&what, LIMIT, || async {
            if topic.site == standby && self.is_named_as_left_behind(name).await? {
                return Ok(Some(None));
            }
            self.writable_site(name).await.map(|site| Some(Some(site)))
        })
        .await?;
        match writable {
            Some(site) => note(&format!("  {name} is writable at {}, and has a copy", NAMES[site])),
            None => note(&format!("  {name} has stayed at {}, and the status names it", NAMES[standby])),
        }
        if writable == Some(self.source) {
            return Ok(());
        }
        ensure!(topic.site == standby, "{name} was created at production, and is writable at the standby");
        for site in [standby, self.source] {
            eventually(&format!("{} deletes {name}", NAMES[site]), LIMIT, || async {
                let mut client = self.client(site);
                let topics = client.metadata(None).await?.topics;
                if topics.iter().any(|topic| topic.name.as_ref().is_some_and(|it| it.as_str() == name)) {
                    Side::new(&client.bootstrap()).delete_topic(name).await?;
                }
                Ok(Some(()))
            })
            .await?;
        }
        Ok(())
    }

    async fn is_named_as_left_behind(&self, topic: &str) -> Result<bool> {
        let both = tokio::try_join!(self.status(0), self.status(1))?;
        Ok([both.0, both.1].iter().filter(|status| status["healthy"] == false).any(|status| {
            let mut findings = status["findings"].as_array().into_iter().flatten();
            findings.any(|finding| finding["code"] == "left_behind" && finding.to_string().contains(topic))
        }))
    }

    /// One site takes a write. The other site refuses a write, and gets the record.
    async fn writable_site(&self, topic: &str) -> Result<Site> {
        let mut clients = [self.client(0), self.client(1)];
        let answers = [probe(&mut clients[0], topic).await?, probe(&mut clients[1], topic).await?];
        let read_only = ErrorCode::ReadOnlyTopic.code();
        let site = match [answers[0].error_code, answers[1].error_code] {
            [0, code] if code == read_only => 0,
            [code, 0] if code == read_only => 1,
            _ => bail!("paris and berlin answer a write with {answers:?}"),
        };
        eventually(&format!("the copy of {topic} gets a record"), LIMIT / 10, || async {
            let end = self.client(1 - site).end_offset(topic, 0, false).await?;
            Ok((end > answers[site].base_offset).then_some(site))
        })
        .await
    }
}
