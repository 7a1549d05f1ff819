//! Asks who listens at an address: at the first start, and wherever something depends on who is there now. Each
//! question has a connection of its own, because an old one may lead to a process that is gone.

use std::time::Duration;

use common::network::grpc::{DialError, Transport, endpoint};
use common::network::resolver::Deadline;
use protocol::proto::raft as wire;
use protocol::proto::raft::raft_client::RaftClient;
use tonic::Code;

use crate::config::VoterId;
use crate::identity::Incarnation;
use crate::network::from_wire;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProbeAnswer {
    pub voter: VoterId,
    pub incarnation: Incarnation,
    pub has_log: bool,
    pub founding: Vec<VoterId>,
    /// First index that its log does not have.
    pub end_index: u64,
}

/// Why there is no answer. The texts are for people.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoAnswer {
    #[error("{0}")]
    NotFound(String),
    /// A process is there, but the two sides do not agree on TLS. That process may be the controller.
    #[error("{0}")]
    NotAllowed(String),
}

pub(crate) async fn probe(
    transport: &Transport,
    address: &str,
    cluster_id: &str,
    patience: Duration,
) -> Result<ProbeAnswer, NoAnswer> {
    let asked = async {
        let endpoint = endpoint(address).map_err(|error| NoAnswer::NotFound(error.to_string()))?;
        let channel = transport.connect(&endpoint).await.map_err(|error| match error {
            DialError::Unreachable(_) => NoAnswer::NotFound("nobody listens there".to_owned()),
            DialError::LookUp(why) => NoAnswer::NotFound(why),
            DialError::Handshake(_) => NoAnswer::NotAllowed(error.to_string()),
        })?;
        let request = wire::ProbeRequest { cluster_id: cluster_id.to_owned(), sender: None };
        let answer = RaftClient::new(channel).probe(request).await;
        answer.map_err(|status| match status.code() {
            Code::Unauthenticated => NoAnswer::NotAllowed(status.message().to_owned()),
            _ => NoAnswer::NotFound(status.message().to_owned()),
        })
    };
    let answer = Deadline::after(patience).limit(asked).await;
    let answer = answer.ok_or_else(|| NoAnswer::NotFound("no answer in time".to_owned()))??.into_inner();
    if answer.cluster_id != cluster_id {
        return Err(NoAnswer::NotFound(format!("it belongs to cluster {}", answer.cluster_id)));
    }
    let voter = answer.voter.as_ref().and_then(from_wire);
    let founding: Option<Vec<VoterId>> = answer.founding.iter().map(from_wire).collect();
    match (voter, founding) {
        (Some(voter), Some(founding)) => Ok(ProbeAnswer {
            voter,
            incarnation: Incarnation(answer.incarnation),
            has_log: answer.has_log,
            founding,
            end_index: answer.end_index,
        }),
        _ => Err(NoAnswer::NotFound("its answer is malformed".into())),
    }
}
