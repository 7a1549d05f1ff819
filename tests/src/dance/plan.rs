//! PURE: the rounds of a dance, from a seed.

use std::time::Duration;

use crate::proxy::Link;
use crate::random::Random;

/// What the operator does in a round. Each round ends with one source and one copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    /// A failover, and then a failback at the old source. The sites change their roles.
    Failback(Disaster),
    /// A failover, and then `failover --undo`.
    Undo(Disaster),
    /// The sites change their roles.
    Switchover,
    Drill,
    /// `pause`, and then `resume`.
    Pause,
    /// `mirror.sync.mode=off`, and then `strict` again.
    OffAndOn,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Asynchronous,
    /// Each source waits for its copy. Such a mirror refuses drills and pauses.
    Strict,
}

impl Mode {
    /// Of `mirror.sync.mode`.
    pub fn value(self) -> &'static str {
        match self {
            Mode::Asynchronous => "off",
            Mode::Strict => "strict",
        }
    }
}

/// The state of the source during a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disaster {
    FalseAlarm,
    /// The source goes on taking writes.
    LinkCut(Link),
    /// All processes of the source are killed.
    SiteLost,
}

/// What happens while a command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    Nothing,
    KillBroker,
    KillActiveController,
    KillStandbyController,
    KillCommand,
    FreezeBroker,
    /// A broker reaches no controller. Clients, the command and other brokers still reach that broker.
    CutOffBroker,
    CutLink(Link),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Round {
    pub figure: Figure,
    pub trouble: Trouble,
    /// If the figure has two commands: whether the trouble meets the second command.
    pub meets_second: bool,
    pub hits_source: bool,
    /// Also chooses among the standby controllers.
    pub broker: i32,
    /// When the trouble begins, in hundredths of the time that the same verb took last.
    pub after_percent: u32,
    pub lasts: Duration,
}

const TROUBLES: [Trouble; 10] = [
    Trouble::Nothing,
    Trouble::KillBroker,
    Trouble::KillStandbyController,
    Trouble::KillActiveController,
    Trouble::KillCommand,
    Trouble::KillCommand,
    Trouble::FreezeBroker,
    Trouble::CutOffBroker,
    Trouble::CutLink(Link::Refused),
    Trouble::CutLink(Link::Silent),
];

const DISASTERS: [Disaster; 4] = [
    Disaster::FalseAlarm,
    Disaster::LinkCut(Link::Refused),
    Disaster::LinkCut(Link::Silent),
    Disaster::SiteLost,
];

/// Draws without putting back, so the first ten rounds have every figure, every disaster and every trouble.
pub fn rounds(seed: u64, mode: Mode) -> impl Iterator<Item = Round> {
    let mut random = Random::new(seed);
    let (mut figures, mut disasters, mut troubles) = (Vec::new(), Vec::new(), Vec::new());
    std::iter::repeat_with(move || {
        let random = &mut random;
        let figure = match draw(random, &mut figures, &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]) {
            0..=2 => Figure::Failback(draw(random, &mut disasters, &DISASTERS)),
            3..=4 => Figure::Undo(draw(random, &mut disasters, &DISASTERS)),
            5..=7 => Figure::Switchover,
            _ if mode == Mode::Strict => Figure::OffAndOn,
            8 => Figure::Drill,
            _ => Figure::Pause,
        };
        Round {
            figure,
            trouble: draw(random, &mut troubles, &TROUBLES),
            meets_second: random.chance(500),
            hits_source: random.chance(500),
            broker: random.between(1, 3) as i32,
            after_percent: random.below(100) as u32,
            lasts: Duration::from_millis(random.between(50, 800) as u64),
        }
    })
}

pub fn draw<T: Copy>(random: &mut Random, left: &mut Vec<T>, all: &[T]) -> T {
    if left.is_empty() {
        left.extend_from_slice(all);
    }
    left.swap_remove(random.below(left.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_rounds_have_every_verb_and_every_fault() {
        for seed in 0..100 {
            let ten: Vec<Round> = rounds(seed, Mode::Asynchronous).take(10).collect();
            assert!(TROUBLES.iter().all(|trouble| ten.iter().any(|round| round.trouble == *trouble)));
            let text = format!("{ten:?}");
            for word in
                ["Failback", "Undo", "Switchover", "Drill", "Pause", "FalseAlarm", "LinkCut", "SiteLost"]
            {
                assert!(text.contains(word), "seed {seed} has no {word}");
            }
            for word in ["KillBroker", "KillActive", "KillStandby", "KillCommand", "CutOffBroker"] {
                assert!(text.contains(word), "seed {seed} has no {word}");
            }
        }
    }
}
