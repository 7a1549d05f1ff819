//! PURE: the group offsets and ACLs that clients have deleted here since a failover, so that a switchover back to Kafka
//! can delete them there too. Without this list they would look like those that only Kafka ever had (ADR 80).

use std::sync::Arc;

use super::image::MetadataImage;
use super::record::MetadataRecord;
use crate::ids::TopicId;
use crate::security::acl::Acl;

/// A deletion beyond these limits is not recorded, so Kafka keeps that group or ACL.
const MOST_ENTRIES: usize = 50_000;
const LONGEST_GROUP_BYTES: usize = 512;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeletedHere {
    groups: imbl::OrdMap<TopicId, imbl::OrdSet<Arc<str>>>,
    /// By the mirror that had copied the ACL.
    acls: imbl::OrdMap<Arc<str>, imbl::OrdSet<Acl>>,
}

impl DeletedHere {
    pub fn groups_of(&self, topic: TopicId) -> impl Iterator<Item = &Arc<str>> {
        self.groups.get(&topic).into_iter().flatten()
    }

    pub fn has_group(&self, topic: TopicId, group: &str) -> bool {
        self.groups.get(&topic).is_some_and(|groups| groups.contains(group))
    }

    pub fn has_acl(&self, mirror: &str, acl: &Acl) -> bool {
        self.acls.get(mirror).is_some_and(|acls| acls.contains(acl))
    }

    pub fn acls_of(&self, mirror: &str) -> impl Iterator<Item = &Acl> {
        self.acls.get(mirror).into_iter().flatten()
    }

    fn room(&self) -> usize {
        let sizes = self.groups.values().map(|set| set.len()).chain(self.acls.values().map(|set| set.len()));
        MOST_ENTRIES.saturating_sub(sizes.sum())
    }

    pub(super) fn add_group(&mut self, topic: TopicId, group: &Arc<str>) {
        self.groups.entry(topic).or_default().insert(group.clone());
    }

    pub(super) fn add_acl(&mut self, mirror: &Arc<str>, acl: &Acl) {
        self.acls.entry(mirror.clone()).or_default().insert(acl.clone());
    }

    pub(super) fn forget_topic(&mut self, topic: TopicId) {
        self.groups.remove(&topic);
    }

    pub(super) fn forget_mirror(&mut self, mirror: &str) {
        self.acls.remove(mirror);
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        for (topic_id, groups) in &self.groups {
            let record = |group| MetadataRecord::DeletedOffsets { topic_id: *topic_id, group };
            out.extend(groups.iter().cloned().map(record));
        }
        for (mirror, acls) in &self.acls {
            let record = |acl| MetadataRecord::DeletedAcl { mirror: mirror.clone(), acl };
            out.extend(acls.iter().cloned().map(record));
        }
    }
}

impl MetadataImage {
    /// The records for groups that lose their offsets in these topics. Only topics that can go back to a source count.
    pub fn records_of_deleted_offsets<'a>(
        &self,
        deleted: impl IntoIterator<Item = (TopicId, &'a str)>,
    ) -> Vec<MetadataRecord> {
        let is_news = |(id, group): &(TopicId, &str)| {
            let source = self.topic_by_id(*id).and_then(|topic| topic.mirror.as_ref());
            let has_failed_over =
                source.is_some_and(|of| of.removed && self.mirrors.contains_key(&of.mirror));
            (has_failed_over || self.pushes.contains_key(id))
                && group.len() <= LONGEST_GROUP_BYTES
                && !self.deleted_here.has_group(*id, group)
        };
        let news = deleted.into_iter().filter(is_news);
        self.as_allowed(
            news.map(|(topic_id, group)| MetadataRecord::DeletedOffsets { topic_id, group: group.into() }),
        )
    }

    /// The records for ACLs that an operator deletes. Only copies from a source that has lost its topics count.
    pub fn records_of_deleted_acls<'a>(
        &self,
        deleted: impl IntoIterator<Item = &'a Acl>,
    ) -> Vec<MetadataRecord> {
        let sources = self.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
        let failed_over =
            std::collections::BTreeSet::from_iter(sources.filter(|of| of.removed).map(|of| &of.mirror));
        let copies = deleted.into_iter().flat_map(|acl| {
            self.acls
                .origin(acl)
                .into_iter()
                .flat_map(|origin| &origin.mirrors)
                .map(move |mirror| (mirror, acl))
        });
        let news = copies
            .filter(|(mirror, acl)| failed_over.contains(mirror) && !self.deleted_here.has_acl(mirror, acl));
        self.as_allowed(
            news.map(|(mirror, acl)| MetadataRecord::DeletedAcl { mirror: mirror.clone(), acl: acl.clone() }),
        )
    }

    fn as_allowed(&self, records: impl Iterator<Item = MetadataRecord>) -> Vec<MetadataRecord> {
        records.take(self.deleted_here.room()).collect()
    }
}
