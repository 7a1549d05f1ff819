//! The target has its own rules, and changes during the restore.

use anyhow::{Result, ensure};
use protocol::record_batch::batches;

use super::super::relay::Server;
use super::source::{BILLING, BILLING_OFFSET, EVENTS, LARGE, METRICS, MIXED, ORDERS, SCHEMAS, SHIFTED};
use super::{DAY_MS, LIMIT, Scene, state_of};
use crate::eventually::eventually;

/// With the reserve of 10 MB, the rest is less than the large topic.
const LITTLE_ROOM_BYTES: u64 = 16 << 20;

impl Scene {
    pub(super) async fn records_that_expire_during_the_restore_stay(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        let told = self.restore(&format!("--topic {METRICS} --topic {EVENTS}"), 0).await?;
        ensure!(told["restore"]["topics"][1]["overdue_offsets"] == 0, "{told:#}");
        let retention_ms: i64 = self.lyon.configs(METRICS).await?["retention.ms"].parse()?;
        ensure!(retention_ms / DAY_MS == 3, "the unread records stay for {retention_ms} ms");
        self.await_retention_check().await?;
        self.ensure_whole(EVENTS).await
    }

    pub(super) async fn no_disk_of_the_target_fills(&self) -> Result<()> {
        let (_s3, Some(disk)) = (self.begin().await?, &self.disk) else { return Ok(()) };
        disk.leave_free(LITTLE_ROOM_BYTES)?;
        let refused = self.refused(&format!("--topic {LARGE}"), "do not fit on the target's disks").await;
        disk.empty()?;
        refused?;

        // The disk gets fuller after the plan.
        let flags = format!("--topic {LARGE} --topic {ORDERS}");
        let disturbed =
            self.disturbed("restore.begin", &flags, async { disk.leave_free(LITTLE_ROOM_BYTES) }).await;
        disk.empty()?;
        let (code, told) = disturbed?;
        ensure!(
            code == 1 && told["error"].to_string().contains("large-0: it stopped before a disk is full"),
            "{told:#}"
        );
        ensure!(state_of(&told, "records", "orders-0") == "restored", "{told:#}");
        self.restore(&flags, 0).await?;
        self.ensure_whole(LARGE).await
    }

    pub(super) async fn a_hosted_kafka_takes_all_but_what_its_rules_refuse(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        self.set_hosted(true)?;
        let told = self.restore(&format!("--exclude {MIXED}"), 0).await?;
        ensure!(state_of(&told, "configs", ORDERS) == "left_to_operator", "{told:#}");
        self.await_retention_check().await?;
        for topic in [SCHEMAS, LARGE, SHIFTED] {
            self.ensure_whole(topic).await?;
        }
        let configs = self.lyon.configs(SCHEMAS).await?;
        ensure!(
            configs["cleanup.policy"] == "compact" && !configs.contains_key("min.compaction.lag.ms"),
            "{configs:?}"
        );
        Ok(())
    }

    pub(super) async fn a_compacted_topic_keeps_its_log_start_where_its_policy_cannot_change(
        &self,
    ) -> Result<()> {
        let _s3 = self.begin().await?;
        self.set_hosted(true)?;
        self.restore(&format!("--topic {SHIFTED}"), 0).await?;
        ensure!(self.lyon.configs(SHIFTED).await?["cleanup.policy"] == "compact,delete");
        ensure!(self.start_of(SHIFTED, 0).await? == 5);
        self.ensure_whole(SHIFTED).await
    }

    pub(super) async fn a_target_without_a_later_request_is_refused_before_the_first_write(
        &self,
    ) -> Result<()> {
        let _s3 = self.begin().await?;
        self.relay.state().server = Server::WarpStream;
        for flags in ["--dry-run", ""] {
            self.refused(flags, "does not serve IncrementalAlterConfigs").await?;
        }
        ensure!(self.lyon.configs(ORDERS).await.is_err() && self.access().await?.is_empty());
        Ok(())
    }

    pub(super) async fn a_changed_config_is_named_as_the_cause(&self) -> Result<()> {
        let (_s3, flags) = (self.begin().await?, format!("--topic {EVENTS} --topic {ORDERS}"));
        let reconcile = async {
            self.lyon.set_configs(EVENTS, &[("retention.ms", Some("1"))]).await?;
            let is_deleted = || async { Ok((self.start_of(EVENTS, 0).await? > 0).then_some(())) };
            eventually("the retention", LIMIT, is_deleted).await
        };
        let (code, told) = self.disturbed("restore.ends@events", &flags, reconcile).await?;
        let error = told["error"].to_string();
        ensure!(
            code == 1
                && error.contains("has changed retention.ms from -1 to 1")
                && error.contains("pause-reconciliation")
                && error.contains("Delete the topic"),
            "{told:#}"
        );
        self.delete_topic(EVENTS).await?;
        self.restore(&flags, 0).await?;
        self.await_retention_check().await?;
        self.ensure_whole(EVENTS).await
    }

    pub(super) async fn an_offset_from_the_empty_topic_is_replaced(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        let (code, told) = self
            .disturbed("restore.ends@orders", "--topic orders", BILLING.commit(&self.lyon, 0, -1))
            .await?;
        ensure!(code == 0, "{told:#}");
        BILLING.becomes(&self.lyon, BILLING_OFFSET).await
    }

    pub(super) async fn a_repetition_can_leave_out_a_failed_topic(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        let (code, told) = self
            .disturbed("restore.ends@metrics", "", async {
                self.lyon.write(METRICS, 0, "foreign", 1).await.map(drop)
            })
            .await?;
        ensure!(code == 1 && state_of(&told, "records", "metrics-0") == "missing", "{told:#}");
        let told = self.restore(&format!("--exclude {METRICS}"), 0).await?;
        ensure!(
            told["restore"]["notes"].to_string().contains("metrics stays at the target as it is"),
            "{told:#}"
        );
        self.ensure_whole(ORDERS).await
    }

    pub(super) async fn small_batches_arrive_merged(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        self.kill_at("restore.ends@orders", "--topic orders").await?;
        // Under this limit the repetition merges nothing, so it must compare record by record.
        self.lyon.set_configs(ORDERS, &[("max.message.bytes", Some("100"))]).await?;
        let is_set = || async {
            Ok(self.lyon.configs(ORDERS).await?.get("max.message.bytes").filter(|it| *it == "100").cloned())
        };
        eventually("the limit", LIMIT, is_set).await?;
        ensure!(self.restore("--topic orders", 0).await?["compared"] == true);
        let stored: usize =
            self.lyon.fetch(ORDERS, 0, 0, false).await?.iter().map(|it| batches(&it.records).count()).sum();
        ensure!(stored == 1, "Kafka has {stored} batches");
        self.ensure_whole(ORDERS).await
    }

    pub(super) async fn a_compacted_topic_returns_with_its_records_without_keys(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        self.restore(&format!("--topic {MIXED}"), 0).await?;
        ensure!(self.lyon.configs(MIXED).await?["cleanup.policy"] == "compact");
        self.ensure_whole(MIXED).await
    }
}
