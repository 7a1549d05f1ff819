//! DescribeDrill (ours): collects what each broker has observed in a drill, and merges it into the operator's report.

use std::collections::BTreeSet;
use std::time::Duration;

use common::client::QUICK;
use common::process::concurrent::join_all;
use common::security::acl::Resource;
use common::service::Call;
use common::service::refusals::MOST_LOGINS;
use kagami_report::refusals::{hide_names, merged};
use protocol::mirror::describe_drill::DescribedDrill;
use protocol::mirror::{DescribeDrillRequest, DescribeDrillResponse};
use protocol::{ErrorCode, Response};
use tokio::time::timeout;

use super::join::{add_users, join};
use super::{groups, is_accepted_undo_of_drill};
use crate::api::BrokerContext;
use crate::api::mirror::text;

const METADATA_PATIENCE: Duration = Duration::from_secs(1);

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: DescribeDrillRequest,
) -> DescribeDrillResponse {
    let mirror = request.mirror_name.as_str();
    if !call.image.mirrors.contains_key(mirror) {
        return DescribeDrillResponse {
            error_code: ErrorCode::UnknownMirror.code(),
            error_message: Some(text(format!("there is no mirror '{mirror}'"))),
            ..Default::default()
        };
    }
    let drill = if request.own_part_at >= 0 {
        Box::pin(own_part(broker, &request)).await
    } else {
        Box::pin(all_parts(call, broker, &request)).await
    };
    DescribeDrillResponse { drill: drill.map(|drill| Box::new(visible(call, drill))), ..Default::default() }
}

async fn all_parts(
    call: &Call,
    broker: &BrokerContext,
    request: &DescribeDrillRequest,
) -> Option<DescribedDrill> {
    let request = DescribeDrillRequest { own_part_at: call.image.offset.0.max(0), ..request.clone() };
    let mut calls = Vec::new();
    for id in call.image.brokers.keys() {
        calls.push(broker.peers.call(*id, request.clone().into(), QUICK + 2 * METADATA_PATIENCE));
    }
    let answers = join_all(calls).await;
    let parts = call.image.brokers.keys().zip(answers).map(|(id, answer)| match answer {
        Ok(Response::DescribeDrill(answer)) => (*id, answer.drill.map(|drill| *drill)),
        _ => (*id, None),
    });
    let mut drill = join(parts.collect())?;
    let id = drill.id;
    drill.is_undoing |= call
        .image
        .operations
        .running()
        .any(|undo| is_accepted_undo_of_drill(undo) && undo.note.ends_drill == id);
    drill.cluster_id = text(&*broker.node.cluster_id);
    if drill.refused_clients.is_some() {
        // Nodes and administrators are no applications, and need no test.
        let privileged = broker_metadata::own_rights::privileged_users(&broker.config.current());
        let users = call.image.scram.iter().map(|(_, user, _)| &**user);
        add_users(&mut drill.logins, users.filter(|user| privileged.iter().all(|it| it.as_str() != *user)));
    }
    Some(drill)
}

async fn own_part(broker: &BrokerContext, request: &DescribeDrillRequest) -> Option<DescribedDrill> {
    let (notes, mirror) = (&broker.mirroring.drills, request.mirror_name.as_str());
    let mut followed = notes.followed.subscribe();
    let is_current = async { followed.wait_for(|offset| *offset >= request.own_part_at).await.is_ok() };
    timeout(METADATA_PATIENCE, is_current).await.ok()?;
    let mut drill = notes.described(mirror)?;
    drill.refused_clients = broker.mirroring.refusals.of_drill(drill.id);
    drill.logins = broker.mirroring.refusals.logins();
    if drill.logins.len() >= MOST_LOGINS {
        drill.gaps.push(text(format!("remembers the logins of only {MOST_LOGINS} users")));
    }
    let to_undo = topics_to_undo(broker, request, &drill);
    let is_preview = !to_undo.is_empty();
    match groups::survey(broker, mirror, drill.id, to_undo).await {
        Ok(survey) => {
            drill.groups_kept = survey.kept;
            let list = if is_preview { &mut drill.groups_to_remove } else { &mut drill.groups_kept };
            list.extend(survey.removable);
            if survey.has_more {
                drill.gaps.push(text(format!("lists and removes only {} groups", groups::MOST_GROUPS)));
            }
        }
        Err(why) => drill.gaps.push(text(format!("could not check its groups: {why}"))),
    }
    Some(drill)
}

/// Empty if that undo would remove no group.
fn topics_to_undo(
    broker: &BrokerContext,
    request: &DescribeDrillRequest,
    drill: &DescribedDrill,
) -> BTreeSet<String> {
    let names = request.undo_topics.as_ref().unwrap_or(&drill.topics);
    let ended =
        broker.metadata.image().drill_of_undo(&request.mirror_name, names.iter().map(|name| name.as_str()));
    names.iter().filter(|_| ended == Some(drill.id)).map(|name| name.to_string()).collect()
}

fn visible(call: &Call, mut drill: DescribedDrill) -> DescribedDrill {
    let mut hidden = drill.topics.extract_if(.., |name| !call.sees(Resource::Topic(name.as_str()))).count();
    for list in [&mut drill.groups_to_remove, &mut drill.groups_removed, &mut drill.groups_kept] {
        hidden += list.extract_if(.., |id| !call.sees(Resource::Group(id.as_str()))).count();
    }
    if hidden > 0 {
        drill.gaps.push(text(format!("you lack DESCRIBE on {hidden} of the topics and groups")));
    }
    if !call.sees(Resource::Cluster) {
        drill.applications.clear();
        drill.logins.clear();
        drill.refused_clients.iter_mut().flatten().for_each(hide_names);
        drill.refused_clients = drill.refused_clients.take().map(merged);
        drill.gaps.push(text("to see the applications, you need DESCRIBE on the cluster"));
    }
    drill
}
