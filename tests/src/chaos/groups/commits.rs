//! The commits of one group for one partition, as the members saw them. Checks C1 and C6 of
//! docs/development/testing.md.

use anyhow::{Result, ensure};

#[derive(Clone, Copy, Debug)]
struct Commit {
    seat: usize,
    /// Or the generation.
    epoch: i32,
    offset: i64,
    /// The number of commits that were sent when the acknowledgement came. `None`: the commit may count at any time.
    acknowledged_before: Option<usize>,
}

/// In the order of sending.
#[derive(Debug, Default)]
pub struct Commits(Vec<Commit>);

impl Commits {
    /// Gives the number of the commit.
    pub fn send(&mut self, seat: usize, epoch: i32, offset: i64) -> usize {
        self.0.push(Commit { seat, epoch, offset, acknowledged_before: None });
        self.0.len() - 1
    }

    pub fn acknowledge(&mut self, number: usize) -> Result<()> {
        self.0[number].acknowledged_before = Some(self.0.len());
        let commit = self.0[number];
        let mut earlier = self.0.iter().filter(|other| other.precedes(number));
        let owner = earlier.find(|other| other.seat != commit.seat && other.epoch >= commit.epoch);
        ensure!(owner.is_none(), "C6: {commit:?} was taken after {owner:?}");
        Ok(())
    }

    pub fn acknowledged(&self) -> usize {
        self.0.iter().filter(|commit| commit.acknowledged_before.is_some()).count()
    }

    pub fn newest_acknowledged(&self) -> Option<usize> {
        self.0.iter().rposition(|commit| commit.acknowledged_before.is_some())
    }

    /// `newest` is what `newest_acknowledged` gave before the OffsetFetch was sent.
    pub fn check_fetched(&self, newest: Option<usize>, offset: i64) -> Result<()> {
        let may_count =
            |commit: &Commit| commit.offset == offset && !newest.is_some_and(|it| commit.precedes(it));
        let fits = self.0.iter().rev().any(may_count) || offset == -1 && newest.is_none();
        ensure!(fits, "C1: the offset is {offset} after {:?}", newest.map(|newest| self.0[newest]));
        Ok(())
    }
}

impl Commit {
    fn precedes(&self, number: usize) -> bool {
        self.acknowledged_before.is_some_and(|before| before <= number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_commit_and_the_commit_of_a_former_owner_are_found() {
        let mut commits = Commits::default();
        commits.send(0, 1, 5);
        for (seat, epoch, offset) in [(0, 1, 10), (1, 2, 20)] {
            let number = commits.send(seat, epoch, offset);
            commits.acknowledge(number).unwrap();
        }
        let fits = |offset| commits.check_fetched(commits.newest_acknowledged(), offset).is_ok();
        assert_eq!([-1, 5, 10, 20, 21].map(fits), [false, true, false, true, false]);
        let late = commits.send(0, 1, 15);
        assert!(commits.acknowledge(late).is_err());
    }
}
