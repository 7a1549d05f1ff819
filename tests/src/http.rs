//! Requests to the HTTP server of a daemon or of the console.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Answer {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Answer {
    pub fn is_ok(&self) -> bool {
        self.status == 200
    }
}

pub async fn get(address: &str, path: &str) -> Result<Answer> {
    send(address, &format!("GET {path}"), &[&format!("Host: {address}")], "", LIMIT).await
}

/// `line` is the method and the path.
pub async fn send(
    address: &str,
    line: &str,
    headers: &[&str],
    body: &str,
    within: Duration,
) -> Result<Answer> {
    let (headers, length) = (headers.join("\r\n"), body.len());
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        let request = format!(
            "{line} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).await?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await?;
        anyhow::Ok(text)
    };
    let text = timeout(within, exchange).await.with_context(|| format!("{line} at {address}"))??;
    let (head, body) = text.split_once("\r\n\r\n").with_context(|| format!("no head in {text:?}"))?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok(Answer {
        status: status.with_context(|| format!("no status in {head:?}"))?,
        head: head.to_owned(),
        body: body.to_owned(),
    })
}
