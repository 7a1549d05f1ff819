//! The calls that all loads need.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use bytes::Bytes;
use common::client::{Connection, Dialer};
use kagami_tests::client::{Client, error_name, text, topic_name};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{FindCoordinatorRequest, ProduceRequest};
use protocol::outcome::first_error;
use protocol::{ApiRequest, ErrorCode, StrBytes};
use uuid::Uuid;

use crate::Run;

pub const GROUP: i8 = 0;
pub const TRANSACTION: i8 = 1;

const PASSING_ERRORS: [ErrorCode; 5] = [
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::NotCoordinator,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::ConcurrentTransactions,
];
const LONGEST_RETRYING: Duration = Duration::from_secs(20);
/// Shorter than the pause of any stock client, so that the figures show the broker.
pub const RETRY_PAUSE: Duration = Duration::from_millis(1);

/// A name that no earlier run has used.
pub fn unique(name: &str) -> StrBytes {
    format!("load-{name}-{}", std::process::id()).into()
}

pub async fn connect(run: &Run) -> Result<Connection> {
    Ok(Dialer::new("load").connect(&run.bootstrap).await?)
}

/// Connections to the only broker, which has then created the topic of that kind of coordinator.
pub async fn coordinators(run: &Run, key_type: i8, count: i32) -> Result<Vec<Connection>> {
    let brokers = Client::new(&run.bootstrap).metadata(None).await?.brokers.len();
    ensure!(brokers == 1, "the loads are made for one broker, and this cluster has {brokers}");
    let find = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text("load"));
    call(&mut connect(run).await?, &find, 3).await?;
    let mut connections = Vec::new();
    for _ in 0..count {
        connections.push(connect(run).await?);
    }
    Ok(connections)
}

/// Several loads use the same topic, because it takes long to create many partitions.
pub async fn topic(run: &Run, partitions: i32) -> Result<String> {
    let name = format!("load-{partitions}");
    create(run, &name, partitions).await?;
    Ok(name)
}

pub async fn create(run: &Run, topic: &str, partitions: i32) -> Result<Uuid> {
    Client::new(&run.bootstrap).create_topic(topic, partitions, 1, &[]).await
}

/// Repeats the request while its error is one that passes. Any other error ends the run.
pub async fn call<R: ApiRequest>(
    connection: &mut Connection,
    request: &R,
    version: i16,
) -> Result<R::Response> {
    let begin = Instant::now();
    loop {
        let response = connection.call(request.clone().into(), version).await?;
        match first_error(&response) {
            Some((code, _)) if PASSING_ERRORS.iter().any(|passing| passing.code() == code) => {
                ensure!(begin.elapsed() < LONGEST_RETRYING, "{}: still {}", R::KEY.name(), error_name(code));
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            // That code is the regular answer to the first JoinGroup of a member.
            Some((code, why)) if code != ErrorCode::MemberIdRequired.code() => {
                bail!("{}: {} {why:?}", R::KEY.name(), error_name(code));
            }
            _ => {
                return R::Response::try_from(response).map_err(|key| anyhow!("an answer of {}", key.name()));
            }
        }
    }
}

/// For partition 0.
pub fn produce(topic: &str, batch: Bytes) -> ProduceRequest {
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![partition]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}
