//! Authorizes each gRPC call before anything reads its body. `control::channel` says which node may make which call.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use common::network::grpc::BARRED_KEY;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::metadata::MetadataValue;
use tonic::service::Routes;

use super::ApiContext;
use super::connection::Connection;
use crate::control::channel::{self, Denial};

#[derive(Clone)]
pub struct Door {
    pub routes: Routes,
    pub context: Arc<ApiContext>,
}

impl Door {
    /// Gives the handler of an admitted call its `Peer`.
    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status> {
        let connection = request.extensions().get::<Connection>();
        let connection = connection.ok_or_else(|| Status::internal("the call has no connection"))?;
        let (peer, path) = (connection.peer.clone(), request.uri().path());
        if let Err(denial) = channel::check_call(&self.context.image(), &peer, path) {
            // Each new broker asks for the metadata while its registration is on the way.
            if !matches!(denial, Denial::NotRegistered(_)) {
                self.context.transport.note_refusal(connection.address, &format!("{path:.80}: {denial}"));
            }
            return Err(status(&denial));
        }
        request.extensions_mut().insert(peer);
        Ok(())
    }
}

/// Never PERMISSION_DENIED: that code tells a broker that it has reached another cluster.
fn status(denial: &Denial) -> Status {
    let message = denial.to_string();
    match denial {
        Denial::NoRule => Status::unimplemented(message),
        // This controller may be behind the others.
        Denial::NotRegistered(_) => Status::unavailable(message),
        Denial::NoNode(_) | Denial::Role(_) => Status::unauthenticated(message),
        Denial::Barred(_) => {
            let mut status = Status::unauthenticated(message);
            status.metadata_mut().insert(BARRED_KEY, MetadataValue::from_static("1"));
            status
        }
    }
}

impl Service<Request<Body>> for Door {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<Request<Body>>::poll_ready(&mut self.routes, cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        match self.admit(&mut request) {
            Ok(()) => Box::pin(self.routes.call(request)),
            Err(status) => Box::pin(std::future::ready(Ok(status.into_http::<Body>()))),
        }
    }
}
