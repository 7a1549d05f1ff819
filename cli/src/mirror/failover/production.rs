//! Asks which site is production now, so that a repeated failover does not call clients to a site that no longer is.

use cli_support::admin::gather::MirrorLook;
use cli_support::session::Session;
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::production::Production;

use crate::mirror::clients::sites;

pub async fn ask(session: &mut Session, look: &MirrorLook) -> Production {
    let sites = Box::pin(sites(session)).await.unwrap_or_default();
    let roles =
        sites.iter().flat_map(|site| &site.roles).filter(|role| role.has_local(&look.head.mirror_name));
    let is_taken_back = look.verdict.with_code(ReasonCode::TakenBack).next().is_some();
    Production::of(
        roles.max_by_key(|role| role.generation),
        look.head.source_cluster_id.as_deref(),
        is_taken_back,
    )
}
