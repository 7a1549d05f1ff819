//! `kagami mirror unfence`: lifts a permanent fence if the copy is lost, so that the source accepts writes again. It
//! first asks the other cluster, because both would accept writes if that one has taken over.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use cli_support::admin::history::Command;
use cli_support::admin::metadata::listing;
use cli_support::admin::text;
use cli_support::failure::{Failure, and};
use cli_support::mirror::choice::NameArgument;
use cli_support::output;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::stakes::{AtStake, Stakes};
use cli_support::target::AnyTarget;
use cli_support::terminal::Consent;
use common::metadata::fences::FAILOVER_TICKET;
use common::metadata::operations::{Kind, MirrorOperation, State};
use common::process::concurrent::join_all;
use common::words;
use kagami_mirror::operation::switchover::{Answers, AtCopy, Half, Memory, Next};
use kagami_mirror::sides::direction::Force;
use kagami_mirror::sides::role::naming::Naming;
use protocol::StrBytes;
use protocol::messages::MetadataRequest;
use protocol::mirror::alter_fence::{DescribedFence, FenceAction, FenceStage, ListedFence, TopicStanding};
use protocol::mirror::describe_drain::SwitchoverView;
use protocol::mirror::roles::DescribedRole;
use protocol::mirror::{AlterFenceRequest, AlterFenceResponse};
use serde_json::json;

use super::overrule::{Overruling, roles};
use crate::mirror::pair::PEER_PATIENCE;
use crate::mirror::unsync::commands_after_unfence;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror unfence --cluster paris --dry-run",
    "kagami mirror unfence --cluster paris --mirror dr --force"
))]
pub struct UnfenceArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    argument: NameArgument,
    /// Lift only the fence of this mirror. Use the mirror's name at the other cluster.
    #[arg(long, value_name = "NAME")]
    mirror: Option<String>,
    /// Go on although the other cluster is unreachable, or lacks a fenced topic. Both clusters may then accept writes.
    #[arg(long)]
    force: bool,
    /// With --force: overrule the notice of a failover although the other cluster still answers as production.
    #[arg(long, requires = "force")]
    despite_failover: bool,
    #[command(flatten)]
    consent: Consent,
}

/// What the command knows of the other cluster.
enum Peer {
    /// That cluster answers, and copies all fenced topics from here.
    Copy(Site),
    TakenOver,
    /// That cluster has deleted these topics, or copies them from elsewhere. It may have taken over before.
    Lacks(Site, Vec<String>),
    /// With the reason.
    NotKnown(String),
}

impl Peer {
    /// `topics` are the fenced topics, as the other cluster has them.
    fn judge(site: Site, topics: &[TopicStanding], here_id: &StrBytes) -> Peer {
        if topics.iter().any(|topic| AtCopy::of(topic, here_id) == AtCopy::TakenOver) {
            return Peer::TakenOver;
        }
        let lacking = topics.iter().filter(|topic| AtCopy::of(topic, here_id) == AtCopy::Lost);
        let names = Vec::from_iter(lacking.map(|topic| topic.name.to_string()));
        if names.is_empty() { Peer::Copy(site) } else { Peer::Lacks(site, names) }
    }

    /// The clusters' own unfence decides, as a dry run whose patience is over. One topic stands for the worst answer.
    fn allows_lifting(&self, stage: FenceStage, force: bool) -> bool {
        let cluster_id = text("here");
        let copy = |partitions, copied_from| {
            let topics = vec![TopicStanding { partitions, copied_from, ..Default::default() }];
            Ok(SwitchoverView { topics, metadata_offset: i64::MAX, ..Default::default() })
        };
        let peer = Some(match self {
            Peer::Copy(_) => copy(1, Some(cluster_id.clone())),
            Peer::TakenOver => copy(1, None),
            Peer::Lacks(..) => copy(0, None),
            Peer::NotKnown(why) => Err(why.clone()),
        });
        let mut operation =
            MirrorOperation { kind: Kind::Unfence, validate_only: true, ..Default::default() };
        operation.options.force = if force { Force::Always } else { Force::No }.code();
        let fence = Some(DescribedFence { stage, ..Default::default() });
        let topics = vec![TopicStanding { released: true, fence, ..Default::default() }];
        let half =
            Half { operation: &operation, topics, cluster_id, peer_id: StrBytes::default(), image: None };
        let (answers, mut memory) = (Answers { peer, ..Default::default() }, Memory::default());
        let [_, last] = [0, i64::MAX].map(|now_ms| half.next(&answers, &mut memory, now_ms));
        matches!(last, Next::Propose(end) if end.progress.state == State::Done)
    }

    /// Why the fence must stay.
    fn risk(&self, name: &str, stage: FenceStage, force: bool) -> Option<String> {
        (!self.allows_lifting(stage, force)).then(|| match self {
            Peer::TakenOver => format!("{name} answers and has taken over, so both clusters would take writes"),
            Peer::Lacks(_, topics) => lack(name, topics),
            Peer::NotKnown(why) => format!(
                "{name} has not confirmed that it is still the copy. {why}. {name} may have taken over, and a \
                 switchover command that still runs can make {name} writable later. Then both clusters would take \
                 writes. First stop that command, and keep the clients away from {name}"
            ),
            Peer::Copy(_) => format!("{name} is still the copy, but may take over"),
        })
    }

    /// Where the command cancels the switchover, and for how long it tries.
    fn place_to_cancel(&self, name: &str, force: bool, timeout: Duration) -> Option<(Site, Duration)> {
        match self {
            Peer::Copy(site) | Peer::Lacks(site, _) => Some((site.clone(), timeout)),
            // That cluster may only be slow. But most often it is lost, and the producers wait.
            Peer::NotKnown(_) if force => Some((site_of(name)?, timeout.min(PEER_PATIENCE * 2))),
            Peer::NotKnown(_) | Peer::TakenOver => None,
        }
    }
}

/// Each fence with the other cluster that the fence names.
struct Peers(Vec<(ListedFence, Peer)>);

/// `--force` accepts a cluster that does not answer. But a person must have read that a cluster lacks a topic.
impl AtStake for Peers {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for (ListedFence { fence, .. }, peer) in &self.0 {
            let name = fence.peer_name.as_str();
            if let Peer::Lacks(_, topics) = peer {
                topics.iter().for_each(|topic| stakes.fact(format!("{name} no longer copies {topic}")));
            }
        }
        stakes
    }
}

fn lack(name: &str, topics: &[String]) -> String {
    format!(
        "{name} answers, but no longer copies these topics from here: {}. {name} may have taken over before, and a \
         client can create a topic with such a name there. Then both clusters would take writes",
        words::some_of(topics)
    )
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

/// A login goes only to the addresses of its own file. An address that only the fence names gets no login.
fn site_of(peer: &str) -> Option<Site> {
    Site::known_at(peer).or_else(|| Site::parse(peer, "the fence").ok())
}

/// Asks each address of the fence by itself. So an address that hangs, or leads to another cluster, hides no answer.
async fn ask_peer(listed: &ListedFence, here_id: &StrBytes, patience: Duration) -> Peer {
    let name = listed.fence.peer_name.as_str();
    let mut sites: Vec<Site> = name.split(',').filter_map(site_of).collect();
    sites.dedup_by_key(|site| site.reference());
    let answers = join_all(sites.into_iter().map(|site| ask_site(site, listed, here_id, patience))).await;
    // The answers are of different moments, so the most dangerous answer counts.
    let gravest = answers.into_iter().min_by_key(|peer| match peer {
        Peer::TakenOver => 0,
        Peer::Lacks(..) => 1,
        Peer::Copy(_) => 2,
        Peer::NotKnown(_) => 3,
    });
    gravest.unwrap_or_else(|| {
        Peer::NotKnown(format!("This command did not ask: it has no usable file {name}.properties"))
    })
}

async fn ask_site(peer: Site, listed: &ListedFence, here_id: &StrBytes, patience: Duration) -> Peer {
    let look = async { send(&mut peer.session(patience)?, request(FenceAction::Look, listed)).await };
    let answer = look.await;
    match answer {
        Ok(answer) if answer.cluster_id != listed.fence.peer_cluster_id => {
            Peer::NotKnown("Another cluster answers at its address".to_owned())
        }
        Ok(answer) => Peer::judge(peer, &answer.topics, here_id),
        Err(Failure::Refused(why)) => Peer::NotKnown(format!("That cluster refuses the question ({why})")),
        Err(failure) => Peer::NotKnown(format!("This command got no answer ({failure})")),
    }
}

fn require_no_risk(
    here: &Site,
    ListedFence { fence, .. }: &ListedFence,
    peer: &Peer,
    force: bool,
) -> Result<(), Failure> {
    let name = fence.peer_name.as_str();
    let Some(risk) = peer.risk(name, fence.stage, force) else { return Ok(()) };
    let risk = match peer {
        Peer::NotKnown(why) if fence.ticket == FAILOVER_TICKET => format!(
            "{name} has taken over with a failover, and may still be production. {why}. Without the fence, both \
             clusters could take writes"
        ),
        _ => risk,
    };
    let mirror = words::quoted(&fence.mirror_name);
    let forced = format!("kagami mirror unfence {} --mirror {mirror} --force", here.flags());
    let again = |site: &Site| {
        output::next(format!(
            "kagami mirror switchover {} {} --mirror {mirror}",
            site.flags(),
            here.as_from()
        ))
    };
    let next = match (peer, site_of(name)) {
        (Peer::TakenOver, _) if fence.ticket == FAILOVER_TICKET => {
            format!("To end the fence, fail back here, or undo the failover at {name}")
        }
        (Peer::TakenOver, Some(site)) => format!(
            "A switchover or a failover can bring the writes back later. First end this switchover: {}",
            again(&site)
        ),
        (Peer::Lacks(..), Some(site)) => {
            format!("To go on anyway: --force. To end the switchover: {}", again(&site))
        }
        _ => format!("If {name} is lost: {}", output::next(forced)),
    };
    Err(Failure::refused(format!("{risk}. Nothing was changed. {next}")))
}

/// A switchover that still runs holds a ticket, and would take over after the fence is lifted. The caller has read the
/// fence before. So the ticket of that fence is void afterwards, and a newer ticket stops the lifting.
/// If a topic outside `lacking` has ceased to be a copy meanwhile, the other cluster refuses.
async fn withdraw(
    (here, here_id): (&str, &StrBytes),
    (peer, patience): (&Site, Duration),
    listed: &ListedFence,
    lacking: &[String],
) -> Result<(), Failure> {
    let mut withdrawal = request(FenceAction::Withdraw, listed);
    withdrawal.topics.retain(|topic| !lacking.iter().any(|name| name == topic.name.as_str()));
    let (peer_name, peer_cluster_id) = (text(here), here_id.clone());
    let mut there = peer.session(patience)?;
    // Another copy of these topics must keep its own switchover, so the check comes before the change.
    let metadata = there.call(MetadataRequest::default().with_topics(Some(Vec::new()))).await?;
    if metadata.cluster_id.as_ref() != Some(&listed.fence.peer_cluster_id) {
        return Err(Failure::refused(format!("another cluster answers at the address of {}", peer.name())));
    }
    send(&mut there, AlterFenceRequest { peer_cluster_id, peer_name, ..withdrawal }).await.map(drop)
}

fn show(ListedFence { fence, topics }: &ListedFence, peer: &Peer) {
    let (name, since) = (fence.peer_name.as_str(), words::rfc3339(fence.since_ms));
    let cause = if fence.ticket == FAILOVER_TICKET { "failover" } else { "switchover" };
    println!("A {cause} to {name} has fenced {} here since {since}.", words::count(topics.len(), "topic"));
    match peer {
        Peer::Copy(_) => {
            println!(
                "  {name} answers and is still the copy. This command cancels the switchover there first"
            );
        }
        // The command has refused before.
        Peer::TakenOver => {}
        Peer::Lacks(_, topics) => println!("  {}", lack(name, topics)),
        Peer::NotKnown(why) if fence.ticket == FAILOVER_TICKET => {
            println!(
                "  not known    whether {name} is still production, and what clients wrote there. {why}"
            );
            println!("  not stopped  clients that still reach {name}");
        }
        Peer::NotKnown(why) => {
            println!("  not known    whether {name} has taken over, and what clients wrote there. {why}");
            println!(
                "  not stopped  clients that still reach {name}, and a switchover command that still runs"
            );
        }
    }
}

/// The fences that hold writes back: first those to lift, and then those of other mirrors.
fn chosen(mut fences: Vec<ListedFence>, mirror: Option<&str>) -> (Vec<ListedFence>, Vec<ListedFence>) {
    fences.retain(|ListedFence { fence, topics }| {
        !topics.is_empty() && !matches!(fence.stage, FenceStage::Moved | FenceStage::Expected)
    });
    fences.into_iter().partition(|listed| mirror.is_none_or(|name| *listed.fence.mirror_name == *name))
}

/// With a wrong name, the command must not end as if `here` took writes.
fn require_none_standing(standing: &[ListedFence], mirror: Option<&str>, here: &str) -> Result<(), Failure> {
    let Some(mirror) = mirror.filter(|_| !standing.is_empty()) else { return Ok(()) };
    let all = BTreeSet::from_iter(standing.iter().map(|listed| listed.fence.mirror_name.to_string()));
    Err(Failure::refused(format!(
        "{here} has no fence of mirror {mirror}, but refuses writes for the fences of these mirrors: {}. Nothing was \
         changed. Check --mirror",
        words::some_of(all)
    )))
}

/// `is_cancelled`: the copy has confirmed that it stays the copy. Otherwise the history notes a change of sides.
async fn lift(session: &mut Session, listed: &ListedFence, is_cancelled: bool) -> Result<(), Failure> {
    let fence = &listed.fence;
    let lifting = AlterFenceRequest {
        peer_cluster_id: fence.peer_cluster_id.clone(),
        peer_name: fence.peer_name.clone(),
        version: fence.version,
        ticket: fence.ticket,
        command: Command::new(if is_cancelled { "cancel" } else { "unfence" }).note(),
        ..request(FenceAction::Lift, listed)
    };
    send(session, lifting).await.map(drop)
}

/// The command that makes a silent cluster the copy again. A cluster that lacks a topic may be production.
/// The mirror can have topics outside the fence, and an undo must not cut those.
fn undo_command(
    ListedFence { fence, topics }: &ListedFence,
    peer: &Peer,
    roles: &[DescribedRole],
) -> Option<String> {
    if fence.stage != FenceStage::Permanent || !matches!(peer, Peer::NotKnown(_)) {
        return None;
    }
    let name = fence.peer_name.as_str();
    let flags =
        site_of(name).map_or_else(|| format!("--cluster {}", words::quoted(name)), |site| site.flags());
    // The fence of a failover has the name of the pair, which may not be that of the other cluster's mirror.
    let naming = Naming::described(roles);
    let role = roles.iter().find(|role| {
        fence.ticket == FAILOVER_TICKET
            && naming.owns_fence((*role).into(), &fence.peer_cluster_id, &fence.mirror_name)
    });
    let remote = role.and_then(|role| role.pair.as_ref()?.remote_mirror.as_ref());
    let mirror = words::quoted(remote.unwrap_or(&fence.mirror_name));
    let topics = words::topic_flag(topics.iter().map(|topic| topic.name.as_str()));
    Some(format!("kagami mirror failover {flags} --mirror {mirror} --undo {topics} --dry-run"))
}

/// The fence of a failover has only the address of a listener, which the user's cluster file may not list.
async fn name_peers(fences: &mut [ListedFence]) {
    let is_unnamed = |listed: &ListedFence| {
        listed.fence.ticket == FAILOVER_TICKET && Site::known_at(&listed.fence.peer_name).is_none()
    };
    if !fences.iter().any(is_unnamed) {
        return;
    }
    let known = Box::pin(cli_support::admin::observe::names_of_clusters()).await;
    for listed in fences.iter_mut().filter(|listed| is_unnamed(listed)) {
        if let Some(name) = known.get(listed.fence.peer_cluster_id.as_str()) {
            listed.fence.peer_name = text(name);
        }
    }
}

pub async fn unfence(arguments: UnfenceArguments) -> Result<(), Failure> {
    let UnfenceArguments { target, argument, mirror, force, despite_failover, consent } = arguments;
    let mirror = argument.name.or(mirror);
    consent
        .require()
        .map_err(|_| Failure::usage("unfence can leave two writable clusters. Confirm with --yes"))?;
    let mut session = target.session()?;
    let here = session.site().name().to_owned();
    let (mut fences, standing) = chosen(listing(&mut session, &here).await?.fences, mirror.as_deref());
    Box::pin(name_peers(&mut fences)).await;
    let names: Vec<String> =
        fences.iter().flat_map(|it| &it.topics).map(|topic| topic.name.to_string()).collect();
    output::fields(json!({ "topics": names }));
    if fences.is_empty() {
        let overruling = Overruling {
            mirror: mirror.as_deref(),
            standing: &standing,
            force,
            despite_failover,
            consent: &consent,
        };
        if Box::pin(overruling.run(&mut session)).await? {
            return Ok(());
        }
        require_none_standing(&standing, mirror.as_deref(), &here)?;
        println!(
            "{here} has no fence that this user may see. A read-only copy needs `kagami mirror failover` if the \
             source is lost."
        );
        return Ok(());
    }
    let here_id = send(&mut session, request(FenceAction::Look, &fences[0])).await?.cluster_id;
    let mut peers = Vec::new();
    for listed in &fences {
        // Also with --force: if the other cluster answers, the command can still stop a switchover that runs.
        let peer = Box::pin(ask_peer(listed, &here_id, PEER_PATIENCE)).await;
        require_no_risk(session.site(), listed, &peer, force)?;
        show(listed, &peer);
        peers.push((listed.clone(), peer));
    }
    if consent.dry_run {
        println!("Nothing was changed.");
        return Ok(());
    }
    let look_again = async |session: &mut Session, mut peers: Peers| {
        for (listed, peer) in &mut peers.0 {
            match Box::pin(ask_peer(listed, &here_id, PEER_PATIENCE)).await {
                // If the other cluster has answered before, the withdrawal asks again, and with more patience.
                Peer::NotKnown(_) => {}
                answer => *peer = answer,
            }
            require_no_risk(session.site(), listed, peer, force)?;
        }
        Ok(peers)
    };
    let Peers(peers) =
        consent.ask(&mut session, ("this cluster's name", &here), Peers(peers), look_again).await?;
    let mut cancelled = Vec::new();
    for (listed, peer) in &peers {
        session.renew();
        let lacking = if let Peer::Lacks(_, topics) = peer { topics.as_slice() } else { &[] };
        let name = listed.fence.peer_name.as_str();
        if let Some((site, patience)) = peer.place_to_cancel(name, force, target.common.timeout()) {
            let outlook = format!("The fence at {here} stays. Run this command again, or give --force");
            match Box::pin(withdraw((&here, &here_id), (&site, patience), listed, lacking)).await {
                Ok(()) if lacking.is_empty() => {
                    println!("{} stays the copy.", site.name());
                    cancelled.push(listed.fence.version);
                }
                Ok(()) => {}
                Err(failure) if force => {
                    // A cluster that refuses does answer now, and its reason may be a take-over.
                    if matches!(failure, Failure::Refused(_)) {
                        let newest = Box::pin(ask_peer(listed, &here_id, patience)).await;
                        require_no_risk(session.site(), listed, &newest, force)?;
                    }
                    let doubt = match listed.fence.ticket == FAILOVER_TICKET {
                        true => "may still be production",
                        false => "has not cancelled the switchover",
                    };
                    eprintln!("warning: {} {doubt} ({failure}). Both clusters may take writes", site.name());
                }
                Err(failure) => return Err(and(failure, &outlook)),
            }
        }
    }
    session.renew();
    // Only the advice needs them.
    let roles = Box::pin(roles(&mut session)).await.unwrap_or_default();
    session.renew();
    for (listed, peer) in &peers {
        let is_cancelled = cancelled.contains(&listed.fence.version);
        Box::pin(lift(&mut session, listed, is_cancelled)).await?;
        if !is_cancelled && let Some(undo) = undo_command(listed, peer, &roles) {
            let (name, undo) = (listed.fence.peer_name.as_str(), output::next(undo));
            println!(
                "Keep the clients away from {name}. If {name} comes back writable, make it the copy again: {undo}"
            );
        }
    }
    let lost = peers.iter().filter(|(_, peer)| matches!(peer, Peer::NotKnown(_))).map(|(listed, _)| listed);
    let unsyncs = Box::pin(commands_after_unfence(&mut session, &Vec::from_iter(lost))).await;
    match &unsyncs {
        Ok(none) if none.is_empty() => {
            println!("{here} takes writes to {} again.", words::count(names.len(), "topic"))
        }
        Ok(_) => {}
        Err(failure) => println!(
            "The fence is lifted, but it is not known whether producers wait for a strict copy ({failure}). To check, \
             run: {}",
            output::next(session.site().status_command())
        ),
    }
    // Otherwise the other cluster would set its fence again if it returned.
    for (listed, _) in peers.iter().filter(|(listed, _)| listed.fence.ticket == FAILOVER_TICKET) {
        let mirror = Some(listed.fence.mirror_name.as_str());
        let overruling = Overruling { mirror, standing: &[], force, despite_failover, consent: &consent };
        Box::pin(overruling.run(&mut session)).await?;
    }
    for unsync in unsyncs.into_iter().flatten() {
        println!(
            "The fence is lifted, but producers STILL WAIT for the strict copy. To go on without it: {}",
            output::next(unsync)
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_cluster_is_still_the_copy_only_if_it_copies_each_topic_from_here() {
        let topic = |partitions, source: Option<&str>| TopicStanding {
            partitions,
            copied_from: source.map(text),
            ..Default::default()
        };
        for (second, words) in [
            (topic(1, Some("paris")), None),
            (topic(1, None), Some("has taken over")),
            (topic(0, None), Some("no longer copies")),
            (topic(1, Some("third")), Some("no longer copies")),
        ] {
            let site = Site::parse("berlin:9092", "a test").unwrap();
            let peer = Peer::judge(site, &[topic(1, Some("paris")), second], &text("paris"));
            let risk = peer.risk("berlin", FenceStage::Permanent, false);
            assert_eq!(risk.map(|risk| risk.contains(words.unwrap_or_default())), words.map(|_| true));
        }
    }

    #[test]
    fn with_force_the_command_tries_for_a_short_time_to_cancel_at_a_silent_cluster() {
        let patience = |peer: Peer, force| {
            peer.place_to_cancel("berlin:9092", force, Duration::from_secs(60)).map(|(_, patience)| patience)
        };
        let silent = || Peer::NotKnown("No answer".to_owned());
        assert_eq!(patience(silent(), true), Some(PEER_PATIENCE * 2));
        assert_eq!((patience(silent(), false), patience(Peer::TakenOver, true)), (None, None));
    }

    #[test]
    fn force_accepts_a_doubt_but_not_a_take_over() {
        let refuses = |peer: Peer| peer.risk("berlin", FenceStage::Permanent, true).is_some();
        assert!(refuses(Peer::TakenOver));
        assert!(!refuses(lacking()) && !refuses(Peer::NotKnown("No answer".to_owned())));
    }

    #[test]
    fn a_wrong_name_is_refused_while_another_mirror_has_a_fence() {
        let mut listed = ListedFence::default();
        listed.fence.mirror_name = text("dr");
        listed.topics.push(protocol::mirror::alter_fence::TopicToFence::default());
        let count = |fences, mirror| {
            let (fences, standing) = chosen(fences, Some(mirror));
            require_none_standing(&standing, Some(mirror), "paris").map(|()| fences.len())
        };
        assert!(
            matches!(count(vec![listed.clone()], "rd"), Err(Failure::Refused(why)) if why.contains(": dr."))
        );
        assert!(matches!(count(vec![listed], "dr"), Ok(1)));
        assert!(matches!(count(Vec::new(), "rd"), Ok(0)));
    }

    #[test]
    fn only_a_silent_cluster_gets_an_undo_and_only_for_the_fenced_topics() {
        let mut listed = ListedFence::default();
        listed.fence.mirror_name = text("dr");
        listed.fence.peer_name = text("berlin:9092");
        listed.fence.stage = FenceStage::Permanent;
        let name = protocol::messages::TopicName(text("orders"));
        listed.topics.push(protocol::mirror::alter_fence::TopicToFence { name, ..Default::default() });
        let silent = Peer::NotKnown("No answer".to_owned());
        let undo = undo_command(&listed, &silent, &[]).unwrap();
        assert!(undo.ends_with("--mirror dr --undo --topic orders --dry-run"), "{undo}");
        assert_eq!(undo_command(&listed, &lacking(), &[]), None);
        listed.fence.stage = FenceStage::Closed;
        assert_eq!(undo_command(&listed, &silent, &[]), None);
    }

    fn lacking() -> Peer {
        Peer::Lacks(Site::parse("berlin:9092", "a test").unwrap(), vec!["orders".to_owned()])
    }

    #[test]
    fn an_answer_does_not_cover_a_deletion_that_came_later() {
        let stakes = |peer| Peers(vec![(ListedFence::default(), peer)]).stakes();
        let silent = || Peer::NotKnown("No answer".to_owned());
        assert!(stakes(lacking()).require_within(&stakes(silent())).is_err());
        assert!(stakes(lacking()).require_within(&stakes(lacking())).is_ok());
    }

    #[test]
    fn only_the_word_of_the_copy_makes_it_safe_to_lift_a_permanent_fence() {
        let silent = || Peer::NotKnown("No answer".to_owned());
        for (peer, stage, words) in [
            (silent(), FenceStage::Permanent, Some("can make berlin writable later")),
            (silent(), FenceStage::Closed, None),
            (lacking(), FenceStage::Closed, Some("no longer copies")),
            (Peer::TakenOver, FenceStage::Closed, Some("has taken over")),
            (Peer::Copy(Site::parse("berlin:9092", "a test").unwrap()), FenceStage::Permanent, None),
        ] {
            let risk = peer.risk("berlin", stage, false);
            assert_eq!(risk.map(|risk| risk.contains(words.unwrap_or_default())), words.map(|_| true));
        }
    }
}
