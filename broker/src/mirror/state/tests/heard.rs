//! The source's last answer in the state record.

use super::*;
use crate::mirror::coordinator::record::Heard;

const HEARD: Heard = Heard { answered_ms: 2, complete_ms: Some(1), source_end: Offset(0) };

fn recording() -> Machine {
    let mut machine = Machine::mirroring();
    machine.fetched();
    machine.send(MirrorEvent::FellSilent(HEARD));
    assert_eq!(machine.saving(), None, "a fetcher runs");
    machine.stopped(FetchStop::SourceMoved { epoch: None });
    machine.send(MirrorEvent::FellSilent(HEARD));
    machine
}

#[test]
fn the_last_answer_leaves_the_record_before_the_next_fetch() {
    let starts = |effect: &MirrorEffect| matches!(effect, MirrorEffect::StartFetcher { .. });
    let mut machine = recording();
    machine.saved(MirrorState::Mirroring);
    assert_eq!(machine.state().heard(), Some(HEARD));
    machine.checked(check(2, 0));
    assert!(!machine.wants(starts));
    machine.saved(MirrorState::Mirroring);
    assert!(machine.wants(starts) && machine.state().heard().is_none());
}

#[test]
fn a_failover_follows_the_write_and_keeps_the_last_answer() {
    let mut machine = recording();
    let token = machine.token();
    machine.facts(removed());
    machine.send(MirrorEvent::StateWritten { token, result: Ok(StateEpoch(20)) });
    let saving = machine.saving().map(|record| (record.state, record.heard));
    assert_eq!(saving, Some((MirrorState::Stopping, Some(HEARD))));
}
