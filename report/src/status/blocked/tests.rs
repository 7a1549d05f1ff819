use protocol::mirror::alter_fence::{DescribedFence, TopicToFence};
use protocol::mirror::arming::DescribedWatch;
use protocol::mirror::synchronous::{DescribedHeldTopic, ServedTopic};

use super::*;

/// Of a broker that has last heard the copy at paris so long ago.
fn answer(copy_silent_ms: i64) -> DescribeMirrorsResponse {
    let hold = DescribedHold {
        mirror_name: "pay".into(),
        copy_cluster_id: "P".into(),
        mode: SyncMode::Strict,
        topics: vec![DescribedHeldTopic { name: "pay-0".into(), ..Default::default() }],
        blocked_partitions: 0,
        copy_silent_ms,
        ..Default::default()
    };
    DescribeMirrorsResponse { holds: vec![hold], ..Default::default() }
}

fn judged(
    topic: &str,
    fences: &[ListedFence],
    answers: Vec<DescribeMirrorsResponse>,
    waited_ms: u64,
) -> Option<Vec<Blocked>> {
    let (topics, here) = ([topic.to_owned()], Access::default());
    let aftermath = Aftermath { source_id: "P", source_name: None, topics: &topics, fences, here: &here };
    aftermath.judge(answers, Duration::from_millis(waited_ms), 0)
}

fn advises_unsync(blocked: &Blocked) -> bool {
    let mut lines = blocked.finding.remedy.iter().map(|command| command.line(&Access::default()));
    blocked.liftable.is_some() || lines.any(|line| line.contains("unsync"))
}

#[test]
fn only_a_contact_after_the_failover_shows_that_the_copy_runs() {
    for (silences, waited_ms, failures) in [
        ([100, i64::MAX], 0, None),
        ([900, i64::MAX], 800, None),
        ([100, i64::MAX], 800, Some(0)),
        ([5_000, i64::MAX], 0, Some(1)),
        ([i64::MAX, i64::MAX], 0, Some(1)),
    ] {
        let found = judged("pay-0", &[], silences.map(answer).into(), waited_ms);
        assert_eq!(found.map(|all| all.len()), failures, "{silences:?} {waited_ms}");
    }
}

#[test]
fn a_copy_that_is_heard_and_confirms_nothing_blocks_too() {
    let mut told = answer(10);
    told.holds[0].blocked_partitions = 1;
    assert_eq!(judged("pay-0", &[], vec![told.clone()], 800), None);
    assert!(judged("pay-0", &[], vec![told], 5_000).unwrap()[0].fails());
}

#[test]
fn an_older_broker_gives_a_warning_that_nobody_knows() {
    let found = judged("pay-0", &[], vec![answer(-1), answer(i64::MAX)], 0).unwrap().remove(0);
    assert!(found.finding.is(ReasonCode::NotKnown) && !found.fails() && !advises_unsync(&found), "{found:?}");
}

#[test]
fn a_copy_that_is_heard_blocks_the_topics_that_it_does_not_serve() {
    let mut told = answer(10);
    told.holds[0].topics.push(DescribedHeldTopic { name: "pay-1".into(), ..Default::default() });
    told.holds[0].served = [("pay-0", i64::MAX), ("pay-1", 10)]
        .map(|(name, ms_ago)| ServedTopic { name: name.into(), ms_ago })
        .into();
    assert_eq!(judged("pay-0", &[], vec![told.clone()], 800), None);
    let [own, other] =
        ["pay-0", "pay-1"].map(|topic| judged(topic, &[], vec![told.clone()], 5_000).unwrap().remove(0));
    assert!(own.fails() && !other.fails() && own.finding.topics.len() == 1, "{own:?}");
}

#[test]
fn a_hold_that_ends_by_itself_fails_a_failover_only_if_that_takes_long() {
    for (timeout_ms, fails) in [(30_000, false), (30_001, true)] {
        let mut told = answer(i64::MAX);
        (told.holds[0].mode, told.holds[0].timeout_ms) = (SyncMode::Fallback, timeout_ms);
        assert_eq!(judged("pay-0", &[], vec![told], 0).unwrap()[0].fails(), fails);
    }
}

#[test]
fn a_hold_that_is_lifted_or_waits_for_another_site_is_left_out() {
    let changes: [fn(&mut DescribedHold); 2] =
        [|hold| hold.lift = 7, |hold| hold.copy_cluster_id = "R".into()];
    for change in changes {
        let mut told = answer(i64::MAX);
        change(&mut told.holds[0]);
        assert_eq!(judged("pay-0", &[], vec![told], 0), Some(Vec::new()));
    }
}

#[test]
fn the_topics_of_another_mirror_only_warn_and_are_told_once() {
    let [other, own] =
        ["shop-0", "pay-0"].map(|topic| judged(topic, &[], vec![answer(i64::MAX)], 0).unwrap().remove(0));
    assert!(!other.fails() && own.fails() && advises_unsync(&other));
    assert_eq!(Blocked::merged([other, own.clone()]), [own]);
}

#[test]
fn no_sign_of_a_takeover_goes_with_the_advice_to_unsync() {
    let role = DescribedRole { mirror_name: "pay".into(), peer_cluster_id: "P".into(), ..Default::default() };
    let with_role = |role| DescribeMirrorsResponse {
        site: Some(DescribedSite { roles: vec![role], ..Default::default() }),
        ..answer(i64::MAX)
    };
    let mut lost_at_witness = answer(i64::MAX);
    lost_at_witness.holds[0].watch =
        Some(DescribedWatch { stand_back: StandBack::StandbyHasWon, ..Default::default() });
    let fence =
        DescribedFence { stage: FenceStage::Permanent, peer_cluster_id: "P".into(), ..Default::default() };
    let name = protocol::messages::TopicName("pay-0".into());
    let fenced = [ListedFence { fence, topics: vec![TopicToFence { name, ..Default::default() }] }];
    for (told, fences) in [
        (with_role(DescribedRole { role: SiteRole::Superseded, ..role.clone() }), &[][..]),
        (with_role(DescribedRole { rival_cluster_id: "P".into(), ..role }), &[]),
        (lost_at_witness, &[]),
        (answer(i64::MAX), &fenced),
    ] {
        let found = judged("pay-0", fences, vec![told], 0).unwrap();
        assert!(matches!(&found[..], [one] if one.fails() && !advises_unsync(one)), "{found:?}");
    }
}
