//! Many requests in one call. A node works them off in order, so together they cost one round trip.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use futures::stream::{self, BoxStream, StreamExt as _};
use protocol::{ApiKey, Request, Response};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::{Connection, READ_STEP_BYTES};
use crate::client::error::ClientError;

enum Fault {
    Io(&'static str, io::Error),
    Other(ClientError),
}

impl Connection {
    /// Each request comes with its version. `timeout` holds for each answer. After a failure the node may have acted
    /// on any number of the requests.
    pub async fn call_all(
        &mut self,
        requests: Vec<(Request, i16)>,
        timeout: Duration,
    ) -> Result<Vec<Response>, ClientError> {
        self.renew_login(timeout).await?;
        let mut answers = Vec::with_capacity(requests.len());
        self.pipeline(stream::iter(requests).boxed(), &mut |answer| answers.push(answer), timeout).await?;
        Ok(answers)
    }

    /// As `call_all`, for requests that come over time: each leaves at once. Ends when `requests` is closed.
    pub async fn call_each(
        &mut self,
        mut requests: mpsc::UnboundedReceiver<(Request, i16)>,
        answers: mpsc::UnboundedSender<Response>,
        timeout: Duration,
    ) -> Result<(), ClientError> {
        while !(requests.is_closed() && requests.is_empty()) {
            self.renew_login(timeout).await?;
            // A new login needs the connection for itself.
            let login_is_due = match &self.renewal {
                Some(renewal) => sleep_until(renewal.due).boxed(),
                None => std::future::pending().boxed(),
            };
            let until_login = stream::poll_fn(|context| requests.poll_recv(context)).take_until(login_is_due);
            let until_login = until_login.boxed();
            self.pipeline(until_login, &mut |answer| drop(answers.send(answer)), timeout).await?;
        }
        Ok(())
    }

    pub(super) async fn renew_login(&mut self, timeout: Duration) -> Result<(), ClientError> {
        if let Some(renewal) = self.renewal.take_if(|renewal| renewal.due <= Instant::now()) {
            self.log_in(renewal.applicant, timeout).await?;
        }
        Ok(())
    }

    async fn pipeline(
        &mut self,
        mut requests: BoxStream<'_, (Request, i16)>,
        take: &mut (dyn FnMut(Response) + Send),
        timeout: Duration,
    ) -> Result<(), ClientError> {
        if self.broken {
            return Err(ClientError::Broken { address: self.address.clone() });
        }
        // Until the last answer is here; a dropped future leaves it set.
        self.broken = true;
        let (address, client_id, allowed) = (&self.address, &self.client_id, self.max_response_bytes);
        let (next_id, received_bytes) = (&mut self.next_correlation_id, &*self.received_bytes);
        let (sent, mut asked) = mpsc::unbounded_channel::<(ApiKey, i16, i32)>();
        let (reader, writer) = tokio::io::split(&mut self.stream);
        let write = async move {
            let (mut writer, mut api) = (BufWriter::with_capacity(READ_STEP_BYTES, writer), "");
            loop {
                let ready = requests.next().now_or_never();
                let next = match ready {
                    Some(next) => next,
                    None => {
                        writer.flush().await.map_err(|source| Fault::Io(api, source))?;
                        requests.next().await
                    }
                };
                let Some((request, version)) = next else { break };
                let id = *next_id;
                *next_id = id.wrapping_add(1) & i32::MAX;
                api = request.key().name();
                let frame =
                    protocol::encode_request(&request, version, id, Some(client_id)).map_err(|error| {
                        Fault::Other(ClientError::Encode { api, version, reason: error.to_string() })
                    })?;
                // The reader ends only after this writer, or together with it.
                let _ = sent.send((request.key(), version, id));
                writer.write_all(&frame).await.map_err(|source| Fault::Io(api, source))?;
            }
            drop(sent);
            writer.flush().await.map_err(|source| Fault::Io(api, source))
        };
        // Meanwhile: a node reads no further request while its answer finds no room.
        let read = async {
            let mut reader = BufReader::new(reader);
            while let Some((key, version, expected)) = asked.recv().await {
                let api = key.name();
                let late = |_| Fault::Other(ClientError::Timeout { address: address.clone(), api, timeout });
                let frame = read_frame(&mut reader, address, api, allowed, received_bytes);
                let body = tokio::time::timeout(timeout, frame).await.map_err(late)??;
                let (received, answer) = protocol::decode_response(key, version, body).map_err(|error| {
                    let (address, reason) = (address.clone(), error.to_string());
                    Fault::Other(ClientError::Decode { address, api, version, reason })
                })?;
                if received != expected {
                    let address = address.clone();
                    return Err(Fault::Other(ClientError::Correlation { address, expected, received }));
                }
                take(answer);
            }
            Ok(())
        };
        let outcome = futures::future::try_join(write, read).await;
        self.broken = outcome.is_err();
        match outcome {
            Ok(((), ())) => Ok(()),
            Err(Fault::Io(api, source)) => Err(self.failed(api, source)),
            Err(Fault::Other(error)) => Err(error),
        }
    }
}

async fn read_frame(
    reader: &mut (impl AsyncRead + Unpin),
    address: &str,
    api: &'static str,
    allowed: usize,
    received_bytes: &AtomicUsize,
) -> Result<Bytes, Fault> {
    let claimed = reader.read_i32().await.map_err(|source| Fault::Io(api, source))?;
    let Some(length) = usize::try_from(claimed).ok().filter(|length| (4..=allowed).contains(length)) else {
        let (address, claimed) = (address.to_owned(), i64::from(claimed));
        return Err(Fault::Other(ClientError::ResponseSize { address, api, claimed, allowed }));
    };
    let mut body = BytesMut::new();
    while body.len() < length {
        let room = length - body.len();
        // What is reserved stays within what has arrived.
        body.reserve(room.min(body.len().max(READ_STEP_BYTES)));
        match (&mut *reader).take(room as u64).read_buf(&mut body).await {
            Ok(0) => return Err(Fault::Io(api, io::ErrorKind::UnexpectedEof.into())),
            Ok(bytes) => _ = received_bytes.fetch_add(bytes, Ordering::Relaxed),
            Err(source) => return Err(Fault::Io(api, source)),
        }
    }
    Ok(body.freeze())
}
