//! Steps 2 to 5: the command starts one operation at each cluster, and only watches them.

use std::collections::BTreeSet;
use std::time::Duration;

use cli_support::admin::history::Ended;
use cli_support::admin::operation::{self, WAIT, Watched, list};
use cli_support::admin::text;
use cli_support::admin::wait::{Wanted, watch};
use cli_support::failure::{Failure, and};
use cli_support::interrupt::Interrupts;
use cli_support::session::Session;
use cli_support::terminal;
use common::words;
use kagami_mirror::operation::switchover::{Side, listed, peer_name};
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::verdict::{code, sentence};
use protocol::messages::TopicName;
use protocol::mirror::DeleteMirrorRequest;
use protocol::mirror::alter_fence::{TopicStanding, TopicToFence};
use protocol::mirror::cut_detail::PREPARING_CUTS;
use protocol::mirror::operations::{
    DescribedOperation, Kind, OperationConsent, OperationOptions, Progress, StartMirrorOperationRequest,
    State, Step,
};
use tokio::time::Instant;
use uuid::Uuid;

use crate::mirror::cuts::Cuts;
use crate::mirror::pair::steps::{despite, drained_text, fenced_text, step_done};
use crate::mirror::pair::way_back::WayBack;
use crate::mirror::pair::{PEER_PATIENCE, Pair, copies_groups, finish, partition_count, topic_names};
use crate::mirror::results::tell;

/// What the clusters know of a switchover of this mirror.
#[derive(Clone, Copy, PartialEq)]
pub enum Found {
    Nothing,
    /// Another command is between its two starts, or has died there.
    OnlyCopy(Uuid),
    /// The source has ended its operation, and the copy has not read that yet.
    Leftover(Uuid),
    Running(Uuid),
}

pub async fn find(pair: &mut Pair) -> Result<Found, Failure> {
    let (at_copy, at_source) =
        (list(&mut pair.copy, Some(&pair.mirror)).await?, list(&mut pair.source, None).await?);
    let runs = |one: &DescribedOperation| one.progress.state == State::Running;
    let mut switchovers = at_copy.iter().filter(|one| one.kind == Kind::SwitchoverCopy);
    let found = switchovers.find_map(|copy| match at_source.iter().find(|source| source.id == copy.id) {
        Some(source) if runs(source) => Some(Found::Running(copy.id)),
        Some(_) => runs(copy).then_some(Found::Leftover(copy.id)),
        None => runs(copy).then_some(Found::OnlyCopy(copy.id)),
    });
    Ok(found.unwrap_or(Found::Nothing))
}

fn why(progress: &Progress) -> String {
    progress.reason.as_ref().map_or("another command has cancelled this switchover".to_owned(), sentence)
}

/// Waits for the end, or for one of these steps.
async fn await_end(session: &mut Session, id: Uuid, or_steps: &[Step]) -> Result<Progress, Failure> {
    let mut watched = Watched::of(session, id).await?;
    watched.until(session, or_steps).await?;
    Ok(watched.told.progress)
}

/// Ends when the operation has ended without a change of sides.
pub async fn cancel(session: &mut Session, id: Uuid) -> Result<(), Failure> {
    let mut watched = operation::cancel(session, id).await?;
    watched.until(session, &[Step::Preparing]).await?;
    match watched.step() {
        Step::Releasing | Step::Preparing => Err(Failure::refused("the copy has taken over already")),
        _ => Ok(()),
    }
}

pub async fn start_at(
    pair: &mut Pair,
    side: Side,
    id: Uuid,
    topics: &[TopicStanding],
    way_back: &WayBack,
) -> Result<(), Failure> {
    let Pair { arguments, source, copy, mirror, command, agreed_loss, .. } = pair;
    let consent = OperationConsent {
        delete_older_records: arguments.older.delete_older_records,
        no_salvage: arguments.no_salvage,
        up_to: agreed_loss.clone(),
        ..Default::default()
    };
    let of_acls = OperationConsent {
        carry_deletions_and_acls: arguments.carry_deletions_and_acls,
        leave_deletions_and_acls: arguments.no_carry_deletions_and_acls,
        ..Default::default()
    };
    let (kind, session, peer, mirror, consent) = match side {
        Side::Source => (Kind::SwitchoverSource, source, copy, &way_back.mirror, consent),
        Side::Copy => (Kind::SwitchoverCopy, copy, source, &*mirror, of_acls),
    };
    let request = StartMirrorOperationRequest {
        id,
        mirror_name: text(mirror),
        kind,
        topics: Some(listed(topics)),
        consent,
        options: OperationOptions {
            duration_ms: arguments.max_pause.as_millis() as i64,
            move_clients: arguments.move_clients,
            accept_differences: arguments.accept_differences,
            peer_name: peer_name(&peer.site().reference()),
            ..Default::default()
        },
        command: command.note(),
        ..Default::default()
    };
    let name = session.site().name().to_owned();
    let response = Box::pin(session.change(&name, request)).await?.response;
    Failure::check(&name, response.error_code, response.error_message.as_deref())
}

/// Gives the number of partitions that the old source copies. `id` is its operation, unless that has made the copies.
pub async fn await_way_back(
    pair: &mut Pair,
    id: Option<Uuid>,
    topics: &[TopicStanding],
    way_back: &WayBack,
) -> Result<usize, Failure> {
    let (session, names) = (&mut pair.source, topic_names(topics));
    if let Some(id) = id {
        let source = await_end(session, id, &[Step::Preparing]).await?;
        if source.step != Step::Preparing {
            return Err(Failure::refused(why(&source)));
        }
    }
    let (standing, partitions) =
        watch(session, &way_back.mirror, &names, Wanted::Mirroring, PREPARING_CUTS, &mut |_| {}).await?;
    finish::copied_back(pair, &Cuts::of(&partitions), &standing)
}

struct Watch<'a> {
    pair: &'a mut Pair,
    /// The patterns of the mirror can add topics until the copy takes over.
    topics: Vec<TopicStanding>,
    way_back: &'a WayBack,
    id: Uuid,
    /// The last moment at which the source surely took writes.
    open_at: Option<Instant>,
    /// The time that the start of the source's operation has taken. No answer of the source should be older.
    round_trip: Duration,
    /// The fence is older than the operations, so the length of the pause is not known.
    adopts: bool,
}

pub async fn run(
    pair: &mut Pair,
    found: Found,
    adopts: bool,
    topics: &[TopicStanding],
    way_back: &WayBack,
    interrupts: &mut Interrupts,
) -> Result<(), Failure> {
    pair.renew();
    let with_groups = copies_groups(&mut pair.copy, &pair.mirror).await?;
    let (id, round_trip) = (pair.command.note().id, Duration::ZERO);
    let mut watch = Watch { id, pair, topics: topics.to_vec(), way_back, open_at: None, round_trip, adopts };
    if let Err(failure) = Box::pin(watch.start(found)).await {
        Box::pin(watch.delete_new_mirror()).await;
        return Err(failure);
    }
    let drained = tokio::select! {
        drained = Box::pin(watch.drain(with_groups)) => drained,
        () = interrupts.pressed() => Err(Failure::Interrupted("interrupted".to_owned())),
    };
    if let Err(failure) = drained {
        Box::pin(watch.give_up(failure)).await?;
    }
    despite(interrupts, Box::pin(watch.finish())).await
}

impl Watch<'_> {
    async fn start(&mut self, mut found: Found) -> Result<(), Failure> {
        finish::create_way_back(self.pair, self.way_back).await?;
        if let Found::Leftover(id) = found {
            cancel(&mut self.pair.copy, id).await?;
        }
        if matches!(found, Found::Nothing | Found::Leftover(_))
            && let Err(failure) = Box::pin(self.start_at(Side::Copy)).await
        {
            // Another command may have been first.
            found = Box::pin(find(self.pair)).await?;
            if !matches!(found, Found::OnlyCopy(_) | Found::Running(_)) {
                return Err(failure);
            }
        }
        if let Found::OnlyCopy(id) | Found::Running(id) = found {
            self.id = id;
        }
        if matches!(found, Found::Running(_)) {
            return Ok(());
        }
        let began = Instant::now();
        self.open_at = Some(began);
        let started = Box::pin(self.start_at(Side::Source)).await;
        self.round_trip = began.elapsed();
        if started.is_err() {
            // The start may still arrive. Without its partner it fences nothing.
            self.pair.go_on_for(PEER_PATIENCE);
            let _ = cancel(&mut self.pair.copy, self.id).await;
        }
        started
    }

    async fn start_at(&mut self, side: Side) -> Result<(), Failure> {
        start_at(self.pair, side, self.id, &self.topics, self.way_back).await
    }

    async fn drain(&mut self, with_groups: bool) -> Result<(), Failure> {
        let max_pause = self.pair.arguments.max_pause;
        self.pair.go_on_for(max_pause + self.pair.arguments.target.common.timeout());
        Box::pin(self.until(|source, _| has_fenced(source))).await?;
        self.pair.go_on_for(max_pause + PEER_PATIENCE);
        step_done(2, &fenced_text(&self.pair.names().0, &self.topics)).await;
        Box::pin(self.until(|source, copy| source.step == Step::Sealed || copy.step == Step::Releasing))
            .await?;
        step_done(3, &drained_text(&self.topics, with_groups)).await;
        Ok(())
    }

    /// `is_reached` gets the progress of the source and of the copy. The source's operation takes each step that the
    /// command waits for. So the command waits there, and only glances at the copy.
    async fn until(&mut self, is_reached: fn(&Progress, &Progress) -> bool) -> Result<(), Failure> {
        let mut at_source = Watched::of(&mut self.pair.source, self.id).await?;
        let (mut shown, mut waits_for) = (terminal::Progress::begin(), None);
        let failure = loop {
            let glanced_at = Instant::now();
            let (source, copy) = match Watched::of(&mut self.pair.copy, self.id).await {
                Ok(at_copy) => (at_source.told.progress.clone(), at_copy.told.progress),
                Err(failure) => break failure,
            };
            if is_reached(&source, &copy) {
                terminal::clear_progress();
                return Ok(());
            }
            // One side's reason often only points to the other side.
            let mut both = [&source, &copy];
            both.sort_by_key(|side| {
                matches!(
                    side.reason.as_ref().and_then(code),
                    Some(ReasonCode::PeerGaveUp | ReasonCode::WaitsForPeer)
                )
            });
            match both.iter().find(|side| matches!(side.state, State::Failed | State::Cancelled)) {
                Some(side) if has_fenced(&source) => break Failure::timed_out(why(side)),
                Some(side) => return Err(Failure::refused(why(side))),
                None => {
                    waits_for = both.iter().find_map(|side| side.reason.as_ref()).map(sentence).or(waits_for)
                }
            }
            if let Some(reason) = &waits_for {
                shown.show(reason);
            }
            let glance = glanced_at.elapsed();
            if let Err(failure) = at_source.look(&mut self.pair.source, WAIT).await {
                break failure;
            }
            if !has_fenced(&source) {
                // The source answers as soon as it sets the fence, unless the command was busy with the copy.
                let answered_at = Instant::now().min(glanced_at + glance + WAIT);
                self.open_at = self.open_at.max(answered_at.checked_sub(glance + self.round_trip));
            }
        };
        Err(match waits_for {
            Some(reason) => and(failure, &format!("Until then, {reason}")),
            None => failure,
        })
    }

    /// The failure then says who takes writes. `Ok`: the copy has taken over meanwhile.
    async fn give_up(&mut self, failure: Failure) -> Result<(), Failure> {
        let (source, copy) = self.pair.names();
        self.pair.go_on_for(PEER_PATIENCE);
        let at_copy = cancel(&mut self.pair.copy, self.id).await;
        if at_copy.is_err()
            && Watched::of(&mut self.pair.copy, self.id)
                .await
                .is_ok_and(|watched| watched.step() == Step::Releasing)
        {
            eprintln!("kagami: the hand-over has begun, so the switchover goes on");
            return Ok(());
        }
        self.pair.go_on_for(PEER_PATIENCE);
        let outlook = match (cancel(&mut self.pair.source, self.id).await, at_copy) {
            (Ok(()), _) => {
                Box::pin(self.delete_new_mirror()).await;
                format!("{source} takes writes again")
            }
            (Err(_), Ok(())) => format!(
                "{source} did not confirm the end of the fence, but lifts the fence by itself: after --max-pause, or \
                 when it reaches {copy}"
            ),
            (Err(_), Err(_)) => format!("{source} and {copy} end the switchover when they reach each other"),
        };
        Err(and(failure, &format!("{outlook}. Run the switchover again: {}", self.pair.again())))
    }

    /// `status` would call a mirror without topics not ready. The source keeps a mirror that anything uses.
    async fn delete_new_mirror(&mut self) {
        if !self.way_back.exists {
            self.pair.go_on_for(PEER_PATIENCE);
            let request =
                DeleteMirrorRequest { mirror_name: text(&self.way_back.mirror), ..Default::default() };
            let _ = self.pair.source.change("the reverse mirror", request).await;
        }
    }

    async fn finish(&mut self) -> Result<(), Failure> {
        self.pair.renew();
        let copy = await_end(&mut self.pair.copy, self.id, &[Step::Releasing]).await?;
        if copy.step != Step::Releasing {
            Box::pin(self.give_up(Failure::timed_out(why(&copy)))).await?;
        }
        let pause = Box::pin(self.await_release()).await?;
        self.pair.renew();
        Box::pin(self.follow_topics()).await;
        self.pair.renew();
        let result = Box::pin(await_way_back(self.pair, Some(self.id), &self.topics, self.way_back)).await;
        if result.is_ok() {
            // The controller has ended the entry of the history. Only the command has measured the pause.
            let pair = &mut *self.pair;
            pair.command.ended(&mut pair.copy, &pair.mirror, Ended::Done, pause, "nothing").await;
        }
        Box::pin(finish::tell_end(self.pair, &self.topics, self.way_back, result)).await
    }

    /// Step 5 waits for the topics that have moved. If the copy does not list them, it waits for those of step 1.
    async fn follow_topics(&mut self) {
        let Ok(at_copy) = Watched::of(&mut self.pair.copy, self.id).await else { return };
        let (before, moved) =
            (BTreeSet::from_iter(topic_names(&self.topics)), BTreeSet::from_iter(at_copy.topics()));
        if before == moved {
            return;
        }
        let named = at_copy.told.topics.into_iter().map(|topic| TopicToFence {
            name: TopicName(topic.name),
            topic_id: topic.topic_id,
            ..Default::default()
        });
        let Ok(topics) = self.pair.look(Side::Copy, named.collect()).await else { return };
        self.topics = topics;
        tell!(Switchover { topics: topic_names(&self.topics), partitions: partition_count(&self.topics) });
        if !moved.is_subset(&before) {
            println!("These new topics have moved too: {}", words::some_of(moved.difference(&before)));
        }
    }

    async fn await_release(&mut self) -> Result<Duration, Failure> {
        self.pair.renew();
        let (began, goes_on) = (Instant::now(), format!("The release goes on. Then: {}", self.pair.again()));
        let copy =
            await_end(&mut self.pair.copy, self.id, &[]).await.map_err(|failure| and(failure, &goes_on))?;
        if copy.state != State::Done {
            return Err(Failure::refused(why(&copy)));
        }
        Ok(finish::tell_release(&self.pair.names().1, self.open_at.filter(|_| !self.adopts), began).await)
    }
}

fn has_fenced(source: &Progress) -> bool {
    !matches!(source.step, Step::Checking | Step::Ready)
}
