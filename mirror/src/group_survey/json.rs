//! PURE: a survey as JSON, for the command and the HTTP API.

use serde_json::{Value, json};

use super::{Arrival, Position, Side, Survey};

fn position_value(position: Position) -> Value {
    json!({ "offset": position.offset.value(), "lag": position.lag.value() })
}

fn side_value(side: &Side, id: &str) -> Value {
    let (group, total) = (side.groups.get(id), side.total(id));
    let partitions = side.offsets(id).map(|offsets| offsets.values().map(|all| all.len()).sum::<usize>());
    json!({
        "cluster": side.name, "exists": side.has(id), "type": group.map(|group| &group.kind),
        "state": group.and_then(|group| group.state.as_ref()), "members": side.members(id).map(<[_]>::len),
        "partitions": partitions, "offset": total.offset.value(), "lag": total.lag.value(),
    })
}

pub fn row_value(survey: &Survey, arrival: Arrival, id: &str) -> Value {
    let arrival = match arrival {
        Arrival::Missing => "not_arrived",
        Arrival::Unknown => "unknown",
        Arrival::Arrived => "arrived",
        Arrival::NotExpected => "not_expected",
    };
    json!({
        "group": id, "arrival": arrival, "here": side_value(&survey.here, id),
        "source": survey.source.as_ref().map(|source| side_value(source, id)),
    })
}

pub fn whole_value(survey: &Survey, id: &str) -> Value {
    let partitions = survey.partitions(id).into_iter().map(|(topic, partition)| {
        let at = |side: &Side| position_value(side.position(id, topic, partition));
        let (here, source) = (at(&survey.here), survey.source.as_ref().map(at));
        json!({ "topic": topic, "partition": partition, "here": here, "source": source })
    });
    let members = ["here", "source"].into_iter().zip(survey.sides()).flat_map(|(place, side)| {
        side.members(id).unwrap_or_default().iter().map(move |one| {
            json!({ "side": place, "member_id": one.id, "client_id": one.client_id, "host": one.host })
        })
    });
    let mut value = row_value(survey, survey.arrival(id), id);
    value["partitions"] = partitions.collect();
    value["members"] = members.collect();
    value
}
