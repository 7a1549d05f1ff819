//! `kagami-broker --check` tries the witness, and running brokers keep trying to write there.

use anyhow::{Result, ensure};
use kagami_tests::s3::{Call, Fault, Habits, Rule, S3};
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::await_status;
use kagami_tests::store_check::StoreCheck;
use kagami_tests::witness::await_armed;

use super::fixture::armed;

#[tokio::test]
async fn a_witness_that_can_be_read_but_could_not_decide_a_claim_disarms_the_pair() -> Result<()> {
    let (stage, witness) = armed().await?;
    witness.store.inject(Rule::of(Fault::Deny).call(Call::Put));
    witness.store.ignore_if_none_match(true);
    for cause in ["s3:PutObject", "ignores If-None-Match"] {
        await_status(&stage.sites, BERLIN, |status| {
            status["mirrors"][0]["sync"]["automatic_failover"]["armed"] == false
                && status.to_string().contains(cause)
        })
        .await?;
        await_status(&stage.sites, PARIS, |status| status.to_string().contains(cause)).await?;
        witness.store.heal();
    }
    witness.store.ignore_if_none_match(false);
    await_armed(&stage.sites, BERLIN).await.map(drop)
}

#[tokio::test]
async fn the_check_names_what_is_wrong_with_the_witness() -> Result<()> {
    let s3 = S3::start_with_tls()?;
    let mut lines = s3.witness_properties();
    lines.push(("witness.store.timeout.ms".to_owned(), "60000".to_owned()));
    let check = StoreCheck::new(&lines).await?;
    check.ends(&[], 0, &["the witness works", "witness.store.secret.access.key=[hidden]"]).await?;
    ensure!(s3.requests(Call::Put, "checks/") == 2 && s3.requests(Call::Delete, "") == 0);

    s3.ignore_if_none_match(true);
    check.ends(&[], 2, &["ignores If-None-Match"]).await?;
    s3.ignore_if_none_match(false);
    s3.set_habits(Habits { creates_in_two_steps: true, ..Habits::default() });
    check.ends(&[], 2, &["two simultaneous requests", "several pools"]).await?;
    s3.set_habits(Habits::default());
    // Amazon may answer a rival in this way.
    s3.inject(Rule::of(Fault::Fail(409, "ConditionalRequestConflict")).keys_with("races/").times(3));
    check.ends(&[], 0, &["the witness works"]).await?;

    for (call, permission) in [(Call::Put, "s3:PutObject"), (Call::Get, "s3:GetObject")] {
        s3.inject(Rule::of(Fault::Deny).call(call));
        check.ends(&[], 2, &[permission, "Grant it for witness.store.url"]).await?;
        s3.heal();
    }
    s3.set_habits(Habits { hides_missing_keys: true, ..Habits::default() });
    check.ends(&[], 2, &["s3:ListBucket"]).await?;

    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")));
    check.ends(&[], 1, &["is unavailable", "witness.store.endpoint"]).await.map(drop)
}
