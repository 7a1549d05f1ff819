//! PURE: which brokers and source clusters the health check probes next, and which are *silent* (unreachable). Time
//! counts in rounds of probes, so a broker that was frozen or overloaded itself blames nobody else for that.

use std::collections::{BTreeMap, BTreeSet};

/// Without an answer for so many rounds, a target is silent. A silent target is asked only once in so many rounds,
/// because a source may count refused authentications.
const SILENT_ROUNDS: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hearing {
    NotKnown,
    Answers,
    Silent,
}

#[derive(Default)]
struct Contact {
    rounds_without_answer: u64,
    has_answered: bool,
    is_asked: bool,
}

pub struct Silences<Target>(BTreeMap<Target, Contact>);

impl<Target: Clone + Ord> Silences<Target> {
    pub(super) fn new() -> Silences<Target> {
        Silences(BTreeMap::new())
    }

    /// Gives the targets to ask now. `ended` must follow for each.
    pub fn next_round(&mut self, targets: &BTreeSet<Target>) -> Vec<Target> {
        self.0.retain(|target, _| targets.contains(target));
        let mut to_ask = Vec::new();
        for target in targets {
            let contact = self.0.entry(target.clone()).or_default();
            contact.rounds_without_answer += 1;
            let rounds = contact.rounds_without_answer;
            if !contact.is_asked && (rounds < SILENT_ROUNDS || rounds.is_multiple_of(SILENT_ROUNDS)) {
                contact.is_asked = true;
                to_ask.push(target.clone());
            }
        }
        to_ask
    }

    pub fn ended(&mut self, target: &Target, has_answered: bool) {
        let Some(contact) = self.0.get_mut(target) else { return };
        contact.is_asked = false;
        if has_answered {
            (contact.rounds_without_answer, contact.has_answered) = (0, true);
        }
    }

    pub fn hearings(&self) -> impl Iterator<Item = (&Target, Hearing)> {
        self.0.iter().map(|(target, contact)| match contact.rounds_without_answer {
            SILENT_ROUNDS.. => (target, Hearing::Silent),
            _ if contact.has_answered => (target, Hearing::Answers),
            _ => (target, Hearing::NotKnown),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_silent_after_four_rounds_and_until_it_answers() {
        let (mut silences, targets) = (Silences::new(), BTreeSet::from([7]));
        let round = |silences: &mut Silences<i32>| {
            let is_asked = !silences.next_round(&targets).is_empty();
            (is_asked, silences.hearings().next().unwrap().1)
        };
        assert_eq!(round(&mut silences), (true, Hearing::NotKnown));
        silences.ended(&7, true);
        assert_eq!(round(&mut silences), (true, Hearing::Answers));
        assert_eq!(round(&mut silences), (false, Hearing::Answers), "one question at a time");
        assert_eq!(round(&mut silences), (false, Hearing::Answers));
        assert_eq!(round(&mut silences), (false, Hearing::Silent));
        silences.ended(&7, false);
        let asked = [(); 4].map(|()| round(&mut silences).0);
        assert_eq!(asked, [false, false, false, true]);
        silences.ended(&7, true);
        assert_eq!(round(&mut silences), (true, Hearing::Answers));
    }
}
