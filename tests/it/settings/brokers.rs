//! A mirror compares the settings of its source's brokers, and copies the configs of groups.

use anyhow::{Context, Result, ensure};
use kagami_mirror::reason::ReasonCode::{self, LimitNarrower, SettingDiffers};
use kagami_mirror::synchronous::witness::standby::Finding;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::process::Outcome;
use kagami_tests::transactional::{Producer, Version};
use protocol::ErrorCode;
use serde_json::Value;

use crate::mirror::await_config;
use crate::recovery::Stage;
use crate::support::Side;

const STATUS: &str = "status --cluster berlin -o json";
const GROUP_RESOURCE: i8 = 32;
const SESSION: &str = "consumer.session.timeout.ms";
const HOUR_MS: i32 = 3_600_000;

/// The settings are surveyed at every twelfth refresh.
fn spec(brokers: i32) -> ClusterSpec {
    ClusterSpec::new(1, brokers).with("mirror.metadata.refresh.interval.ms", "100")
}

/// Of all reasons with this code.
fn texts(told: &Outcome, code: ReasonCode) -> String {
    let status: Value = serde_json::from_str(&told.output).unwrap_or_default();
    let reasons = status["mirrors"][0]["readiness"]["reasons"].as_array().into_iter().flatten();
    reasons
        .filter(|reason| reason["code"] == code.name())
        .filter_map(|reason| reason["text"].as_str())
        .collect()
}

fn restart_with(side: &mut Side, broker: i32, line: (&str, &str)) -> Result<()> {
    side.stop(broker)?;
    side.cluster.set_properties(broker, &[line])?;
    side.restart(broker)
}

#[tokio::test]
async fn a_narrower_limit_fails_until_each_broker_has_the_printed_line() -> Result<()> {
    let paris = spec(1).with("transaction.max.timeout.ms", &HOUR_MS.to_string()).with("num.partitions", "6");
    let mut stage = Stage::start(paris, spec(2)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    let fails = |told: &Outcome| told.code == 1 && !texts(told, LimitNarrower).is_empty();
    let told = stage.sites.run_until(STATUS, fails).await?;
    ensure!(texts(&told, SettingDiffers).contains("num.partitions=6 (this cluster has 1)"), "{told:?}");
    let text = texts(&told, LimitNarrower);
    let line = text
        .split(' ')
        .find_map(|word| word.split_once('='))
        .with_context(|| format!("no line in {text}"))?;

    let alter = "mirror alter --cluster berlin --config mirror.settings.exclude";
    stage.sites.kagami(&format!("{alter}=transaction.*,num.partitions")).await?;
    stage.sites.run_until(STATUS, |told| told.code == 0 && texts(told, SettingDiffers).is_empty()).await?;
    stage.sites.kagami(&format!("{alter}=num.partitions")).await?;

    // Only the metadata knows the limit from here on, and only one broker lacks it.
    stage.paris.stop(1)?;
    restart_with(&mut stage.berlin, 1, line)?;
    stage.berlin.await_start().await?;
    stage.sites.run_until(STATUS, fails).await?;
    restart_with(&mut stage.berlin, 2, line)?;
    stage.berlin.await_start().await?;
    stage.paris.restart(1)?;
    stage.sites.run_until(STATUS, |told| told.code == 0).await?;
    Producer::start(stage.berlin.client.another(), "job", Version::Two, HOUR_MS).await.map(drop)
}

#[tokio::test]
async fn the_number_of_partitions_differs_until_the_controller_has_it_too() -> Result<()> {
    const LINE: (&str, &str) = ("num.partitions", "6");
    let mut stage = Stage::start(spec(1).with(LINE.0, LINE.1), spec(1)).await?;
    restart_with(&mut stage.berlin, 1, LINE)?;
    stage.berlin.await_start().await?;
    stage.mirror(&[("orders", 1)]).await?;
    let names_controller = |told: &Outcome| {
        told.code == 0
            && told.output.contains("num.partitions=6 (controller 101 has 1)")
            && texts(told, SettingDiffers).is_empty()
    };
    stage.sites.run_until(STATUS, names_controller).await?;

    restart_with(&mut stage.berlin, 101, LINE)?;
    stage.sites.run_until(STATUS, |told| told.code == 0 && !told.output.contains(LINE.0)).await?;
    stage.sites.run_until("topic create --cluster berlin --topic new", |told| told.code == 0).await?;
    stage.berlin.client.await_leaders("new", 6).await.map(drop)
}

#[test]
fn no_reason_about_settings_or_clients_disarms_a_witness() {
    use ReasonCode::{ClientsInDoubt, ClientsLoseAccess, ClientsRefused, SourceAccessHidden, UsersMissing};
    for code in
        [LimitNarrower, SettingDiffers, ClientsLoseAccess, ClientsInDoubt, ClientsRefused, SourceAccessHidden]
    {
        assert!(Finding::of_access(code).is_none(), "{code:?}");
    }
    assert!(Finding::of_access(UsersMissing).is_some());
}

async fn set(side: &mut Side, group: &str, value: &str) -> Result<()> {
    let (code, why) = side.set_config(GROUP_RESOURCE, group, SESSION, value).await?;
    ensure!(code == ErrorCode::None, "{code:?}: {why:?}");
    Ok(())
}

#[tokio::test]
async fn the_configs_of_groups_are_copied_and_an_own_value_stays_with_a_warning() -> Result<()> {
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    set(&mut stage.berlin, "own", "48000").await?;
    for group in ["billing", "own"] {
        set(&mut stage.paris, group, "46000").await?;
    }
    stage.mirror(&[("orders", 1)]).await?;
    await_config(&mut stage.berlin, GROUP_RESOURCE, "billing", SESSION, "46000").await?;
    set(&mut stage.paris, "billing", "47000").await?;
    await_config(&mut stage.berlin, GROUP_RESOURCE, "billing", SESSION, "47000").await?;

    let warns = |told: &Outcome| {
        let text = texts(told, SettingDiffers);
        let own = "of group own is 46000 at the source and 48000 in this cluster";
        told.code == 0 && text.contains(own) && !text.contains("billing")
    };
    stage.sites.run_until(STATUS, warns).await.map(drop)
}
