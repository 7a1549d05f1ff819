//! PURE: one ACL and its parts.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use ipnet::IpNet;

pub const CLUSTER_NAME: &str = "kafka-cluster";
/// As a literal name: all resources of a type. As a host: all addresses.
pub const WILDCARD: &str = "*";
pub const EVERYBODY: &str = "User:*";
/// The principal of a client without credentials.
pub const ANONYMOUS: &str = "User:ANONYMOUS";
/// Bounds the memory of an ACL, and the depth of the tree of prefixes.
const LONGEST_TEXT_BYTES: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadAcl {
    #[error("{code} is not the code of a single {part}")]
    Code { part: &'static str, code: i8 },
    #[error("{text:?} is no {part}: use one of {allowed}")]
    Word { part: &'static str, text: String, allowed: String },
    #[error("the resource CLUSTER has only the name {CLUSTER_NAME}")]
    ClusterName,
    #[error("the name of the resource is empty: use * for all resources of a type")]
    EmptyName,
    #[error("the principal {0:?} has no colon: write User:NAME")]
    Principal(Arc<str>),
    #[error("{0:?} is no host: use *, an address, or a network such as 10.0.0.0/8")]
    Host(Arc<str>),
    #[error("a name, a principal and a host may each have at most {LONGEST_TEXT_BYTES} bytes")]
    TooLong,
}

/// An enum with Kafka's codes and names.
macro_rules! part {
    ($type:ident, $part:literal: $($value:ident $code:literal $name:literal),* $(,)?) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $type {
            $($value = $code,)*
        }

        impl $type {
            pub const VALUES: &[$type] = &[$($type::$value,)*];

            pub fn code(self) -> i8 {
                self as i8
            }

            pub fn name(self) -> &'static str {
                match self {
                    $($type::$value => $name,)*
                }
            }

            pub fn from_code(code: i8) -> Result<$type, BadAcl> {
                match code {
                    $($code => Ok($type::$value),)*
                    _ => Err(BadAcl::Code { part: $part, code }),
                }
            }
        }

        impl FromStr for $type {
            type Err = BadAcl;

            /// `ALTER_CONFIGS`, `AlterConfigs` and `alter-configs` are the same word.
            fn from_str(text: &str) -> Result<$type, BadAcl> {
                let found = $type::VALUES.iter().find(|value| letters(value.name()).eq(letters(text)));
                found.copied().ok_or_else(|| BadAcl::Word {
                    part: $part,
                    text: text.to_owned(),
                    allowed: [$($name),*].join(", "),
                })
            }
        }
    };
}

fn letters(word: &str) -> impl Iterator<Item = u8> {
    word.bytes().filter(|byte| !b"_-".contains(byte)).map(|byte| byte.to_ascii_uppercase())
}

part!(ResourceType, "resource type":
    Topic 2 "TOPIC", Group 3 "GROUP", Cluster 4 "CLUSTER", TransactionalId 5 "TRANSACTIONAL_ID",
    DelegationToken 6 "DELEGATION_TOKEN", User 7 "USER", Mirror 120 "MIRROR");
part!(Pattern, "pattern type": Literal 3 "LITERAL", Prefixed 4 "PREFIXED");
part!(Permission, "permission": Deny 2 "DENY", Allow 3 "ALLOW");
part!(Operation, "operation":
    All 2 "ALL", Read 3 "READ", Write 4 "WRITE", Create 5 "CREATE", Delete 6 "DELETE", Alter 7 "ALTER",
    Describe 8 "DESCRIBE", ClusterAction 9 "CLUSTER_ACTION", DescribeConfigs 10 "DESCRIBE_CONFIGS",
    AlterConfigs 11 "ALTER_CONFIGS", IdempotentWrite 12 "IDEMPOTENT_WRITE", CreateTokens 13 "CREATE_TOKENS",
    DescribeTokens 14 "DESCRIBE_TOKENS", TwoPhaseCommit 15 "TWO_PHASE_COMMIT");

impl ResourceType {
    /// Applications use these. The other types belong to administrators and nodes.
    pub fn is_about_data(self) -> bool {
        matches!(self, Self::Topic | Self::Group | Self::TransactionalId)
    }

    /// Whether the operation can change the cluster or a mirror, or shows credentials. CREATE on the cluster does,
    /// because it also creates mirrors.
    pub fn is_administered_by(self, operation: Operation) -> bool {
        use Operation::{Describe, DescribeConfigs, IdempotentWrite};
        !self.is_about_data() && !matches!(operation, Describe | DescribeConfigs | IdempotentWrite)
    }

    /// The operations that have a meaning for resources of this type.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[Read, CreateTokens, DescribeTokens],
            Self::Mirror => &[Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        }
    }
}

/// What a request wants to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
    /// The ACLs of the cluster count for each mirror too, because Kafka's tools do not know this type.
    Mirror(&'a str),
    /// The credentials of a principal, such as `User:alice`.
    User(&'a str),
}

impl<'a> Resource<'a> {
    pub fn parts(self) -> (ResourceType, &'a str) {
        match self {
            Resource::Topic(name) => (ResourceType::Topic, name),
            Resource::Group(name) => (ResourceType::Group, name),
            Resource::Cluster => (ResourceType::Cluster, CLUSTER_NAME),
            Resource::TransactionalId(name) => (ResourceType::TransactionalId, name),
            Resource::Mirror(name) => (ResourceType::Mirror, name),
            Resource::User(principal) => (ResourceType::User, principal),
        }
    }
}

/// The addresses that an ACL holds for. The text stays as the operator wrote it, because tools compare texts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host {
    text: Arc<str>,
    addresses: Addresses,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Addresses {
    All,
    Network(IpNet),
    /// Kafka accepts the name of a machine, and never resolves that name.
    None,
}

impl Host {
    pub fn new(text: &str) -> Host {
        let network = text
            .parse::<IpAddr>()
            .map(|address| IpNet::from(address.to_canonical()))
            .or_else(|_| text.parse());
        let addresses = match network {
            _ if text == WILDCARD => Addresses::All,
            // Such a client counts as a client of IPv4, so this network would contain nobody.
            Ok(IpNet::V6(network)) if network.addr().to_ipv4_mapped().is_some() => Addresses::None,
            Ok(network) => Addresses::Network(network),
            Err(_) => Addresses::None,
        };
        Host { text: text.into(), addresses }
    }

    pub fn text(&self) -> &Arc<str> {
        &self.text
    }

    /// `None`: the host is `*`, or contains nobody.
    pub fn first_address(&self) -> Option<IpAddr> {
        if let Addresses::Network(network) = &self.addresses { Some(network.network()) } else { None }
    }

    pub fn contains_nobody(&self) -> bool {
        self.addresses == Addresses::None
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        match &self.addresses {
            Addresses::All => true,
            Addresses::Network(network) => network.contains(&address.to_canonical()),
            Addresses::None => false,
        }
    }
}

/// The order of the fields is the order of listings. Within one resource, the index searches by principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub resource_type: ResourceType,
    pub name: Arc<str>,
    pub pattern: Pattern,
    pub principal: Arc<str>,
    pub host: Host,
    pub operation: Operation,
    pub permission: Permission,
}

impl Acl {
    /// For exactly this resource, from all hosts.
    pub fn allow(principal: &str, operation: Operation, resource: Resource<'_>) -> Acl {
        let (resource_type, name) = resource.parts();
        Acl {
            resource_type,
            name: name.into(),
            pattern: Pattern::Literal,
            principal: principal.into(),
            host: Host::new(WILDCARD),
            operation,
            permission: Permission::Allow,
        }
    }

    pub fn deny(principal: &str, operation: Operation, resource: Resource<'_>) -> Acl {
        Acl { permission: Permission::Deny, ..Acl::allow(principal, operation, resource) }
    }

    pub fn texts(&self) -> [&str; 3] {
        [&self.name, &self.principal, &self.host.text]
    }

    /// Whether the ACL may be created.
    pub fn check(&self) -> Result<(), BadAcl> {
        let host = &self.host.text;
        if self.texts().iter().any(|text| text.len() > LONGEST_TEXT_BYTES) {
            Err(BadAcl::TooLong)
        } else if self.resource_type == ResourceType::Cluster && &*self.name != CLUSTER_NAME {
            Err(BadAcl::ClusterName)
        } else if self.name.is_empty() {
            Err(BadAcl::EmptyName)
        } else if !self.principal.contains(':') {
            Err(BadAcl::Principal(self.principal.clone()))
        } else if host.is_empty() || (host.contains('/') && self.host.contains_nobody()) {
            Err(BadAcl::Host(host.clone()))
        } else {
            Ok(())
        }
    }

    pub fn is_for_all_names(&self) -> bool {
        self.pattern == Pattern::Literal && &*self.name == WILDCARD
    }

    pub fn fits_name(&self, name: &str) -> bool {
        match self.pattern {
            Pattern::Literal => &*self.name == name || self.is_for_all_names(),
            Pattern::Prefixed => name.starts_with(&*self.name),
        }
    }

    pub fn fits_operation(&self, asked: Operation) -> bool {
        use Operation::*;
        let included = matches!(
            (self.operation, asked),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        );
        self.operation == asked || self.operation == All || (included && self.permission == Permission::Allow)
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [name, principal, host] = self.texts().map(str::escape_debug);
        let (permission, operation) = (self.permission.name(), self.operation.name());
        let (kind, pattern) = (self.resource_type.name(), self.pattern.name());
        write!(formatter, "{permission} {principal} from {host} {operation} on {kind}:{pattern}:{name}")
    }
}
