//! Where batches come from: producers with their coordinator, or the source of a copy.

use super::super::Mutation;
use super::super::ranges::BatchId;
use super::World;
use super::batches::{Kind, PRODUCERS, Producers, first_open};

#[derive(Clone, Copy, Debug)]
struct Transaction {
    number: u32,
    /// The decision, and the marker that the coordinator has sent last.
    ending: Option<(Kind, BatchId)>,
}

#[derive(Default)]
pub struct Clients {
    running: [Option<Transaction>; PRODUCERS],
    transactions: u32,
    /// Transactions up to this number are from before the last change of sides.
    forgotten: u32,
}

impl Clients {
    pub fn runs(&self, producer: usize, number: u32) -> bool {
        self.running[producer].is_some_and(|it| it.number == number)
    }

    pub fn is_undecided(&self, producer: usize) -> bool {
        self.running[producer].is_some_and(|it| it.ending.is_none())
    }

    pub fn is_own(&self, number: u32) -> bool {
        number > self.forgotten
    }

    pub fn forget_transactions(&mut self) {
        (self.running, self.forgotten) = (Default::default(), self.transactions);
    }

    fn next_number(&mut self) -> u32 {
        self.transactions += 1;
        self.transactions
    }
}

impl World<'_> {
    pub fn append(&mut self, leader: usize, kind: Kind) -> BatchId {
        let held = &mut self.replicas[leader];
        let parent = held.log.last().or_else(|| self.batches.unknown(held.log.end()));
        let batch = self.batches.add(parent, held.image.epoch, kind);
        held.log.batches.push(batch);
        self.raise_high_watermark(leader);
        batch
    }

    /// When `calm`, no transaction begins.
    pub fn write(&mut self, leader: usize, calm: bool) {
        let held = &self.replicas[leader];
        if held.image.is_copy {
            if !calm {
                self.fetch_from_source(leader);
            }
            return;
        }
        let producer = self.play.random.below(PRODUCERS);
        let running = self.clients.running[producer];
        if held.image.epoch != self.image.epoch || (!calm && self.play.random.chance(250)) {
            self.append(leader, Kind::Plain);
            return;
        }
        let ends = calm || self.play.random.chance(self.short_transactions);
        self.clients.running[producer] = match running {
            Some(Transaction { number, ending: Some((kind, marker)) }) => {
                if !self.leads_to(marker, held.log.last()) {
                    Some(Transaction { number, ending: Some((kind, self.append(leader, kind))) })
                } else {
                    running.filter(|_| self.batches[marker].offset >= held.high_watermark)
                }
            }
            Some(Transaction { number, .. }) if ends => {
                let kind = self.decision(producer, number);
                Some(Transaction { number, ending: Some((kind, self.append(leader, kind))) })
            }
            None if calm => None,
            _ => {
                let number = running.map_or_else(|| self.clients.next_number(), |it| it.number);
                self.append(leader, Kind::Record { producer, transaction: number });
                Some(Transaction { number, ending: None })
            }
        };
    }

    fn decision(&mut self, producer: usize, transaction: u32) -> Kind {
        if self.play.random.chance(500) {
            Kind::Commit { producer, transaction }
        } else {
            Kind::Abort { producer }
        }
    }

    pub fn write_at_source(&mut self) {
        let (producer, last) = (self.play.random.below(PRODUCERS), self.source.last().copied());
        let kind = match self.batches.unmarked(last, producer).first() {
            _ if self.play.random.chance(200) => Kind::Plain,
            Some(&(_, number)) if self.play.random.chance(self.short_transactions) => {
                self.decision(producer, number)
            }
            Some(&(_, transaction)) => Kind::Record { producer, transaction },
            None => Kind::Record { producer, transaction: self.clients.next_number() },
        };
        self.source.push(self.batches.add(last, self.image.epoch, kind));
    }

    fn fetch_from_source(&mut self, leader: usize) {
        let log = &self.replicas[leader].log;
        if (self.source.len() as i64) < log.end() + 8 {
            self.write_at_source();
        }
        let (open, _) = self.batches.replay(Producers::default(), &self.source);
        let stable = first_open(open).unwrap_or(self.source.len() as i64);
        let log = &mut self.replicas[leader].log;
        if log.end() >= stable {
            return self.write_at_source();
        }
        let next = self.source[log.end() as usize];
        let is_unchecked = log.batches.is_empty() && self.play.has(Mutation::EmptyCopyIsNotChecked);
        if is_unchecked || log.last().is_none_or(|last| self.batches[next].parent == Some(last)) {
            log.batches.push(next);
            self.raise_high_watermark(leader);
        }
    }
}
