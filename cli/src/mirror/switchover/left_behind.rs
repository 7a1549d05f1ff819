//! After the last step: the topics that the source has got while the switchover ran.

use std::collections::BTreeSet;

use protocol::mirror::alter_fence::TopicStanding;
use serde_json::json;

use super::pair::{PEER_PATIENCE, Pair, topic_names};
use crate::admin::gather::copied_by;
use crate::admin::metadata::topic_names_at;
use crate::failure::Failure;
use crate::{output, words};

/// Cannot fail, because the switchover is done. `way_back` is the mirror with which the old source copies.
pub async fn warn(pair: &mut Pair, moved: &[TopicStanding], way_back: Option<&str>) {
    pair.go_on_for(PEER_PATIENCE * 3);
    if let Err(failure) = Box::pin(look(pair, moved, way_back)).await {
        eprintln!(
            "warning: whether new topics stay at {} is not known: {failure}",
            pair.source.site().name()
        );
    }
}

async fn look(pair: &mut Pair, moved: &[TopicStanding], way_back: Option<&str>) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    let mut at_copy = BTreeSet::from_iter(topic_names(moved));
    let names = topic_names_at(&mut pair.source).await?;
    if let Some(mirror) = way_back {
        at_copy.extend(copied_by(&mut pair.source, mirror).await?);
    }
    let staying: Vec<String> = names.into_iter().filter(|name| !at_copy.contains(name)).collect();
    output::fields(json!({ "topics_that_stay": staying }));
    let copied = copied_by(&mut pair.copy, &pair.mirror).await?;
    let (copies, mut others): (Vec<_>, Vec<_>) = staying.iter().partition(|name| copied.contains(*name));
    others.retain(|name| !pair.known_to_stay.contains(*name));
    if !copies.is_empty() {
        eprintln!(
            "warning: the mirror has got these topics during the switchover, so they stay at {source} and are \
             read-only at {copy}: {}. To move them: {}",
            words::some_of(copies),
            pair.again()
        );
    }
    if !others.is_empty() {
        eprintln!(
            "warning: the mirror does not copy these topics, so they stay at {source}: {}. To move a topic: kagami \
             mirror add {} --mirror {} --topic NAME --wait. Then run the switchover again",
            words::some_of(others),
            pair.copy.site().flags(),
            pair.mirror
        );
    }
    Ok(())
}
