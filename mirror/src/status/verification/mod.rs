//! PURE: verifies for an operator that a copy has the same records as its source. Each leader compares its logs for a
//! limited time, and reports how far it has come. This module joins the answers, and plans the requests for the rest.

pub mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::words;
use protocol::ErrorCode;
use protocol::messages::TopicName;
use protocol::mirror::verify_mirror::{
    VerifiedPartition, VerifiedTopic, VerifyMirrorRequest, VerifyRange, VerifyTopic,
};

use crate::reason::ReasonCode;
use crate::topics::partitions::DescribedPartition;

/// The time of the first round. It doubles while nobody gets on: of a compacted log a leader can tell a part only
/// where it has found the reason for each record that is gone.
const FIRST_SLICE: Duration = Duration::from_secs(1);
const LONGEST_SLICE: Duration = Duration::from_secs(3600);
/// A partition that cannot be compared is tried again for so long: its leader may be moving.
const TRIED_FOR: Duration = Duration::from_secs(10);
/// Between two rounds in which something could not be compared.
pub const PAUSE: Duration = Duration::from_millis(200);

pub type Id = (String, i32);

/// Takes the copies that wait to expire out of `topics`, and gives a warning that names them. If there are no other
/// topics they stay, because a comparison of nothing must not pass.
pub fn leave_out_expiring(
    partitions: &[DescribedPartition],
    topics: &mut BTreeSet<String>,
) -> Option<String> {
    let expiring = partitions.iter().filter(|one| one.reason_codes.contains(&ReasonCode::CopyExpires));
    let names: BTreeSet<&str> =
        expiring.map(|one| one.topic.as_str()).filter(|name| topics.contains(*name)).collect();
    if names.is_empty() || names.len() == topics.len() {
        return None;
    }
    topics.retain(|topic| !names.contains(topic.as_str()));
    Some(format!(
        "the comparison leaves out the topics that the source has deleted, and whose copies will expire: {}",
        words::some_of(&names)
    ))
}

/// The partitions of the chosen topics. The error says why there are none.
pub fn chosen(
    partitions: &[DescribedPartition],
    topics: &BTreeSet<String>,
) -> Result<BTreeSet<Id>, &'static str> {
    // A topic that waits to be created has no partition yet.
    let chosen = partitions.iter().filter(|one| topics.contains(&one.topic) && one.partition >= 0);
    let ids: BTreeSet<Id> = chosen.map(|one| (one.topic.clone(), one.partition)).collect();
    match (ids.is_empty(), topics.is_empty()) {
        (false, _) => Ok(ids),
        (true, true) => Err("no topic matches"),
        (true, false) => Err("what matches waits to be created here"),
    }
}

/// One partition, as far as it is compared.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Compared {
    /// The result of all parts together. It is `unfinished` while there is more.
    pub result: VerifiedPartition,
    begun: bool,
    /// When it first failed, since it last got on.
    failing_since: Option<Duration>,
    pub failure: Option<String>,
}

impl Compared {
    /// For a partition that only the source has.
    pub fn only_at_source() -> Compared {
        let failure = Some("the copy lacked this partition when the comparison began".to_owned());
        Compared { failure, ..Compared::default() }
    }

    /// One of the counts. If the comparison has failed, the rest of the log can hold more, so 0 is not known.
    pub fn known(&self, count: i64) -> Option<i64> {
        (self.failure.is_none() || count > 0).then_some(count)
    }

    /// The offsets that the leaders have compared. -1: no leader has begun.
    pub fn span(&self) -> (i64, i64) {
        if self.begun { (self.result.from, self.result.to) } else { (-1, -1) }
    }

    pub fn is_equal(&self) -> bool {
        self.failure.is_none() && self.result.differing == 0 && self.missing() == 0
    }

    pub fn missing(&self) -> i64 {
        self.result.missing.saturating_add(self.result.missing_at_start)
    }

    /// For people. A bare `equal` means that both logs were compared from their start to their end.
    pub fn verdict(&self) -> String {
        if let Some(why) = &self.failure {
            return why.clone();
        }
        let whole = &self.result;
        let sides = [(whole.not_compared_at_source, "at the source"), (whole.not_compared_here, "here")];
        let left =
            sides.into_iter().filter(|(offsets, _)| *offsets != 0).map(|(offsets, side)| match offsets {
                ..0 => format!("an unknown number of offsets {side}"),
                _ => format!("{} {side}", words::count(offsets, "offset")),
            });
        let left = left.collect::<Vec<_>>().join(", ");
        let mut word = match (self.is_equal(), whole.missing_at_start) {
            (true, _) if left.is_empty() && whole.expired_here == 0 && whole.before_start_point == 0 => {
                "equal".to_owned()
            }
            (true, _) => "equal where compared".to_owned(),
            (false, 0) => "DIFFERENT".to_owned(),
            (false, offsets) => {
                format!("DIFFERENT: the copy lacks the oldest {}", words::count(offsets, "offset"))
            }
        };
        if whole.before_start_point > 0 {
            word = format!(
                "{word}; {} before the start point",
                words::count(whole.before_start_point, "offset")
            );
        }
        if whole.expired_here > 0 {
            let older = words::count(whole.expired_here, "older offset");
            word = format!("{word}; the retention here is shorter, so only the source has {older}");
        }
        if left.is_empty() { word } else { format!("{word}; not compared: {left}") }
    }
}

pub struct Comparison {
    open: BTreeMap<Id, Compared>,
    done: BTreeMap<Id, Compared>,
    slice: Duration,
    got_on: bool,
    /// A partition is compared only when its leader has copied again the oldest records that it lacks.
    pub waits_for_refills: bool,
}

impl Comparison {
    pub fn new(partitions: impl Iterator<Item = Id>) -> Comparison {
        let open = partitions.map(|id| (id, Compared::default())).collect();
        Comparison { open, done: BTreeMap::new(), slice: FIRST_SLICE, got_on: true, waits_for_refills: false }
    }

    pub fn open(&self) -> impl Iterator<Item = &Id> {
        self.open.keys()
    }

    pub fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    pub fn into_results(self) -> BTreeMap<Id, Compared> {
        self.done
    }

    /// How long leaders may compare before they answer.
    pub fn next_slice(&mut self) -> Duration {
        self.slice = if std::mem::take(&mut self.got_on) { FIRST_SLICE } else { self.slice * 2 };
        self.slice = self.slice.min(LONGEST_SLICE);
        self.slice
    }

    /// Where the partition goes on; `None`: at its start.
    pub fn range(&self, id: &Id) -> Option<VerifyRange> {
        let compared = self.open.get(id).filter(|compared| compared.begun)?;
        Some(VerifyRange { partition_index: id.1, from: compared.result.to, until: compared.result.until })
    }

    /// The open partitions by their leader. Those without a leader have failed once more.
    pub fn by_leader<L: Ord>(
        &mut self,
        leader_of: impl Fn(&Id) -> Option<L>,
        now: Duration,
    ) -> BTreeMap<L, Vec<Id>> {
        let mut by_leader = BTreeMap::<L, Vec<Id>>::new();
        for id in Vec::from_iter(self.open().cloned()) {
            match leader_of(&id) {
                Some(leader) => by_leader.entry(leader).or_default().push(id),
                None => self.failed(&id, "no leader".to_owned(), now, false),
            }
        }
        by_leader
    }

    pub fn request(&self, mirror: &str, ids: &[Id], slice: Duration) -> VerifyMirrorRequest {
        let topics = ids.chunk_by(|one, next| one.0 == next.0).map(|ids| VerifyTopic {
            name: TopicName(ids[0].0.clone().into()),
            partitions: ids.iter().map(|id| id.1).collect(),
            ranges: ids.iter().filter_map(|id| self.range(id)).collect(),
        });
        let for_ms = i32::try_from(slice.as_millis()).unwrap_or(i32::MAX);
        VerifyMirrorRequest {
            mirror_name: mirror.to_owned().into(),
            topics: topics.collect(),
            for_ms,
            waits_for_refills: self.waits_for_refills,
        }
    }

    /// What a leader has answered for `ids`, or why it has not.
    pub fn take(&mut self, ids: &[Id], answer: Result<Vec<VerifiedTopic>, String>, now: Duration) {
        match answer {
            Ok(topics) => {
                for topic in topics {
                    for part in topic.partitions {
                        self.answered(&(topic.name.to_string(), part.partition_index), part, now);
                    }
                }
            }
            Err(why) => ids.iter().for_each(|id| self.failed(id, format!("failed: {why}"), now, false)),
        }
    }

    /// Whether the next round should wait for `PAUSE`.
    pub fn has_failing(&self) -> bool {
        self.open.values().any(|compared| compared.failing_since.is_some())
    }

    /// The open partitions as one leader's answer, from which `resumed` goes on.
    pub fn unfinished(&self) -> Vec<VerifiedTopic> {
        let topics = self.open.iter().map(|((topic, index), compared)| VerifiedTopic {
            name: TopicName(topic.clone().into()),
            partitions: vec![VerifiedPartition {
                partition_index: *index,
                unfinished: true,
                ..compared.result.clone()
            }],
        });
        topics.collect()
    }

    pub fn resumed(unfinished: Vec<VerifiedTopic>) -> Comparison {
        let ids = unfinished.iter().flat_map(|topic| {
            topic.partitions.iter().map(|part| (topic.name.to_string(), part.partition_index))
        });
        let mut comparison = Comparison::new(ids);
        comparison.take(&[], Ok(unfinished), Duration::ZERO);
        comparison
    }

    /// An answer for one partition. `now` counts from any fixed point.
    pub fn answered(&mut self, id: &Id, part: VerifiedPartition, now: Duration) {
        if part.error_code != 0 {
            let why = words::refusal("failed", part.error_code, part.error_message.as_deref());
            // These stay as they are.
            let is_final = [ErrorCode::UnknownTopicOrPartition.code(), ErrorCode::UnknownServerError.code()];
            return self.failed(id, why, now, is_final.contains(&part.error_code));
        }
        let Some(compared) = self.open.get_mut(id) else { return };
        if part.unfinished && part.until < 0 {
            // There was no time to look at it.
            return;
        }
        self.got_on |= !part.unfinished || part.to > part.from;
        compared.failing_since = None;
        let is_done = !part.unfinished;
        compared.add(part);
        if is_done && let Some(compared) = self.open.remove(id) {
            self.done.insert(id.clone(), compared);
        }
    }

    pub fn failed(&mut self, id: &Id, why: String, now: Duration, is_final: bool) {
        let Some(compared) = self.open.get_mut(id) else { return };
        let since = *compared.failing_since.get_or_insert(now);
        if is_final || now.saturating_sub(since) >= TRIED_FOR {
            compared.failure = Some(why);
            if let Some(compared) = self.open.remove(id) {
                self.done.insert(id.clone(), compared);
            }
            self.got_on = true;
        }
    }

    /// For people who wait.
    pub fn progress(&self) -> String {
        let all = self.open.len() + self.done.len();
        let records: i64 = self.open.values().chain(self.done.values()).map(|of| of.result.equal).sum();
        let begun = self.open.values().filter(|of| of.begun);
        let left: i64 = begun.map(|of| (of.result.until - of.result.to).max(0)).sum();
        let mut told =
            format!("{} of {all} partitions compared, {records} records equal so far", self.done.len());
        // Of partitions that nobody has looked at yet it is not known.
        if left > 0 {
            told += &format!(", {left} offsets left where it has begun");
        }
        told
    }
}

impl Compared {
    fn add(&mut self, part: VerifiedPartition) {
        if !self.begun {
            self.begun = true;
            self.result = part;
            return;
        }
        let whole = &mut self.result;
        whole.to = part.to.max(whole.to);
        whole.equal = whole.equal.saturating_add(part.equal);
        whole.compacted = whole.compacted.saturating_add(part.compacted);
        whole.differing = whole.differing.saturating_add(part.differing);
        whole.missing = whole.missing.saturating_add(part.missing);
        if whole.first_difference < 0 {
            whole.first_difference = part.first_difference;
        }
        (whole.unfinished, whole.until) = (part.unfinished, part.until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id() -> Id {
        ("t".to_owned(), 3)
    }

    fn part(from: i64, to: i64, until: i64) -> VerifiedPartition {
        let unfinished = to < until;
        let until = if unfinished { until } else { -1 };
        VerifiedPartition { from, to, equal: to - from, unfinished, until, ..Default::default() }
    }

    const START: Duration = Duration::ZERO;

    #[test]
    fn a_copy_that_expires_is_left_out_unless_nothing_else_is_chosen() {
        let rows = [("expires", ReasonCode::CopyExpires), ("stays", ReasonCode::SourceDeleted)];
        let partitions = rows.map(|(topic, code)| DescribedPartition {
            topic: topic.to_owned(),
            reason_codes: vec![code],
            ..Default::default()
        });
        for (asked, left, warns) in
            [("expires stays", "stays", true), ("expires", "expires", false), ("stays", "stays", false)]
        {
            let mut topics: BTreeSet<String> = asked.split(' ').map(str::to_owned).collect();
            assert_eq!(leave_out_expiring(&partitions, &mut topics).is_some(), warns, "{asked}");
            assert_eq!(Vec::from_iter(topics), [left]);
        }
    }

    #[test]
    fn parts_are_put_together_until_the_end() {
        let mut comparison = Comparison::new([id()].into_iter());
        assert_eq!(comparison.range(&id()), None);
        let not_begun = VerifiedPartition { unfinished: true, ..Default::default() };
        comparison.answered(&id(), not_begun, START);
        assert_eq!(comparison.range(&id()), None, "it begins at its start, wherever that is");
        assert!(
            !comparison.progress().contains("left"),
            "what is not known is not 0: {}",
            comparison.progress()
        );
        comparison.answered(&id(), part(5, 40, 100), START);
        let range = comparison.range(&id()).unwrap();
        assert_eq!((range.partition_index, range.from, range.until), (3, 40, 100));
        assert!(
            comparison.progress().ends_with("35 records equal so far, 60 offsets left where it has begun"),
            "{}",
            comparison.progress()
        );
        let last = VerifiedPartition { differing: 1, first_difference: 50, ..part(40, 100, 100) };
        comparison.answered(&id(), last, START);
        assert!(comparison.is_done());
        let compared = comparison.into_results().remove(&id()).unwrap();
        assert!(!compared.is_equal());
        let whole = compared.result;
        assert_eq!((whole.from, whole.to, whole.equal, whole.first_difference), (5, 100, 95, 50));
    }

    #[test]
    fn a_resumed_comparison_goes_on_where_it_stopped_and_keeps_its_counts() {
        let other = ("u".to_owned(), 0);
        let mut first = Comparison::new([id(), other.clone()].into_iter());
        first.answered(&id(), VerifiedPartition { differing: 1, ..part(5, 40, 100) }, START);
        let mut second = Comparison::resumed(first.unfinished());
        assert_eq!(second.unfinished(), first.unfinished());
        assert_eq!((second.range(&id()).map(|range| range.from), second.range(&other)), (Some(40), None));
        second.answered(&id(), part(40, 100, 100), START);
        let whole = second.into_results().remove(&id()).unwrap().result;
        assert_eq!((whole.from, whole.to, whole.equal, whole.differing), (5, 100, 95, 1));
    }

    #[test]
    fn only_two_whole_logs_are_simply_equal() {
        let table = [
            ((0, 0, 0), "equal"),
            ((0, 50, 0), "equal where compared; not compared: 50 offsets at the source"),
            ((0, 30, 1), "equal where compared; not compared: 30 offsets at the source, 1 offset here"),
            ((0, 0, -1), "equal where compared; not compared: an unknown number of offsets here"),
            ((7, 0, 0), "DIFFERENT: the copy lacks the oldest 7 offsets"),
        ];
        for ((missing_at_start, not_compared_at_source, not_compared_here), verdict) in table {
            let mut compared = Compared::default();
            let first = part(7, 9, 20);
            compared.add(VerifiedPartition {
                missing_at_start,
                not_compared_at_source,
                not_compared_here,
                ..first
            });
            // A later part takes the earlier parts for not compared.
            compared.add(VerifiedPartition { missing_at_start, not_compared_here: 2, ..part(9, 20, 20) });
            assert_eq!((&*compared.verdict(), compared.missing()), (verdict, missing_at_start));
        }
    }

    #[test]
    fn a_shorter_retention_is_told_and_hides_no_missing_record() {
        for (missing_at_start, begin) in
            [(0, "equal where compared"), (2, "DIFFERENT: the copy lacks the oldest 2 offsets")]
        {
            let mut compared = Compared::default();
            let (not_compared_at_source, not_compared_here) = (0, 0);
            compared.add(VerifiedPartition {
                missing_at_start,
                expired_here: 5,
                not_compared_at_source,
                not_compared_here,
                ..part(7, 9, 9)
            });
            let verdict =
                format!("{begin}; the retention here is shorter, so only the source has 5 older offsets");
            assert_eq!((compared.verdict(), compared.is_equal()), (verdict, missing_at_start == 0));
        }
    }

    #[test]
    fn a_comparison_without_progress_gets_more_time() {
        let mut comparison = Comparison::new([id()].into_iter());
        assert_eq!(comparison.next_slice(), FIRST_SLICE);
        comparison.answered(&id(), part(0, 0, 100), START);
        assert_eq!(comparison.next_slice(), FIRST_SLICE * 2);
        assert_eq!(comparison.next_slice(), FIRST_SLICE * 4);
        comparison.answered(&id(), part(0, 10, 100), START);
        assert_eq!(comparison.next_slice(), FIRST_SLICE);
    }

    #[test]
    fn a_moving_leader_is_waited_for_and_what_stays_broken_is_told() {
        let mut comparison = Comparison::new([id()].into_iter());
        let moved =
            VerifiedPartition { error_code: ErrorCode::NotLeaderOrFollower.code(), ..Default::default() };
        comparison.answered(&id(), moved.clone(), START);
        assert!(!comparison.is_done());
        comparison.answered(&id(), part(0, 10, 100), START);
        comparison.answered(&id(), moved.clone(), TRIED_FOR);
        assert!(!comparison.is_done(), "it got on in between");
        comparison.answered(&id(), moved, TRIED_FOR * 2);
        let compared = comparison.into_results().remove(&id()).unwrap();
        assert_eq!(
            [compared.result.equal, compared.missing()].map(|count| compared.known(count)),
            [Some(10), None]
        );
        assert!(compared.failure.is_some_and(|why| why.contains("NOT_LEADER_OR_FOLLOWER")));
    }
}
