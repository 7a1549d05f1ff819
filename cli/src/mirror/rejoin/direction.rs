//! After a failover both clusters take writes, so an undo or a failback works at either cluster. At the wrong cluster
//! the command cuts the records of production. These checks find the wrong cluster.

use std::collections::{BTreeMap, BTreeSet};

use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::mirror_commands::HistoryEntry;

use crate::failure::Failure;
use crate::mirror::choice::list_mirrors;
use crate::mirror::gather::{MirrorLook, look_at};
use crate::mirror::history::{self, Entry};
use crate::session::Session;
use crate::{output, words};

/// What one cluster has copied from the other cluster.
#[derive(Default)]
pub struct Past {
    pub mirrors: Vec<MirrorLook>,
    releases: Vec<HistoryEntry>,
    /// The releases of deleted mirrors. The history does not tell their sources.
    of_deleted: Vec<HistoryEntry>,
}

/// The commands that may have made topics writable, oldest first.
async fn releases(session: &mut Session, mirror: &str) -> Result<Vec<Entry>, Failure> {
    let mut entries = history::read_if_kept(session, Some(mirror)).await?;
    entries.retain(history::is_release);
    Ok(entries)
}

fn unchecked(failure: Failure, cluster: &str) -> Failure {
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

fn writable(look: &MirrorLook) -> BTreeSet<&str> {
    look.partitions.iter().filter(|one| one.writable).map(|one| one.topic.as_str()).collect()
}

impl Past {
    /// With `force`, the command goes on without a history that it cannot read.
    pub async fn read(session: &mut Session, other_cluster_id: &str, force: bool) -> Result<Past, Failure> {
        let mut past = Past::default();
        for mirror in list_mirrors(session).await? {
            if mirror.source_cluster_id.as_deref() == Some(other_cluster_id) {
                past.mirrors.push(look_at(session, &mirror.mirror_name, NO_CUTS).await?);
            }
        }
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
            } else if history::is_release(&entry) {
                if deleted.contains(&mirror) {
                    self.of_deleted.push(entry.told);
                } else if self.mirrors.iter().any(|look| *look.head.mirror_name == *mirror) {
                    self.releases.push(entry.told);
                }
            }
        }
    }

    pub fn failed_over_ms(&self, topics: &[String]) -> BTreeMap<String, i64> {
        times_of(&self.releases, topics)
    }

    fn topics(&self) -> BTreeSet<&str> {
        self.mirrors.iter().flat_map(|look| &look.partitions).map(|one| one.topic.as_str()).collect()
    }
}

fn released_ms<'a>(releases: impl IntoIterator<Item = &'a HistoryEntry>, topic: &str) -> Option<i64> {
    releases.into_iter().filter(|told| history::may_name(told, topic)).map(|told| told.at_ms).max()
}

fn times_of(releases: &[HistoryEntry], topics: &[String]) -> BTreeMap<String, i64> {
    topics.iter().filter_map(|topic| Some((topic.clone(), released_ms(releases, topic)?))).collect()
}

/// A topic without a time gets the warning of tombstones, so a history that cannot be read hides nothing.
pub async fn failed_over_ms(session: &mut Session, mirror: &str, topics: &[String]) -> BTreeMap<String, i64> {
    let releases = releases(session, mirror).await.unwrap_or_default();
    let releases: Vec<_> = releases.into_iter().map(|entry| entry.told).collect();
    times_of(&releases, topics)
}

/// The topics that this cluster has taken over last, and the topics for which no history tells that.
fn taken_over_here<'a>(
    ours: &'a Past,
    theirs: &Past,
    topics: &'a BTreeSet<String>,
    is_here: impl Fn(&str) -> bool,
) -> (Vec<&'a str>, Vec<&'a str>) {
    let mut released: BTreeSet<&str> = ours.mirrors.iter().flat_map(writable).collect();
    released.retain(|topic| topics.is_empty() || topics.contains(*topic));
    let in_mirrors = ours.topics();
    let without_mirror = topics.iter().map(String::as_str).filter(|topic| !in_mirrors.contains(topic));
    released.extend(
        without_mirror.filter(|topic| is_here(topic) && released_ms(&ours.of_deleted, topic).is_some()),
    );
    // A deleted mirror there speaks for the failback only if its entry shows that it had topics of the failback.
    let is_related = |told: &&HistoryEntry| told.topics.iter().any(|name| topics.contains(name.as_str()));
    let related: Vec<&HistoryEntry> = theirs.of_deleted.iter().filter(is_related).collect();
    let copied = theirs.topics();
    let (mut later_here, mut unknown) = (Vec::new(), Vec::new());
    for topic in released {
        let here_ms = match in_mirrors.contains(topic) {
            true => released_ms(&ours.releases, topic),
            false => released_ms(&ours.of_deleted, topic),
        };
        let there_ms = match copied.contains(topic) {
            true => released_ms(&theirs.releases, topic),
            false => released_ms(related.iter().copied(), topic),
        };
        match here_ms.zip(there_ms) {
            Some((here_ms, there_ms)) if here_ms > there_ms => later_here.push(topic),
            Some(_) => {}
            None if copied.contains(topic) => unknown.push(topic),
            None => later_here.push(topic),
        }
    }
    (later_here, unknown)
}

/// `topics` is empty if the other cluster has copied nothing from here.
pub fn check_failback(
    (here, ours): (&Session, &Past),
    (there, theirs): (&Session, &Past),
    topics: &BTreeSet<String>,
    is_here: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    let (name, other) = (here.site().name(), there.site().name());
    for look in &theirs.mirrors {
        let Some(drill) = &look.head.drill else { continue };
        if look
            .partitions
            .iter()
            .any(|one| topics.contains(&one.topic) && drill.topics.contains(&one.topic_id))
        {
            let status = output::next(format!("kagami status {}", there.site().flags()));
            return Err(Failure::refused(format!(
                "{other} is only in a drill, so a failback would cut the records of production at {name}. Nothing was \
                 changed. End the drill, or make its failover final. Look: {status}"
            )));
        }
    }
    let (later_here, unknown) = taken_over_here(ours, theirs, topics, is_here);
    if !unknown.is_empty() {
        let unknown = words::some_of(unknown);
        eprintln!(
            "warning: no history tells which cluster took over last: {unknown}. Production must run at {other}"
        );
    }
    if later_here.is_empty() {
        return Ok(());
    }
    let swapped =
        format!("kagami mirror failback {} {} --dry-run", there.site().flags(), here.site().as_from());
    Err(Failure::refused(format!(
        "the last known change of sides made {name} writable: {}. This failback would cut what clients wrote at {name} \
         since then. Nothing was changed. If production runs at {other}, give --force and --topic. If production runs \
         at {name}: {}",
        words::some_of(later_here),
        output::next(swapped)
    )))
}

/// `is_all`: the operator has named no topics.
pub async fn check_undo(
    session: &mut Session,
    mirror: &str,
    topics: &[String],
    is_all: bool,
) -> Result<(), Failure> {
    let mut look = look_at(session, mirror, NO_CUTS).await?;
    let drilled = look.head.drill.take().map(|drill| drill.topics).unwrap_or_default();
    look.partitions.retain(|one| topics.contains(&one.topic) && !drilled.contains(&one.topic_id));
    let real = words::some_of(writable(&look));
    if real.is_empty() {
        return Ok(());
    }
    // The same command line has ended the drill, and has left these topics alone. A repetition must not do more.
    if is_all && releases(session, mirror).await?.last().is_some_and(|entry| &*entry.told.verb == "drill") {
        return Err(Failure::refused(format!(
            "the drill is over. These topics had a real failover before the drill: {real}. Nothing was changed. To \
             undo that failover too, name the topics with --topic"
        )));
    }
    eprintln!(
        "warning: the failover of these topics was no drill: {real}. If production runs at {}, an undo cuts its \
         records. In that case do not undo. If the source runs Kagami, follow `kagami runbook failback`",
        session.site().name()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::change::text;

    /// Each line is `at_ms verb topics...`, of a mirror that does not exist now.
    fn past(lines: &[&str]) -> Past {
        let entry = |line: &&str| {
            let words: Vec<&str> = line.split(' ').collect();
            let (at_ms, topics) =
                (words[0].parse().unwrap(), words[2..].iter().map(|name| text(name)).collect());
            let (verb, mirror_name) = (text(words[1]), text("dr"));
            Entry::from(HistoryEntry { at_ms, verb, topics, mirror_name, ..Default::default() })
        };
        let mut past = Past::default();
        past.take_history(lines.iter().map(entry).collect());
        past
    }

    #[test]
    fn the_failover_of_a_deleted_mirror_still_tells_who_took_over_last() {
        let topics = BTreeSet::from(["new".to_owned(), "t".to_owned()]);
        let cases: [(&[&str], &[&str], &[&str]); 7] = [
            (&["5 failover t", "6 delete"], &[], &["t"]),
            (&["5 failover a b c d e f g h i j", "6 delete"], &[], &["t"]),
            (&["5 failover other", "6 delete"], &[], &[]),
            (&["5 add t", "6 delete"], &[], &[]),
            (&["5 failover t", "6 delete"], &["3 failover t", "9 delete"], &["t"]),
            (&["5 failover t", "6 delete"], &["7 failover t", "9 delete"], &[]),
            (&["5 failover t", "6 delete"], &["7 failover a b c d e f g h i j", "9 delete"], &["t"]),
        ];
        for (here, there, expected) in cases {
            let (ours, theirs) = (past(here), past(there));
            let (later_here, _) = taken_over_here(&ours, &theirs, &topics, |topic| topic == "t");
            assert_eq!(later_here, expected, "{here:?} {there:?}");
        }
    }
}
