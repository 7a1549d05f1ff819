//! The push of one partition to Apache Kafka (docs/development/testing.md#simulation).
//!
//! `kafka.rs` and `log.rs` are the two logs, `leader.rs` carries out the actions of the real machine, `world.rs` has the
//! faults, and `oracle.rs` the invariants.

mod kafka;
mod leader;
mod log;
mod oracle;
mod world;

use super::Outcome;
use super::mutation::mutations;
use super::world::Violation;
use world::World;

pub const ONE_RECORD: &str = "producer epoch and sequence name one stored record for ever";
pub const EXACT_MAP: &str = "the map leads each group to the record that it would have read next";
pub const REPORTED: &str = "a stray write or a duplicate fails the push";
pub const CONFIRMED: &str = "Kafka's in-sync replicas have each record below the pushed offset";
pub const ONCE: &str = "a Kafka that remembers the producer has each record once, and in order";
pub const SAME_OFFSETS: &str = "without late requests and cleaners, all records have one shift";
const GETS_LEVEL: &str = "after the last fault the push reaches the log end";
const NO_FALSE_ALARM: &str = "a push fails only for a cause";

const FAULTY_STEPS: u64 = 700;
const HEALING_STEPS: u64 = 5_000;

mutations! {
    /// a leader sends only a window that it has stored
    WindowIsNotStored,
    /// the coordinator refuses the window of a deposed leader
    OldLeaderStoresWindows,
    /// the map follows Kafka's answers, also after a surplus pad
    MapIgnoresSurplusPads,
    /// after an error, a leader reads at Kafka what has arrived
    PushSendsAgainBlindly,
    /// a batch of another producer fails the push
    StrayCountsAsMarker,
    /// only what Kafka's in-sync replicas have is confirmed
    KafkasLeaderAloneConfirms,
    /// retention here never waits for the push, so the push reports what retention has taken
    ExpiredRecordsCountAsHoles,
    /// a repeated failback shuts out the batches that are still on their way
    RepeatDoesNotFence,
    /// an answer without records proves nothing about Kafka's log
    EmptyAnswerProvesAbsence,
}

pub fn run(seed: u64, mutation: Option<Mutation>, trace: bool) -> Outcome {
    let mut world = World::new(seed, mutation, trace);
    let violation = play(&mut world).err().map(|Violation { rule, detail }| Violation {
        rule,
        detail: format!("{detail}; {:?}", world.profile),
    });
    Outcome { seed, steps: world.steps, simulated_ms: world.now_ms, violation, trace: world.trace }
}

fn play(world: &mut World) -> Result<(), Violation> {
    (0..FAULTY_STEPS).try_for_each(|_| world.step())?;
    world.heal();
    for _ in 0..HEALING_STEPS {
        world.step()?;
        if world.is_level() {
            return oracle::at_the_end(world);
        }
    }
    Err(Violation { rule: GETS_LEVEL, detail: format!("{:?}", world.stored) })
}
