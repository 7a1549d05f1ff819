//! PURE: decides which brokers are *impaired*: they send heartbeats, but have a full disk, or are cut off from other
//! brokers or from a mirror's source. Other replicas then take over from them (ADR 96). The brokers' reports are soft
//! state, and only the result enters the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::{BrokerEpoch, BrokerId, DirectoryId};
use common::metadata::impairments::Impairment;
use common::metadata::operations::{MirrorOperation, Step};
use common::metadata::{MetadataImage, MetadataRecord};

use super::broker::Sender;

/// A broker reports twice a second. One that misses several reports is frozen or overloaded, which its session covers.
const FRESH_MS: u64 = 2_000;
/// So long a finding must last in a failover. By then each broker has reported what it sees of the same fault.
const HURRIED_PATIENCE_MS: u64 = 1_000;
/// The applications need their coordinators just after the failover.
const HURRY_AFTER_FAILOVER_MS: u64 = 10_000;
/// Longer than the brokers differ in noticing that a source has gone, or has come back.
const SOURCE_PATIENCE_MS: u64 = 6_000;
/// A decision looks at all reports, so its rate must not grow with their number.
const DECIDES_EVERY_MS: u64 = 100;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthReport {
    pub full_directories: Vec<DirectoryId>,
    pub silent_brokers: Vec<BrokerId>,
    /// By mirror.
    pub silent_sources: Vec<Arc<str>>,
    pub answering_sources: Vec<Arc<str>>,
    pub lag_time_max_ms: u64,
}

type Reports<'a> = BTreeMap<BrokerId, &'a HealthReport>;
/// The first broker gets no answer from the second.
type BrokenLink = (BrokerId, BrokerId);

/// All times are monotonic milliseconds.
#[derive(Debug, Default)]
pub struct Health {
    reports: BTreeMap<BrokerId, (BrokerEpoch, u64, HealthReport)>,
    /// With the time since when it is the same.
    suspicion: Option<(Suspicion, u64)>,
    /// The number of the newest entry of the history that made topics writable.
    newest_release: Option<i64>,
    hurries_until_ms: u64,
    next_decision_ms: u64,
}

/// The brokers of which the image says something else than the reports.
#[derive(Debug, PartialEq, Eq)]
struct Suspicion {
    brokers: Vec<BrokerId>,
    is_of_sources: bool,
}

impl Health {
    pub fn take(&mut self, sender: Sender, report: HealthReport, now_ms: u64) {
        self.reports.insert(sender.broker_id, (sender.broker_epoch, now_ms, report));
    }

    /// All suspects change in one step. One by one, each would hand its work to the next.
    pub fn decide(&mut self, image: &MetadataImage, now_ms: u64) -> Vec<MetadataRecord> {
        if now_ms < self.next_decision_ms {
            return Vec::new();
        }
        self.next_decision_ms = now_ms + DECIDES_EVERY_MS;
        let hurries = self.hurries(image, now_ms);
        let Some(reports) = self.fresh_reports(image, now_ms) else {
            self.suspicion = None;
            return Vec::new();
        };
        let (changes, is_of_sources) = changes(image, diagnose(image, &reports));
        // A leader that no follower reaches must be found before it drops them all from the ISR.
        let before_shrinking_ms = reports.values().map(|report| report.lag_time_max_ms / 3).min();
        let patience_ms = match (is_of_sources, hurries) {
            (true, _) => SOURCE_PATIENCE_MS,
            (false, true) => HURRIED_PATIENCE_MS,
            (false, false) => before_shrinking_ms.unwrap_or(0).max(HURRIED_PATIENCE_MS),
        };
        let suspicion = Suspicion { brokers: changes.keys().copied().collect(), is_of_sources };
        let earlier = self.suspicion.take().filter(|(earlier, _)| *earlier == suspicion);
        let since_ms = earlier.map_or(now_ms, |(_, since_ms)| since_ms);
        if now_ms.saturating_sub(since_ms) < patience_ms {
            self.suspicion = Some((suspicion, since_ms));
            return Vec::new();
        }
        let record = |(broker_id, impairment): (BrokerId, Impairment)| MetadataRecord::BrokerImpairment {
            broker_id,
            impairment: (impairment != Impairment::default()).then(|| Arc::new(impairment)),
        };
        changes.into_iter().map(record).collect()
    }

    /// A failover can begin and end between two decisions, so a new entry in the history counts too.
    fn hurries(&mut self, image: &MetadataImage, now_ms: u64) -> bool {
        let newest =
            image.commands.iter().rfind(|entry| entry.released.as_ref().is_some_and(|it| !it.is_empty()));
        let number = newest.map(|entry| entry.number);
        let releases = |it: &Arc<MirrorOperation>| it.progress.step == Step::Releasing && !it.validate_only;
        if std::mem::replace(&mut self.newest_release, number) != number
            || newest.is_some_and(|entry| entry.awaits_report)
            || image.operations.running().any(releases)
        {
            self.hurries_until_ms = now_ms + HURRY_AFTER_FAILOVER_MS;
        }
        now_ms < self.hurries_until_ms
    }

    /// `None`: an active broker has not reported lately. Its silence would make the reports of the others mislead.
    fn fresh_reports(&self, image: &MetadataImage, now_ms: u64) -> Option<Reports<'_>> {
        let active = image.brokers.iter().filter(|(_, broker)| broker.is_active());
        let fresh = active.map(|(id, broker)| {
            let (epoch, at_ms, report) = self.reports.get(id)?;
            (*epoch == broker.broker_epoch && now_ms <= at_ms + FRESH_MS).then_some((*id, report))
        });
        fresh.collect()
    }
}

fn diagnose(image: &MetadataImage, reports: &Reports<'_>) -> BTreeMap<BrokerId, Impairment> {
    let mut links = BTreeSet::new();
    for (from, report) in reports {
        let silent = report.silent_brokers.iter().filter(|to| *to != from && reports.contains_key(*to));
        links.extend(silent.map(|to| (*from, *to)));
    }
    let blamed = blamed(image, &links, reports.len());
    let answering = BTreeSet::from_iter(reports.values().flat_map(|report| &report.answering_sources));
    let mut found = BTreeMap::new();
    for (broker, report) in reports {
        let own = || links.iter().filter(|_| blamed.contains(broker));
        let sources = report.silent_sources.iter().filter(|mirror| answering.contains(mirror));
        let impairment = Impairment {
            full_directories: report.full_directories.clone(),
            cannot_reach: own().filter(|(from, _)| from == broker).map(|(_, to)| *to).collect(),
            unreachable_from: own().filter(|(_, to)| to == broker).map(|(from, _)| *from).collect(),
            silent_sources: sources.cloned().collect(),
        };
        found.insert(*broker, impairment);
    }
    found
}

/// A few brokers without which all others reach each other. If that takes more than half of the brokers, the network
/// itself is broken: all ends of broken links are blamed, so that none of them takes over from another.
fn blamed(image: &MetadataImage, links: &BTreeSet<BrokenLink>, brokers: usize) -> BTreeSet<BrokerId> {
    let mut blamed = BTreeSet::new();
    while blamed.len() * 2 <= brokers {
        // By broker: its broken links, and those among them that go out.
        let mut counts = BTreeMap::<BrokerId, (usize, usize)>::new();
        for (from, to) in links.iter().filter(|(from, to)| !blamed.contains(from) && !blamed.contains(to)) {
            let of_asker = counts.entry(*from).or_default();
            *of_asker = (of_asker.0 + 1, of_asker.1 + 1);
            counts.entry(*to).or_default().0 += 1;
        }
        // Among equals the choice stays as it is. Next comes a broker that can still follow.
        let worst = counts.into_iter().max_by_key(|(broker, (all, outgoing))| {
            let was_blamed = image.impairments.get(broker).is_some_and(|known| known.is_cut_off());
            (*all, was_blamed, *outgoing == 0, *broker)
        });
        let Some((worst, _)) = worst else { return blamed };
        blamed.insert(worst);
    }
    links.iter().flat_map(|(from, to)| [*from, *to]).collect()
}

/// What differs from the image, and whether that is only about sources. Disks and links go first, because a failover
/// waits for them.
fn changes(
    image: &MetadataImage,
    mut found: BTreeMap<BrokerId, Impairment>,
) -> (BTreeMap<BrokerId, Impairment>, bool) {
    let stored =
        |broker: &BrokerId| image.impairments.get(broker).map(|it| (**it).clone()).unwrap_or_default();
    found.retain(|broker, impairment| *impairment != stored(broker));
    let mut urgent = found.clone();
    urgent.retain(|broker, impairment| {
        impairment.silent_sources = stored(broker).silent_sources;
        *impairment != stored(broker)
    });
    if urgent.is_empty() { (found, true) } else { (urgent, false) }
}

#[cfg(test)]
#[path = "health_tests.rs"]
mod tests;
