//! What a finished restore notes of each topic, so that a later whole restore can leave it as it is. A receipt proves
//! nothing by itself: the later point must hold no more, and the target must still have what was restored.

use std::ops::Range;

use cli_support::failure::Failure;
use common::ids::TopicIdPartition;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use protocol::ErrorCode;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::backup::Choice;
use super::groups;
use super::kafka::{Kafka, lasting};
use super::topics::Found;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Receipt {
    /// These two are those at Kafka.
    pub name: String,
    pub id: Uuid,
    pub saved_id: Uuid,
    pub point: i64,
    /// Version 0.7.0 has noted none.
    pub partitions: Vec<Restored>,
    /// Each with whether it is a share group.
    pub groups: Vec<(String, bool)>,
    pub since_ms: Option<i64>,
    /// It ended before a time, or had a loss.
    pub is_partial: bool,
    /// Its records have other offsets than in the backup.
    pub is_shifted: bool,
    /// `--same-offsets` has let it shift.
    pub had_costly_gaps: bool,
    /// That restore has added all ACLs and quotas, which may have been changed on purpose since.
    pub has_all_access: bool,
}

/// The offsets of one partition.
#[derive(Clone, Serialize, Deserialize)]
pub struct Restored {
    pub saved: Range<i64>,
    pub at_kafka: Range<i64>,
}

impl Receipt {
    /// Whether the point has no other records of this topic, apart from those that `shortfall` names.
    pub fn has_all_of(&self, point: &MetadataImage, topic: &TopicImage) -> bool {
        let holds = |(index, restored): (i32, &Restored)| {
            let id = TopicIdPartition::new(topic.id, index);
            point.saved(id).filter(|log| log.log_start < log.remote_end).is_none_or(|log| {
                // Later records of a compacted topic replace those of the point.
                let ends_well = match point.chain(id) {
                    Some(_) => log.remote_end.0 == restored.saved.end,
                    None => log.remote_end.0 <= restored.saved.end,
                };
                self.is_partial
                    || (ends_well && (self.since_ms.is_some() || restored.saved.start <= log.log_start.0))
            })
        };
        let has_same_partitions = match self.partitions.len() {
            0 => self.point == point.offset.0,
            count => count == topic.partitions.len(),
        };
        (self.saved_id, &*self.name) == (topic.id.0, &*topic.name)
            && has_same_partitions
            && (0..).zip(&self.partitions).all(holds)
    }

    /// Why the topic lacks something that a whole restore would bring.
    pub fn shortfall(&self, choice: &Choice) -> Option<&'static str> {
        if self.is_partial || self.since_ms > choice.since_ms {
            return Some("an earlier restore has brought back only a part of its records");
        }
        self.is_shifted
            .then_some("an earlier restore has given its records other offsets, which --shift-offsets allows")
    }

    /// Whether the target still has the records, and offsets of their groups. `None`: its ACLs hide the topic.
    pub async fn still_holds(&self, kafka: &Kafka) -> Result<Option<bool>, Failure> {
        let told = &kafka.topic(&self.name).await?.topic;
        if told.error_code == ErrorCode::TopicAuthorizationFailed.code() {
            return Ok(None);
        }
        if told.topic_id != self.id {
            return Ok(Some(false));
        }
        let mut holds = true;
        for (index, ends) in
            kafka.ends(&self.name, self.id, Found::of(told).partitions).await?.iter().enumerate()
        {
            holds &= match self.partitions.get(index).map(|restored| &restored.at_kafka) {
                Some(offsets) => {
                    offsets.is_empty() || (ends.log_start <= offsets.start && offsets.end <= ends.log_end)
                }
                None => !self.partitions.is_empty() || ends.log_start == 0,
            };
        }
        for (group, is_share) in &self.groups {
            // The restored ACLs can hide a group from this user.
            let offsets = lasting(Box::pin(groups::fetch(kafka, group, *is_share)).await)?.ok();
            holds &= offsets.is_none_or(|all| all.keys().any(|(topic, _)| *topic == self.name));
        }
        Ok(Some(holds))
    }
}
