//! Asks a Kagami source which of its mirrors have copied some topics from this cluster, so that a failback or a
//! switchover finds the mirror that it reverses. `kagami_mirror::sides::pairs` decides.

use std::collections::BTreeSet;

use common::metadata::operations::{Kind, OperationTopic};
use kagami_mirror::sides::pairs::SourceMirrors;
use protocol::mirror::describe_drain::SwitchoverQuestion;
use protocol::mirror::{DescribeDrainRequest, DescribeMirrorsRequest, ListMirrorsRequest};
use protocol::{ApiKey, Response};
use uuid::Uuid;

use super::SourceClient;
use super::client::unexpected;
use crate::state::SourceFailure;

#[derive(Default)]
pub struct SourceAnswer {
    pub mirrors: SourceMirrors,
    /// The mirror on which the source runs the copy's half of the switchover with the asked id.
    pub other_half: Option<String>,
}

/// `None`: the source is Apache Kafka.
pub async fn ask(
    client: &SourceClient,
    operation_id: Uuid,
    topics: Vec<OperationTopic>,
) -> Result<Option<SourceAnswer>, SourceFailure> {
    if !client.serves(ApiKey::ListMirrors).await? {
        return Ok(None);
    }
    let (Response::ListMirrors(listed), _) = client.call(ListMirrorsRequest::default().into()).await? else {
        return Err(unexpected("ListMirrors"));
    };
    let (own_id, mut answer) = (client.identity().own_cluster_id.to_string(), SourceAnswer::default());
    let from_here = listed.mirrors.iter().filter(|one| one.source_cluster_id.as_deref() == Some(&*own_id));
    answer.mirrors.names =
        from_here.filter(|one| one.topic_count > 0).map(|one| one.mirror_name.to_string()).collect();
    // This request needs only READ on the topics, and no permission on the source's mirrors.
    let mut names_mirrors = false;
    if client.serves(ApiKey::DescribeDrain).await? {
        let switchover =
            Some(SwitchoverQuestion { id: operation_id, kind: Kind::SwitchoverCopy, topics: topics.clone() });
        let request = DescribeDrainRequest { switchover, ..Default::default() };
        let (Response::DescribeDrain(drain), _) = client.call(request.into()).await? else {
            return Err(unexpected("DescribeDrain"));
        };
        if let Some(view) = drain.switchover {
            answer.mirrors.note_standings(&own_id, &view.topics);
            answer.other_half = view.progress.map(|_| view.mirror_name.to_string());
            // A site that was formatted anew does not know the ids of its topics.
            names_mirrors = topics.iter().all(|topic| !topic.topic_id.is_nil());
        }
    }
    if !names_mirrors && !answer.mirrors.names.is_empty() {
        Box::pin(read_partitions(client, &topics, &mut answer.mirrors)).await?;
    }
    Ok(Some(answer))
}

/// Without the ids of the topics, only the list of all partitions tells their mirrors.
async fn read_partitions(
    client: &SourceClient,
    topics: &[OperationTopic],
    mirrors: &mut SourceMirrors,
) -> Result<(), SourceFailure> {
    let mirror_names = Some(mirrors.names.iter().map(|name| name.clone().into()).collect());
    let request = DescribeMirrorsRequest { mirror_names, include_led_elsewhere: true, ..Default::default() };
    let (Response::DescribeMirrors(described), _) = client.call(request.into()).await? else {
        return Err(unexpected("DescribeMirrors"));
    };
    let asked = BTreeSet::from_iter(topics.iter().map(|topic| topic.name.as_str()));
    for mirror in &described.mirrors {
        for topic in mirror.topics.iter().filter(|topic| asked.contains(topic.topic_name.as_str())) {
            let is_writable = topic.partitions.iter().all(|one| one.writable || one.failover_accepted);
            mirrors.note(topic.topic_name.as_str(), &mirror.mirror_name, is_writable);
        }
    }
    Ok(())
}
