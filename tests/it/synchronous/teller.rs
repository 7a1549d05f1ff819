//! Exactly-once applications. Transaction N of a teller books `NAME-N` in each partition of `BOOKS`, and moves the
//! teller's group to offset N + 1 of `INPUT`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kagami_tests::client::{text, topic_name};
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::transactional::{Producer, Refused, Version, read_to_end};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::{GroupId, OffsetFetchRequest};
use tokio::task::JoinSet;

use super::*;

pub const INPUT: &str = "input";
pub const TOPICS: [(&str, i32); 3] = [(INPUT, 1), (ORDERS, 2), (PAYMENTS, 1)];
pub const BOOKS: [(&str, i32); 3] = [(ORDERS, 0), (ORDERS, 1), (PAYMENTS, 0)];
/// A round copies no offset that lies beyond the log.
const INPUT_RECORDS: usize = 10_000;
/// No transaction of a test ends by its time-out.
const TRANSACTION_TIMEOUT_MS: i32 = 600_000;

/// The fault points of a commit at paris, in their order.
pub const PREPARED: &str = "transaction.prepared";
pub const GATHERED: &str = "transaction.gathered";
pub const STORED: &str = "transaction.stored";
pub const MARKER: &str = "transaction.marker";
pub const MARKED: &str = "transaction.marked";

/// The mirror has `TOPICS` and these flags of `mirror alter`, and is in sync.
pub async fn bank(paris: ClusterSpec, berlin: ClusterSpec, flags: &str) -> Result<Stage> {
    let mut stage = Stage::start(paris, berlin).await?;
    synchronise(&mut stage, &TOPICS, flags).await?;
    fill_input(&mut stage).await?;
    Ok(stage)
}

pub async fn fill_input(stage: &mut Stage) -> Result<()> {
    stage.paris.write(INPUT, 0, batch(&values("request", INPUT_RECORDS))).await.map(drop)
}

pub struct Teller {
    pub producer: Producer,
    name: String,
    booked: usize,
}

impl Teller {
    /// Goes on at the offset of its group.
    pub async fn start(side: &Side, name: &str, version: Version) -> Result<Teller> {
        let producer = Producer::start(side.client.another(), name, version, TRANSACTION_TIMEOUT_MS).await?;
        Ok(Teller { producer, name: name.to_owned(), booked: offset_of(side, name).await? })
    }

    /// The teller has committed one transaction, and has written all of the second one.
    pub async fn in_second_transaction(side: &Side, name: &str, version: Version) -> Result<Teller> {
        let mut teller = Teller::start(side, name, version).await?;
        teller.book(&BOOKS).await?;
        teller.write(&BOOKS).await?;
        Ok(teller)
    }

    /// All of a transaction except its end.
    pub async fn write(&mut self, partitions: &[(&'static str, i32)]) -> Result<()> {
        let value = [format!("{}-{}", self.name, self.booked)];
        for &(topic, index) in partitions {
            self.producer.send(topic, index, &value).await?;
        }
        self.producer.send_offset(INPUT, 0, self.booked as i64 + 1).await
    }

    pub async fn commit(&mut self) -> Result<()> {
        self.producer.end(true).await.with_context(|| format!("the commit of {}", self.name))?;
        self.booked += 1;
        Ok(())
    }

    pub async fn book(&mut self, partitions: &[(&'static str, i32)]) -> Result<()> {
        self.write(partitions).await?;
        self.commit().await
    }

    /// Asks for the commit until the answer is final.
    pub fn commit_meanwhile(mut self) -> Commit {
        let mut task = JoinSet::new();
        task.spawn(async move { (self.commit().await, self) });
        Commit(task)
    }

    /// The commit waits at this point of the only broker, until the test releases that point.
    pub async fn commit_until(self, side: &Side, point: &str) -> Result<Commit> {
        side.faults(1).hold(point)?;
        let commit = self.commit_meanwhile();
        side.faults(1).reached(point).await?;
        Ok(commit)
    }
}

/// An EndTxn that is under way.
pub struct Commit(JoinSet<(Result<()>, Teller)>);

impl Commit {
    pub fn ensure_waits(&mut self) -> Result<()> {
        let Some(ended) = self.0.try_join_next() else { return Ok(()) };
        let (answer, teller) = ended?;
        anyhow::bail!("the commit of {} does not wait: {answer:?}", teller.name)
    }

    pub async fn succeeds(mut self) -> Result<Teller> {
        let (answer, teller) = self.0.join_next().await.context("the commit has ended before")??;
        answer.map(|()| teller)
    }

    /// A repetition of the request is fenced too.
    pub async fn ensure_fenced(mut self) -> Result<()> {
        let (first, mut teller) = self.0.join_next().await.context("the commit has ended before")??;
        for answer in [first, teller.commit().await] {
            let refused = answer.as_ref().err().and_then(|error| error.downcast_ref());
            let is_fenced = matches!(refused, Some(Refused(_, ErrorCode::ProducerFenced)));
            ensure!(is_fenced, "{} is not fenced: {answer:?}", teller.name);
        }
        Ok(())
    }
}

/// A teller of each transaction version books without a pause, until its first error.
pub struct BusyTellers {
    acknowledged: [(&'static str, Arc<AtomicUsize>); 2],
    tasks: JoinSet<Result<()>>,
}

impl BusyTellers {
    pub async fn start(side: &Side) -> Result<BusyTellers> {
        let acknowledged = ["one", "two"].map(|name| (name, Arc::new(AtomicUsize::new(0))));
        let mut tasks = JoinSet::new();
        for ((name, count), version) in acknowledged.clone().into_iter().zip([Version::One, Version::Two]) {
            let mut teller = Teller::start(side, name, version).await?;
            count.store(teller.booked, Ordering::Relaxed);
            tasks.spawn(async move {
                loop {
                    teller.book(&BOOKS).await?;
                    count.store(teller.booked, Ordering::Relaxed);
                }
            });
        }
        Ok(BusyTellers { acknowledged, tasks })
    }

    /// Waits until each teller has booked some more.
    pub async fn go_on(&mut self) -> Result<()> {
        for (name, count) in &self.acknowledged {
            let wanted = count.load(Ordering::Relaxed) + 3;
            let what = format!("more commits of {name}");
            let more = eventually(&what, 2 * LIMIT, || async {
                Ok((count.load(Ordering::Relaxed) >= wanted).then_some(()))
            });
            tokio::select! {
                more = more => more?,
                Some(ended) = self.tasks.join_next() => ended??,
            }
        }
        Ok(())
    }

    /// Stops the tellers. The site has each acknowledged transaction. The one that was under way is whole or absent.
    pub async fn ensure_kept_by(mut self, side: &mut Side) -> Result<()> {
        self.tasks.shutdown().await;
        for (name, count) in &self.acknowledged {
            let (acknowledged, offset) = (count.load(Ordering::Relaxed), offset_of(side, name).await?);
            let is_kept = (acknowledged..=acknowledged + 1).contains(&offset);
            ensure!(is_kept, "{name} has {acknowledged} acknowledged commits, and the offset {offset}");
            ensure_booked(side, name, offset).await?;
        }
        Ok(())
    }
}

/// The group's offset in `INPUT`, as soon as no open transaction can change that offset. 0: it has none.
pub async fn offset_of(side: &Side, group: &str) -> Result<usize> {
    let input =
        OffsetFetchRequestTopic::default().with_name(topic_name(INPUT)).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(Some(vec![input]))
        .with_require_stable(true);
    let answer = GroupOffset { group, topic: INPUT }.ask(side.client.another(), request).await?;
    let told = answer.topics.first().and_then(|topic| topic.partitions.first()).context("an empty answer")?;
    Ok(usize::try_from(told.committed_offset).unwrap_or(0))
}

pub async fn await_offset(side: &Side, group: &str, offset: usize) -> Result<()> {
    eventually(&format!("{group} at offset {offset}"), LIMIT, || async {
        let found = offset_of(side, group).await?;
        ensure!(found == offset, "the offset is {found}");
        Ok(Some(()))
    })
    .await
}

/// What a `read_committed` consumer gets of one teller. Waits until no transaction is open in the partition.
pub async fn bookings(side: &mut Side, name: &str, (topic, index): (&str, i32)) -> Result<Vec<String>> {
    let all = read_to_end(&mut side.client, topic, index).await?.into_iter().map(|(_, value)| value);
    Ok(all.filter(|value| value.rsplit_once('-').is_some_and(|(of, _)| of == name)).collect())
}

/// Each partition has exactly the first `count` transactions of the teller.
pub async fn ensure_records(side: &mut Side, name: &str, count: usize) -> Result<()> {
    for partition in BOOKS {
        let found = bookings(side, name, partition).await?;
        ensure!(found == values(name, count), "{partition:?} has not {count} bookings of {name}: {found:?}");
    }
    Ok(())
}

/// The same, and the teller's group stands behind these transactions.
pub async fn ensure_booked(side: &mut Side, name: &str, count: usize) -> Result<()> {
    ensure_records(side, name, count).await?;
    let offset = offset_of(side, name).await?;
    ensure!(offset == count, "{name} has {count} bookings, and the offset {offset}");
    Ok(())
}

/// The output of a failover says that nothing is lost, and counts so many transactions that were open.
pub fn ensure_settled(told: &Value, committed: usize, aborted: usize) -> Result<()> {
    let counted = &told["transactions"];
    let is_exact = counted["committed"] == committed && counted["aborted"] == aborted;
    ensure!(
        is_exact && told["nothing_lost"] == true,
        "not {committed} commits and {aborted} aborts: {told:#}"
    );
    Ok(())
}
