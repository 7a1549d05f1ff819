//! A manual failover and `unsync --force` claim the witness too.

use anyhow::{Context, Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_status, roles};
use kagami_tests::witness::await_armed;
use protocol::ErrorCode;
use serde_json::json;

use super::fixture::{ORDERS, Witness, alter_line, start};
use crate::http_api::{Api, spec};
use crate::recovery::Stage;
use crate::recovery::console::{PREVIEW, PROGRESS, Visitor};
use crate::support::{LIMIT, batch};
use crate::synchronous::{alter, consumed, done, ensure_waits, lose, preview, revive};

const FAILOVER: &str = "mirror failover --cluster berlin --all";
const STATUS: &str = "status --cluster berlin";
const UNSYNC: &str = "mirror unsync --cluster paris --mirror dr --force";
const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";
const UNSYNC_OVER_HTTP: &str = "POST /v1/holds/dr/unsync";

/// The timeout is so long that neither site acts by itself.
async fn patient_pair() -> Result<(Stage, Witness)> {
    let (mut stage, witness) = start(spec(1), spec(1)).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("on", 120_000)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    Ok((stage, witness))
}

fn claims(witness: &Witness) -> usize {
    witness.store.keys("/claims/").len()
}

/// The cluster must refuse the command for this cause. Returns the command with the flag that the refusal advises.
async fn advised(stage: &Stage, line: &str, cause: &str) -> Result<String> {
    let refused = stage.sites.run(line).await?;
    ensure!(refused.code == 1 && refused.errors.contains(cause), "{refused:?}");
    let flag = refused.errors.split_whitespace().rfind(|word| word.starts_with("--"));
    Ok(format!("{line} {}", flag.with_context(|| format!("{refused:?}"))?))
}

#[tokio::test]
async fn only_a_real_failover_claims_and_the_coordinator_does_not_take_its_win_away() -> Result<()> {
    let (stage, witness) = patient_pair().await?;
    let berlin = Api::of(&stage.berlin.cluster, 101);
    assert_eq!(preview(&stage).await?["nothing_lost"], true);
    let page = stage.sites.kagami(&format!("{FAILOVER} --dry-run")).await?;
    ensure!(page.contains("not claimed by this preview"), "{page}");
    let tried = berlin.operate(OPERATIONS, json!({"kind": "failover", "dry_run": true}), "done").await?;
    assert_eq!(tried["warnings"][0]["code"], "witness_not_won", "{tried}");
    let refused = berlin.expect(409, OPERATIONS, json!({"kind": "failover", "detach": true})).await?;
    ensure!(refused["message"].to_string().contains("and mirror.automatic.failover=off"), "{refused}");
    let page = stage.sites.kagami(&format!("{UNSYNC} --dry-run")).await?;
    ensure!(page.contains("claims it first"), "{page}");
    assert_eq!(claims(&witness), 0);

    let faults = stage.berlin.cluster.faults(101);
    faults.hold("witness.failover.claimed")?;
    faults.hold("witness.term.spent")?;
    let overtaking = async {
        faults.reached("witness.term.spent").await?;
        faults.release("witness.term.spent")?;
        // Meanwhile the controller would have committed the coordinator's report.
        preview(&stage).await?;
        faults.release("witness.failover.claimed")
    };
    let (told, ()) = tokio::try_join!(done(&stage, FAILOVER), overtaking)?;
    ensure!(told["nothing_lost"] == true && claims(&witness) == 1, "{told:#}");
    assert_eq!(told["report"]["automatic"], false);
    Ok(())
}

#[tokio::test]
async fn after_a_won_unsync_each_failover_needs_the_consent_and_proves_nothing() -> Result<()> {
    let (mut stage, _witness) = patient_pair().await?;
    let berlin = Api::of(&stage.berlin.cluster, 101);
    stage.sites.set_link(Link::Refused);
    done(&stage, UNSYNC).await?;
    stage.paris.write(ORDERS, 0, batch(&["alone"])).await?;

    // The next periodic probe is up to 30 s away.
    let tried = berlin.operate(OPERATIONS, json!({"kind": "failover", "dry_run": true}), "done").await?;
    assert_eq!(tried["nothing_lost"], false, "{tried}");
    assert_eq!(preview(&stage).await?["nothing_lost"], false);
    let controllers = stage.berlin.cluster.bootstrap_controller();
    let line = format!("mirror failover --bootstrap-controller {controllers} --mirror dr --all --dry-run");
    assert_eq!(done(&stage, &line).await?["nothing_lost"], false);
    let consenting = advised(&stage, FAILOVER, "the source has claimed it first").await?;
    assert_eq!(stage.berlin.try_remove("dr", ORDERS).await?, ErrorCode::InvalidRequest);
    let refused = berlin.expect(409, OPERATIONS, json!({"kind": "failover"})).await?;
    let names_field = refused["message"].to_string().contains("`consent.two_writers`");
    ensure!(names_field && refused["reason"] == "witness_not_won", "{refused}");

    let told = done(&stage, &consenting).await?;
    ensure!(told["nothing_lost"] == false && told["report"]["nothing_lost"] != true, "{told:#}");
    assert_eq!(done(&stage, FAILOVER).await?["nothing_lost"], false);
    stage.berlin.write(ORDERS, 0, batch(&["the second writer"])).await.map(drop)
}

#[tokio::test]
async fn without_the_witness_unsync_needs_a_disarmed_standby() -> Result<()> {
    let (mut stage, witness) = patient_pair().await?;
    let (paris, berlin) = (Api::of(&stage.paris.cluster, 101), Api::of(&stage.berlin.cluster, 101));
    stage.sites.set_link(Link::Refused);
    witness.links.set_both(Link::Silent);
    assert_eq!(preview(&stage).await?["nothing_lost"], false);
    let refused = paris.expect(409, UNSYNC_OVER_HTTP, json!({"force": true})).await?;
    ensure!(refused["message"].to_string().contains("`standby_is_disarmed`"), "{refused}");
    witness.links.set_both(Link::Refused);
    let assuring = advised(&stage, UNSYNC, "mirror.automatic.failover=off").await?;
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["held"])).await?;
    alter(&stage, "--config mirror.automatic.failover=off").await?;
    done(&stage, &assuring).await?;
    stage.paris.write(ORDERS, 0, batch(&["alone"])).await?;

    // Paris has not accepted `off`.
    advised(&stage, FAILOVER, "this copy is not in sync").await?;
    let consenting = json!({"kind": "failover", "consent": {"two_writers": true}});
    assert_eq!(berlin.operate(OPERATIONS, consenting, "done").await?["nothing_lost"], false);
    Ok(())
}

#[tokio::test]
async fn a_failover_without_the_witness_claims_it_later_so_that_the_source_stays_closed() -> Result<()> {
    let (mut stage, witness) = start(spec(1), spec(1)).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("on", 10_000)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    witness.links.set_both(Link::Refused);
    stage.sites.set_link(Link::Refused);
    let consenting = advised(&stage, FAILOVER, "with --fence-source").await?;
    let page = stage.sites.kagami(&format!("{consenting} --fence-source")).await?;
    ensure!(page.contains("CAN ACCEPT WRITES ALONE"), "{page}");

    witness.links.set(BERLIN, Link::Open);
    eventually("the claim", LIMIT, || async { Ok((claims(&witness) > 0).then_some(())) }).await?;
    witness.links.set(PARIS, Link::Open);
    await_status(&stage.sites, PARIS, |status| {
        status["holds"][0]["automatic_failover"]["stands_back"] == "standby_has_won"
    })
    .await
    .map(drop)
}

#[tokio::test]
async fn an_operator_overrules_a_standby_that_has_won_and_died() -> Result<()> {
    let (mut stage, _witness) = patient_pair().await?;
    stage.sites.set_link(Link::Refused);
    stage.berlin.remove("dr", ORDERS).await?;
    lose(&mut stage.berlin)?;
    let assuring = format!("{UNSYNC} --standby-is-disarmed");
    done(&stage, &advised(&stage, &assuring, "the witness has granted cluster").await?).await?;
    stage.paris.write(ORDERS, 0, batch(&["alone"])).await.map(drop)
}

#[tokio::test]
async fn a_standby_that_was_overruled_while_it_was_lost_neither_supersedes_nor_fences_production()
-> Result<()> {
    let (mut stage, _witness) = patient_pair().await?;
    stage.sites.set_link(Link::Refused);
    done(&stage, &format!("{FAILOVER} --fence-source")).await?;
    done(&stage, &advised(&stage, UNSYNC, "until you have undone its failover").await?).await?;
    stage.paris.write(ORDERS, 0, batch(&["alone"])).await?;

    stage.sites.set_link(Link::Open);
    for (site, code) in [(BERLIN, "source_not_fenced"), (PARIS, "two_production_sites")] {
        let (_, status) =
            await_status(&stage.sites, site, |status| status["findings"].to_string().contains(code)).await?;
        assert_eq!(roles(&status), ["production"], "{status:#}");
    }
    stage.paris.write(ORDERS, 0, batch(&["still production"])).await?;
    stage.sites.kagami(&format!("{FAILOVER} --undo --yes")).await?;
    await_armed(&stage.sites, BERLIN).await?;
    assert_eq!(consumed(&mut stage.berlin, ORDERS, 0).await?, ["alone", "still production"]);
    Ok(())
}

/// Berlin was production. Paris has taken over from it, has fenced it, and is lost.
async fn fenced_by_lost_site() -> Result<(Stage, Witness)> {
    let (mut stage, witness) = patient_pair().await?;
    done(&stage, "mirror switchover --cluster berlin --from paris --yes --max-pause 80s").await?;
    await_armed(&stage.sites, PARIS).await?;
    done(&stage, "mirror failover --cluster paris --all --fence-source").await?;
    stage.paris.write(ORDERS, 0, batch(&["at paris"])).await?;
    stage
        .sites
        .run_until(STATUS, |told| {
            told.output.contains("has fenced this cluster") && told.output.contains("TAKEN OVER")
        })
        .await?;
    lose(&mut stage.paris)?;
    Ok((stage, witness))
}

#[tokio::test]
async fn the_advice_of_a_forced_unfence_brings_production_and_its_standby_back() -> Result<()> {
    let (mut stage, _witness) = fenced_by_lost_site().await?;
    let page = stage.sites.kagami("mirror unfence --cluster berlin --force --yes").await?;
    let advice = |words: &str| {
        let line =
            page.lines().find(|line| line.contains(words)).and_then(|line| line.split_once(": kagami "));
        line.map(|(_, command)| command).with_context(|| page.clone())
    };
    stage.sites.kagami(advice("STILL WAIT")?).await?;
    stage.berlin.write(ORDERS, 0, batch(&["at berlin"])).await?;
    let status = stage.sites.run(STATUS).await?;
    ensure!(!status.output.contains("TAKEN OVER"), "{status:?}");

    revive(&mut stage.paris)?;
    stage.sites.run_until(advice("--undo")?, |told| told.code == 0).await?;
    stage.sites.kagami(&advice("--undo")?.replace("--dry-run", "--yes")).await?;
    await_armed(&stage.sites, PARIS).await?;
    assert_eq!(consumed(&mut stage.paris, ORDERS, 0).await?, ["at berlin"]);
    stage.sites.run_until(STATUS, |told| told.output.contains("The standby is now paris")).await.map(drop)
}

#[tokio::test]
async fn an_unfence_over_http_names_the_request_that_ends_the_wait_for_the_lost_copy() -> Result<()> {
    let (mut stage, _witness) = fenced_by_lost_site().await?;
    let berlin = Api::of(&stage.berlin.cluster, 101);
    let lifted = berlin.operate(OPERATIONS, json!({"kind": "unfence", "force": true}), "done").await?;
    assert_eq!(lifted["reason"]["code"], "sync_blocked", "{lifted}");
    berlin.expect(200, "POST /v1/roles/dr/unfence", json!({"force": true})).await?;

    let advice = lifted["reason"]["text"].as_str().and_then(|text| text.rsplit_once(" in "));
    let (_, route) = advice.with_context(|| lifted.to_string())?;
    berlin.expect(200, route, json!({"force": true, "despite_failover": true})).await?;
    stage.berlin.write(ORDERS, 0, batch(&["at berlin"])).await.map(drop)
}

#[tokio::test]
async fn the_console_fails_over_without_the_witness_only_with_the_consent() -> Result<()> {
    let (stage, witness) = patient_pair().await?;
    witness.links.set(BERLIN, Link::Refused);
    let visitor = Visitor::of(&stage, "").await?;
    visitor.await_page("/", "Copying from paris").await?;
    visitor.await_page(PREVIEW, "Accept two writers").await?;
    visitor.fail_over("").await?;
    visitor.await_page(PROGRESS, "no broker could claim the witness").await?;
    visitor.fail_over("accept_two_writers=true").await?;
    let page = visitor.await_page(PROGRESS, "Done after").await?;
    assert!(page.contains("NOT PROVEN"), "{page}");
    visitor.await_page("/history", "accepts two writers").await.map(drop)
}
