//! A restored topic has no surprises: in its ACLs, at its ends, for running producers, and at a standby.

mod acls;
mod ends;
mod producers;
mod standby;

use anyhow::{Context, Result};

use super::restoring::await_point;
use super::{TOPIC, spec};
use crate::support::Side;

/// The id of a point that has so many offsets of `TOPIC`.
async fn point_with(side: &Side, offsets: i64) -> Result<i64> {
    let point = await_point(side, TOPIC, |point| point["topic"]["offsets"] == offsets).await?;
    point["point"].as_i64().context("no id")
}
