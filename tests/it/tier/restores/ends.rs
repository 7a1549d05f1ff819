use anyhow::{Context, Result, ensure};
use common::words::rfc3339;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::s3::S3;
use protocol::record_batch::BatchBuilder;
use serde_json::json;

use super::super::restoring::kagami;
use super::super::{EVICTING, await_eviction, committed_from};
use super::{TOPIC, point_with};
use crate::http_api::{self, Api};
use crate::support::{Side, now_ms};

const RESTORE: &str = "POST /v1/topics/orders/restore";

/// Batches of five records, in several objects. The value of a record begins with its offset.
async fn write(side: &mut Side, offsets: std::ops::Range<i64>, time_of: impl Fn(i64) -> i64) -> Result<()> {
    for first in offsets.clone().step_by(5) {
        let add = |batch: BatchBuilder, offset| {
            batch.record(time_of(offset), None, Some(format!("{offset:<1000}").as_bytes()))
        };
        side.write(TOPIC, 0, (first..first + 5).fold(BatchBuilder::new(), add).build()).await?;
    }
    await_eviction(side, 1, TOPIC, offsets.end).await
}

async fn text(side: &Side, line: &str) -> Result<(i32, String)> {
    let line = format!("{line} --bootstrap-server {}", side.bootstrap());
    let (code, output, errors) = side.run_kagami(&Vec::from_iter(line.split(' '))).await?;
    Ok((code, output + &errors))
}

#[tokio::test]
async fn older_records_behind_a_wrong_clock_are_named_and_end_offsets_bring_them_back() -> Result<()> {
    let s3 = S3::start()?;
    let mut side =
        Side::start(s3.tiering(http_api::spec(1)).with("log.retention.check.interval.ms", "200")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let (api, here, bad_ms) = (Api::of(&side.cluster, 101), side.bootstrap(), now_ms() - 60_000);
    // The bad records begin at offset 90. Offset 7 has a wrong clock, and so has offset 0 for an earlier time.
    let time_of = |offset| match offset {
        0 => bad_ms - 500,
        7 | 90.. => bad_ms,
        _ => bad_ms - 1_000,
    };
    write(&mut side, 0..50, time_of).await?;
    let first_objects = s3.keys("/logs/");
    let billing = GroupOffset { group: "billing", topic: TOPIC };
    billing.commit(&here, 95, -1).await?;
    write(&mut side, 50..100, time_of).await?;
    let (point, before) = (point_with(&side, 100).await?, rfc3339(bad_ms));
    let line = format!("topic restore --topic orders --point {point} --before {before} --as");

    let (_, preview) = text(&side, &format!("{line} good --dry-run")).await?;
    ensure!(
        preview.contains("84 records of partition 0") && preview.contains("5 to 6, 8 to 89"),
        "{preview}"
    );
    ensure!(!preview.contains("Missing        nothing"), "{preview}");
    let older = json!([{
        "partition": 0, "records": 84, "offsets": [{"start": 5, "end": 7}, {"start": 8, "end": 90}], "end": 90,
        "unread_offsets": 0,
    }]);
    assert_eq!(kagami(&side, &format!("{line} short")).await?.1["restore"]["older"], older);
    let told = api.expect(200, RESTORE, json!({"as": "short-too", "point": point, "before": before})).await?;
    ensure!(told["older"] == older && told["partitions"][0]["end"] == 5, "{told}");

    let advice =
        preview.lines().find_map(|line| line.split_once(", give ")).with_context(|| preview.clone())?.1;
    let (code, told) = text(&side, &format!("{line} good {advice}")).await?;
    ensure!(code == 0 && told.contains("Missing        nothing"), "{told}");
    let values = committed_from(&mut side, "good", 0).await?;
    assert_eq!(
        Vec::from_iter(values.iter().map(|value| value.trim().parse())),
        Vec::from_iter((0..90).map(Ok::<i64, _>))
    );
    kagami(&side, &format!("group restore --point {point} --topic orders --as good")).await?;
    assert_eq!(GroupOffset { topic: "good", ..billing }.read(&here).await?, (90, -1));

    let asked = |ends| json!({"as": "exact", "point": point, "end_offsets": ends});
    let end = |partition: i32, end: i64| json!({"partition": partition, "end": end});
    for (ends, words) in [
        (json!([end(0, 88)]), "Give 85 or 90"),
        (json!([end(0, 101)]), "from 0 to 100"),
        (json!([end(0, -1)]), "from 0 to 100"),
        (json!([end(1, 5)]), "no partition 1"),
        (json!([end(0, 5), end(0, 10)]), "two end offsets"),
    ] {
        let refused = api.expect(400, RESTORE, asked(ends)).await?;
        ensure!(refused["message"].to_string().contains(words), "{refused}");
    }
    assert_eq!(text(&side, &format!("{line} exact --end-offsets 85")).await?.0, 2);
    let (code, told) = text(&side, &format!("{line} exact --end-offsets 0:88")).await?;
    ensure!(code == 1 && told.contains("Give 85 or 90") && !told.contains("To find the point"), "{told}");
    assert_eq!(api.expect(200, RESTORE, asked(json!([end(0, 85)]))).await?["partitions"][0]["end"], 85);
    assert_eq!(committed_from(&mut side, "exact", 0).await?.len(), 85);

    let earlier = rfc3339(bad_ms - 700);
    let (code, told) = text(&side, &line.replace(&before, &earlier).replace("--as", "--as empty")).await?;
    ensure!(code == 1 && told.contains("88 older records") && told.contains("end offsets 0:90"), "{told}");

    // What cannot be read is not taken for newer.
    let later_objects = s3.keys("/logs/").into_iter().filter(|key| !first_objects.contains(key));
    Vec::from_iter(later_objects).iter().try_for_each(|key| s3.delete(key).map(drop))?;
    let (_, preview) = text(&side, &format!("{line} partly --dry-run")).await?;
    ensure!(preview.contains("at least 44 records") && preview.contains("50 offsets behind"), "{preview}");
    Ok(())
}
