//! What the writer tells the rest of the controller about the quorum's leader.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// A quorum that has had no leader for longer is probably lost, and its clients should learn that at once.
const ELECTION_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ControllerStatus {
    pub active: bool,
    pub term: u64,
    /// Node id of the quorum's leader.
    pub leader: Option<u64>,
    /// Set from the loss of a leader until the next one is known.
    leader_lost_at: Option<Instant>,
}

impl ControllerStatus {
    pub(super) fn next(&self, active: bool, term: u64, leader: Option<u64>) -> ControllerStatus {
        let lost_at = self.leader.map(|_| Instant::now()).or(self.leader_lost_at);
        ControllerStatus { active, term, leader, leader_lost_at: lost_at.filter(|_| leader.is_none()) }
    }
}

/// The leader. During an election, this waits for the winner, unless that takes too long.
pub async fn await_election(mut status: watch::Receiver<ControllerStatus>) -> Option<u64> {
    let now = *status.borrow();
    let Some(lost_at) = now.leader_lost_at else { return now.leader };
    let elected = status.wait_for(|later| later.leader.is_some());
    timeout_at(lost_at + ELECTION_PATIENCE, elected).await.ok()?.ok()?.leader
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, poll};

    use super::*;

    fn in_election() -> ControllerStatus {
        ControllerStatus::default().next(false, 1, Some(101)).next(false, 2, None)
    }

    #[tokio::test]
    async fn the_wait_for_an_election_ends_with_its_winner() {
        let (sender, status) = watch::channel(in_election());
        let mut waiting = Box::pin(await_election(status));
        assert!(poll!(&mut waiting).is_pending());
        sender.send_modify(|status| *status = status.next(false, 2, Some(102)));
        assert_eq!(waiting.now_or_never(), Some(Some(102)));
    }

    #[tokio::test]
    async fn further_elections_do_not_lengthen_the_wait_at_a_lost_quorum() {
        let lost_at = Some(Instant::now() - ELECTION_PATIENCE);
        let later = ControllerStatus { leader_lost_at: lost_at, ..in_election() }.next(false, 3, None);
        assert_eq!(later.leader_lost_at, lost_at);
        let (_sender, status) = watch::channel(later);
        assert_eq!(await_election(status).await, None);
    }
}
