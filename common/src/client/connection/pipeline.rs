//! Many requests in one call. A node works them off in order, so together they cost one round trip.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use protocol::{Request, Response};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::time::Instant;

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
        if let Some(renewal) = self.renewal.take_if(|renewal| renewal.due <= Instant::now()) {
            self.log_in(renewal.applicant, timeout).await?;
        }
        if self.broken {
            return Err(ClientError::Broken { address: self.address.clone() });
        }
        // Until the last answer is here; a dropped future leaves it set.
        self.broken = true;
        let first_id = self.next_correlation_id;
        let id_of = move |index: usize| first_id.wrapping_add(index as i32) & i32::MAX;
        self.next_correlation_id = id_of(requests.len());
        let asked = Vec::from_iter(requests.iter().map(|(request, version)| (request.key(), *version)));
        let (address, client_id, allowed) = (&self.address, &self.client_id, self.max_response_bytes);
        let (reader, writer) = tokio::io::split(&mut self.stream);
        let write = async {
            let (mut writer, mut api) = (BufWriter::with_capacity(READ_STEP_BYTES, writer), "");
            for (index, (request, version)) in requests.into_iter().enumerate() {
                api = request.key().name();
                let frame = protocol::encode_request(&request, version, id_of(index), Some(client_id))
                    .map_err(|error| {
                        Fault::Other(ClientError::Encode { api, version, reason: error.to_string() })
                    })?;
                writer.write_all(&frame).await.map_err(|source| Fault::Io(api, source))?;
            }
            writer.flush().await.map_err(|source| Fault::Io(api, source))
        };
        // Meanwhile: a node reads no further request while its answer finds no room.
        let read = async {
            let (mut reader, mut answers) = (BufReader::new(reader), Vec::with_capacity(asked.len()));
            for (index, (key, version)) in asked.into_iter().enumerate() {
                let (api, expected) = (key.name(), id_of(index));
                let late = |_| Fault::Other(ClientError::Timeout { address: address.clone(), api, timeout });
                let frame = read_frame(&mut reader, address, api, allowed);
                let body = tokio::time::timeout(timeout, frame).await.map_err(late)??;
                let (received, answer) = protocol::decode_response(key, version, body).map_err(|error| {
                    let (address, reason) = (address.clone(), error.to_string());
                    Fault::Other(ClientError::Decode { address, api, version, reason })
                })?;
                if received != expected {
                    let address = address.clone();
                    return Err(Fault::Other(ClientError::Correlation { address, expected, received }));
                }
                answers.push(answer);
            }
            Ok(answers)
        };
        let outcome = futures::future::try_join(write, read).await;
        self.broken = outcome.is_err();
        match outcome {
            Ok(((), answers)) => Ok(answers),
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
            Ok(_) => {}
            Err(source) => return Err(Fault::Io(api, source)),
        }
    }
    Ok(body.freeze())
}
