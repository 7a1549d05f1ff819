use common::metadata::operations::OperationOptions;
use kagami_mirror::operation::unreleased;
use kagami_mirror::synchronous::settling::{Settlement, unsettled};
use protocol::mirror::commits::{SettledTransactions, TransactionRange};

use super::*;
use crate::control::mirror::topics::from_source::grow_topic;
use crate::control::mirror::topics::release::{ReleaseRequest, release};
use crate::control::partition_count::{NewPartitions, create_partitions};

impl Cluster {
    /// One transaction commits, in the first partition of each topic.
    fn settlement(&self, awaits_offsets: bool) -> Settlement {
        let mut settlement = Settlement::skipped(&unsettled(&self.0, "m"));
        for topic in settlement.topics.values_mut() {
            topic.commits.insert(0, vec![TransactionRange::default()]);
            (topic.is_complete, topic.awaits_offsets) = (true, awaits_offsets);
        }
        settlement.transactions = SettledTransactions { committed: 1, aborted: 0, ..Default::default() };
        settlement
    }

    fn settle(&mut self, settlement: &Settlement) {
        self.commit(settle(&self.0, "m", settlement));
    }

    fn may_release(&self) -> bool {
        let id = TopicIdPartition::new(id_of("a"), 0);
        let leader_epoch = self.0.partition(id).unwrap().registration.leader_epoch;
        let association = self.association("a");
        let request = ReleaseRequest { id, leader_epoch, association, offset: None, checked_cut_id: -1 };
        release(&self.0, BrokerId(1), &request).is_ok()
    }

    fn skip(&mut self, validate_only: bool, may: May<'_>) -> Result<MirrorOperation, ErrorCode> {
        let asked = MirrorOperation {
            id: Uuid::from_u128(self.0.offset.0 as u128),
            mirror: "m".into(),
            kind: Kind::Failover,
            is_all: true,
            validate_only,
            options: OperationOptions { no_settle: true, ..Default::default() },
            ..Default::default()
        };
        let mut deciding =
            Deciding { image: &self.0, settings: &settings(), random: &mut Numbers::default(), wall_ms: 0 };
        let started = operation::start(&mut deciding, asked, may).map_err(|refusal| refusal.code)?;
        self.commit(started.records);
        Ok(started.response)
    }

    /// The partitions of `a` that have commits, and the count that the claim tells.
    fn commits(&self) -> (usize, i32) {
        let told = failover_claim(&self.0, "m", |_| true).unwrap().transactions.unwrap();
        (self.0.settlements.topics[&id_of("a")].commits.len(), told.committed)
    }
}

#[test]
fn nothing_is_released_or_added_until_commits_and_offsets_are_settled() {
    let mut copy = Cluster::in_sync("strict");
    let started = copy.start(Kind::Failover, &[]).unwrap();
    copy.settle(&copy.settlement(true));
    assert!(!copy.may_release());
    assert_eq!(unreleased(&started, &copy.0).unwrap().code, ReasonCode::Settling);
    let more = [NewPartitions { topic: "a".into(), count: 3, assignments: None }];
    assert!(create_partitions(&copy.0, &more, false, &mut Numbers::default()).records.is_empty());
    assert!(grow_topic(&copy.0, "m", id_of("a"), 3, &mut Numbers::default()).is_err());

    let (settlement, late) = (copy.settlement(false), Settlement::skipped(&unsettled(&copy.0, "m")));
    copy.settle(&settlement);
    assert!(copy.may_release());
    assert_eq!((copy.commits(), copy.claim().0), ((1, 1), true));
    assert_eq!(settle(&copy.0, "m", &late), vec![], "the first settlement stands");

    copy.release("a");
    copy.release("b");
    copy.commit(delete::delete_mirror(&copy.0, "m").unwrap().records);
    assert_eq!((copy.0.settlements.topics.len(), copy.0.settlements.transactions.len()), (2, 0));
}

#[test]
fn a_settlement_from_before_an_undo_does_not_settle_the_next_failover() {
    let mut copy = Cluster::in_sync("strict");
    copy.fail_over();
    let old = copy.settlement(false);
    copy.settle(&old);
    copy.commit(vec![named("a", "m"), named("b", "m")]);
    assert_eq!(settle(&copy.0, "m", &old), vec![]);
    copy.fail_over();
    assert_eq!(settle(&copy.0, "m", &old), vec![]);
    assert!(!copy.may_release());
}

#[test]
fn a_group_in_use_ends_the_claim() {
    let mut copy = Cluster::in_sync("strict");
    copy.fail_over();
    copy.settle(&copy.settlement(true));
    let mut settlement = copy.settlement(false);
    settlement.note_group_in_use("g");
    copy.settle(&settlement);
    let claim = failover_claim(&copy.0, "m", |_| true).unwrap();
    assert_eq!((claim.nothing_lost, claim.transactions.unwrap().groups_in_use), (false, vec!["g".into()]));
}

#[test]
fn a_failover_that_skips_the_settling_claims_nothing() {
    for waits_already in [false, true] {
        let mut copy = Cluster::in_sync("strict");
        if waits_already {
            copy.start(Kind::Failover, &[]).unwrap();
        }
        assert!(!copy.skip(true, &|_, _| true).unwrap().progress.sync.unwrap().nothing_lost);
        assert!(!copy.may_release(), "that was a dry run");
        assert_eq!(copy.skip(false, &|_, _| false).err(), Some(ErrorCode::TopicAuthorizationFailed));
        copy.skip(false, &|_, _| true).unwrap();
        assert!(copy.may_release());
        assert_eq!((copy.commits(), copy.claim().0), ((0, 0), false));
    }
}

#[test]
fn skipping_takes_all_topics_and_keeps_the_commits_whose_offsets_may_be_written() {
    let mut copy = Cluster::in_sync("strict");
    copy.fail_over();
    copy.settle(&copy.settlement(true));
    assert!(skip_settling(&copy.0, "m", ["a"].into_iter()).is_err());
    copy.skip(false, &|_, _| true).unwrap();
    assert!(copy.may_release());
    assert_eq!((copy.commits(), copy.claim().0), ((1, 1), false));
}
