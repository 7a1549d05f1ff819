//! The broker's client of the witness, against the tests' server and against MinIO.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use broker_mirroring::witness::error::WitnessError;
use broker_mirroring::witness::probe;
use broker_mirroring::witness::store::Witness;
use common::metadata::MetadataImage;
use common::metadata::synchronous::SyncRequest;
use common::metadata::witness::{Agreement, Mode, Offer, Settings, Term};
use common::process::clock::ManualClock;
use kagami_mirror::synchronous::witness::claims::Side;
use kagami_tests::eventually::eventually;
use kagami_tests::real_store::{Product, RealStore};
use kagami_tests::s3::{Call, Fault, Rule, S3};

use crate::object_store::{PATIENT, open};

/// Its clock stays at 0.
fn broker_of(store: Vec<(String, String)>) -> Result<Witness> {
    Ok(Witness::new(Some(open(store, &[PATIENT])?), Arc::new(ManualClock::new(0))))
}

async fn turn_on(witness: &Witness) -> Result<Agreement> {
    let settings = Settings { mode: Mode::On, folder: witness.create_anchor().await?, timeout_ms: 2_000 };
    Ok(Agreement { term: Term(1), settings })
}

async fn anchored() -> Result<(S3, Witness, Agreement)> {
    let s3 = S3::start()?;
    let witness = broker_of(s3.properties())?;
    let agreement = turn_on(&witness).await?;
    Ok((s3, witness, agreement))
}

async fn race(store: Vec<(String, String)>) -> Result<()> {
    let (paris, berlin) = (broker_of(store.clone())?, broker_of(store)?);
    let first = turn_on(&berlin).await?;
    assert!(paris.has_anchor(first.settings.folder).await?);
    for term in (1..=100).map(Term) {
        let agreement = Agreement { term, ..first };
        assert_eq!(paris.probe(&agreement).await, None);
        let winners =
            tokio::join!(paris.claim(&agreement, Side::Source), berlin.claim(&agreement, Side::Standby));
        assert!(winners.0.is_some() && winners.0 == winners.1, "{winners:?}");
    }
    Ok(())
}

#[tokio::test]
async fn two_claims_at_once_have_one_winner() -> Result<()> {
    let s3 = S3::start()?;
    race(s3.properties()).await
}

#[tokio::test]
#[ignore = "needs MinIO"]
async fn two_claims_at_once_have_one_winner_at_minio() -> Result<()> {
    let minio = RealStore::start(Product::Minio).await?;
    race(minio.properties()).await
}

#[tokio::test]
async fn a_claim_is_one_put_whose_answer_decides_nothing() -> Result<()> {
    let (s3, witness, agreement) = anchored().await?;
    s3.inject(Rule::of(Fault::Drop).call(Call::Put).times(1));
    assert_eq!(witness.claim(&agreement, Side::Source).await, None);
    assert_eq!(s3.requests(Call::Put, "/claims/"), 1);

    // The first PUT succeeds unseen, and the second is refused.
    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).call(Call::Get).times(1));
    assert_eq!(witness.claim(&agreement, Side::Source).await, None);
    assert_eq!(witness.claim(&agreement, Side::Source).await, Some(Side::Source));
    Ok(())
}

#[tokio::test]
async fn an_observer_creates_no_claim() -> Result<()> {
    let (s3, witness, mut agreement) = anchored().await?;
    agreement.settings.mode = Mode::Observe;
    assert_eq!(witness.claim(&agreement, Side::Source).await, None);
    assert_eq!(s3.requests(Call::Put, "/claims/"), 0);
    Ok(())
}

#[tokio::test]
async fn nobody_wins_in_an_emptied_bucket() -> Result<()> {
    let (s3, witness, agreement) = anchored().await?;
    witness.probe(&agreement).await;
    s3.delete(&s3.keys("/anchor")[0])?;
    assert_eq!(witness.claim(&agreement, Side::Standby).await, None);
    assert!(matches!(witness.last_error(&agreement), Some(WitnessError::NoAnchor(_))));
    assert!(!witness.has_anchor(agreement.settings.folder).await?);
    Ok(())
}

#[tokio::test]
async fn a_foreign_object_is_no_win_and_leaves_the_witness_unusable() -> Result<()> {
    let (s3, witness, agreement) = anchored().await?;
    s3.put(&format!("{}/claims/{}", agreement.settings.folder, agreement.term), "source of trouble");
    assert_eq!(witness.claim(&agreement, Side::Source).await, None);
    assert!(matches!(witness.last_error(&agreement), Some(WitnessError::ForeignObject(_))));
    assert!(!witness.view(&agreement).is_reachable(&agreement, 0));
    Ok(())
}

#[tokio::test]
async fn a_new_term_keeps_the_contact_but_not_the_win() -> Result<()> {
    let (_s3, witness, agreement) = anchored().await?;
    assert_eq!(witness.claim(&agreement, Side::Source).await, Some(Side::Source));
    let next = Agreement { term: Term(2), ..agreement };
    let view = witness.view(&next);
    assert!(view.is_reachable(&next, 1_999) && !view.is_reachable(&next, 2_000));
    assert_eq!(view.winner(next.term), None);
    Ok(())
}

#[tokio::test]
async fn a_store_that_creates_twice_fails_the_trial_of_each_site() -> Result<()> {
    let (s3, witness, agreement) = anchored().await?;
    s3.ignore_if_none_match(true);
    assert_eq!(witness.create_anchor().await, Err(WitnessError::CreatesTwice));
    assert_eq!(witness.has_anchor(agreement.settings.folder).await, Err(WitnessError::CreatesTwice));
    assert_eq!(s3.keys("/anchor").len(), 1);
    Ok(())
}

#[tokio::test]
async fn a_broker_that_cannot_write_learns_the_winner_while_an_earlier_probe_hangs() -> Result<()> {
    let (s3, berlin, agreement) = anchored().await?;
    berlin.claim(&agreement, Side::Standby).await;
    s3.inject(Rule::of(Fault::Hang).call(Call::Get).times(1));
    s3.inject(Rule::of(Fault::Deny).call(Call::Put));

    let (witness, mut image) = (Arc::new(broker_of(s3.properties())?), MetadataImage::default());
    let request =
        SyncRequest { witness: Some(Offer { agreement, ..Offer::default() }), ..SyncRequest::default() };
    image.synchronous.requests.insert("dr".into(), Arc::new(request));
    let (_sender, images) = tokio::sync::watch::channel(Arc::new(image));
    let winner = || std::future::ready(Ok(witness.view(&agreement).winner(agreement.term)));
    tokio::select! {
        () = probe::run(witness.clone(), images, Default::default()) => panic!("the probes have ended"),
        winner = eventually("a winner", Duration::from_secs(30), winner) => assert_eq!(winner?, Side::Standby),
    }
    Ok(())
}
