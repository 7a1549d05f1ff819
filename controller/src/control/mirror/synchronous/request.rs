//! At the copy: stores each new request that the source shall wait, and what the mirror's coordinator, a broker,
//! reports of it: that the source has accepted it, that the copy is in sync, or that the source has stopped waiting.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::config::mirror::synchronous::SyncSettings;
use common::metadata::image::TopicImage;
use common::metadata::synchronous::{InSync, SyncMode, SyncRequest};
use common::metadata::witness::{Offer, Term};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::sides::covered_topics::patterns_of_request;
use kagami_mirror::synchronous::copies;
use kagami_mirror::synchronous::report::SyncReport;
use kagami_mirror::synchronous::witness::manual::has_weakened_proof;
use kagami_mirror::synchronous::witness::standby::Rejoining;
use kagami_mirror::synchronous::witness::sync_period::needs_anchor;
use kagami_mirror::synchronous::witness::takeover::standby_of;

use super::terms::NextPeriod;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Proof {
    /// For the topics that stay, if the mode stays.
    Stays,
    /// As `Stays`, but it no longer covers the patterns.
    Narrows,
    Ends,
}

/// Brings the request up to date for these topics. A topic that was failed over stays until the mode is `off`, whatever
/// becomes of it here: its source must not go on alone. Returns whether a topic of the request is copied anew.
pub(super) fn wanted_topics<'a>(
    request: &mut SyncRequest,
    mirror: &str,
    settings: &SyncSettings,
    changed: impl Iterator<Item = &'a TopicImage>,
) -> bool {
    if settings.mode == SyncMode::Off {
        request.leaving.append(&mut request.topics);
    }
    let mut is_undone = false;
    for topic in changed.filter(|topic| topic.is_copy_in(mirror)) {
        let Some(of) = &topic.mirror else { continue };
        let before = request.topics.remove(&topic.id).or_else(|| request.leaving.remove(&topic.id));
        is_undone |= before.is_some_and(|association| association != of.association);
        if of.source_gone.is_none() && settings.fits(&topic.name) {
            request.topics.insert(topic.id, of.association);
        } else if before.is_some() {
            request.leaving.insert(topic.id, of.association);
        }
    }
    is_undone
}

/// Gives the request a new id, which is at least `least_id`. No answer to an older request counts for it.
pub(super) fn renewed(
    image: &MetadataImage,
    mirror: &Arc<str>,
    request: SyncRequest,
    least_id: i64,
    proof: Proof,
    next_period: NextPeriod,
) -> Vec<MetadataRecord> {
    let id = least_id.max(request.id.saturating_add(1));
    let request = SyncRequest { id, is_accepted: false, ..request };
    let old = image.synchronous.in_sync.get(mirror);
    // W8: a failover without a win has left this proof for its settling.
    let is_weakened = has_weakened_proof(image, mirror, &request);
    let kept =
        old.filter(|old| proof != Proof::Ends && (old.mode == request.mode || is_weakened)).and_then(|old| {
            let mut kept = InSync::clone(old);
            kept.topics.retain(|id, association| request.topics.get(id) == Some(&*association));
            let asked_before =
                image.synchronous.requests.get(mirror).and_then(|before| before.patterns.as_ref());
            kept.covers_patterns &= proof == Proof::Stays && asked_before == request.patterns.as_ref();
            (!kept.topics.is_empty()).then(|| Arc::new(kept))
        });
    let ends_proof = proof == Proof::Ends || (old.is_some() && kept.is_none());
    let witness = next_period.offer(image, mirror, &request, ends_proof);
    // W1: a proof and its sync period end together.
    let kept = kept.filter(|kept| is_weakened || kept.witness == witness.map(|offer| offer.agreement));
    let counts_lifts = witness.is_some_and(|offer| offer.agreement.uses_witness());
    let recent_lifts = if counts_lifts { request.recent_lifts } else { 0 };
    let mut records = vec![stored(mirror, SyncRequest { witness, recent_lifts, ..request })];
    if kept.as_ref() != old {
        records.push(MetadataRecord::InSync { mirror: mirror.clone(), in_sync: kept });
    }
    records
}

fn stored(mirror: &Arc<str>, request: SyncRequest) -> MetadataRecord {
    MetadataRecord::SyncRequest { mirror: mirror.clone(), request: Some(Arc::new(request)) }
}

/// A report on an older request changes nothing, unless it tells of a newer lift.
pub fn report(image: &MetadataImage, mirror: &str, report: SyncReport, fresh: Term) -> Vec<MetadataRecord> {
    let Some(mirror) = image.mirrors.get(mirror).map(|known| &known.name) else { return Vec::new() };
    let (next_id, next_period) = (image.offset.next().0, NextPeriod::new(fresh));
    match (report, image.synchronous.requests.get(mirror).map(Arc::as_ref)) {
        (SyncReport::Accepted { request_id }, Some(newest)) if request_id == newest.id => {
            Vec::from_iter(accepted(mirror, newest))
        }
        (SyncReport::InSync { request_id }, Some(newest)) if request_id == newest.id => {
            accepted(mirror, newest).into_iter().chain(proven(image, mirror, newest)).collect()
        }
        (SyncReport::Lifted { request_id, lift }, Some(newest)) if is_new_lift(newest, request_id, lift) => {
            // W12: each lift counts. A crash can end the proof first, so its absence does not show that nobody waited.
            let recent_lifts = Rejoining::counted(newest.recent_lifts);
            let request = SyncRequest { lift_seen: Some(lift), recent_lifts, ..newest.clone() };
            renewed(image, mirror, request, next_id, Proof::Ends, next_period)
        }
        (SyncReport::HoldLost { request_id, hold_id, term }, newest)
            if request_id == newest.map(|one| one.id) =>
        {
            // After a restore the source may know higher ids than this log does.
            let least_id = hold_id.map_or(next_id, |id| next_id.max(id.saturating_add(1)));
            let next_period = NextPeriod { held: term, ..next_period };
            renewed(image, mirror, newest.cloned().unwrap_or_default(), least_id, Proof::Ends, next_period)
        }
        (SyncReport::Covered { request_id, is_covered }, Some(newest)) if request_id == newest.id => {
            let old = image.synchronous.in_sync.get(mirror).filter(|old| {
                old.covers_patterns != is_covered && (!is_covered || old.request_id == request_id)
            });
            let in_sync =
                old.map(|old| Arc::new(InSync { covers_patterns: is_covered, ..InSync::clone(old) }));
            Vec::from_iter(
                in_sync.map(|new| MetadataRecord::InSync { mirror: mirror.clone(), in_sync: Some(new) }),
            )
        }
        (SyncReport::AskAgain { request_id }, Some(newest)) if request_id == newest.id => {
            let request =
                SyncRequest { patterns: patterns_of_request(image, mirror, newest), ..newest.clone() };
            renewed(image, mirror, request, next_id, Proof::Narrows, next_period)
        }
        (SyncReport::Anchored { request_id, folder }, Some(newest))
            if request_id == newest.id && needs_anchor(image, mirror) =>
        {
            let next_period = NextPeriod { folder: Some(folder), ..next_period };
            renewed(image, mirror, newest.clone(), next_id, Proof::Ends, next_period)
        }
        (SyncReport::Spent { request_id }, Some(newest))
            if request_id == newest.id && standby_of(image, mirror, newest).gives_up_spent_term() =>
        {
            renewed(image, mirror, newest.clone(), next_id, Proof::Ends, next_period)
        }
        (SyncReport::LiftsExpired { request_id }, Some(newest)) if request_id == newest.id => {
            vec![stored(mirror, SyncRequest { recent_lifts: 0, ..newest.clone() })]
        }
        _ => Vec::new(),
    }
}

/// A restored source can show an older lift again, also the lift that an accepted request has ended.
fn is_new_lift(newest: &SyncRequest, request_id: i64, lift: i64) -> bool {
    Some(lift) > newest.lift_seen
        || (request_id == newest.id && (newest.is_accepted || Some(lift) != newest.lift_seen))
}

fn accepted(mirror: &Arc<str>, request: &SyncRequest) -> Option<MetadataRecord> {
    let witness = request.witness.map(Offer::accepted);
    let accepted = || SyncRequest { is_accepted: true, witness, leaving: BTreeMap::new(), ..request.clone() };
    (!request.is_accepted).then(|| stored(mirror, accepted()))
}

/// The coordinator proves only topics that are copied. A topic that was failed over keeps the proof that it had.
fn proven(image: &MetadataImage, mirror: &Arc<str>, request: &SyncRequest) -> Option<MetadataRecord> {
    let old = image.synchronous.in_sync.get(mirror);
    if old.is_some_and(|old| old.request_id == request.id) {
        return None;
    }
    let copied = copies(image, &request.topics)
        .filter_map(|topic| Some((topic.id, topic.mirror.as_ref()?.association)));
    let mut topics = BTreeMap::from_iter(copied);
    if topics.is_empty() {
        return None;
    }
    // A proof that a failover has weakened must not become strict again.
    let old = old.filter(|old| old.mode == request.mode);
    topics.extend(old.iter().flat_map(|old| old.topics.clone()));
    let covers_patterns = old.is_some_and(|old| old.covers_patterns);
    let witness = request.witness.map(|offer| offer.agreement);
    let in_sync = InSync { request_id: request.id, mode: request.mode, topics, covers_patterns, witness };
    Some(MetadataRecord::InSync { mirror: mirror.clone(), in_sync: Some(Arc::new(in_sync)) })
}
