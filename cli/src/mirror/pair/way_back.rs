//! Asks the old source for the name of the reverse mirror, with which it copies after a switchover or a failback, and
//! whether that mirror exists (ADR 122).

use std::collections::{BTreeMap, BTreeSet};

use cli_support::admin::gather::describe_all;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::mirror::choice::list_mirrors;
use cli_support::session::Session;
use cli_support::site::Site;
use protocol::mirror::ListMirrorsRequest;
use protocol::mirror::list_mirrors::PeerMirror;

use super::Pair;
use crate::mirror::reverse::Filters;

/// The mirror with which the old source will copy.
pub struct WayBack {
    pub mirror: String,
    pub exists: bool,
    pub filters: Filters,
}

pub async fn way_back(pair: &mut Pair) -> Result<WayBack, Failure> {
    let filters = Filters::of(&mut pair.copy, &pair.mirror).await?;
    let others = list_mirrors(&mut pair.copy).await?.into_iter().filter(|other| {
        *other.mirror_name != *pair.mirror && other.source_cluster_id.as_ref() == Some(&pair.source_id)
    });
    // A later wave has only topics that the reverse mirror lacks. Those of the earlier waves lead to that mirror.
    let partitions = describe_all(&mut pair.copy, Some(&pair.mirror)).await?;
    let topics = BTreeSet::from_iter(partitions.into_iter().map(|one| one.topic));
    let peer = PeerMirror {
        name: text(&pair.mirror),
        cluster_id: pair.copy_id.clone(),
        topics: topics.iter().map(|topic| text(topic)).collect(),
        other_mirrors: others.map(|other| other.mirror_name).collect(),
        ..Default::default()
    };
    let (mirror, exists) = Box::pin(reverse_mirror(&mut pair.source, pair.copy.site(), peer)).await?;
    if exists {
        filters.compare(&mut pair.source, &mirror).await?;
    } else {
        filters.announce(&mirror, &BTreeMap::new());
    }
    Ok(WayBack { mirror, exists, filters })
}

/// Returns its name, and whether it exists.
pub async fn reverse_mirror(
    old_source: &mut Session,
    peer_site: &Site,
    mut peer: PeerMirror,
) -> Result<(String, bool), Failure> {
    peer.bootstrap_servers = peer_site.bootstrap().to_string().into();
    let listed = old_source.call(ListMirrorsRequest { reverse_of: Some(peer) }).await?;
    Failure::check("the reverse mirror", listed.error_code, listed.error_message.as_deref())?;
    let name = listed.reverse_mirror.ok_or_else(|| Failure::not_told("the reverse mirror"))?.to_string();
    let exists = listed.mirrors.iter().any(|mirror| *mirror.mirror_name == *name);
    Ok((name, exists))
}
