//! How a copy differs from its source, as far as the sync jobs see it. The verdict on readiness reads this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::status::readiness::is_config_warning;

use super::checked::Checked;
use super::last_success::LastSuccess;
use crate::record::shortened;

/// Of one code. The source chooses the number of its topics, ACLs and groups.
pub const MOST_NAMED: usize = 20;

#[derive(Clone, Debug, Default)]
pub struct Differences {
    /// False until the mirror has compared all its topics once. Until then an empty list proves nothing.
    pub is_complete: bool,
    pub checked: Checked,
    pub listed: LastSuccess,
    /// Of the topic whose configs were compared longest ago.
    pub configs_compared: LastSuccess,
    /// The usual time between two comparisons of one topic.
    pub config_period: Duration,
    pub reasons: Vec<Reason>,
    pub of_writer_epochs: Vec<Reason>,
    /// By the newest listing. Empty if that has failed.
    pub of_source_writes: Vec<Reason>,
    /// These name ACLs, so only a client that may describe the cluster sees their words.
    pub of_acls: Vec<Reason>,
    /// With the id of the group that the reason names.
    pub of_groups: Vec<(Arc<str>, Reason)>,
    pub below_start: SomeGroups,
}

/// The first groups by their ids, and the number of all.
#[derive(Clone, Debug, Default)]
pub struct SomeGroups {
    first: BTreeSet<Arc<str>>,
    count: usize,
}

impl SomeGroups {
    const MOST: usize = 5;

    pub fn add(&mut self, group: &Arc<str>) {
        self.count += 1;
        self.first.insert(group.clone());
        if self.first.len() > SomeGroups::MOST {
            self.first.pop_last();
        }
    }

    /// As `3 groups (archive, billing and 1 more)`. A group that the client may not see is only counted.
    pub fn shown(&self, sees: impl Fn(&str) -> bool) -> String {
        let names = Vec::from_iter(self.first.iter().filter(|id| sees(id)).map(|id| printable(id)));
        let all = format!("{} group{}", self.count, if self.count == 1 { "" } else { "s" });
        match self.count - names.len() {
            _ if names.is_empty() => all,
            0 => format!("{all} ({})", names.join(", ")),
            more => format!("{all} ({} and {more} more)", names.join(", ")),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// Keeps the first reasons of each code, and counts the others. So many warnings never hide a failure, and a config
/// that differs at all topics hides no other config.
pub fn bounded(all: impl IntoIterator<Item = Reason>) -> Vec<Reason> {
    let (mut kept, mut counts) = (Vec::new(), BTreeMap::<ReasonCode, usize>::new());
    let mut configs = BTreeSet::new();
    for reason in all {
        let is_new_config = is_config_warning(reason.code)
            && configs.len() < MOST_NAMED
            && configs.insert(reason.detail.clone());
        let count = counts.entry(reason.code).or_default();
        *count += usize::from(*count < MOST_NAMED || !is_new_config);
        if *count <= MOST_NAMED || is_new_config {
            kept.push(Reason { detail: printable(&reason.detail), ..reason });
        }
    }
    let too_many = counts.into_iter().filter(|(_, count)| *count > MOST_NAMED);
    kept.extend(too_many.map(|(code, count)| Reason::new(code, format!("{} more", count - MOST_NAMED))));
    kept
}

/// Words of the source must not steer the operator's terminal.
pub fn printable(text: &str) -> String {
    shortened(text).replace(char::is_control, "?")
}

/// One word of a mending command. `None`: the word cannot be shown as it is.
pub fn shell_word(word: &str) -> Option<String> {
    (printable(word) == word).then(|| common::words::quoted(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_warnings_are_counted_and_hide_no_failure() {
        let warnings = vec![Reason::new(ReasonCode::ConfigDiffers, "\x1b[2J"); MOST_NAMED + 7];
        let failure = Reason::new(ReasonCode::ConfigsUnreadable, "");
        let kept = bounded(warnings.into_iter().chain([failure.clone()]));
        assert_eq!(kept[0].detail, "?[2J");
        assert_eq!(kept[MOST_NAMED..], [failure, Reason::new(ReasonCode::ConfigDiffers, "7 more")]);
    }

    #[test]
    fn a_config_that_differs_at_all_topics_hides_no_other_config() {
        let warning =
            |detail, topic: usize| Reason::new(ReasonCode::ConfigDiffers, detail).of_topic(topic.to_string());
        let kept = bounded((0..50).map(|topic| warning("isr", topic)).chain([warning("retention", 99)]));
        let shown =
            kagami_mirror::status::readiness::shortened(kept.iter().map(Reason::described).collect(), 3);
        let shown = Vec::from_iter(shown.iter().map(|one| (one.text.rsplit(": ").next().unwrap(), one.more)));
        assert_eq!(shown, [("30 more", 0), ("isr", 19), ("retention", 0)]);
    }

    #[test]
    fn only_the_first_groups_are_named_and_only_to_a_client_that_may_see_them() {
        let mut groups = SomeGroups::default();
        groups.add(&"g".into());
        assert_eq!(groups.shown(|_| true), "1 group (g)");
        for id in ["f", "e", "d", "c", "b", "a"] {
            groups.add(&id.into());
        }
        assert_eq!(groups.shown(|id| id != "b"), "7 groups (a, c, d, e and 3 more)");
        assert_eq!(groups.shown(|_| false), "7 groups");
    }

    #[test]
    fn a_name_of_the_source_stays_one_word_of_a_command() {
        assert_eq!(shell_word("a'; b").as_deref(), Some(r"'a'\''; b'"));
        assert_eq!(shell_word("a\nb"), None);
    }
}
