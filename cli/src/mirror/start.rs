//! Starts a change of a mirror: as a stored operation, or as a plain request if the cluster is too old to store one.

use super::direct_requests;
use crate::admin::operation::{Operation, stores_operations};
use crate::failure::Failure;
use crate::session::Session;

impl Operation {
    /// When this returns, the leaders may still have their cuts and releases to make.
    pub async fn start(self, session: &mut Session) -> Result<(), Failure> {
        if !stores_operations(session).await? {
            return self.send_as_older_request(session).await;
        }
        self.start_stored(session).await.map(drop)
    }

    pub async fn send_as_older_request(self, session: &mut Session) -> Result<(), Failure> {
        Box::pin(direct_requests::send(session, self)).await.map_err(session.open_end())
    }
}
