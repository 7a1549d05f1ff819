//! A client that logs in frame by frame, and may break any rule.

pub mod as_kafka;
mod issuer;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use common::security::sasl::{ClientLogin, ClientStep, Credentials, Mechanism};
use protocol::message::ApiRequest;
use protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use protocol::{decode_response, encode_request};

pub use self::issuer::{Issuer, bearer_message, claims};
use crate::client::text;
use crate::cluster::Cluster;
use crate::http;
use crate::raw::{self, Answer, RawConnection};
use crate::secured::password;

/// Below the 30 s after which a broker closes a connection without a login anyway.
pub const PATIENCE: Duration = Duration::from_secs(25);
/// SASL_AUTHENTICATION_FAILED.
pub const REFUSED: i16 = 58;

pub struct Talk {
    pub raw: RawConnection,
    /// Version 0 of the handshake, and tokens without headers.
    pub bare: bool,
    /// All tokens that this client has sent.
    pub tokens: Vec<Vec<u8>>,
}

impl Talk {
    pub async fn open(address: &str) -> Result<Talk> {
        Ok(Talk { raw: RawConnection::open(address).await?, bare: false, tokens: Vec::new() })
    }

    pub async fn after_handshake(address: &str, mechanism: Mechanism) -> Result<Talk> {
        let mut talk = Talk::open(address).await?;
        talk.handshake(mechanism).await?;
        Ok(talk)
    }

    pub async fn logged_in(address: &str, mechanism: Mechanism, user: &str) -> Result<Talk> {
        let mut talk = Talk::open(address).await?;
        let last = talk.log_in(mechanism, user, &password(user)).await?;
        ensure!(last.error_code == 0, "{user} with {mechanism}: {last:?}");
        Ok(talk)
    }

    pub async fn send<R: ApiRequest>(&mut self, request: R, version: i16) -> Result<()> {
        self.raw.send(&encode_request(&request.into(), version, 1, Some("talk"))?).await;
        Ok(())
    }

    pub async fn receive<R: ApiRequest>(&mut self, version: i16) -> Result<R::Response> {
        let frame = self.frame().await.with_context(|| R::KEY.name())?;
        R::Response::try_from(decode_response(R::KEY, version, frame)?.1).map_err(|key| anyhow!("{key:?}"))
    }

    pub async fn ask<R: ApiRequest>(&mut self, request: R, version: i16) -> Result<R::Response> {
        self.send(request, version).await?;
        self.receive::<R>(version).await
    }

    pub async fn handshake(&mut self, mechanism: Mechanism) -> Result<()> {
        let response = self.ask(handshake(mechanism.name()), i16::from(!self.bare)).await?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(())
    }

    pub async fn token(&mut self, token: &[u8]) -> Result<SaslAuthenticateResponse> {
        self.tokens.push(token.to_vec());
        if !self.bare {
            return self.ask(authenticate(token), 2).await;
        }
        self.raw.send(&raw::frame(token)).await;
        Ok(SaslAuthenticateResponse::default().with_auth_bytes(self.frame().await?))
    }

    /// Returns the server's last answer.
    pub async fn log_in(
        &mut self,
        mechanism: Mechanism,
        user: &str,
        password: &str,
    ) -> Result<SaslAuthenticateResponse> {
        self.handshake(mechanism).await?;
        let credentials = Credentials::new(user, password);
        let (mut login, mut token) = ClientLogin::begin(mechanism, &credentials, "nonce")?;
        loop {
            let answer = self.token(&token).await?;
            if answer.error_code != 0 {
                return Ok(answer);
            }
            match login.receive(&answer.auth_bytes)? {
                ClientStep::Done => return Ok(answer),
                ClientStep::Stretch(stretch) => token = login.prove(&stretch.run(&credentials))?,
            }
        }
    }

    pub async fn expect_service(&mut self) -> Result<()> {
        let response = self.ask(MetadataRequest::default(), 12).await?;
        ensure!(!response.brokers.is_empty(), "{response:?}");
        Ok(())
    }

    pub async fn expect_close(&mut self) -> Result<()> {
        let answer = self.raw.answer(PATIENCE).await?;
        ensure!(answer == Answer::Closed, "expected the end of the connection, got {answer:?}");
        Ok(())
    }

    /// The server must refuse this token and close the connection.
    pub async fn expect_refusal(&mut self, token: &[u8]) -> Result<SaslAuthenticateResponse> {
        let answer = self.token(token).await?;
        ensure!(answer.error_code == REFUSED, "{}: {answer:?}", token.escape_ascii());
        self.expect_close().await?;
        Ok(answer)
    }

    async fn frame(&mut self) -> Result<Bytes> {
        match self.raw.answer(PATIENCE).await? {
            Answer::Frame(frame) => Ok(frame.into()),
            other => bail!("expected an answer, got {other:?}"),
        }
    }
}

pub fn handshake(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(text(mechanism))
}

pub fn authenticate(token: &[u8]) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(Bytes::copy_from_slice(token))
}

/// The sum of the node's metrics whose line holds this text.
pub async fn counted(cluster: &Cluster, node: i32, part: &str) -> Result<u64> {
    let page = http::get(&cluster.metrics_address(node), "/metrics").await?.body;
    let lines = page.lines().filter(|line| line.contains(part));
    Ok(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}
