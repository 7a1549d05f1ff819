use protocol::messages::TopicName;
use protocol::mirror::check_mirror_source::TriedNode;

use super::*;

const ALL_RIGHTS: i32 = i32::MAX;

/// Two brokers here with 500 of 1,000 bytes free, two brokers there, and a topic of 100 bytes.
fn healthy() -> Facts {
    let node = |node_id| TriedNode { node_id, address: text("there:1"), failure: None, round_trip_ms: 4 };
    let nodes = vec![node(7), node(8)];
    let answer =
        CheckMirrorSourceResponse { disk_bytes: 1_000, free_bytes: 500, nodes, ..Default::default() };
    let topic = SurveyedTopic {
        name: TopicName(text("orders")),
        partitions: 2,
        operations: ALL_RIGHTS,
        size_bytes: 100,
        ahead_ms: 1_000,
        ..Default::default()
    };
    let survey = SourceSurvey {
        is_kagami: true,
        cluster_operations: ALL_RIGHTS,
        topics: vec![topic],
        ..Default::default()
    };
    let answers = BTreeMap::from([(1, Ok(answer.clone())), (2, Ok(answer))]);
    Facts { answers, survey: Some(survey), replicas: Some(2), tiers_new_topics: false, has_patterns: true }
}

fn survey(facts: &mut Facts) -> &mut SourceSurvey {
    facts.survey.as_mut().unwrap()
}

fn large_topic(facts: &mut Facts, tiers_new_topics: bool, tiered_partition_bytes: i64) {
    facts.tiers_new_topics = tiers_new_topics;
    let topic = &mut survey(facts).topics[0];
    (topic.size_bytes, topic.tiered_partition_bytes) = (10_000, tiered_partition_bytes);
}

fn second(facts: &mut Facts) -> &mut CheckMirrorSourceResponse {
    facts.answers.get_mut(&2).unwrap().as_mut().unwrap()
}

#[test]
fn each_fault_shows_in_its_own_row_and_unknown_is_never_ok() {
    type Fault = fn(&mut Facts);
    let faults: &[(Fault, &str, &str)] = &[
        (|_| {}, "", ""),
        (
            |f| second(f).nodes[1].failure = Some(text("no")),
            "reachable FAILED",
            "2 here does not reach broker 8",
        ),
        (|f| drop(f.answers.insert(2, Err("hangs".to_owned()))), "reachable unknown, disk unknown", "hangs"),
        (|f| second(f).source_error_code = 104, "reachable unknown, identity FAILED", "wrong cluster"),
        (|f| survey(f).topics[0].operations = 1 << 3, "rights FAILED", "may not DESCRIBE_CONFIGS on orders"),
        (|f| survey(f).topics[0].operations = i32::MIN, "rights unknown", "does not tell"),
        (|f| survey(f).cluster_operations = 0, "rights warn", "DESCRIBE on the cluster"),
        (|f| survey(f).cluster_operations = 1 << 8, "rights warn", "cannot compare or copy quotas"),
        (|f| survey(f).topics[0].obstacle = Some(text("\x1b[2J")), "topics FAILED", "orders (?[2J)"),
        (|f| survey(f).topics.clear(), "topics warn", "no topic matches"),
        (|f| second(f).free_bytes = 190, "disk warn", "9 % left"),
        (|f| survey(f).topics[0].size_bytes = i64::MAX, "disk FAILED", "too little"),
        (
            |f| {
                survey(f).topics[0].remote_bytes = 90;
                second(f).free_bytes = 190
            },
            "disk warn",
            "in remote storage",
        ),
        (|f| large_topic(f, true, 100), "", ""),
        (|f| large_topic(f, true, 200), "disk warn", "tiering leaves"),
        (|f| large_topic(f, true, 0), "disk FAILED", "too little"),
        (|f| large_topic(f, false, 100), "disk FAILED", "too little"),
        (|f| survey(f).topics[0].size_bytes = -1, "disk unknown", "size"),
        (|f| f.replicas = None, "disk unknown", "replicas"),
        (|f| survey(f).topics[0].ahead_ms = 60_000, "clock warn", "1 min ahead"),
        (|f| survey(f).topics[0].ahead_ms = -1, "clock unknown", "timestamp"),
        (|f| survey(f).is_kagami = false, "way back warn", "failback"),
    ];
    for (fault, expected, says) in faults {
        let mut facts = healthy();
        fault(&mut facts);
        let mut rows = facts.rows();
        rows.retain(|row| row.grade != Grade::Ok);
        assert_eq!(
            words::some_of(rows.iter().map(|row| format!("{} {}", row.check, row.grade.word()))),
            *expected
        );
        assert!(format!("{rows:?}").contains(says), "{says}: {rows:?}");
        assert_eq!(Checks { rows, ..Checks::default() }.verdict().is_err(), expected.contains("FAILED"));
    }
}

#[test]
fn a_source_cannot_put_its_own_words_into_a_command() {
    for name in ["*", "a; id", "$(id)"] {
        let mut facts = healthy();
        survey(&mut facts).topics[0] =
            SurveyedTopic { name: TopicName(text(name)), operations: 0, ..Default::default() };
        assert!(facts.remedies().is_empty(), "{name}");
    }
}

#[test]
fn a_command_adds_no_topic_that_stored_or_stopped_patterns_decide_on() {
    // The stored patterns, and whether they are stopped. Then the topics that are left alone, and those to add.
    for (include, exclude, is_stopped, left, added) in [
        ("", "", false, "", "a1, a2, b"),
        ("a.", "", false, "a1, a2", "b"),
        ("a., b", "a2", false, "a1, b", "a2"),
        ("a.", "", true, "a1, a2, b", ""),
    ] {
        let topic = |name| SurveyedTopic { name: TopicName(text(name)), partitions: 1, ..Default::default() };
        let topics =
            vec![topic("a1"), topic("a2"), topic("b"), SurveyedTopic { exists_here: true, ..topic("a3") }];
        let mut checks = Checks { topics: Some(topics), ..Checks::default() };
        let stored = [(INCLUDE, include), (EXCLUDE, exclude)];
        let stored = Stored::from(stored.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))));
        assert_eq!(words::some_of(checks.leave_to_patterns(&stored, is_stopped).unwrap()), left);
        assert_eq!(words::some_of(checks.new_topics().iter().map(|topic| topic.name.as_str())), added);
    }
}
