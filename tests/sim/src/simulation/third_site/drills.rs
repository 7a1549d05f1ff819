//! berlin copies paris and has one drill after the other. rome copies berlin. It checks its source, fetches under the
//! leader epoch of that check, and reads a group's offset, each at any time.

use common::ids::*;
use common::metadata::record::CutKind;
use common::metadata::{MetadataImage, MetadataRecord};
use controller::control::mirror::sides::last_mirrored::{Asker, Question, withheld};
use kagami_mirror::operation::tested_topics::{OffsetWriter, are_records_withheld, is_left_by_test};

use super::{MIRROR, Mutation, Seed, commit, copy_of_paris, cut, require};
use crate::simulation::direction::site::{drill, mirror_name, removal};
use crate::simulation::world::{TOPIC, Violation, partition_id, topic_id};

const NO_TEST_RECORD: &str = "rules.md#drill-at-a-source: a third cluster fetches no record of a test";
const NO_TEST_OFFSET: &str = "rules.md#drill-at-a-source: a third cluster reads no group offset of a test";
const GOES_ON: &str = "rules.md#drill-at-a-source: outside of a drill nothing is withheld";
const STEPS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Copying,
    Stopping,
    Testing,
    Undoing,
}

fn advance(image: &mut MetadataImage, stage: Stage) -> Stage {
    match stage {
        Stage::Copying => {
            commit(image, vec![removal(MIRROR), drill(MIRROR, true)]);
            Stage::Stopping
        }
        Stage::Stopping => {
            cut(image, CutKind::Stopping);
            Stage::Testing
        }
        Stage::Testing => {
            let association = Association(image.offset.next().0);
            let undo = MetadataRecord::MirrorUndo { topic_id: topic_id(), association };
            commit(image, vec![mirror_name(MIRROR.to_owned()), undo, drill(MIRROR, false)]);
            Stage::Undoing
        }
        Stage::Undoing => {
            cut(image, CutKind::Preparing);
            Stage::Copying
        }
    }
}

pub(super) fn play(seed: &mut Seed) -> Result<(), Violation> {
    let (mut image, mut stage) = (copy_of_paris("berlin"), Stage::Copying);
    let (mut has_test_records, mut writer, mut checked_epoch) = (false, OffsetWriter::Mirror, None);
    let rome = Asker::Cluster("rome".to_owned());
    let question =
        Question { topic: TOPIC.to_owned(), topic_id: topic_id(), partition: 0, last_seen_cut_id: -1 };
    for _ in 0..STEPS {
        let epoch = image.partition(partition_id(0)).map(|partition| partition.registration.leader_epoch);
        let action = seed.random.below(6);
        let detail =
            move || format!("action {action} in {stage:?} under {epoch:?}, the offset is of {writer:?}");
        seed.step(detail);
        match (action, stage) {
            (0, _) => {
                stage = advance(&mut image, stage);
                has_test_records &= stage != Stage::Copying;
            }
            (1, Stage::Testing) => has_test_records = true,
            (2, Stage::Testing) => writer = OffsetWriter::Client(None),
            (2, Stage::Copying) => writer = OffsetWriter::Mirror,
            (3, _) => {
                let skipped =
                    if stage == Stage::Undoing { Mutation::UndoOpensEarly } else { Mutation::DrillIsCopied };
                let waits = withheld(&image, &rome, &question).is_some() && !seed.is(skipped);
                require(!waits || stage != Stage::Copying, GOES_ON, detail)?;
                checked_epoch = epoch.filter(|_| !waits);
            }
            (4, _) => require(checked_epoch != epoch || !has_test_records, NO_TEST_RECORD, detail)?,
            (5, _) => {
                let topic = image.topic(TOPIC).expect("berlin has the topic");
                let waits =
                    are_records_withheld(&image, topic, 0) && !seed.is(Mutation::DrillOffsetsAreCopied);
                let is_left = is_left_by_test(topic, writer) && !seed.is(Mutation::TestOffsetsOutliveUndo);
                match writer {
                    OffsetWriter::Mirror => require(!is_left, GOES_ON, detail)?,
                    OffsetWriter::Client(_) => require(waits || is_left, NO_TEST_OFFSET, detail)?,
                }
            }
            _ => {}
        }
    }
    Ok(())
}
