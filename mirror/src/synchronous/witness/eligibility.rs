//! PURE: which mirrors may use a witness. Both sites check that, and each refusal says what to change.

use common::config::mirror::synchronous::{
    AUTOMATIC_FAILOVER, MODE, SHORTEST_AUTOMATIC_TIMEOUT_MS, SHORTEST_TIMEOUT_MS, SyncSettings, TIMEOUT_MS,
    automatic_failover_of,
};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::synchronous::{SyncHold, SyncMode};
use common::metadata::witness::{Mode, Settings};
use protocol::mirror::AlterSyncHoldRequest;
use protocol::mirror::synchronous::WantedHold;

use super::holds::source_of;
use super::sync_period::has_failed_over;

/// Why the standby refuses these settings. A mirror that has not reached its source yet may be a reverse mirror, so
/// this is asked again before the mirror gets its folder.
pub fn refusal_of_mirror(image: &MetadataImage, mirror: &str, settings: &SyncSettings) -> Option<String> {
    let mode = settings.automatic_failover;
    let unfit = unfit(mode, settings.mode == SyncMode::Strict, settings.timeout_ms.into());
    if unfit.is_some() || mode != Mode::On {
        return unfit;
    }
    let may_be_peer = |cluster: Option<&str>| source_id(image, mirror).is_none_or(|own| Some(own) == cluster);
    // A failback can use a new mirror in place of the one that has failed over.
    let is_replaced = |other: &str| {
        may_be_peer(source_id(image, other))
            && image.synchronous.requests.get(other).is_some_and(|request| has_failed_over(image, request))
    };
    let is_reversed = |hold: &SyncHold| {
        may_be_peer(Some(&*hold.copy_cluster_id))
            && (source_of(image, hold).is_none_or(|source| !source.is_production)
                || strict_copies(image, mirror, settings).all(|topic| hold.topics.contains_key(&topic.id)))
    };
    let other_mirror = mirrors_with_on(image).find(|other| *other != mirror && !is_replaced(other));
    second_pair("this cluster", other_mirror, holds_with_on(image).find(|hold| !is_reversed(hold)))
}

/// Why the source refuses the offered settings.
pub fn refusal_of_hold(
    image: &MetadataImage,
    request: &AlterSyncHoldRequest,
    wanted: &WantedHold,
    offered: &Settings,
) -> Option<String> {
    // A standby that has failed over keeps its sync period, whatever becomes of its keys.
    let asks_to_wait = request.validate_only || !wanted.topics.is_empty();
    let unfit = unfit(offered.mode, wanted.mode == SyncMode::Strict || !asks_to_wait, offered.timeout_ms);
    let peer = request.copy_cluster_id.as_str();
    let is_established = image.sync_hold(peer, &request.mirror_name).is_some_and(|own| is_on(image, own));
    if unfit.is_some() || offered.mode != Mode::On || !asks_to_wait || is_established {
        return unfit;
    }
    let is_reversed = |mirror: &str| {
        let settings = SyncSettings::of(image, mirror);
        let is_idle = strict_copies(image, mirror, &settings).next().is_none();
        source_id(image, mirror).is_none_or(|source| source == peer) && (is_idle || wanted.topics.is_empty())
    };
    let other_mirror = mirrors_with_on(image).find(|mirror| !is_reversed(mirror));
    second_pair("the source", other_mirror, holds_with_on(image).next())
}

fn unfit(mode: Mode, is_strict: bool, timeout_ms: i64) -> Option<String> {
    let shortest_ms = match mode {
        Mode::Off => return None,
        Mode::Observe => SHORTEST_TIMEOUT_MS,
        Mode::On => SHORTEST_AUTOMATIC_TIMEOUT_MS,
    };
    let setting = format!("{AUTOMATIC_FAILOVER}={}", mode.name());
    if !is_strict {
        return Some(format!(
            "{setting} needs {MODE}=strict, because in the other modes a failover can lose acknowledged records. \
             Make the mirror strict, or also set {AUTOMATIC_FAILOVER}=off"
        ));
    }
    (timeout_ms < i64::from(shortest_ms)).then(|| {
        format!("{setting} needs a {TIMEOUT_MS} of at least {shortest_ms}, or a short delay would count as an outage")
    })
}

fn second_pair(cluster: &str, mirror: Option<&str>, hold: Option<&SyncHold>) -> Option<String> {
    let other = match (mirror, hold) {
        (Some(mirror), _) => format!("its mirror '{mirror}'"),
        (None, Some(hold)) => format!("mirror '{}' of cluster {}", hold.mirror, hold.copy_cluster_id),
        (None, None) => return None,
    };
    let if_lost = match mirror {
        Some(_) => String::new(),
        None => format!(
            ". If its cluster is lost for good, run `kagami mirror unsync --force --delete` at {cluster}"
        ),
    };
    Some(format!(
        "{cluster} already takes part in the automatic failover of {other}. A second pair could choose another site \
         in the same outage. First set {AUTOMATIC_FAILOVER}=off on that mirror{if_lost}"
    ))
}

fn source_id<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a str> {
    image.mirrors.get(mirror)?.source_cluster_id.as_deref()
}

fn strict_copies<'a>(
    image: &'a MetadataImage,
    mirror: &'a str,
    settings: &'a SyncSettings,
) -> impl Iterator<Item = &'a TopicImage> {
    let topics = image.topics.by_id.values().map(|topic| &**topic);
    topics.filter(move |topic| topic.is_copy_in(mirror) && settings.fits(&topic.name))
}

fn mirrors_with_on(image: &MetadataImage) -> impl Iterator<Item = &str> {
    image
        .mirrors
        .keys()
        .map(|name| &**name)
        .filter(move |name| automatic_failover_of(image, name) == Mode::On)
}

fn holds_with_on(image: &MetadataImage) -> impl Iterator<Item = &SyncHold> {
    image.synchronous.holds.values().map(|hold| &**hold).filter(move |hold| is_on(image, hold))
}

fn is_on(image: &MetadataImage, hold: &SyncHold) -> bool {
    source_of(image, hold).is_some_and(|source| source.held.agreement.is_on())
}
