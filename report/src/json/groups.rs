//! The consumer groups of this cluster beside those of a source, and whether each has moved here after a failover.

use kagami_mirror::status::group_survey::{self, Member, Position, Side, Survey};

use super::shape::{one_of, shapes};

one_of!(Arrival: "arrived, not_arrived, unknown, not_expected");
one_of!(MemberSide: "here, source");

shapes! {
    GroupRow(survey: &Survey, arrival: group_survey::Arrival, id: &str) {
        group: String = id.to_owned(),
        arrival: Arrival = Arrival(String::from(match arrival {
            group_survey::Arrival::Missing => "not_arrived",
            group_survey::Arrival::Unknown => "unknown",
            group_survey::Arrival::Arrived => "arrived",
            group_survey::Arrival::NotExpected => "not_expected",
        })),
        here: GroupSide = GroupSide::of(&survey.here, id, survey.here.total(id)),
        /// Null without a mirror and without --from.
        source: Option<GroupSide> = survey.source.as_ref().map(|source| GroupSide::of(source, id, source.total(id))),
    }
    /// One group in one cluster. Null means not known, unless a field says otherwise.
    GroupSide(side: &Side, id: &str, total: Position) {
        cluster: String = side.name.clone(),
        /// False also if the user may not see the group.
        exists: Option<bool> = side.has(id),
        /// `classic`, `consumer`, `share` or `streams`. Without a group, this field and `state` are null.
        r#type: Option<String> = side.groups.get(id).map(|group| group.kind.clone()),
        state: Option<String> = side.groups.get(id).and_then(|group| group.state.clone()),
        members: Option<usize> = side.members(id).map(<[_]>::len),
        /// Those in which the group has an offset. `offset` and `lag` are sums over them, and null if there are none.
        partitions: Option<usize> = side.offsets(id).map(|offsets| offsets.values().map(|all| all.len()).sum()),
        offset: Option<i64> = total.offset.value(),
        lag: Option<i64> = total.lag.value(),
    }
    OneGroup(survey: &Survey, id: &str) {
        #[serde(flatten)]
        row: GroupRow = GroupRow::of(survey, survey.arrival(id), id),
        partitions: Vec<GroupPartition> = survey.partitions(id).into_iter()
            .map(|(topic, index)| GroupPartition::of(survey, id, topic, index)).collect(),
        /// The members that are known.
        members: Vec<GroupMember> = ["here", "source"].into_iter().zip(survey.sides()).flat_map(|(place, side)| {
            side.members(id).unwrap_or_default().iter().map(move |member| GroupMember::of(place, member))
        }).collect(),
    }
    GroupPartition(survey: &Survey, id: &str, topic: &str, index: i32) {
        topic: String = topic.to_owned(),
        partition: i32 = index,
        here: GroupPosition = GroupPosition::of(survey.here.position(id, topic, index)),
        source: Option<GroupPosition> =
            survey.source.as_ref().map(|source| GroupPosition::of(source.position(id, topic, index))),
    }
    /// A figure is null if it is not known, or if the group has no offset on that side.
    GroupPosition(position: Position) {
        offset: Option<i64> = position.offset.value(),
        lag: Option<i64> = position.lag.value(),
    }
    GroupMember(side: &str, member: &Member) {
        side: MemberSide = MemberSide(side.into()),
        member_id: String = member.id.clone(),
        client_id: String = member.client_id.clone(),
        host: String = member.host.clone(),
    }
}
