//! A producer that sends by a timetable, and does not wait for an answer before it sends again.

use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::client::{error_name, topic_name};
use kagami_tests::message;
use kagami_tests::transactional::batch_of;
use protocol::ApiKey;
use protocol::messages::ProduceRequest;
use protocol::outcome::first_error;
use protocol::record_batch::BatchBuilder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep_until};

pub const RECORD_BYTES: usize = 1_000;
/// Requests under way on one connection, as in the Java client.
const WINDOW: usize = 5;
const PRODUCE_BY_NAME: i16 = 12;

/// Requests with acks=all to partition 0.
#[derive(Clone, Copy)]
pub struct Timetable {
    pub topic: &'static str,
    pub records_per_request: usize,
    pub first: Instant,
    pub interval: Duration,
    pub until: Instant,
}

pub struct Answer {
    /// When the request should have left. A full window is part of the latency.
    pub planned: Instant,
    pub arrived: Instant,
    pub error: Option<i16>,
}

impl Timetable {
    /// Uses one connection.
    pub async fn run(self, broker: &str) -> Result<Vec<Answer>> {
        let batch = batch_of(BatchBuilder::new(), &vec!["x".repeat(RECORD_BYTES); self.records_per_request]);
        let request = message!(ProduceRequest {
            acks: -1,
            timeout_ms: 30_000,
            topic_data: [name: topic_name(self.topic), partition_data: [records: Some(batch)]]
        });
        let frame = protocol::encode_request(&request.into(), PRODUCE_BY_NAME, 0, Some("sync-bench"))?;
        let stream = TcpStream::connect(broker).await?;
        stream.set_nodelay(true)?;
        // Kept until the end: a broker may drop the requests of a client that has closed its half.
        let (mut answers, mut requests) = stream.into_split();
        let (window, (sent, mut under_way)) = (Semaphore::new(WINDOW), mpsc::unbounded_channel());
        let send = async {
            let (sent, mut planned) = (sent, self.first);
            while planned.max(Instant::now()) < self.until {
                sleep_until(planned).await;
                window.acquire().await?.forget();
                requests.write_all(&frame).await?;
                sent.send(planned)?;
                planned += self.interval;
            }
            anyhow::Ok(())
        };
        let receive = async {
            let mut all = Vec::new();
            while let Some(planned) = under_way.recv().await {
                let mut body = vec![0; answers.read_u32().await? as usize];
                answers.read_exact(&mut body).await?;
                let (_, answer) = protocol::decode_response(ApiKey::Produce, PRODUCE_BY_NAME, body.into())?;
                all.push(Answer {
                    planned,
                    arrived: Instant::now(),
                    error: first_error(&answer).map(|it| it.0),
                });
                window.add_permits(1);
            }
            anyhow::Ok(all)
        };
        Ok(tokio::try_join!(send, receive)?.1)
    }

    /// As `run`, but each request must be acknowledged.
    pub async fn acknowledged(self, broker: &str) -> Result<Vec<Answer>> {
        let answers = self.run(broker).await?;
        let error = answers.iter().find_map(|answer| answer.error).map(error_name);
        ensure!(error.is_none() && !answers.is_empty(), "produce to {}: {error:?}", self.topic);
        Ok(answers)
    }
}
