//! What `kagami status` says of the only mirror at berlin.

use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::json_schema;
use crate::sites::Sites;

pub const STATUS: &str = "status --cluster berlin";

/// Returns the mirror's part of the JSON output.
pub async fn await_condition(sites: &Sites, condition: &str) -> Result<Value> {
    let wanted = format!(r#""condition": "{condition}""#);
    let outcome =
        sites.run_until(&format!("{STATUS} -o json"), |outcome| outcome.output.contains(&wanted)).await?;
    let status: Value = serde_json::from_str(&outcome.output)?;
    json_schema::check("status", &status);
    Ok(status["mirrors"][0].clone())
}

pub fn time_ms(time: &Value) -> Result<i64> {
    let time = humantime::parse_rfc3339(time.as_str().context("the time is not known")?)?;
    Ok(time.duration_since(UNIX_EPOCH)?.as_millis().try_into()?)
}
