//! Addresses that change, copies of directories, and restored ones.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use raft_log::recovery::{RecoveryError, find_living, inspect};
use tempfile::TempDir;

use crate::quorum::{CLUSTER, PATIENCE, Quorum, Voter, eventually, free_addresses, payloads};

fn copy(from: &Path) -> TempDir {
    fn copy_into(from: &Path, to: &Path) {
        fs::create_dir_all(to).unwrap();
        for entry in fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            let target = to.join(entry.file_name());
            match entry.file_type().unwrap().is_dir() {
                true => copy_into(&entry.path(), &target),
                false => drop(fs::copy(entry.path(), target).unwrap()),
            }
        }
    }
    let copy = tempfile::tempdir().unwrap();
    copy_into(from, copy.path());
    copy
}

/// A renumbered site, or a restore elsewhere.
#[tokio::test(flavor = "multi_thread")]
async fn all_controllers_may_move_at_once_and_back() {
    let mut quorum = Quorum::started(3).await;
    let mut expected = payloads("a", 3);
    quorum.append_all(expected.clone()).await;
    for round in ["b", "c"] {
        quorum.stop_all().await;
        // The first one gets the address that the second one had.
        let mut moved = free_addresses(2);
        moved.insert(0, quorum.addresses[1]);
        quorum.addresses = moved;
        quorum.start_all().await;
        quorum.append_all(payloads(round, 3)).await;
        expected.extend(payloads(round, 3));
        quorum.all_saw(&expected).await;
        let recorded = || {
            let log = &quorum.running().find(|voter| voter.log.status().is_leader)?.log;
            let voters = log.status().voters;
            let right = |id: u64, address: &SocketAddr| {
                voters.iter().any(|voter| voter.voter.node_id == id && voter.address == address.to_string())
            };
            (1..).zip(&quorum.addresses).all(|(id, address)| right(id, address)).then_some(())
        };
        eventually("the new addresses in the log", recorded).await;
    }
    quorum.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_where_nobody_is_found_is_not_recorded() {
    let mut quorum = Quorum::started(3).await;
    quorum.append_all(payloads("a", 3)).await;
    let (leader, _) = quorum.leader().await;
    let wrong = (leader + 1) % 3;
    quorum.stop(wrong).await;
    let mut config = quorum.config(wrong);
    config.address = Some("127.0.0.1:1".into());
    quorum.voters[wrong] = Some(Voter::start(config, quorum.addresses[wrong]).await);
    // Its vote is needed.
    let other = (leader + 2) % 3;
    quorum.stop(other).await;
    quorum.append_all(payloads("b", 3)).await;
    let shown = quorum.voter(leader).log.status().voters;
    assert!(shown.iter().all(|voter| voter.address != "127.0.0.1:1"), "{shown:?}");
    quorum.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_of_the_quorum_is_refused_and_the_original_keeps_its_leader() {
    let mut quorum = Quorum::started_steady(3).await;
    quorum.append_all(payloads("a", 3)).await;
    quorum.stop_all().await;
    let copies: Vec<TempDir> = quorum.directories.iter().map(|directory| copy(directory.path())).collect();
    quorum.start_all().await;
    quorum.append_all(payloads("b", 3)).await;
    let before = quorum.leader().await;

    let mut clone = Quorum::new(3);
    (clone.ids, clone.directories) = (quorum.ids.clone(), copies);
    clone.start_all().await;
    let refused = tokio::time::timeout(Duration::from_secs(2), clone.leader()).await;
    assert!(refused.is_err(), "the clone has a leader beside the original");
    quorum.append_all(payloads("c", 3)).await;
    assert_eq!(quorum.leader().await, before, "the original was disturbed");
    let members = quorum.voter(before.0).log.status().voters;
    for (address, copied) in quorum.addresses.iter().zip(&clone.addresses) {
        assert!(members.iter().any(|member| member.address == address.to_string()), "{members:?}");
        assert!(members.iter().all(|member| member.address != copied.to_string()), "{members:?}");
    }
    // An original that is restarted is heard at once, whatever the clone says meanwhile: it is needed.
    let restarted = (before.0 + 1) % 3;
    quorum.stop(restarted).await;
    quorum.start(restarted).await;
    quorum.stop((before.0 + 2) % 3).await;
    quorum.append_all(payloads("d", 3)).await;
    quorum.all_saw(&["a", "b", "c", "d"].map(|prefix| payloads(prefix, 3)).concat()).await;
    // After ten seconds, nobody refuses the copy of the original that is down. The other copies must not vote with it.
    let refused = tokio::time::timeout(Duration::from_secs(13), clone.leader()).await;
    assert!(refused.is_err(), "the clone has a leader while one of the originals is down");
    for voter in clone.running() {
        assert!(voter.recorder.seen().len() <= 3, "a clone was given what came after the copy");
    }
    clone.stop_all().await;
    quorum.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_elects_no_leader_while_the_originals_restart() {
    let mut quorum = Quorum::started_steady(3).await;
    quorum.append_all(payloads("a", 3)).await;
    quorum.stop_all().await;
    let copies: Vec<TempDir> = quorum.directories.iter().map(|directory| copy(directory.path())).collect();
    quorum.start_all().await;
    quorum.leader().await;
    let mut clone = Quorum::new(3);
    (clone.ids, clone.directories) = (quorum.ids.clone(), copies);
    clone.start_all().await;
    let beside = tokio::time::timeout(Duration::from_secs(2), clone.leader()).await;
    assert!(beside.is_err(), "the clone has a leader beside the original");
    quorum.stop_all().await;
    let meanwhile = tokio::time::timeout(Duration::from_secs(3), clone.leader()).await;
    assert!(meanwhile.is_err(), "the clone has not waited for the originals");
    clone.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_removed_controller_does_not_observe_beside_its_replacement() {
    let mut quorum = Quorum::steady(3);
    // Without a configured address for the third, the others have no original to wait for.
    quorum.listed = 2;
    quorum.start_all().await;
    quorum.add(2).await.unwrap();
    quorum.append_all(payloads("a", 3)).await;
    quorum.all_saw(&payloads("a", 3)).await;
    quorum.stop(2).await;
    quorum.remove(quorum.id(2)).await.unwrap();
    quorum.append_all(payloads("b", 3)).await;

    let (directory, address) = (copy(quorum.directories[2].path()), free_addresses(1)[0]);
    let mut config = quorum.config_in(2, directory.path());
    config.address = Some(address.to_string());
    let clone = Voter::start(config, address).await;
    quorum.wipe(2);
    quorum.start(2).await;
    quorum.add(2).await.unwrap();
    quorum.all_saw(&[payloads("a", 3), payloads("b", 3)].concat()).await;
    let (leader, _) = quorum.leader().await;
    let observers = quorum.voter(leader).log.status().observers;
    assert!(observers.is_empty(), "{observers:?}");
    assert!(!clone.log.is_accepted(), "the copy would lead clients to the original");
    clone.stop().await;
    quorum.stop_all().await;
}

/// Offsets and the numbers of terms come again, and the entries are others.
#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_is_newer_than_a_restored_quorum_stops_and_keeps_its_log() {
    let mut quorum = Quorum::started(3).await;
    quorum.append_all(payloads("a", 5)).await;
    quorum.all_saw(&payloads("a", 5)).await;
    quorum.stop_all().await;
    let copies = [0, 1].map(|number| copy(quorum.directories[number].path()));
    quorum.start_all().await;
    quorum.append_all(payloads("b", 5)).await;
    let newest = [payloads("a", 5), payloads("b", 5)].concat();
    quorum.all_saw(&newest).await;
    quorum.stop_all().await;

    for (number, copy) in copies.into_iter().enumerate() {
        quorum.directories[number] = copy;
        quorum.start(number).await;
    }
    // It has outgrown what was lost.
    quorum.append_all(payloads("c", 20)).await;
    quorum.start(2).await;
    let reason = tokio::time::timeout(PATIENCE, quorum.voter(2).log.failed()).await.unwrap();
    assert!(reason.contains("restored to an older copy") && reason.contains("keep it"), "{reason}");
    let recorder = quorum.stop(2).await;
    let newest: Vec<Vec<u8>> = newest.into_iter().map(String::into_bytes).collect();
    assert_eq!(recorder.seen(), newest, "another history was mixed in");
    quorum.append_all(payloads("d", 3)).await;
    quorum.all_saw(&[payloads("a", 5), payloads("c", 20), payloads("d", 3)].concat()).await;
    quorum.stop_all().await;
}

/// The leader that has its acknowledgements lives on, and needs it.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_is_restored_to_an_older_copy_gets_again_what_it_lost() {
    // With the log, and with a snapshot.
    for snapshot_every_entries in [10_000, 10] {
        let mut quorum = Quorum::steady(3);
        quorum.snapshot_every_entries = snapshot_every_entries;
        quorum.start_all().await;
        quorum.append_all(payloads("a", 3)).await;
        quorum.all_saw(&payloads("a", 3)).await;
        let (leader, term) = quorum.leader().await;
        let (restored, other) = ((leader + 1) % 3, (leader + 2) % 3);
        quorum.stop(restored).await;
        let older = copy(quorum.directories[restored].path());
        quorum.start(restored).await;
        quorum.append_all(payloads("b", 50)).await;
        let mut expected = [payloads("a", 3), payloads("b", 50)].concat();
        quorum.all_saw(&expected).await;

        quorum.stop(restored).await;
        quorum.directories[restored] = older;
        quorum.start(restored).await;
        quorum.all_saw(&expected).await;
        assert_eq!(quorum.leader().await, (leader, term), "another leader knows of no acknowledgement");
        quorum.stop(other).await;
        quorum.append_all(payloads("c", 3)).await;
        expected.extend(payloads("c", 3));
        quorum.all_saw(&expected).await;
        quorum.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_answers_is_not_lost() {
    let mut quorum = Quorum::started(3).await;
    quorum.append_all(payloads("a", 3)).await;
    quorum.stop(0).await;
    let found = inspect(quorum.directories[0].path(), CLUSTER, quorum.id(0)).await.unwrap();
    let lives = find_living(&Default::default(), CLUSTER, &found, &[]).await.unwrap_err();
    assert!(matches!(lives, RecoveryError::Lives { me: false, .. }), "{lives}");
    // It has moved since, as only the configuration knows.
    quorum.stop_all().await;
    assert_eq!(find_living(&Default::default(), CLUSTER, &found, &[]).await.unwrap().len(), 3);
    quorum.addresses[1] = free_addresses(1)[0];
    quorum.start(1).await;
    let configured = [(2, quorum.addresses[1].to_string())];
    let lives = find_living(&Default::default(), CLUSTER, &found, &configured).await.unwrap_err();
    assert!(lives.to_string().contains("controller 2 is not lost"), "{lives}");
    quorum.stop_all().await;
}
