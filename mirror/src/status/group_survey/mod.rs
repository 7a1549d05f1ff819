//! PURE: shows an operator which consumer groups have *arrived* at this cluster since a failover, by having members or
//! newer offsets here. A *survey* has the groups, members and offsets of both *sides*: the copy and its source.

pub mod client;
mod wire;

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::MirrorGroups;
use common::words;

use crate::topics::partitions::DescribedPartition;

/// By topic and partition.
pub type ByPartition<T> = BTreeMap<String, BTreeMap<i32, T>>;

fn entries<T: Copy>(map: &ByPartition<T>) -> impl Iterator<Item = (&str, i32, T)> {
    map.iter().flat_map(|(topic, all)| all.iter().map(move |(index, value)| (topic.as_str(), *index, *value)))
}

fn entry<T: Copy>(map: &ByPartition<T>, topic: &str, partition: i32) -> Option<T> {
    map.get(topic)?.get(&partition).copied()
}

/// For `Survey::released`.
pub fn released(partitions: &[DescribedPartition]) -> ByPartition<Option<i64>> {
    let mut released = ByPartition::new();
    for told in partitions.iter().filter(|told| told.writable) {
        released.entry(told.topic.clone()).or_default().insert(told.partition, told.last_mirrored_offset);
    }
    released
}

pub struct Member {
    pub id: String,
    pub client_id: String,
    pub host: String,
}

/// `None` is not known.
pub struct Group {
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    pub state: Option<String>,
    pub members: Option<Vec<Member>>,
    pub offsets: Option<ByPartition<i64>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    Unknown,
    /// The cluster has no such group, or the group has no offset.
    Nothing,
    Is(i64),
}

impl Figure {
    fn if_known(value: Option<i64>) -> Figure {
        value.map_or(Figure::Unknown, Figure::Is)
    }

    pub fn value(self) -> Option<i64> {
        match self {
            Figure::Is(value) => Some(value),
            Figure::Unknown | Figure::Nothing => None,
        }
    }

    fn plus(self, other: Figure) -> Figure {
        match (self, other) {
            (Figure::Unknown, _) | (_, Figure::Unknown) => Figure::Unknown,
            (Figure::Nothing, only) | (only, Figure::Nothing) => only,
            (Figure::Is(one), Figure::Is(other)) => Figure::Is(one.saturating_add(other)),
        }
    }
}

/// Of one partition, or the sums over the partitions of a group.
#[derive(Clone, Copy)]
pub struct Position {
    pub offset: Figure,
    pub lag: Figure,
}

impl Position {
    const UNKNOWN: Position = Position { offset: Figure::Unknown, lag: Figure::Unknown };
    const NOTHING: Position = Position { offset: Figure::Nothing, lag: Figure::Nothing };
}

/// What one cluster has told.
#[derive(Default)]
pub struct Side {
    pub name: String,
    pub groups: BTreeMap<String, Group>,
    pub ends: ByPartition<i64>,
    /// Each coordinator has listed its groups. Only then a group that is not listed does not exist.
    pub is_whole: bool,
    /// Why something is not known.
    pub troubles: BTreeSet<String>,
}

static NO_OFFSETS: ByPartition<i64> = BTreeMap::new();

impl Side {
    pub fn unknown(name: &str, why: String) -> Side {
        Side { name: name.to_owned(), troubles: BTreeSet::from([why]), ..Side::default() }
    }

    /// `None` is not known, here and below.
    pub fn has(&self, id: &str) -> Option<bool> {
        if self.groups.contains_key(id) { Some(true) } else { self.is_whole.then_some(false) }
    }

    pub fn members(&self, id: &str) -> Option<&[Member]> {
        match self.groups.get(id) {
            Some(group) => group.members.as_deref(),
            None => self.is_whole.then(Default::default),
        }
    }

    pub fn offsets(&self, id: &str) -> Option<&ByPartition<i64>> {
        match self.groups.get(id) {
            Some(group) => group.offsets.as_ref(),
            None => self.is_whole.then_some(&NO_OFFSETS),
        }
    }

    pub fn member_count(&self, id: &str) -> Figure {
        match self.has(id) {
            Some(false) => Figure::Nothing,
            _ => Figure::if_known(self.members(id).map(|members| members.len() as i64)),
        }
    }

    fn at_offset(&self, topic: &str, partition: i32, offset: i64) -> Position {
        let lag = entry(&self.ends, topic, partition).map(|end| end.saturating_sub(offset).max(0));
        Position { offset: Figure::Is(offset), lag: Figure::if_known(lag) }
    }

    pub fn position(&self, id: &str, topic: &str, partition: i32) -> Position {
        let Some(offsets) = self.offsets(id) else { return Position::UNKNOWN };
        entry(offsets, topic, partition)
            .map_or(Position::NOTHING, |offset| self.at_offset(topic, partition, offset))
    }

    pub fn total(&self, id: &str) -> Position {
        let Some(offsets) = self.offsets(id) else { return Position::UNKNOWN };
        entries(offsets).fold(Position::NOTHING, |sum, (topic, partition, offset)| {
            let one = self.at_offset(topic, partition, offset);
            Position { offset: sum.offset.plus(one.offset), lag: sum.lag.plus(one.lag) }
        })
    }

    /// One sentence for all that is not known of this side.
    pub fn warning(&self) -> Option<String> {
        let what = if self.is_whole { "Some figures" } else { "The groups" };
        let part = if self.is_whole || self.groups.is_empty() { "" } else { " in full" };
        (!self.troubles.is_empty()).then(|| {
            format!("{what} of {} are not known{part}: {}.", self.name, words::some_of(&self.troubles))
        })
    }
}

/// What needs a person most comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Arrival {
    Missing,
    Unknown,
    Arrived,
    /// The group has no offset in a topic that has failed over, or only at the source and the mirror excludes it.
    NotExpected,
}

pub struct Survey {
    pub here: Side,
    /// `None`: there is no mirror, and the operator has named no other cluster.
    pub source: Option<Side>,
    /// The partitions that have failed over, each with its last mirrored offset if that is known.
    pub released: ByPartition<Option<i64>>,
    /// The groups of both sides, in the order of `Arrival` and then by id.
    pub rows: Vec<(Arrival, String)>,
    /// The groups whose offsets the mirror does not copy.
    excluded: BTreeSet<String>,
}

impl Survey {
    /// `configs` are those of the mirror, as far as the client may see them.
    pub fn of(
        here: Side,
        source: Option<Side>,
        released: ByPartition<Option<i64>>,
        configs: &BTreeMap<String, String>,
    ) -> Survey {
        // If the mirror copies no group at all, its configs do not tell which groups are to move.
        let copied = MirrorGroups::from_values(configs).ok().filter(|copied| !copied.is_off());
        let is_excluded = |id: &&String| copied.as_ref().is_some_and(|copied| !copied.is_chosen(id));
        let excluded =
            source.iter().flat_map(|side| side.groups.keys()).filter(is_excluded).cloned().collect();
        let mut survey = Survey { here, source, released, rows: Vec::new(), excluded };
        let ids: BTreeSet<&String> = survey.sides().flat_map(|side| side.groups.keys()).collect();
        let mut rows: Vec<_> = ids.into_iter().map(|id| (survey.arrival(id), id.clone())).collect();
        rows.sort();
        survey.rows = rows;
        survey
    }

    /// This cluster first.
    pub fn sides(&self) -> impl Iterator<Item = &Side> {
        std::iter::once(&self.here).chain(&self.source)
    }

    pub fn has_failed_over(&self) -> bool {
        !self.released.is_empty()
    }

    /// The partitions in which the group has an offset on some side.
    pub fn partitions(&self, id: &str) -> BTreeSet<(&str, i32)> {
        let offsets = self.sides().filter_map(|side| side.offsets(id)).flat_map(entries);
        offsets.map(|(topic, partition, _)| (topic, partition)).collect()
    }

    /// A mirror copies no member, and no offset beyond the last mirrored offset. So only a client here causes either.
    pub fn arrival(&self, id: &str) -> Arrival {
        if !self.has_failed_over() {
            return Arrival::NotExpected;
        }
        // An excluded group may be meant to stay at the source.
        let sides = || self.sides().take(if self.excluded.contains(id) { 1 } else { 2 });
        let mut known = sides().filter_map(|side| side.offsets(id));
        let is_expected = known.any(|offsets| offsets.keys().any(|topic| self.released.contains_key(topic)));
        let (members, offsets) = (self.here.members(id), self.here.offsets(id));
        if !is_expected {
            let is_unread = |side: &Side| side.groups.get(id).is_some_and(|group| group.offsets.is_none());
            return if sides().any(is_unread) { Arrival::Unknown } else { Arrival::NotExpected };
        }
        let mut signs = vec![members.map(|members| !members.is_empty()), offsets.map(|_| false)];
        signs.extend(offsets.into_iter().flat_map(entries).filter_map(|(topic, partition, offset)| {
            entry(&self.released, topic, partition).map(|last| last.map(|last| offset > last))
        }));
        if signs.contains(&Some(true)) {
            Arrival::Arrived
        } else if signs.contains(&None) {
            Arrival::Unknown
        } else {
            Arrival::Missing
        }
    }

    /// `None`: no topic has failed over, and an empty list would say that all groups have arrived.
    pub fn listed(&self, only_not_arrived: bool) -> Option<Vec<&(Arrival, String)>> {
        let rows = self.rows.iter().filter(|(arrival, _)| !only_not_arrived || *arrival < Arrival::Arrived);
        (!only_not_arrived || self.has_failed_over()).then(|| rows.collect())
    }

    pub fn count(&self, arrival: Arrival) -> usize {
        self.rows.iter().filter(|(found, _)| *found == arrival).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_the_mirror_excludes_is_not_awaited() {
        let arrivals = |key: &str, value: &str| {
            let group = |id: &str| {
                let offsets = Some(ByPartition::from([("t".to_owned(), BTreeMap::from([(0, 4)]))]));
                (id.to_owned(), Group { kind: "classic".to_owned(), state: None, members: None, offsets })
            };
            let source =
                Side { groups: ["billing", "local"].map(group).into(), is_whole: true, ..Side::default() };
            let released = ByPartition::from([("t".to_owned(), BTreeMap::from([(0, Some(9))]))]);
            let configs = BTreeMap::from([(key.to_owned(), value.to_owned())]);
            let survey =
                Survey::of(Side { is_whole: true, ..Side::default() }, Some(source), released, &configs);
            [survey.arrival("billing"), survey.arrival("local")]
        };
        assert_eq!(arrivals("mirror.groups.exclude", "local"), [Arrival::Missing, Arrival::NotExpected]);
        assert_eq!(arrivals("mirror.groups.include", ""), [Arrival::Missing, Arrival::Missing]);
    }
}
