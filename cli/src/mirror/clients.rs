//! What a change of sides tells about the clients, if a bootstrap listener moves them.

use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::roles::{DescribedSite, ListenerState};

use crate::admin::printable;
use crate::session::Session;

/// The name of a bootstrap listener of the mirror that is open. `None`: the cluster has reported none.
pub async fn open_listener(session: &mut Session, mirror: &str) -> Option<String> {
    let ask_brokers = session.are_controllers();
    let request = DescribeMirrorsRequest { summary_only: true, ask_brokers, ..Default::default() };
    let told = Box::pin(session.call(request)).await.ok()?;
    let of_brokers =
        told.cluster.into_iter().flat_map(|cluster| cluster.brokers).filter_map(|broker| broker.site);
    told.site.into_iter().chain(of_brokers).find_map(|site| open_at(&site, mirror))
}

/// A listener may have the name of the mirror in the other direction.
fn open_at(site: &DescribedSite, mirror: &str) -> Option<String> {
    let follows = |name: &str| {
        name == mirror
            || site.roles.iter().any(|role| {
                let names = [Some(role.mirror_name.as_str()), role.reverse_name.as_deref()];
                names.contains(&Some(name)) && names.contains(&Some(mirror))
            })
    };
    let mut open = site.listeners.iter().filter(|one| one.state == ListenerState::Open);
    open.find(|one| follows(one.mirror_name.as_str())).map(|one| printable(one.name.as_str()))
}

/// Names no address: the command knows only the one that it uses itself, which may not be meant for applications.
pub fn advice(listener: &str, here: &str, source: &str) -> [String; 2] {
    [
        format!(
            "The bootstrap listener {listener} of {here} is open. Clients that list it move by themselves when they \
             lose {source}."
        ),
        format!("Restart those that stay at {source}, and point all other clients to {here}."),
    ]
}
