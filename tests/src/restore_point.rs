//! What `kagami remote points --topic` and its route tell.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// The id of the newest point. It must have partition 0 of the topic up to `end`.
pub fn newest_up_to(told: &Value, end: i64) -> Result<i64> {
    let point = told["points"].as_array().and_then(|points| points.last()).context("no restore point")?;
    ensure!(point["topic"]["partitions"][0]["end"] == end, "the log ends at {end}, but not in {point}");
    point["point"].as_i64().context("a point without an id")
}
