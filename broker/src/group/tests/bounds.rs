//! One request cannot keep a shard busy, or fill the memory.

use super::offsets::commit;
use super::*;
use crate::group::offsets::Commit;

#[test]
fn a_member_has_few_protocols() {
    let check = |count| {
        let request = joining("").with_protocols(vec![protocol("range"); count]);
        let client = Client { id: "c".into(), host: "/h".into() };
        Join { request, version: NEWEST, client, fresh: Uuid::nil() }.check(&GroupConfig::default())
    };
    assert_eq!([32, 33].map(check), [Ok(()), Err(ErrorCode::InvalidRequest)]);
}

#[test]
fn a_commit_builds_little_more_than_one_batch() {
    let mut coordinator = Coordinator::new();
    let mut request = commit("t", 1, 5).with_group_id(GroupId(text(&"g".repeat(30_000))));
    request.topics = vec![request.topics[0].clone(); 1_000];
    let mut answered = coordinator.leader.run(|shard, soft, at, caller| {
        let commit = Commit { request: &request, version: NEWEST, permit: None };
        let outcome = shard.commit(soft, at, commit, &GroupConfig::default(), caller);
        assert_eq!(outcome.records.len(), BATCH_BYTES / 30_000 + 1);
        outcome
    });
    coordinator.settle();
    assert!(matches!(answer(&mut answered), Some(Err(_))));
    assert!(coordinator.leader.log.is_empty());
}
