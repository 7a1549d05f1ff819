//! `HTTPS_PROXY` and `NO_PROXY`. The proxy is the test's own, and connects only to the test's store.

use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use kagami_tests::s3::{KEY_ID, S3, SECRET};
use kagami_tests::store_check::StoreCheck;
use kagami_tests::web::Web;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// `anna:secret`.
const CREDENTIALS: &str = "Proxy-Authorization: Basic YW5uYTpzZWNyZXQ=";

struct Proxy {
    address: String,
    heads: Arc<Mutex<Vec<String>>>,
    _task: JoinSet<()>,
}

impl Proxy {
    async fn start(s3: &S3) -> Result<Proxy> {
        let (listener, heads) =
            (TcpListener::bind("127.0.0.1:0").await?, Arc::<Mutex<Vec<String>>>::default());
        let (address, store) = (listener.local_addr()?.to_string(), s3.endpoint.replace("https://", ""));
        let (mut task, of_task) = (JoinSet::new(), heads.clone());
        task.spawn(async move {
            let mut tunnels = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                tunnels.spawn(serve(socket, store.clone(), of_task.clone()));
            }
        });
        Ok(Proxy { address, heads, _task: task })
    }

    fn take_heads(&self) -> Vec<String> {
        std::mem::take(&mut self.heads.lock().unwrap())
    }
}

async fn serve(socket: TcpStream, store: String, heads: Arc<Mutex<Vec<String>>>) -> Result<()> {
    let (mut client, mut head) = (BufReader::new(socket), String::new());
    while client.read_line(&mut head).await? > 2 {}
    heads.lock().unwrap().push(head.clone());
    if !head.starts_with(&format!("CONNECT {store} ")) || !head.contains(CREDENTIALS) {
        return Ok(client.write_all(b"HTTP/1.1 407 Who are you\r\n\r\n").await?);
    }
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    copy_bidirectional(&mut client, &mut TcpStream::connect(store).await?).await?;
    Ok(())
}

#[tokio::test]
async fn the_proxy_serves_the_store_and_never_the_machines_credentials() -> Result<()> {
    let s3 = S3::start_with_tls()?;
    let (proxy, check) = (Proxy::start(&s3).await?, StoreCheck::new(&s3.properties()).await?);
    let keys = json!({"AccessKeyId": KEY_ID, "SecretAccessKey": SECRET, "Token": "t", "Expiration": "2999-01-01T00:00:00Z"});
    let container = Web::start("http", move |_, _| Ok((200, keys.to_string()))).await?;
    let url = format!("http://anna:secret@{}", proxy.address);
    let variables = [
        ("HTTPS_PROXY", &*url),
        ("HTTP_PROXY", &url),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &container.url),
    ];
    let of_machine = ["machine.identity.enable=true", "access.key.id=", "secret.access.key="];
    check.ends_with_variables(&of_machine, &variables, 0, &[]).await?;
    let heads = proxy.take_heads();
    ensure!(!heads.is_empty() && heads.iter().all(|head| head.starts_with("CONNECT ")), "{heads:?}");

    let host = s3.endpoint.trim_start_matches("https://").rsplit_once(':').context("no port")?.0;
    check
        .ends_with_variables(&[], &[variables[0], ("no_proxy", &format!("example.org, {host}"))], 0, &[])
        .await?;
    ensure!(proxy.take_heads().is_empty());

    check
        .ends_with_variables(
            &[],
            &[("https_proxy", &proxy.address)],
            1,
            &["authorization required", "NO_PROXY"],
        )
        .await?;
    let socks = url.replace("http", "socks5");
    let said = check.ends_with_variables(&[], &[("HTTPS_PROXY", &socks)], 2, &["HTTPS_PROXY"]).await?;
    ensure!(!said.contains("anna"), "{said}");
    Ok(())
}
