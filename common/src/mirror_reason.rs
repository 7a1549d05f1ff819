//! PURE: the words in a partition's reason that a broker writes and the command reads. DescribeMirrors has no other
//! mark for these facts. Older brokers and state records have the same words, so the words never change.

/// Stands before all other parts of a reason.
pub const PAUSED: &str = "the mirror is paused";
/// Stands between the parts of a reason.
pub const SEPARATOR: &str = "; ";
pub const OTHER_CLUSTER: &str = "source is another cluster";
pub const OWN_CLUSTER: &str = "source is this cluster";
pub const SOURCE_DELETED: &str = "source topic was deleted";
pub const READ_ONLY_SOURCE: &str = "the topic is not writable at the source";
/// The detail of [`SOURCE_DELETED`] if the source has a new topic of that name.
pub const MADE_ANEW: &str = "the source made a new one with the same name";
/// Stands before the cause if a leader could not read or write its record in `__mirror_state`.
pub const COORDINATOR: &str = "mirror coordinator: ";

/// Whether the partition's leader has heard of a pause.
pub fn tells_of_pause(reason: &str) -> bool {
    reason.starts_with(PAUSED)
}

/// Whether the partition's leader waits for `__mirror_state`. Such a leader does not fetch.
pub fn tells_of_coordinator(reason: &str) -> bool {
    reason.split(SEPARATOR).any(|part| part.starts_with(COORDINATOR))
}

/// Whether the mirror's address leads to a wrong cluster. Then the name of that address is not the name of the source.
pub fn tells_of_wrong_cluster(reason: &str) -> bool {
    let failure = reason.strip_prefix(PAUSED).and_then(|rest| rest.strip_prefix(SEPARATOR)).unwrap_or(reason);
    [OTHER_CLUSTER, OWN_CLUSTER].iter().any(|words| failure.starts_with(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_older_brokers_are_understood_also_in_a_pause() {
        for (reason, is_paused, is_wrong) in [
            ("the mirror is paused", true, false),
            ("source is this cluster: a; check bootstrap.servers", false, true),
            ("the mirror is paused; source is another cluster: a, at first contact it was b", true, true),
            ("corrupt batch: the mirror is paused; source is this cluster", false, false),
        ] {
            assert_eq!(
                (tells_of_pause(reason), tells_of_wrong_cluster(reason)),
                (is_paused, is_wrong),
                "{reason}"
            );
        }
    }
}
