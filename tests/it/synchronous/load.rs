//! An idempotent writer and a reader for each partition. They go on whatever happens, and note what they were told.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::client::{Client, ProducerIdentity};
use kagami_tests::eventually::eventually;
use kagami_tests::transactional::{batch_of, committed_in, read_to_end};
use protocol::record_batch::BatchBuilder;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::support::{LIMIT, Side};

const PAUSE: Duration = Duration::from_millis(5);

type Partition = (&'static str, i32);

/// Offsets with their values.
#[derive(Default)]
struct Told {
    acknowledged: Vec<(i64, String)>,
    read: Vec<(i64, String)>,
}

#[derive(Clone, Default)]
struct Notes(Arc<Mutex<Told>>);

impl Notes {
    fn told(&self) -> MutexGuard<'_, Told> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub struct Load {
    notes: BTreeMap<Partition, Notes>,
    tasks: JoinSet<()>,
}

impl Load {
    /// Topics with their numbers of partitions.
    pub async fn start(side: &mut Side, topics: &[(&'static str, i32)]) -> Result<Load> {
        let mut load = Load { notes: BTreeMap::new(), tasks: JoinSet::new() };
        for &(topic, count) in topics {
            for index in 0..count {
                let (identity, notes) = (side.client.init_producer_id().await?, Notes::default());
                load.tasks.spawn(write(side.client.another(), identity, (topic, index), notes.clone()));
                load.tasks.spawn(read(side.client.another(), (topic, index), notes.clone()));
                load.notes.insert((topic, index), notes);
            }
        }
        Ok(load)
    }

    /// Waits until each partition has acknowledged some more records, and has shown them to its reader.
    pub async fn goes_on(&self) -> Result<()> {
        let count = |notes: &Notes| notes.told().acknowledged.len();
        let wanted: Vec<usize> = self.notes.values().map(|notes| count(notes) + 5).collect();
        for ((partition, notes), wanted) in self.notes.iter().zip(wanted) {
            eventually(&format!("more records in {partition:?}"), LIMIT, || async {
                let told = notes.told();
                Ok((told.acknowledged.len().min(told.read.len()) >= wanted).then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    pub async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }

    /// The site has each acknowledged or read record at its offset, and has no record twice.
    pub async fn ensure_kept_by(&self, side: &mut Side) -> Result<()> {
        for (&(topic, index), notes) in &self.notes {
            let log: BTreeMap<i64, String> =
                read_to_end(&mut side.client, topic, index).await?.into_iter().collect();
            ensure!(
                log.values().collect::<BTreeSet<_>>().len() == log.len(),
                "{topic}-{index} has a record twice"
            );
            let told = notes.told();
            for (how, records) in [("acknowledged", &told.acknowledged), ("read", &told.read)] {
                for (offset, value) in records {
                    let found = log.get(offset);
                    ensure!(
                        found == Some(value),
                        "{topic}-{index}: {value} was {how} at {offset}, now {found:?}"
                    );
                }
            }
        }
        Ok(())
    }
}

async fn write(mut client: Client, identity: ProducerIdentity, (topic, index): Partition, notes: Notes) {
    for sequence in 0..i32::MAX {
        let value = format!("{}-{sequence}", identity.id);
        let builder = BatchBuilder::new().producer(identity.id, identity.epoch, sequence);
        let batch = batch_of(builder, std::slice::from_ref(&value));
        let offset = loop {
            sleep(PAUSE).await;
            match client.produce(topic, index, batch.clone()).await {
                Ok(produced) if produced.error_code == 0 => break produced.base_offset,
                _ => client.forget_leaders(),
            }
        };
        notes.told().acknowledged.push((offset, value));
    }
}

async fn read(mut client: Client, (topic, index): Partition, notes: Notes) {
    let mut offset = 0;
    loop {
        sleep(2 * PAUSE).await;
        let fetched = client.fetch(topic, index, offset, false).await.ok().filter(|it| it.error_code == 0);
        match fetched.and_then(|fetched| committed_in(fetched, offset).ok()) {
            Some(read) => {
                offset = read.next_offset;
                notes.told().read.extend(read.values);
            }
            None => client.forget_leaders(),
        }
    }
}
