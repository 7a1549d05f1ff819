//! What `init` tells about Kafka, and about the standby that it needs.

use cli_support::output;
use common::words;
use serde_json::{Value, json};

use super::sizing::{HOUR_SECONDS, Topic, Total};
use super::survey::Survey;

const LISTED_TOPICS: usize = 20;

/// `brokers`: of the shape that has several machines.
pub fn show(survey: &Survey, brokers: usize) {
    show_topics(&survey.topics);
    let users = match &survey.users {
        None => "unknown, because Kafka does not list them".to_owned(),
        Some(users) if users.is_empty() => "none".to_owned(),
        Some(users) => words::some_of(users),
    };
    println!("\nSCRAM users: {users}\n");
    show_disks(&survey.topics, brokers);
    if !survey.limits.is_empty() {
        println!("\nBefore you rely on the standby:");
        survey.limits.iter().for_each(|(_, limit)| println!("  - {limit}"));
    }
    let limits = survey.limits.iter().map(|(code, text)| json!({ "code": code, "text": text }));
    output::fields(json!({ "users": survey.users, "limits": limits.collect::<Value>() }));
}

/// A topic that gets few records must not look idle.
fn per_second(of_hour: u64, text: fn(u64) -> String) -> String {
    match of_hour {
        1..HOUR_SECONDS => format!("< {}", text(1)),
        _ => text(of_hour / HOUR_SECONDS),
    }
}

fn show_topics(topics: &[Topic]) {
    let partitions = |topic: &Topic| Some(topic.logs.len()).filter(|count| *count > 0);
    let row = |topic: &Topic| {
        let cells = [
            Some(topic.name.clone()),
            partitions(topic).map(words::number),
            topic.bytes().map(words::bytes),
            topic.records_of_last_hour().map(|records| per_second(records, words::number)),
            topic.bytes_of_last_hour().map(|bytes| per_second(bytes, words::bytes)),
        ];
        Vec::from(cells.map(|cell| cell.unwrap_or_else(|| "unknown".to_owned())))
    };
    if !topics.is_empty() {
        output::print_table(
            &["topic", "partitions", "size", "records/s", "bytes/s"],
            topics.iter().take(LISTED_TOPICS).map(row).collect(),
        );
        if topics.len() > LISTED_TOPICS {
            println!("These are the {LISTED_TOPICS} largest topics. `--output json` lists all.");
        }
        println!(
            "Size of one replica: {}. The rates are averages of the last hour.",
            Total::of(topics, Topic::bytes).text()
        );
    }
    let value = |topic: &Topic| {
        json!({
            "name": topic.name, "partitions": partitions(topic), "size_bytes": topic.bytes(),
            "last_hour_records": topic.records_of_last_hour(), "last_hour_bytes": topic.bytes_of_last_hour(),
        })
    };
    output::fields(json!({ "topics": topics.iter().map(value).collect::<Value>() }));
}

fn show_disks(topics: &[Topic], brokers: usize) {
    let totals = [Total::of(topics, Topic::bytes), Total::of(topics, Topic::bytes_beside_bucket)];
    let shapes = [
        (format!("a standby with {}", words::count(brokers, "broker")), brokers),
        ("one machine for a backup (--one-machine)".to_owned(), 1),
    ];
    let (mut rows, mut values) = (Vec::new(), Vec::new());
    for (shape, brokers) in shapes {
        let [alone, with_bucket] = totals.map(|total| total.disk_of_each(brokers));
        rows.push(vec![shape, alone.text(), with_bucket.text()]);
        values.push(json!({ "brokers": brokers, "disk_bytes": alone.bytes(), "disk_with_bucket_bytes": with_bucket.bytes() }));
    }
    output::print_table(&["shape", "disk of each broker", "with a bucket"], rows);
    println!(
        "These estimates keep 30 % free. With a bucket, they hold one day of records and the compacted topics."
    );
    output::fields(json!({ "shapes": values }));
}
