//! The bucket has lost something, before the restore or during it.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::source::{ACCESS, BILLING, EVENTS, ORDERS, SCHEMAS};
use super::{Scene, Values, entry_of, state_of};
use crate::s3::{Call, Fault, Rule, S3};

/// The first byte of a batch's records.
const IN_A_RECORD: usize = 70;

/// The saved values, without those that the account names as lost.
pub fn without_losses(saved: &Values, told: &Value, name: &str) -> Result<Values> {
    let (entry, mut values) = (entry_of(told, "records", name), saved.clone());
    let Some(cause) = entry["cause"].as_str() else { return Ok(values) };
    let cause = cause.split(". ").next().unwrap_or(cause);
    for gap in cause.strip_prefix("the bucket has lost the offsets ").context("another cause")?.split(", ") {
        let (first, last) = gap.split_once(" to ").context("no offsets")?;
        let lost = first.parse::<i64>()?..=last.parse()?;
        values.retain(|(offset, _)| !lost.contains(offset));
    }
    Ok(values)
}

impl Scene {
    pub(super) fn flip_a_bit_among_the_orders(&self, s3: &S3) -> Result<()> {
        s3.flip_bit(self.saved.object_with("order-050")?, IN_A_RECORD)
    }

    pub(super) async fn a_lost_object_needs_an_earlier_point_or_consent(&self) -> Result<()> {
        let (s3, lost) = (self.begin().await?, self.saved.object_with("the newest schema")?);
        s3.delete(lost)?;
        let told = self.refused("", "add --accept-loss").await?;
        let point = told["restore"]["point_before_losses"]
            .as_i64()
            .with_context(|| format!("no point in {told:#}"))?;
        ensure!(told["error"].to_string().contains(&format!(" --point {point} ")), "{told:#}");
        ensure!(self.lyon.configs(ORDERS).await.is_err(), "the refused command has created a topic");
        self.restore(&format!("--point {point}"), 0).await?;
        self.ensure_has(SCHEMAS, 0, &self.saved.records[&(SCHEMAS, 0)][..100]).await?;

        let s3 = self.begin().await?;
        s3.delete(lost)?;
        let told = self.restore("--accept-loss", 0).await?;
        ensure!(state_of(&told, "records", "_schemas-0") == "accepted_loss", "{told:#}");
        self.ensure_whole(ORDERS).await
    }

    pub(super) async fn a_wrong_bit_withholds_only_what_depends_on_it(&self) -> Result<()> {
        let (s3, saved) = (self.begin().await?, &self.saved.records[&(ORDERS, 0)]);
        self.flip_a_bit_among_the_orders(&s3)?;
        let told = self.refused("--same-offsets", "repeat the command with --accept-loss").await?;
        let states = [
            ("records", "orders-0"),
            ("records", "orders-1"),
            ("configs", EVENTS),
            ("group_offsets", "billing"),
        ];
        let states = states.map(|(kind, name)| state_of(&told, kind, name));
        ensure!(states == ["missing", "restored", "restored", "missing"], "{told:#}");
        self.await_access(ACCESS.len()).await?;

        let told = self.restore("--same-offsets --accept-loss", 0).await?;
        let (wanted, found) = (without_losses(saved, &told, "orders-0")?, self.values(ORDERS, 0).await?);
        ensure!(
            found == wanted && (80..120).contains(&found.len()) && told["compared"] == true,
            "{found:?}\n{told:#}"
        );
        BILLING.becomes(&self.lyon, 90).await?;
        self.await_access(ACCESS.len()).await
    }

    pub(super) async fn records_that_only_kafka_still_has_are_kept(&self) -> Result<()> {
        let swept = ["order-000", "order-119"].map(|value| self.saved.object_with(value));
        for object in swept {
            let s3 = self.begin().await?;
            self.kill_at("restore.ends@orders", "--topic orders").await?;
            s3.delete(object?)?;
            let told = self.restore("--topic orders", 0).await?;
            ensure!(
                state_of(&told, "records", "orders-0") == "restored" && told["compared"] == false,
                "{told:#}"
            );
            self.ensure_whole(ORDERS).await?;
            BILLING.becomes(&self.lyon, 90).await?;
        }

        let s3 = self.begin().await?;
        let sweep_and_foreign_write = async {
            s3.delete(self.saved.object_with("order-000")?)?;
            self.lyon.write(ORDERS, 1, "foreign", 1).await.map(drop)
        };
        let (code, told) =
            self.disturbed("restore.ends@orders", "--topic orders", sweep_and_foreign_write).await?;
        let error = told["error"].to_string();
        ensure!(
            code == 1 && error.contains("Do not delete the topic") && !error.contains("Delete the"),
            "{told:#}"
        );

        for point in s3.keys("/points/") {
            s3.delete(&point)?;
        }
        self.refused("--topic orders", "Keep its topics at the target").await.map(drop)
    }

    pub(super) async fn a_damaged_newest_point_is_not_passed_over_in_silence(&self) -> Result<()> {
        let s3 = self.begin().await?;
        let newest = self.restore("--dry-run", 0).await?["restore"]["point"].clone();
        s3.put(s3.keys("/points/").iter().max().context("no point")?, "no point");
        let told = self.refused("", "add --accept-loss").await?;
        ensure!(told["restore"]["losses"].to_string().contains(&format!("point {newest} adds")), "{told:#}");
        self.restore(&format!("--point {} --dry-run", told["restore"]["point"]), 0).await.map(drop)
    }

    pub(super) async fn the_plan_survives_errors_of_the_store(&self) -> Result<()> {
        let s3 = self.begin().await?;
        for (call, keys) in [(Call::List, ""), (Call::Get, "/points/"), (Call::Get, "/logs/")] {
            s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).call(call).keys_with(keys).times(4));
        }
        self.restore("--topic orders", 0).await?;
        self.ensure_whole(ORDERS).await
    }
}
