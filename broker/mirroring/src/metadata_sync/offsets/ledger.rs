//! PURE: which groups a round reads, and how old the knowledge of the others is (applications.md#group-offsets).
//!
//! The ledger has no offsets. It only decides when a group is compared again. A time is the beginning of a round.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use common::ids::TopicIdPartition;

use super::hints::Hints;
use super::plan::{Group, Listing, Positions};
use super::report::{Cause, Copied, Round};

/// So many groups fit into one request. If the source has no more, each round reads them all.
const FEW_GROUPS: usize = 100;
/// Without hints, each idle group has its turn within this time. That is half of the age that the verdict allows.
const TURN_MS: i64 = 30_000;
/// With hints too, each group is read within this time.
const FOLLOWED_TURN_MS: i64 = 600_000;
/// Without hints, each round reads a group for so long after its last change.
const BUSY_MS: i64 = 300_000;
/// Kafka shows a record in the log a moment before its coordinator tells the offset. So a later round asks again.
const SETTLE_MS: i64 = 500;
/// Without hints, the pause between two listings grows with the number of groups.
const LISTED_GROUPS_PER_MS: usize = 2;
/// Before all times, and far enough from an overflow.
const NEVER: i64 = i64::MIN / 2;

/// What `__consumer_offsets` of both clusters has told in one round.
#[derive(Debug, Default)]
pub struct News {
    pub at_source: Hints,
    pub here: Hints,
    /// Since when no record was missed. `None`: the topic is not followed.
    pub source_since_ms: Option<i64>,
    pub here_since_ms: Option<i64>,
}

#[derive(Debug)]
struct Entry {
    /// The last round that has read the group, and has ended.
    read_ms: i64,
    /// The last round that has also read the group in this cluster.
    compared_ms: i64,
    /// The present round has found that neither cluster has changed the group since then.
    is_unchanged: bool,
    /// All changes from before this time are dealt with. Hints move this time without a reading.
    current_ms: i64,
    /// The group is due until a round from this time on has dealt with it.
    due_until_ms: i64,
    changed_ms: i64,
    /// Of the source's offsets. `None`: not read yet.
    digest: Option<u64>,
    /// At the source.
    has_offsets: bool,
    copied: Option<Copied>,
    skips_nothing: bool,
    leftovers: Vec<TopicIdPartition>,
}

impl Entry {
    fn new(changed_ms: i64) -> Entry {
        Entry {
            read_ms: NEVER,
            compared_ms: NEVER,
            is_unchanged: false,
            current_ms: NEVER,
            due_until_ms: NEVER + 1,
            changed_ms,
            digest: None,
            has_offsets: false,
            copied: None,
            skips_nothing: false,
            leftovers: Vec::new(),
        }
    }

    fn make_due_until(&mut self, until_ms: i64) {
        self.due_until_ms = self.due_until_ms.max(until_ms);
    }

    /// Each change since the last reading has left a hint. Start offsets of share groups lie in another topic.
    fn is_followed(&self, group: &Group, since_ms: Option<i64>) -> bool {
        !group.is_share && since_ms.is_some_and(|since_ms| self.read_ms >= since_ms)
    }
}

#[derive(Debug)]
pub struct Ledger {
    entries: HashMap<Group, Entry>,
    /// By the source's broker.
    listings: BTreeMap<i32, Listing>,
    excluded: HashSet<Group>,
    /// The last listing that all brokers have given. `None`: the listings are in doubt.
    listed_ms: Option<i64>,
    list_until_ms: i64,
    /// A group that was read earlier is due.
    all_from_ms: i64,
    source_since_ms: Option<i64>,
    here_since_ms: Option<i64>,
    /// A group that was compared earlier is compared again at its next reading.
    compare_from_ms: i64,
    /// Since when both clusters are followed.
    followed_since_ms: Option<i64>,
    /// When hints last began, and made all groups due.
    restarted_ms: i64,
    /// The last round that has begun, and the last that has ended.
    tried_ms: i64,
    settled_ms: i64,
}

impl Default for Ledger {
    fn default() -> Ledger {
        Ledger {
            entries: HashMap::new(),
            listings: BTreeMap::new(),
            excluded: HashSet::new(),
            listed_ms: None,
            list_until_ms: NEVER,
            all_from_ms: NEVER,
            source_since_ms: None,
            here_since_ms: None,
            compare_from_ms: NEVER,
            followed_since_ms: None,
            restarted_ms: NEVER,
            tried_ms: NEVER,
            settled_ms: NEVER,
        }
    }
}

impl Ledger {
    pub fn is_worth_following(&self) -> bool {
        self.entries.len() + self.excluded.len() > FEW_GROUPS
    }

    /// False if the round of that time reads all groups already.
    pub fn read_all_from(&mut self, now_ms: i64) -> bool {
        std::mem::replace(&mut self.all_from_ms, now_ms) < now_ms
    }

    /// Other topics give each group other offsets, and make no group busy.
    pub fn topics_changed(&mut self, now_ms: i64) {
        self.all_from_ms = now_ms;
        self.entries.values_mut().for_each(|entry| entry.digest = None);
    }

    pub fn hear(&mut self, news: News, now_ms: i64) {
        (self.source_since_ms, self.here_since_ms) = (news.source_since_ms, news.here_since_ms);
        self.followed_since_ms =
            news.source_since_ms.zip(news.here_since_ms).map(|(one, other)| one.max(other));
        // If hints break off again and again, the groups only have their turns.
        let begins = self.followed_since_ms == Some(now_ms) && now_ms - self.restarted_ms >= TURN_MS;
        if begins {
            self.restarted_ms = now_ms;
        }
        if begins || !self.is_worth_following() {
            self.all_from_ms = now_ms;
        }
        let until_ms = now_ms + SETTLE_MS;
        let mut is_listed = !news.at_source.has_tombstone;
        for id in &news.at_source.groups {
            is_listed &= self.hint(id, until_ms);
        }
        if !is_listed {
            self.list_until_ms = until_ms;
        }
        for id in &news.here.groups {
            self.hint(id, until_ms);
        }
    }

    /// False if the source has not listed the group.
    fn hint(&mut self, id: &Arc<str>, until_ms: i64) -> bool {
        let mut is_listed = false;
        for group in [false, true].map(|is_share| Group { id: id.clone(), is_share }) {
            let entry = self.entries.get_mut(&group).map(|entry| entry.make_due_until(until_ms));
            is_listed |= entry.is_some() || self.excluded.contains(&group);
        }
        is_listed
    }

    pub fn needs_listing(&self, now_ms: i64) -> bool {
        let Some(listed_ms) = self.listed_ms else { return true };
        let pause_ms = match self.source_since_ms {
            Some(_) => TURN_MS,
            None => TURN_MS.min(((self.entries.len() + self.excluded.len()) / LISTED_GROUPS_PER_MS) as i64),
        };
        let from_ms = self.source_since_ms.unwrap_or(NEVER).max(self.list_until_ms).max(self.all_from_ms);
        listed_ms < from_ms || now_ms - listed_ms >= pause_ms
    }

    pub fn doubt_listing(&mut self) {
        self.listed_ms = None;
    }

    /// Gives the groups that are gone. Only a listing that `is_whole` shows that.
    pub fn list(&mut self, listings: BTreeMap<i32, Listing>, is_whole: bool, now_ms: i64) -> Vec<Group> {
        // A group that has come since the first round counts as busy for one turn.
        let changed_ms = if self.settled_ms == NEVER { NEVER } else { now_ms + TURN_MS - BUSY_MS };
        let mut earlier = std::mem::take(&mut self.entries);
        self.entries.reserve(earlier.len());
        for group in listings.values().flat_map(|listing| &listing.chosen) {
            let entry = || earlier.remove(group).unwrap_or_else(|| Entry::new(changed_ms));
            self.entries.entry(group.clone()).or_insert_with(entry);
        }
        self.excluded = listings.values().flat_map(|listing| &listing.excluded).cloned().collect();
        (self.listings, self.listed_ms) = (listings, is_whole.then_some(now_ms));
        if !is_whole {
            // The others are kept for the time when their coordinator is back. This limit keeps them from piling up.
            self.entries.extend(earlier.extract_if(|_, entry| now_ms - entry.current_ms < FOLLOWED_TURN_MS));
        }
        earlier.into_keys().collect()
    }

    pub fn excluded(&self) -> impl Iterator<Item = &Group> {
        self.excluded.iter()
    }

    /// By the source's broker. No group stays unread for longer than `renewal_ms`, or its offsets would expire here.
    pub fn due(&mut self, now_ms: i64, renewal_ms: i64) -> BTreeMap<i32, Vec<Group>> {
        // After an outage all groups are too old. But a source that still fails gets only the usual questions.
        let oldest_ms = if self.tried_ms == self.settled_ms { now_ms - TURN_MS * 3 / 2 } else { NEVER };
        self.compare_from_ms = self.all_from_ms.max(now_ms - renewal_ms.min(FOLLOWED_TURN_MS) / 2);
        let passed_ms = now_ms - std::mem::replace(&mut self.tried_ms, now_ms);
        let mut due: BTreeMap<i32, Vec<Group>> = self.listings.keys().map(|id| (*id, Vec::new())).collect();
        let (mut followed, mut idle) = (Vec::new(), Vec::new());
        for (&node_id, listing) in &self.listings {
            for group in &listing.chosen {
                let Some(entry) = self.entries.get(group) else { continue };
                let is_followed = entry.is_followed(group, self.followed_since_ms);
                let is_urgent =
                    !is_followed && (now_ms - entry.changed_ms < BUSY_MS || entry.current_ms < oldest_ms);
                if is_urgent
                    || entry.read_ms < entry.due_until_ms.max(self.all_from_ms).max(now_ms - renewal_ms)
                {
                    due.entry(node_id).or_default().push(group.clone());
                } else if is_followed {
                    followed.push((entry.read_ms, node_id, group));
                } else {
                    idle.push((entry.current_ms, node_id, group));
                }
            }
        }
        for (mut waiting, turn_ms, least) in [(followed, FOLLOWED_TURN_MS, 0), (idle, TURN_MS, FEW_GROUPS)] {
            let share = (waiting.len() as f64 * passed_ms as f64 / turn_ms as f64).ceil() as usize;
            let count = share.max(least);
            if count < waiting.len() {
                waiting.select_nth_unstable_by_key(count, |(time_ms, ..)| *time_ms);
                waiting.truncate(count);
            }
            for (_, node_id, group) in waiting {
                due.entry(node_id).or_default().push(group.clone());
            }
        }
        due
    }

    pub fn read(&mut self, group: &Group, positions: &Positions, now_ms: i64) {
        let Some(entry) = self.entries.get_mut(group) else { return };
        let mut hasher = DefaultHasher::new();
        positions.hash(&mut hasher);
        let earlier = entry.digest.replace(hasher.finish());
        if earlier.is_some() && earlier != entry.digest {
            entry.changed_ms = now_ms;
            entry.make_due_until(now_ms);
        }
        if earlier != entry.digest {
            entry.has_offsets = !positions.is_empty();
        }
        let from_ms =
            self.here_since_ms.map(|since_ms| since_ms.max(self.compare_from_ms).max(entry.due_until_ms));
        entry.is_unchanged = earlier == entry.digest
            && !group.is_share
            && from_ms.is_some_and(|from_ms| entry.compared_ms >= from_ms);
        if !entry.is_unchanged {
            entry.leftovers.clear();
        }
    }

    /// After `read`. Such a group needs no reading in this cluster.
    pub fn is_unchanged(&self, group: &Group) -> bool {
        self.entries.get(group).is_some_and(|entry| entry.is_unchanged)
    }

    pub fn has_offsets(&self, group: &Group) -> bool {
        self.entries.get(group).is_some_and(|entry| entry.has_offsets)
    }

    pub fn note_leftovers(&mut self, group: &Group, leftovers: Vec<TopicIdPartition>) {
        if let Some(entry) = self.entries.get_mut(group) {
            entry.leftovers = leftovers;
        }
    }

    pub fn leftovers(&self) -> Vec<(Group, Vec<TopicIdPartition>)> {
        let found = self.entries.iter().filter(|(_, entry)| !entry.leftovers.is_empty());
        found.map(|(group, entry)| (group.clone(), entry.leftovers.clone())).collect()
    }

    /// Ends the round that began at `now_ms`, and adds what is known of the groups that it has not `read`.
    pub fn settle(&mut self, read: &[Group], round: &mut Round, now_ms: i64) {
        self.settled_ms = now_ms;
        // Without hints, a group that has come since the listing is not known.
        round.oldest_ms = self.listed_ms.filter(|_| self.source_since_ms.is_none());
        for group in read {
            let Some(entry) = self.entries.get_mut(group) else { continue };
            (entry.read_ms, entry.current_ms) = (now_ms, now_ms);
            if !entry.is_unchanged {
                (entry.compared_ms, entry.copied) = (now_ms, round.copied.remove(group));
                entry.skips_nothing = round.skip_nothing.remove(group);
            }
            if entry.copied.is_some_and(|copied| copied.is_lowered) {
                entry.make_due_until(now_ms + 1);
            }
        }
        // Each round tries such a group again, and so tells its cause anew.
        for (_, id) in round.left_alone.iter().filter(|(cause, _)| *cause != Cause::Excluded) {
            self.hint(id, now_ms + 1);
        }
        for (group, entry) in &mut self.entries {
            let is_dealt_with = entry.read_ms >= entry.due_until_ms.max(self.all_from_ms);
            if is_dealt_with && entry.is_followed(group, self.followed_since_ms) {
                entry.current_ms = now_ms;
            }
            if entry.current_ms < now_ms {
                round.groups_in_turn += 1;
                let oldest_ms =
                    round.oldest_ms.map_or(entry.current_ms, |oldest_ms| oldest_ms.min(entry.current_ms));
                round.oldest_ms = Some(oldest_ms);
            }
            if let Some(copied) = entry.copied {
                round.groups_copied += 1;
                round.raised_to_log_start += copied.raised_to_log_start;
                if copied.raised_to_log_start > 0 && !entry.skips_nothing {
                    round.below_start.add(&group.id);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{Offset, TopicId};

    use super::super::plan::Position;
    use super::*;

    const GROUPS: usize = 9_000;
    const DAY_MS: i64 = 86_400_000;

    /// Rounds of a second each, in which only group 0 can change.
    #[derive(Default)]
    struct Rounds {
        ledger: Ledger,
        now_ms: i64,
        offset: i64,
        followed_since_ms: Option<i64>,
    }

    impl Rounds {
        /// Gives the groups that were read, and the age of the offsets.
        fn next(&mut self, hinted: &[&str], renewal_ms: i64) -> (Vec<Group>, i64) {
            self.now_ms += 1_000;
            let (ledger, now_ms, since_ms) = (&mut self.ledger, self.now_ms, self.followed_since_ms);
            let at_source =
                Hints { groups: hinted.iter().map(|id| (*id).into()).collect(), has_tombstone: false };
            ledger.hear(
                News { at_source, source_since_ms: since_ms, here_since_ms: since_ms, ..News::default() },
                now_ms,
            );
            if ledger.needs_listing(now_ms) {
                let chosen =
                    (0..GROUPS).map(|id| Group { id: id.to_string().into(), is_share: false }).collect();
                ledger.list([(1, Listing { chosen, excluded: Vec::new() })].into(), true, now_ms);
            }
            let read: Vec<Group> = ledger.due(now_ms, renewal_ms).into_values().flatten().collect();
            for group in &read {
                let offset = Offset(if &*group.id == "0" { self.offset } else { 0 });
                let position = Position::at(offset, Default::default());
                ledger.read(group, &[(TopicIdPartition::new(TopicId::ZERO, 0), position)].into(), now_ms);
            }
            let mut round = Round::default();
            ledger.settle(&read, &mut round, now_ms);
            (read, now_ms - round.oldest_ms.unwrap_or(now_ms))
        }
    }

    fn has_first(read: &[Group]) -> bool {
        read.iter().any(|group| &*group.id == "0")
    }

    #[test]
    fn without_hints_idle_groups_have_turns_and_the_age_is_that_of_the_oldest() {
        let mut rounds = Rounds::default();
        assert_eq!(rounds.next(&[], DAY_MS).0.len(), GROUPS);
        for second in 1..70 {
            rounds.offset += 1;
            let (read, age_ms) = rounds.next(&[], DAY_MS);
            assert!(read.len() <= GROUPS / 30 + 1 && (second < 31 || has_first(&read)), "{second}");
            assert!((second.min(29) * 1_000..=TURN_MS).contains(&age_ms), "{second}: {age_ms}");
        }
        rounds.ledger.read_all_from(rounds.now_ms + 1_000);
        assert_eq!(rounds.next(&[], DAY_MS).1, 0, "as for a switchover");
    }

    #[test]
    fn hints_vouch_for_idle_groups_until_they_break_off() {
        let mut rounds = Rounds { followed_since_ms: Some(1_000), ..Rounds::default() };
        rounds.next(&[], DAY_MS);
        for (hinted, is_read) in [(&["0"][..], true), (&[], true), (&[], false)] {
            let (read, age_ms) = rounds.next(hinted, DAY_MS);
            assert_eq!((has_first(&read), read.len() < 20, age_ms), (is_read, true, 0));
        }
        assert!(!rounds.ledger.needs_listing(rounds.now_ms));
        assert!(rounds.next(&[], 1).0.len() == GROUPS, "renewals are due");
        rounds.followed_since_ms = None;
        assert_eq!([(); 2].map(|()| rounds.next(&[], DAY_MS).1), [1_000, 2_000]);
    }
}
