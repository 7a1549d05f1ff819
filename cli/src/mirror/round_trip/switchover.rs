//! `switchover` from Apache Kafka and to it. Each way is one operation at Kagami's cluster.

use std::time::Duration;

use cli_support::admin::history::{Command, milliseconds};
use cli_support::admin::operation::Watched;
use cli_support::admin::wait::{Standing, Wanted, watch};
use cli_support::failure::{Failure, and};
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::terminal::Consent;
use cli_support::{interrupt, output};
use common::words;
use kagami_mirror::operation::switchover::peer_name;
use kagami_mirror::reason::ReasonCode;
use protocol::mirror::StartMirrorOperationRequest;
use protocol::mirror::cut_detail::{NO_CUTS, PREPARING_CUTS};
use protocol::mirror::operations::{Kind, Progress, State, Step};
use serde_json::json;
use tokio::time::Instant;

use super::failback::ALWAYS;
use super::operation::{Shown, preview_of, request};
use super::preview::Preview;
use super::{mirror_to, mirrors_of, no_mirror};
use crate::mirror::clients;
use crate::mirror::cuts::Cuts;
use crate::mirror::pair::steps::{show_step, step_done};
use crate::mirror::pair::{Pair, SwitchoverArguments};
use crate::mirror::swapped::Given;

/// The command's own time is over by then.
const LAST_LOOK: Duration = Duration::from_secs(2);

struct Switchover {
    arguments: SwitchoverArguments,
    kind: Kind,
    mirror: String,
    kafka: Site,
    kagami: Session,
    shown: Shown,
    steps_done: usize,
}

pub async fn leave(pair: Pair) -> Result<(), Failure> {
    let Pair { arguments, source, copy, mirror, .. } = pair;
    Box::pin(Switchover::new(arguments, Kind::SwitchoverFromKafka, mirror, source.site(), copy).run()).await
}

pub async fn go_home(
    arguments: SwitchoverArguments,
    mut kafka: Session,
    mut kagami: Session,
) -> Result<(), Failure> {
    if arguments.writers_stopped {
        return Err(Failure::usage(
            "--writers-stopped is not for a switchover to Apache Kafka. Leave the flag out",
        ));
    }
    let mirrors = Box::pin(mirrors_of(&mut kagami)).await?;
    let (mirror, true) = Box::pin(mirror_to(&mut kafka, &mirrors, arguments.choice.given())).await? else {
        let (flags, from) = (kafka.site().flags(), kagami.site().as_from());
        let failback = output::next(format!("kagami mirror failback {flags} {from} --dry-run"));
        return Err(Failure::refused(format!("{}. Begin with: {failback}", no_mirror(&kagami, &kafka))));
    };
    Box::pin(Switchover::new(arguments, Kind::SwitchoverToKafka, mirror, kafka.site(), kagami).run()).await
}

impl Switchover {
    fn new(
        arguments: SwitchoverArguments,
        kind: Kind,
        mirror: String,
        kafka: &Site,
        kagami: Session,
    ) -> Self {
        let shown = Shown::new(kafka.name(), false);
        Switchover { arguments, kind, mirror, kafka: kafka.clone(), kagami, shown, steps_done: 0 }
    }

    /// The cluster that takes the writes before the switchover, and the cluster that takes them afterwards.
    fn sides(&self) -> (&Site, &Site) {
        match self.kind {
            Kind::SwitchoverToKafka => (self.kagami.site(), &self.kafka),
            _ => (&self.kafka, self.kagami.site()),
        }
    }

    async fn run(mut self) -> Result<(), Failure> {
        if self.arguments.move_clients {
            return Err(Failure::usage("--move-clients needs Kagami at both sites"));
        }
        let consent = Consent { dry_run: self.arguments.dry_run, yes: self.arguments.yes };
        let running = Box::pin(Watched::running(&mut self.kagami, &self.mirror, self.kind)).await?;
        let mut request = self.request().await;
        if self.arguments.cancel {
            return Box::pin(self.cancel(running)).await;
        }
        if running.is_none() {
            let (from, target) = self.sides();
            Given::switchover(&self.arguments, target, from).warn().await;
            self.kagami.renew();
        }
        // The running switchover may wait for room, and only a new request can give it the consent.
        let gives_up_salvage = self.arguments.no_salvage && self.kind == Kind::SwitchoverToKafka;
        let running =
            running.filter(|one| !(gives_up_salvage && matches!(one.step(), Step::Sealed | Step::Preparing)));
        consent.require()?;
        interrupt::last_line("interrupted. Nothing was changed".to_owned());
        let watched = match running {
            Some(running) if !consent.dry_run => running,
            _ => {
                if consent.dry_run || consent.will_ask() {
                    let Some(agreed) = Box::pin(self.preview_and_ask(&request, consent)).await? else {
                        return Ok(());
                    };
                    request.consent.up_to = Some(agreed.loss);
                }
                if consent.dry_run {
                    return Ok(());
                }
                let status = self.kagami.site().status_command();
                interrupt::last_line(format!(
                    "interrupted. The switchover may have begun. To see which cluster accepts writes, run: \
                     {status}"
                ));
                Watched::start(&mut self.kagami, request).await?
            }
        };
        let watched = Box::pin(self.follow(watched)).await?;
        Box::pin(self.tell_end(&watched)).await
    }

    async fn request(&mut self) -> StartMirrorOperationRequest {
        let mut request =
            request(self.kind, &self.mirror, &Command::begin(&mut self.kagami, "switchover").await);
        request.consent.delete_older_records = self.arguments.older.delete_older_records;
        request.consent.no_salvage = self.arguments.no_salvage;
        request.consent.carry_deletions_and_acls = self.arguments.carry_deletions_and_acls;
        request.consent.leave_deletions_and_acls = self.arguments.no_carry_deletions_and_acls;
        request.options.force = if self.arguments.force { ALWAYS } else { 0 };
        request.options.duration_ms = milliseconds(self.arguments.max_pause);
        request.options.accept_differences = self.arguments.accept_differences;
        request.options.peer_name = peer_name(&self.kafka.reference());
        request
    }

    /// The cluster accepts a switchover to Kafka without topics, because it may repeat one that has ended.
    fn moves_nothing(&self, watched: &Watched) -> bool {
        self.kind == Kind::SwitchoverToKafka
            && watched.told.progress.state == State::Done
            && watched.told.topics.is_empty()
    }

    fn tell_that_nothing_moves(&self) {
        let (mirror, kafka) = (&self.mirror, self.kafka.name());
        println!(
            "No topic moves, and nothing was changed: mirror {mirror} pushes no topic to {kafka}. The topics that it \
             copies have their production at {kafka} already."
        );
    }

    /// `None`: nothing would move.
    async fn preview_and_ask(
        &mut self,
        request: &StartMirrorOperationRequest,
        consent: Consent,
    ) -> Result<Option<Preview>, Failure> {
        let checked = Box::pin(Watched::dry_run(&mut self.kagami, request)).await?;
        self.shown.update(&checked, &self.kagami);
        checked.outcome()?;
        if self.moves_nothing(&checked) {
            self.tell_that_nothing_moves();
            return Ok(None);
        }
        let (old, new) = self.sides();
        let (topics, new) = (words::count(checked.topics().len(), "topic"), new.name().to_owned());
        println!("The writes to {topics} move from {} to {new}.", old.name());
        let preview = preview_of(&checked, &self.kagami);
        for shift in preview.shifts() {
            println!("Shift: {shift}");
        }
        if consent.dry_run {
            println!("This was a dry run. Nothing was changed.");
        }
        let look_again = async |kagami: &mut Session, _| {
            let checked = Box::pin(Watched::dry_run(kagami, request)).await?;
            checked.outcome().map(|()| preview_of(&checked, kagami))
        };
        Box::pin(consent.ask(&mut self.kagami, ("this cluster's name", &new), preview, look_again))
            .await
            .map(Some)
    }

    /// The cluster ends the pause by itself, so the command outwaits that pause.
    fn renew(&mut self) {
        self.kagami.renew();
        self.kagami.go_on_until(self.kagami.deadline() + self.arguments.max_pause);
    }

    async fn follow(&mut self, mut watched: Watched) -> Result<Watched, Failure> {
        let (mut interrupts, mut is_interrupted, mut step) = (interrupt::take_over(), false, watched.step());
        self.renew();
        loop {
            self.shown.update(&watched, &self.kagami);
            self.show_steps(&watched).await;
            if !watched.runs() {
                break;
            }
            if std::mem::replace(&mut step, watched.step()) != step {
                self.renew();
            }
            let is_pressed = tokio::select! {
                advanced = Box::pin(watched.advance(&mut self.kagami)) => advanced.map(|()| false),
                () = interrupts.pressed() => Ok(true),
            };
            let is_pressed = match is_pressed {
                Ok(is_pressed) => is_pressed,
                Err(failure) => return Err(Box::pin(self.with_waiting_leaders(&watched, failure)).await),
            };
            if is_pressed && is_interrupted {
                let status = self.kagami.site().status_command();
                return Err(Failure::Interrupted(format!(
                    "interrupted. The cluster completes or cancels the switchover by itself. To see which \
                     cluster accepts writes, run: {status}"
                )));
            }
            if is_pressed {
                is_interrupted = true;
                if let Err(why) = Box::pin(watched.cancel(&mut self.kagami)).await {
                    eprintln!("kagami: the switchover goes on: {why}");
                }
            }
        }
        match watched.outcome() {
            Ok(()) => Ok(watched),
            Err(_) if is_interrupted && watched.told.progress.state == State::Cancelled => {
                Err(Failure::Interrupted(format!("interrupted. {} takes writes", self.sides().0.name())))
            }
            Err(failure) if watched.step() == Step::Checking => Err(failure),
            Err(failure) => {
                let status = output::next(self.kagami.site().status_command());
                Err(and(failure, &format!("To see who takes writes: {status}")))
            }
        }
    }

    /// The operation tells only that a leader has not cut yet. The leader tells why, and what to do.
    async fn with_waiting_leaders(&mut self, watched: &Watched, failure: Failure) -> Failure {
        if watched.step() != Step::Preparing {
            return failure;
        }
        self.kagami.go_on_until(Instant::now() + LAST_LOOK);
        let (topics, mut ignore) = (watched.topics(), |_: &Standing| {});
        let looked = watch(&mut self.kagami, &self.mirror, &topics, Wanted::Mirroring, NO_CUTS, &mut ignore);
        match Box::pin(looked).await.map(|(standing, _)| standing.check()) {
            Ok(Err(waiting)) => and(waiting, &format!("{} takes writes", self.kafka.name())),
            _ => failure,
        }
    }

    async fn show_steps(&mut self, watched: &Watched) {
        let preview = preview_of(watched, &self.kagami);
        while !self.moves_nothing(watched) && self.steps_done < steps_done(self.kind, &watched.told.progress)
        {
            self.steps_done += 1;
            // Apache Kafka does not report which of its listeners are for applications.
            let servers = match (self.steps_done, self.kind) {
                (4, Kind::SwitchoverFromKafka) => {
                    Box::pin(clients::bootstrap_servers(&mut self.kagami)).await
                }
                _ => None,
            };
            step_done(self.steps_done, &self.step_text(watched.topics().len(), &preview, servers)).await;
        }
        if self.steps_done == 4 {
            output::fields(json!({ "pause_ms": preview.pause_ms() }));
        }
    }

    fn step_text(&self, topics: usize, preview: &Preview, servers: Option<String>) -> String {
        let (old, new) = self.sides();
        let (old, topics) = (old.name(), words::count(topics, "topic"));
        match self.steps_done {
            1 => format!("{topics} can move"),
            2 => format!("{old} refuses writes to {topics}"),
            3 => format!("{} has the last records and the group offsets", new.name()),
            _ => {
                let pause = preview.pause_ms().map(|ms| Duration::from_millis(ms.unsigned_abs()));
                let pause =
                    pause.map(|pause| format!(". No cluster took any for {}", words::duration(pause)));
                let mut text = format!("{} takes writes{}", new.name(), pause.unwrap_or_default());
                text += &match servers {
                    Some(servers) => format!("\nClients may move: bootstrap.servers={servers}"),
                    None => format!("\nClients may move to {}.", new.name()),
                };
                for shift in preview.shifts() {
                    text += &format!("\nAdd to offsets that are kept outside groups: {shift}");
                }
                text
            }
        }
    }

    async fn tell_end(&mut self, watched: &Watched) -> Result<(), Failure> {
        let (kafka, kagami) = (self.kafka.name(), self.kagami.site().clone());
        if self.kind == Kind::SwitchoverFromKafka {
            let (flags, from) = (self.kafka.flags(), kagami.as_from());
            let choice =
                self.arguments.choice.given().map(|name| format!(" {}", words::flag("--mirror", &name)));
            let failback =
                output::next(format!("kagami mirror failback {flags} {from}{}", choice.unwrap_or_default()));
            show_step(5, "-", &format!("{kafka} stays fenced. When the clients have moved: {failback}"));
            println!(
                "Until you switch back to {kafka}, take {kafka}'s addresses out of the clients' bootstrap \
                 lists, or keep its brokers out of their reach. A client that starts can still find \
                 {kafka}."
            );
            return Ok(());
        }
        self.kagami.renew();
        let (topics, mut ignore) = (watched.topics(), |_: &Standing| {});
        let waiting =
            watch(&mut self.kagami, &self.mirror, &topics, Wanted::Mirroring, PREPARING_CUTS, &mut ignore);
        let (standing, partitions) = Box::pin(waiting).await?;
        let cuts = Cuts::of(&partitions);
        output::fields(json!({ "reverse_mirror": self.mirror, "older_files": cuts.older.as_value() }));
        if self.moves_nothing(watched) {
            output::fields(json!({ "steps_done": 5 }));
            self.tell_that_nothing_moves();
            return Ok(());
        }
        for (label, text) in cuts.rows_of_lacking(kafka) {
            println!("{label} at {}: {text}", kagami.name());
        }
        standing.check().map_err(|failure| and(failure, &format!("{kafka} takes writes")))?;
        step_done(5, &format!("{} copies from {kafka}: {} MIRRORING", kagami.name(), standing.share())).await;
        println!(
            "Start the consumers at {kafka}. Restart each that still runs, because its position is not \
             valid at {kafka}."
        );
        if let left @ 1.. = preview_of(watched, &self.kagami).not_carried_over() {
            println!(
                "Not carried over to {kafka}: {}. The notes above have the commands. {} copies {kafka} again, so \
                 records, groups and ACLs that {kafka} has kept can come back.",
                words::count(left, "change"),
                kagami.name()
            );
        }
        Ok(())
    }

    async fn cancel(&mut self, running: Option<Watched>) -> Result<(), Failure> {
        let old = self.sides().0.name().to_owned();
        let Some(mut watched) = running else {
            return output::done(
                "No switchover runs, so nothing was cancelled.",
                json!({ "cancelled": false }),
            );
        };
        let topics = watched.topics();
        if self.arguments.dry_run {
            return output::done(
                &format!("{old} would take writes. Nothing was changed."),
                json!({ "topics": topics }),
            );
        }
        Box::pin(watched.cancel(&mut self.kagami)).await?;
        while watched.runs() {
            Box::pin(watched.advance(&mut self.kagami)).await?;
        }
        if watched.told.progress.state == State::Done {
            return Err(Failure::refused(format!("{} has taken over already", self.sides().1.name())));
        }
        let line = format!("{old} takes writes to {}.", words::count(topics.len(), "topic"));
        output::done(&line, json!({ "topics": topics, "cancelled": true }))
    }
}

/// How many of the steps check, fence, drain and hand over are done.
fn steps_done(kind: Kind, progress: &Progress) -> usize {
    let drains = progress.reason.as_ref().is_some_and(|reason| *reason.code == *ReasonCode::Draining.name());
    match (progress.step, kind) {
        _ if progress.state == State::Done => 4,
        // The fence is recorded, but Kafka may not have it yet.
        (Step::Fenced, Kind::SwitchoverFromKafka) if !drains => 1,
        (Step::Sealed | Step::Preparing, Kind::SwitchoverToKafka) => 4,
        (Step::Sealed | Step::Releasing, _) => 3,
        (Step::Fenced | Step::Confirmed, _) => 2,
        (Step::Ready, _) => 1,
        _ => 0,
    }
}
