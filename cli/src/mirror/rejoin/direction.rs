//! After a failover both clusters take writes, so an undo or a failback works at either cluster. At the wrong cluster
//! the command cuts the records of production. These checks find the wrong cluster.

use std::collections::BTreeSet;

use protocol::mirror::cut_detail::NO_CUTS;

use crate::failure::Failure;
use crate::mirror::choice::list_mirrors;
use crate::mirror::gather::{MirrorLook, look_at};
use crate::mirror::history::{self, Entry};
use crate::session::Session;
use crate::{output, words};

/// An entry of the history names at most so many of its topics.
const NAMED_TOPICS: usize = 10;

/// What one cluster has copied from the other cluster.
#[derive(Default)]
pub struct Past {
    pub mirrors: Vec<MirrorLook>,
    releases: Vec<Entry>,
}

/// The commands that may have made topics writable, oldest first. Empty if the history cannot be read.
async fn releases(session: &mut Session, mirror: &str) -> Vec<Entry> {
    let mut entries = history::read(session, Some(mirror)).await.unwrap_or_default();
    entries.retain(history::is_release);
    entries
}

fn writable(look: &MirrorLook) -> BTreeSet<&str> {
    look.partitions.iter().filter(|one| one.writable).map(|one| one.topic.as_str()).collect()
}

impl Past {
    pub async fn read(session: &mut Session, other_cluster_id: &str) -> Result<Past, Failure> {
        let mut past = Past::default();
        for mirror in list_mirrors(session).await? {
            if mirror.source_cluster_id.as_deref() == Some(other_cluster_id) {
                past.mirrors.push(look_at(session, &mirror.mirror_name, NO_CUTS).await?);
                past.releases.extend(releases(session, &mirror.mirror_name).await);
            }
        }
        Ok(past)
    }

    fn released_ms(&self, topic: &str) -> Option<i64> {
        let entries = self.releases.iter().map(|entry| &entry.told);
        let own = entries.filter(|told| {
            told.topics.len() >= NAMED_TOPICS || told.topics.iter().any(|name| name.as_str() == topic)
        });
        own.map(|told| told.at_ms).max()
    }
}

/// `topics` is empty if the other cluster has copied nothing from here.
pub fn check_failback(
    (here, ours): (&Session, &Past),
    (there, theirs): (&Session, &Past),
    topics: &BTreeSet<String>,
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
    let copied: BTreeSet<&str> =
        theirs.mirrors.iter().flat_map(|look| &look.partitions).map(|one| one.topic.as_str()).collect();
    let (mut later_here, mut unknown) = (Vec::new(), Vec::new());
    for topic in
        ours.mirrors.iter().flat_map(writable).filter(|topic| topics.is_empty() || topics.contains(*topic))
    {
        match ours.released_ms(topic).zip(theirs.released_ms(topic)) {
            _ if !copied.contains(topic) => later_here.push(topic),
            Some((here_ms, there_ms)) if here_ms > there_ms => later_here.push(topic),
            Some(_) => {}
            None => unknown.push(topic),
        }
    }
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
    if is_all && releases(session, mirror).await.last().is_some_and(|entry| &*entry.told.verb == "drill") {
        return Err(Failure::refused(format!(
            "the drill is over. These topics had a real failover before the drill: {real}. Nothing was changed. To \
             undo that failover too, name the topics with --topic"
        )));
    }
    eprintln!(
        "warning: the failover of these topics was no drill: {real}. If production runs at {}, an undo cuts its \
         records. Then you need `kagami runbook failback`",
        session.site().name()
    );
    Ok(())
}
