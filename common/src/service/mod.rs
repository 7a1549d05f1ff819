//! Kafka's protocol on a listener, the same for brokers and controllers: from a frame to its answer.
//!
//! `dispatch` reads the header, checks the version, answers ApiVersions, and hands everything else to the node's
//! `Service` with a `Call`, which says who asks. It also encodes the response, counts the request, and logs why it
//! closes a connection. On a SASL listener, `login` (authentication) sees each frame first. A *right* is a permission.

pub mod api_versions;
mod authorizer;
mod call;
mod dispatch;
pub mod forwarding;
pub mod gate;
mod key_files;
pub mod login;
mod long_names;
pub mod mirror_states;
mod quota;
pub mod refusals;
pub mod repeats;
mod session;
mod slow;

use std::future::Future;
use std::sync::Arc;

use protocol::{ApiSpec, DecodeError, Response};

pub use self::key_files::check_key_files;
pub use authorizer::Authorizer;
pub use call::Call;
pub use dispatch::Dispatcher;
pub use login::Logins;
pub use quota::{FetchAllowance, Ledger, Quotas};
pub use session::{Caller, ClientSoftware, DoubtfulBatches, Principal, Session};

use crate::metadata::MetadataImage;
use crate::network::{Chunk, Frame};
use crate::process::telemetry::RequestMetrics;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Broker,
    Controller,
}

impl Role {
    pub fn serves(self, spec: &ApiSpec) -> bool {
        match self {
            Role::Broker => spec.broker,
            Role::Controller => spec.controller,
        }
    }
}

/// The node that answers.
#[derive(Debug)]
pub struct Node {
    pub role: Role,
    pub id: i32,
    pub cluster_id: Arc<str>,
    pub metrics: RequestMetrics,
    pub quotas: Quotas,
    pub logins: Logins,
    /// `None`: the node checks no rights.
    pub authorizer: Option<Arc<Authorizer>>,
}

/// What becomes of a request.
#[derive(Debug)]
pub enum Answer {
    /// `dispatch` encodes it in the version of the request.
    Response(Response),
    /// A response that is encoded already, with its header.
    Chunks(Vec<Chunk>),
    /// The client does not wait for a response: Produce with acks=0.
    Nothing,
    /// The connection is closed for this reason, as Kafka does where a request cannot be answered.
    Close(String),
}

impl From<DecodeError> for Answer {
    fn from(error: DecodeError) -> Answer {
        Answer::Close(format!("malformed request: {error}"))
    }
}

/// The handlers of a node.
pub trait Service: Send + Sync + 'static {
    fn node(&self) -> &Node;

    fn image(&self) -> Arc<MetadataImage>;

    /// `None`: the node does not count its refusals.
    fn refusals(&self) -> Option<&Arc<refusals::Refusals>> {
        None
    }

    /// Whether the client should use another cluster for everything.
    fn sends_away(&self, _call: &Call) -> bool {
        false
    }

    /// `dispatch` polls this future as soon as it has the frame. The requests of one connection therefore reach the
    /// logs in their order, as long as a handler does so before it first waits.
    fn answer(&self, call: &Call, frame: Frame) -> impl Future<Output = Answer> + Send;
}
