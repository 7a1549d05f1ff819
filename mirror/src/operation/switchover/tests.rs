use common::metadata::operations::Progress;
use protocol::mirror::DescribeDrainResponse;
use protocol::mirror::alter_fence::{DescribedFence, FenceStage};
use protocol::mirror::describe_drain::{KnownCoordinator, PartitionEnd};

use super::*;

const FENCE: i64 = 7;
const TICKET: i64 = 20;

fn writable() -> TopicStanding {
    TopicStanding { partitions: 1, released: true, ..Default::default() }
}

fn fenced(stage: FenceStage, ticket: i64) -> TopicStanding {
    let fence = DescribedFence {
        stage,
        version: FENCE,
        ticket,
        peer_cluster_id: "copy".into(),
        ..Default::default()
    };
    TopicStanding { fence: Some(fence), ..writable() }
}

fn copied(ticket: Option<i64>) -> TopicStanding {
    let fence =
        ticket.map(|version| DescribedFence { stage: FenceStage::Expected, version, ..Default::default() });
    TopicStanding { released: false, copied_from: Some("source".into()), fence, ..writable() }
}

fn ends(fence_version: i64, leader_epoch: i32, offset: i64) -> Ends {
    let (log_end_offset, high_watermark, last_stable_offset) = (offset, offset, offset);
    let end = PartitionEnd { log_end_offset, high_watermark, last_stable_offset, ..Default::default() };
    let partitions = vec![PartitionEnd { fence_version, leader_epoch, is_prepared: true, ..end }];
    Ends::from_iter([DescribeDrainResponse { partitions, ..Default::default() }])
}

fn told(cluster: &'static str, topic: TopicStanding, metadata_offset: i64) -> Answers {
    let view = SwitchoverView {
        cluster_id: cluster.into(),
        metadata_offset,
        topics: vec![topic],
        ..Default::default()
    };
    Answers { peer: Some(Ok(view)), way_back: Some(Ok(Vec::new())), ..Default::default() }
}

/// What the side proposes: its state, its step and its change of the fence. `None`: it asks or waits.
fn decide(
    (kind, step): (Kind, Step),
    topic: TopicStanding,
    answers: &Answers,
    memory: &mut Memory,
) -> Option<(State, Step, Option<FenceAction>)> {
    let progress = Progress { step, fence_version: FENCE, ticket: TICKET, ..Default::default() };
    let operation = &MirrorOperation { kind, progress, ..Default::default() };
    let (own, other) = if kind == Kind::SwitchoverCopy { ("copy", "source") } else { ("source", "copy") };
    let half =
        Half { operation, topics: vec![topic], cluster_id: own.into(), peer_id: other.into(), image: None };
    let Next::Propose(proposal) = half.next(answers, memory, 0) else { return None };
    Some((proposal.progress.state, proposal.progress.step, proposal.fence.map(|request| request.action)))
}

#[test]
fn a_copy_with_an_open_transaction_is_not_said_to_lack_records() {
    let compare = |high_watermark| {
        let mut copy = ends(-1, 0, high_watermark);
        copy.partitions.values_mut().for_each(|end| end.last_stable_offset = 10);
        copy.equal(&ends(FENCE, 0, 100), &[writable()])
    };
    assert!(matches!(compare(100), Err(Hindrance::OpenAtCopy(_))));
    assert!(matches!(compare(97), Err(Hindrance::Behind(_, 3))));
}

#[test]
fn the_ticket_is_confirmed_only_if_the_copy_under_it_is_the_copy_that_was_compared() {
    for (case, later, is_confirmed, compares_again) in [
        ("unchanged", ends(TICKET, 3, 100), true, false),
        ("no leader answers", Ends::default(), false, false),
        ("the leader is behind in the metadata", ends(-1, 3, 100), false, false),
        ("added again, and empty", ends(TICKET, 4, 0), false, true),
        ("added again, and caught up", ends(TICKET, 4, 100), false, true),
    ] {
        let (ready, memory) = ((Kind::SwitchoverCopy, Step::Ready), &mut Memory::default());
        let mut answers = told("source", fenced(FenceStage::Closed, -1), FENCE);
        (answers.source_ends, answers.copy_ends) = (Some(ends(FENCE, 0, 100)), Some(ends(-1, 3, 100)));
        assert_eq!(decide(ready, copied(None), &answers, memory), None, "it asks the source again");
        assert_eq!(decide(ready, copied(None), &answers, memory).unwrap().2, Some(FenceAction::Expect));
        answers.copy_ends = Some(ends(TICKET, 3, 100));
        // The first answer is older than the ticket.
        for rounds in [Some(Ok(())), None, Some(Err(String::new()))] {
            answers.rounds = rounds;
            assert_eq!(decide(ready, copied(Some(TICKET)), &answers, memory), None);
        }
        answers.rounds = Some(Ok(()));
        answers.copy_ends = Some(later);
        let expected = is_confirmed.then_some((State::Running, Step::Confirmed, None));
        assert_eq!(decide(ready, copied(Some(TICKET)), &answers, memory), expected, "{case}");
        assert_eq!(memory.comparison.is_none(), compares_again, "{case}");
    }
}

#[test]
fn the_drain_ends_only_when_the_newest_transaction_coordinators_have_nothing_left_to_do() {
    for (brokers, is_idle, reopens) in [
        (&[(1, false, false), (1, true, false)][..], true, false),
        (&[(1, false, false), (1, true, true)], false, true),
        (&[(1, false, false)], false, false),
        (&[(2, false, false), (1, true, false)], false, false),
    ] {
        let mut source_ends = ends(FENCE, 0, 100);
        for &(leader_epoch, is_this_broker, has_transactions) in brokers {
            let transaction_coordinators = vec![KnownCoordinator { leader_epoch, is_this_broker }];
            source_ends.add(DescribeDrainResponse {
                has_transactions,
                transaction_coordinators,
                ..Default::default()
            });
        }
        let (ready, memory) = ((Kind::SwitchoverCopy, Step::Ready), &mut Memory::default());
        let mut answers = told("source", fenced(FenceStage::Closed, -1), FENCE);
        (answers.source_ends, answers.copy_ends) = (Some(ends(FENCE, 0, 100)), Some(ends(-1, 3, 100)));
        assert_eq!(decide(ready, copied(None), &answers, memory), None);
        answers.source_ends = Some(source_ends.clone());
        assert_eq!(decide(ready, copied(None), &answers, memory).is_some(), is_idle, "{brokers:?}");

        let answers = Answers { source_ends: Some(source_ends), ..told("copy", copied(None), 0) };
        let (half, here) = ((Kind::SwitchoverSource, Step::Fenced), fenced(FenceStage::Closed, -1));
        let change = decide(half, here, &answers, &mut Memory::default()).and_then(|proposed| proposed.2);
        assert_eq!(change, reopens.then_some(FenceAction::Reopen), "{brokers:?}");
    }
}

#[test]
fn a_ticket_from_before_the_fence_was_closed_again_is_withdrawn() {
    for step in [Step::Ready, Step::Confirmed] {
        let mut there = fenced(FenceStage::Closed, -1);
        there.fence.as_mut().unwrap().version = FENCE + 2;
        let (half, answers) = ((Kind::SwitchoverCopy, step), told("source", there, FENCE + 2));
        let decided = decide(half, copied(Some(TICKET)), &answers, &mut Memory::default());
        assert_eq!(decided, Some((State::Running, Step::Ready, Some(FenceAction::Withdraw))));
    }
}

#[test]
fn the_copy_takes_over_only_after_it_has_read_the_seal_of_its_ticket() {
    for (there, takes_over) in [
        (writable(), false),
        (fenced(FenceStage::Closed, -1), false),
        (fenced(FenceStage::Permanent, TICKET - 1), false),
        (fenced(FenceStage::Permanent, TICKET), true),
    ] {
        let (confirmed, answers) = ((Kind::SwitchoverCopy, Step::Confirmed), told("source", there, FENCE));
        let expected = takes_over.then_some((State::Running, Step::Releasing, Some(FenceAction::TakeOver)));
        assert_eq!(decide(confirmed, copied(Some(TICKET)), &answers, &mut Memory::default()), expected);
    }
}

#[test]
fn a_sealed_source_opens_only_if_the_copy_shows_that_the_ticket_is_void() {
    let lifts = Some((State::Failed, Step::Cancelling, Some(FenceAction::Lift)));
    let reverses = Some((State::Running, Step::Preparing, Some(FenceAction::Seal)));
    for (case, answers, expected) in [
        ("withdrawn", told("copy", copied(None), TICKET + 1), lifts),
        ("a view from before the ticket", told("copy", copied(None), TICKET - 1), None),
        ("the ticket counts", told("copy", copied(Some(TICKET)), TICKET), None),
        ("another cluster", told("third", copied(None), TICKET + 1), None),
        ("taken over", told("copy", writable(), TICKET + 1), reverses),
        (
            "deleted",
            told("copy", TopicStanding::default(), TICKET + 1),
            Some((State::Failed, Step::Cancelling, None)),
        ),
    ] {
        let (half, here) =
            ((Kind::SwitchoverSource, Step::Cancelling), fenced(FenceStage::Permanent, TICKET));
        assert_eq!(decide(half, here, &answers, &mut Memory::default()), expected, "{case}");
    }
}

#[test]
fn a_copy_that_stays_unready_fails_before_the_fence_unless_the_operator_accepts_that() {
    for (accept_differences, expected) in [(false, State::Failed), (true, State::Done)] {
        let mut operation =
            MirrorOperation { kind: Kind::SwitchoverCopy, validate_only: true, ..Default::default() };
        operation.options.accept_differences = accept_differences;
        let (cluster_id, peer_id) = ("copy".into(), "source".into());
        let half =
            Half { operation: &operation, topics: vec![copied(None)], cluster_id, peer_id, image: None };
        let verdict = Some(vec![Reason::new(ReasonCode::AclsNotCopied, "").described()]);
        let (copy_ends, rounds) = (Some(ends(-1, 0, 0)), Some(Ok(())));
        let answers = Answers { verdict, copy_ends, rounds, ..told("source", writable(), 0) };
        let memory = &mut Memory::default();
        assert_eq!(matches!(half.next(&answers, memory, 0), Next::Wait(_)), !accept_differences);
        let later = half.next(&answers, memory, SETTLES_MS + 1);
        assert!(matches!(&later, Next::Propose(end) if end.progress.state == expected), "{later:?}");
    }
}

#[test]
fn a_source_gives_up_before_the_fence_if_the_copy_falls_silent() {
    for (ready_since_ms, expected) in [(-1_000, None), (-3_600_000, Some((State::Failed, Step::Ready, None)))]
    {
        let answers = Answers { peer: Some(Err("no answer".to_owned())), ..Default::default() };
        let memory = &mut Memory { ready_since_ms: Some(ready_since_ms), ..Default::default() };
        assert_eq!(decide((Kind::SwitchoverSource, Step::Ready), writable(), &answers, memory), expected);
    }
}

#[test]
fn a_half_that_never_meets_the_other_half_fails() {
    let answers = Answers { peer: Some(Err("no answer".to_owned())), ..Default::default() };
    for (kind, here) in [(Kind::SwitchoverSource, writable()), (Kind::SwitchoverCopy, copied(None))] {
        let memory = &mut Memory::default();
        assert_eq!(decide((kind, Step::Checking), here.clone(), &answers, memory), None);
        memory.alone_since_ms = Some(-ALONE_MS - 1);
        assert_eq!(
            decide((kind, Step::Checking), here, &answers, memory),
            Some((State::Failed, Step::Checking, None))
        );
    }
}

/// The view of a cluster whose operation has this step.
fn running(cluster: &'static str, topic: TopicStanding, step: Step) -> Answers {
    let mut answers = told(cluster, topic, TICKET + 1);
    if let Some(Ok(view)) = &mut answers.peer {
        (view.progress, view.moved) =
            (Some(Progress { step, ..Default::default() }), vec![uuid::Uuid::nil()]);
    }
    answers
}

#[test]
fn a_source_adopts_only_the_fence_of_a_switchover_that_can_go_on() {
    use common::metadata::fences::FAILOVER_TICKET;

    let (closed, sealed) = (|| fenced(FenceStage::Closed, -1), || fenced(FenceStage::Permanent, TICKET));
    let checking = || running("copy", copied(None), Step::Checking);
    let alone = |topic| told("copy", topic, TICKET + 1);
    let mut of_other_mirror = closed();
    of_other_mirror.fence.as_mut().unwrap().mirror_name = "other".into();
    for (case, here, answers, expected) in [
        ("no fence", writable(), checking(), Some(Step::Ready)),
        ("closed", closed(), checking(), Some(Step::Fenced)),
        ("sealed", sealed(), checking(), Some(Step::Sealed)),
        ("for another mirror", of_other_mirror, checking(), Some(Step::Ready)),
        ("the copy has no operation yet", sealed(), alone(copied(Some(TICKET))), None),
        ("taken over", sealed(), alone(writable()), Some(Step::Sealed)),
        ("deleted at the copy", sealed(), alone(TopicStanding::default()), None),
        ("a failover came before the seal", closed(), alone(writable()), None),
        ("set by a failover", fenced(FenceStage::Permanent, FAILOVER_TICKET), alone(writable()), None),
    ] {
        let topics = listed(std::slice::from_ref(&here));
        let operation = &MirrorOperation { kind: Kind::SwitchoverSource, topics, ..Default::default() };
        let (cluster_id, peer_id) = ("source".into(), "copy".into());
        let half = Half { operation, topics: vec![here], cluster_id, peer_id, image: None };
        let proposed = match half.next(&answers, &mut Memory::default(), 0) {
            Next::Propose(proposal) => {
                Some((proposal.progress.state, proposal.progress.step, proposal.fence))
            }
            _ => None,
        };
        assert_eq!(proposed, expected.map(|step| (State::Running, step, None)), "{case}");
    }
}

#[test]
fn a_copy_leaves_out_its_checks_only_after_the_source_has_adopted_the_fence() {
    for (step, passes) in
        [(Step::Checking, false), (Step::Ready, false), (Step::Fenced, true), (Step::Sealed, true)]
    {
        let answers = running("source", fenced(FenceStage::Closed, -1), step);
        let decided =
            decide((Kind::SwitchoverCopy, Step::Checking), copied(None), &answers, &mut Memory::default());
        assert_eq!(decided, passes.then_some((State::Running, Step::Ready, None)), "{step:?}");
    }
}
