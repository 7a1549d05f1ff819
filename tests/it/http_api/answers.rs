//! The seven answers of the readiness check, in the command, over HTTP and in the metrics.

use std::time::Duration;

use kagami_mirror::status::readiness::BEHIND_MS;

use super::*;

const QUESTIONS: [&str; 7] =
    ["coverage", "current", "records", "applications", "failover", "clients", "backup"];
const COPYING: &str = "yes yes yes yes yes not_used not_used";
const NO_COPY: &str = "not_used not_used yes not_used not_used not_used not_used";

/// Waits until all three give these answers. `mirror` is empty in a cluster without one. Returns the command's text.
async fn await_answers(side: &Side, mirror: &str, answers: &str, is_healthy: bool) -> Result<String> {
    let (api, bootstrap) = (Api::of(&side.cluster, 101), side.bootstrap());
    let command = ["status", "--bootstrap-server", &bootstrap, "-o", "json"];
    let samples = Vec::from_iter(QUESTIONS.iter().zip(answers.split(' ')).map(|(id, answer)| {
        format!(r#"kagami_readiness_answer{{mirror="{mirror}",question="{id}",answer="{answer}"}} 1"#)
    }));
    eventually(answers, LIMIT + Duration::from_millis(BEHIND_MS.unsigned_abs()), || async {
        let page = kagami_tests::http::get(&side.cluster.metrics_address(1), "/metrics").await?.body;
        let lines = Vec::from_iter(page.lines().filter(|line| line.starts_with("kagami_readiness_answer")));
        ensure!(samples.iter().all(|sample| page.contains(sample)), "{lines:#?}");
        let (code, output, _) = side.run_kagami(&command).await?;
        for status in [serde_json::from_str(&output)?, api.get("/v1/status").await?] {
            for (place, (id, answer)) in QUESTIONS.into_iter().zip(answers.split(' ')).enumerate() {
                let given = &status["answers"][place];
                ensure!(given["id"] == id && given["answer"] == answer, "{given}");
                ensure!(answer != "yes" || given["age_ms"].is_u64(), "{given}");
            }
            ensure!(status["healthy"] == is_healthy && (code == 0) == is_healthy, "{status}");
        }
        Ok(Some(side.run_kagami(&command[..3]).await?.1))
    })
    .await
}

#[tokio::test]
async fn the_answers_follow_a_copy_through_a_pause_the_loss_of_its_source_and_a_failover() -> Result<()> {
    let Pair { mut source, here } = start(spec(1), spec(1)).await?;
    let api = Api::of(&here.cluster, 101);
    api.mirror(&source).await?;
    let text = await_answers(&here, "dr", COPYING, true).await?;
    ensure!(
        text.contains("\nReady. Checked: coverage, current, records, applications, failover.\n"),
        "{text}"
    );
    await_answers(&source, "", NO_COPY, true).await?;

    here.kagami(&["mirror", "pause", "--bootstrap-server", &here.bootstrap()]).await?;
    await_answers(&here, "dr", "unknown no yes unknown yes not_used not_used", false).await?;
    here.kagami(&["mirror", "resume", "--bootstrap-server", &here.bootstrap()]).await?;
    await_answers(&here, "dr", COPYING, true).await?;

    source.stop(1)?;
    api.get_until("/v1/mirrors/dr", |dr| dr["answers"][1]["reasons"] == json!(["source_silent"])).await?;
    await_answers(&here, "dr", "unknown no yes unknown yes not_used not_used", false).await?;
    let applications = &api.get("/v1/status").await?["answers"][3];
    ensure!(applications["last_check_age_ms"].is_u64(), "{applications}");
    api.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
    await_answers(&here, "dr", NO_COPY, true).await.map(drop)
}

#[tokio::test]
#[ignore = "slow: evidence counts for a minute"]
async fn jobs_that_hang_without_an_error_fail_the_status_and_do_not_stop_a_failover() -> Result<()> {
    let quick = spec(1).with("mirror.metadata.refresh.interval.ms", "500");
    let Pair { source, here } = start(spec(1), quick).await?;
    let api = Api::of(&here.cluster, 101);
    api.mirror(&source).await?;
    await_answers(&here, "dr", COPYING, true).await?;
    for job in ["mirror.configs.compare", "mirror.role.ask"] {
        here.faults(1).hold(job)?;
    }
    let text = await_answers(&here, "dr", "unknown unknown yes unknown yes not_used not_used", false).await?;
    ensure!(text.contains("there is no recent listing of the source's topics"), "{text}");
    assert_eq!(api.get("/v1/mirrors/dr").await?["ready"], false);
    here.await_gauge(1, "mirror_ready", 0.0..=0.0).await?;

    here.faults(1).release("mirror.configs.compare")?;
    await_answers(&here, "dr", "yes unknown yes yes yes not_used not_used", false).await?;
    api.operate(OPERATIONS, json!({"kind": "failover"}), "done").await.map(drop)
}
