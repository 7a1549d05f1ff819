//! PURE: whether a failover may say that nothing is lost, and which transactions it may have *torn*: committed in some
//! partitions, and missing in others. Every interface asks `conclude`, so that all say the same.

use std::collections::BTreeSet;

use common::metadata::settlements::Settlement;
use protocol::mirror::failover_report::{Doubt, TornPartition};
use protocol::mirror::synchronous::FailoverClaim;

use super::facts::PartitionFacts;

/// How far the failover has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Moment {
    /// Just before the request. Nobody was asked what the settling would do.
    #[default]
    Before,
    /// The mirror's coordinator was asked what the settling would do.
    Preview,
    /// The source can still turn out to have gone on alone.
    Unfinished,
    /// Every partition is writable.
    Done,
}

/// What is known of the synchronous topics.
#[derive(Clone, Debug, Default)]
pub struct SyncFacts {
    /// As the metadata give it (ADR 74). `None`: the failover moves no synchronous topic.
    pub told: Option<FailoverClaim>,
    pub moment: Moment,
    /// The operator wants to skip the settling.
    pub no_settle: bool,
    pub is_fallback: bool,
    /// The topics whose open transactions the settling ends. A true claim leaves out those that were still joining.
    pub topics: BTreeSet<String>,
}

pub struct Conclusion {
    pub claim: Option<FailoverClaim>,
    /// Why the claim is false.
    pub doubt: Doubt,
    /// `None`: not known for some partition.
    pub torn: Option<Vec<TornPartition>>,
}

impl Conclusion {
    /// False: not proven.
    pub fn nothing_lost(&self) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.nothing_lost)
    }

    /// The topics in which no transaction can be torn. Nobody needs to read their commits.
    pub fn whole_topics(&self) -> BTreeSet<&str> {
        let mixes_nothing = |claim: &FailoverClaim| {
            claim.transactions.as_ref().and_then(|told| told.mixed_topics.as_ref()).is_some_and(Vec::is_empty)
        };
        let proven = self.claim.iter().filter(|claim| claim.nothing_lost && mixes_nothing(claim));
        proven.flat_map(|claim| &claim.sync_topics).map(|topic| topic.as_str()).collect()
    }
}

/// Without partitions, only the claim counts.
pub fn conclude(sync: &SyncFacts, partitions: &[PartitionFacts]) -> Conclusion {
    let mut claim = sync.told.clone();
    let doubt = claim.as_mut().map(|claim| weigh(claim, sync)).unwrap_or_default();
    let without_list = Conclusion { claim, doubt, torn: None };
    let is_done = sync.moment == Moment::Done && !partitions.is_empty();
    let torn = if is_done { possibly_torn(&without_list.whole_topics(), partitions) } else { None };
    Conclusion { torn, ..without_list }
}

/// Takes back what the metadata claim, if the moment does not allow it.
fn weigh(claim: &mut FailoverClaim, sync: &SyncFacts) -> Doubt {
    if sync.no_settle && matches!(sync.moment, Moment::Before | Moment::Preview) {
        (claim.nothing_lost, claim.transactions) = (false, Some(Settlement::skipped(&[]).transactions));
    }
    let lacks_preview = claim.nothing_lost && sync.moment == Moment::Preview && claim.transactions.is_none();
    claim.nothing_lost &= !lacks_preview && sync.moment != Moment::Unfinished;
    claim.covers_patterns &= claim.nothing_lost;
    match &claim.transactions {
        _ if sync.is_fallback => Doubt::Fallback,
        _ if lacks_preview => Doubt::SettlingUnknown,
        Some(told) if told.committed == 0 && told.aborted < 0 => Doubt::NotSettled,
        Some(told) if !told.groups_in_use.is_empty() => Doubt::GroupInUse,
        _ => Doubt::NotWaitedFor,
    }
}

fn possibly_torn(whole: &BTreeSet<&str>, partitions: &[PartitionFacts]) -> Option<Vec<TornPartition>> {
    let mut torn = Vec::new();
    for one in partitions.iter().filter(|one| !whole.contains(one.topic.as_str())) {
        let commits = one.commits.clone()?;
        if !commits.is_empty() {
            torn.push(TornPartition {
                topic: one.topic.clone().into(),
                partition_index: one.partition,
                commits,
            });
        }
    }
    Some(torn)
}

/// Before the settling, only the mirror's coordinator knows the transactions. `parts` are the claims of all brokers.
pub fn with_settling<'a>(
    claim: FailoverClaim,
    mut parts: impl Iterator<Item = &'a FailoverClaim>,
) -> FailoverClaim {
    let told = parts.find(|part| part.transactions.is_some());
    FailoverClaim {
        nothing_lost: claim.nothing_lost && told.is_none_or(|told| told.nothing_lost),
        transactions: told.and_then(|told| told.transactions.clone()),
        ..claim
    }
}
