//! PURE: ACLs and filters in Kafka's messages, and the answer to DescribeAcls.

use std::sync::Arc;

use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::delete_acls_response::DeleteAclsMatchingAcl;
use protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use protocol::proto::controller::propose_mirror_request::Acl as ProposedAcl;
use protocol::{ErrorCode, StrBytes};

use super::{
    Acl, Acls, BadAcl, Filter, Host, NameFilter, Operation, Origin, Pattern, Permission, ResourceType,
};

pub const NO_AUTHORIZER: &str =
    "this node checks no permissions: set authorizer.class.name on all brokers and controllers";

const ANY: i8 = 1;
const MATCH: i8 = 2;
/// Our tagged field. In a request it asks for origins. In the answer it holds the origin of an ACL as text.
const ORIGIN_TAG: i32 = 127;
/// Our tagged field. In a request it names the cluster of a mirror. In the answer it marks each ACL that exists only as
/// a copy from that cluster.
const ASKER_TAG: i32 = 126;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Several messages have the fields of an ACL, under the same names.
macro_rules! read_acl {
    ($resource:expr, $pattern:expr, $entry:expr) => {
        Ok(Acl {
            resource_type: ResourceType::from_code($resource.resource_type)?,
            name: $resource.resource_name.as_str().into(),
            pattern: Pattern::from_code($pattern)?,
            principal: $entry.principal.as_str().into(),
            host: Host::new(&$entry.host),
            operation: Operation::from_code($entry.operation)?,
            permission: Permission::from_code($entry.permission_type)?,
        })
    };
}

macro_rules! with_resource {
    ($message:expr, $acl:expr) => {
        $message.with_resource_type($acl.resource_type.code()).with_resource_name(text(&$acl.name))
    };
}

macro_rules! entry {
    ($type:ident, $acl:expr) => {
        $type::default()
            .with_principal(text(&$acl.principal))
            .with_host(text($acl.host.text()))
            .with_operation($acl.operation.code())
            .with_permission_type($acl.permission.code())
    };
}

impl Acl {
    pub fn creation(&self) -> AclCreation {
        with_resource!(entry!(AclCreation, self), self).with_resource_pattern_type(self.pattern.code())
    }

    /// Reads the codes. `check` looks at the texts.
    pub fn of_creation(creation: &AclCreation) -> Result<Acl, BadAcl> {
        read_acl!(creation, creation.resource_pattern_type, creation)
    }

    pub fn deleted(&self) -> DeleteAclsMatchingAcl {
        with_resource!(entry!(DeleteAclsMatchingAcl, self), self).with_pattern_type(self.pattern.code())
    }

    pub fn proposed(&self) -> ProposedAcl {
        let [name, principal, host] = self.texts().map(str::to_owned);
        ProposedAcl {
            resource_type: self.resource_type.code().into(),
            name,
            pattern: self.pattern.code().into(),
            principal,
            host,
            operation: self.operation.code().into(),
            permission: self.permission.code().into(),
        }
    }

    pub fn of_proposal(proposed: &ProposedAcl) -> Result<Acl, BadAcl> {
        let code = |code: i32| i8::try_from(code).unwrap_or(i8::MAX);
        Ok(Acl {
            resource_type: ResourceType::from_code(code(proposed.resource_type))?,
            name: proposed.name.as_str().into(),
            pattern: Pattern::from_code(code(proposed.pattern))?,
            principal: proposed.principal.as_str().into(),
            host: Host::new(&proposed.host),
            operation: Operation::from_code(code(proposed.operation))?,
            permission: Permission::from_code(code(proposed.permission))?,
        })
    }

    fn of_description(resource: &DescribeAclsResource, entry: &AclDescription) -> Result<Acl, BadAcl> {
        read_acl!(resource, resource.pattern_type, entry)
    }
}

fn unless_any<T>(code: i8, read: fn(i8) -> Result<T, BadAcl>) -> Result<Option<T>, BadAcl> {
    (code != ANY).then(|| read(code)).transpose()
}

macro_rules! filter_as {
    ($type:ident, $write:ident, $read:ident) => {
        impl Filter {
            pub fn $write(&self) -> $type {
                $type::default()
                    .with_resource_type_filter(self.resource_type.map_or(ANY, ResourceType::code))
                    .with_resource_name_filter(self.name.as_deref().map(text))
                    .with_pattern_type_filter(match self.pattern {
                        NameFilter::Any => ANY,
                        NameFilter::Match => MATCH,
                        NameFilter::Exact(pattern) => pattern.code(),
                    })
                    .with_principal_filter(self.principal.as_deref().map(text))
                    .with_host_filter(self.host.as_deref().map(text))
                    .with_operation(self.operation.map_or(ANY, Operation::code))
                    .with_permission_type(self.permission.map_or(ANY, Permission::code))
            }

            pub fn $read(message: &$type) -> Result<Filter, BadAcl> {
                Ok(Filter {
                    resource_type: unless_any(message.resource_type_filter, ResourceType::from_code)?,
                    name: message.resource_name_filter.as_deref().map(Arc::from),
                    pattern: match message.pattern_type_filter {
                        ANY => NameFilter::Any,
                        MATCH => NameFilter::Match,
                        code => NameFilter::Exact(Pattern::from_code(code)?),
                    },
                    principal: message.principal_filter.as_deref().map(Arc::from),
                    host: message.host_filter.as_deref().map(Arc::from),
                    operation: unless_any(message.operation, Operation::from_code)?,
                    permission: unless_any(message.permission_type, Permission::from_code)?,
                })
            }
        }
    };
}

filter_as!(DescribeAclsRequest, listing, of_listing);
filter_as!(DeleteAclsFilter, deletion, of_deletion);

/// A cluster of Kafka ignores the question for origins.
pub fn listing_with_origins(filter: &Filter) -> DescribeAclsRequest {
    filter.listing().with_unknown_tagged_field(ORIGIN_TAG, bytes::Bytes::from_static(&[1]))
}

pub fn listing_for_mirror(own_cluster_id: &str) -> DescribeAclsRequest {
    Filter::default().listing().with_unknown_tagged_field(ASKER_TAG, own_cluster_id.to_owned().into())
}

/// The cluster of the mirror that asks.
pub fn asker(request: &DescribeAclsRequest) -> Option<&str> {
    request.unknown_tagged_fields.get(&ASKER_TAG).and_then(|id| std::str::from_utf8(id).ok())
}

#[derive(Debug)]
pub struct Listed<'a> {
    pub acl: Acl,
    /// `None`: the cluster did not tell the origin.
    pub origin: Option<&'a str>,
    /// If the asker copied this ACL back, the two clusters would keep the ACL alive for each other.
    pub came_from_asker: bool,
}

pub fn listed(response: &DescribeAclsResponse) -> impl Iterator<Item = Result<Listed<'_>, BadAcl>> {
    response.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(move |entry| {
            let origin = entry.unknown_tagged_fields.get(&ORIGIN_TAG);
            let origin = origin.and_then(|bytes| std::str::from_utf8(bytes).ok());
            let came_from_asker = entry.unknown_tagged_fields.contains_key(&ASKER_TAG);
            Acl::of_description(resource, entry).map(|acl| Listed { acl, origin, came_from_asker })
        })
    })
}

/// `acls` is `None` on a node without an authorizer. `source_of` gives the id of the cluster that a mirror copies from.
pub fn describe<'a>(
    acls: Option<&Acls>,
    source_of: impl Fn(&str) -> Option<&'a str>,
    request: &DescribeAclsRequest,
) -> DescribeAclsResponse {
    let refusal = |code: ErrorCode, why: &str| {
        DescribeAclsResponse::default().with_error_code(code.code()).with_error_message(Some(text(why)))
    };
    let Some(acls) = acls else { return refusal(ErrorCode::SecurityDisabled, NO_AUTHORIZER) };
    let filter = match Filter::of_listing(request) {
        Ok(filter) => filter,
        Err(error) => return refusal(ErrorCode::InvalidRequest, &error.to_string()),
    };
    let with_origins = request.unknown_tagged_fields.contains_key(&ORIGIN_TAG);
    let asker = asker(request);
    let came_from_asker =
        |origin: &Origin| !origin.operator && origin.mirrors.iter().all(|mirror| source_of(mirror) == asker);
    let description = |acl: &&Acl| {
        let mut entry = entry!(AclDescription, acl);
        if with_origins && let Some(origin) = acls.origin(acl) {
            entry.unknown_tagged_fields.insert(ORIGIN_TAG, origin.to_string().into());
        }
        if asker.is_some() && acls.origin(acl).is_some_and(came_from_asker) {
            entry.unknown_tagged_fields.insert(ASKER_TAG, bytes::Bytes::from_static(&[1]));
        }
        entry
    };
    let found: Vec<&Acl> = filter.candidates(acls).filter(|acl| filter.matches(acl)).collect();
    let resources = found
        .chunk_by(|a, b| (a.resource_type, &a.name, a.pattern) == (b.resource_type, &b.name, b.pattern))
        .map(|same| {
            with_resource!(DescribeAclsResource::default(), same[0])
                .with_pattern_type(same[0].pattern.code())
                .with_acls(same.iter().map(description).collect())
        });
    DescribeAclsResponse::default().with_resources(resources.collect())
}

/// Reads the authorized operations of an answer. `None`: the answer does not tell them.
pub fn allows(operations: i32, operation: Operation) -> Option<bool> {
    (operations != i32::MIN).then(|| operations & (1 << operation.code()) != 0)
}
