//! Whether the cluster can prove that the synchronous topics lose nothing in a failover, and how the command prints
//! that.

use std::collections::BTreeSet;

use cli_support::admin::gather::look_at;
use cli_support::session::Session;
use kagami_mirror::status::failover_report::claim::{Moment, SyncFacts, conclude};
use kagami_mirror::status::failover_report::known;
use kagami_mirror::synchronous::status::SyncStatus;
use protocol::StrBytes;
use protocol::mirror::DescribeMirrorOperationsRequest;
use protocol::mirror::commits::SettledTransactions;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::operations::State;
use protocol::mirror::synchronous::{FailoverClaim, SyncMode};
use serde_json::{Value, json};
use uuid::Uuid;

use super::screen::{self, Rows, Tense};

/// The controller ends an operation soon after its last release.
const END_PATIENCE_MS: i32 = 2_000;

#[derive(Default)]
pub struct Claim {
    /// False: not proven.
    pub nothing_lost: bool,
    pub covers_patterns: bool,
    pub needs_witness: bool,
    pub topics: Vec<String>,
    pub transactions: Option<SettledTransactions>,
    pub(super) facts: SyncFacts,
}

fn texts(names: &[StrBytes]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

impl Claim {
    fn new(mut facts: SyncFacts) -> Claim {
        let claim = conclude(&facts, &[]).claim.unwrap_or_default();
        let topics = texts(&claim.sync_topics);
        facts.topics.extend(topics.iter().cloned());
        Claim {
            nothing_lost: claim.nothing_lost,
            covers_patterns: claim.covers_patterns,
            needs_witness: claim.needs_witness,
            topics,
            transactions: claim.transactions,
            facts,
        }
    }

    /// As the cluster stands now. The claim is none of a failover that moves no synchronous topic.
    pub fn of(sync: &SyncStatus, chosen: &BTreeSet<String>, moment: Moment) -> Claim {
        let moves = |told: &FailoverClaim| told.sync_topics.iter().any(|name| chosen.contains(name.as_str()));
        Claim::of_all(sync).told(sync.failover.clone().filter(moves), moment)
    }

    /// The claim for a failover of the whole mirror.
    pub fn of_all(sync: &SyncStatus) -> Claim {
        Claim::new(SyncFacts {
            told: sync.failover.clone(),
            is_fallback: sync.mode == SyncMode::Fallback,
            topics: sync.topics.iter().cloned().collect(),
            ..SyncFacts::default()
        })
    }

    fn told(&self, told: Option<FailoverClaim>, moment: Moment) -> Claim {
        Claim::new(SyncFacts { told, moment, ..self.facts.clone() })
    }

    /// If the cluster has not told the claim of the failover's end.
    pub fn unproven(&self, moment: Moment) -> Claim {
        let told = self.facts.told.clone();
        self.told(told.map(|told| FailoverClaim { nothing_lost: false, transactions: None, ..told }), moment)
    }

    pub fn with_no_settle(&self, no_settle: bool) -> Claim {
        Claim::new(SyncFacts { no_settle, ..self.facts.clone() })
    }

    /// For topics that have all become writable. The claim of the preview may have fallen meanwhile.
    pub async fn after_release(
        &self,
        session: &mut Session,
        mirror: &str,
        id: Uuid,
        topics: &[String],
    ) -> Claim {
        let request =
            DescribeMirrorOperationsRequest { id, max_wait_ms: END_PATIENCE_MS, ..Default::default() };
        let own = Box::pin(session.call(request)).await.ok().and_then(|mut answer| answer.operations.pop());
        if let Some(told) =
            own.filter(|own| own.progress.state == State::Done).and_then(|own| own.progress.sync)
        {
            return self.told(Some(told), Moment::Done);
        }
        // Another command has released the topics.
        let chosen = BTreeSet::from_iter(topics.iter().cloned());
        match Box::pin(look_at(session, mirror, NO_CUTS)).await {
            Ok(look) if look.partitions.iter().all(|one| one.writable || !chosen.contains(&one.topic)) => {
                let claim = Claim::of(&look.sync, &chosen, Moment::Done);
                if claim.topics.is_empty() { self.unproven(Moment::Done) } else { claim }
            }
            _ => self.unproven(Moment::Done),
        }
    }

    /// Before a failover.
    pub fn rows(&self, source: &str) -> Rows {
        let found = conclude(&self.facts, &[]);
        screen::claim_rows(found.claim.as_ref(), found.doubt, source, Tense::Before)
    }

    /// Fields of the command's JSON.
    pub fn fields(&self, possibly_torn: Option<Value>) -> Value {
        let told = self.transactions.as_ref();
        let transactions = json!({
            "committed": told.and_then(|told| known(told.committed.into())),
            "aborted": told.and_then(|told| known(told.aborted.into())),
            "mixed": told.and_then(|told| told.mixed_topics.as_deref()).map(texts),
            "possibly_torn": possibly_torn,
        });
        json!({
            "sync_topics": self.topics, "transactions": transactions, "possibly_torn": possibly_torn,
            "groups_in_use": told.map(|told| texts(&told.groups_in_use)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(chosen: &str) -> Claim {
        let failover = Some(FailoverClaim {
            nothing_lost: true,
            sync_topics: vec!["orders".into()],
            ..Default::default()
        });
        let sync = SyncStatus { mode: SyncMode::Strict, failover, ..Default::default() };
        Claim::of(&sync, &chosen.split(' ').map(str::to_owned).collect(), Moment::Before)
    }

    #[test]
    fn a_claim_speaks_only_of_synchronous_topics_that_move() {
        let (other, both) = (claim("logs"), claim("logs orders"));
        assert!(!other.nothing_lost && other.rows("paris").is_empty());
        assert!(both.nothing_lost && both.topics == ["orders"] && !both.unproven(Moment::Done).nothing_lost);
    }

    #[test]
    fn what_nobody_has_counted_is_null_and_never_0() {
        let unknown = json!({ "committed": null, "aborted": null, "mixed": null, "possibly_torn": null });
        assert_eq!(claim("orders").fields(None)["transactions"], unknown);
        assert_eq!(claim("orders").with_no_settle(true).fields(None)["transactions"]["aborted"], Value::Null);
    }
}
