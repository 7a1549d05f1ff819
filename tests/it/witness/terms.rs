//! The two sites agree on a new term after a change of sides, of the mode, or of a quorum.

use anyhow::{Context, Result, ensure};
use common::metadata::snapshot;
use common::metadata::witness::Held;
use kagami_tests::bootstrap_listeners::await_open_at;
use kagami_tests::eventually::eventually;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::witness::await_armed;

use super::fixture::{ORDERS, alter_line, armed};
use crate::recovery::Stage;
use crate::recovery::restore::{await_snapshot, lose_controller};
use crate::support::LIMIT;
use crate::synchronous::{done, ensure_synchronous, lose, revive};

/// No delay on a busy machine causes a lift or a failover.
const PATIENT_MS: u32 = 20_000;

async fn await_held(stage: &Stage, is_wanted: impl Fn(&Held) -> bool) -> Result<Held> {
    eventually("the term of the hold at paris", LIMIT, || async {
        let image = snapshot::read(&await_snapshot(&stage.paris, 1).await?)?;
        Ok(image.synchronous.holds.values().find_map(|hold| hold.witness).filter(&is_wanted))
    })
    .await
}

async fn patient(stage: &Stage) -> Result<Held> {
    stage.sites.kagami(&alter_line("on", PATIENT_MS)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    await_held(stage, |held| held.agreement.settings.timeout_ms == i64::from(PATIENT_MS)).await
}

#[tokio::test]
async fn the_pair_is_armed_again_after_a_switchover_in_each_direction() -> Result<()> {
    let (stage, _witness) = armed().await?;
    patient(&stage).await?;
    for (old, new) in [(PARIS, BERLIN), (BERLIN, PARIS)] {
        stage.sites.kagami(&format!("status --cluster {new} --wait")).await?;
        done(&stage, &format!("mirror switchover --cluster {new} --from {old} --yes")).await?;
        await_armed(&stage.sites, old).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_mirror_leaves_strict_only_without_its_witness_and_returns_with_a_new_folder() -> Result<()> {
    let (stage, _witness) = armed().await?;
    let before = patient(&stage).await?;
    let refused = stage.sites.run("mirror alter --cluster berlin --config mirror.sync.mode=off").await?;
    ensure!(refused.code == 1 && refused.errors.contains("mirror.automatic.failover=off"), "{refused:?}");

    let pause = stage.sites.run("mirror pause --cluster berlin").await?;
    let advice = pause.errors.split('`').find_map(|part| part.strip_prefix("kagami "));
    let advice = advice.with_context(|| format!("{pause:?}"))?;
    let delete = stage.sites.run("topic delete --cluster berlin --topic orders --dry-run").await?;
    ensure!(delete.errors.contains(advice.trim_start_matches("mirror alter")), "{delete:?}");
    stage.sites.kagami(advice).await?;
    await_held(&stage, |held| !held.agreement.uses_witness()).await?;

    assert_ne!(patient(&stage).await?.agreement.settings.folder, before.agreement.settings.folder);
    Ok(())
}

#[tokio::test]
async fn a_restored_source_gives_up_its_term_and_serves_once_the_standby_has_returned() -> Result<()> {
    let (mut stage, _witness) = armed().await?;
    let before = patient(&stage).await?;
    stage.sites.kagami("quorum backup --cluster paris --to backup").await?;
    lose(&mut stage.berlin)?;
    lose_controller(&mut stage.paris, 101)?;
    let known = await_snapshot(&stage.paris, 1).await?;
    std::fs::write(stage.sites.directory().join("known"), known)?;
    let config = stage.paris.cluster.properties(101).display().to_string();
    stage
        .sites
        .kagami(&format!("storage format --config {config} --restore backup --broker 1=known"))
        .await?;
    stage.paris.restart(101)?;
    assert_ne!(await_held(&stage, |held| held.is_restored).await?.agreement.term, before.agreement.term);

    revive(&mut stage.berlin)?;
    await_armed(&stage.sites, BERLIN).await?;
    await_open_at(&stage.paris.cluster, Some(&stage.berlin.cluster)).await?;
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await
}
