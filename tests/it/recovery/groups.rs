//! `kagami group`, and the other verbs that only look.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use kagami_tests::client::{Client, text, topic_name};
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::process::Outcome;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, JoinGroupRequest, OffsetCommitRequest, ShareGroupHeartbeatRequest,
};
use protocol::outcome::first_error;
use serde_json::{Value, json};

use super::Stage;
use super::status::steady_stage;
use crate::support::{batch, values};

const TOPIC: &str = "orders";
const LIST: &str = "group list --cluster berlin";

fn of(group: &str) -> GroupOffset<'_> {
    GroupOffset { group, topic: TOPIC }
}

/// Both sites have 10 records, and each of these groups has the offset 4.
pub async fn with_groups(groups: &[&str]) -> Result<Stage> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    stage.paris.write(TOPIC, 0, batch(&values("order", 10))).await?;
    for group in groups {
        of(group).commit(&stage.paris.bootstrap(), 4, -1).await?;
        of(group).becomes(&stage.berlin.bootstrap(), 4).await?;
    }
    Ok(stage)
}

/// The coordinator must be loaded. In version 3 a member joins at once.
pub async fn join_classic(broker: &str, group: &str) -> Result<()> {
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_session_timeout_ms(300_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type(text("test"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    let answer = Client::new(broker).call_at(broker, request.into(), 3).await?;
    ensure!(first_error(&answer).is_none(), "{answer:?}");
    Ok(())
}

async fn join_consumers(broker: &str, group: &str) -> Result<()> {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("first"))
        .with_rebalance_timeout_ms(300_000)
        .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]))
        .with_topic_partitions(Some(Vec::new()));
    of(group).ask(Client::new(broker), request).await.map(drop)
}

async fn join_sharers(broker: &str, group: &str) -> Result<()> {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("first"))
        .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]));
    of(group).ask(Client::new(broker), request).await.map(drop)
}

/// Repeats the verb until it has no warning.
async fn complete(stage: &Stage, verb: &str, rest: &str) -> Result<Value> {
    let is_complete = |told: &Outcome| told.code == 0 && told.errors.is_empty();
    let told = stage.sites.run_until(&format!("{verb} --json {rest}"), is_complete).await?;
    let value = serde_json::from_str(&told.output)?;
    json_schema::check(verb, &value);
    Ok(value)
}

fn row<'a>(rows: &'a Value, group: &str) -> Result<&'a Value> {
    let mut all = rows.as_array().into_iter().flatten();
    all.find(|row| row["group"] == group).with_context(|| format!("no {group} in {rows}"))
}

fn figures(side: &Value) -> Value {
    json!([side["members"], side["offset"], side["lag"]])
}

fn lines(output: &str) -> Vec<String> {
    output.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[tokio::test]
async fn groups_of_each_type_show_members_offset_and_lag_on_both_sides() -> Result<()> {
    let stage = with_groups(&["billing", "search"]).await?;
    let paris = stage.paris.bootstrap();
    join_classic(&paris, "billing").await?;
    join_consumers(&paris, "search").await?;
    join_sharers(&paris, "jobs").await?;

    let rows = complete(&stage, "group list", "--cluster berlin").await?;
    for (group, kind) in [("billing", "classic"), ("search", "consumer")] {
        let row = row(&rows, group)?;
        assert_eq!((figures(&row["here"]), figures(&row["source"])), (json!([0, 4, 6]), json!([1, 4, 6])));
        assert!(row["source"]["type"] == kind && row["arrival"] == "not_expected", "{row}");
    }
    let jobs = &row(&rows, "jobs")?["source"];
    assert!(jobs["type"] == "share" && jobs["members"] == 1, "{jobs}");

    let one = complete(&stage, "group describe", "--cluster berlin search").await?;
    let position = json!({ "offset": 4, "lag": 6 });
    assert_eq!(
        one["partitions"],
        json!([{ "topic": TOPIC, "partition": 0, "here": position, "source": position }])
    );
    assert!(one["members"][0]["side"] == "source" && one["members"][0]["member_id"] == "first", "{one}");
    let said = lines(&stage.sites.kagami("group describe billing --cluster berlin").await?);
    assert!(said.contains(&"orders 0 4 6 4 6".to_owned()), "{said:#?}");

    // Paris has no mirror, so it has no other side.
    assert!(row(&complete(&stage, "group list", "--cluster paris").await?, "billing")?["source"].is_null());
    for (line, code) in [
        ("group describe nobody --cluster berlin", 1),
        ("group describe --group billing --cluster berlin", 0),
        ("group describe search --group billing --cluster berlin", 2),
        ("group describe --cluster berlin", 2),
        ("group list --cluster berlin --not-arrived", 1),
        ("group list --cluster berlin --mirror other", 1),
        ("group list --cluster berlin --from rome", 2),
    ] {
        assert_eq!(stage.sites.run(line).await?.code, code, "{line}");
    }
    Ok(())
}

#[tokio::test]
async fn after_a_failover_the_list_names_the_groups_that_have_not_arrived() -> Result<()> {
    let mut stage = with_groups(&["joins", "commits", "stays\u{1b}[2J"]).await?;
    stage.sites.set_link(Link::Refused);
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    let berlin = stage.berlin.bootstrap();
    stage.berlin.write(TOPIC, 0, batch(&["new", "newer"])).await?;
    join_classic(&berlin, "joins").await?;
    of("commits").commit(&berlin, 11, -1).await?;

    let told = stage.sites.run_until(LIST, |told| told.code == 0).await?;
    let expected = [
        "GROUP ARRIVED MEMBERS OFFSET LAG SOURCE-MEMBERS SOURCE-OFFSET SOURCE-LAG",
        "stays?[2J NO 0 4 8 unknown unknown unknown",
        "commits yes 0 11 1 unknown unknown unknown",
        "joins yes 1 4 8 unknown unknown unknown",
        "Arrived at berlin since the failover: 2 of 3 groups. Not arrived: 1.",
    ];
    assert_eq!(lines(&told.output), expected);
    assert!(told.errors.contains("The groups of paris are not known"), "{told:?}");

    let (code, rows) = stage.sites.json(&format!("{LIST} --not-arrived")).await?;
    json_schema::check("group list", &rows);
    assert!(code == 0 && rows[0]["arrival"] == "not_arrived" && rows[1].is_null(), "{rows}");
    assert!(rows[0]["source"]["exists"].is_null(), "{rows}");
    assert_eq!(figures(&rows[0]["source"]), json!([null, null, null]));

    // No round has copied this group.
    stage.sites.set_link(Link::Open);
    of("late").commit(&stage.paris.bootstrap(), 7, -1).await?;
    let rows = complete(&stage, "group list", "--cluster berlin").await?;
    let late = row(&rows, "late")?;
    assert!(late["arrival"] == "not_arrived" && late["here"]["exists"] == false, "{late}");
    Ok(())
}

#[tokio::test]
async fn a_source_without_a_file_and_a_wrong_source_are_unknown() -> Result<()> {
    let stage = with_groups(&["billing"]).await?;
    std::fs::remove_file(stage.sites.cluster_files(BERLIN).join("paris.properties"))?;
    for (flags, why) in [("", "no cluster file names"), ("--from berlin", "not the source of the mirror")] {
        let is_told = |told: &Outcome| told.code == 0 && told.errors.contains(why);
        let told = stage.sites.run_until(&format!("{LIST} {flags}"), is_told).await?;
        assert_eq!(lines(&told.output)[1], "billing 0 4 6 unknown unknown unknown");
    }
    let flags = format!("--cluster berlin --from {}", stage.sites.far_address(PARIS));
    assert_eq!(complete(&stage, "group list", &flags).await?[0]["source"]["offset"], 4);
    Ok(())
}

async fn commit_for_each(broker: &str, numbers: std::ops::Range<usize>) -> Result<()> {
    let mut client = Client::new(broker);
    for number in numbers {
        let partitions = vec![OffsetCommitRequestPartition::default().with_committed_offset(4)];
        let topic =
            OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC)).with_partitions(partitions);
        let group = GroupId(text(&format!("group-{number}")));
        let request = OffsetCommitRequest::default().with_group_id(group).with_topics(vec![topic]);
        let answer = client.call_at(broker, request.into(), 7).await?;
        ensure!(first_error(&answer).is_none(), "{answer:?}");
    }
    Ok(())
}

#[tokio::test]
async fn ten_thousand_groups_of_the_source_are_listed() -> Result<()> {
    let stage = with_groups(&["group-0"]).await?;
    // The copying of so many groups is not the subject here.
    stage.sites.kagami("mirror alter --cluster berlin --config mirror.groups.include=group-0").await?;
    // A list without a warning shows that all coordinators are loaded.
    complete(&stage, "group list", "--cluster berlin").await?;
    let paris = stage.paris.bootstrap();
    try_join_all((0..50).map(|part| commit_for_each(&paris, part * 200..(part + 1) * 200))).await?;
    let has_all =
        |told: &Outcome| lines(&told.output).iter().filter(|line| line.ends_with(" 0 4 6")).count() == 10_000;
    stage.sites.run_until(LIST, has_all).await.map(drop)
}

#[tokio::test]
async fn topic_describe_shows_configs_and_mirror_describe_takes_the_name() -> Result<()> {
    let stage = with_groups(&[]).await?;
    let create = "topic create --cluster berlin --topic prices --config cleanup.policy=compact,delete";
    stage.sites.kagami(create).await?;
    let has_config = |told: &Outcome| told.output.contains("\n  Config: cleanup.policy=compact,delete\n");
    stage.sites.run_until("topic describe --cluster berlin --topic prices", has_config).await?;
    let topics = complete(&stage, "topic describe", "--cluster berlin --topic prices").await?;
    let configs = &topics[0]["configs"];
    assert!(
        configs["cleanup.policy"] == "compact,delete" && configs["delete.retention.ms"].is_null(),
        "{configs}"
    );

    for rest in ["dr --cluster berlin", "--cluster berlin dr", "--cluster berlin --mirror dr"] {
        assert_eq!(complete(&stage, "mirror describe", rest).await?[0]["mirror"], "dr");
    }
    for (rest, code) in [("other", 1), ("dr --mirror dr", 2)] {
        assert_eq!(stage.sites.run(&format!("mirror describe --cluster berlin {rest}")).await?.code, code);
    }
    Ok(())
}

#[tokio::test]
async fn a_group_is_deleted_only_without_members_and_with_the_offsets_that_were_shown() -> Result<()> {
    const DELETE: &str = "group delete --cluster paris billing";
    let stage = with_groups(&["billing", "search", "test"]).await?;
    let (sites, paris) = (&stage.sites, stage.paris.bootstrap());
    let told = sites.kagami("group delete --cluster berlin billing").await?;
    ensure!(told.contains("Mirror dr copies the offsets of billing again"), "{told}");
    of("billing").becomes(&stage.berlin.bootstrap(), 4).await?;

    join_classic(&paris, "search").await?;
    let advice = sites.follow_advice(&format!("{DELETE} search"), 1).await?;
    assert_eq!(advice, "group describe --cluster paris --group search");
    assert_eq!(sites.run(&format!("{DELETE} mistyped")).await?.code, 1);
    let shown = lines(&sites.kagami(&format!("{DELETE} --dry-run")).await?);
    assert!(shown.contains(&"orders 0 4 6".to_owned()), "{shown:#?}");

    let mut asking = sites.spawn_on_terminal(DELETE)?;
    asking.await_text("name to go on").await?;
    of("billing").commit(&paris, 5, -1).await?;
    asking.type_keys("paris\n").await?;
    let stale = asking.finish().await?;
    ensure!(stale.code == 1 && stale.output.contains("billing now has the offset 5"), "{stale:?}");

    let (code, told) = sites.json(&format!("{DELETE} --group test")).await?;
    json_schema::check("group delete", &told);
    ensure!(code == 0 && told["deleted"] == json!(["billing", "test"]), "{told}");
    for (group, offset) in [("billing", -1), ("test", -1), ("search", 4)] {
        assert_eq!(of(group).read(&paris).await?.0, offset, "{group}");
    }
    Ok(())
}
