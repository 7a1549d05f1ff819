//! Stands before one broker of Apache Kafka, and imitates another server, as that server's documents describe it.

use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common::security::acl::{Acls, Filter, Origin, wire};
use protocol::frame::decode_request_header;
use protocol::message::{decode_request, decode_response, encode_request, encode_response_frame};
use protocol::{ApiKey, Request, Response, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::client::{Client, text};

const LONGEST_OF_REDPANDA_MS: i64 = 9_223_372_036_854;
const SET_ON_THE_TOPIC: i8 = 1;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Server {
    #[default]
    Kafka,
    Redpanda,
    MskServerless,
    WarpStream,
}

#[derive(Default)]
pub struct State {
    pub server: Server,
    /// Kafka's ACLs before each write.
    pub acls_at_writes: Vec<Acls>,
    /// The partitions of all validated creations.
    pub validated_partitions: i32,
}

pub struct Relay {
    pub address: String,
    state: Arc<Mutex<State>>,
    task: JoinHandle<()>,
}

impl Server {
    /// `None`: it lacks the API.
    fn highest(self, key: i16, highest: i16) -> Option<i16> {
        use ApiKey::*;
        let is = |keys: &[ApiKey]| keys.iter().any(|it| it.code() == key);
        match self {
            Server::Redpanda if is(&[WriteTxnMarkers, AlterShareGroupOffsets, DescribeShareGroupOffsets]) => {
                None
            }
            Server::Redpanda if is(&[FindCoordinator]) => Some(3),
            Server::Redpanda if is(&[OffsetFetch]) => Some(7),
            Server::Redpanda if is(&[Fetch]) => Some(12),
            Server::MskServerless if is(&[DescribeAcls, CreateAcls, DeleteAcls]) => None,
            Server::WarpStream if is(&[IncrementalAlterConfigs]) => None,
            _ => Some(highest),
        }
    }

    /// A value that the server refuses becomes one that Kafka refuses.
    fn store(self, key: &str, value: &mut Option<StrBytes>, is_creation: bool) {
        let number = value.as_deref().and_then(|it| it.parse::<i64>().ok());
        match self {
            Server::Redpanda
                if key.starts_with("message.timestamp.") && number > Some(LONGEST_OF_REDPANDA_MS) =>
            {
                *value = Some(text(&LONGEST_OF_REDPANDA_MS.to_string()));
            }
            Server::MskServerless
                if key.contains("compaction.lag") || (key == "cleanup.policy" && !is_creation) =>
            {
                *value = Some(text("refused"));
            }
            _ => {}
        }
    }
}

pub async fn acls_of(kafka: &str) -> Result<Acls> {
    let Response::DescribeAcls(listing) =
        Client::new(kafka).call_any(Filter::default().listing().into(), 3).await?
    else {
        bail!("another answer");
    };
    let mut acls = Acls::default();
    wire::listed(&listing).flatten().for_each(|listed| acls.set(listed.acl, Origin::operator()));
    Ok(acls)
}

async fn read(from: &mut TcpStream) -> Result<Bytes> {
    let mut frame = vec![0; from.read_u32().await? as usize];
    from.read_exact(&mut frame).await?;
    Ok(frame.into())
}

async fn write(to: &mut TcpStream, frame: &[u8]) -> Result<()> {
    Ok(to.write_all(&[&(frame.len() as u32).to_be_bytes()[..], frame].concat()).await?)
}

fn change_request(state: &mut State, request: &mut Request) {
    match request {
        Request::CreateTopics(creation) => {
            for topic in &mut creation.topics {
                state.validated_partitions += if creation.validate_only { topic.num_partitions } else { 0 };
                topic.configs.iter_mut().for_each(|it| state.server.store(&it.name, &mut it.value, true));
            }
        }
        Request::IncrementalAlterConfigs(change) => {
            let configs = change.resources.iter_mut().flat_map(|resource| &mut resource.configs);
            configs.for_each(|it| state.server.store(&it.name, &mut it.value, false));
        }
        _ => {}
    }
}

fn change_response(server: Server, port: i32, response: &mut Response) {
    match response {
        Response::ApiVersions(told) => told.api_keys.retain_mut(|it| {
            server.highest(it.api_key, it.max_version).map(|highest| it.max_version = highest).is_some()
        }),
        Response::Metadata(told) => told.brokers.iter_mut().for_each(|it| it.port = port),
        Response::FindCoordinator(told) if told.coordinators.is_empty() => told.port = port,
        Response::FindCoordinator(told) => told.coordinators.iter_mut().for_each(|it| it.port = port),
        Response::DescribeConfigs(told) if server == Server::Redpanda => {
            let configs = told.results.iter_mut().flat_map(|result| &mut result.configs);
            let defaults = configs.filter(|it| it.config_source != SET_ON_THE_TOPIC);
            defaults
                .filter(|it| &*it.name == "delete.retention.ms")
                .for_each(|it| it.value = Some(text("-1")));
        }
        _ => {}
    }
}

async fn relay(mut client: TcpStream, kafka: String, state: Arc<Mutex<State>>) -> Result<()> {
    use ApiKey::*;
    let lock = || state.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
    let (mut broker, port) = (TcpStream::connect(&kafka).await?, client.local_addr()?.port().into());
    client.set_nodelay(true).and(broker.set_nodelay(true))?;
    loop {
        let mut frame = read(&mut client).await?;
        let mut body = frame.clone();
        let header = decode_request_header(&mut body)?;
        let (key, version) = (header.spec().context("an unknown API")?.key, header.api_version);
        if matches!(key, CreateTopics | IncrementalAlterConfigs) {
            let mut request = decode_request(key, version, body)?;
            change_request(&mut lock(), &mut request);
            frame = encode_request(&request, version, header.correlation_id, None)?.freeze().slice(4..);
        } else if key == Produce {
            let acls = acls_of(&kafka).await?;
            lock().acls_at_writes.push(acls);
        }
        write(&mut broker, &frame).await?;
        frame = read(&mut broker).await?;
        if matches!(key, ApiVersions | Metadata | FindCoordinator | DescribeConfigs) {
            let (correlation_id, mut response) = decode_response(key, version, frame)?;
            change_response(lock().server, port, &mut response);
            frame = encode_response_frame(&response, version, correlation_id)?;
        }
        write(&mut client, &frame).await?;
    }
}

impl Relay {
    /// It listens at Kafka's own host.
    pub async fn start(kafka: &str, server: Server) -> Result<Relay> {
        let listener = TcpListener::bind((kafka.split(':').next().unwrap_or_default(), 0)).await?;
        let (address, state) =
            (listener.local_addr()?.to_string(), Arc::new(Mutex::new(State { server, ..State::default() })));
        let (kafka, shared) = (kafka.to_owned(), state.clone());
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(relay(client, kafka.clone(), shared.clone()));
            }
        });
        Ok(Relay { address, state, task })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}
