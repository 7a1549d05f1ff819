//! rome beside paris and berlin (ADR 92). Each seed has a change of source, and drills at a source. The images, the
//! controller's records, the search and the decisions are the product's. The logs and the groups are models.

mod change;
mod drills;

use common::ids::*;
use common::metadata::features::METADATA_LEVEL;
use common::metadata::record::{CutKind, MetadataBatch, MetadataRecord};
use common::metadata::{MetadataDelta, MetadataImage};

use super::Outcome;
use super::direction::site::{level, mirror_name, new_topic};
use super::mutation::mutations;
use super::random::Random;
use super::world::{TOPIC, Violation, topic_id};

const MIRROR: &str = "dr";
const LEADER: BrokerId = BrokerId(1);

mutations! {
    /// rules.md#change-of-source: each copy gets a new association in the batch that changes the source
    NewSourceKeepsAssociation,
    /// rules.md#change-of-source: nothing is believed to be shared with the new source
    NewSourceIsBelieved,
    /// rules.md#change-of-source: equal offsets under an equal leader epoch prove nothing
    EqualEpochsAreShared,
    /// rules.md#change-of-source: the cut takes no more than the preview has shown
    NewSourceCutsUnseen,
    /// rules.md#drill-at-a-source: a third cluster waits during a drill
    DrillIsCopied,
    /// rules.md#drill-at-a-source: it also waits from the undo until the cut
    UndoOpensEarly,
    /// rules.md#drill-at-a-source: it gets no group offset while it waits
    DrillOffsetsAreCopied,
    /// rules.md#drill-at-a-source: it gets no group offset that the test has left
    TestOffsetsOutliveUndo,
}

struct Seed {
    random: Random,
    mutation: Option<Mutation>,
    outcome: Outcome,
    traces: bool,
}

impl Seed {
    fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn step(&mut self, line: impl FnOnce() -> String) {
        self.outcome.steps += 1;
        self.outcome.trace.extend(self.traces.then(line));
    }
}

pub fn run(seed: u64, mutation: Option<Mutation>, traces: bool) -> Outcome {
    let outcome = Outcome { seed, steps: 0, simulated_ms: 0, violation: None, trace: Vec::new() };
    let mut seed = Seed { random: Random::new(seed), mutation, outcome, traces };
    let violation = change::play(&mut seed).and_then(|()| drills::play(&mut seed)).err();
    Outcome { violation, ..seed.outcome }
}

fn require(holds: bool, rule: &'static str, detail: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { rule, detail: detail() }) }
}

/// A cluster whose first partition is being copied from paris.
fn copy_of_paris(cluster_id: &str) -> MetadataImage {
    let mut image = MetadataImage::default();
    commit(
        &mut image,
        vec![MetadataRecord::Cluster { cluster_id: cluster_id.into() }, level(METADATA_LEVEL)],
    );
    let source = MetadataRecord::MirrorSource { name: MIRROR.into(), source_cluster_id: "paris".into() };
    commit(&mut image, vec![MetadataRecord::Mirror { name: MIRROR.into() }, source]);
    commit(&mut image, new_topic().into_iter().chain([mirror_name(MIRROR.to_owned())]).collect());
    cut(&mut image, CutKind::Preparing);
    image
}

fn cut(image: &mut MetadataImage, kind: CutKind) {
    let association = image.topic(TOPIC).and_then(|topic| topic.mirror.as_ref()).map(|of| of.association);
    let cut = MetadataRecord::Cut {
        topic_id: topic_id(),
        partition: 0,
        kind,
        association,
        offset: Offset::ZERO,
        leader_epoch: LeaderEpoch(0),
        broker_id: LEADER,
        directory: DirectoryId::ZERO,
        log_end: None,
    };
    commit(image, vec![cut]);
}

fn commit(image: &mut MetadataImage, records: Vec<MetadataRecord>) {
    let (offset, predecessor_term) = (image.offset.next(), image.term);
    let batch = MetadataBatch { term: Term(1), offset, predecessor_term, timestamp_ms: 0, records };
    image.apply(&batch, &mut MetadataDelta::default()).expect("the records fit the image");
}
