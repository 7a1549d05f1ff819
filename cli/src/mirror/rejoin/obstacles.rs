//! PURE: what keeps topics from becoming copies again, and what the operator can do then.

use std::collections::BTreeSet;

use common::mirror::operation::addition;
use common::mirror::reason::{Reason, ReasonCode, Refusal};
use protocol::mirror::plan_mirror::PlannedTopic;

use super::{MayCut, Rejoin};
use crate::failure::Failure;
use crate::{output, words};

struct Obstacle {
    topic: String,
    /// Waiting does not help.
    lasts: bool,
    code: ReasonCode,
    why: String,
}

/// Those that last come first.
pub struct Obstacles(Vec<Obstacle>);

impl From<Refusal> for Obstacle {
    fn from(refusal: Refusal) -> Obstacle {
        let (lasts, Reason { code, topic, detail, .. }) = (!refusal.may_pass(), refusal.reason);
        Obstacle { topic: topic.as_deref().unwrap_or_default().to_owned(), lasts, code, why: detail }
    }
}

fn of_topic(topic: &PlannedTopic) -> Vec<Obstacle> {
    match Refusal::of_planned_topic(topic).map(Obstacle::from) {
        Some(whole) => vec![Obstacle { why: format!("{}: {}", whole.topic, whole.why), ..whole }],
        None => addition::obstacles(topic).map(Obstacle::from).collect(),
    }
}

/// The command that saves the logs here and copies them anew. The topics must be writable.
pub(super) fn recopy(rejoin: &Rejoin, flags: &str, topics: &BTreeSet<&str>) -> String {
    command(rejoin, "add", flags, &format!("{} --recopy --delete-local-records", words::topic_flag(topics)))
}

pub(super) fn command(rejoin: &Rejoin, verb: &str, flags: &str, rest: &str) -> String {
    format!("kagami mirror {verb} {flags} --mirror {} {rest}", words::quoted(&rejoin.mirror))
}

impl Obstacles {
    pub(super) fn of(topics: &[PlannedTopic], may_cut: MayCut) -> Obstacles {
        let mut all: Vec<Obstacle> = topics.iter().flat_map(of_topic).collect();
        // In a switchover the log here was production a moment ago, and production must not stay without a copy.
        if may_cut != MayCut::Nothing {
            all.extend(topics.iter().filter_map(addition::thinned).map(Obstacle::from));
        }
        all.sort_by_key(|obstacle| !obstacle.lasts);
        Obstacles(all)
    }

    fn stuck(&self) -> BTreeSet<&str> {
        self.0.iter().filter(|obstacle| obstacle.lasts).map(|obstacle| obstacle.topic.as_str()).collect()
    }

    /// Whether some topic has only obstacles that may pass.
    pub fn may_pass(&self) -> bool {
        let stuck = self.stuck();
        self.0.iter().any(|obstacle| !stuck.contains(obstacle.topic.as_str()))
    }

    /// Those of the topics that have no obstacle.
    pub fn others(&self, topics: &[String]) -> Vec<String> {
        let hindered: BTreeSet<&String> = self.0.iter().map(|obstacle| &obstacle.topic).collect();
        topics.iter().filter(|topic| !hindered.contains(topic)).cloned().collect()
    }

    fn why(&self) -> Option<String> {
        let more = (self.0.len() > 1).then(|| format!(" (and {} more)", self.0.len() - 1));
        Some(format!("{}{}", self.0.first()?.why, more.unwrap_or_default()))
    }

    fn way_out(&self, rejoin: &Rejoin, flags: &str) -> String {
        format!("{}{}", self.way_to_recopy(rejoin, flags), self.way_out_of_drill(rejoin, flags))
    }

    fn way_to_recopy(&self, rejoin: &Rejoin, flags: &str) -> String {
        let thinned = self.0.iter().filter(|obstacle| obstacle.code == ReasonCode::NeedsRecopy);
        let topics: BTreeSet<&str> = thinned.map(|obstacle| obstacle.topic.as_str()).collect();
        if topics.is_empty() {
            return String::new();
        }
        let create =
            if rejoin.configs.is_empty() { "" } else { " Create the mirror with `kagami mirror create`." };
        format!(
            "\nGive these topics the source's cleanup.policy here: {}.{create} Then save the logs here and copy them \
             anew: {}",
            words::some_of(&topics),
            recopy(rejoin, flags, &topics)
        )
    }

    /// Only for the topics of a drill. Any other topic may hold production, and nobody should advise its deletion.
    fn way_out_of_drill(&self, rejoin: &Rejoin, flags: &str) -> String {
        let mut stuck = self.stuck();
        stuck.retain(|topic| rejoin.drill.as_ref().is_some_and(|drill| drill.topics.contains(*topic)));
        let Some(first) = stuck.first() else { return String::new() };
        let keep = command(rejoin, "failover", flags, &words::topic_flag(&stuck));
        let (delete, add) =
            (words::topic_flag([first]), command(rejoin, "add", flags, &words::topic_flag(&stuck)));
        let again = command(rejoin, "failover", flags, "--undo");
        let chained = self.way_out_of_chain(rejoin, flags, &stuck);
        format!(
            "\nThese topics cannot go back, and stay in the drill: {}. When all other topics are back, choose:\n\
             {chained}\
             If you can remove the cause, repeat the undo afterwards: {again}\n\
             To keep them writable here, without a copy: {keep}\n\
             If the source has all records that you need, delete each of them here: kagami topic delete {flags} \
             {delete}\nThen copy them anew: {add}",
            words::some_of(&stuck)
        )
    }

    /// A source that is itself a copy stays read-only, so no later undo would work.
    fn way_out_of_chain(&self, rejoin: &Rejoin, flags: &str, stuck: &BTreeSet<&str>) -> String {
        let read_only = self.0.iter().filter(|obstacle| obstacle.code == ReasonCode::ReadOnlySource);
        let topics: BTreeSet<&str> = read_only
            .map(|obstacle| obstacle.topic.as_str())
            .filter(|topic| stuck.contains(*topic))
            .collect();
        if topics.is_empty() {
            return String::new();
        }
        format!(
            "If the source is itself a copy of a third cluster, no undo can work. Then save the logs here and copy \
             them anew: {}\n",
            recopy(rejoin, flags, &topics)
        )
    }

    /// `flags` name the cluster.
    pub(super) fn require_none(&self, rejoin: &Rejoin, flags: &str) -> Result<(), Failure> {
        let Some(why) = self.why() else { return Ok(()) };
        let others = self.others(&rejoin.topics);
        // Any other topic may hold production, or is a copy already.
        let is_drilled =
            |topic: &&String| rejoin.drill.as_ref().is_some_and(|drill| drill.topics.contains(*topic));
        let drilled: Vec<&String> = others.iter().filter(is_drilled).collect();
        let choice = if others.is_empty() {
            String::new()
        } else if drilled.is_empty() {
            ". With --topic you can choose other topics".to_owned()
        } else {
            let undo = command(rejoin, "failover", flags, &format!("--undo {}", words::topic_flag(&drilled)));
            format!(". The other topics of the drill can go back: {}", output::next(undo))
        };
        Err(Failure::refused(format!("{why}. Nothing was changed{choice}{}", self.way_out(rejoin, flags))))
    }

    /// The failure of a drill that undoes only the other topics.
    pub(super) fn left_in_drill(&self, rejoin: &Rejoin, flags: &str) -> Option<Failure> {
        Some(Failure::refused(format!("{}{}", self.why()?, self.way_out(rejoin, flags))))
    }
}

#[cfg(test)]
mod tests {
    use protocol::ErrorCode;
    use protocol::messages::TopicName;
    use protocol::mirror::plan_mirror::PlannedPartition;
    use uuid::Uuid;

    use super::*;
    use crate::admin::text;
    use crate::mirror::rejoin::Drilled;

    /// The topics a, b and c have one partition each.
    fn obstacles(codes: [ErrorCode; 3]) -> Obstacles {
        let topic = |(name, code): (&str, ErrorCode)| {
            let records_to_delete = if code == ErrorCode::None { 0 } else { -1 };
            let partition =
                PlannedPartition { error_code: code.code(), records_to_delete, ..Default::default() };
            PlannedTopic { name: TopicName(text(name)), partitions: vec![partition], ..Default::default() }
        };
        Obstacles::of(
            &["a", "b", "c"].into_iter().zip(codes).map(topic).collect::<Vec<_>>(),
            MayCut::SinceTheFailover,
        )
    }

    #[test]
    fn a_log_that_lacks_records_stops_an_undo_and_a_failback_but_no_switchover() {
        let partition = PlannedPartition { records_to_delete: 0, lacks_records: true, ..Default::default() };
        let topics =
            [PlannedTopic { name: TopicName(text("a")), partitions: vec![partition], ..Default::default() }];
        for (may_cut, is_refused) in
            [(MayCut::SinceTheFailover, true), (MayCut::WhatTheSourceLacks, true), (MayCut::Nothing, false)]
        {
            let rejoin = Rejoin::new("dr", vec!["a".to_owned()], may_cut);
            let told = Obstacles::of(&topics, may_cut).require_none(&rejoin, "--cluster berlin").err();
            let advice = "mirror add --cluster berlin --mirror dr --topic a --recopy --delete-local-records";
            assert_eq!(told.map(|told| told.to_string().ends_with(advice)), is_refused.then_some(true));
        }
    }

    #[test]
    fn a_drill_whose_source_is_read_only_is_told_to_copy_anew() {
        let read_only = "the topic is not writable at the source: it is being copied or released there";
        let empty = "the source's log is empty and the local one is not";
        for (why, in_drill, advises) in
            [(read_only, true, true), (read_only, false, false), (empty, true, false)]
        {
            let partitions = vec![PlannedPartition { error_message: Some(text(why)), ..Default::default() }];
            let topics = [PlannedTopic { name: TopicName(text("a")), partitions, ..Default::default() }];
            let drill =
                in_drill.then(|| Drilled { id: Uuid::nil(), topics: ["a".to_owned()].into(), is_all: true });
            let rejoin =
                Rejoin { drill, ..Rejoin::new("dr", vec!["a".to_owned()], MayCut::SinceTheFailover) };
            let found = Obstacles::of(&topics, MayCut::SinceTheFailover);
            let told = found.require_none(&rejoin, "--cluster rome").unwrap_err().to_string();
            let advice = "mirror add --cluster rome --mirror dr --topic a --recopy --delete-local-records\n";
            assert_eq!(told.contains(advice), advises, "{told}");
        }
    }

    #[test]
    fn a_refused_undo_advises_another_undo_or_a_deletion_only_in_a_drill() {
        let (fine, anew, silent) =
            (ErrorCode::None, ErrorCode::InconsistentTopicId, ErrorCode::NetworkException);
        let topics = ["a", "b", "c"].map(str::to_owned);
        for (codes, in_drill, may_pass, back, deletes) in [
            ([fine, anew, fine], true, false, Some("a c"), true),
            ([fine, anew, fine], false, false, None, false),
            ([silent, anew, fine], true, true, Some("c"), true),
            ([silent, silent, silent], true, true, None, false),
        ] {
            let drill =
                in_drill.then(|| Drilled { id: Uuid::nil(), topics: topics.clone().into(), is_all: true });
            let rejoin = Rejoin { drill, ..Rejoin::new("dr", topics.to_vec(), MayCut::SinceTheFailover) };
            let found = obstacles(codes);
            let told = found.require_none(&rejoin, "--cluster berlin").unwrap_err().to_string();
            let advised = told.split_once("--undo --topic ").and_then(|(_, rest)| rest.lines().next());
            let deletion = told.contains("topic delete --cluster berlin --topic b");
            assert_eq!((found.may_pass(), advised, deletion), (may_pass, back, deletes), "{told}");
        }
    }
}
