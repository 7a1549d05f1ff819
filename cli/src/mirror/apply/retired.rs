//! Finds out whether an operator has deleted a mirror after this cluster took over, so that `apply` does not create it
//! again. Otherwise the old source would control the ACLs of production.

use cli_support::failure::Failure;
use cli_support::session::Session;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::roles::{DescribedRole, Role};

pub async fn is_retired(session: &mut Session, mirror: &str) -> Result<bool, Failure> {
    let described = session.call(DescribeMirrorsRequest { summary_only: true, ..Default::default() }).await?;
    let has_lost_mirror = |role: &DescribedRole| {
        has_taken_over(role)
            && role.has_local(mirror)
            && !described.mirrors.iter().any(|one| role.has_local(&one.mirror_name))
    };
    Ok(described.site.iter().flat_map(|site| &site.roles).any(has_lost_mirror))
}

/// An older broker does not report a first source. But such a source has no peer before its first change of sides.
fn has_taken_over(role: &DescribedRole) -> bool {
    role.role == Role::Production && !role.is_first_source && !role.peer_cluster_id.is_empty()
}
