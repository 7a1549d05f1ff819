//! Brokers that have their session and are cut off from the others (ADR 96).

use kagami_sim::simulation::{Profile, Run, Scenario};

const CLUSTER: usize = 0;

#[test]
fn a_leader_that_is_cut_off_hands_over_before_it_shrinks_the_isr_to_itself() {
    let profile = Profile { min_insync_replicas: 2, reports_health: true, ..Profile::quiet(1, 3) };
    let mut scenario = Scenario::start(profile);
    let old = scenario.leader(CLUSTER).expect("a leader");
    let first = scenario.produce(old, true);
    scenario.until("the first is committed", |world| world.truth(CLUSTER, 0).end() == 1);
    for other in scenario.world.all_nodes().into_iter().filter(|node| *node != old) {
        scenario.cut_link(old, other);
    }
    scenario.produce(old, true);
    scenario.run_ms(10_000);
    let new = scenario.leader(CLUSTER).expect("a leader");
    assert!(new != old && scenario.isr(CLUSTER) == 2, "{new} leads {} replicas", scenario.isr(CLUSTER));
    let second = scenario.produce(new, true);
    scenario.until("the successor commits", |world| world.truth(CLUSTER, 0).end() == 2);
    assert_eq!(scenario.committed(CLUSTER), [first, second]);
    assert_eq!(scenario.end(), None);
}

#[test]
fn no_leader_changes_while_no_broker_reaches_another() {
    let mut scenario = Scenario::start(Profile { reports_health: true, ..Profile::quiet(1, 3) });
    let (leader, nodes) = (scenario.leader(CLUSTER), scenario.world.all_nodes());
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        scenario.cut_link(nodes[one], nodes[other]);
    }
    for _ in 0..20 {
        scenario.run_ms(500);
        assert_eq!(scenario.leader(CLUSTER), leader);
    }
    assert_eq!(scenario.world.clusters[CLUSTER].image().impairments.len(), 3);
    assert_eq!(scenario.end(), None);
}

#[test]
fn hand_overs_break_no_rule() {
    for seed in 1..=30 {
        let outcome = Run { reports_health: true, ..Run::of(seed, 3_000) }.go();
        assert_eq!(outcome.violation, None, "seed {seed}");
    }
}
