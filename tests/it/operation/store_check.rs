//! `kagami-broker --check` tries the object store.

use anyhow::{Result, ensure};
use kagami_tests::s3::{Call, Fault, Habits, Rule, S3, SECRET};
use kagami_tests::store_check::StoreCheck;

const PATIENT: &str = "timeout.ms=60000";
const ENCRYPTION: &str = "x-amz-server-side-encryption";

#[tokio::test]
async fn the_check_names_what_is_wrong_with_the_store() -> Result<()> {
    let s3 = S3::start_with_tls()?;
    let check = StoreCheck::new(&s3.properties()).await?;
    check.ends(&[PATIENT], 0, &["remote.log.store.secret.access.key=[hidden]"]).await?;
    ensure!(
        [Call::Put, Call::Get, Call::List, Call::Delete].iter().all(|call| s3.requests(*call, "check/") > 0)
    );
    ensure!(s3.keys("").is_empty());

    check.ends(&["url=s3://other/kagami"], 2, &["has no bucket other"]).await?;
    check.ends(&["access.key.id=other"], 2, &["refuses the credentials (InvalidAccessKeyId)"]).await?;
    let wrong_secret = format!("secret.access.key={SECRET}-2");
    check.ends(&[&wrong_secret], 2, &["refuses the credentials (SignatureDoesNotMatch)"]).await?;
    check.ends(&["region=eu-west-1"], 2, &["Set remote.log.store.region to us-east-1"]).await?;
    let other = S3::start_with_tls()?;
    check.ends(&[&format!("endpoint={}", other.endpoint)], 2, &["For a private CA"]).await?;

    for (calls, permissions) in [
        ([Call::Put, Call::List], ["s3:PutObject", "s3:ListBucket"]),
        ([Call::Get, Call::Delete], ["s3:GetObject", "s3:DeleteObject"]),
    ] {
        calls.into_iter().for_each(|call| s3.inject(Rule::of(Fault::Deny).call(call)));
        check.ends(&[PATIENT], 2, &permissions).await?;
        s3.heal();
    }
    s3.inject(Rule::of(Fault::Hang));
    check.ends(&["timeout.ms=300"], 1, &["has not responded for 300 ms"]).await.map(drop)
}

#[tokio::test]
async fn the_check_notices_a_store_that_fails_only_in_the_rarer_calls() -> Result<()> {
    let s3 = S3::start()?;
    let check = StoreCheck::new(&s3.properties()).await?;
    s3.inject(Rule::of(Fault::Fail(400, "InvalidArgument")).call(Call::Delete).keys_with("/none"));
    check.ends(&[PATIENT], 2, &["InvalidArgument"]).await?;
    s3.heal();
    for (habits, words) in [
        (Habits { hides_missing_keys: true, ..Habits::default() }, "s3:ListBucket"),
        (
            Habits { ignores_parameter: Some("delimiter"), ..Habits::default() },
            "listing with a delimiter differs",
        ),
        (Habits { ignores_parameter: Some("start-after"), ..Habits::default() }, "its listing differs"),
        (Habits { ignores_parameter: Some("continuation-token"), ..Habits::default() }, "does not advance"),
    ] {
        s3.set_habits(habits);
        check.ends(&[PATIENT], 2, &[words]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_check_names_the_keys_that_a_bucket_demands_and_passes_with_them() -> Result<()> {
    let s3 = S3::start_with_tls()?;
    let check = StoreCheck::new(&s3.properties()).await?;
    let (checksum, kms) = ("checksum.enable=true", "encryption=aws:kms");
    let cases = [
        (true, &[][..], &[checksum][..]),
        (false, &[(ENCRYPTION, "AES256")], &["encryption=AES256"]),
        (true, &[(ENCRYPTION, "aws:kms")], &[checksum, kms]),
    ];
    for (demands_checksum, demands_headers, lines) in cases {
        s3.set_habits(Habits { demands_checksum, demands_headers, ..Habits::default() });
        let said = check.ends(&[], 2, lines).await?;
        ensure!(said.matches("Set remote.log.store.").count() == lines.len(), "{said}");
        check.ends(lines, 0, &[]).await?;
    }

    // No try can find out which key a policy demands.
    let demands_headers =
        &[(ENCRYPTION, "aws:kms"), ("x-amz-server-side-encryption-aws-kms-key-id", "arn:key/1")];
    s3.set_habits(Habits { demands_headers, ..Habits::default() });
    for lines in [&[][..], &[kms], &[kms, "kms.key.id=arn:key/2"]] {
        check.ends(lines, 2, &["set remote.log.store.encryption and remote.log.store.kms.key.id"]).await?;
    }
    check.ends(&[kms, "kms.key.id=arn:key/1"], 0, &[]).await?;
    ensure!(s3.keys("").is_empty(), "{:?}", s3.keys(""));
    Ok(())
}
