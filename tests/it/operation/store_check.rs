//! `kagami-broker --check` tries the object store.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use kagami_tests::cluster::binary;
use kagami_tests::s3::{Call, Fault, Rule, S3, SECRET};

#[test]
fn the_check_names_what_is_wrong_with_the_store() -> Result<()> {
    let (root, s3) = (tempfile::tempdir()?, S3::start_with_tls()?);
    let run = |program: &str, line: &str| -> Result<(Option<i32>, String)> {
        let output =
            Command::new(binary(program)?).args(line.split(' ')).current_dir(root.path()).output()?;
        Ok((output.status.code(), String::from_utf8([output.stdout, output.stderr].concat())?))
    };
    let mut lines = Vec::from_iter(s3.properties().iter().map(|(key, value)| format!("{key}={value}")));
    lines.push(format!("node.id=1\nlog.dirs={}", root.path().join("data").display()));
    lines
        .push("listeners=PLAINTEXT://127.0.0.1:9092\ncontroller.quorum.voters=101@127.0.0.1:9093".to_owned());
    fs::write(root.path().join("node"), lines.join("\n"))?;
    let (code, said) = run("kagami", "storage format --config node --cluster-id MkU3OEVBNTcwNTJENDM2Qg")?;
    ensure!(code == Some(0), "{said}");
    let check = |change: &str, expected_code: i32, words: &[&str]| -> Result<()> {
        fs::write(root.path().join("change"), format!("remote.log.store.{change}"))?;
        let (code, said) = run("kagami-broker", "--config node --config change --check")?;
        ensure!(
            code == Some(expected_code) && words.iter().all(|word| said.contains(word)),
            "{change}: {said}"
        );
        ensure!(!said.contains(SECRET), "{said}");
        Ok(())
    };

    let unchanged = "timeout.ms=60000";
    check(unchanged, 0, &["remote.log.store.secret.access.key=[hidden]"])?;
    ensure!(
        [Call::Put, Call::Get, Call::List, Call::Delete].map(|call| s3.requests(call, "check/")) == [1; 4]
    );
    ensure!(s3.keys("").is_empty());

    check("url=s3://other/kagami", 2, &["has no bucket other"])?;
    check("access.key.id=other", 2, &["refuses the credentials (InvalidAccessKeyId)"])?;
    check(&format!("secret.access.key={SECRET}-2"), 2, &["refuses the credentials (SignatureDoesNotMatch)"])?;
    check("region=eu-west-1", 2, &["Set remote.log.store.region to us-east-1"])?;
    let other = S3::start_with_tls()?;
    check(&format!("endpoint={}", other.endpoint), 2, &["For a private CA"])?;

    for (calls, permissions) in [
        ([Call::Put, Call::List], ["s3:PutObject", "s3:ListBucket"]),
        ([Call::Get, Call::Delete], ["s3:GetObject", "s3:DeleteObject"]),
    ] {
        calls.into_iter().for_each(|call| s3.inject(Rule::of(Fault::Deny).call(call)));
        check(unchanged, 2, &permissions)?;
        s3.heal();
    }
    s3.inject(Rule::of(Fault::Hang));
    check("timeout.ms=300", 1, &["has not responded for 300 ms"])
}
