//! PURE: one living process for each identity.
//!
//! A voter is named by ids that stand in its directory, and a directory can be copied. So each process draws a number
//! at its start, and carries it in every call. A controller that hears another number than before for the same
//! identity asks at the known addresses which process lives there. The process that answers has the identity: the
//! original, beside a copy, or a controller that was restarted, which is so heard at once.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::config::VoterId;

/// A process that cannot be found where its controller should be is heard once nobody else was for so long: the
/// original may be restarting.
pub const PATIENCE: Duration = Duration::from_secs(10);
/// A refused process calls many times a second. It is looked for again after this.
const REFUSED_FOR: Duration = Duration::from_millis(250);

/// Drawn by each process at its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Another process has the identity. `address`: where it has answered; `None`: it was heard a moment ago.
    Held { by: Incarnation, address: Option<String> },
    /// Nobody answers where the controller should be.
    NotFound,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// It is the process that is known.
    Holds,
    Refused(Refusal),
    /// The known addresses must be dialled, and [`Processes::decide`] told who answered.
    Ask,
}

/// The processes that have called here. Times are steady, and count from any moment.
#[derive(Debug, Default)]
pub struct Processes {
    known: BTreeMap<VoterId, (Incarnation, Duration)>,
    /// By caller: several may want the same identity.
    refused: BTreeMap<(VoterId, u64), Refused>,
}

#[derive(Debug)]
struct Refused {
    why: Refusal,
    /// Nobody else has been there.
    since: Duration,
    last: Duration,
}

impl Processes {
    pub fn called(&mut self, voter: VoterId, caller: Incarnation, now: Duration) -> Claim {
        if let Some((known, heard)) = self.known.get_mut(&voter)
            && *known == caller
        {
            *heard = now;
            return Claim::Holds;
        }
        match self.refused.get(&(voter, caller.0)) {
            Some(refused) if now.saturating_sub(refused.last) < REFUSED_FOR => {
                Claim::Refused(refused.why.clone())
            }
            _ => Claim::Ask,
        }
    }

    /// The accepted process of that voter, and when that process called last.
    pub fn last_caller(&self, voter: VoterId) -> Option<(Incarnation, Duration)> {
        self.known.get(&voter).copied()
    }

    /// `answered`: the processes that answered as this voter, the address that counts most first. `heard`: the process
    /// that has answered calls from here last, and when.
    pub fn decide(
        &mut self,
        voter: VoterId,
        caller: Incarnation,
        answered: &[(String, Incarnation)],
        heard: Option<(Incarnation, Duration)>,
        now: Duration,
    ) -> Result<(), Refusal> {
        // If a refused process has not called for so long, it has given up.
        self.refused.retain(|_, refused| now.saturating_sub(refused.last) < PATIENCE * 2);
        let since = self.refused.get(&(voter, caller.0)).map_or(now, |refused| refused.since);
        let recent = |at: Duration| now.saturating_sub(at) < PATIENCE;
        let (why, since) = match answered.first() {
            Some((_, incarnation)) if *incarnation == caller => (None, now),
            Some((address, by)) => (Some(Refusal::Held { by: *by, address: Some(address.clone()) }), now),
            None => {
                let signs = self.known.get(&voter).copied().into_iter().chain(heard);
                let last = signs.filter(|(other, _)| *other != caller).max_by_key(|(_, at)| *at);
                // A process that has nothing to say here may live: its absence counts from when it was first looked for
                // in vain, or from a later sign.
                let since = last.map_or(since, |(_, at)| since.max(at));
                let why = match last {
                    Some((by, at)) if recent(at) => Refusal::Held { by, address: None },
                    _ => Refusal::NotFound,
                };
                (recent(since).then_some(why), since)
            }
        };
        match why {
            Some(why) => {
                self.refused.insert((voter, caller.0), Refused { why: why.clone(), since, last: now });
                Err(why)
            }
            None => {
                self.known.insert(voter, (caller, now));
                self.refused.remove(&(voter, caller.0));
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const VOTER: VoterId = VoterId { node_id: 2, directory_id: Uuid::from_u128(7) };
    const FIRST: Incarnation = Incarnation(1);
    const SECOND: Incarnation = Incarnation(2);

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn at(address: &str, incarnation: Incarnation) -> (String, Incarnation) {
        (address.to_owned(), incarnation)
    }

    #[test]
    fn a_restarted_controller_is_heard_at_once() {
        let mut processes = Processes::default();
        assert_eq!(processes.called(VOTER, FIRST, seconds(1)), Claim::Ask);
        processes.decide(VOTER, FIRST, &[at("a:1", FIRST)], None, seconds(1)).unwrap();
        assert_eq!(processes.called(VOTER, FIRST, seconds(2)), Claim::Holds);
        assert_eq!(processes.called(VOTER, SECOND, seconds(2)), Claim::Ask);
        processes.decide(VOTER, SECOND, &[at("a:1", SECOND)], Some((FIRST, seconds(2))), seconds(2)).unwrap();
        assert_eq!(processes.called(VOTER, SECOND, seconds(2)), Claim::Holds);
    }

    #[test]
    fn a_second_living_process_is_refused_and_the_first_goes_on() {
        let mut processes = Processes::default();
        processes.decide(VOTER, FIRST, &[at("a:1", FIRST)], None, seconds(1)).unwrap();
        // The copy answers at its own address, which is in this controller's file; the recorded one counts more.
        let answered = [at("a:1", FIRST), at("b:1", SECOND)];
        let why = processes.decide(VOTER, SECOND, &answered, None, seconds(1)).unwrap_err();
        assert_eq!(why, Refusal::Held { by: FIRST, address: Some("a:1".into()) });
        assert_eq!(processes.called(VOTER, SECOND, seconds(1)), Claim::Refused(why));
        assert_eq!(processes.called(VOTER, FIRST, seconds(1)), Claim::Holds);
        assert_eq!(processes.called(VOTER, SECOND, seconds(2)), Claim::Ask, "the first may be gone by now");
    }

    #[test]
    fn a_process_at_an_unknown_address_waits_until_the_identity_is_free() {
        let mut processes = Processes::default();
        assert_eq!(processes.decide(VOTER, SECOND, &[], None, seconds(1)), Err(Refusal::NotFound));
        // The original was restarting.
        processes.decide(VOTER, FIRST, &[at("a:1", FIRST)], None, seconds(3)).unwrap();
        let held = Err(Refusal::Held { by: FIRST, address: None });
        assert_eq!(processes.decide(VOTER, SECOND, &[], None, seconds(12)), held, "it called");
        let heard = |incarnation, at| Some((incarnation, seconds(at)));
        assert_eq!(
            processes.decide(VOTER, SECOND, &[], heard(FIRST, 18), seconds(19)),
            held,
            "it answers calls"
        );
        assert_eq!(processes.decide(VOTER, SECOND, &[], heard(FIRST, 18), seconds(27)), held);
        // A call of a moment ago says nothing of how long the caller is gone.
        let mut others = Processes::default();
        others.decide(VOTER, FIRST, &[at("a:1", FIRST)], None, seconds(11)).unwrap();
        assert_eq!(others.decide(VOTER, SECOND, &[], None, seconds(20)), held);
        assert_eq!(others.decide(VOTER, SECOND, &[], None, seconds(29)), Err(Refusal::NotFound));
        others.decide(VOTER, SECOND, &[], None, seconds(30)).unwrap();
        // It is gone for good: the controller has moved.
        processes.decide(VOTER, SECOND, &[], heard(FIRST, 18), seconds(28)).unwrap();
        // And if it only stood still, it has the recorded address, and the other process must go.
        processes.decide(VOTER, FIRST, &[at("a:1", FIRST)], heard(SECOND, 30), seconds(30)).unwrap();
        assert_eq!(processes.called(VOTER, SECOND, seconds(30)), Claim::Ask);
    }
}
