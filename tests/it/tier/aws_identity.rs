//! The broker authenticates with the AWS identity of its machine. Each source of keys is a file or a mock of the test.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, KEY_ID, Rule, S3, SECRET};
use kagami_tests::store_check::StoreCheck;
use kagami_tests::web::Web;
use serde_json::json;
use tempfile::NamedTempFile;

use super::{EVICTING, TOPIC, fill_and_evict, spec};
use crate::support::{LIMIT, Side};

const ROLE: &str = "arn:aws:iam::123456789012:role/history";
const OF_MACHINE: [&str; 3] = ["machine.identity.enable=true", "access.key.id=", "secret.access.key="];

/// The store accepts the keys of the web identity, and refuses those of the container and of the instance.
struct Aws {
    sts: Web,
    is_throttled: Arc<AtomicBool>,
    token: NamedTempFile,
    container: Web,
    instance: Web,
}

fn in_an_hour() -> String {
    humantime::format_rfc3339_seconds(SystemTime::now() + Duration::from_secs(3600)).to_string()
}

fn other_keys(head: &str, _: &str) -> Result<(u16, String)> {
    let keys = json!({
        "Code": "Success", "AccessKeyId": "other", "SecretAccessKey": "s", "Token": "t", "Expiration": in_an_hour()
    });
    let asks_for_a_name = head.starts_with("PUT") || head.contains("security-credentials/ ");
    Ok((200, if asks_for_a_name { "name".to_owned() } else { keys.to_string() }))
}

impl Aws {
    async fn start() -> Result<Aws> {
        let (is_throttled, token) = (Arc::new(AtomicBool::new(false)), NamedTempFile::new()?);
        std::fs::write(&token, "token-of-the-pod")?;
        let of_server = is_throttled.clone();
        let sts = Web::start("http", move |head, body| {
            if ![head, body].iter().any(|part| part.contains("WebIdentityToken=token-of-the-pod")) {
                return Ok((
                    400,
                    "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error></ErrorResponse>"
                        .to_owned(),
                ));
            }
            if of_server.load(SeqCst) {
                let error = "<Error><Code>Throttling</Code><Message>Rate exceeded</Message></Error>";
                return Ok((400, format!("<ErrorResponse>{error}</ErrorResponse>")));
            }
            let answer = format!(
                "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
                 <AccessKeyId>{KEY_ID}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>\
                 <SessionToken>t</SessionToken><Expiration>{}</Expiration>\
                 </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
                in_an_hour()
            );
            Ok((200, answer))
        })
        .await?;
        let (container, instance) =
            (Web::start("http", other_keys).await?, Web::start("http", other_keys).await?);
        Ok(Aws { sts, is_throttled, token, container, instance })
    }

    /// The last so many sources are present: the instance, the container, and the web identity.
    fn variables(&self, sources: usize) -> Vec<(&'static str, &str)> {
        let all = [
            ("AWS_ENDPOINT_URL_STS", self.sts.url.as_str()),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", self.instance.url.as_str()),
            ("AWS_ROLE_ARN", ROLE),
            ("AWS_EC2_METADATA_DISABLED", "false"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", self.container.url.as_str()),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", self.token.path().to_str().unwrap_or_default()),
        ];
        all[..3 + sources].to_vec()
    }

    async fn side(&self, s3: &S3, more: &[(&str, &str)]) -> Result<Side> {
        let mut spec = spec(s3, 1);
        for (key, value) in OF_MACHINE.iter().filter_map(|line| line.split_once('=')) {
            spec = spec.with(&format!("remote.log.store.{key}"), value);
        }
        for (name, value) in self.variables(3).iter().chain(more) {
            spec = spec.with_environment(name, value);
        }
        let mut side = Side::start(spec).await?;
        side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
        fill_and_evict(&mut side, TOPIC, "before", 1).await?;
        Ok(side)
    }
}

/// A broker renews its keys after the store has refused them.
async fn refuse_keys_until(s3: &S3, has_renewed: impl Fn() -> bool) -> Result<()> {
    s3.inject(Rule::of(Fault::Fail(400, "ExpiredToken")));
    eventually("a renewal", LIMIT, || async { Ok(has_renewed().then_some(())) }).await?;
    s3.heal();
    Ok(())
}

fn profile(name: &str) -> String {
    format!("[{name}]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n")
}

#[tokio::test]
async fn a_throttled_renewal_keeps_the_valid_keys_and_the_identity() -> Result<()> {
    let (s3, aws) = (S3::start()?, Aws::start().await?);
    let mut side = aws.side(&s3, &[]).await?;
    aws.is_throttled.store(true, SeqCst);
    let asked = aws.sts.asked();
    refuse_keys_until(&s3, || aws.sts.asked() > asked + 1).await?;
    ensure!(aws.container.asked() + aws.instance.asked() == 0, "the broker has asked for another identity");
    fill_and_evict(&mut side, TOPIC, "after", 1).await.map(drop)
}

#[tokio::test]
async fn the_keys_of_a_profile_stay_in_use_while_its_file_is_broken() -> Result<()> {
    let (s3, aws, file) = (S3::start()?, Aws::start().await?, NamedTempFile::new()?);
    std::fs::write(&file, profile("default"))?;
    let path = file.path().display().to_string();
    let mut side = aws.side(&s3, &[("AWS_SHARED_CREDENTIALS_FILE", &path)]).await?;
    std::fs::write(&file, "[default")?;
    refuse_keys_until(&s3, || aws.sts.asked() > 0 || side.cluster.log(1).contains("cannot renew")).await?;
    ensure!(aws.sts.asked() == 0, "the broker has asked for another identity");
    fill_and_evict(&mut side, TOPIC, "after", 1).await.map(drop)
}

#[tokio::test]
async fn the_first_source_that_is_present_counts_and_a_refusal_names_it() -> Result<()> {
    let (s3, aws) = (S3::start()?, Aws::start().await?);
    let check = StoreCheck::new(&s3.properties()).await?;
    let says = async |variables: &[(&str, &str)], code: i32, words: &str| {
        check.ends_with_variables(&OF_MACHINE, variables, code, &[words]).await
    };
    s3.inject(Rule::of(Fault::Deny).call(Call::Get));
    says(&aws.variables(0), 1, "no AWS keys in the environment, a profile").await?;
    check.write(".aws/config", "[default]\nregion = eu-central-1\n")?;
    says(&aws.variables(1), 2, "the broker uses the instance's role").await?;
    says(&aws.variables(2), 2, "the broker uses the container's role").await?;
    says(&aws.variables(3), 2, &format!("the broker uses the web identity with the role {ROLE}")).await?;
    check.write(".aws/credentials", &profile("default"))?;
    says(&aws.variables(3), 2, "the broker uses the AWS profile default").await?;
    let keys = vec![("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)];
    says(&[aws.variables(3), keys].concat(), 2, "the broker uses the AWS identity in the environment")
        .await?;
    Ok(())
}

#[tokio::test]
async fn a_source_that_fails_leads_to_no_other_identity() -> Result<()> {
    let (s3, aws) = (S3::start()?, Aws::start().await?);
    let check = StoreCheck::new(&s3.properties()).await?;
    let fails = async |sources: usize, more: &[(&str, &str)], words: &str| {
        let variables = [&aws.variables(sources)[..], more].concat();
        check.ends_with_variables(&OF_MACHINE, &variables, 1, &[words]).await
    };
    fails(3, &[("AWS_ACCESS_KEY_ID", KEY_ID)], "set both AWS_ACCESS_KEY_ID and").await?;
    fails(3, &[("AWS_PROFILE", "typo")], "the AWS profile typo gives no keys: neither").await?;
    check.write("folder/file", "")?;
    fails(3, &[("AWS_SHARED_CREDENTIALS_FILE", "folder")], "cannot read folder").await?;
    for (text, words) in [
        ("[default", "the AWS profiles are unreadable"),
        ("[default]\naws_access_key_id = half", "the AWS profile default gives no keys: it needs"),
        ("[default]\naws_access_key_id = a\naws_secret_access_key = \"b\"", "a key is in quotes"),
        ("[\0d\0]\0\n\0", "on line 1"),
        ("[default]\nlogin_session = arn:aws:iam::123456789012:user/anna", "no `aws login`"),
        ("[default]\ncredential_process = /bin/false", "Kagami runs no credential_process"),
    ] {
        check.write("profiles", text)?;
        fails(3, &[("AWS_SHARED_CREDENTIALS_FILE", "profiles")], words).await?;
    }
    ensure!(aws.sts.asked() == 0);

    aws.is_throttled.store(true, SeqCst);
    fails(3, &[], &format!("the role {ROLE} gives no keys: Throttling")).await?;
    fails(3, &[("AWS_WEB_IDENTITY_TOKEN_FILE", "missing")], "web identity token file").await?;
    ensure!(aws.container.asked() == 0);

    aws.container.set_away(true);
    fails(2, &[], "the container's role gives no keys").await?;
    ensure!(aws.instance.asked() == 0);
    Ok(())
}

#[tokio::test]
async fn a_profile_counts_in_each_spelling_that_amazons_tools_accept() -> Result<()> {
    let (s3, aws) = (S3::start()?, Aws::start().await?);
    let check = StoreCheck::new(&s3.properties()).await?;
    let capitals = format!("[Berlin]\r\nAWS_ACCESS_KEY_ID={KEY_ID}\r\nAws_Secret_Access_Key = {SECRET}\r\n");
    for (variable, text, name) in [
        ("AWS_SHARED_CREDENTIALS_FILE", capitals, "Berlin"),
        ("AWS_SHARED_CREDENTIALS_FILE", format!("\u{feff}{}", profile("default")), "default"),
        (
            "AWS_SHARED_CREDENTIALS_FILE",
            format!("# new\n{}", profile("default")).replace('\n', "\r"),
            "default",
        ),
        ("AWS_SHARED_CREDENTIALS_FILE", profile("default").replace('\n', " # new\n"), "default"),
        ("AWS_CONFIG_FILE", profile("profile default"), "default"),
        ("AWS_CONFIG_FILE", profile("profile berlin"), "berlin"),
    ] {
        check.write("profiles", &text)?;
        let variables = [aws.variables(2), vec![(variable, "profiles"), ("AWS_PROFILE", name)]].concat();
        check.ends_with_variables(&OF_MACHINE, &variables, 0, &[]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_byte_order_mark_is_no_part_of_a_token() -> Result<()> {
    let (s3, aws) = (S3::start()?, Aws::start().await?);
    let check = StoreCheck::new(&s3.properties()).await?;
    let text = "\u{feff}token-of-the-pod\r\n";
    for saved in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        std::fs::write(&aws.token, saved)?;
        check.ends_with_variables(&OF_MACHINE, &aws.variables(3), 0, &[]).await?;
    }
    Ok(())
}
