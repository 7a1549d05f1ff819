//! PURE: what a rebuild brings back and what it does not, as text and as JSON.

use std::collections::BTreeSet;

use broker_tier::points::rebuild::FoundPoint;
use broker_tier::points::rebuild::defaults::has_expired;
use broker_tier::points::rebuild::losses::{Checked, Losses};
use broker_tier::points::rebuild::whole_point::WholePoint;
use common::config::tiering::{
    BACKUP_COMPACTED, REMOTE_COPY_DISABLE, REMOTE_STORAGE_ENABLE, SYSTEM_ENABLE, TIER_NEW_TOPICS,
};
use common::ids::TopicIdPartition;
use common::metadata::image::TopicImage;
use common::metadata::record::ConfigResourceType;
use common::words::{count, rfc3339, some_of, total};
use controller::control::mirror::lookup::INTERNAL_TOPICS;
use controller::control::settings::MIN_INSYNC_REPLICAS_CONFIG;
use kagami_mirror::status::past_retention::PastRetention;
use serde_json::{Value, json};

use super::Plan;

pub(super) struct Preview {
    pub(super) found: FoundPoint,
    topics: usize,
    /// They may have had records, and the point has none.
    empty: Vec<String>,
    /// Each topic with what it lacks.
    short: Vec<(String, String)>,
    unchecked_offsets: i64,
    lacks_objects: bool,
    /// Only if the point lacks objects.
    whole_point: Option<WholePoint>,
    /// The point does not tell their retention.
    unlimited: BTreeSet<String>,
    /// The point is older than their retention.
    expired: Vec<String>,
    pub(super) past_retention: PastRetention,
    dropped_secrets: Vec<String>,
}

fn ids(topic: &TopicImage) -> impl Iterator<Item = TopicIdPartition> {
    (0..).take(topic.partitions.len()).map(move |index| TopicIdPartition::new(topic.id, index))
}

fn has_records(found: &FoundPoint, id: TopicIdPartition) -> bool {
    found.snapshot.saved(id).is_some_and(|log| log.has_ranges())
}

pub fn shortfalls(found: &FoundPoint, losses: &Losses, topic: &TopicImage) -> Vec<String> {
    let (mut all, moment) = (Vec::new(), found.moment_of(topic.id));
    for id in ids(topic) {
        let partition = id.partition;
        all.extend(losses.get(&id).into_iter().flatten().map(|lost| {
            format!(
                "the bucket has lost offsets {} to {} of partition {partition}",
                lost.start,
                lost.end.plus(-1)
            )
        }));
        all.extend(moment.and_then(|moment| moment.late.get(&id)).map(|complete_ms| match complete_ms {
            None if !has_records(found, id) => format!("the point has no record of partition {partition}"),
            Some(ms) => format!("partition {partition} is complete only up to {}", rfc3339(*ms)),
            None => format!("partition {partition} may lack its newest records"),
        }));
        if moment.is_some_and(|moment| moment.lack_results.contains(&id)) {
            all.push(format!("partition {partition} may lack results of records that groups have committed"));
        }
    }
    let configs = found.snapshot.config(ConfigResourceType::Topic, &topic.name);
    let is_on = |key: &str| {
        configs.and_then(|own| own.get(key)).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    };
    let is_tiered = ids(topic).any(|id| found.snapshot.tier(id).is_some_and(|tier| tier.has_ranges()));
    if is_tiered && (is_on(REMOTE_COPY_DISABLE) || !is_on(REMOTE_STORAGE_ENABLE)) {
        all.insert(0, "its uploads were turned off".to_owned());
    }
    all
}

impl Preview {
    pub(super) fn new(
        found: FoundPoint,
        checked: &Checked,
        whole_point: Option<WholePoint>,
        dropped_secrets: Vec<String>,
        unlimited: BTreeSet<String>,
        wall_ms: i64,
    ) -> Preview {
        let (age_ms, mut expired) = (wall_ms.saturating_sub(found.summary.written_ms), Vec::new());
        let (snapshot, mut topics, mut empty, mut short) = (&found.snapshot, 0, Vec::new(), Vec::new());
        let all = snapshot.topics.by_name.values().filter_map(|id| snapshot.topic_by_id(*id));
        for topic in all.filter(|topic| !INTERNAL_TOPICS.contains(&&*topic.name)) {
            topics += 1;
            let lacks = shortfalls(&found, &checked.losses, topic);
            if !ids(topic).any(|id| has_records(&found, id)) {
                let was_empty = lacks.is_empty() && found.moment_of(topic.id).is_some();
                empty.extend((!was_empty).then(|| topic.name.to_string()));
                // Only lost objects tell more than that the topic is empty.
                if !ids(topic).any(|id| checked.losses.contains_key(&id)) {
                    continue;
                }
            } else if has_expired(snapshot, topic, age_ms) {
                expired.push(topic.name.to_string());
            }
            short.extend((!lacks.is_empty()).then(|| (topic.name.to_string(), some_of(lacks))));
        }
        Preview {
            found,
            topics,
            empty,
            short,
            unchecked_offsets: checked.unchecked_offsets,
            lacks_objects: !checked.losses.is_empty(),
            whole_point,
            unlimited,
            expired,
            past_retention: PastRetention::default(),
            dropped_secrets,
        }
    }

    /// The topics of a source that matched a mirror's patterns, and had no copy.
    fn missing(&self) -> Vec<String> {
        let snapshot = &self.found.snapshot;
        snapshot
            .mirrors
            .keys()
            .flat_map(|mirror| kagami_mirror::topics::skipped::stored(snapshot, mirror))
            .collect()
    }

    /// The topic of each, with the id and the time of its last whole point, if the bucket still has that point.
    fn wipes(&self) -> Vec<(&str, i64, i64)> {
        let wipes = self.found.summary.watch.iter().flat_map(|watch| watch.wipes());
        let named = wipes.filter_map(|wipe| {
            let (id, _) = self.found.older.iter().find(|(_, name)| name.offset == wipe.whole_point)?;
            Some((wipe.topic.as_str(), *id, wipe.whole_point_ms))
        });
        named.collect()
    }

    fn retention(&self) -> Vec<String> {
        let mut lines =
            vec!["goes on as in the lost cluster, whatever the new brokers' defaults are.".to_owned()];
        if !self.unlimited.is_empty() {
            lines.push(
                "This point lacks the lost brokers' defaults, so these topics get retention.ms=-1:"
                    .to_owned(),
            );
            lines.extend(self.unlimited.iter().map(|topic| format!("  {topic}")));
        }
        if !self.expired.is_empty() {
            lines.push(
                "The point is older than the retention of these topics, so all their records will expire:"
                    .to_owned(),
            );
            lines.extend(self.expired.iter().map(|topic| format!("  {topic}")));
        }
        let mut others = self.past_retention.clone();
        others.retain(|topic| !self.expired.iter().any(|expired| expired == topic));
        let others = others.lines();
        if !others.is_empty() {
            lines.push("The records that are past their retention will expire:".to_owned());
            lines.extend(others.iter().map(|line| format!("  {line}")));
        }
        if !self.expired.is_empty() || !others.is_empty() {
            lines.push(
                "To keep them, raise retention.ms with `kagami topic alter` before the last broker starts."
                    .to_owned(),
            );
        }
        lines
    }

    /// What the point has of the records and of the groups.
    fn content(&self) -> Vec<(&'static str, String)> {
        let FoundPoint { summary, snapshot, groups, .. } = &self.found;
        let offsets =
            total(snapshot.all_saved().map(|(_, log)| log.remote_end.0.saturating_sub(log.log_start.0)));
        let topics = count(self.topics - self.empty.len(), "topic");
        let mut rows = vec![(
            "Records",
            format!("{} in {topics}. Records after the point are missing.", count(offsets, "offset")),
        )];
        if summary.moment.is_none() {
            rows.push((
                "Records",
                "Each partition ends at its last upload, which can be minutes earlier.".to_owned(),
            ));
        }
        rows.extend(self.empty.iter().map(|topic| {
            ("Empty topics", format!("{topic}: none of its records come back from this point"))
        }));
        rows.extend(self.short.iter().map(|(topic, lacks)| ("Short topics", format!("{topic}: {lacks}"))));
        if self.lacks_objects {
            let text = match self.whole_point {
                Some(WholePoint { id, time_ms }) => {
                    format!(
                        "The newest point that lacks no object is of {}. To take it, add --point {id}.",
                        rfc3339(time_ms)
                    )
                }
                None => "No older point was found that lacks no object.".to_owned(),
            };
            rows.push(("Whole point", text));
        }
        rows.extend(self.wipes().into_iter().map(|(topic, point, time_ms)| {
            let time = rfc3339(time_ms);
            (
                "Wiped topics",
                format!("{topic}: it has lost most of its records since point {point} of {time}"),
            )
        }));
        rows.extend(
            self.missing()
                .iter()
                .map(|topic| ("Missing topics", format!("{topic}: its mirror had not copied it"))),
        );
        if self.unchecked_offsets > 0 {
            let offsets = count(self.unchecked_offsets, "offset");
            rows.push((
                "Not checked",
                format!("the objects of {offsets}. The new leaders look for them, and report any loss."),
            ));
        }
        rows.push(("Group offsets", format!("{}. Share groups are not restored.", count(groups, "group"))));
        if !summary.silent.is_empty() {
            let partitions = count(summary.silent.len(), "partition");
            let text = format!(
                "The point lacks the groups of {partitions} of __consumer_offsets. Another --point may have them."
            );
            rows.push(("Group offsets", text));
        }
        rows
    }
}

impl Plan {
    pub fn preview(&self) -> String {
        self.text([self.preview.content(), self.new_cluster()].concat())
    }

    /// Only the records and the groups.
    pub fn content_preview(&self) -> String {
        self.text(self.preview.content())
    }

    fn text(&self, rows: Vec<(&str, String)>) -> String {
        let found = &self.preview.found;
        let mut lines = Vec::from_iter(found.skipped.iter().map(|(id, why)| {
            format!("Warning: restore point {id} cannot be read, so an older one is taken: {why}.")
        }));
        lines.push(format!(
            "Cluster {} comes back as of {}, from restore point {}.\n",
            self.cluster_id,
            rfc3339(self.time_ms),
            self.point_id
        ));
        let mut last_label = "";
        for (label, text) in rows {
            lines.push(format!("  {:<15}{text}", if label == last_label { "" } else { label }));
            last_label = label;
        }
        lines.join("\n")
    }

    fn new_cluster(&self) -> Vec<(&'static str, String)> {
        let (image, found) = (&self.image, &self.preview.found);
        let factors =
            BTreeSet::from_iter(image.unplaced().into_iter().flat_map(|it| it.replication_factors.values()));
        let mut replicas = format!("replication factor {}", some_of(&factors));
        let minimum =
            image.config(ConfigResourceType::Broker, "").and_then(|all| all.get(MIN_INSYNC_REPLICAS_CONFIG));
        // No partition needs more in-sync replicas than it has.
        let minimum = minimum.filter(|it| {
            it.trim().parse::<i16>().is_ok_and(|it| factors.iter().any(|factor| it <= **factor))
        });
        replicas.extend(
            minimum.map(|minimum| format!(", and by default {MIN_INSYNC_REPLICAS_CONFIG}={minimum}")),
        );
        let mut rows = vec![
            ("ACLs, users", "as of the point. Deleted ACLs and old passwords can be valid again.".to_owned()),
            ("Brokers", some_of(image.awaited_by_rebuild())),
            ("Replicas", replicas),
        ];
        rows.extend(self.preview.dropped_secrets.iter().map(|secret| ("Lost secrets", secret.clone())));
        if !self.preview.dropped_secrets.is_empty() {
            let text = "Keep this list, and set each again before you resume or fail over.";
            rows.push(("Lost secrets", text.to_owned()));
        }
        rows.extend(self.preview.retention().into_iter().map(|line| ("Retention", line)));
        if found.snapshot.tiers.backs_up_compacted && !self.backs_up_compacted {
            rows.push((
                "Later backups",
                format!("will lack the compacted topics. Give the controllers {BACKUP_COMPACTED}=true."),
            ));
        }
        if !self.tiers_new_topics {
            rows.push((
                "Later backups",
                format!(
                    "will lack new topics and copies, unless the controllers have {TIER_NEW_TOPICS}=true."
                ),
            ));
        }
        if !self.tiers_new_topics && !self.backs_up_compacted {
            rows.push((
                "Later backups",
                format!("For that, the controllers also need {SYSTEM_ENABLE}=true."),
            ));
        }
        if !image.mirrors.is_empty() {
            rows.push(("Paused mirrors", some_of(image.mirrors.keys())));
        }
        let (before, after) = (found.snapshot.metadata_level(), image.metadata_level());
        if before < after {
            rows.push((
                "Metadata level",
                format!("rises from {before} to {after}, so all nodes need this version."),
            ));
        }
        if !found.other_owners.is_empty() {
            let others = some_of(found.other_owners.iter().map(|owner| {
                let mark = if found.rehearsals.contains(owner) { " (a rehearsal)" } else { "" };
                format!("{}{mark}", owner.id)
            }));
            rows.push(("Owner", format!("{}. The bucket also has points of {others}.", found.name.owner.id)));
        }
        rows
    }

    pub fn value(&self) -> Value {
        let Preview {
            found,
            topics,
            empty,
            short,
            unchecked_offsets,
            unlimited,
            expired,
            dropped_secrets,
            ..
        } = &self.preview;
        let skipped = found.skipped.iter().map(|(id, why)| json!({ "point": id, "detail": why }));
        let short = short.iter().map(|(topic, lacks)| json!({ "topic": topic, "detail": lacks }));
        let wipes = self.preview.wipes().into_iter();
        let wipes = wipes.map(|(topic, point, _)| json!({ "topic": topic, "last_whole_point": point }));
        json!({
            "point": self.point_id,
            "owner": found.name.owner.id.to_string(),
            "time": rfc3339(self.time_ms),
            "skipped_points": Vec::from_iter(skipped),
            "topics": topics,
            "empty_topics": empty,
            "short_topics": Vec::from_iter(short),
            "whole_point": self.preview.whole_point.map(|point| point.id),
            "wiped_topics": Vec::from_iter(wipes),
            "missing_topics": self.preview.missing(),
            "unchecked_offsets": unchecked_offsets,
            "unlimited_topics": unlimited,
            "expired_topics": expired,
            "past_retention": kagami_report::json::PastRetention::of(&self.preview.past_retention),
            "groups": found.groups,
            "has_all_groups": found.summary.silent.is_empty(),
            "dropped_secrets": dropped_secrets,
            "brokers": Vec::from_iter(self.image.awaited_by_rebuild().iter().map(|id| id.0)),
        })
    }
}
