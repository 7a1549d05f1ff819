//! As much of HTTP/1.1 as the store needs. A library's server could not stall or cut an answer at a chosen place.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use common::network::Stream;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::time::{Instant, sleep_until};

const STEP_BYTES: usize = 64 << 10;

pub(super) struct Request {
    pub method: String,
    /// As it was sent.
    pub path: String,
    pub query: BTreeMap<String, String>,
    /// By names in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
}

pub(super) struct Answer {
    pub status: u16,
    /// Lines that end with CRLF.
    pub headers: String,
    pub body: Bytes,
}

impl Request {
    /// Without its body. `None`: the client has closed the connection.
    pub async fn read_head(stream: &mut BufReader<Stream>) -> Result<Option<Request>> {
        let mut head = String::new();
        while stream.read_line(&mut head).await? > 2 {}
        let mut lines = head.lines();
        let Some((method, rest)) = lines.next().and_then(|line| line.split_once(' ')) else {
            return Ok(None);
        };
        let target = rest.split(' ').next().context("a target")?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (decoded(name), decoded(value))
        });
        let headers = lines.filter_map(|line| line.split_once(':'));
        Ok(Some(Request {
            method: method.to_owned(),
            path: path.to_owned(),
            query: pairs.collect(),
            headers: headers
                .map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()))
                .collect(),
            body: Bytes::new(),
        }))
    }

    pub async fn read_body(&mut self, stream: &mut BufReader<Stream>, rate: Option<u64>) -> Result<()> {
        if self.header("expect") == "100-continue" {
            stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await?;
            stream.flush().await?;
        }
        let (mut body, mut pace) =
            (vec![0; self.header("content-length").parse().unwrap_or(0)], Pace::new(rate));
        for step in body.chunks_mut(STEP_BYTES) {
            pace.pay(step.len()).await;
            stream.read_exact(step).await?;
        }
        self.body = body.into();
        Ok(())
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }
}

impl Answer {
    pub async fn write(&self, stream: &mut BufReader<Stream>, rate: Option<u64>, is_cut: bool) -> Result<()> {
        let head = format!(
            "HTTP/1.1 {} -\r\n{}content-length: {}\r\n\r\n",
            self.status,
            self.headers,
            self.body.len()
        );
        let (head, body) = match (is_cut, self.body.len()) {
            (false, _) => (head.as_str(), &self.body[..]),
            (true, 0) => (&head[..head.len() / 2], &self.body[..]),
            (true, length) => (head.as_str(), &self.body[..length / 2]),
        };
        stream.write_all(head.as_bytes()).await?;
        let mut pace = Pace::new(rate);
        for step in body.chunks(STEP_BYTES) {
            pace.pay(step.len()).await;
            stream.write_all(step).await?;
            stream.flush().await?;
        }
        Ok(stream.flush().await?)
    }
}

struct Pace {
    bytes_per_second: Option<u64>,
    paid_at: Instant,
}

impl Pace {
    fn new(bytes_per_second: Option<u64>) -> Pace {
        Pace { bytes_per_second, paid_at: Instant::now() }
    }

    async fn pay(&mut self, bytes: usize) {
        if let Some(rate) = self.bytes_per_second {
            self.paid_at += Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
            sleep_until(self.paid_at).await;
        }
    }
}

pub(super) fn decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).unwrap_or(("", part));
        bytes.extend(u8::from_str_radix(digits, 16).ok());
        bytes.extend(rest.bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
