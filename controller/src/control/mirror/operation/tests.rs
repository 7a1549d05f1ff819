use common::metadata::features::METADATA_FEATURE;
use common::metadata::snapshot;
use protocol::mirror::StartMirrorOperationRequest;

use super::*;
use crate::control::testing::*;

/// Mirror `m` copies `copy`, and `own` takes writes.
fn mirrored(level: i16) -> MetadataImage {
    let mut image = with_brokers(&[1, 2, 3]);
    replay(&mut image, vec![MetadataRecord::FeatureLevel { name: METADATA_FEATURE.into(), level }]);
    add_mirror(&mut image, "m", Some("source"));
    for (id, name) in [(1, "copy"), (2, "own")] {
        add_topic(&mut image, name, topic_id(id), vec![registration(&[1], &[1], Some(1))]);
    }
    set_mirror_name(&mut image, "copy", "m");
    image
}

fn decide<T>(image: &MetadataImage, decide: impl FnOnce(&mut Deciding<'_>) -> T) -> T {
    decide(&mut Deciding { image, settings: &settings(), random: &mut Numbers::default(), wall_ms: 5 })
}

fn started(image: &mut MetadataImage, id: u128, kind: Kind) -> Result<MirrorOperation, Refusal> {
    let request = StartMirrorOperationRequest {
        id: Uuid::from_u128(id),
        mirror_name: "m".into(),
        kind,
        ..Default::default()
    };
    let asked = requested(request, Asker::default())?;
    let decided = decide(image, |deciding| start(deciding, asked, &|_, _| true))?;
    replay(image, decided.records);
    Ok(decided.response)
}

#[test]
fn a_failover_needs_no_level() {
    for level in 1..=3 {
        let mut image = mirrored(level);
        assert_eq!(started(&mut image, 1, Kind::Failback).is_ok(), level == 3);
        let failover = started(&mut image, 2, Kind::Failover).unwrap();
        assert!(image.topic("copy").unwrap().is_failover_accepted());
        assert!(snapshot::fits_level(&image, level));
        assert_eq!(
            find(&image, failover.id).map(|found| found.topics),
            (level > 1).then_some(failover.topics)
        );
        assert_eq!(snapshot::read(&snapshot::write(&image)).unwrap().operations, image.operations);
    }
}

#[test]
fn a_driver_that_has_missed_a_step_changes_nothing() {
    let mut image = mirrored(3);
    let failback = started(&mut image, 1, Kind::Failback).unwrap();
    let late = || StepProposal { apply: true, ..failback.proposal() };
    assert!(decide(&image, |deciding| take_step(deciding, late())).is_ok());
    let records = decide(&image, |deciding| take_step(deciding, failback.proposal())).unwrap();
    replay(&mut image, records);
    assert!(decide(&image, |deciding| take_step(deciding, late())).is_err());
}

#[test]
fn a_failover_replaces_a_failback_and_no_undo_joins_a_failover() {
    let mut image = mirrored(3);
    let failback = started(&mut image, 1, Kind::Failback).unwrap();
    let failover = started(&mut image, 2, Kind::Failover).unwrap();
    assert_eq!(find(&image, failback.id).unwrap().progress.state, State::Cancelled);
    assert_eq!(started(&mut image, 3, Kind::Undo).unwrap_err().reason.code, ReasonCode::OperationConflict);
    let refusal = decide(&image, |deciding| cancel(deciding, failover)).unwrap_err();
    assert_eq!(refusal.reason.code, ReasonCode::TooLateToCancel);
}
