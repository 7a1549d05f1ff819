//! PURE: stores a mirror's pause, which stops its copying, and its drill. Also decides what an Add or a Remove means
//! for them, and for the patterns by which the mirror adds new topics (ADR 38).

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use common::config::mirror::topics::has_active_patterns;
use common::ids::TopicId;
use common::metadata::commands::{DURING_FAILBACK, Effect};
use common::metadata::detachment::Detachment;
use common::metadata::fences::FenceStage;
use common::metadata::image::{MirrorImage, TopicImage};
use common::metadata::mirror_mode::{Drill, MirrorMode, Pause, refusal_in_pause};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::sides::role::taken_over;
use protocol::ErrorCode;

use super::membership::{TopicResults, TopicState};
use super::stale_requests::{Change, require_unopposed};
use crate::control::mirror::history::{self, Accepted, Asker, TIMER, is_retry};
use crate::control::mirror::lookup::{copied, copied_or_pending, known};
use crate::control::mirror::synchronous::refusals::{require_no_wait_in_drill, require_not_waited_for};
use crate::control::result::{ControlError, ControllerResult, refuse};

const LONGEST_MS: i64 = 366 * 24 * 3_600_000;

pub fn changed(mirror: &MirrorImage, mode: MirrorMode) -> Option<MetadataRecord> {
    (mode != mirror.mode).then(|| MetadataRecord::MirrorMode { name: mirror.name.clone(), mode })
}

/// For a mirror that is being created with `way_back`.
pub fn of_reverse_mirror(name: &str) -> MetadataRecord {
    MetadataRecord::MirrorMode {
        name: name.into(),
        mode: MirrorMode { inherits: true, ..MirrorMode::default() },
    }
}

fn end_of(now_ms: i64, duration_ms: i64) -> Result<i64, ControlError> {
    match duration_ms {
        1..=LONGEST_MS => Ok(now_ms.saturating_add(duration_ms)),
        _ => refuse(ErrorCode::InvalidRequest, "give a duration between 1 ms and 366 days"),
    }
}

pub fn require_no_drill(mirror: &MirrorImage) -> Result<(), ControlError> {
    if mirror.mode.drill.is_none() {
        return Ok(());
    }
    let name = &mirror.name;
    let why = format!(
        "a drill of mirror '{name}' runs. To end it: `kagami mirror failover --mirror {name} --undo`"
    );
    refuse(ErrorCode::InvalidRequest, why)
}

pub fn require_no_pause(mirror: &MirrorImage) -> Result<(), ControlError> {
    if mirror.mode.pause.is_none() {
        return Ok(());
    }
    refuse(ErrorCode::InvalidRequest, refusal_in_pause(&mirror.name))
}

/// A drill would wipe the ticket, and its test would look like the take-over. The switchover takes the whole mirror.
fn require_no_switchover(image: &MetadataImage, name: &str) -> Result<(), ControlError> {
    let mut marks = copied(image, name).filter_map(|topic| image.fences.get(&topic.id));
    let Some(mark) = marks.find(|mark| mark.stage == FenceStage::Expected) else { return Ok(()) };
    let why = format!(
        "a switchover of mirror '{name}' has not ended, so no drill can begin. To end it, run it again: `kagami \
         mirror switchover --mirror {name} --from {}`. To give it up, add --cancel",
        mark.peer_name
    );
    refuse(ErrorCode::InvalidRequest, why)
}

/// The drill that runs. An error: no drill can begin.
pub fn check_drill<'a>(image: &'a MetadataImage, name: &str) -> Result<Option<&'a Drill>, ControlError> {
    let mirror = known(image, name)?;
    require_no_pause(mirror)?;
    if mirror.mode.drill.is_none() {
        require_no_switchover(image, name)?;
    }
    Ok(mirror.mode.drill.as_ref())
}

/// The code for a refusal of `pause`, as an operation would give it.
pub fn reason_against_pause(image: &MetadataImage, name: &str, refusal: &ControlError) -> Option<ReasonCode> {
    let mirror = image.mirrors.get(name).filter(|_| refusal.code == ErrorCode::InvalidRequest)?;
    if mirror.mode.drill.is_some() {
        return Some(ReasonCode::Drill);
    }
    require_not_waited_for(image, copied(image, name), "a pause")
        .err()
        .map(|_| ReasonCode::TopicIsSynchronous)
}

/// A second pause keeps the beginning of the first pause, and replaces its end.
pub fn pause(
    image: &MetadataImage,
    asker: &Asker,
    now_ms: i64,
    name: &str,
    duration_ms: Option<i64>,
) -> Result<ControllerResult<Pause>, ControlError> {
    let mirror = known(image, name)?;
    require_no_drill(mirror)?;
    require_not_waited_for(image, copied(image, name), "a pause")?;
    require_unopposed(image, asker, Change::Pause(name))?;
    let pause = Pause {
        since_ms: mirror.mode.pause.map_or(now_ms, |pause| pause.since_ms.min(now_ms)),
        until_ms: duration_ms.map(|ms| end_of(now_ms, ms)).transpose()?,
        is_of_rebuild: image.is_paused_by_rebuild(name),
    };
    // An earlier end takes a pause back as a resume does.
    let end_ms = |pause: Pause| pause.until_ms.unwrap_or(i64::MAX);
    if mirror.mode.pause.is_some_and(|running| end_ms(pause) < end_ms(running)) {
        require_unopposed(image, asker, Change::Resume(name))?;
    }
    let mut records = Vec::from_iter(changed(
        mirror,
        MirrorMode { pause: Some(pause), overdue: None, ..mirror.mode.clone() },
    ));
    let effect = if mirror.mode.pause.is_some() { Effect::Confirms } else { Effect::Plain };
    let length = duration_ms.map(|ms| format!("for {:?}", Duration::from_millis(ms.unsigned_abs())));
    records.push(history::of_pause(image, asker, now_ms, name, "pause", length.unwrap_or_default(), effect));
    Ok(ControllerResult::new(records, pause))
}

/// If the mirror is not paused, the resume still leaves an entry, which stops a pause that is still on its way.
pub fn resume(
    image: &MetadataImage,
    asker: &Asker,
    now_ms: i64,
    name: &str,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let mirror = known(image, name)?;
    if mirror.mode.pause.is_some() {
        require_unopposed(image, asker, Change::Resume(name))?;
        return Ok(end_pause(image, asker, now_ms, mirror, Effect::Plain));
    }
    if is_retry(image, asker) {
        return Ok(Vec::new());
    }
    Ok(vec![history::confirmed(image, asker, now_ms, name, "resume", &[])])
}

fn end_pause(
    image: &MetadataImage,
    asker: &Asker,
    now_ms: i64,
    mirror: &MirrorImage,
    effect: Effect,
) -> Vec<MetadataRecord> {
    let mut records =
        Vec::from_iter(changed(mirror, MirrorMode { pause: None, overdue: None, ..mirror.mode.clone() }));
    records.push(history::of_pause(image, asker, now_ms, &mirror.name, "resume", String::new(), effect));
    records
}

/// If the clock was set back by more than the length of a pause, its time is over too (rules.md#steady-time).
pub fn lapsed(image: &MetadataImage, now_ms: i64) -> impl Iterator<Item = &MirrorImage> {
    let is_over = move |pause: Pause| {
        pause.until_ms.is_some_and(|until| now_ms.abs_diff(pause.since_ms) >= until.abs_diff(pause.since_ms))
    };
    image
        .mirrors
        .values()
        .map(|mirror| &**mirror)
        .filter(move |mirror| mirror.mode.pause.is_some_and(is_over))
}

pub fn end_by_timer(image: &MetadataImage, now_ms: i64, mirror: &MirrorImage) -> Vec<MetadataRecord> {
    let timer = Asker { principal: TIMER.to_owned(), ..Asker::default() };
    end_pause(image, &timer, now_ms, mirror, Effect::EndsPause)
}

/// A client may name its verb, but only a verb that sends this kind of request. The first verb is the default.
fn verb<'a>(asker: &Asker, verbs: &[&'a str]) -> &'a str {
    verbs.iter().find(|verb| **verb == asker.note.verb.as_str()).unwrap_or(&verbs[0])
}

/// The rest of the topics, for a Remove of the whole mirror.
pub fn not_listed(image: &MetadataImage, mirror: &str, listed: &[TopicState]) -> Vec<TopicState> {
    let listed: HashSet<&str> = listed.iter().map(|topic| topic.name.as_str()).collect();
    let drilled = image
        .mirrors
        .get(mirror)
        .into_iter()
        .flat_map(|known| &known.mode.drill)
        .flat_map(|drill| &drill.topics);
    let drilled = drilled.filter_map(|id| image.topic_by_id(*id)).map(|topic| &*topic.name);
    let rest = copied_or_pending(image, mirror).chain(drilled).filter(|name| !listed.contains(name));
    rest.map(|name| TopicState { topic_id: TopicId::ZERO, name: name.to_owned(), mirror: None }).collect()
}

/// Completes a Remove. Only a late Remove and the Remove of a drill can be refused here.
pub fn after_removal(
    image: &MetadataImage,
    asker: &Asker,
    now_ms: i64,
    (name, topics, all): (&str, &[TopicState], bool),
    mut decided: ControllerResult<TopicResults>,
) -> Result<ControllerResult<TopicResults>, ControlError> {
    if decided.response.iter().any(Result::is_err) {
        return Ok(decided);
    }
    require_unopposed(image, asker, Change::Release(name, topics))?;
    let (mirror, note) = (known(image, name)?, &asker.note);
    let existing = || topics.iter().filter_map(|topic| image.topic(&topic.name));
    let ids: HashSet<TopicId> = existing().map(|topic| topic.id).collect();
    let mut mode = mirror.mode.clone();
    let (mut word, mut remark) = (verb(asker, &["remove", "failover", "switchover"]), "");
    let mut effect = Effect::Plain;
    if note.drill_ms != 0 {
        if mode.drill.as_ref().is_some_and(|drill| drill.id == note.id) && decided.records.is_empty() {
            return Ok(decided);
        }
        check_drill(image, name)?;
        require_no_drill(mirror)?;
        require_no_wait_in_drill(image, existing().map(|topic| &**topic))?;
        // Otherwise the end of the drill would undo a real failover.
        let drilled: Vec<TopicId> =
            existing().filter(|topic| topic.is_copy_in(name)).map(|topic| topic.id).collect();
        if note.id.is_nil() || drilled.is_empty() || drilled.len() < topics.len() {
            return refuse(
                ErrorCode::InvalidRequest,
                "a drill needs an id and at least one topic, and the mirror must be copying each of its topics",
            );
        }
        let until_ms = end_of(now_ms, note.drill_ms)?;
        mode.drill = Some(Drill { id: note.id, since_ms: now_ms, until_ms, topics: drilled });
        word = "drill";
    } else if mode.drill.take_if(|drill| all || drill.topics.iter().any(|id| ids.contains(id))).is_some() {
        remark = ", makes the drill final";
        effect = Effect::MakesDrillFinal;
    }
    if all || (!ids.is_empty() && copied(image, name).all(|topic| ids.contains(&topic.id))) {
        mode.patterns_stopped |= has_active_patterns(image, name);
        (mode.pause, mode.overdue) = (None, None);
        mode.has_rejoined &= mode.drill.is_some();
    }
    decided
        .records
        .extend(existing().filter_map(|topic| super::uncopied::timestamp_type_of_source(image, topic)));
    decided.records.extend(changed(mirror, mode));
    if !decided.records.is_empty() {
        // A topic that had a real failover before must keep the time of that failover.
        let is_released =
            |topic: &TopicImage| topic.is_copy_in(name) || image.drilled_by(topic) == Some(name);
        let entry = |topics: Vec<&str>, remark: &str| {
            let released =
                topics.iter().filter_map(|topic| image.topic(topic)).filter(|topic| is_released(topic));
            let released = released.map(|topic| topic.id).collect();
            let change = Accepted { mirror: name, verb: word, topics, released, effect, remark };
            history::accepted(image, asker, now_ms, &change)
        };
        let in_failback = history::in_failback(image, name);
        // Topics in a failback get their own entry, so the doubt about their direction does not spread to other topics.
        let (doubtful, others): (Vec<&str>, Vec<&str>) =
            topics.iter().map(|topic| topic.name.as_str()).partition(|topic| {
                let topic = image.topic(topic).filter(|topic| is_released(topic));
                matches!(word, "failover" | "remove")
                    && topic.is_some_and(|topic| in_failback(topic.id, &topic.name))
            });
        if !others.is_empty() || doubtful.is_empty() {
            decided.records.push(entry(others, remark));
        }
        if !doubtful.is_empty() {
            decided.records.push(entry(doubtful, &format!("{remark}{DURING_FAILBACK}")));
        }
        history::renumber(image, &mut decided.records);
    } else if !is_retry(image, asker) {
        // The topics are on their way already. The entry stops a late undo of any topic of the mirror.
        decided.records.extend(confirm_failover(image, asker, now_ms, name)?);
    }
    Ok(decided)
}

/// A failover that finds its topics writable still leaves an entry, for `require_unopposed`.
pub fn confirm_failover(
    image: &MetadataImage,
    asker: &Asker,
    now_ms: i64,
    name: &str,
) -> Result<Vec<MetadataRecord>, ControlError> {
    known(image, name)?;
    let word = verb(asker, &["remove", "failover"]);
    Ok(vec![history::confirmed(image, asker, now_ms, name, word, &[])])
}

/// So does an undo or a failback that finds its topics copied. Both commands take only one mirror.
fn confirm_copies(
    image: &MetadataImage,
    asker: &Asker,
    now_ms: i64,
    topics: &[TopicState],
) -> Option<MetadataRecord> {
    let note = &asker.note;
    if is_retry(image, asker) || !matches!(note.verb.as_str(), "undo" | "failback") {
        return None;
    }
    let mirror = topics.first()?.mirror.as_deref()?;
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    Some(history::confirmed(image, asker, now_ms, mirror, note.verb.as_str(), &names))
}

/// Completes an Add, or refuses it. `deletes`: the Add may delete records here.
pub fn after_addition(
    image: &MetadataImage,
    asker: &Asker,
    now_ms: i64,
    (topics, deletes): (&[TopicState], bool),
    mut decided: ControllerResult<TopicResults>,
) -> Result<ControllerResult<TopicResults>, ControlError> {
    if decided.records.is_empty() {
        if decided.response.iter().all(Result::is_ok) {
            decided.records.extend(confirm_copies(image, asker, now_ms, topics));
        }
        return Ok(decided);
    }
    let returns = |name: &str| {
        image
            .topic(name)
            .filter(|topic| topic.mirror.as_ref().is_some_and(|of| of.removed))
            .map(|topic| topic.id)
    };
    let returning: HashSet<TopicId> = topics.iter().filter_map(|topic| returns(&topic.name)).collect();
    if !asker.note.ends_drill.is_nil() {
        let drills = image.mirrors.values().filter_map(|mirror| mirror.mode.drill.as_ref());
        let own = drills.filter(|drill| drill.id == asker.note.ends_drill).flat_map(|drill| &drill.topics);
        let own: HashSet<TopicId> = own.copied().collect();
        if own.is_empty() || !returning.is_subset(&own) {
            let why =
                "another command has ended the drill, or has made its failover final. Nothing was undone";
            return refuse(ErrorCode::InvalidRequest, why);
        }
    }
    let mut by_mirror: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for topic in topics {
        let mirror = topic.mirror.as_deref().unwrap_or_default();
        if let Some(why) = image.refusal_to_leave_drill(&topic.name, mirror) {
            return refuse(ErrorCode::InvalidRequest, why);
        }
        by_mirror.entry(mirror).or_default().push(&topic.name);
    }
    let verb = verb(asker, &["add", "undo", "failback", "switchover"]);
    let (verb, effect, remark) = if asker.note.verb.as_str() == "drill" && !asker.note.ends_drill.is_nil() {
        ("undo", Effect::EndsDrill, ", may cut records")
    } else if deletes {
        (verb, Effect::MayCut, ", may cut records")
    } else {
        (verb, Effect::Plain, "")
    };
    for mirror in image.mirrors.values() {
        let mut mode = mirror.mode.clone();
        mode.leave_drill(|topic| returning.contains(&topic));
        if let Some(topics) = by_mirror.remove(&*mirror.name) {
            require_no_pause(mirror)?;
            mode.inherits = false;
            mode.detachment.take_if(|cause| {
                *cause == Detachment::Failover
                    && taken_over(image, &mirror.name).all(|topic| returning.contains(&topic.id))
            });
            mode.has_rejoined |= matches!(verb, "failback" | "switchover");
            mode.patterns_stopped &=
                verb != "switchover" && topics.iter().all(|name| returns(name).is_none());
            let ends_drill =
                effect == Effect::EndsDrill || (mirror.mode.drill.is_some() && mode.drill.is_none());
            let remark = format!("{remark}{}", if ends_drill { ", ends the drill" } else { "" });
            let change = Accepted {
                mirror: &mirror.name,
                verb,
                topics,
                released: Vec::new(),
                effect,
                remark: &remark,
            };
            decided.records.push(history::accepted(image, asker, now_ms, &change));
        }
        decided.records.extend(changed(mirror, mode));
    }
    history::renumber(image, &mut decided.records);
    Ok(decided)
}

#[cfg(test)]
#[path = "pause_and_drill_tests.rs"]
mod tests;
