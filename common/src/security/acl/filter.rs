//! PURE: which ACLs a listing or a deletion means.

use std::sync::Arc;

use super::{Acl, Acls, Operation, Pattern, Permission, ResourceType};

/// How the name of a filter is compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NameFilter {
    /// The ACL has this name, with any pattern.
    #[default]
    Any,
    /// The ACL holds for the resource of this name.
    Match,
    Exact(Pattern),
}

/// `None` means any value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    pub resource_type: Option<ResourceType>,
    pub name: Option<Arc<str>>,
    pub pattern: NameFilter,
    pub principal: Option<Arc<str>>,
    pub host: Option<Arc<str>>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

impl Filter {
    pub fn exactly(acl: &Acl) -> Filter {
        Filter {
            resource_type: Some(acl.resource_type),
            name: Some(acl.name.clone()),
            pattern: NameFilter::Exact(acl.pattern),
            principal: Some(acl.principal.clone()),
            host: Some(acl.host.text().clone()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }

    pub fn matches(&self, acl: &Acl) -> bool {
        let same = |asked: &Option<Arc<str>>, text: &str| asked.as_deref().is_none_or(|asked| asked == text);
        self.resource_type.is_none_or(|asked| asked == acl.resource_type)
            && self.operation.is_none_or(|asked| asked == acl.operation)
            && self.permission.is_none_or(|asked| asked == acl.permission)
            && same(&self.principal, &acl.principal)
            && same(&self.host, acl.host.text())
            && match self.pattern {
                NameFilter::Any => same(&self.name, &acl.name),
                NameFilter::Match => self.name.as_ref().is_none_or(|name| acl.fits_name(name)),
                NameFilter::Exact(pattern) => pattern == acl.pattern && same(&self.name, &acl.name),
            }
    }

    /// The ACLs that `matches` must look at. The ACLs of one resource follow each other.
    pub fn candidates<'a>(&'a self, acls: &'a Acls) -> Box<dyn Iterator<Item = &'a Acl> + 'a> {
        let (Some(kind), Some(name)) = (self.resource_type, &self.name) else {
            return Box::new(acls.iter().map(|(acl, _)| acl));
        };
        let lists = acls.fitting(kind, name).flat_map(move |list| match &self.principal {
            Some(principal) => {
                let first = list.partition_point(|acl| acl.principal < *principal);
                &list[first..list.partition_point(|acl| acl.principal <= *principal)]
            }
            None => list,
        });
        Box::new(lists.map(|acl| &**acl))
    }
}
