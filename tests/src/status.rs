//! What `kagami status` says of the only mirror, or the only hold, of a site.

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

/// Waits until the only mirror at a site has that `sync.state`. Returns the exit code and `sync`.
pub async fn await_sync(sites: &Sites, site: &str, state: &str) -> Result<(i32, Value)> {
    let (code, status) =
        await_status(sites, site, |status| status["mirrors"][0]["sync"]["state"] == state).await?;
    Ok((code, status["mirrors"][0]["sync"].clone()))
}

/// Waits until the only hold at a site has that state. Returns the exit code and the hold.
pub async fn await_hold(sites: &Sites, site: &str, state: &str) -> Result<(i32, Value)> {
    let (code, status) = await_status(sites, site, |status| status["holds"][0]["state"] == state).await?;
    Ok((code, status["holds"][0].clone()))
}

/// Returns the exit code and the whole output.
pub async fn await_status(
    sites: &Sites,
    site: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<(i32, Value)> {
    let line = format!("status --cluster {site} -o json");
    let fits = |output: &str| serde_json::from_str::<Value>(output).is_ok_and(|status| is_wanted(&status));
    let outcome = sites.run_until(&line, |outcome| fits(&outcome.output)).await?;
    Ok((outcome.code, serde_json::from_str(&outcome.output)?))
}

/// The role of the site for each of its mirrors, from the command or from the HTTP API.
pub fn roles(status: &Value) -> Vec<&str> {
    status["roles"].as_array().into_iter().flatten().filter_map(|role| role["role"].as_str()).collect()
}

pub fn time_ms(time: &Value) -> Result<i64> {
    let time = humantime::parse_rfc3339(time.as_str().context("the time is not known")?)?;
    Ok(time.duration_since(UNIX_EPOCH)?.as_millis().try_into()?)
}
