//! Tells each copied partition what a round of questions to the source's brokers has confirmed (ADR 168).

use std::collections::BTreeSet;
use std::sync::Arc;

use common::config::mirror::topics::has_active_patterns;
use common::metadata::MetadataImage;
use common::metadata::record::ConfigResourceType;
use common::words::{count, some_of};
use kagami_mirror::topics::skipped::{self, MOST_SKIPPED};

use crate::fetcher::Copied;
use crate::lag::Doubt;
use crate::metadata_sync::topics;
use crate::source::confirmation::{Round, UncopiedTopics};

const MIN_IN_SYNC: &str = "min.insync.replicas";

pub(super) struct Confirming<'a> {
    pub mirror: &'a str,
    /// From before the questions.
    pub image: &'a MetadataImage,
    pub asked_ms: i64,
    pub round: &'a Round,
}

/// The mirror stores the source's `min.insync.replicas`, or has copied it. If it is not known, one replica is enough.
pub(super) fn rivals_of(round: &Round, image: &MetadataImage, one: &Copied) -> Vec<i32> {
    let stored = image.settings_at_source(one.id.topic_id).and_then(|settings| {
        settings
            .value(MIN_IN_SYNC)
            .or_else(|| image.config(ConfigResourceType::Topic, &one.topic)?.get(MIN_IN_SYNC))
    });
    round.rivals(&one.topic, one.id.partition, stored.and_then(|it| it.trim().parse().ok()).unwrap_or(1))
}

impl Confirming<'_> {
    pub fn tell(&self, copied: &[Copied], uncopied: &mut UncopiedTopics) {
        let (addresses, mut silent) = (self.round.listed(), self.round.listed());
        let listed = silent.len();
        silent.retain(|broker, _| !self.round.has_answer_of(*broker));
        let unconfirmed = Arc::<str>::from(match self.round.lacking_answers(listed) {
            0 => "the brokers of the source name different leaders".to_owned(),
            _ => format!(
                "of {} at the source, these do not answer: {}",
                count(listed, "broker"),
                some_of(silent.values())
            ),
        });
        let covered =
            self.covered_ms(listed, uncopied).map_err(|why| why.unwrap_or_else(|| unconfirmed.clone()));
        for one in copied {
            // A failover stops the patterns, so this round may not have looked for new topics.
            let Some(topic) = self.image.topic_by_id(one.id.topic_id).filter(|it| !it.is_failover_accepted())
            else {
                continue;
            };
            // A report names the partitions that the controller has refused.
            let refused = topic
                .mirror
                .as_ref()
                .map_or(0, |of| usize::try_from(of.refused_partition_count).unwrap_or(0));
            let result = if !self.round.confirms(listed, &one.topic, one.id, one.epoch) {
                Err(unconfirmed.clone())
            } else if self.round.most_partitions(&one.topic) > topic.partitions.len().max(refused) {
                Err("the source has added partitions that have no copy yet".into())
            } else {
                covered.clone()
            };
            let rivals = rivals_of(self.round, self.image, one);
            let result = result.map_err(|why: Arc<str>| Doubt::from(&*why)).and_then(|at_ms| match rivals.is_empty() {
                true => Ok(at_ms),
                false => Err(Doubt::of_rivals(&format!(
                    "these brokers of the source do not confirm the leader, and could acknowledge writes without it: {}",
                    some_of(rivals.iter().map(|id| addresses.get(id).cloned().unwrap_or_else(|| id.to_string())))
                ))),
            });
            one.lag.note_confirmation(one.step, result);
        }
    }

    /// An error without a text: too few brokers have listed their topics.
    fn covered_ms(&self, listed: usize, earlier: &mut UncopiedTopics) -> Result<i64, Option<Arc<str>>> {
        let Confirming { mirror, image, asked_ms, round } = *self;
        if !has_active_patterns(image, mirror) {
            *earlier = UncopiedTopics::default();
            return Ok(asked_ms);
        }
        if round.lacking_listings(listed) > 0 {
            return Err(None);
        }
        // Reports and restore points name these topics as missing.
        let named = skipped::stored(image, mirror);
        let is_named = |name: &Arc<str>| {
            named.len() >= MOST_SKIPPED
                || named.iter().any(|it| **it == **name)
                || image.pending_mirror_topics.contains_key(name)
        };
        let creates = round.listings().flat_map(|listing| topics::plan(image, mirror, listing).creates);
        let uncopied = BTreeSet::from_iter(creates.map(|(name, ..)| name).filter(|name| !is_named(name)));
        // A client may lack the permission to see their names.
        let why = || format!("the source has {} without a copy", count(uncopied.len(), "new topic")).into();
        earlier.covered_ms(asked_ms, &uncopied).ok_or_else(|| Some(why()))
    }
}
