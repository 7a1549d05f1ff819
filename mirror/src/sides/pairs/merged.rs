//! PURE: the readiness check of a mirror that has the topics of another pair, as version 0.4.0 or an add can leave it.
//!
//! A topic leaves a mirror only by a failover. So the repair has two steps, and the reason names the one that is due.

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::synchronous::TOPICS as SYNC_TOPICS;
use common::config::mirror::topics::{INCLUDE, StandingPatterns, stopped_patterns};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::words::{flag, quoted};
use protocol::mirror::list_mirrors::PeerMirror;

use super::{SourceMirrors, choice};
use crate::reason::{CLUSTER_FLAGS, Reason, ReasonArgument, ReasonCode};
use crate::sides::role::{MOST_SAMPLES, copies, living, partner_of, source_of};

/// A command of the repair, with the mirror that gets the topics.
enum Step<'a> {
    Failover,
    Add(&'a str),
    Failback(&'a str),
}

/// `sees` tells whether the client may see a topic.
pub fn reasons(
    image: &MetadataImage,
    mirror: &str,
    source: &SourceMirrors,
    sees: &dyn Fn(&str) -> bool,
) -> Vec<Reason> {
    // Only the standby can part two pairs without stopping production.
    if copies(image, mirror).next().is_none() {
        return Vec::new();
    }
    let repair = Repair { image, mirror, sees };
    let mut all = repair.of_other_partners(source);
    if all.is_empty() {
        all = repair.of_emptied_mirrors();
    }
    all
}

fn set_list(mirror: &str, key: &str) -> String {
    format!("kagami mirror alter {CLUSTER_FLAGS} {} --config {key}=LIST --dry-run", flag("--mirror", mirror))
}

struct Repair<'a> {
    image: &'a MetadataImage,
    mirror: &'a str,
    sees: &'a dyn Fn(&str) -> bool,
}

impl Repair<'_> {
    /// The source has taken these topics over with several mirrors.
    fn of_other_partners(&self, source: &SourceMirrors) -> Vec<Reason> {
        let (image, mirror) = (self.image, self.mirror);
        let mut by_partner = BTreeMap::<&str, Vec<&TopicImage>>::new();
        for topic in living(image, mirror) {
            if let Some(there) = source.topics.get(&*topic.name).filter(|there| there.is_writable) {
                by_partner.entry(&there.mirror).or_default().push(topic);
            }
        }
        // The mirror has inherited its patterns from its own partner.
        let patterns = StandingPatterns::configured(image, mirror);
        let fits = |topic: &&TopicImage| patterns.as_ref().is_some_and(|patterns| patterns.fits(&topic.name));
        let own = by_partner.iter().min_by_key(|(name, topics)| {
            (!topics.iter().any(fits), **name != mirror, partner_of(image, mirror) != Some(**name))
        });
        let Some(own) = own.map(|(name, _)| *name) else { return Vec::new() };
        let others = by_partner.iter().filter(|(name, _)| **name != own).map(|(name, topics)| {
            let peer = PeerMirror {
                name: (*name).to_owned().into(),
                cluster_id: source_of(image, mirror).to_owned().into(),
                topics: topics.iter().take(MOST_SAMPLES).map(|topic| topic.name.to_string().into()).collect(),
                ..Default::default()
            };
            let reverse = choice::in_image(image, &peer, |other| other != mirror);
            let cause = format!("mirror '{mirror}' is the reverse mirror of both '{own}' and '{name}'");
            self.next_step(&cause, topics, Step::Failback(&reverse))
        });
        others.collect()
    }

    /// Merged pairs have changed sides again, so one mirror of this cluster has got the topics of another.
    fn of_emptied_mirrors(&self) -> Vec<Reason> {
        let (image, mirror) = (self.image, self.mirror);
        let has_lost_role = |other: &str| {
            image
                .roles
                .all_named(other)
                .iter()
                .any(|role| role.has_local(mirror) && image.roles.is_merged(role))
        };
        let is_emptied =
            |other: &str| stopped_patterns(image, other).is_some() && living(image, other).next().is_none();
        let idle = image.mirrors.keys().filter(|other| {
            ***other != *mirror
                && source_of(image, other) == source_of(image, mirror)
                && (has_lost_role(other) || is_emptied(other))
                && image.roles.of_local(mirror).is_none_or(|own| !own.has_local(other))
        });
        let of_idle = idle.filter_map(|other| {
            let (own, its) =
                (StandingPatterns::configured(image, mirror)?, StandingPatterns::configured(image, other)?);
            let entries =
                image.commands.iter().filter(|entry| *entry.mirror == **other && has_lost_role(other));
            let taken_over = BTreeSet::from_iter(entries.flat_map(|entry| entry.released.iter().flatten()));
            let (foreign, rest): (Vec<_>, Vec<_>) = living(image, mirror).partition(|topic| {
                taken_over.contains(&topic.id) || (its.fits(&topic.name) && !own.fits(&topic.name))
            });
            let cause = format!("mirror '{mirror}' has the topics of mirror '{other}'");
            // The history is bounded, and the pairs stay merged after it has dropped the take-over.
            let is_lost = has_lost_role(other) && living(image, other).next().is_none();
            if is_lost && foreign.is_empty() && taken_over.is_empty() {
                let step = format!(
                    "List the topics of '{other}' in place of LIST. If it has none left, delete that mirror"
                );
                let reason = Reason::new(ReasonCode::PairsMerged, format!("{cause}. {step}"));
                return Some(reason.mended_by(set_list(other, INCLUDE)));
            }
            (!foreign.is_empty() && !rest.is_empty())
                .then(|| self.next_step(&cause, &foreign, Step::Add(other)))
        });
        of_idle.collect()
    }

    /// `join` takes the topics into their own mirror.
    fn next_step(&self, cause: &str, topics: &[&TopicImage], join: Step<'_>) -> Reason {
        let (left, copied): (Vec<&TopicImage>, Vec<&TopicImage>) =
            topics.iter().partition(|topic| topic.is_failover_accepted());
        let (due, verb, step) = match copied.is_empty() {
            true => {
                (left, join, "Step 2 of 2: copy these topics again, in their own mirror. Do not undo step 1")
            }
            false => (
                copied,
                Step::Failover,
                "Step 1 of 2: take these topics out. Keep their producers away from this cluster",
            ),
        };
        let request = self.image.synchronous.requests.get(self.mirror);
        let is_held = |topic: &&TopicImage| {
            !topic.is_failover_accepted()
                && request.is_some_and(|request| request.topics.contains_key(&topic.id))
        };
        if due.iter().any(is_held) {
            let step = "A synchronous topic cannot leave, so first list only this mirror's own topics in place of LIST";
            let reason = Reason::new(ReasonCode::PairsMerged, format!("{cause}. {step}"));
            return reason.mended_by(set_list(self.mirror, SYNC_TOPICS));
        }
        let reason = Reason::new(ReasonCode::PairsMerged, format!("{cause}. {step}"));
        // The flag takes regular expressions, and a dot must not match a topic of the other pair.
        let seen = due.iter().filter(|topic| (self.sees)(&topic.name));
        let names = BTreeSet::from_iter(seen.map(|topic| quoted(&topic.name.replace('.', "[.]"))));
        if names.is_empty() {
            return reason;
        }
        let choice = format!("--topic {} --dry-run", Vec::from_iter(names).join(" "));
        let (verb, mirror) = match verb {
            Step::Failover => ("failover", self.mirror),
            Step::Add(mirror) => ("add", mirror),
            Step::Failback(mirror) => {
                let flags = format!("{} --force {choice}", flag("--mirror", mirror));
                return reason.with_argument(ReasonArgument::Failback(flags));
            }
        };
        reason
            .mended_by(format!("kagami mirror {verb} {CLUSTER_FLAGS} {} {choice}", flag("--mirror", mirror)))
    }
}
