//! `kagami backup dump` shows what a consumer with `read_committed` reads.

use anyhow::{Result, ensure};
use common::process::clock::{Clock as _, SystemClock};
use protocol::record_batch::{BatchBuilder, Compression};
use serde_json::{Value, json};

use super::machine_for;
use crate::codecs::compressed;
use crate::foreign::kcat_read;
use crate::interop::backup_run::cases::DATA;
use crate::interop::backup_run::{Machine, PLAIN, STORE, said};
use crate::interop::round_trip::Side;
use crate::json_schema;
use crate::transactional::{Producer, Version};

const TOPIC: &str = "dumped";

pub async fn lines(machine: &Machine, flags: &str) -> Result<Vec<Value>> {
    let printed = machine.sites.kagami(&format!("backup dump {STORE} {flags}")).await?;
    let lines = printed.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    lines.iter().for_each(|line| json_schema::check("backup dump", line));
    Ok(lines)
}

pub async fn equals_kcat_and_names_damage(kafka: &Side) -> Result<()> {
    use Compression::*;
    let machine = machine_for(kafka, TOPIC)?;
    kafka.client().create_topic(TOPIC, 2, 1, &[]).await?;
    kafka.write(TOPIC, 1, "second", 3).await?;
    // The partitions must not share the pack that gets lost.
    machine.once(DATA, PLAIN, 0).await?;
    let mut producer = Producer::start(kafka.client(), "dumper", Version::Two, 60_000).await?;
    for (index, codec) in [None, Gzip, Snappy, Lz4, Zstd].into_iter().enumerate() {
        let mut batch = BatchBuilder::new();
        for number in 0..300 {
            let (key, value) = (format!("key-{number}"), format!("\"{codec:?}\"\né"));
            let value = (number > 0).then_some(value.as_bytes());
            batch = batch.record(SystemClock::new().now_ms(), Some(key.as_bytes()), value);
        }
        producer.send(TOPIC, 0, &[format!("transaction-{index}")]).await?;
        kafka.write_batch(TOPIC, 0, compressed(&batch.build(), codec)?).await?;
        producer.end(index % 2 == 0).await?;
    }
    kafka.client().await_open_transactions(TOPIC, &[0, 0]).await?;
    machine.once(DATA, PLAIN, 0).await?;

    let fields = |it: &Value, value: &str| json!([it["partition"], it["offset"], it["key"], it[value]]);
    let mut read = kcat_read(&kafka.bootstrap, TOPIC).await?;
    read.sort_by_key(|it| it["partition"].as_i64());
    let dumped = lines(&machine, &format!("--topic {TOPIC}")).await?;
    let is_equal =
        dumped.iter().map(|it| fields(it, "value")).eq(read.iter().map(|it| fields(it, "payload")));
    ensure!(is_equal && read.len() == 1_506, "{} lines, and kcat has {}", dumped.len(), read.len());
    let first = machine.sites.run(&format!("backup dump {STORE} --topic {TOPIC} | head -n 1")).await?;
    ensure!(first.output.lines().count() == 1 && first.errors.is_empty(), "{first:?}");

    machine.keys_with("transaction-0").iter().for_each(|key| drop(machine.s3.delete(key)));
    let told = said(machine.sites.run(&format!("backup dump {STORE} --topic {TOPIC}")).await?, 1)?;
    ensure!(told.contains("second-2") && told.contains("dumped-0: "), "{told}");
    Ok(())
}
