//! Steps on the SSL listener of broker 1. Our broker and Kafka must both pass the cases of this file.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::network::Stream;
use common::security::Settings;
use common::security::authority::{Holder, Issued};
use common::security::tls::{TlsContext, TlsSettings, read_truststore, refusal};
use protocol::messages::DescribeLogDirsRequest;
use protocol::outcome::first_error;
use rcgen::{CertificateParams, DistinguishedName, DnType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Access, ClientSettings, Protocol, SecuredSpec, dialer_of};
use crate::eventually::eventually;
use crate::raw::request;
use crate::rights::requests::set_config;

pub const LIMIT: Duration = Duration::from_secs(60);
pub const KEYSTORE: &str = "listener.name.ssl.ssl.keystore.location";
const BROKER_RESOURCE: i8 = 4;

/// The cluster of the cases. A client's name shows in whether the client is a super user.
pub fn spec() -> SecuredSpec {
    SecuredSpec::new(1, 1)
        .with_authorizer()
        .with("listener.name.ssl.ssl.client.auth", "requested")
        .with("ssl.principal.mapping.rules", "RULE:^CN=(.*?),OU=Eng.*$/$1/L,DEFAULT")
        .with("super.users", "User:admin;User:broker;User:ANONYMOUS;User:alice;User:CN=Bob,OU=Sales,O=A")
}

/// The settings of a client that shows this certificate, or no certificate.
pub fn showing(access: &Access, issued: Option<Issued>) -> Result<ClientSettings> {
    let mut settings = access.settings(Protocol::Ssl, "nobody")?;
    match issued {
        Some(Issued { certificate, key }) => settings.extend([
            ("ssl.keystore.key".into(), key),
            ("ssl.keystore.certificate.chain".into(), certificate),
        ]),
        None => settings.retain(|key, _| !key.starts_with("ssl.keystore")),
    }
    Ok(settings)
}

/// The client resumes its sessions.
pub fn client(settings: &ClientSettings) -> Result<TlsContext> {
    Ok(TlsContext::client(TlsSettings::read(&Settings::bare(&settings.iter().collect()))?)?)
}

/// Connects, and gets one answer.
pub async fn visit(client: &TlsContext, address: &str) -> Result<Stream> {
    let (host, _) = address.rsplit_once(':').context("no port")?;
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let mut stream = timeout(LIMIT, client.connect(host, socket)).await??;
    ask_versions(&mut stream).await?;
    Ok(stream)
}

pub async fn ask_versions(stream: &mut Stream) -> Result<()> {
    let asked = async {
        stream.write_all(&request(18, 0, 1, false, &[])).await?;
        stream.flush().await?;
        let mut answer = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut answer).await.map(drop)
    };
    timeout(LIMIT, asked)
        .await?
        .map_err(|error| anyhow::anyhow!(refusal(&error).unwrap_or_else(|| error.to_string())))
}

/// Whether a new client gets the certificate of this PEM file.
pub async fn serves(access: &Access, file: &str) -> Result<bool> {
    let wanted = read_truststore(&std::fs::read(access.path(file))?, None)?;
    let stream =
        visit(&client(&access.settings(Protocol::Ssl, "alice")?)?, &access.address(Protocol::Ssl, 1)).await?;
    Ok(stream.peer_certificate() == Some(&wanted[0][..]))
}

pub async fn await_served(access: &Access, file: &str) -> Result<()> {
    eventually(file, LIMIT, || async { Ok(serves(access, file).await?.then_some(())) }).await
}

/// Sets a key of broker 1. Returns the error code and its text.
pub async fn set_as(access: &Access, user: &str, key: &str, value: &str) -> Result<(i16, String)> {
    let mut connection = access.connect(Protocol::SaslPlaintext, user, 1).await?;
    let answer = connection.call_latest(set_config(BROKER_RESOURCE, "1", key, value).into()).await?;
    let (code, message) = first_error(&answer).unwrap_or_default();
    Ok((code, message.unwrap_or_default().to_string()))
}

pub async fn set_file(access: &Access, key: &str, file: &str) -> Result<(i16, String)> {
    set_as(access, "admin", key, &access.path(file).display().to_string()).await
}

/// A ClientHello of TLS 1.1 with one suite and no extension.
pub fn old_hello() -> Vec<u8> {
    [&[0x16, 3, 2, 0, 45, 1, 0, 0, 41, 3, 2][..], &[7; 32], &[0, 0, 2, 0xc0, 0x09, 1, 0]].concat()
}

pub async fn case_02_tls_1_1_gets_the_alert_protocol_version(access: &Access) -> Result<()> {
    let mut socket = TcpStream::connect(access.address(Protocol::Ssl, 1)).await?;
    socket.write_all(&old_hello()).await?;
    let mut alert = [0; 7];
    timeout(LIMIT, socket.read_exact(&mut alert)).await??;
    ensure!(matches!(alert, [0x15, 3, _, 0, 2, 2, 70]), "{alert:?}");
    Ok(())
}

/// Each client's name, its certificate, and its error code for a request that needs a right on the cluster.
pub fn named_clients(access: &Access) -> Result<[(&'static str, Option<Issued>, i16); 5]> {
    let employee = |name: &str, unit: &str| {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = DistinguishedName::new();
        parameters.distinguished_name.push(DnType::OrganizationName, "A");
        parameters.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        parameters.distinguished_name.push(DnType::CommonName, name);
        access.authority.sign(parameters).map(Some)
    };
    Ok([
        ("ANONYMOUS", None, 0),
        ("alice", employee("Alice", "Eng")?, 0),
        ("bob", employee("Bob", "Eng")?, 31),
        ("CN=Bob,OU=Sales,O=A", employee("Bob", "Sales")?, 0),
        ("CN=Alice,OU=Sales,O=A", employee("Alice", "Sales")?, 31),
    ])
}

pub async fn case_05_and_case_09_certificates_give_names(access: &Access) -> Result<()> {
    for (name, issued, code) in named_clients(access)? {
        let mut connection =
            dialer_of(&showing(access, issued)?)?.connect(&access.address(Protocol::Ssl, 1)).await?;
        let answer = connection.ask(DescribeLogDirsRequest::default()).await?;
        ensure!(answer.error_code == code, "User:{name} got {answer:?}");
    }
    Ok(())
}

/// Afterwards the listener serves `renewed.pem`.
pub async fn case_10_and_case_11_a_certificate_changes(access: &Access) -> Result<()> {
    let mut old = visit(&client(&showing(access, None)?)?, &access.address(Protocol::Ssl, 1)).await?;
    // The second round sets the same path again.
    for _ in 0..2 {
        access.issue("renewed.pem", &Holder::server("broker", &[access.host(), "more.example"]))?;
        let answer = set_file(access, KEYSTORE, "renewed.pem").await?;
        ensure!(answer.0 == 0, "{answer:?}");
        await_served(access, "renewed.pem").await?;
    }
    access.issue("renamed.pem", &Holder::server("another", &[access.host(), "more.example"]))?;
    for file in ["renamed.pem", "server.pem", "ca.pem", "absent.pem"] {
        let answer = set_file(access, KEYSTORE, file).await?;
        ensure!(answer.0 == 42, "{file}: {answer:?}");
    }
    ensure!(serves(access, "renewed.pem").await?, "a refused store is in use");
    ask_versions(&mut old).await
}
