//! After a failover both clusters take writes, so an undo or a failback works at either cluster. At the wrong cluster
//! the command cuts the records of production. These checks find the wrong cluster.

use std::collections::BTreeSet;

use cli_support::admin::gather::{MirrorLook, look_at};
use cli_support::admin::history::{self, Entry};
use cli_support::failure::Failure;
use cli_support::mirror::choice::list_mirrors;
use cli_support::session::Session;
use common::metadata::commands::UNFENCE;
use common::words;
use protocol::ApiKey;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::mirror_commands::HistoryEntry;

use super::history::{is_reopening, was_during_failback};

/// What one cluster has copied from the other cluster.
#[derive(Default)]
pub struct Past {
    other_cluster_id: String,
    pub mirrors: Vec<MirrorLook>,
    /// Also those of a deleted mirror with the same name, because the new mirror lists the topics of that mirror.
    releases: Vec<HistoryEntry>,
    /// The releases of deleted mirrors. The history does not tell their sources.
    of_deleted: Vec<HistoryEntry>,
    /// The permanent fences that were lifted by force. They count with and without a mirror.
    reopenings: Vec<HistoryEntry>,
    /// The fences that switchovers have set here for the other cluster.
    fences: Vec<HistoryEntry>,
}

pub fn unchecked(failure: Failure, cluster: &str) -> Failure {
    let text = |why| {
        format!(
            "{why}. Without the history of {cluster} the command cannot tell which cluster took over \
             last. Nothing was changed. If you are sure where production runs, give --force and --topic"
        )
    };
    match failure {
        Failure::Refused(why) => Failure::Refused(text(why)),
        Failure::TimedOut(why) => Failure::TimedOut(text(why)),
        other => other,
    }
}

pub fn writable(look: &MirrorLook) -> BTreeSet<&str> {
    look.partitions.iter().filter(|one| one.writable).map(|one| one.topic.as_str()).collect()
}

impl Past {
    async fn without_history(session: &mut Session, other_cluster_id: &str) -> Result<Past, Failure> {
        let mut past = Past { other_cluster_id: other_cluster_id.to_owned(), ..Past::default() };
        for mirror in list_mirrors(session).await? {
            if mirror.source_cluster_id.as_deref() == Some(other_cluster_id) {
                past.mirrors.push(look_at(session, &mirror.mirror_name, NO_CUTS).await?);
            }
        }
        Ok(past)
    }

    /// For a command that has no `--force`. Apache Kafka has copied nothing.
    pub async fn read_if_kept(session: &mut Session, other_cluster_id: &str) -> Result<Past, Failure> {
        let mut past = match Past::without_history(session, other_cluster_id).await {
            Err(_) if session.lacks(ApiKey::ListMirrors) => return Ok(Past::default()),
            past => past?,
        };
        past.take_history(history::read_if_kept(session, None).await?);
        Ok(past)
    }

    /// With `force`, the command goes on without a history that it cannot read.
    pub async fn read(session: &mut Session, other_cluster_id: &str, force: bool) -> Result<Past, Failure> {
        let mut past = Past::without_history(session, other_cluster_id).await?;
        let entries = history::read_if_kept(session, None).await;
        let name = session.site().name();
        match entries {
            Ok(entries) => past.take_history(entries),
            Err(failure) if force => eprintln!("warning: the history of {name} is not known: {failure}"),
            Err(failure) => return Err(unchecked(failure, name)),
        }
        Ok(past)
    }

    /// `entries` has the oldest first.
    fn take_history(&mut self, entries: Vec<Entry>) {
        let mut deleted = BTreeSet::new();
        for entry in entries.into_iter().rev() {
            let mirror = entry.told.mirror_name.to_string();
            if &*entry.told.verb == "delete" {
                deleted.insert(mirror);
            } else if &*entry.told.verb == "fence" && self.is_for_other(&entry.told) {
                self.fences.push(entry.told);
            } else if is_reopening(&entry) {
                self.reopenings.push(entry.told);
            } else if history::is_release(&entry) {
                if deleted.contains(&mirror) {
                    self.of_deleted.push(entry.told.clone());
                }
                if self.mirrors.iter().any(|look| *look.head.mirror_name == *mirror) {
                    self.releases.push(entry.told);
                }
            }
        }
    }

    /// A fence for a third cluster says nothing about the other cluster, even if both mirrors have the same name.
    fn is_for_other(&self, told: &HistoryEntry) -> bool {
        told.peer_cluster_id.as_str() == self.other_cluster_id
    }

    /// The reopenings whose fence was for a mirror of `copy`, which is the other cluster.
    fn reopenings_against(&self, copy: &Past) -> Vec<&HistoryEntry> {
        let is_of_copy = |told: &&HistoryEntry| {
            self.is_for_other(told)
                && copy.mirrors.iter().any(|look| *look.head.mirror_name == *told.mirror_name)
        };
        self.reopenings.iter().filter(is_of_copy).collect()
    }

    /// The topics that this cluster has opened by force, and that `copy` has taken over from this cluster.
    pub fn reopened(&self, copy: &Past) -> BTreeSet<String> {
        let reopenings = self.reopenings_against(copy);
        let taken_over = copy.mirrors.iter().flat_map(writable);
        taken_over
            .filter(|topic| released(reopenings.iter().copied(), topic).surely_ms.is_some())
            .map(str::to_owned)
            .collect()
    }

    /// Whether one of the topics is writable here only for a drill.
    pub fn is_in_drill(&self, topics: &BTreeSet<String>) -> bool {
        self.mirrors.iter().any(|look| {
            let Some(drill) = &look.head.drill else { return false };
            look.partitions
                .iter()
                .any(|one| topics.contains(&one.topic) && drill.topics.contains(&one.topic_id))
        })
    }

    /// The newest entry that has surely made the topic writable here.
    fn last_opening(&self, topic: &str) -> Option<&HistoryEntry> {
        let all = self.releases.iter().chain(&self.of_deleted).chain(&self.reopenings);
        all.filter(|told| history::has_released(told, topic) == Some(true)).max_by_key(|told| told.at_ms)
    }

    /// A stalled switchover can take over at `copy` after `unfence --force` has opened this cluster. Its release is
    /// then the newest, but production may run here. A switchover that began later has set a new fence.
    fn was_overtaken(&self, copy: &Past, topic: &str) -> bool {
        let reopening = self.last_opening(topic).filter(|told| &*told.verb == UNFENCE);
        let release = copy.last_opening(topic).filter(|told| &*told.verb == "switchover");
        let (Some(reopening), Some(release)) = (reopening, release) else { return false };
        let follows =
            |told: &HistoryEntry| told.mirror_name == reopening.mirror_name && told.at_ms >= reopening.at_ms;
        follows(release) && !self.fences.iter().any(follows)
    }

    /// Any topic counts: a topic that clients created here after the take-over has no release here.
    fn has_taken_over(&self) -> bool {
        !(self.releases.is_empty() && self.of_deleted.is_empty() && self.reopenings.is_empty())
    }

    fn topics(&self) -> BTreeSet<&str> {
        self.mirrors.iter().flat_map(|look| &look.partitions).map(|one| one.topic.as_str()).collect()
    }
}

/// When a topic was released last. The times differ if a later entry cannot tell whether it had the topic.
#[derive(Default)]
struct Released {
    surely_ms: Option<i64>,
    perhaps_ms: Option<i64>,
    /// The last release during a failback.
    during_failback_ms: Option<i64>,
}

impl Released {
    /// Whether the newest release may only have given up a failback. Production would then still run at the `other`
    /// cluster.
    fn may_give_up(&self, other: &Released) -> bool {
        self.during_failback_ms.is_some() && self.during_failback_ms >= self.surely_ms.max(other.surely_ms)
    }
}

fn released<'a>(releases: impl IntoIterator<Item = &'a HistoryEntry>, topic: &str) -> Released {
    let mut last = Released::default();
    for told in releases {
        let has = history::has_released(told, topic);
        last.surely_ms = last.surely_ms.max((has == Some(true)).then_some(told.at_ms));
        last.perhaps_ms = last.perhaps_ms.max((has != Some(false)).then_some(told.at_ms));
        if has == Some(true) && was_during_failback(told) {
            last.during_failback_ms = last.during_failback_ms.max(Some(told.at_ms));
        }
    }
    last
}

/// The causes of `Objections::doubtful`, for the operator.
pub const DOUBTS: &str = "a failover came before a failback had ended, a switchover took over after `unfence \
                          --force`, or an old entry names only its first topics";

/// The topics that speak against a failback at this cluster.
#[derive(Default)]
pub struct Objections<'a> {
    /// This cluster has taken over last.
    pub later_here: Vec<&'a str>,
    /// The answer depends on a failover during a failback, on a late switchover, or on an entry that cannot tell
    /// whether it had the topic.
    pub doubtful: Vec<&'a str>,
    /// A history lacks the release.
    pub unknown: Vec<&'a str>,
}

#[derive(PartialEq)]
enum Last {
    Here,
    There,
    Unknown,
}

pub fn taken_over_here<'a>(
    ours: &'a Past,
    theirs: &Past,
    topics: &'a BTreeSet<String>,
    is_here: impl Fn(&str) -> bool,
) -> Objections<'a> {
    let mut candidates: BTreeSet<&str> = ours.mirrors.iter().flat_map(writable).collect();
    candidates.retain(|topic| topics.is_empty() || topics.contains(*topic));
    let in_mirrors = ours.topics();
    candidates.extend(
        topics.iter().map(String::as_str).filter(|topic| !in_mirrors.contains(topic) && is_here(topic)),
    );
    // A deleted mirror there speaks for the failback only if its entry shows that it had topics of the failback.
    let is_related = |told: &&HistoryEntry| {
        history::surely_released(told).iter().any(|name| topics.contains(name.as_str()))
    };
    let related: Vec<&HistoryEntry> = theirs.of_deleted.iter().filter(is_related).collect();
    // Each reopening here counts, because it only speaks against the failback.
    let reopenings = theirs.reopenings_against(ours);
    let copied = theirs.topics();
    let mut objections = Objections::default();
    for topic in candidates {
        // A release counts also if the topic has since moved to a mirror from a third cluster.
        let of_deleted = ours.of_deleted.iter().filter(|_| !in_mirrors.contains(topic));
        let here = released(ours.releases.iter().chain(of_deleted).chain(&ours.reopenings), topic);
        let of_deleted = related.iter().copied().filter(|_| !copied.contains(topic));
        let there =
            released(theirs.releases.iter().chain(of_deleted).chain(reopenings.iter().copied()), topic);
        let last = |here_ms: Option<i64>, there_ms: Option<i64>| match (here_ms, there_ms) {
            (None, _) if !in_mirrors.contains(topic) => Last::There,
            (Some(here_ms), Some(there_ms)) if here_ms <= there_ms => Last::There,
            (None, _) | (_, None) if copied.contains(topic) => Last::Unknown,
            _ => Last::Here,
        };
        let at_best = last(here.surely_ms, there.perhaps_ms);
        let is_sure = at_best == last(here.perhaps_ms, there.surely_ms)
            && at_best == last(here.perhaps_ms, there.perhaps_ms);
        let is_late = ours.was_overtaken(theirs, topic) || theirs.was_overtaken(ours, topic);
        let may_give_up = (here.may_give_up(&there) && theirs.has_taken_over())
            || (there.may_give_up(&here) && ours.has_taken_over());
        match at_best {
            _ if is_late || may_give_up || !is_sure => objections.doubtful.push(topic),
            Last::Here => objections.later_here.push(topic),
            Last::Unknown => objections.unknown.push(topic),
            Last::There => {}
        }
    }
    objections
}

/// The command goes on as if the cluster `production` took over last.
pub fn warn_of_unknown(unknown: Vec<&str>, production: &str) {
    if !unknown.is_empty() {
        let unknown = words::some_of(unknown);
        eprintln!(
            "warning: no history tells which cluster took over last: {unknown}. Production must run at {production}"
        );
    }
}

#[cfg(test)]
mod tests {
    use cli_support::admin::text;
    use kagami_mirror::topics::partitions::DescribedPartition;

    use super::*;

    /// Each line is `at_ms verb topics...`. With `is_exact`, an entry has the list of its releases. The verb `give-up`
    /// stands for a failover during a failback.
    fn entries(lines: &[&str], is_exact: bool) -> Vec<Entry> {
        let entry = |line: &&str| {
            let words: Vec<&str> = line.split(' ').collect();
            let (at_ms, mut topics) =
                (words[0].parse().unwrap(), Vec::from_iter(words[2..].iter().map(|name| text(name))));
            let released = is_exact.then(|| topics.clone());
            topics.truncate(10);
            let (verb, detail) = match words[1] {
                "give-up" => (text("failover"), text(common::metadata::commands::DURING_FAILBACK)),
                verb => (text(verb), text("")),
            };
            let mirror_name = text("dr");
            Entry::from(HistoryEntry {
                at_ms,
                verb,
                detail,
                topics,
                released,
                mirror_name,
                ..Default::default()
            })
        };
        lines.iter().map(entry).collect()
    }

    /// The mirror of the lines does not exist now.
    fn past(lines: &[&str], is_exact: bool) -> Past {
        let mut past = Past::default();
        past.take_history(entries(lines, is_exact));
        past
    }

    /// The mirror of the lines exists, and its topic `t` is writable.
    fn with_mirror(lines: &[&str]) -> Past {
        let partition = DescribedPartition { topic: "t".to_owned(), writable: true, ..Default::default() };
        let mut look = MirrorLook { partitions: vec![partition], ..Default::default() };
        look.head.mirror_name = text("dr");
        let mut past = Past { mirrors: vec![look], ..Past::default() };
        past.take_history(entries(lines, true));
        past
    }

    /// What the failback of topic `t` finds at each of the two clusters.
    fn both_ways(one: &Past, other: &Past) -> [&'static str; 2] {
        let topics = BTreeSet::from(["t".to_owned()]);
        [(one, other), (other, one)].map(|(ours, theirs)| {
            let found = taken_over_here(ours, theirs, &topics, |_| true);
            let lists =
                [(found.later_here, "later"), (found.doubtful, "doubtful"), (found.unknown, "unknown")];
            lists.iter().find(|(list, _)| !list.is_empty()).map_or("passes", |(_, word)| *word)
        })
    }

    #[test]
    fn a_failback_that_was_given_up_does_not_turn_the_direction() {
        let (berlin, given_up) = (with_mirror(&["5 failover t"]), with_mirror(&["7 give-up t"]));
        assert_eq!(both_ways(&given_up, &berlin), ["doubtful"; 2]);
        assert_eq!(both_ways(&past(&["7 give-up t", "8 delete"], true), &berlin), ["doubtful"; 2]);
        // A later release at either cluster ends the doubt.
        assert_eq!(both_ways(&with_mirror(&["7 give-up t", "9 failover t"]), &berlin), ["later", "passes"]);
        assert_eq!(both_ways(&given_up, &with_mirror(&["9 failover t"])), ["passes", "later"]);
        assert_eq!(both_ways(&with_mirror(&["7 failover t", "7 give-up u"]), &berlin), ["later", "passes"]);
        // The other cluster has never taken over, so there was no failback to give up.
        assert_eq!(both_ways(&given_up, &Past::default()), ["later", "passes"]);
    }

    #[test]
    fn a_failback_that_was_given_up_does_not_turn_the_direction_of_a_topic_that_it_created() {
        let mut berlin = with_mirror(&["5 failover older"]);
        berlin.mirrors[0].partitions[0].topic = "older".to_owned();
        for berlin in [berlin, past(&["5 failover older", "6 delete"], true)] {
            assert_eq!(both_ways(&with_mirror(&["7 give-up t"]), &berlin), ["doubtful"; 2]);
            assert_eq!(both_ways(&with_mirror(&["7 failover t"]), &berlin), ["later", "passes"]);
            assert_eq!(both_ways(&Past::default(), &berlin), ["passes"; 2]);
        }
    }

    #[test]
    fn a_mirror_that_was_made_again_under_its_name_keeps_the_direction() {
        let again = with_mirror(&["5 failover t", "6 delete", "7 create"]);
        assert_eq!(both_ways(&again, &with_mirror(&["3 failover t"])), ["later", "passes"]);
        assert_eq!(both_ways(&again, &with_mirror(&["9 failover t"])), ["passes", "later"]);
    }

    #[test]
    fn a_topic_that_moved_to_a_mirror_from_a_third_cluster_keeps_the_direction() {
        let moved = |line: &str| {
            let mut past = with_mirror(&[line]);
            past.mirrors[0].partitions.clear();
            past
        };
        let berlin = moved("5 failover t");
        for paris in [Past::default(), with_mirror(&["3 switchover t"]), moved("3 switchover t")] {
            assert_eq!(both_ways(&berlin, &paris), ["later", "passes"]);
        }
        for paris in [with_mirror(&["7 switchover t"]), moved("7 switchover t")] {
            assert_eq!(both_ways(&berlin, &paris), ["passes", "later"]);
        }
        assert_eq!(both_ways(&moved("5 failover other"), &Past::default()), ["passes"; 2]);
    }

    /// Whether topic `t` was taken over here last, and whether that is in doubt.
    fn judged(here: &[&str], there: &[&str], is_exact: bool) -> (bool, bool) {
        let topics = BTreeSet::from(["new".to_owned(), "t".to_owned()]);
        let (ours, theirs) = (past(here, is_exact), past(there, is_exact));
        let objections = taken_over_here(&ours, &theirs, &topics, |topic| topic == "t");
        (objections.later_here == ["t"], objections.doubtful == ["t"])
    }

    #[test]
    fn the_failover_of_a_deleted_mirror_still_tells_who_took_over_last() {
        let cases: [(&[&str], &[&str], bool); 7] = [
            (&["5 failover t", "6 delete"], &[], true),
            (&["5 failover z y x w v u a b c d t", "6 delete"], &[], true),
            (&["5 failover other", "6 delete"], &[], false),
            (&["5 add t", "6 delete"], &[], false),
            (&["5 failover t", "6 delete"], &["3 failover t", "9 delete"], true),
            (&["5 failover t", "6 delete"], &["7 failover a b c d e f g h i j t", "9 delete"], false),
            (&["5 failover t", "6 delete"], &["7 failover a b c d e f g h i j", "9 delete"], true),
        ];
        for (here, there, expected) in cases {
            assert_eq!(judged(here, there, true), (expected, false), "{here:?} {there:?}");
        }
    }

    #[test]
    fn a_fence_that_was_lifted_by_force_is_a_change_of_sides() {
        let taken_over = ["5 switchover t", "9 delete"];
        assert_eq!(judged(&["7 unfence t"], &taken_over, true), (true, false));
        // The history does not tell the source of a deleted mirror, so the fence may have been for a third cluster.
        assert_eq!(judged(&taken_over, &["7 unfence t"], true), (true, false));
        for harmless in ["7 unfence", "7 unfence other"] {
            assert_eq!(judged(&[harmless], &taken_over, true), (false, false), "{harmless}");
            assert_eq!(judged(&taken_over, &[harmless], true), (true, false), "{harmless}");
        }
    }

    #[test]
    fn a_switchover_outranks_a_reopening_only_with_a_new_fence() {
        let taken_over = ["5 switchover t", "9 delete"];
        let stalled = ["2 fence", "3 unfence t"];
        assert_eq!(judged(&stalled, &taken_over, true), (false, true));
        assert_eq!(judged(&taken_over, &stalled, true), (false, true));
        let fenced_again = ["2 fence", "3 unfence t", "4 fence"];
        assert_eq!(judged(&fenced_again, &taken_over, true), (false, false));
        assert_eq!(judged(&taken_over, &fenced_again, true), (true, false));
        // A later failover at either cluster ends the doubt.
        assert_eq!(judged(&stalled, &["5 switchover t", "7 failover t", "9 delete"], true), (false, false));
        assert_eq!(judged(&["3 unfence t", "7 failover t", "9 delete"], &taken_over, true), (true, false));
    }

    #[test]
    fn a_fence_for_a_third_cluster_is_no_new_fence() {
        let fence = |peer: &str| {
            Entry::from(HistoryEntry {
                verb: text("fence"),
                peer_cluster_id: text(peer),
                ..Default::default()
            })
        };
        let mut paris = Past { other_cluster_id: "berlin".to_owned(), ..Past::default() };
        paris.take_history(vec![fence("rome"), fence("berlin")]);
        assert_eq!(Vec::from_iter(paris.fences.iter().map(|told| told.peer_cluster_id.as_str())), ["berlin"]);
    }

    #[test]
    fn a_reopening_counts_only_against_the_cluster_of_its_fence() {
        let topics = BTreeSet::from(["t".to_owned()]);
        for (mirror, peer, unfence, counts) in [
            ("dr", "berlin", "7 unfence t", true),
            ("dr", "rome", "7 unfence t", false),
            ("other", "berlin", "7 unfence t", false),
            ("dr", "berlin", "7 unfence u", false),
        ] {
            let partition =
                DescribedPartition { topic: "t".to_owned(), writable: true, ..Default::default() };
            let mut look = MirrorLook { partitions: vec![partition], ..Default::default() };
            look.head.mirror_name = text(mirror);
            let release = HistoryEntry { at_ms: 5, released: Some(vec![text("t")]), ..Default::default() };
            let berlin = Past { mirrors: vec![look], releases: vec![release], ..Past::default() };
            let mut paris = Past { other_cluster_id: "berlin".to_owned(), ..past(&[unfence], true) };
            paris.reopenings[0].peer_cluster_id = text(peer);
            let objections = taken_over_here(&berlin, &paris, &topics, |_| true);
            assert_eq!(objections.later_here.is_empty(), counts, "{mirror} {peer} {unfence}");
            assert_eq!(paris.reopened(&berlin).contains("t"), counts, "{mirror} {peer} {unfence}");
        }
    }

    #[test]
    fn a_later_command_for_many_other_topics_does_not_turn_the_direction() {
        let old = ["3 switchover t", "8 switchover a b c d e f g h i j", "9 delete"];
        let production = ["5 failover t", "9 delete"];
        assert_eq!(judged(&old, &production, true), (false, false));
        assert_eq!(judged(&production, &old, true), (true, false));
        assert_eq!(judged(&old, &production, false), (false, true));
        // The doubtful entry of a deleted mirror there counts for nothing, so this failback is refused too.
        assert_eq!(judged(&production, &old, false), (true, false));
    }
}
