//! Points a mirror at another source cluster (rules.md#change-of-source). The same commit restarts the copying of each
//! topic, so no copy fetches from a cluster whose log it has not compared with its own.

use common::ids::{Association, TopicId};
use common::metadata::commands::Effect;
use common::metadata::mirror_mode::MirrorMode;
use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::MIRROR_NAME_CONFIG;
use kagami_mirror::operation::source_change::{is_due, is_taken, require_possible};
use kagami_mirror::operation::{kinds, shown};
use kagami_mirror::reason::Refusal;

use super::{Procedure, topics_where};
use crate::control::mirror::history::{self, Accepted, Asker};
use crate::control::mirror::lookup::known;
use crate::control::mirror::operation::changes::make_copies;
use crate::control::mirror::operation::context::{Deciding, asker_of};
use crate::control::mirror::permissions::May;
use crate::control::mirror::synchronous::refusals::require_held_only_for;
use crate::control::mirror::topics::cut_limits::limits_of_topic;
use crate::control::mirror::topics::from_source::require_usable;
use crate::control::mirror::topics::membership::{AddPermissions, marks};
use crate::control::mirror::topics::pause_and_drill::changed;
use crate::control::result::ControlError;
use crate::control::settings::ControlSettings;
use crate::control::topic::topic_config;

const VERB: &str = "change-source";

pub struct ChangeSource;

impl Procedure for ChangeSource {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| is_taken(topic, &operation.mirror));
    }

    fn apply(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        require_possible(operation, deciding.image)?;
        if !is_due(operation, deciding.image) {
            return make_copies(deciding, operation);
        }
        Ok(records(deciding.image, deciding.settings, (&asker_of(operation), deciding.wall_ms), operation)?)
    }
}

/// For an operation that has passed `source_change::require_possible` on this image.
fn records(
    image: &MetadataImage,
    settings: &ControlSettings,
    (asker, wall_ms): (&Asker, i64),
    operation: &MirrorOperation,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let (mirror, new_source) =
        (known(image, &operation.mirror)?, operation.options.source_cluster_id.as_str());
    require_usable(settings, new_source)?;
    let (kinds, shown) = (kinds(operation), shown(operation));
    let association = Association(image.offset.next().0);
    let name = || mirror.name.clone();
    let mut records =
        vec![MetadataRecord::MirrorSource { name: name(), source_cluster_id: new_source.to_owned() }];
    for topic in operation.topics.iter().filter_map(|asked| image.topic_by_id(TopicId(asked.topic_id))) {
        require_held_only_for(image, topic, Some(new_source))?;
        records.push(topic_config(&topic.name, MIRROR_NAME_CONFIG, Some(&mirror.name)));
        records.extend(marks(topic.id, association, AddPermissions::of(kinds)));
        records.extend(limits_of_topic(topic, None, kinds, shown.as_ref()));
    }
    records.extend(changed(mirror, MirrorMode { source_change: Some(association), ..mirror.mode.clone() }));
    // The request and the proof are of the old source, which may never answer again.
    if image.synchronous.requests.contains_key(&mirror.name) {
        records.push(MetadataRecord::SyncRequest { mirror: name(), request: None });
        records.push(MetadataRecord::InSync { mirror: name(), in_sync: None });
    }
    let (effect, cuts) =
        if kinds.allows_a_cut() { (Effect::MayCut, ", may cut records") } else { (Effect::Plain, "") };
    let change = Accepted {
        mirror: &mirror.name,
        verb: VERB,
        topics: operation.topics.iter().map(|topic| topic.name.as_str()).collect(),
        released: Vec::new(),
        effect,
        remark: &format!(", to cluster {new_source}{cuts}"),
    };
    records.push(history::accepted(image, asker, wall_ms, &change));
    Ok(records)
}
