//! Unclean elections: replicas keep what their leader has too, wherever high watermarks stood (ADR 13).

use kagami_sim::simulation::event::Node;
use kagami_sim::simulation::world::partition_id;
use kagami_sim::simulation::{Profile, Scenario};

const CLUSTER: usize = 0;

/// Three replicas with one record; the leader, and the others.
fn start() -> (Scenario, Node, [Node; 2], u64) {
    let mut scenario = Scenario::start(Profile { unclean_elections: true, ..Profile::quiet(1, 3) });
    let leader = scenario.leader(CLUSTER).expect("a leader");
    let others: Vec<Node> = scenario.world.all_nodes().into_iter().filter(|node| *node != leader).collect();
    let first = scenario.produce(leader, true);
    scenario.run_ms(1_500);
    assert_eq!(scenario.committed(CLUSTER), [first]);
    (scenario, leader, [others[0], others[1]], first)
}

fn await_leader(scenario: &mut Scenario, wanted: Node) {
    scenario.until("it leads", |world| {
        let partition = world.clusters[CLUSTER].image().partition(partition_id(0));
        partition.is_some_and(|partition| partition.registration.leader == Some(wanted.id()))
    });
    scenario.run_ms(1_000);
}

/// r1 writes x, which nobody copies, and dies. The others commit y in its place, and die. Gives x and y, and the one
/// that led last.
fn write_apart(scenario: &mut Scenario, first: Node, others: [Node; 2]) -> (u64, u64, Node) {
    for other in others {
        scenario.cut_link(first, other);
    }
    let lost = scenario.produce(first, false);
    scenario.run_ms(50);
    scenario.kill(first);
    scenario.mend();
    scenario.until("another leads", |world| {
        let partition = world.clusters[CLUSTER].image().partition(partition_id(0));
        partition.and_then(|partition| partition.registration.leader).is_some_and(|id| id != first.id())
    });
    scenario.run_ms(1_000);
    let second = scenario.leader(CLUSTER).expect("a leader");
    let kept = scenario.produce(second, true);
    scenario.run_ms(1_500);
    assert_eq!(scenario.committed(CLUSTER).last(), Some(&kept));
    others.iter().for_each(|other| scenario.kill(*other));
    (lost, kept, second)
}

fn other_than(others: [Node; 2], node: Node) -> Node {
    if others[0] == node { others[1] } else { others[0] }
}

/// The record that differs lies below the high watermark that the new leader names.
#[test]
fn counterexample_30_a_difference_below_the_high_watermark_is_found() {
    let (mut scenario, first, others, shared) = start();
    let (lost, kept, second) = write_apart(&mut scenario, first, others);
    let third = other_than(others, second);
    scenario.restart(third);
    await_leader(&mut scenario, third);
    assert!(scenario.values(first).contains(&lost));
    scenario.restart(first);
    scenario.run_ms(4_000);
    assert_eq!(scenario.values(first), [shared, kept]);
    assert_eq!(scenario.end(), None);
}

/// Two unclean elections, of which each of the two replicas has seen one.
#[test]
fn counterexample_31_the_second_loss_is_a_reason_to_compare_for_the_first_leader_too() {
    let (mut scenario, first, others, shared) = start();
    let (lost, kept, _) = write_apart(&mut scenario, first, others);
    scenario.restart(first);
    await_leader(&mut scenario, first);
    assert_eq!(scenario.values(first), [shared, lost]);
    scenario.kill(first);
    scenario.run_ms(4_000);
    scenario.restart(others[0]);
    await_leader(&mut scenario, others[0]);
    scenario.restart(first);
    scenario.run_ms(4_000);
    for node in [first, others[0]] {
        assert_eq!(scenario.values(node), [shared, kept], "{node}");
    }
    assert_eq!(scenario.end(), None);
}

/// r1 has lost its tail with its power, leads, and dies before it has written anything. r2 comes back with everything.
#[test]
fn counterexample_32_a_replica_with_more_is_not_cut_by_the_loss_of_one_with_less() {
    let (mut scenario, first, others, shared) = start();
    let mut all = vec![shared];
    for _ in 0..2 {
        all.push(scenario.produce(first, true));
        scenario.run_ms(1_500);
    }
    assert_eq!(scenario.committed(CLUSTER), all);
    others.iter().for_each(|other| scenario.kill(*other));
    scenario.lose_power(first);
    let disk = scenario.world.broker_mut(first).disks[0].as_mut().expect("a disk");
    disk.log.truncate_to(1);
    disk.log.sync();
    disk.high_watermark = 1;
    scenario.restart(first);
    await_leader(&mut scenario, first);
    assert_eq!(scenario.values(first), [shared]);
    scenario.kill(first);
    scenario.run_ms(4_000);
    scenario.restart(others[1]);
    await_leader(&mut scenario, others[1]);
    assert_eq!(scenario.values(others[1]), all);
    scenario.restart(first);
    scenario.run_ms(4_000);
    assert_eq!(scenario.values(first), all);
    assert_eq!(scenario.end(), None);
}
