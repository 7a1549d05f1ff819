//! A relay in front of a source of one broker. It shows who fetches, and changes answers as a test says.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::FutureExt as _;
use kagami_tests::raw::frame;
use protocol::messages::fetch_response::PartitionData;
use protocol::{ApiKey, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// An answer travels in pieces of this size.
pub const PIECE_BYTES: usize = 16 << 10;

#[derive(Default)]
pub struct Script {
    pub change_partition: Option<fn(&mut PartitionData)>,
    pub pause_between_pieces: Duration,
    /// How many of these pauses have begun in answers to fetchers.
    pub pauses_in_fetches: usize,
    /// The answers to Metadata name no broker and no topic, as those of a Kafka broker that has just started.
    pub knows_nothing: bool,
    /// How many listings of all topics were answered so.
    pub blank_listings: usize,
    /// The answers to ApiVersions leave this API out.
    pub hidden_api: Option<ApiKey>,
    /// Client ids.
    pub fetchers: BTreeSet<String>,
    /// How many connections have carried a request of a fetcher, closed connections included.
    pub fetcher_connections: usize,
    /// How often a fetcher had sent its next request before it got an answer.
    pub requests_ahead: usize,
    /// The partitions in the answers to Fetch. In a fetch session, only the answers show what is still fetched.
    pub fetched_partitions: BTreeSet<i32>,
}

#[derive(Clone)]
pub struct Relay {
    pub address: std::net::SocketAddr,
    script: Arc<Mutex<Script>>,
}

impl Relay {
    pub async fn start(host: &str, broker: String) -> Result<Relay> {
        let listener = TcpListener::bind((host, 0)).await?;
        let relay = Relay { address: listener.local_addr()?, script: Arc::default() };
        let serving = relay.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(client, broker.clone()));
            }
        });
        Ok(relay)
    }

    pub fn script(&self) -> std::sync::MutexGuard<'_, Script> {
        self.script.lock().expect("the relay has not panicked")
    }

    async fn serve(self, mut client: TcpStream, broker: String) -> Result<()> {
        let mut broker = TcpStream::connect(broker).await?;
        client.set_nodelay(true)?;
        let mut is_fetcher = false;
        loop {
            let request = read_frame(&mut client).await?;
            if !is_fetcher && is_fetch_of_fetcher(request.clone())? {
                is_fetcher = true;
                self.script().fetcher_connections += 1;
            }
            broker.write_all(&frame(&request)).await?;
            let answer = self.changed(request, read_frame(&mut broker).await?)?;
            let is_ahead = matches!(client.peek(&mut [0]).now_or_never(), Some(Ok(1)));
            self.script().requests_ahead += usize::from(is_fetcher && is_ahead);
            let pause = self.script().pause_between_pieces;
            for (index, piece) in frame(&answer).chunks(PIECE_BYTES).enumerate() {
                if index > 0 {
                    self.script().pauses_in_fetches += usize::from(is_fetcher);
                    tokio::time::sleep(pause).await;
                }
                client.write_all(piece).await?;
            }
        }
    }

    fn changed(&self, mut request: Bytes, answer: Bytes) -> Result<Bytes> {
        let header = protocol::frame::decode_request_header(&mut request)?;
        let versions = self.script().hidden_api.map(|_| ApiKey::ApiVersions);
        let key = [ApiKey::Metadata, ApiKey::Fetch]
            .into_iter()
            .chain(versions)
            .find(|key| key.code() == header.api_key);
        let Some(key) = key else { return Ok(answer) };
        let (_, mut answer) = protocol::decode_response(key, header.api_version, answer)?;
        let mut script = self.script();
        match &mut answer {
            Response::Metadata(metadata) if script.knows_nothing => {
                metadata.brokers.clear();
                let asked = protocol::decode_request(key, header.api_version, request)?;
                if matches!(asked, protocol::Request::Metadata(asked) if asked.topics.is_none()) {
                    metadata.topics.clear();
                    script.blank_listings += 1;
                }
                for topic in &mut metadata.topics {
                    topic.error_code = protocol::ErrorCode::UnknownTopicOrPartition.code();
                }
            }
            Response::Metadata(metadata) => {
                metadata.brokers.iter_mut().for_each(|broker| broker.port = self.address.port().into());
            }
            Response::ApiVersions(versions) => {
                versions
                    .api_keys
                    .retain(|api| script.hidden_api.is_none_or(|hidden| hidden.code() != api.api_key));
            }
            Response::Fetch(fetch) => {
                script.fetchers.extend(header.client_id.map(|id| id.to_string()));
                let answered = fetch.responses.iter().flat_map(|topic| &topic.partitions);
                script.fetched_partitions.extend(answered.map(|partition| partition.partition_index));
                let partitions = fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(script.change_partition.unwrap_or(|_| ()));
            }
            _ => {}
        }
        Ok(protocol::encode_response_frame(&answer, header.api_version, header.correlation_id)?)
    }
}

fn is_fetch_of_fetcher(mut request: Bytes) -> Result<bool> {
    let header = protocol::frame::decode_request_header(&mut request)?;
    Ok(header.api_key == ApiKey::Fetch.code() && header.client_id.is_some_and(|id| id.contains("-fetcher-")))
}

async fn read_frame(stream: &mut TcpStream) -> Result<Bytes> {
    let mut frame = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut frame).await?;
    Ok(frame.into())
}
