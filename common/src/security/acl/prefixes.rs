//! PURE: a tree that finds the ACLs of all prefixes of a name in one walk. A clone shares the nodes.

use std::sync::Arc;

use super::Acl;

#[derive(Clone, Debug, Default)]
pub(super) struct Prefixes {
    /// The bytes between the parent and this node.
    label: Box<[u8]>,
    acls: Vec<Arc<Acl>>,
    /// Each child stands behind the first byte of its label.
    children: Vec<(u8, Arc<Prefixes>)>,
}

impl Prefixes {
    /// The lists of all prefixes of `name`. Some lists are empty.
    pub(super) fn along<'a>(&'a self, name: &[u8]) -> impl Iterator<Item = &'a [Arc<Acl>]> {
        let nodes = std::iter::successors(Some((self, name)), |&(node, rest)| {
            let child = &*node.children[node.place_of(*rest.first()?)?].1;
            Some((child, rest.strip_prefix(&*child.label)?))
        });
        nodes.map(|(node, _)| node.acls.as_slice())
    }

    fn place_of(&self, first: u8) -> Option<usize> {
        self.children.iter().position(|(byte, _)| *byte == first)
    }

    /// Changes the list of the prefix that ends `rest` below this node.
    pub(super) fn change(&mut self, rest: &[u8], change: &dyn Fn(&mut Vec<Arc<Acl>>)) {
        let Some(&first) = rest.first() else { return change(&mut self.acls) };
        let place = self.place_of(first).unwrap_or_else(|| {
            self.children.push((first, Arc::new(Prefixes { label: rest.into(), ..Prefixes::default() })));
            self.children.len() - 1
        });
        let child = Arc::make_mut(&mut self.children[place].1);
        let shared = child.label.iter().zip(rest).take_while(|(left, right)| left == right).count();
        if shared < child.label.len() {
            let mut lower = std::mem::take(child);
            lower.label = lower.label[shared..].into();
            child.label = rest[..shared].into();
            child.children.push((lower.label[0], Arc::new(lower)));
        }
        child.change(&rest[shared..], change);
        if child.acls.is_empty() && child.children.is_empty() {
            self.children.swap_remove(place);
        }
    }
}
