//! What the cluster claims of the synchronous topics of a failover (ADR 74). Without a claim, nothing is proven.

use std::collections::BTreeSet;

use common::mirror::synchronous::status::SyncStatus;
use protocol::mirror::DescribeMirrorOperationsRequest;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::operations::State;
use protocol::mirror::synchronous::{FailoverClaim, SyncMode};
use uuid::Uuid;

use super::settled::Settled;
use crate::admin::gather::look_at;
use crate::session::Session;
use crate::words::some_of;

/// The controller ends an operation soon after its last release.
const END_PATIENCE_MS: i32 = 2_000;

#[derive(Default)]
pub struct Claim {
    /// False: not proven.
    pub nothing_lost: bool,
    pub topics: Vec<String>,
    pub transactions: Settled,
    mode: SyncMode,
    /// The claim is from after the last release.
    is_final: bool,
    /// The records are proven, but the mirror's coordinator has not told whether the settling would be complete.
    lacks_preview: bool,
}

impl Claim {
    /// As the cluster stands now. The claim is none of a failover that moves no synchronous topic.
    pub fn of(sync: &SyncStatus, chosen: &BTreeSet<String>, is_final: bool) -> Claim {
        let moves =
            |told: &&FailoverClaim| told.sync_topics.iter().any(|name| chosen.contains(name.as_str()));
        Claim::told(sync.failover.as_ref().filter(moves), sync.mode, is_final)
    }

    /// Of a failover of the whole mirror.
    pub fn of_all(sync: &SyncStatus) -> Claim {
        Claim::told(sync.failover.as_ref(), sync.mode, false)
    }

    fn told(told: Option<&FailoverClaim>, mode: SyncMode, is_final: bool) -> Claim {
        let topics = told.iter().flat_map(|told| &told.sync_topics).map(|name| name.to_string()).collect();
        let transactions =
            told.and_then(|told| told.transactions.as_ref()).map(Settled::told).unwrap_or_default();
        Claim {
            nothing_lost: told.is_some_and(|told| told.nothing_lost),
            topics,
            transactions,
            mode,
            is_final,
            lacks_preview: false,
        }
    }

    /// For a failover whose end is not known.
    pub fn unproven(&self) -> Claim {
        Claim { topics: self.topics.clone(), mode: self.mode, is_final: true, ..Default::default() }
    }

    /// For a look that has asked what the settling would do.
    pub fn require_preview(&mut self) {
        self.lacks_preview = self.nothing_lost && !self.is_final && !self.transactions.is_known();
        self.nothing_lost &= !self.lacks_preview;
    }

    /// What `--no-settle` will make of this claim.
    pub fn skip_settling(&mut self) {
        if !self.is_final && !self.topics.is_empty() {
            (self.nothing_lost, self.transactions) = (false, Settled::skipped());
        }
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
            return Claim::told(Some(&told), self.mode, true);
        }
        // Another command has released the topics.
        let chosen = BTreeSet::from_iter(topics.iter().cloned());
        match Box::pin(look_at(session, mirror, NO_CUTS)).await {
            Ok(look) if look.partitions.iter().all(|one| one.writable || !chosen.contains(&one.topic)) => {
                let claim = Claim::of(&look.sync, &chosen, true);
                if claim.topics.is_empty() { self.unproven() } else { claim }
            }
            _ => self.unproven(),
        }
    }

    pub fn proves_all(&self, topics: &[String]) -> bool {
        let proven = BTreeSet::from_iter(&self.topics);
        self.nothing_lost && topics.iter().all(|topic| proven.contains(topic))
    }

    /// Those of `topics` in which a transaction can be torn.
    pub fn not_whole(&self, topics: &[String]) -> Vec<String> {
        let is_whole = self.nothing_lost && self.transactions.mixes_nothing();
        let whole = BTreeSet::from_iter(self.topics.iter().filter(|_| is_whole));
        topics.iter().filter(|topic| !whole.contains(topic)).cloned().collect()
    }

    pub fn transaction_rows(&self, source: &str) -> Vec<(&'static str, String)> {
        if self.topics.is_empty() { Vec::new() } else { self.transactions.rows(source, self.is_final) }
    }

    /// Beside a true claim: what else the source may have acknowledged. `topics` are those of the failover.
    pub fn uncovered_row(&self, topics: &[String], source: &str) -> Option<(&'static str, String)> {
        let proven = BTreeSet::from_iter(&self.topics);
        let others = Vec::from_iter(topics.iter().filter(|topic| !proven.contains(topic)));
        let new = format!("topics that {source} has created since its last answer");
        self.nothing_lost.then(|| match others.is_empty() {
            true => ("not covered", new),
            false => ("not covered", format!("{}, and {new}. Only these can lack records:", some_of(others))),
        })
    }

    /// Rows of a page: a label and its text.
    pub fn rows(&self, source: &str) -> Vec<(&'static str, String)> {
        if self.topics.is_empty() {
            return Vec::new();
        }
        let topics = some_of(&self.topics);
        if !self.nothing_lost {
            let why = match self.mode {
                SyncMode::Fallback => format!("in the mode fallback, {source} may have gone on alone"),
                _ if self.transactions.is_skipped() => "--no-settle aborts committed transactions".to_owned(),
                _ if self.lacks_preview => {
                    let text = format!(
                        "the records of {topics} are in sync, but the mirror's coordinator has not told whether the \
                         groups can take the offsets of their transactions"
                    );
                    return vec![("NOT PROVEN", text)];
                }
                _ if self.transactions.has_group_in_use() => {
                    let text =
                        format!("the cluster claims nothing for {topics}, because a group is in use here");
                    return vec![("NOT PROVEN", text)];
                }
                _ => format!("the cluster cannot show that {source} has waited for this copy until the end"),
            };
            return vec![("NOT PROVEN", format!("acknowledged records of {topics} may be missing: {why}"))];
        }
        let label = if self.is_final { "nothing lost" } else { "in sync" };
        vec![
            (
                label,
                format!("this cluster has each record of {topics} that {source} acknowledged to acks=all"),
            ),
            (
                "exception",
                format!(
                    "unless somebody ran `unsync --force` at {source} or restored its quorum, while this cluster could \
                     not hear of it"
                ),
            ),
        ]
    }

    /// What the failover does to a source that lives.
    pub fn source_row(&self, source: &str) -> Option<(&'static str, String)> {
        let (topics, is_strict) = (some_of(&self.topics), self.mode == SyncMode::Strict);
        let (label, verb) = if self.nothing_lost { ("stops", "WAIT") } else { ("may stop", "MAY WAIT") };
        (is_strict && !self.topics.is_empty()).then(|| {
            let text = format!(
                "{source}, if it lives: its producers of {topics} {verb} until a failback or an undo"
            );
            (label, text)
        })
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::commits::SettledTransactions;

    use super::*;

    fn claim(chosen: &str) -> Claim {
        let failover = Some(FailoverClaim {
            nothing_lost: true,
            sync_topics: vec!["orders".into()],
            transactions: None,
        });
        let sync = SyncStatus { mode: SyncMode::Strict, failover, ..Default::default() };
        Claim::of(&sync, &chosen.split(' ').map(str::to_owned).collect(), false)
    }

    #[test]
    fn a_claim_speaks_only_of_synchronous_topics_that_move() {
        let (other, both) = (claim("logs"), claim("logs orders"));
        assert!(!other.nothing_lost && other.rows("paris").is_empty() && other.source_row("paris").is_none());
        assert!(both.proves_all(&["orders".to_owned()]));
        assert!(!both.proves_all(&["logs".to_owned(), "orders".to_owned()]));
        let uncovered = both.uncovered_row(&["logs".to_owned(), "orders".to_owned()], "paris").unwrap().1;
        assert!(uncovered.starts_with("logs, and topics that paris has created"), "{uncovered}");
    }

    #[test]
    fn a_preview_names_the_exception_and_an_unknown_end_proves_nothing() {
        let labels = |claim: &Claim| Vec::from_iter(claim.rows("paris").into_iter().map(|row| row.0));
        assert_eq!(labels(&claim("orders")), ["in sync", "exception"]);
        assert_eq!(labels(&claim("orders").unproven()), ["NOT PROVEN"]);
    }

    #[test]
    fn only_a_true_claim_without_mixed_topics_rules_out_torn_transactions() {
        let (mut claim, topics) = (claim("logs orders"), ["logs", "orders"].map(str::to_owned));
        assert_eq!(claim.not_whole(&topics), topics, "the mixed topics are not known");
        for (mixed, left) in [(vec!["logs".into()], &topics[..]), (vec![], &topics[..1])] {
            claim.transactions =
                Settled::told(&SettledTransactions { mixed_topics: Some(mixed), ..Default::default() });
            assert_eq!(claim.not_whole(&topics), left);
        }
        claim.skip_settling();
        assert_eq!(claim.not_whole(&topics), topics);
        assert!(!claim.nothing_lost && claim.rows("paris")[0].1.contains("--no-settle"));
    }
}
