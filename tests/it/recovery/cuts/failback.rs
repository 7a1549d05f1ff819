use anyhow::{Result, ensure};
use protocol::record_batch::{BatchBuilder, Compression};
use serde_json::{Value, json};

use super::{FullDisk, action, ensure_refused, saved};
use crate::recovery::Stage;
use crate::support::{Partition, batch, compressed, now_ms, values, values_of};

const FAILBACK: &str = "failback --cluster paris --from berlin";
const CODECS: [Compression; 5] =
    [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

fn rfc3339(at_ms: i64) -> String {
    format!("{}.{:03}Z", common::process::clock::utc(at_ms).trim_end_matches('Z'), at_ms % 1000)
}

/// 932 records in all codecs, one for each millisecond. Returns the lines that a dump of them has.
async fn write_all_codecs(stage: &mut Stage, first_ms: i64) -> Result<Vec<Value>> {
    let mut lines = Vec::new();
    for (codec, numbers) in CODECS.into_iter().zip((0..932).collect::<Vec<i64>>().chunks(200)) {
        let mut plain = BatchBuilder::new();
        for number in numbers {
            let value = format!("\"größe\"\n{number}");
            plain.push(first_ms + number, Some(&[0xff]), Some(value.as_bytes()), &[]);
            lines.push(json!({
                "topic": "orders", "partition": 2, "offset": 1 + number, "timestamp": rfc3339(first_ms + number),
                "key": { "base64": "/w==" }, "value": value, "headers": [],
                "producer_id": null, "transactional": false, "marker": null,
            }));
        }
        stage.paris.write("orders", 2, compressed(&plain.build(), codec)?).await?;
    }
    Ok(lines)
}

#[tokio::test]
async fn cases_18_19_20_21_a_failback_counts_saves_and_cuts_what_only_the_old_source_has() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 3), ("payments", 1)]).await?;
    for (topic, partition) in [("orders", 0), ("orders", 1), ("orders", 2), ("payments", 0)] {
        stage.paris.write(topic, partition, batch(&["shared"])).await?;
        stage.caught_up(topic, partition).await?;
    }
    ensure_refused(&stage, &format!("{FAILBACK} --yes"), 1, "still read-only at berlin: orders, payments")
        .await?;
    ensure_refused(&stage, &format!("{FAILBACK} --yes --topic orders"), 1, "copies this topic from here")
        .await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    let (first_ms, last_ms) = (now_ms() - 45_000, now_ms());
    let dumped = write_all_codecs(&mut stage, first_ms).await?;
    let late = values("late", 1000);
    let records =
        late.iter().fold(BatchBuilder::new(), |all, value| all.record(last_ms, None, Some(value.as_bytes())));
    stage.paris.write("orders", 0, records.build()).await?;
    stage.berlin.write("orders", 0, batch(&values("berlin", 7))).await?;
    stage.paris.client.create_topic("twin", 1, 1, &[]).await?;
    stage.berlin.client.create_topic("twin", 1, 1, &[]).await?;

    let wrong = [
        ("--from berlin", 2, "--yes"),
        ("--from nowhere --yes", 2, "nowhere.properties"),
        ("--from paris --yes", 1, "names this cluster"),
        ("--from berlin --yes --topic twin", 1, "other topic ids"),
        ("--from berlin --yes --topic absent", 1, "no topic"),
        ("--from berlin --yes --mirror a/b", 1, "mirror name"),
        ("--from berlin --yes --config no.such.key=1", 1, "no.such.key"),
    ];
    for (flags, code, words) in wrong {
        ensure_refused(&stage, &format!("failback --cluster paris {flags}"), code, words).await?;
    }
    let seen = action(&stage, &format!("{FAILBACK} --dry-run"), 0).await?["cut"].clone();
    assert_eq!(
        json!([seen["records"], seen["oldest"], seen["newest"]]),
        json!([1932, rfc3339(first_ms), rfc3339(last_ms)])
    );
    let rows = seen["partitions"].as_array().into_iter().flatten();
    let rows: Value = rows.map(|row| json!([row["topic"], row["partition"], row["records"]])).collect();
    assert_eq!(rows, json!([["orders", 0, 1000], ["orders", 2, 932]]));
    assert_eq!(stage.sites.json("mirror list --cluster paris").await?.1, json!([]));

    let disk = FullDisk::under(&stage.paris, "orders")?;
    let mut running = stage.sites.spawn(&format!("mirror {FAILBACK} --topic orders --yes -o json"))?;
    running.await_text("orders-0 PREPARING: the records cannot be saved").await?;
    assert_eq!(stage.paris.end("orders", 0).await?, 1001);
    let shows_end = |one: &Partition| one.state == "PREPARING" && one.destination_offset == 1001;
    stage.paris.await_described("from-berlin", "the log end", |all| all.iter().any(shows_end)).await?;
    disk.make_room()?;
    let done: Value = serde_json::from_str(&running.finish().await?.output)?;
    assert_eq!(json!([done["result"], done["mirroring"], done["cut"]["records"]]), json!(["done", 3, 1932]));
    assert_eq!(values_of(&saved(&stage.paris, 1, "orders", 0)?)?, late);
    let output = stage.sites.kagami(&format!("topic dump {}", done["cut"]["partitions"][1]["file"])).await?;
    assert_eq!(output.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?, dumped);

    // The second command lets a partition go on that waits for the first command.
    stage.paris.write("payments", 0, batch(&["given up"])).await?;
    let _disk = FullDisk::under(&stage.paris, "payments")?;
    let mut running = stage.sites.spawn(&format!("mirror {FAILBACK} --yes"))?;
    running.await_text("payments-0 PREPARING: the records cannot be saved").await?;
    let page = stage.sites.kagami(&format!("mirror {FAILBACK} --yes --no-salvage")).await?;
    ensure!(page.contains("of payments-0") && page.contains("They are lost"), "{page}");
    assert_eq!(running.finish().await?.code, 0);
    stage.paris.await_end("orders", 0, 8).await?;
    stage.sites.kagami("mirror verify --cluster paris --mirror from-berlin").await?;
    stage.history_of_paris_keeps("failback").await
}

#[tokio::test]
async fn on_a_terminal_a_failback_cuts_only_after_the_name_of_the_cluster() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&["shared"])).await?;
    stage.caught_up("orders", 0).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    stage.paris.write("orders", 0, batch(&["late"])).await?;
    for (keys, code, end, mirrors) in [("berlin\n", 1, 2, 0), ("paris\n", 0, 1, 1)] {
        let mut asking = stage.sites.spawn_on_terminal(&format!("mirror {FAILBACK}"))?;
        asking.await_text("this cluster's name to go on").await?;
        asking.type_keys(keys).await?;
        let outcome = asking.finish().await?;
        ensure!(outcome.code == code, "{keys:?}: {outcome:?}");
        assert_eq!(outcome.output.contains("the answer was not paris"), code == 1, "{outcome:?}");
        stage.paris.await_end("orders", 0, end).await?;
        let (_, listed) = stage.sites.json("mirror list --cluster paris").await?;
        assert_eq!(listed.as_array().map(Vec::len), Some(mirrors), "{listed}");
    }
    assert_eq!(values_of(&saved(&stage.paris, 1, "orders", 0)?)?, ["late"]);
    Ok(())
}

#[tokio::test]
async fn a_failback_tells_a_partition_that_was_always_empty_from_a_lost_log() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("sparse", 2), ("lost", 1)]).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    for topic in ["sparse", "lost"] {
        stage.paris.write(topic, 0, batch(&["late"])).await?;
    }
    let done = action(&stage, &format!("{FAILBACK} --yes --topic sparse"), 0).await?;
    assert_eq!(json!([done["mirroring"], done["cut"]["records"]]), json!([2, 1]));
    assert_eq!(values_of(&saved(&stage.paris, 1, "sparse", 0)?)?, ["late"]);
    stage.berlin.write("sparse", 0, batch(&values("new", 2))).await?;
    stage.paris.await_end("sparse", 0, 2).await?;

    // After an unclean stop of its only replica, berlin cannot know what the log has held.
    stage.berlin.kill(1)?;
    stage.berlin.restart(1)?;
    stage.berlin.await_start().await?;
    let line = format!("mirror {FAILBACK} --dry-run --topic lost");
    let refusal = "may have lost its log";
    stage.sites.run_until(&line, |told| told.code == 1 && told.errors.contains(refusal)).await.map(drop)
}
