//! Prints records as JSON lines, for `topic dump` and `backup dump`.

use std::io::Write;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cli_support::output;
use common::words::rfc3339;
use serde_json::json;

use crate::committed::Row;

const BUFFER_BYTES: usize = 256 << 10;

/// Prints the rest when it is dropped.
pub struct Lines {
    beginning: String,
    buffer: Vec<u8>,
    /// Many records share a timestamp.
    time: (i64, String),
}

impl Lines {
    pub fn new(topic: Option<&str>, partition: Option<i32>) -> Lines {
        let beginning = format!("{{\"topic\":{},\"partition\":{}", json!(topic), json!(partition));
        Lines { beginning, buffer: Vec::new(), time: (-1, "null".to_owned()) }
    }

    /// `marker` is the kind of a control record.
    pub fn print(&mut self, row: &Row<'_>, marker: Option<&str>) {
        let (header, at_ms) = (row.header, row.timestamp_ms().max(-1));
        if self.time.0 != at_ms {
            self.time = (at_ms, json!((at_ms >= 0).then(|| rfc3339(at_ms))).to_string());
        }
        self.buffer.extend(self.beginning.as_bytes());
        self.field(",\"producer_id\":", header.has_producer_id().then_some(header.producer_id));
        self.field(",\"transactional\":", header.is_transactional());
        self.field(",\"marker\":", marker);
        self.field(",\"offset\":", row.offset());
        self.buffer.extend(b",\"timestamp\":");
        self.buffer.extend(self.time.1.as_bytes());
        self.content(",\"key\":", row.record.key.filter(|_| marker.is_none()));
        self.content(",\"value\":", row.record.value.filter(|_| marker.is_none()));
        self.buffer.extend(b",\"headers\":[");
        for (index, (key, value)) in row.record.headers().enumerate() {
            self.content(if index == 0 { "{\"key\":" } else { ",{\"key\":" }, Some(key));
            self.content(",\"value\":", value);
            self.buffer.push(b'}');
            // A small batch can hold millions of headers.
            self.flush_above(BUFFER_BYTES);
        }
        self.buffer.extend(b"]}\n");
        self.flush_above(BUFFER_BYTES);
    }

    fn field(&mut self, name: &str, value: impl serde::Serialize) {
        self.buffer.extend(name.as_bytes());
        // A write to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.buffer, &value);
    }

    fn content(&mut self, name: &str, bytes: Option<&[u8]>) {
        match bytes.map(std::str::from_utf8).transpose() {
            Ok(text) => self.field(name, text),
            Err(_) => {
                let _ = write!(self.buffer, "{name}{}", as_base64(bytes.unwrap_or_default()));
            }
        }
    }

    fn flush_above(&mut self, bytes: usize) {
        if self.buffer.len() > bytes {
            output::write(format_args!("{}", std::str::from_utf8(&self.buffer).unwrap_or_default()));
            self.buffer.clear();
        }
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.flush_above(0);
    }
}

fn as_base64(bytes: &[u8]) -> String {
    format!("{{\"base64\":\"{}\"}}", STANDARD.encode(bytes))
}

/// A key or a value as a user reads it.
pub fn text_of(bytes: &[u8]) -> String {
    std::str::from_utf8(bytes).map_or_else(|_| as_base64(bytes), str::to_owned)
}

/// The key that a user has typed, or has copied from a line.
pub fn key_of(text: &str) -> Vec<u8> {
    let encoded = text.strip_prefix("{\"base64\":\"").and_then(|rest| rest.strip_suffix("\"}"));
    encoded.and_then(|it| STANDARD.decode(it).ok()).unwrap_or_else(|| text.as_bytes().to_vec())
}
