//! How a copy differs from its source, as far as the sync jobs see it. The verdict on readiness reads this.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::mirror::reason::{Reason, ReasonCode};

use crate::mirror::coordinator::record::shortened;

/// Of one code. The source chooses the number of its topics, ACLs and groups.
pub const MOST_NAMED: usize = 20;

#[derive(Clone, Debug, Default)]
pub struct Differences {
    /// False until the mirror has compared all its topics once. Until then an empty list proves nothing.
    pub is_complete: bool,
    pub reasons: Vec<Reason>,
    /// These name ACLs, so only a client that may describe the cluster sees their words.
    pub of_acls: Vec<Reason>,
    /// With the id of the group that the reason names.
    pub of_groups: Vec<(Arc<str>, Reason)>,
}

/// Keeps the first reasons of each code, and counts the others. So many warnings never hide a failure.
pub fn bounded(all: impl IntoIterator<Item = Reason>) -> Vec<Reason> {
    let (mut kept, mut counts) = (Vec::new(), BTreeMap::<ReasonCode, usize>::new());
    for reason in all {
        let count = counts.entry(reason.code).or_default();
        *count += 1;
        if *count <= MOST_NAMED {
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
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.,:/=@".contains(letter);
    (printable(word) == word).then(|| match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    })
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
    fn a_name_of_the_source_stays_one_word_of_a_command() {
        assert_eq!(shell_word("a'; b").as_deref(), Some(r"'a'\''; b'"));
        assert_eq!(shell_word("a\nb"), None);
    }
}
