//! How a command names the store and Kafka. The commands get an empty environment, and ask no cloud for an identity.

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::s3::{Call, KEY_ID, S3, SECRET};
use kagami_tests::store_check::StoreCheck;

use crate::support::Side;

const POINTS: &str = "remote points --config s3://tier/kagami";
const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)];

/// Returns what the command has said.
async fn ends(
    home: &StoreCheck,
    line: &str,
    variables: &[(&str, &str)],
    code: i32,
    words: &str,
) -> Result<String> {
    let outcome = home.run("kagami", line, variables).await?;
    let said = outcome.output + &outcome.errors;
    ensure!(outcome.code == code && said.contains(words), "{line}: exit code {}: {said}", outcome.code);
    ensure!(!said.contains(SECRET), "{said}");
    Ok(said)
}

async fn lists(s3: &S3, home: &StoreCheck, line: &str, variables: &[(&str, &str)]) -> Result<String> {
    let before = s3.requests(Call::List, "");
    let said = ends(home, line, variables, 0, "").await?;
    ensure!(s3.requests(Call::List, "") > before, "{line} has not asked the store");
    Ok(said)
}

#[tokio::test]
async fn a_url_takes_the_rest_from_the_variables_of_aws() -> Result<()> {
    let (s3, home) = (S3::start_with_tls()?, StoreCheck::new(&[]).await?);
    let (_, ca) = s3.properties().pop().context("the truststore")?;
    let place = [("AWS_ENDPOINT_URL", s3.endpoint.as_str()), ("AWS_CA_BUNDLE", ca.as_str())];
    let all = [place, KEYS].concat();
    lists(&s3, &home, POINTS, &all).await?;
    ends(&home, POINTS, &[&place[..1], &KEYS[..]].concat(), 1, "For a private CA").await?;
    let elsewhere = [&all[..], &[("AWS_REGION", "eu-west-1")]].concat();
    ends(&home, POINTS, &elsewhere, 1, "another region").await?;
    home.write("more", "remote.log.store.region=us-east-1")?;
    lists(&s3, &home, &format!("{POINTS} --config more"), &elsewhere).await?;
    ends(&home, POINTS, &place, 1, "no AWS keys in the environment").await?;
    ends(&home, &format!("remote points --config s3://a:{SECRET}@tier"), &all, 1, "allowed is s3://").await?;
    Ok(())
}

#[tokio::test]
async fn a_url_takes_the_rest_from_a_profile_in_each_spelling_of_botocore() -> Result<()> {
    let (s3, home) = (S3::start()?, StoreCheck::new(&[]).await?);
    let keys = format!("aws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n");
    let endpoint = format!("endpoint_url = {}\n", s3.endpoint);
    let config = format!(
        "[default]\n{endpoint}[profile \"dr site\"]\n{keys}s3 =\n  addressing_style = path\n{endpoint}\n\
         [profile  dr]\n{keys}{endpoint}"
    );
    home.write(".aws/config", &config)?;
    for profile in ["dr site", "dr"] {
        lists(&s3, &home, POINTS, &[("AWS_PROFILE", profile)]).await?;
    }
    // As `aws configure --profile 'dr site'` writes the files.
    home.write(".aws/credentials", &format!("[dr site]\n{keys}"))?;
    let by_service = format!(
        "[profile 'dr site']\nservices = own\nendpoint_url = wrong\n[services own]\ns3 =\n  {endpoint}"
    );
    home.write(".aws/config", &by_service)?;
    lists(&s3, &home, POINTS, &[("AWS_PROFILE", "dr site")]).await?;
    home.write(".aws/config", &format!("[default]\n{endpoint}[profile dr]\n{endpoint}"))?;
    let other = "[default]\naws_access_key_id = other\naws_secret_access_key = other-secret\n";
    home.write(".aws/credentials", &format!("{other}\n[dr] # the account of the backup\n{keys}"))?;
    lists(&s3, &home, POINTS, &[("AWS_DEFAULT_PROFILE", "dr")]).await?;
    ends(&home, POINTS, &[], 1, "the AWS profile default").await?;
    home.write(".aws/credentials", &format!("{other}{SECRET}\n"))?;
    ends(&home, POINTS, &[], 1, ".aws/credentials: invalid AWS shared configuration on line 4")
        .await
        .map(drop)
}

#[tokio::test]
async fn the_file_of_a_store_has_variables_and_no_misspelt_key_means_amazon() -> Result<()> {
    let (s3, home) = (S3::start()?, StoreCheck::new(&[]).await?);
    let file = |endpoint_key: &str| {
        format!(
            "remote.log.store.url=s3://tier/kagami\nremote.log.store.{endpoint_key}={}\n\
             remote.log.store.access.key.id=${{env:KEY}}\nremote.log.store.secret.access.key=${{env:SECRET}}\n\
             ssl.key.password=${{env:OF_THE_BROKER}}\n",
            s3.endpoint
        )
    };
    let (line, variables) = ("remote points --config store", [("KEY", KEY_ID), ("SECRET", SECRET)]);
    home.write("store", &format!("{}remote.log.store.session.token=token", file("endpoint")))?;
    let said = lists(&s3, &home, line, &variables).await?;
    ensure!(said.contains("warning: unknown configuration remote.log.store.session.token"), "{said}");
    ends(&home, line, &variables[..1], 1, "${env:SECRET}: the environment has no such variable").await?;
    // No store has this region, so the command could connect to nothing even without its refusal of the key.
    home.write("store", &format!("{}remote.log.store.region=no region", file("endpiont")))?;
    ends(&home, line, &variables, 1, "did you mean remote.log.store.endpoint").await.map(drop)
}

#[tokio::test]
async fn a_directory_is_named_by_its_path_and_never_created() -> Result<()> {
    let home = StoreCheck::new(&[]).await?;
    for _ in 0..2 {
        ends(&home, "remote points --config share/paris", &[], 1, "never creates a store's directory")
            .await?;
    }
    home.write("share/paris/README", "")?;
    for name in ["share/paris", "./share/../share/paris/"] {
        ends(&home, &format!("remote points --config {name}"), &[], 0, "").await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_client_file_without_servers_takes_them_from_a_flag() -> Result<()> {
    let (home, side) = (StoreCheck::new(&[]).await?, Side::start(ClusterSpec::new(1, 1)).await?);
    home.write("store/README", "")?;
    home.write("kafka.properties", "security.protocol=PLAINTEXT")?;
    home.write("half.properties", "sasl.mechanism=PLAIN")?;
    let (restore, servers) = ("restore --dry-run --from store --to", side.bootstrap());
    let flag = format!("--bootstrap-server {servers}");
    // The command reads the store after it has reached the target.
    let reached = "no restore point";
    for (target, code, words) in [
        ("kafka.properties".to_owned(), 2, "Add --bootstrap-server HOST:PORT"),
        (format!("kafka.properties {flag}"), 1, reached),
        (servers.clone(), 1, reached),
        (format!("PLAINTEXT://{servers}"), 1, reached),
        (format!("{servers} {flag}"), 2, "Leave out --bootstrap-server"),
        (format!("half.properties {flag}"), 2, "--to: the file has security keys"),
    ] {
        ends(&home, &format!("{restore} {target}"), &[], code, words).await?;
    }
    Ok(())
}
