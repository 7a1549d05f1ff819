//! PURE: converts the source's groups to and from ListSourceTopics, with which a broker reads them for a client.

use protocol::mirror::list_source_topics::{SourceGroup, SourceGroups, SourceMember, TopicOffsets};

use super::{ByPartition, Group, Member, Side};

fn listed(offsets: ByPartition<i64>) -> Vec<TopicOffsets> {
    let topics = offsets.into_iter().map(|(name, all)| {
        let (partitions, offsets) = all.into_iter().unzip();
        TopicOffsets { name: name.into(), partitions, offsets }
    });
    topics.collect()
}

fn by_partition(topics: Vec<TopicOffsets>) -> ByPartition<i64> {
    let topics = topics.into_iter();
    topics
        .map(|topic| (topic.name.to_string(), topic.partitions.into_iter().zip(topic.offsets).collect()))
        .collect()
}

impl From<Side> for SourceGroups {
    fn from(side: Side) -> SourceGroups {
        let member = |one: Member| SourceMember {
            id: one.id.into(),
            client_id: one.client_id.into(),
            host: one.host.into(),
        };
        let groups = side.groups.into_iter().map(|(id, group)| SourceGroup {
            id: id.into(),
            kind: group.kind.into(),
            state: group.state.map(Into::into),
            members: group.members.map(|members| members.into_iter().map(member).collect()),
            offsets: group.offsets.map(listed),
        });
        SourceGroups {
            is_whole: side.is_whole,
            troubles: side.troubles.into_iter().map(Into::into).collect(),
            groups: groups.collect(),
            ends: listed(side.ends),
        }
    }
}

impl Side {
    pub fn of_source(name: &str, told: SourceGroups) -> Side {
        let member = |one: SourceMember| Member {
            id: one.id.to_string(),
            client_id: one.client_id.to_string(),
            host: one.host.to_string(),
        };
        let groups = told.groups.into_iter().map(|group| {
            let known = Group {
                kind: group.kind.to_string(),
                state: group.state.map(|state| state.to_string()),
                members: group.members.map(|members| members.into_iter().map(member).collect()),
                offsets: group.offsets.map(by_partition),
            };
            (group.id.to_string(), known)
        });
        Side {
            name: name.to_owned(),
            groups: groups.collect(),
            ends: by_partition(told.ends),
            is_whole: told.is_whole,
            troubles: told.troubles.iter().map(ToString::to_string).collect(),
        }
    }
}
