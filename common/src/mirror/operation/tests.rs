use protocol::ErrorCode;

use super::*;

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
