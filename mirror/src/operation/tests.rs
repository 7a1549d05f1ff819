use protocol::ErrorCode;

use super::*;
use crate::reason::ReasonCode;

fn proposed(operation: &MirrorOperation, seen: &Observed) -> StepProposal {
    match next(operation, &MetadataImage::default(), seen) {
        Next::Propose(proposal) => *proposal,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_check_tells_once_what_it_waits_for_and_fails_when_its_patience_is_over() {
    let mut operation = MirrorOperation { is_all: true, ..Default::default() };
    let silent = Some(Err(Refusal::new(ErrorCode::NetworkException, "no answer")));
    let seen = Observed { source_topics: silent, ..Default::default() };
    operation.progress = proposed(&operation, &seen).progress;
    assert!(operation.is_running());
    assert_eq!(operation.progress.reason.as_ref().unwrap().code.as_str(), "source_silent");
    assert_eq!(next(&operation, &MetadataImage::default(), &seen), Next::Wait);

    let last = proposed(&operation, &Observed { waited_ms: PATIENCE_MS, ..seen });
    assert_eq!((last.progress.state, last.apply), (State::Failed, false));
}

#[test]
fn an_alter_to_a_synchronous_mode_fails_only_if_the_source_refuses() {
    let alter = |pairs: &[(&str, &str)]| {
        let configs = pairs.iter().map(|(key, value)| (key.to_string(), Some(value.to_string()))).collect();
        MirrorOperation { kind: Kind::Alter, configs, ..Default::default() }
    };
    let strict = alter(&[("mirror.sync.mode", "strict")]);
    let first = next(&strict, &MetadataImage::default(), &Observed::default());
    assert!(matches!(first, Next::Ask(Question::WouldHold(_))));
    let told = |refusal| Observed { hold_refusal: Some(refusal), ..Default::default() };
    let refused = told(Some(Reason::new(ReasonCode::SyncRefused, "")));
    assert_eq!(proposed(&strict, &refused).progress.state, State::Failed);
    assert!(proposed(&strict, &told(None)).apply);
    assert!(proposed(&alter(&[("mirror.sync.mode", "off")]), &refused).apply);
    let with_login = alter(&[("mirror.sync.mode", "strict"), ("sasl.mechanism", "PLAIN")]);
    assert!(proposed(&with_login, &refused).apply);
}

#[test]
fn a_change_of_source_goes_only_to_a_successor_unless_it_is_forced() {
    use crate::sides::direction::{Direction, Force};
    let refusal = |direction: Direction, force: Force| {
        let mut operation = MirrorOperation { kind: Kind::ChangeSource, ..Default::default() };
        operation.options.force = force.code();
        let topic = PlannedTopic { direction: direction as i8, ..Default::default() };
        refusals(&operation, &[&topic]).pop().map(|refusal| refusal.reason.code)
    };
    assert_eq!(refusal(Direction::Onward, Force::No), None);
    assert_eq!(refusal(Direction::Wrong, Force::No), Some(ReasonCode::NewSourceIsOld));
    assert_eq!(refusal(Direction::Forked, Force::No), Some(ReasonCode::UnknownDirection));
    assert_eq!(refusal(Direction::Unrecorded, Force::No), Some(ReasonCode::UnknownDirection));
    assert_eq!(refusal(Direction::Wrong, Force::Always), None);
}
