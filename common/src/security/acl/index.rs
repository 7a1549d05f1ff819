//! PURE: all ACLs of a cluster, in an order that makes a check fast. A clone shares structure.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::prefixes::Prefixes;
use super::{Acl, Operation, Pattern, ResourceType};

/// The parties that want an ACL. The ACL exists while at least one party wants it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    pub operator: bool,
    /// The mirrors whose sources have the ACL. While `operator` holds, also those whose sources have deleted it.
    pub mirrors: Vec<Arc<str>>,
    /// Those of `mirrors` whose sources have revoked this permission, as two listings have shown. The delay of its
    /// deletion still runs (ADR 184).
    pub revoked: Vec<Arc<str>>,
}

impl Origin {
    pub fn operator() -> Origin {
        Origin { operator: true, ..Origin::default() }
    }

    pub fn is_revoked_for(&self, mirror: &str) -> bool {
        self.revoked.iter().any(|name| &**name == mirror)
    }

    pub fn has_mirror(&self, mirror: &str) -> bool {
        self.mirrors.iter().any(|name| &**name == mirror)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = self.operator.then(|| "operator".to_owned());
        let mirrors = self.mirrors.iter().map(|name| format!("mirror {name}"));
        formatter.write_str(&operator.into_iter().chain(mirrors).collect::<Vec<_>>().join(", "))
    }
}

/// Sorted.
type List = Vec<Arc<Acl>>;
type Lists = imbl::HashMap<Arc<str>, Arc<List>>;

#[derive(Clone, Default)]
struct OfType {
    all_names: Arc<List>,
    literals: Lists,
    prefixes: Arc<Prefixes>,
}

#[derive(Clone, Default)]
pub struct Acls {
    origins: imbl::OrdMap<Arc<Acl>, Origin>,
    by_type: BTreeMap<ResourceType, OfType>,
    /// By principal: the ACLs that allow or deny writing to topics.
    writers: Lists,
}

impl PartialEq for Acls {
    fn eq(&self, other: &Acls) -> bool {
        self.origins == other.origins
    }
}

impl fmt::Debug for Acls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter()).finish()
    }
}

impl Acls {
    pub fn count(&self) -> usize {
        self.origins.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Acl, &Origin)> {
        self.origins.iter().map(|(acl, origin)| (&**acl, origin))
    }

    pub fn origin(&self, acl: &Acl) -> Option<&Origin> {
        self.origins.get(acl)
    }

    pub fn set(&mut self, acl: Acl, origin: Origin) {
        if let Some(known) = self.origins.get_mut(&acl) {
            *known = origin;
            return;
        }
        let acl = Arc::new(acl);
        self.change_lists(&acl, &|list| list.insert(list.partition_point(|other| *other < acl), acl.clone()));
        self.origins.insert(acl, origin);
    }

    pub fn remove(&mut self, acl: &Acl) {
        self.origins.remove(acl);
        self.change_lists(acl, &|list| {
            if let Ok(place) = list.binary_search_by(|other| (**other).cmp(acl)) {
                list.remove(place);
            }
        });
    }

    fn change_lists(&mut self, acl: &Acl, change: &dyn Fn(&mut List)) {
        let change_in = |lists: &mut Lists, key: &Arc<str>| {
            let mut list = lists.remove(key).unwrap_or_default();
            change(Arc::make_mut(&mut list));
            if !list.is_empty() {
                lists.insert(key.clone(), list);
            }
        };
        let of_type = self.by_type.entry(acl.resource_type).or_default();
        match acl.pattern {
            Pattern::Literal if acl.is_for_all_names() => change(Arc::make_mut(&mut of_type.all_names)),
            Pattern::Literal => change_in(&mut of_type.literals, &acl.name),
            Pattern::Prefixed => Arc::make_mut(&mut of_type.prefixes).change(acl.name.as_bytes(), change),
        }
        if acl.resource_type == ResourceType::Topic && acl.fits_operation(Operation::Write) {
            change_in(&mut self.writers, &acl.principal);
        }
    }

    /// Whether each resource of `acl` has an ACL in this list. Otherwise it may be open to everybody.
    pub fn close_resources_of(&self, acl: &Acl) -> bool {
        let longer = format!("{}\0", acl.name);
        let name = if acl.fits_name(&longer) { &*longer } else { &*acl.name };
        self.fitting(acl.resource_type, name).next().is_some()
    }

    /// The ACLs that fit a resource. No list is empty, and each list is sorted by principal.
    pub(super) fn fitting<'a>(
        &'a self,
        kind: ResourceType,
        name: &str,
    ) -> impl Iterator<Item = &'a [Arc<Acl>]> {
        let lists = self.by_type.get(&kind).into_iter().flat_map(move |of_type| {
            let literal = of_type.literals.get(name).map_or(&[][..], |list| list.as_slice());
            [literal, of_type.all_names.as_slice()].into_iter().chain(of_type.prefixes.along(name.as_bytes()))
        });
        lists.filter(|list| !list.is_empty())
    }

    pub(super) fn about_writing(&self, principal: &str) -> &[Arc<Acl>] {
        self.writers.get(principal).map_or(&[][..], |list| list.as_slice())
    }
}
