//! Authenticates each HTTP request before its body is read, and refuses requests from web pages of another origin.

use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use common::config::controller::AdminListener;
use common::network::http::{HttpPeer, text_of};
use common::security::http_headers::{host_name, is_loopback};
use common::service::{Caller, Principal};
use protocol::ErrorCode;

use super::Client;
use super::error::ApiError;
use crate::api::ApiContext;

pub struct Door {
    pub context: Arc<ApiContext>,
    pub listener: AdminListener,
}

pub async fn guard(
    State(door): State<Arc<Door>>,
    Extension(peer): Extension<HttpPeer>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let headers = request.headers();
    door.check_place(headers).map_err(|why| ApiError::invalid(why).with_status(StatusCode::FORBIDDEN))?;
    let caller = door.log_in(peer, headers).await?;
    check_nothing_is_ignored(&request).map_err(ApiError::invalid)?;
    request.extensions_mut().insert(Client { context: door.context.clone(), caller });
    Ok(next.run(request).await)
}

/// A change must not happen because `dry_run` stands where no route reads it.
fn check_nothing_is_ignored(request: &Request) -> Result<(), &'static str> {
    let (method, uri) = (request.method(), request.uri());
    let reads_query = match Vec::from_iter(uri.path().split('/'))[..] {
        ["", "v1", "operations", _] | ["", "v1", "mirrors", _, "groups" | "source-topics"] => {
            method.is_safe()
        }
        ["", "v1", "remote", "points"] => method.is_safe(),
        ["", "v1", "mirrors", _] => method == Method::DELETE,
        _ => false,
    };
    if uri.query().is_some() && !reads_query {
        return Err("this route takes no query parameters");
    }
    Ok(())
}

impl Door {
    /// Any page in an operator's browser can send requests here, and the browser adds a login that it knows.
    fn check_place(&self, headers: &HeaderMap) -> Result<(), &'static str> {
        let host = text_of(headers, header::HOST).unwrap_or_default();
        if !self.listener.is_secured && !is_loopback(host_name(host)) {
            return Err(
                "without TLS and authentication, the header Host must name localhost or a loopback address",
            );
        }
        let scheme = if self.listener.like.security_protocol.uses_tls() { "https" } else { "http" };
        let site = text_of(headers, HeaderName::from_static("sec-fetch-site"));
        if text_of(headers, header::ORIGIN).is_some_and(|origin| origin != format!("{scheme}://{host}"))
            || !matches!(site, None | Some("none" | "same-origin"))
        {
            return Err("the request comes from a page of another origin");
        }
        Ok(())
    }

    async fn log_in(&self, peer: HttpPeer, headers: &HeaderMap) -> Result<Caller, ApiError> {
        let principal = peer.user.as_deref().map_or_else(Principal::anonymous, Principal::user);
        let caller =
            Caller { principal, address: peer.address, listener: self.listener.like.name.as_str().into() };
        if !self.listener.like.security_protocol.uses_sasl() {
            return Ok(caller);
        }
        let refused = |why: &str| ApiError::new(ErrorCode::SaslAuthenticationFailed, why);
        let given = text_of(headers, header::AUTHORIZATION);
        let given =
            given.ok_or_else(|| refused("authenticate with the header Authorization: Basic or Bearer"))?;
        let image = self.context.image();
        if image.cluster_id.is_none() {
            return Err(ApiError::new(
                ErrorCode::NotController,
                "this controller has not loaded its users yet",
            ));
        }
        let user = self.context.node.logins.check_header(&caller, given, &image).await;
        user.ok_or_else(|| refused("invalid user name, password or token"))
    }
}
