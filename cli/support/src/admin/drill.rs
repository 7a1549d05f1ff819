//! Asks with DescribeDrill what the brokers have observed in a drill, such as clients and groups, for its report.

use std::time::Duration;

use protocol::mirror::DescribeDrillRequest;
use protocol::mirror::describe_drill::DescribedDrill;
use tokio::time::sleep;
use uuid::Uuid;

use super::text;
use crate::session::Session;

const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Asks until `is_final` holds or the time is over. `None`: the brokers are older, or have not reported on this drill.
pub async fn describe_drill(
    session: &mut Session,
    (mirror, id): (&str, Uuid),
    undo_topics: Option<&[String]>,
    is_final: fn(&DescribedDrill) -> bool,
) -> Option<Box<DescribedDrill>> {
    let undo_topics = undo_topics.map(|names| Vec::from_iter(names.iter().map(|name| text(name))));
    let request = DescribeDrillRequest { mirror_name: text(mirror), undo_topics, ..Default::default() };
    let mut newest = None;
    while let Ok(response) = session.call(request.clone()).await {
        let Some(drill) = response.drill.filter(|drill| drill.id == id) else { break };
        if is_final(&drill) || session.time_left() <= LOOK_AGAIN {
            return Some(drill);
        }
        newest = Some(drill);
        sleep(LOOK_AGAIN).await;
    }
    newest
}
