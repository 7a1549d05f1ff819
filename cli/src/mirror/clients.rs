//! Finds out where applications must connect after a change of sides: the cluster's `bootstrap.servers`, or a
//! *bootstrap listener*, which is open only at the production site so that clients move by themselves.

use std::time::Duration;

use cli_support::admin::printable;
use cli_support::session::Session;
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::verdict::Verdict;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::roles::{ClientListener, DescribedListener, DescribedSite, ListenerState, Role};
use tokio::time::{Instant, sleep};

/// A broker opens its listener a moment after it shows the partitions as writable.
const OPENS_WITHIN: Duration = Duration::from_secs(2);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

pub const FAULTY: &str =
    "The bootstrap listener is FAULTY, so clients may not move by themselves. `kagami status` tells why.";

pub fn has_faulty_listener(verdict: &Verdict) -> bool {
    verdict.with_code(ReasonCode::ListenerFaulty).next().is_some()
}

/// The name of a bootstrap listener of the mirror that its role opens. `None`: the cluster has reported none.
pub async fn open_listener(session: &mut Session, mirror: &str) -> Option<String> {
    let sites = Box::pin(sites(session)).await?;
    open_listener_of(session, mirror, sites).await
}

/// Begins with an answer of `sites`, because each answer costs a broker a look at all its mirror partitions.
pub async fn open_listener_of(
    session: &mut Session,
    mirror: &str,
    mut reported: Vec<DescribedSite>,
) -> Option<String> {
    let began = Instant::now();
    loop {
        let mut is_due = false;
        for site in reported {
            // A listener may have the name of the mirror in the other direction.
            let role = site.roles.iter().find(|role| role.has_local(mirror));
            let follows = |one: &&DescribedListener| match one.pair_id.as_deref() {
                Some(id) => role.is_some_and(|role| role.id() == id),
                None => {
                    *one.mirror_name == *mirror || role.is_some_and(|role| role.has_name(&one.mirror_name))
                }
            };
            for listener in site.listeners.iter().filter(follows) {
                if listener.state == ListenerState::Open {
                    return Some(printable(listener.name.as_str()));
                }
                is_due |= role.is_some_and(|role| role.role == Role::Production);
            }
        }
        if !is_due || began.elapsed() >= OPENS_WITHIN {
            return None;
        }
        sleep(LOOK_AGAIN).await;
        reported = Box::pin(sites(session)).await?;
    }
}

/// The value of `bootstrap.servers` for applications. `None`: the cluster has not reported it. The command's own
/// address is no substitute, because it may belong to a listener that only brokers and operators can use.
pub async fn bootstrap_servers(session: &mut Session) -> Option<String> {
    let sites = Box::pin(sites(session)).await?;
    bootstrap_servers_of(session, sites)
}

pub fn bootstrap_servers_of(session: &Session, sites: Vec<DescribedSite>) -> Option<String> {
    let mut reported = sites.into_iter().map(|site| site.client_listeners);
    let mut listeners = reported.find(|listeners| !listeners.is_empty())?;
    listeners.sort_by_key(|listener| !listener.is_of_request);
    let named = |one: &ClientListener| {
        format!("{} (listener {})", printable(one.bootstrap_servers.as_str()), printable(one.name.as_str()))
    };
    Some(match listeners.as_slice() {
        // The operator's address may be a load balancer's, which the brokers do not know.
        [only] if only.is_of_request && !session.are_controllers() => session.site().bootstrap(),
        all => Vec::from_iter(all.iter().map(named)).join(" or "),
    })
}

pub async fn sites(session: &mut Session) -> Option<Vec<DescribedSite>> {
    let ask_brokers = session.are_controllers();
    let request = DescribeMirrorsRequest { summary_only: true, ask_brokers, ..Default::default() };
    let told = session.call(request).await.ok()?;
    let of_brokers =
        told.cluster.into_iter().flat_map(|cluster| cluster.brokers).filter_map(|broker| broker.site);
    Some(told.site.into_iter().chain(of_brokers).collect())
}

/// Names no address, because the brokers do not advertise a bootstrap listener.
pub fn advice(listener: &str, here: &str, source: &str) -> [String; 2] {
    [
        format!(
            "The bootstrap listener {listener} of {here} is open. Clients that list it move by themselves when they \
             lose {source}."
        ),
        format!("Restart those that stay at {source}, and point all other clients to {here}."),
    ]
}
