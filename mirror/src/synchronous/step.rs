//! PURE: what a mirror's coordinator does next to bring both clusters to the wanted synchronous mode: send its request
//! to the source, wait for the copy to catch up, or report to the controller. It reads the metadata before it asks, so
//! each answer is as new as the request. Each report names its request, so a late report changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::synchronous::SyncSettings;
use common::config::mirror::topics::has_active_patterns;
use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::synchronous::{SyncMode, SyncRequest};
use common::metadata::witness::{Agreement, Mode, Offer};
use protocol::mirror::synchronous::{
    DescribedHeldTopic, DescribedHold, PatternState, TopicProgress, WantedHold, WitnessTerm,
};
use uuid::Uuid;

use super::copies;
use super::report::SyncReport;
use crate::reason::{Reason, ReasonCode};
use crate::sides::covered_topics::{Fit, Fitting, patterns_of_request};
use crate::synchronous::witness::sync_period::has_failed_over;

/// What the source's controller has answered.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    Hold(Option<DescribedHold>),
    /// Why not. For example, the source is Apache Kafka.
    CannotHold(String),
}

#[derive(Clone, Debug)]
pub struct Seen {
    /// By a steady clock, after the leaders have answered.
    pub now_ms: i64,
    pub source: Source,
    /// The progress of this cluster's leaders, each with the request that the leader knew.
    pub leaders: Vec<(i64, TopicProgress)>,
    /// The source may have partitions that the copy lacks yet.
    pub source_partitions: BTreeMap<TopicId, i32>,
    /// Under this hold, each transaction coordinator of the source has completed the commits from before the hold.
    pub older_commits_ended: Option<i64>,
    /// The age of the newest full round of group offsets. `i64::MAX`: the mirror copies no groups.
    pub offsets_round_began_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    Send(WantedHold),
    Report(SyncReport),
    /// A full round of group offsets must begin.
    AwaitOffsets,
    Wait(Reason),
    /// Both clusters agree.
    Rest,
}

/// A new coordinator may begin with nothing.
#[derive(Clone, Debug, Default)]
pub struct Coordinator {
    /// The request under which all partitions have caught up, and when that became known.
    caught_up: Option<(i64, i64)>,
}

/// A lift matters until the last release of a failover.
pub fn needs_source(image: &MetadataImage, request: &SyncRequest) -> bool {
    !request.is_accepted
        || request.topics.iter().any(|(id, association)| {
            image.topic_by_id(*id).is_some_and(|topic| {
                topic.mirror.as_ref().is_some_and(|of| of.association == *association)
                    && (0..topic.partitions.len() as i32).any(|index| !topic.is_writable(index))
            })
        })
}

/// Whether `next` needs more than the answer of the source.
pub fn is_joining(image: &MetadataImage, mirror: &str) -> bool {
    image.synchronous.requests.get(mirror).is_some_and(|request| {
        copies(image, &request.topics).next().is_some()
            && image.synchronous.in_sync.get(mirror).is_none_or(|proven| proven.request_id != request.id)
    })
}

impl Coordinator {
    pub fn next(&mut self, image: &MetadataImage, mirror: &str, seen: &Seen) -> Next {
        let hold = match &seen.source {
            Source::Hold(hold) => hold.as_ref(),
            Source::CannotHold(_) => None,
        };
        let (request, hold_id) = (image.synchronous.requests.get(mirror), hold.map(|hold| hold.id));
        let period = hold.and_then(|hold| hold.witness.as_ref()).map(|wire| Agreement::of_wire(wire).term);
        let lost =
            Next::Report(SyncReport::HoldLost { request_id: request.map(|it| it.id), hold_id, term: period });
        let Some(request) = request.filter(|request| needs_source(image, request)) else {
            // Either cluster may have been restored to an earlier time.
            let waits = hold.is_some_and(|hold| !hold.topics.is_empty() || hold.hidden_topics > 0);
            return if waits && hold_id != request.map(|it| it.id) { lost } else { Next::Rest };
        };
        let request_id = request.id;
        let own = hold.filter(|hold| hold.id == request_id && hold.mode == request.mode);
        // A restored source keeps its hold's id, but not the sync period. An old release stored no period for `off`.
        let offered = request.witness.map(|offer| offer.agreement.term);
        let own = own.filter(|_| period == offered || (period.is_none() && request.agreement().is_none()));
        if own.is_none() && (request.is_accepted || hold_id >= Some(request_id)) {
            return lost;
        }
        match hold.map(|hold| hold.lift).filter(|lift| *lift >= 0) {
            Some(lift) if request.lift_seen != Some(lift) => {
                return Next::Report(SyncReport::Lifted { request_id, lift });
            }
            // After a restore the source can give a new lift the id of an old one.
            Some(_) if own.is_some() && request.mode != SyncMode::Off => return lost,
            _ => {}
        }
        // W1: the source accepts only a request that names its sync period. W5: after a failover, no request will.
        let must_name = |period| request.witness.is_none_or(|offer| !offer.follows(period));
        if period.is_some_and(must_name) && !has_failed_over(image, request) {
            return lost;
        }
        let held = hold.map(by_id).unwrap_or_default();
        let unheld = || copies(image, &request.topics).filter(|topic| !held.contains_key(&topic.id));
        let shows_all = hold.is_none_or(|hold| hold.hidden_topics == 0);
        // A new request keeps the proof for the topics that stay. So look for a gap before that request closes it.
        if image.synchronous.in_sync.get(mirror).is_some_and(|proven| {
            hold_id < Some(proven.request_id)
                || (shows_all && unheld().any(|topic| proven.topics.contains_key(&topic.id)))
        }) {
            return lost;
        }
        let Some(own) = own else { return unsent(image, mirror, request, seen) };
        if !request.is_accepted {
            return Next::Report(SyncReport::Accepted { request_id });
        }
        match unheld().next() {
            // The source tells the next request what is in the way, or takes the topic again.
            Some(_) if shows_all => return lost,
            Some(topic) => {
                let detail = "the mirror's user may not see the topic at the source";
                return Next::Wait(Reason::new(ReasonCode::SyncUnknown, detail).of_topic(topic.name.clone()));
            }
            None => {}
        }
        let new = NewTopics::of(image, mirror, request, own);
        if let Some(report) = of_patterns(image, mirror, request, own, &new) {
            return Next::Report(report);
        }
        if is_joining(image, mirror) {
            return self.prove(image, request, &held, seen);
        }
        match new.arriving {
            Some(topic) => {
                let detail = "the producers of a new topic wait until this cluster has created its copy";
                Next::Wait(Reason::new(ReasonCode::SyncJoining, detail).of_topic(topic))
            }
            None => Next::Rest,
        }
    }

    /// First the records and markers, and then the group offsets that point into them.
    fn prove(
        &mut self,
        image: &MetadataImage,
        request: &SyncRequest,
        held: &BTreeMap<TopicId, &DescribedHeldTopic>,
        seen: &Seen,
    ) -> Next {
        let since_ms = match self.caught_up {
            Some((id, since_ms)) if id == request.id => since_ms,
            _ => {
                let at_start =
                    |topic: &TopicImage| held.get(&topic.id).map_or(0, |it| it.partitions_at_start);
                let topics = copies(image, &request.topics).map(|topic| (topic, at_start(topic)));
                if let missing @ 1.. = count_missing(topics, request, seen, |progress| &progress.caught_up) {
                    return joining("have not confirmed all that the source had", missing);
                }
                if seen.older_commits_ended != Some(request.id) {
                    let detail =
                        "the source's transaction coordinators have not completed their older commits";
                    return Next::Wait(Reason::new(ReasonCode::SyncJoining, detail));
                }
                self.caught_up = Some((request.id, seen.now_ms));
                seen.now_ms
            }
        };
        if seen.offsets_round_began_ms.is_some_and(|began_ms| began_ms > since_ms) {
            Next::Report(SyncReport::InSync { request_id: request.id })
        } else {
            Next::AwaitOffsets
        }
    }
}

/// The topics that the patterns have put into the hold. Their producers wait for this cluster.
#[derive(Default)]
pub struct NewTopics<'a> {
    /// One of those that the mirror has yet to create.
    pub arriving: Option<&'a str>,
    /// This cluster will never confirm them.
    declined: Vec<Uuid>,
}

impl<'a> NewTopics<'a> {
    /// After a failover none is declined, because the source would acknowledge the writes that wait (ADR 74).
    pub fn of(
        image: &MetadataImage,
        mirror: &str,
        request: &SyncRequest,
        hold: &'a DescribedHold,
    ) -> NewTopics<'a> {
        let is_unknown = |topic: &&DescribedHeldTopic| {
            topic.is_new && !request.topics.contains_key(&TopicId(topic.topic_id))
        };
        let (unknown, mut new) =
            (Vec::from_iter(hold.topics.iter().filter(is_unknown)), NewTopics::default());
        if unknown.is_empty() || !takes_new_topics(image, mirror, request) {
            return new;
        }
        let fitting = Fitting::in_force(image, mirror);
        for topic in unknown {
            match fitting.of(&topic.name, TopicId(topic.topic_id)) {
                Fit::Arrives => new.arriving = Some(topic.name.as_str()),
                _ => new.declined.push(topic.topic_id),
            }
        }
        new
    }
}

fn takes_new_topics(image: &MetadataImage, mirror: &str, request: &SyncRequest) -> bool {
    has_active_patterns(image, mirror) && copies(image, &request.topics).next().is_some()
}

fn covers_patterns(image: &MetadataImage, mirror: &str) -> bool {
    image.synchronous.in_sync.get(mirror).is_some_and(|proven| proven.covers_patterns)
}

/// `own` is the hold of the accepted request.
fn of_patterns(
    image: &MetadataImage,
    mirror: &str,
    request: &SyncRequest,
    own: &DescribedHold,
    new: &NewTopics<'_>,
) -> Option<SyncReport> {
    let request_id = request.id;
    // One of the clusters has raised its metadata level since the request.
    let is_missing = own.pattern_state == PatternState::Missing
        && patterns_of_request(image, mirror, request).is_some()
        && takes_new_topics(image, mirror, request);
    if is_missing || !new.declined.is_empty() {
        return Some(SyncReport::AskAgain { request_id });
    }
    let is_covered = own.pattern_state == PatternState::Covered && request.patterns.is_some();
    let is_proven =
        image.synchronous.in_sync.get(mirror).is_some_and(|proven| proven.request_id == request_id);
    (is_covered != covers_patterns(image, mirror) && (is_proven || !is_covered))
        .then_some(SyncReport::Covered { request_id, is_covered })
}

/// Producers must not wait behind a backlog. So the copy comes close before the source waits for more.
fn unsent(image: &MetadataImage, mirror: &str, request: &SyncRequest, seen: &Seen) -> Next {
    let hold = match &seen.source {
        Source::Hold(hold) => hold.as_ref(),
        Source::CannotHold(_) if copies(image, &request.topics).next().is_none() => {
            return Next::Report(SyncReport::Accepted { request_id: request.id });
        }
        Source::CannotHold(why) => return Next::Wait(Reason::new(ReasonCode::SyncRefused, why.clone())),
    };
    let gets_stricter =
        |hold: &DescribedHold| hold.mode != SyncMode::Strict && request.mode == SyncMode::Strict;
    let waiting = hold.filter(|hold| hold.lift < 0 && !gets_stricter(hold)).map(by_id).unwrap_or_default();
    let new = copies(image, &request.topics).filter(|topic| !waiting.contains_key(&topic.id)).map(|topic| {
        let there = seen.source_partitions.get(&topic.id).copied().unwrap_or(0);
        (topic, there.max(topic.partitions.len() as i32))
    });
    match count_missing(new, request, seen, |progress| &progress.close_behind) {
        missing @ 1.. => joining("are not close behind the source yet", missing),
        _ => {
            // The copy gives up its claim before it lets the source go.
            let hold = hold.filter(|_| !covers_patterns(image, mirror));
            let declined = hold.map(|hold| NewTopics::of(image, mirror, request, hold).declined);
            Next::Send(WantedHold {
                declined: declined.unwrap_or_default(),
                ..wanted(image, mirror, request)
            })
        }
    }
}

pub fn wanted(image: &MetadataImage, mirror: &str, request: &SyncRequest) -> WantedHold {
    let copied = BTreeSet::from_iter(copies(image, &request.topics).map(|topic| topic.id));
    let others = request.topics.keys().copied().filter(|id| !copied.contains(id));
    let (mut failed_over, mut deleted): (Vec<TopicId>, Vec<TopicId>) =
        others.partition(|id| image.topic_by_id(*id).is_some());
    // The source is production again, so it must not wait for a topic that nobody will confirm.
    let is_stopped = image.mirrors.get(mirror).is_some_and(|known| known.mode.patterns_stopped);
    if failed_over.is_empty() && !copied.is_empty() && !is_stopped {
        deleted.clear();
    }
    failed_over.extend(&deleted);
    WantedHold {
        id: request.id,
        mode: request.mode,
        timeout_ms: request.timeout_ms,
        lift_seen: request.lift_seen.unwrap_or(-1),
        topics: copied.iter().map(|id| id.0).collect(),
        failed_over: failed_over.iter().map(|id| id.0).collect(),
        patterns: request.patterns.clone(),
        are_patterns_stopped: request.patterns.is_some() && !takes_new_topics(image, mirror, request),
        declined: Vec::new(),
        witness: request.witness.map(Offer::to_wire),
        deleted: deleted.iter().map(|id| id.0).collect(),
    }
}

/// For `validate_only`, which looks at no id.
pub fn trial<'a>(settings: &SyncSettings, topics: impl Iterator<Item = (&'a str, TopicId)>) -> WantedHold {
    let topics = topics.filter(|(name, _)| settings.fits(name)).map(|(_, id)| id.0).collect();
    let (mode, timeout_ms) = (settings.automatic_failover, settings.timeout_ms);
    let witness = (mode != Mode::Off).then(|| WitnessTerm { mode, timeout_ms, ..Default::default() });
    WantedHold { id: 0, mode: settings.mode, timeout_ms, topics, witness, ..Default::default() }
}

fn by_id(hold: &DescribedHold) -> BTreeMap<TopicId, &DescribedHeldTopic> {
    hold.topics.iter().map(|topic| (TopicId(topic.topic_id), topic)).collect()
}

/// Each topic comes with the number of its partitions that leaders must have listed under this request.
fn count_missing<'a>(
    topics: impl Iterator<Item = (&'a TopicImage, i32)>,
    request: &SyncRequest,
    seen: &Seen,
    list: impl Fn(&TopicProgress) -> &Vec<i32>,
) -> i64 {
    let mut listed: BTreeMap<TopicId, BTreeSet<i32>> = BTreeMap::new();
    for (_, progress) in seen.leaders.iter().filter(|(id, _)| *id == request.id) {
        listed.entry(TopicId(progress.topic_id)).or_default().extend(list(progress));
    }
    let missing = topics.map(|(topic, count)| {
        let count = count.max(0);
        i64::from(count) - listed.get(&topic.id).map_or(0, |listed| listed.range(0..count).count() as i64)
    });
    missing.sum()
}

fn joining(what: &str, partitions: i64) -> Next {
    Next::Wait(Reason::new(ReasonCode::SyncJoining, format!("partitions that {what}: {partitions}")))
}
