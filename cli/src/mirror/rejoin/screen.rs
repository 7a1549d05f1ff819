//! PURE: what an undo, a failback or a change of source shows before it asks.

use std::collections::BTreeSet;

use cli_support::output;
use common::words;
use kagami_mirror::operation::dry_run::{Preview, counts};
use protocol::mirror::operations::Kind;
use protocol::mirror::plan_mirror::PlannedTopic;

use crate::mirror::cuts::{Cut, Cuts, lines};
use crate::mirror::older::Older;

pub struct Screen<'a> {
    pub kind: Kind,
    pub cluster: &'a str,
    /// The cluster from which the topics will be copied.
    pub source: &'a str,
    pub no_salvage: bool,
    pub now_ms: i64,
}

fn cuts_of(topic: &PlannedTopic) -> impl Iterator<Item = Option<Cut>> {
    topic.partitions.iter().map(|one| {
        let detail = one.cut.clone().unwrap_or_default();
        let cut = Cut { topic: topic.name.to_string(), partition: one.partition_index, broker: None, detail };
        (one.records_to_delete >= 0).then_some(cut)
    })
}

pub fn cuts(preview: &Preview) -> Cuts {
    preview.plan.iter().flat_map(cuts_of).collect()
}

/// The partitions that an earlier command has cut. Their leaders compare no logs, so they count nothing to copy.
pub fn cut_earlier(preview: &Preview) -> BTreeSet<(&str, i32)> {
    let of_topics =
        preview.plan.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
    let done = of_topics.filter(|(_, one)| one.records_to_delete == 0 && one.records_to_copy < 0);
    done.map(|(topic, one)| (topic.name.as_str(), one.partition_index)).collect()
}

impl Screen<'_> {
    pub fn text(&self, preview: &Preview) -> String {
        let Screen { kind, cluster, source, .. } = self;
        let (cuts, topics) = (cuts(preview), words::count(preview.plan.len(), "topic"));
        let (mut text, production) = match kind {
            Kind::ChangeSource => (
                format!("The change of source will copy {topics} at {cluster} from {source}.\n"),
                "the old source",
            ),
            _ => {
                let verb = kind.noun();
                (
                    format!(
                        "The {verb} will make {topics} read-only at {cluster}, and will copy from {source}.\n"
                    ),
                    *cluster,
                )
            }
        };
        if cuts.offsets() > 0 {
            text += &format!(
                "It truncates what only {cluster} has. The brokers first save these records in files, which no \
                 consumer can read.\n\
                 If production runs at {production}, do not go on.\n"
            );
        }
        let mut rows = cuts.rows(self.now_ms);
        for (label, _) in rows.iter_mut().filter(|(label, _)| *label == "truncated") {
            *label = "to truncate";
        }
        rows.extend(Older::of(&preview.plan).rows());
        if self.no_salvage {
            rows.push(("--no-salvage", "records that cannot be saved are lost".to_owned()));
        }
        format!("{text}\n{}\n\n{}\n", self.table(preview), lines(&rows))
    }

    fn table(&self, preview: &Preview) -> String {
        let known = |count: i64| (count >= 0).then(|| words::number(count));
        let unknown = || "unknown".to_owned();
        let row = |topic: &PlannedTopic| {
            let sums = counts(topic);
            let at_most = || known(sums.cut_offsets).map(|offsets| format!("at most {offsets}"));
            vec![
                topic.name.to_string(),
                if sums.partitions == 0 { "new topic".to_owned() } else { words::number(sums.partitions) },
                known(sums.cut_records).or_else(at_most).unwrap_or_else(unknown),
                cuts_of(topic).collect::<Cuts>().written(self.now_ms).unwrap_or_else(|| "-".to_owned()),
                if sums.partitions == 0 {
                    "all".to_owned()
                } else {
                    known(sums.to_copy).unwrap_or_else(unknown)
                },
            ]
        };
        let headings = ["topic", "partitions", "records to truncate", "written", "records to copy"];
        output::table(&headings, preview.plan.iter().map(row).collect())
    }
}

#[cfg(test)]
mod tests {
    use cli_support::admin::text;
    use kagami_mirror::operation::dry_run::unstored;
    use kagami_report::status::command::Access;
    use protocol::messages::TopicName;
    use protocol::mirror::cut_detail::CutDetail;
    use protocol::mirror::operations::Kind;
    use protocol::mirror::plan_mirror::PlannedPartition;

    use super::*;
    use crate::mirror::preview::{request_by_name, warnings};

    const NOW_MS: i64 = 1_798_600_000_000;

    fn topic(name: &str, partitions: Vec<PlannedPartition>) -> PlannedTopic {
        PlannedTopic { name: TopicName(text(name)), partitions, direction: 1, ..Default::default() }
    }

    fn screen() -> Screen<'static> {
        Screen { kind: Kind::Failback, cluster: "paris", source: "berlin", no_salvage: false, now_ms: NOW_MS }
    }

    #[test]
    fn the_screen_of_a_failback_is_that_of_its_golden_file() {
        let kept = PlannedPartition {
            records_to_delete: 0,
            older_records: 0,
            records_to_copy: 700,
            ..Default::default()
        };
        let cut = Some(CutDetail {
            records: 1_932,
            offsets: 1_932,
            bytes: 2_100_000,
            oldest_ms: NOW_MS - 645_000,
            newest_ms: NOW_MS - 600_000,
            directory: Some(text("/var/lib/kagami/salvage")),
            ..Default::default()
        });
        let tail = PlannedPartition {
            partition_index: 1,
            log_end_offset: 9_000,
            records_to_delete: 1_932,
            cut,
            ..kept.clone()
        };
        let plan = vec![
            topic("customers", vec![PlannedPartition { tombstones_stay_ms: 60_000, ..kept.clone() }]),
            topic("orders", vec![kept, tail]),
            topic("refunds", Vec::new()),
        ];
        let mut request = request_by_name(Kind::Failback, "from-berlin", &Vec::new());
        request.consent.delete_local_records = true;
        let preview = Preview::of(&unstored(&request), plan);
        assert_eq!(preview.obstacles().count(), 0);
        let access = Access { flags: "--cluster paris".to_owned(), ..Access::default() };
        let shown =
            format!("{}\n{}\n", screen().text(&preview), warnings(&request, &preview, &access).unwrap());
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/mirror/rejoin/failback.screen");
        if std::env::var_os("KAGAMI_NEW_GOLDEN").is_some() {
            std::fs::write(path, &shown).unwrap();
        }
        assert_eq!(shown, std::fs::read_to_string(path).unwrap());
    }

    #[test]
    fn a_partition_that_nobody_has_counted_is_not_shown_as_losing_nothing() {
        let preview =
            Preview { plan: vec![topic("a", vec![PlannedPartition::default()])], ..Default::default() };
        let shown = screen().text(&preview);
        assert!(shown.contains("not known for 1 partition") && !shown.contains("nothing"), "{shown}");
    }
}
