//! A controller's warnings about itself: files that it has not loaded, and settings that differ from those of a
//! mirror's source. The active controller passes them on in DescribeQuorum, for the operator's status.

use bytes::Bytes;
use common::metadata::record::ConfigResourceType;
use common::process::loaded_files;
use kagami_mirror::compatibility::broker_settings::findings::of_controller;
use kagami_mirror::compatibility::broker_settings::values::Settings;
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::quorum::encode_reasons;

use super::ApiContext;

pub(super) async fn encoded(context: &ApiContext) -> Bytes {
    let id = context.node.id;
    let of_file =
        |what: String| Reason::new(ReasonCode::NodeFilesNotLoaded, format!("controller {id}: {what}"));
    let mut reasons = Vec::from_iter(loaded_files::not_loaded().await.into_iter().map(of_file));
    let image = context.image();
    for mirror in image.mirrors.values() {
        let gaps = image.access.gaps(&mirror.name);
        let configs = image.config(ConfigResourceType::Mirror, &mirror.name);
        let Some(configs) = configs.filter(|_| !gaps.settings.brokers.is_empty()) else { continue };
        let found =
            of_controller(&gaps.settings, &Settings::of_file(&context.settings.properties), configs, id);
        reasons.extend(found.filter(|_| {
            mirror.mode.drill.is_some()
                || image.topics.by_id.values().any(|topic| topic.is_copy_in(&mirror.name))
        }));
    }
    encode_reasons(reasons.iter().map(Reason::reported).collect())
}
