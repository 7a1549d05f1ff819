//! Which point and which topics a whole restore takes.

use anyhow::{Result, ensure};
use common::process::clock::{Clock as _, SystemClock};
use common::words::rfc3339;

use super::source::{ACCESS, BILLING, EVENTS, LARGE, NEW_TOPIC, ORDERS, SCHEMAS, SHIFTED, TOPICS};
use super::{DAY_MS, Scene, state_of};

impl Scene {
    pub(super) async fn deleted_topics_that_the_point_has_whole_need_no_flag(&self) -> Result<()> {
        let _s3 = self.begin_with(&self.saved.after_disaster).await?;
        // The urgent topic comes first, and does not hide the others.
        self.restore(&format!("--topic {LARGE}"), 0).await?;
        self.restore(&format!("--exclude {NEW_TOPIC}"), 0).await?;
        self.ensure_everything().await
    }

    pub(super) async fn the_urgent_topic_can_come_first(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        let told = self.restore("--topic orders", 0).await?;
        self.run_printed_commands(&told, &["acl "]).await?;
        // Those of the topic and of its group.
        self.await_access(2).await?;
        self.lyon.write(ORDERS, 1, "after", 1).await?;
        self.lyon.set_configs(ORDERS, &[("flush.messages", Some("7"))]).await?;
        BILLING.commit(&self.lyon, 100, -1).await?;

        let told = self.restore("", 0).await?;
        ensure!(
            told["restore"]["skipped_topics"][0] == ORDERS
                && state_of(&told, "records", "events-0") == "restored",
            "{told:#}"
        );
        self.await_access(ACCESS.len()).await?;
        BILLING.becomes(&self.lyon, 100).await?;
        let configs = self.lyon.configs(ORDERS).await?;
        ensure!(configs["flush.messages"] == "7" && self.lyon.end(ORDERS, 1).await? == 6, "{configs:?}");

        // A receipt is for one topic, and not for its name.
        self.delete_topic(ORDERS).await?;
        self.lyon.client().create_topic(ORDERS, 2, 1, &[]).await?;
        self.lyon.write(ORDERS, 0, "stranger", 1).await?;
        self.refused("", "add --exclude orders").await.map(drop)
    }

    pub(super) async fn a_receipt_hides_no_shifted_offsets_and_a_repetition_keeps_changed_access(
        &self,
    ) -> Result<()> {
        let _s3 = self.begin().await?;
        self.restore(&format!("--topic {SHIFTED}"), 0).await?;
        let plain = format!("--since {}", rfc3339(SystemClock::new().now_ms() - 25 * DAY_MS));
        let since = format!("{plain} --shift-offsets {EVENTS}");
        self.restore(&format!("--topic {EVENTS} {since}"), 0).await?;
        let told = self.refused(&plain, "add --accept-loss").await?;
        let losses = told["restore"]["losses"].to_string();
        ensure!(
            losses.contains("events: an earlier restore has given") && !losses.contains(SHIFTED),
            "{told:#}"
        );

        self.restore(&since, 0).await?;
        self.await_access(ACCESS.len()).await?;
        self.sites
            .kagami("acl remove --cluster lyon --principal User:shop --operation read --topic orders")
            .await?;
        self.await_access(ACCESS.len() - 1).await?;
        let told = self.restore(&since, 0).await?;
        ensure!(told["next"].to_string().contains("--topic=orders"), "{told:#}");
        self.await_access(ACCESS.len() - 1).await
    }

    pub(super) async fn write_as_an_early_registry(&self) -> Result<()> {
        self.lyon.client().create_topic(SCHEMAS, 1, 1, &[]).await?;
        self.lyon.write(SCHEMAS, 0, "noop", 1).await.map(drop)
    }

    pub(super) async fn a_topic_of_the_platform_is_left_out_only_by_name(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        self.write_as_an_early_registry().await?;
        self.refused("", "To leave them out, add --exclude _schemas").await?;
        let told = self.restore("--exclude '_.*'", 0).await?;
        ensure!(told["restore"]["notes"].to_string().contains("_schemas: --exclude names them"), "{told:#}");
        ensure!(told["restore"]["topics"].as_array().map(Vec::len) == Some(TOPICS.len() - 1), "{told:#}");
        self.await_access(ACCESS.len()).await?;

        // An excluded topic of an application shows that the target has users.
        let _s3 = self.begin().await?;
        self.lyon.client().create_topic(ORDERS, 1, 1, &[]).await?;
        let told = self.restore("--exclude orders", 0).await?;
        // It closes the events.
        self.await_access(1).await?;
        self.run_printed_commands(&told, &["acl ", "quota "]).await?;
        self.await_access(ACCESS.len()).await
    }

    pub(super) async fn older_records_can_stay_in_the_bucket(&self) -> Result<()> {
        let (s3, now_ms) = (self.begin().await?, SystemClock::new().now_ms());
        let told = self.restore(&format!("--since {}", rfc3339(now_ms - 25 * DAY_MS)), 0).await?;
        ensure!(told["restore"]["notes"].to_string().contains("Keep the backup's prefix"), "{told:#}");
        self.ensure_has(EVENTS, 0, &self.saved.records[&(EVENTS, 0)][1..]).await?;
        drop(s3);

        let s3 = self.begin().await?;
        self.restore(&format!("--topic {EVENTS} --since {}", rfc3339(now_ms - 25 * DAY_MS)), 0).await?;
        self.refused("--dry-run", "add --accept-loss").await?;
        drop(s3);

        // A lost object before that time is no loss. A time after the point chooses nothing.
        let s3 = self.begin().await?;
        s3.delete(self.saved.object_with("order-000")?)?;
        self.refused(&format!("--since {}", rfc3339(now_ms + DAY_MS)), "no record within --since").await?;
        self.restore(&format!("--since {}", rfc3339(self.saved.last_orders_ms)), 0).await?;
        self.ensure_has(ORDERS, 0, &self.saved.records[&(ORDERS, 0)][80..]).await?;
        self.ensure_whole(SCHEMAS).await
    }
}
