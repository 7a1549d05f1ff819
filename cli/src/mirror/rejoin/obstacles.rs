//! PURE: what the operator can do if some topics cannot become copies again.

use std::collections::BTreeSet;

use cli_support::failure::Failure;
use cli_support::output;
use common::words;
use kagami_mirror::operation::dry_run::Preview;
use kagami_mirror::reason::ReasonCode;
use kagami_report::preview::recopy;
use kagami_report::status::command::Access;
use kagami_report::status::verdict::code;
use protocol::mirror::preview::PreviewReason;

use super::Rejoin;
use crate::mirror::preview;

pub(super) struct Obstacles<'a> {
    pub rejoin: &'a Rejoin,
    pub preview: &'a Preview,
    pub access: &'a Access,
}

impl Obstacles<'_> {
    fn topics(&self, is_wanted: impl Fn(&PreviewReason) -> bool) -> BTreeSet<String> {
        let wanted = self.preview.hindrances().filter(|one| is_wanted(one));
        wanted.filter_map(|one| one.reason.topic.as_deref().map(str::to_owned)).collect()
    }

    /// The topics that have no obstacle.
    pub fn others(&self) -> Vec<String> {
        let hinders_all = self.preview.hindrances().any(|one| one.reason.topic.is_none());
        let hindered = self.topics(|_| true);
        self.rejoin
            .topics
            .iter()
            .filter(|topic| !hinders_all && !hindered.contains(*topic))
            .cloned()
            .collect()
    }

    /// Any other topic may hold production, so nobody should advise its undo or its deletion.
    fn is_drilled(&self, topic: &str) -> bool {
        self.rejoin.drill.as_ref().is_some_and(|drill| drill.topics.contains(topic))
    }

    fn command(&self, verb: &str, rest: &str) -> String {
        format!(
            "kagami mirror {verb} {} --mirror {} {rest}",
            self.access.flags,
            words::quoted(&self.rejoin.mirror)
        )
    }

    fn why(&self) -> Option<String> {
        let mut why =
            preview::obstacles(&self.rejoin.preview_request(), self.preview.hindrances(), self.access)?;
        let needs_add = |one: &PreviewReason| {
            matches!(code(&one.reason), Some(ReasonCode::NeedsRecopy | ReasonCode::SourceDiffers))
        };
        if !self.rejoin.configs.is_empty() && self.preview.hindrances().any(needs_add) {
            why += "\nThe mirror does not exist yet. Before the add, create it with `kagami mirror create`.";
        }
        Some(why)
    }

    fn way_out_of_drill(&self) -> String {
        let mut stuck = self.topics(|one| !one.may_pass);
        stuck.retain(|topic| self.is_drilled(topic));
        let Some(first) = stuck.first() else { return String::new() };
        let (flags, topics) = (&self.access.flags, words::topic_flag(&stuck));
        let mut text = format!(
            "\nThese topics cannot become copies again, and stay in the drill: {}. When the other topics are copies, \
             choose one way:\n  If you can remove the cause, repeat the undo afterwards: {}\n  To keep them writable \
             in this cluster, without a copy: {}\n  If the source has all records that you need, delete each of them \
             in this cluster: kagami topic delete {flags} {}\n    Then copy them again: {}",
            words::some_of(&stuck),
            self.command("failover", "--undo"),
            self.command("failover", &topics),
            words::topic_flag([first]),
            self.command("add", &topics),
        );
        let chained = &stuck & &self.topics(|one| code(&one.reason) == Some(ReasonCode::ReadOnlySource));
        if !chained.is_empty() {
            text += &format!(
                "\n  If the source is itself a copy of a third cluster, no undo can work. Then copy them again: {}",
                recopy(&self.rejoin.mirror, &chained).line(self.access)
            );
        }
        text
    }

    pub fn require_none(&self) -> Result<(), Failure> {
        let Some(why) = self.why() else { return Ok(()) };
        let others = self.others();
        let drilled = Vec::from_iter(others.iter().filter(|topic| self.is_drilled(topic)));
        let choice = if others.is_empty() {
            String::new()
        } else if drilled.is_empty() {
            "\nThe other topics have no obstacle. Choose them with --topic.".to_owned()
        } else {
            let undo = self.command("failover", &format!("--undo {}", words::topic_flag(&drilled)));
            format!("\nTo end the drill for the other topics: {}", output::next(undo))
        };
        Err(Failure::refused(format!(
            "some topics cannot become copies. Nothing was changed.\n{why}{choice}{}",
            self.way_out_of_drill()
        )))
    }

    /// The failure of a drill that undoes only the other topics.
    pub fn left_in_drill(&self) -> Option<Failure> {
        Some(Failure::refused(format!("the drill is not over.\n{}{}", self.why()?, self.way_out_of_drill())))
    }
}

#[cfg(test)]
mod tests {
    use cli_support::admin::text;
    use kagami_mirror::operation::dry_run::unstored;
    use protocol::ErrorCode;
    use protocol::messages::TopicName;
    use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic};
    use uuid::Uuid;

    use super::*;
    use crate::mirror::rejoin::{Drilled, MayCut};

    /// The topics a, b and c have one partition each.
    fn refusal(partitions: [PlannedPartition; 3], in_drill: bool) -> String {
        let topics = ["a", "b", "c"].map(str::to_owned);
        let plan = topics.iter().zip(partitions).map(|(name, one)| PlannedTopic {
            name: TopicName(text(name)),
            partitions: vec![one],
            ..Default::default()
        });
        let drill =
            in_drill.then(|| Drilled { id: Uuid::nil(), topics: topics.clone().into(), is_all: true });
        let rejoin = Rejoin { drill, ..Rejoin::new("dr", topics.to_vec(), MayCut::SinceTheFailover) };
        let preview = Preview::of(&unstored(&rejoin.preview_request()), plan.collect());
        let access = Access { flags: "--cluster berlin".to_owned(), ..Access::default() };
        Obstacles { rejoin: &rejoin, preview: &preview, access: &access }
            .require_none()
            .unwrap_err()
            .to_string()
    }

    fn with(code: ErrorCode) -> PlannedPartition {
        let records_to_delete = if code == ErrorCode::None { 0 } else { -1 };
        PlannedPartition {
            error_code: code.code(),
            records_to_delete,
            older_records: 0,
            ..Default::default()
        }
    }

    #[test]
    fn a_drill_whose_source_is_read_only_is_told_to_copy_again() {
        for (cause, in_drill, advises) in [
            ("read_only_source", true, true),
            ("read_only_source", false, false),
            ("source_shorter", true, false),
        ] {
            let waits = PlannedPartition { reason_code: text(cause), ..Default::default() };
            let told = refusal([waits, with(ErrorCode::None), with(ErrorCode::None)], in_drill);
            let advice = "mirror add --cluster berlin --mirror dr --topic a --recopy --delete-local-records";
            assert_eq!(told.contains(advice), advises, "{told}");
        }
    }

    #[test]
    fn a_refused_undo_advises_another_undo_or_a_deletion_only_in_a_drill() {
        let (fine, anew, silent) =
            (ErrorCode::None, ErrorCode::InconsistentTopicId, ErrorCode::NetworkException);
        for (codes, in_drill, back, deletes) in [
            ([fine, anew, fine], true, Some("a c"), true),
            ([fine, anew, fine], false, None, false),
            ([silent, anew, fine], true, Some("c"), true),
            ([silent, silent, silent], true, None, false),
        ] {
            let told = refusal(codes.map(with), in_drill);
            let advised = told.split_once("--undo --topic ").and_then(|(_, rest)| rest.lines().next());
            let deletion = told.contains("topic delete --cluster berlin --topic b");
            assert_eq!((advised, deletion), (back, deletes), "{told}");
        }
    }
}
