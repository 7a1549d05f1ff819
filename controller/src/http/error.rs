//! The one form of all refusals, and the HTTP status for each of Kafka's error codes.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use common::network::http::text_of;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::reason::sentences::with_http_fields;
use protocol::ErrorCode;
use protocol::outcome::first_error;
use serde::Serialize;
use utoipa::ToSchema;

use super::{MAX_BODY_BYTES, advice};

/// A message of axum can quote the request.
const LONGEST_MESSAGE_BYTES: usize = 4 << 10;

#[derive(Debug, Serialize, ToSchema)]
pub struct ApiError {
    #[serde(skip)]
    pub status: StatusCode,
    /// Kafka's name of the error, such as `UNKNOWN_MIRROR`.
    error: String,
    /// A reason code, if the state of the mirror is the cause.
    reason: Option<String>,
    /// The topic that the refusal is about.
    topic: Option<String>,
    /// For people.
    pub message: String,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError {
            status: status_of(code),
            error: code.name().to_owned(),
            reason: None,
            topic: None,
            message: message.into(),
        }
    }

    pub fn invalid(message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::InvalidRequest, message)
    }

    pub fn with_status(self, status: StatusCode) -> ApiError {
        ApiError { status, ..self }
    }

    /// The request is well formed, and may pass in another state of the mirror.
    pub fn with_reason(self, code: &str) -> ApiError {
        let status = if self.status == StatusCode::BAD_REQUEST { StatusCode::CONFLICT } else { self.status };
        let message = advice::text_for_name(code, &self.message).unwrap_or(self.message);
        ApiError { status, reason: Some(code.to_owned()), message, ..self }
    }

    pub fn is(&self, code: ErrorCode) -> bool {
        self.error == code.name()
    }
}

fn status_of(code: ErrorCode) -> StatusCode {
    use ErrorCode as E;
    match code {
        E::InvalidRequest | E::InvalidConfig | E::InvalidMirrorName | E::InvalidTopicException => {
            StatusCode::BAD_REQUEST
        }
        E::SaslAuthenticationFailed => StatusCode::UNAUTHORIZED,
        E::ClusterAuthorizationFailed
        | E::MirrorAuthorizationFailed
        | E::TopicAuthorizationFailed
        | E::GroupAuthorizationFailed => StatusCode::FORBIDDEN,
        E::UnknownMirror
        | E::GroupIdNotFound
        | E::UnknownTopicOrPartition
        | E::UnknownTopicId
        | E::ResourceNotFound => StatusCode::NOT_FOUND,
        E::UnknownServerError => StatusCode::INTERNAL_SERVER_ERROR,
        E::InconsistentTopicId => StatusCode::CONFLICT,
        _ if code.retriable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    }
}

pub fn check(response: &protocol::Response) -> Result<(), ApiError> {
    let Some((code, message)) = first_error(response) else { return Ok(()) };
    let code = ErrorCode::from_peer(code);
    let mut error = ApiError::new(code, with_http_fields(message.as_deref().unwrap_or(code.message())));
    let reason = match response {
        protocol::Response::StartMirrorOperation(response) => {
            error.topic = response.refused_topic.as_deref().map(str::to_owned);
            response.reason_code.as_deref()
        }
        protocol::Response::CancelMirrorOperation(response) => response.reason_code.as_deref(),
        protocol::Response::ControlMirror(response) => response.reason_code.as_deref(),
        protocol::Response::AlterSiteRole(_) if code == ErrorCode::PolicyViolation => {
            Some(ReasonCode::TwoProductionSites.name())
        }
        _ => None,
    };
    Err(match reason {
        Some(reason) => error.with_reason(reason),
        None => error,
    })
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let advice = match self.status {
            StatusCode::UNAUTHORIZED => {
                Some([(header::WWW_AUTHENTICATE, r#"Basic realm="kagami", Bearer realm="kagami""#)])
            }
            StatusCode::SERVICE_UNAVAILABLE => Some([(header::RETRY_AFTER, "1")]),
            _ => None,
        };
        (self.status, advice, Json(self)).into_response()
    }
}

/// Gives the refusals of axum the same form. No cache may keep an answer.
pub async fn as_json(mut response: Response) -> Response {
    let status = response.status();
    if status.is_client_error()
        && text_of(response.headers(), header::CONTENT_TYPE) != Some("application/json")
    {
        let told =
            axum::body::to_bytes(response.into_body(), LONGEST_MESSAGE_BYTES).await.unwrap_or_default();
        let message = match status {
            StatusCode::PAYLOAD_TOO_LARGE => format!("a body may have at most {MAX_BODY_BYTES} bytes"),
            _ if told.is_empty() => format!("{status}: GET /v1/openapi.json describes the API"),
            _ => String::from_utf8_lossy(&told).into_owned(),
        };
        response = ApiError::invalid(message).with_status(status).into_response();
    }
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// People read the answers in terminals. JSON itself escapes only some of the characters that steer a terminal.
pub async fn escape_invisible(response: Response) -> Response {
    let (mut head, body) = response.into_parts();
    let Ok(json) = axum::body::to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let body = match common::words::visible(&String::from_utf8_lossy(&json)) {
        std::borrow::Cow::Borrowed(_) => json.clone(),
        std::borrow::Cow::Owned(escaped) => {
            head.headers.remove(header::CONTENT_LENGTH);
            escaped.into()
        }
    };
    Response::from_parts(head, axum::body::Body::from(body))
}
