//! The mirrors that an operator has deleted after this cluster took over. If such a mirror were created again, the
//! old source would control the ACLs of production.

use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::roles::{DescribedRole, Role};

use crate::failure::Failure;
use crate::session::Session;

pub async fn is_retired(session: &mut Session, mirror: &str) -> Result<bool, Failure> {
    let described = session.call(DescribeMirrorsRequest { summary_only: true, ..Default::default() }).await?;
    let exists = |name: &str| described.mirrors.iter().any(|one| *one.mirror_name == *name);
    let has_lost_mirror = |role: &DescribedRole| {
        let names = || std::iter::once(role.mirror_name.as_str()).chain(role.reverse_name.as_deref());
        // If one name has a mirror in this cluster, the other name is that of the other site's mirror.
        has_taken_over(role) && names().any(|name| name == mirror) && !names().any(exists)
    };
    Ok(described.site.iter().flat_map(|site| &site.roles).any(has_lost_mirror))
}

/// An older broker does not report a first source. But such a source has no peer before its first change of sides.
fn has_taken_over(role: &DescribedRole) -> bool {
    role.role == Role::Production && !role.is_first_source && !role.peer_cluster_id.is_empty()
}
