//! Some topics have failed over, and this cluster is still the standby for the others.

use anyhow::{Context, Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::sites::BERLIN;

use super::{await_failure, await_ready};
use crate::http_api::{Api, spec};
use crate::recovery::Stage;
use crate::recovery::remedies::run_remedies;
use crate::support::batch;

#[tokio::test]
async fn records_at_an_idle_source_fail_until_their_topic_is_copied_again_or_fenced() -> Result<()> {
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    stage.mirror(&[("copied", 1), ("migrated", 1), ("mistaken", 1), ("moved", 1)]).await?;
    stage.sites.kagami("mirror failover --cluster berlin --topic 'm.*'").await?;
    await_ready(&stage.berlin).await?;
    // The restarted broker never sees these logs grow.
    stage.berlin.stop(1)?;
    for topic in ["mistaken", "moved"] {
        stage.paris.write(topic, 0, batch(&["not copied"])).await?;
    }
    stage.berlin.restart(1)?;
    let api = Api::of(&stage.berlin.cluster, 101);
    api.get_until("/v1/status", |status| status["answers"][0]["reasons"][0] == "failed_over_alone").await?;

    for (topic, flag) in [("mistaken", "--undo"), ("moved", "--fence-source")] {
        await_failure(&stage.berlin, ReasonCode::FailedOverAlone, topic).await?;
        let lines = run_remedies(&stage.sites, BERLIN, "failed_over_alone").await?;
        let line = lines.iter().find(|line| line.contains(flag)).context(flag)?;
        ensure!(line.contains(topic), "{line}");
        stage.sites.kagami(&line.replace("--dry-run", "--yes")).await?;
    }
    stage.berlin.await_end("mistaken", 0, 1).await?;
    await_ready(&stage.berlin).await
}
