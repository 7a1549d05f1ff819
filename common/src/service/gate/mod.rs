//! The check of rights between a decoded request and its handler, by the API's row in `protocol::rights`.
//!
//! The check comes before the handler looks at anything. So a denial never tells whether a resource exists.

use std::borrow::Cow;

use protocol::outcome::refuse;
use protocol::rights::{Kind, Need, NoList, Verb, all_named, join, split_off};
use protocol::{ErrorCode, Request, Response};

use super::Call;
use crate::names::is_client_id_of_a_broker;
use crate::security::acl::{Operation, Resource};

/// In a field of authorized operations: the client did not ask.
const NOT_ASKED: i32 = i32::MIN;

/// A request that may go to its handler.
pub struct Admitted<'a> {
    /// For the handler. If a broker asks for its own work, this call has every right.
    pub call: Cow<'a, Call>,
    refusals: Vec<Response>,
}

impl Admitted<'_> {
    /// Adds the denied items to the handler's response.
    pub fn complete(self, mut response: Response) -> Response {
        self.refusals.into_iter().for_each(|refusal| join(&mut response, refusal));
        response
    }
}

/// The right that a client lacks.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("Authorization failed: the client needs {0} on the {1}")]
pub struct Denied(pub Verb, pub Kind);

impl Denied {
    pub fn code(self) -> ErrorCode {
        self.1.denial()
    }

    /// `None`: the API has no refusal, and the node closes the connection.
    pub fn refuse(self, call: &Call, request: &Request) -> Option<Response> {
        refuse(request, call.version(), self.code(), Some(&self.to_string()))
    }
}

/// Takes the denied items out of the request. An error refuses the whole request.
pub fn admit<'a>(call: &'a Call, request: &mut Request) -> Result<Admitted<'a>, Denied> {
    let mut admitted = Admitted { call: Cow::Borrowed(call), refusals: Vec::new() };
    if !call.checks_rights() {
        return Ok(admitted);
    }
    for need in call.spec.needs.ok_or(Denied(Verb::ClusterAction, Kind::Cluster))? {
        match *need {
            Need::Whole(verb, kind) => {
                if !all_named(request, kind, &|name| call.require(verb, kind, name).is_ok()) {
                    return Err(Denied(verb, kind));
                }
            }
            Need::Each(verb, kind) => {
                let denied = Denied(verb, kind);
                let items = split_off(request, kind, &|name| call.require(verb, kind, name).is_ok());
                let items = items.map_err(|NoList| denied)?;
                admitted.refusals.extend(items.and_then(|items| denied.refuse(call, &items)));
            }
            Need::ClusterSuffices(verb) if call.may_quietly(operation(verb), Resource::Cluster) => break,
            Need::BrokerSuffices if call.is_from_a_broker() => {
                admitted.call.to_mut().authorizer = None;
                break;
            }
            Need::ClusterSuffices(_) | Need::BrokerSuffices | Need::Handler(_) => {}
        }
    }
    Ok(admitted)
}

impl Call {
    /// As `may`, with the error for the client. The cluster needs no name.
    pub fn require(&self, verb: Verb, kind: Kind, name: &str) -> Result<(), Denied> {
        let resource = match kind {
            Kind::Topic | Kind::DeadLetterTopic => Resource::Topic(name),
            Kind::Group => Resource::Group(name),
            Kind::Cluster | Kind::ClusterOfCopiedOffsets => Resource::Cluster,
            Kind::TransactionalId => Resource::TransactionalId(name),
            Kind::Mirror => Resource::Mirror(name),
        };
        if self.may(operation(verb), resource) { Ok(()) } else { Err(Denied(verb, kind)) }
    }

    /// Whether a list for this client may show the resource.
    pub fn sees(&self, resource: Resource<'_>) -> bool {
        self.may_quietly(Operation::Describe, resource)
    }

    /// Any client can name the node and can copy a broker's client id. With an authorizer, only the right is a proof.
    pub fn is_from_a_broker(&self) -> bool {
        self.session.is_meant_for_this_node()
            && self.header.client_id.as_deref().is_some_and(is_client_id_of_a_broker)
            && self.may_quietly(Operation::ClusterAction, Resource::Cluster)
    }

    /// The value for a response's field of authorized operations (KIP-430).
    pub fn operations_if(&self, is_asked: bool, resource: Resource<'_>) -> i32 {
        match resource {
            _ if !is_asked => NOT_ASKED,
            Resource::Cluster if !self.sees(resource) => 0,
            _ => self.authorized_operations(resource),
        }
    }
}

fn operation(verb: Verb) -> Operation {
    match verb {
        Verb::Read => Operation::Read,
        Verb::Write => Operation::Write,
        Verb::Create => Operation::Create,
        Verb::Delete => Operation::Delete,
        Verb::Alter => Operation::Alter,
        Verb::Describe => Operation::Describe,
        Verb::ClusterAction => Operation::ClusterAction,
        Verb::DescribeConfigs => Operation::DescribeConfigs,
        Verb::AlterConfigs => Operation::AlterConfigs,
    }
}
