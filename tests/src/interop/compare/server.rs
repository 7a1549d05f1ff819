//! One of the two servers that are asked the same.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::{Bytes, BytesMut};
use protocol::{Request, decode_response, encode_request};
use uuid::Uuid;

use super::fields::{Fields, fields};
use crate::client::Client;
use crate::raw::{Answer, RawConnection};

pub const PATIENCE: Duration = Duration::from_secs(15);
const CORRELATION_ID: i32 = 77;
const UNKNOWN_ID: Uuid = Uuid::from_u128(99);

pub fn frame(request: &Request, version: i16, client_id: &str) -> Result<BytesMut> {
    encode_request(request, version, CORRELATION_ID, Some(client_id))
        .with_context(|| format!("{} {version} cannot be written", request.key().name()))
}

pub struct Server {
    pub address: String,
    pub broker: i32,
    ids: BTreeMap<String, Uuid>,
}

impl Server {
    pub fn new(address: String, broker: i32) -> Server {
        Server { address, broker, ids: BTreeMap::new() }
    }

    /// Learns the ids of the topics that there are.
    pub async fn learn_ids(&mut self) -> Result<()> {
        let metadata = Client::new(&self.address).metadata(None).await?;
        for topic in metadata.topics {
            self.ids.insert(topic.name.map_or_else(String::new, |name| name.0.to_string()), topic.topic_id);
        }
        Ok(())
    }

    /// The topic's id on this server. For an unknown topic, an id that no topic has.
    pub fn id(&self, topic: &str) -> Uuid {
        self.ids.get(topic).copied().unwrap_or(UNKNOWN_ID)
    }

    /// The fields of the answer, or the one field `connection` where there was none.
    pub async fn ask(&self, request: &Request, version: i16) -> Result<Fields> {
        let frame = frame(request, version, "compare")?;
        self.send(&frame, |answer| {
            let (_, response) = decode_response(request.key(), version, answer)?;
            Ok(fields(&response))
        })
        .await
    }

    /// The same for bytes that are no request of ours; the answer counts as one field.
    pub async fn ask_raw(&self, frame: &[u8]) -> Result<Fields> {
        self.send(frame, |answer| Ok(Fields::from([("bytes".to_owned(), format!("{answer:?}"))]))).await
    }

    async fn send(&self, frame: &[u8], read: impl FnOnce(Bytes) -> Result<Fields>) -> Result<Fields> {
        let mut connection = RawConnection::open(&self.address).await?;
        connection.send(frame).await;
        let outcome = |what: &str| Fields::from([("connection".to_owned(), what.to_owned())]);
        let answered = match connection.answer(PATIENCE).await? {
            Answer::Frame(answer) => match read(answer.into()) {
                Ok(fields) => fields,
                Err(error) => outcome(&format!("unreadable: {error}")),
            },
            Answer::Closed => outcome("closed"),
            Answer::Silence => outcome("silent"),
        };
        Ok(self.comparable_fields(answered))
    }

    pub fn comparable_fields(&self, answer: Fields) -> Fields {
        answer.into_iter().map(|(path, value)| self.comparable(path, value)).collect()
    }

    /// What is different on every server becomes equal.
    fn comparable(&self, path: String, value: String) -> (String, String) {
        let path = self.ids.iter().fold(path, |path, (topic, id)| path.replace(&id.to_string(), topic));
        let place = format!("[{}]", self.broker);
        let path = if path.contains("brokers[") || path.contains("node_endpoints[") {
            path.replace(&place, "[this broker]")
        } else {
            path
        };
        let name = path.rsplit('.').next().unwrap_or_default();
        let name = name.split('[').next().unwrap_or_default();
        let number = value.parse::<i64>().ok();
        let value = match name {
            "host"
            | "port"
            | "cluster_id"
            | "log_dir"
            | "total_bytes"
            | "usable_bytes"
            | "replica_directory_id"
            | "finalized_features_epoch" => format!("its {name}"),
            // The words are the server's own; whether there are some is compared.
            "error_message" | "batch_index_error_message" if value != "None" && value != "\"\"" => {
                "words".to_owned()
            }
            "node_id"
            | "leader_id"
            | "controller_id"
            | "broker_id"
            | "replica_nodes"
            | "isr_nodes"
            | "offline_replicas"
            | "replicas"
            | "preferred_read_replica"
                if number == Some(i64::from(self.broker)) =>
            {
                "this broker".to_owned()
            }
            // Kafka's first id is 0. Which request gets that id depends on how fast Kafka starts.
            "producer_id" if number.is_some_and(|number| number >= 0) => "a number".to_owned(),
            "log_append_time_ms" | "last_timestamp" | "transaction_start_time_ms"
                if number.is_some_and(|number| number > 0) =>
            {
                "a number".to_owned()
            }
            _ => match self.ids.iter().find(|(_, id)| id.to_string() == value) {
                Some((topic, _)) => format!("the id of {topic}"),
                // Of a topic that was made since.
                None if name == "topic_id"
                    && value != UNKNOWN_ID.to_string()
                    && value != Uuid::nil().to_string() =>
                {
                    "an id".to_owned()
                }
                None => value,
            },
        };
        (path, value)
    }
}
