//! PURE: ACLs in records and in the image.

use super::fields::{Field, FieldError, Reader, Writer, codes, fields};
use super::image::MetadataImage;
use super::record::MetadataRecord;
use crate::security::acl::{Acl, Acls, Host, Operation, Origin, Pattern, Permission, ResourceType};

codes!(ResourceType { 2 Topic, 3 Group, 4 Cluster, 5 TransactionalId, 6 DelegationToken, 7 User, 120 Mirror });
codes!(Pattern { 3 Literal, 4 Prefixed });
codes!(Permission { 2 Deny, 3 Allow });
codes!(Operation {
    2 All, 3 Read, 4 Write, 5 Create, 6 Delete, 7 Alter, 8 Describe, 9 ClusterAction, 10 DescribeConfigs,
    11 AlterConfigs, 12 IdempotentWrite, 13 CreateTokens, 14 DescribeTokens, 15 TwoPhaseCommit,
});
fields!(Acl { resource_type, name, pattern, principal, host, operation, permission });
/// The first metadata level that stores revocations, and the choice to leave them.
pub const REVOCATIONS_LEVEL: i16 = 8;

fields!(Origin { operator, mirrors, @8 revoked });

impl Field for Host {
    fn put(&self, out: &mut Writer) {
        self.text().put(out);
    }

    fn take(input: &mut Reader<'_>) -> Result<Host, FieldError> {
        Ok(Host::new(&<String as Field>::take(input)?))
    }
}

impl MetadataImage {
    /// The ACLs of a deleted mirror become the operator's: after a failover, the clients here need their rights.
    pub(super) fn adopt_acls_of(&mut self, mirror: &str) {
        for (acl, origin) in self.acls.clone().iter().filter(|(_, origin)| origin.has_mirror(mirror)) {
            let mirrors = origin.mirrors.iter().filter(|name| &***name != mirror).cloned().collect();
            self.acls.set(acl.clone(), Origin { mirrors, ..Origin::operator() });
        }
    }
}

pub(super) fn restate(acls: &Acls, out: &mut impl Extend<MetadataRecord>) {
    out.extend(
        acls.iter().map(|(acl, origin)| MetadataRecord::Acl { acl: acl.clone(), origin: origin.clone() }),
    );
}
