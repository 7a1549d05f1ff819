//! PURE: a *probe* is an invalid batch that tests the fence, and that Kafka must reject. If a source has appended one,
//! it has a stray record in a production topic. So the switchover fails, and this mirror sends no more (ADR 78).

use std::sync::Arc;

use common::metadata::MetadataImage;

use crate::reason::{Reason, ReasonCode};

const MOST_NAMED: usize = 20;
const WAY_ON: &str = "Without test batches Kagami cannot check a fence. To switch over, stop all producers at the \
                      source and use --writers-stopped";

/// Where the source has appended a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedProbe {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: i64,
}

/// Why a switchover of this mirror must end without another probe.
pub(super) fn obstacle(image: &MetadataImage, mirror: &str, accepted: &[AcceptedProbe]) -> Option<Reason> {
    // An earlier mirror of this name may have had another source.
    let created_at = image.mirrors.get(mirror).map_or(0, |mirror| mirror.created_at.0);
    let mut own = image.operations.iter().filter(|one| *one.mirror == *mirror && one.revision > created_at);
    if let Some(earlier) = own.find(|one| one.had_probe_accepted()) {
        return Some(Reason::new(
            ReasonCode::ProbingStopped,
            format!("in operation {}. {WAY_ON}", earlier.id),
        ));
    }
    if accepted.is_empty() {
        return None;
    }
    let place = |one: &AcceptedProbe| format!("{}-{} at offset {}", one.topic, one.partition, one.offset);
    let mut places = Vec::from_iter(accepted.iter().take(MOST_NAMED).map(place));
    places.extend((accepted.len() > MOST_NAMED).then(|| format!("and {} more", accepted.len() - MOST_NAMED)));
    let detail = format!(
        "it was written to {}. Consumers may have to skip it. This mirror will send no more. {WAY_ON}",
        places.join(", ")
    );
    Some(Reason::new(ReasonCode::ProbeAccepted, detail))
}
