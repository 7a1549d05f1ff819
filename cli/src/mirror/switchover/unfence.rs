//! `unfence`: the way back from a permanent fence that needs no answer of the copy.

use clap::Args;
use common::switchover::named;
use protocol::mirror::alter_fence::{FenceAction, FenceStage, ListedFence};
use protocol::mirror::{AlterFenceRequest, AlterFenceResponse, ListMirrorsRequest};
use serde_json::json;

use super::pair::{PEER_PATIENCE, and};
use crate::failure::Failure;
use crate::mirror::change::text;
use crate::session::Session;
use crate::site::Site;
use crate::target::AnyTarget;
use crate::terminal::Consent;
use crate::{output, words};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror unfence --cluster paris --dry-run",
    "kagami mirror unfence --cluster paris --mirror dr --yes"
))]
pub struct UnfenceArguments {
    #[command(flatten)]
    target: AnyTarget,
    /// Only the fence of this mirror, as the other cluster calls the mirror.
    #[arg(long, value_name = "NAME")]
    mirror: Option<String>,
    /// Do not ask the other cluster whether it has taken over.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
}

/// What the command knows of the other cluster.
enum Peer {
    /// That cluster answers, and has not taken over.
    Copy(Site),
    /// With the reason.
    NotKnown(String),
}

fn request(action: FenceAction, ListedFence { fence, topics }: &ListedFence) -> AlterFenceRequest {
    AlterFenceRequest {
        action,
        mirror_name: fence.mirror_name.clone(),
        topics: topics.clone(),
        ..Default::default()
    }
}

async fn send(session: &mut Session, request: AlterFenceRequest) -> Result<AlterFenceResponse, Failure> {
    let name = session.site().name().to_owned();
    let response = Box::pin(session.change(&name, request)).await?.response;
    Failure::check(&name, response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

/// Refuses if the other cluster answers, and does not show that it is still the copy.
async fn ask_peer(here: &Site, listed: &ListedFence) -> Result<Peer, Failure> {
    let name = listed.fence.peer_name.as_str();
    // A login goes only to the addresses of its own file. An address that only the fence names gets no login.
    let Some(peer) = Site::known_at(name).or_else(|| Site::parse(name, "the fence").ok()) else {
        return Ok(Peer::NotKnown(format!(
            "This command did not ask: it has no usable file {name}.properties"
        )));
    };
    let look = async { send(&mut peer.session(PEER_PATIENCE)?, request(FenceAction::Look, listed)).await };
    let told = look.await;
    let why = match told {
        Ok(told) if told.cluster_id != listed.fence.peer_cluster_id => {
            return Ok(Peer::NotKnown("Another cluster answers at its address".to_owned()));
        }
        Ok(told) if told.topics.iter().any(|topic| topic.partitions > 0 && topic.copied_from.is_none()) => {
            "has taken over, so both clusters would take writes".to_owned()
        }
        Ok(_) => return Ok(Peer::Copy(peer)),
        Err(Failure::Refused(why)) => {
            format!("refuses the question ({why}), so both clusters might take writes")
        }
        Err(failure) => return Ok(Peer::NotKnown(format!("This command got no answer ({failure})"))),
    };
    let (flags, from, mirror) = (peer.flags(), here.as_from(), words::quoted(&listed.fence.mirror_name));
    let again = output::next(format!("kagami mirror switchover {flags} {from} --mirror {mirror}"));
    Err(Failure::refused(format!(
        "{} answers and {why}. Nothing was changed. To go on anyway: --force. To end the switchover: {again}",
        peer.name()
    )))
}

/// A switchover that still runs holds a ticket, and would take over after the fence is lifted. The caller has read the
/// fence before. So the ticket of that fence is void afterwards, and a newer ticket stops the lifting.
async fn withdraw(here: &mut Session, peer: &mut Session, listed: &ListedFence) -> Result<(), Failure> {
    let peer_cluster_id = send(here, request(FenceAction::Look, listed)).await?.cluster_id;
    let copies = send(peer, request(FenceAction::Look, listed)).await?.topics;
    let mut withdrawal = request(FenceAction::Withdraw, listed);
    withdrawal.topics = named(&Vec::from_iter(copies.into_iter().filter(|topic| topic.partitions > 0)));
    let peer_name = text(here.site().name());
    send(peer, AlterFenceRequest { peer_cluster_id, peer_name, ..withdrawal }).await.map(drop)
}

fn show(ListedFence { fence, topics }: &ListedFence, peer: &Peer) {
    let (name, since) = (fence.peer_name.as_str(), words::rfc3339(fence.since_ms));
    println!("A switchover to {name} has fenced {} here since {since}.", words::count(topics.len(), "topic"));
    match peer {
        Peer::Copy(_) => {
            println!(
                "  {name} answers and is still the copy. This command cancels the switchover there first"
            );
        }
        Peer::NotKnown(why) => {
            println!("  not known    whether {name} has taken over, and what clients wrote there. {why}");
            println!(
                "  not stopped  clients that still reach {name}, and a switchover command that still runs"
            );
        }
    }
}

pub async fn unfence(arguments: UnfenceArguments) -> Result<(), Failure> {
    let UnfenceArguments { target, mirror, force, consent } = arguments;
    consent
        .require()
        .map_err(|_| Failure::usage("unfence can leave two writable clusters. Confirm with --yes"))?;
    let mut session = target.session()?;
    let here = session.site().name().to_owned();
    let response = session.call(ListMirrorsRequest::default()).await?;
    Failure::check(&here, response.error_code, response.error_message.as_deref())?;
    let mut fences = response.fences;
    fences.retain(|ListedFence { fence, topics }| {
        let is_chosen = mirror.as_deref().is_none_or(|name| *fence.mirror_name == *name);
        is_chosen && !topics.is_empty() && !matches!(fence.stage, FenceStage::Moved | FenceStage::Expected)
    });
    let names: Vec<String> =
        fences.iter().flat_map(|it| &it.topics).map(|topic| topic.name.to_string()).collect();
    output::fields(json!({ "topics": names }));
    if fences.is_empty() {
        println!(
            "{here} has no fence that this user may see. A read-only copy needs `kagami mirror failover`."
        );
        return Ok(());
    }
    let mut peers = Vec::new();
    for listed in &fences {
        let peer = match force {
            true => Peer::NotKnown("With --force this command does not ask".to_owned()),
            false => Box::pin(ask_peer(session.site(), listed)).await?,
        };
        show(listed, &peer);
        peers.push(peer);
    }
    if consent.dry_run {
        println!("Nothing was changed.");
        return Ok(());
    }
    consent.ask("this cluster's name", &here).await?;
    for (listed, mut peer) in fences.iter().zip(peers) {
        // The other cluster may have come back while the person read the question.
        if matches!(peer, Peer::NotKnown(_)) && consent.will_ask() && !force {
            peer = Box::pin(ask_peer(session.site(), listed)).await?;
        }
        session.renew();
        if let Peer::Copy(site) = peer {
            let mut there = site.session(target.common.timeout())?;
            let outlook = format!("The fence at {here} stays. Run this command again, or give --force");
            Box::pin(withdraw(&mut session, &mut there, listed))
                .await
                .map_err(|failure| and(failure, &outlook))?;
            println!("{} stays the copy.", site.name());
        }
    }
    session.renew();
    for listed in &fences {
        let lift = AlterFenceRequest {
            peer_cluster_id: listed.fence.peer_cluster_id.clone(),
            peer_name: listed.fence.peer_name.clone(),
            version: listed.fence.version,
            ticket: listed.fence.ticket,
            ..request(FenceAction::Lift, listed)
        };
        send(&mut session, lift).await?;
    }
    println!("{here} takes writes to {} again.", words::count(names.len(), "topic"));
    Ok(())
}
