//! One request without its body.

use std::sync::Arc;

use bytes::Bytes;
use protocol::{ApiSpec, DecodeError, Request, RequestHeader};

use super::session::Session;
use super::{Authorizer, long_names};
use crate::metadata::MetadataImage;

/// What every handler is given beside the request's body.
#[derive(Clone, Debug)]
pub struct Call {
    pub session: Arc<Session>,
    pub header: RequestHeader,
    pub spec: &'static ApiSpec,
    /// The metadata at the moment when the request came, so that an answer speaks of one moment. A handler that has
    /// waited for a change loads a newer image.
    pub image: Arc<MetadataImage>,
    /// `None`: the node checks no rights.
    pub authorizer: Option<Arc<Authorizer>>,
}

impl Call {
    pub fn version(&self) -> i16 {
        self.header.api_version
    }

    /// The listener whose addresses the client is told.
    pub fn listener(&self) -> &str {
        self.session.told_listener()
    }

    pub fn decode(&self, body: Bytes) -> Result<Request, DecodeError> {
        let request = protocol::decode_request(self.spec.key, self.version(), body)?;
        long_names::check(&request)?;
        Ok(request)
    }
}
