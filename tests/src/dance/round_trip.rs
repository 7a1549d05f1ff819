//! The figures that take production from Apache Kafka to berlin, and back.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::Dance;
use super::census::BERLIN;
use super::check::Site;
use super::logs::TRANSACTIONAL;
use super::operator::Verb;
use super::plan::{Disaster, Round};
use crate::interop::note;
use crate::proxy::Link;

const KAFKA: Site = 0;
/// Kafka needs about half of that time to move a record to its remote store.
const WITHOUT_ANSWERS: Duration = Duration::from_secs(4);

impl Dance {
    /// Ends when berlin pushes.
    pub(super) async fn leave_kafka(
        &mut self,
        disaster: Option<Disaster>,
        round: &Round,
        first: Option<&Round>,
        second: Option<&Round>,
    ) -> Result<()> {
        let mut tail_from = Vec::new();
        if let Some(disaster) = disaster {
            tail_from = self.fail_over(disaster, round, first).await?;
        } else {
            self.floor.dry_run_at_kafka(Verb::SwitchoverFromKafka).await?;
            let began = self.expect_writes_at_copy();
            self.floor.order(Verb::SwitchoverFromKafka, first).await?;
            self.load.await_writes(BERLIN).await?;
            self.journal.switchovers.push((KAFKA, began..self.load.now()));
        }
        // Kafka is open while berlin pushes, so the operator keeps the writers away.
        self.hold = Some(self.load.hold(KAFKA).await);
        for (partition, from) in self.floor.partitions.iter().zip(&tail_from) {
            let tail = partition.records(&self.floor.client(KAFKA), *from).await?;
            self.tails.extend(tail.iter().map(|record| record.number));
        }
        self.floor.dry_run_at_kafka(Verb::FailbackToKafka).await?;
        self.floor.order(Verb::FailbackToKafka, second).await?;
        self.became_copy(KAFKA, &tail_from);
        Ok(())
    }

    /// Berlin must then find out what Kafka has taken, from records that only a slow store has.
    pub(super) async fn lose_answers(&mut self, round: &Round) -> Result<()> {
        self.floor.set_store_slow(true)?;
        for (link, time) in [(Link::NoAnswers, WITHOUT_ANSWERS), (Link::Refused, round.lasts)] {
            self.floor.strike(Disaster::LinkCut(link))?;
            sleep(time).await;
        }
        self.floor.repair()?;
        sleep(WITHOUT_ANSWERS).await;
        self.floor.set_store_slow(false)
    }

    /// A deletion at berlin comes home, unless Kafka has older records. The census checks that those stay.
    pub(super) async fn go_home(&mut self, round: &Round) -> Result<()> {
        // A start point spares the partitions that are added later.
        let newest = self.floor.partitions.last().filter(|it| it.place > TRANSACTIONAL);
        let partition = *newest.unwrap_or(&self.floor.partitions[0]);
        let kafka = self.floor.client(KAFKA);
        let oldest = partition.records(&kafka, 0).await?.first().map(|record| record.number);
        let deleted = self.delete_oldest_batch(partition.place).await?;
        self.expect_writes_at_copy();
        self.floor.order(Verb::SwitchoverToKafka, Some(round)).await?;
        self.became_copy(BERLIN, &[]);
        self.hold = None;
        if oldest == deleted.first().map(|record| record.number) {
            let left = partition.records(&kafka, 0).await?;
            let back = left.iter().find(|record| deleted.iter().any(|gone| gone.number == record.number));
            ensure!(back.is_none(), "Kafka still has {back:?}, which berlin has deleted");
            note(&format!("  the deletion in {partition} has come home"));
        }
        Ok(())
    }
}
