//! PURE: what a command would destroy (its *stakes*). The cluster can change while a person reads the preview, so the
//! command compares the stakes again after the confirmation, and refuses if it would destroy more than it has shown.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use common::ids::TopicId;
use common::words;
use kagami_mirror::operation::dry_run::Preview;
use kagami_mirror::operation::loss::{LossKind, LossKinds, Losses};

use crate::failure::Failure;

/// What a verb has found in one look at the cluster.
pub trait AtStake {
    fn stakes(&self) -> Stakes;
}

/// For a verb whose preview holds nothing that can go out of date.
impl AtStake for () {
    fn stakes(&self) -> Stakes {
        Stakes::default()
    }
}

#[derive(Debug, Default)]
pub struct Stakes {
    facts: BTreeSet<String>,
    losses: BTreeMap<String, Option<Range<i64>>>,
    /// What the leaders of a mirror have planned.
    pub planned: Losses,
}

impl Stakes {
    /// The preview must have had the same sentence.
    pub fn fact(&mut self, sentence: String) {
        self.facts.insert(sentence);
    }

    /// `what` names records, and `extent` holds their offsets or their times. The extent must lie within that of the
    /// preview. `None` is "not known": a person who accepts that accepts any extent.
    pub fn loss(&mut self, what: String, extent: Option<Range<i64>>) {
        if !extent.as_ref().is_some_and(Range::is_empty) {
            self.losses.insert(what, extent);
        }
    }

    pub fn require_within(&self, shown: &Stakes) -> Result<(), Failure> {
        let losses = self.losses.iter().filter_map(|(what, now)| match (now, shown.losses.get(what)) {
            (_, Some(None)) => None,
            (Some(now), Some(Some(shown))) if shown.start <= now.start && now.end <= shown.end => None,
            (Some(_), _) => Some(format!("the preview did not show all {what}")),
            (None, _) => Some(format!("the {what} are not known any more")),
        });
        let unseen = self.planned.beyond(LossKinds::ALL, Some(&shown.planned));
        let losses =
            unseen.described().map(|(_, what)| format!("the preview did not show all {what}")).chain(losses);
        let news = words::some_of(self.facts.difference(&shown.facts).cloned().chain(losses));
        if news.is_empty() {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "the preview is out of date: {news}. Nothing was changed. Run the command again. If clients still write \
             here, stop these clients, or give --yes"
        )))
    }
}

impl<T: AtStake> AtStake for Option<T> {
    fn stakes(&self) -> Stakes {
        self.as_ref().map(T::stakes).unwrap_or_default()
    }
}

/// Of topics that become copies.
impl AtStake for Preview {
    fn stakes(&self) -> Stakes {
        let mut stakes =
            Stakes { planned: Losses::of_addition(&self.plan, LossKind::Local), ..Stakes::default() };
        for topic in &self.plan {
            let name = topic.name.as_str();
            stakes.fact(format!("topic {name} now has the id {}", TopicId(topic.topic_id)));
            // Without an epoch, only the times show other records at the same offsets.
            for one in topic.partitions.iter().filter(|one| one.records_to_delete != 0 && one.last_epoch < 0)
            {
                let timed = one.cut.as_ref().filter(|cut| cut.oldest_ms >= 0);
                let times = timed.map(|cut| cut.oldest_ms..cut.newest_ms.saturating_add(1));
                stakes.loss(format!("times of the writes to {name}-{}", one.partition_index), times);
            }
        }
        stakes
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::cut_detail::CutDetail;
    use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic, StricterConfig};

    use super::*;

    fn stakes(fact: &str, losses: &[(&str, Option<Range<i64>>)]) -> Stakes {
        let mut stakes = Stakes::default();
        stakes.fact(fact.to_owned());
        losses.iter().for_each(|(what, extent)| stakes.loss((*what).to_owned(), extent.clone()));
        stakes
    }

    #[test]
    fn an_answer_allows_no_more_than_the_person_has_seen() {
        let shown = stakes("same", &[("a", Some(10..20)), ("empty", Some(5..5)), ("unknown", None)]);
        for (what, extent, is_covered) in [
            ("a", Some(10..20), true),
            ("a", Some(12..15), true),
            ("a", Some(15..21), false),
            ("a", Some(9..11), false),
            ("a", None, false),
            ("empty", Some(5..6), false),
            ("unknown", Some(0..99), true),
            ("unknown", None, true),
            ("other", Some(10..11), false),
            ("other", Some(7..7), true),
        ] {
            let now = stakes("same", &[(what, extent)]);
            assert_eq!(now.require_within(&shown).is_ok(), is_covered, "{now:?}");
        }
        assert!(stakes("another", &[]).require_within(&shown).is_err());
    }

    #[test]
    fn each_kind_of_loss_is_compared_for_each_partition() {
        let at = |ms| Some(CutDetail { oldest_ms: ms, newest_ms: ms, ..Default::default() });
        let shown = PlannedPartition {
            log_end_offset: 200,
            records_to_delete: 100,
            cut: at(7),
            older_records: 5,
            older_records_retained: 1,
            ..Default::default()
        };
        let compact = StricterConfig {
            name: "cleanup.policy".into(),
            old_value: "delete".into(),
            new_value: "compact".into(),
        };
        let of = |one| {
            let plan = vec![PlannedTopic { partitions: vec![one], ..Default::default() }];
            Preview { plan, ..Default::default() }.stakes()
        };
        for (now, is_covered) in [
            (shown.clone(), true),
            (PlannedPartition { older_records: 9, ..shown.clone() }, true),
            (PlannedPartition { older_records_retained: 2, ..shown.clone() }, false),
            (PlannedPartition { stricter_configs: vec![compact], ..shown.clone() }, false),
            (PlannedPartition { partition_index: 1, records_to_delete: 90, ..shown.clone() }, false),
            (PlannedPartition { log_end_offset: 201, ..shown.clone() }, false),
            (PlannedPartition { cut: at(8), ..shown.clone() }, false),
            (PlannedPartition { records_to_delete: -1, error_code: 6, ..shown.clone() }, false),
        ] {
            assert_eq!(of(now.clone()).require_within(&of(shown.clone())).is_ok(), is_covered, "{now:?}");
        }
    }
}
