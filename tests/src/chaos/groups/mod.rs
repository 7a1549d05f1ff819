//! A classic group and a group of the consumer protocol read the load's topic. Their members join, consume, commit and
//! leave while things break.

mod commits;
mod member;

use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tokio::task::JoinSet;

use super::load::{PARTITIONS, TOPIC};
use crate::client::Client;
use crate::eventually::eventually;
use commits::Commits;
use member::Member;

const SEATS: usize = 2;
const LIMIT: Duration = Duration::from_secs(120);

#[derive(Default)]
struct Group {
    is_classic: bool,
    partitions: [Mutex<Partition>; PARTITIONS as usize],
}

#[derive(Default)]
struct Partition {
    commits: Commits,
    /// What the last OffsetFetch gave.
    fetched: i64,
}

impl Group {
    fn name(&self) -> &'static str {
        if self.is_classic { "classic-readers" } else { "consumer-readers" }
    }

    fn partition(&self, index: i32) -> MutexGuard<'_, Partition> {
        self.partitions[index as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub struct Groups {
    groups: [Arc<Group>; 2],
    /// A member ends only with a finding.
    members: JoinSet<anyhow::Error>,
}

impl Groups {
    pub fn start(bootstrap: &str) -> Groups {
        let groups = [true, false].map(|is_classic| Arc::new(Group { is_classic, ..Group::default() }));
        let mut members = JoinSet::new();
        for group in &groups {
            for seat in 0..SEATS {
                members.spawn(Member::new(bootstrap, group.clone(), seat).run());
            }
        }
        Groups { groups, members }
    }

    pub fn ensure_running(&mut self) -> Result<()> {
        self.members.try_join_next().map_or(Ok(()), |finding| Err(finding?))
    }

    /// Waits until both groups have committed all records that are there now.
    pub async fn finish(mut self, bootstrap: &str) -> Result<String> {
        let ends = eventually("the ends of the load's topic", LIMIT, || async {
            Client::new(bootstrap).end_offsets(TOPIC, PARTITIONS, false).await.map(Some)
        });
        let ends = ends.await?;
        let count_at_end = || {
            let mut commits = 0;
            for group in &self.groups {
                for (index, end) in (0..).zip(&ends) {
                    let partition = group.partition(index);
                    let (name, offset) = (group.name(), partition.fetched);
                    ensure!(offset >= *end, "{name} stands at {offset} of {end} in partition {index}");
                    commits += partition.commits.acknowledged();
                }
            }
            Ok(Some(commits))
        };
        let commits = tokio::select! {
            biased;
            Some(finding) = self.members.join_next() => bail!("{:#}", finding?),
            commits = eventually("the groups read everything", LIMIT, || ready(count_at_end())) => commits?,
        };
        Ok(format!("groups: {commits} commits acknowledged, none lost, none from a former owner"))
    }
}
