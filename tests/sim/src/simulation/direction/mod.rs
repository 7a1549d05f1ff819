//! One topic at three clusters that change sides in any order (ADR 60). The images, the chains and the direction are
//! the product's. The oracle has what no cluster has: one clock, and unbounded lists of whose records each log holds.

pub(super) mod site;

use common::metadata::writer_epochs::WriterEpoch;
use kagami_mirror::sides::direction::{Direction, direction};

use super::Outcome;
use super::mutation::mutations;
use super::random::Random;
use super::world::Violation;
use site::{Event, SITES, Site};

const PRODUCTION_IS_KEPT: &str =
    "a failback passes only from a cluster that has copied this one, and took over later";
const SUCCESSION_IS_SEEN: &str = "a failback from a successor passes, and the swapped failback is wrong";
const STEPS: usize = 300;

mutations! {
    /// a failback goes from the chain that continues to the chain that is continued
    DirectionIsSwapped,
    /// chains that fork decide nothing, whatever their numbers are
    HigherWriterEpochWins,
    /// a drill begins no writer epoch
    DrillTakesOver,
    /// a copy takes its source's chain only with its last cut
    UnfinishedCopyTakesChain,
    /// a copy with a ticket does not follow its source's chain
    TicketFollowsChain,
    /// a forced unfence begins a writer epoch
    UnfenceKeepsWriterEpoch,
    /// a restored quorum forgets its chains
    RestoreKeepsChains,
}

pub fn run(seed: u64, mutation: Option<Mutation>, trace: bool) -> Outcome {
    let mut random = Random::new(seed);
    let mut sites = Vec::from_iter((0..SITES).map(|index| Site::new(index, mutation)));
    let mut outcome = Outcome { seed, steps: 0, simulated_ms: 0, violation: None, trace: Vec::new() };
    for now in 1..=STEPS {
        let index = random.below(SITES);
        let event = Event::random(index, &mut random);
        let answer = sites[index].source().map(|source| sites[source].answer());
        sites[index].handle(event, answer, now);
        outcome.steps += 1;
        outcome
            .trace
            .extend(trace.then(|| format!("{now:>4} site {index} {event:?}: {:?}", sites[index].answer())));
        let mut others = (1..SITES).map(|step| &sites[(index + step) % SITES]);
        let site = &sites[index];
        outcome.violation =
            others.find_map(|other| check(site, other, mutation).or_else(|| check(other, site, mutation)));
        if outcome.violation.is_some() {
            break;
        }
    }
    outcome
}

fn judged(here: &Site, there: &Site, mutation: Option<Mutation>) -> Option<Direction> {
    let theirs = there.answer().chain;
    let number = |chain: &[WriterEpoch]| chain.last().map(|epoch| epoch.number);
    Some(match (direction(&here.image, here.topic()?, &theirs), mutation) {
        (Direction::Wrong, Some(Mutation::DirectionIsSwapped)) => Direction::Onward,
        (Direction::Onward, Some(Mutation::DirectionIsSwapped)) => Direction::Wrong,
        (Direction::Forked, Some(Mutation::HigherWriterEpochWins))
            if number(&theirs) > number(&here.answer().chain) =>
        {
            Direction::Onward
        }
        (found, _) => found,
    })
}

fn check(here: &Site, there: &Site, mutation: Option<Mutation>) -> Option<Violation> {
    let since = here.production_since?;
    let is_successor = there.writers.contains(&since) && there.writers.last() > Some(&since);
    let found = [judged(here, there, mutation)?, judged(there, here, mutation)?];
    let rule = match (is_successor, found) {
        (false, [Direction::Onward, _]) => PRODUCTION_IS_KEPT,
        (false, _) | (true, [Direction::Onward, Direction::Wrong]) => return None,
        (true, _) => SUCCESSION_IS_SEEN,
    };
    Some(Violation {
        rule,
        detail: format!("{found:?}: here {:?}, there {:?}", here.answer(), there.answer()),
    })
}
