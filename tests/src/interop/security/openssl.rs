//! `openssl s_client` at broker 1 of a cluster, ours or Kafka's. The SSL listener must not require a certificate.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use common::security::authority::Holder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::eventually::eventually;
use crate::foreign::kafka_tool;
use crate::process::{self, Outcome};
use crate::raw::request;
use crate::secured::tls::{KEYSTORE, LIMIT};
use crate::secured::{Access, Protocol};

/// The listener serves this keystore after the cases.
pub const RENEWED: &str = "renewed.pem";

/// One connection stays open through all cases.
pub async fn cases(access: &Access) -> Result<()> {
    let mut old = s_client(access, Protocol::Ssl)
        .arg("-quiet")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    ask_versions(&mut old).await.context("a new connection")?;
    case_02_tls_1_1_gets_an_alert(access).await?;
    case_03_a_plain_port_answers_no_hello(access).await?;
    case_10_the_same_path_loads_a_new_certificate(access).await?;
    ask_versions(&mut old).await.context("the old connection")
}

fn s_client(access: &Access, port: Protocol) -> Command {
    let mut command = Command::new("openssl");
    command.args(["s_client", "-connect", &access.address(port, 1), "-verify_return_error", "-CAfile"]);
    command.arg(access.path("ca.pem"));
    command
}

async fn handshake(access: &Access, port: Protocol, options: &[&str]) -> Result<Outcome> {
    let mut command = s_client(access, port);
    command.args(options);
    process::run("openssl", command, LIMIT).await
}

async fn ask_versions(openssl: &mut Child) -> Result<()> {
    let (input, output) = openssl.stdin.as_mut().zip(openssl.stdout.as_mut()).context("no pipes")?;
    input.write_all(&request(18, 0, 7, false, &[])).await?;
    let mut answer = vec![0; timeout(LIMIT, output.read_u32()).await?? as usize];
    timeout(LIMIT, output.read_exact(&mut answer)).await??;
    ensure!(answer.starts_with(&[0, 0, 0, 7, 0, 0]), "ApiVersions: {answer:?}");
    Ok(())
}

async fn case_02_tls_1_1_gets_an_alert(access: &Access) -> Result<()> {
    // At a higher security level, openssl itself refuses TLS 1.1.
    let said = handshake(access, Protocol::Ssl, &["-tls1_1", "-cipher", "DEFAULT@SECLEVEL=0"]).await?;
    ensure!(said.code != 0 && said.errors.contains("SSL alert number 70"), "case 2: {said:?}");
    Ok(())
}

async fn case_03_a_plain_port_answers_no_hello(access: &Access) -> Result<()> {
    let said = handshake(access, Protocol::Plaintext, &[]).await?;
    ensure!(said.code != 0 && said.output.contains("handshake has read 0 bytes"), "case 3: {said:?}");
    Ok(())
}

async fn case_10_the_same_path_loads_a_new_certificate(access: &Access) -> Result<()> {
    let address = access.address(Protocol::SaslPlaintext, 1);
    let settings = access.command_config(Protocol::SaslPlaintext, "admin")?.display().to_string();
    let change = format!("{KEYSTORE}={}", access.path(RENEWED).display());
    let mut arguments = vec!["configs", "--bootstrap-server", &address, "--command-config", &settings];
    arguments.extend(["--broker", "1", "--alter", "--add-config", &change]);
    for round in ["case 10, a new path", "case 10, the same path"] {
        let issued = access.authority.issue(&Holder::server("broker", &[access.host()]))?;
        access.write(RENEWED, &issued.keystore())?;
        let is_served = || async {
            let shown = handshake(access, Protocol::Ssl, &[]).await?.success("openssl")?;
            anyhow::Ok(shown.contains(issued.certificate.trim()))
        };
        ensure!(!is_served().await?, "{round}: the broker loaded the file before the request");
        kafka_tool(&arguments).await?.success(round)?;
        eventually(round, LIMIT, || async { Ok(is_served().await?.then_some(())) }).await?;
    }
    Ok(())
}
