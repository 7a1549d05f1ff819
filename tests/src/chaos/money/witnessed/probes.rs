//! Writers that never move. They try each partition at both sites all the time, so they would find two writable sites.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use protocol::record_batch::BatchBuilder;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::pair::{NAMES, Site};
use crate::chaos::money::PARTITIONS;
use crate::client::Client;
use crate::transactional::{batch_of, read_committed};

pub const PROBES: &str = "probes";
const PAUSE: Duration = Duration::from_millis(200);

/// A write with `acks=all` that a site has acknowledged.
#[derive(Clone, Debug)]
struct Write {
    site: Site,
    partition: i32,
    offset: i64,
    value: String,
    sent: Instant,
    answered: Instant,
}

pub struct Probes {
    /// In the order of the answers.
    writes: watch::Sender<Vec<Write>>,
    _writers: JoinSet<()>,
}

impl Probes {
    pub fn start(bootstraps: [String; 2]) -> Probes {
        let (writes, mut writers) = (watch::Sender::new(Vec::new()), JoinSet::new());
        for (site, bootstrap) in bootstraps.iter().enumerate() {
            for partition in 0..PARTITIONS {
                writers.spawn(keep_writing(Client::new(bootstrap), site, partition, writes.clone()));
            }
        }
        Probes { writes, _writers: writers }
    }

    /// How many partitions of the site have acknowledged a write that was sent after that moment.
    pub fn serving(&self, site: Site, since: Instant) -> usize {
        let writes = self.writes.borrow();
        let recent = || writes.iter().rev().take_while(|write| write.answered >= since);
        let serves =
            |index: &i32| recent().any(|it| (it.site, it.partition) == (site, *index) && it.sent >= since);
        (0..PARTITIONS).filter(serves).count()
    }

    /// Production must have moved at most once since that moment.
    pub fn ensure_one_writer(&self, production: Site, since: Instant) -> Result<()> {
        ensure_one_writer(&self.writes.borrow(), production, since)
    }

    /// Each write since the start must be at its offset. Returns their number.
    pub async fn ensure_kept_by(&self, bootstrap: &str) -> Result<usize> {
        let (writes, mut client) = (self.writes.borrow().clone(), Client::new(bootstrap));
        for partition in 0..PARTITIONS {
            let (mut log, mut offset) = (BTreeMap::new(), 0);
            for write in writes.iter().filter(|write| write.partition == partition) {
                // The writers go on, so even a log that has lost its end reaches the offset.
                while offset <= write.offset {
                    let read = read_committed(&mut client, PROBES, partition, offset).await?;
                    offset = read.next_offset;
                    log.extend(read.values);
                }
                let found = log.get(&write.offset);
                ensure!(found == Some(&write.value), "production has {found:?} in the place of {write:?}");
            }
        }
        Ok(writes.len())
    }
}

async fn keep_writing(mut client: Client, site: Site, partition: i32, writes: watch::Sender<Vec<Write>>) {
    for number in 0..u64::MAX {
        let (value, sent) = (format!("{} {number}", NAMES[site]), Instant::now());
        let batch = batch_of(BatchBuilder::new(), std::slice::from_ref(&value));
        match client.produce(PROBES, partition, batch).await {
            Ok(produced) if produced.error_code == 0 => writes.send_modify(|all| {
                all.push(Write {
                    site,
                    partition,
                    offset: produced.base_offset,
                    value,
                    sent,
                    answered: Instant::now(),
                })
            }),
            _ => client.forget_leaders(),
        }
        sleep(PAUSE).await;
    }
}

/// A site that wakes may still acknowledge an older write, which its copy had confirmed.
fn ensure_one_writer(writes: &[Write], production: Site, since: Instant) -> Result<()> {
    for partition in 0..PARTITIONS {
        let recent = || writes.iter().filter(|write| write.partition == partition && write.sent >= since);
        let Some(first) = recent().find(|write| write.site == production) else { continue };
        let late = recent().find(|write| write.site != production && write.sent > first.answered);
        ensure!(late.is_none(), "both sites acknowledge: {first:?}, and then {late:?}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_site_may_answer_late_but_may_not_take_a_new_write() {
        let start = Instant::now();
        let write = |site, sent, answered| {
            let [sent, answered] = [sent, answered].map(|second| start + Duration::from_secs(second));
            Write { site, partition: 1, offset: 0, value: String::new(), sent, answered }
        };
        assert!(ensure_one_writer(&[write(1, 4, 5), write(0, 1, 9)], 1, start).is_ok());
        assert!(ensure_one_writer(&[write(1, 4, 5), write(0, 6, 9)], 1, start).is_err());
    }
}
