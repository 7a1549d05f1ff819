//! The rights that each API needs: the column `ApiSpec::needs`, and the places where a request names its resources.
//!
//! This module decides nothing. `common::service::gate` walks through the needs of a request in their order.

mod parts;
mod table;

use std::fmt;

pub use self::parts::{NoList, all_named, join, split_off};
pub(crate) use self::table::needs;
use crate::error_code::ErrorCode;

/// One step of the check of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The right on every resource of this kind that the request names. A denial refuses the whole request.
    Whole(Verb, Kind),
    /// The right for each item of the request's list. The handler gets only the allowed items.
    Each(Verb, Kind),
    /// This right on the cluster replaces the later `Whole` and `Each` steps.
    ClusterSuffices(Verb),
    /// Brokers send this request for their own work. A broker with CLUSTER_ACTION needs no other right.
    BrokerSuffices,
    /// A rule that depends on the version, the metadata or the answer. The API's handler checks the rule.
    Handler(&'static str),
}

/// The operations that rows of the table ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
}

/// What a name in a request stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Topic,
    Group,
    Cluster,
    TransactionalId,
    Mirror,
    /// The topic in the value of a group's config. Brokers write to that topic for the group.
    DeadLetterTopic,
    /// The cluster, if a request marks its offsets as copied by a mirror.
    ClusterOfCopiedOffsets,
}

impl Kind {
    pub fn denial(self) -> ErrorCode {
        match self {
            Kind::Topic | Kind::DeadLetterTopic => ErrorCode::TopicAuthorizationFailed,
            Kind::Group => ErrorCode::GroupAuthorizationFailed,
            Kind::Cluster | Kind::ClusterOfCopiedOffsets => ErrorCode::ClusterAuthorizationFailed,
            Kind::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            Kind::Mirror => ErrorCode::MirrorAuthorizationFailed,
        }
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Verb::Read => "READ",
            Verb::Write => "WRITE",
            Verb::Create => "CREATE",
            Verb::Delete => "DELETE",
            Verb::Alter => "ALTER",
            Verb::Describe => "DESCRIBE",
            Verb::ClusterAction => "CLUSTER_ACTION",
            Verb::DescribeConfigs => "DESCRIBE_CONFIGS",
            Verb::AlterConfigs => "ALTER_CONFIGS",
        })
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Kind::Topic => "topic",
            Kind::Group => "group",
            Kind::Cluster => "cluster",
            Kind::TransactionalId => "transactional id",
            Kind::Mirror => "mirror",
            Kind::DeadLetterTopic => "dead-letter topic",
            Kind::ClusterOfCopiedOffsets => "cluster, for offsets with the mark of a mirror",
        })
    }
}

/// As docs/reference/rights.md shows the step.
impl fmt::Display for Need {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Need::Whole(verb, kind) => write!(formatter, "{verb} on the {kind} (whole)"),
            Need::Each(verb, kind) => write!(formatter, "{verb} on the {kind} (item)"),
            Need::ClusterSuffices(verb) => write!(formatter, "{verb} on the cluster, or else:"),
            Need::BrokerSuffices => formatter.write_str("a broker, or else:"),
            Need::Handler(rule) => formatter.write_str(rule),
        }
    }
}
