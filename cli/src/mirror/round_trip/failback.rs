//! `failback` to Apache Kafka begins a push, so that Kafka gets the records since the failover. `--cancel` stops it.

use std::collections::BTreeMap;

use cli_support::admin::gather::{MirrorLook, look_at};
use cli_support::admin::history::Command;
use cli_support::admin::metadata::{cluster_id, topic_names_at};
use cli_support::admin::operation::Watched;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::mirror::choice::copies_from;
use cli_support::mirror::creation::{Purpose, create_mirror};
use cli_support::mirror::selection::Selection;
use cli_support::session::Session;
use cli_support::terminal::Consent;
use cli_support::{dry_run, interrupt, output};
use common::words;
use kagami_mirror::operation::switchover::peer_name;
use kagami_mirror::sides::sources::mirrors_from;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::list_mirrors::ListedMirror;
use protocol::mirror::operations::{Kind, OperationTopic, Step};
use protocol::mirror::{DeleteMirrorRequest, StartMirrorOperationRequest};
use serde_json::json;
use tokio::time::Instant;
use uuid::Uuid;

use super::operation::{Shown, preview_of, request};
use super::{mirror_to, mirrors_of, no_mirror};
use crate::mirror::pair::PEER_PATIENCE;
use crate::mirror::several::{Outcomes, heading};

/// The value of `OperationOptions::force` for `--force`.
pub(super) const ALWAYS: i8 = 2;

/// What the operator has asked for.
pub struct Failback {
    pub mirror: Option<String>,
    pub selection: Option<Selection>,
    /// The configs of the mirror, if the command creates it.
    pub configs: BTreeMap<String, String>,
    pub no_padding: bool,
    pub no_salvage: bool,
    pub force: bool,
    pub consent: Consent,
}

/// The operation, and the configs of its mirror if the command must create that mirror.
struct Start {
    request: StartMirrorOperationRequest,
    new_mirror: Option<BTreeMap<String, String>>,
}

impl Failback {
    pub async fn run(self, kafka: &mut Session, kagami: &mut Session) -> Result<(), Failure> {
        let mirrors = Box::pin(mirrors_of(kagami)).await?;
        let mut meant = Box::pin(self.meant_among_several(kafka, kagami, &mirrors)).await?;
        // The topics of --topic and the risk of --force are for one mirror, which the operator must then name.
        if meant.len() < 2 || self.selection.is_some() || self.force {
            let named = self.mirror.clone().or(meant.pop().filter(|_| meant.is_empty()));
            return Box::pin(self.push(kafka, kagami, &mirrors, named)).await;
        }
        let mut outcomes = Outcomes::default();
        for mirror in meant {
            heading(&mirror);
            kafka.renew();
            kagami.renew();
            let result = Box::pin(self.push(kafka, kagami, &mirrors, Some(mirror.clone()))).await;
            outcomes.add(&mirror, result);
        }
        outcomes.end()
    }

    /// Empty unless several mirrors copy from Kafka, and the operator has named none.
    async fn meant_among_several(
        &self,
        kafka: &mut Session,
        kagami: &mut Session,
        mirrors: &[ListedMirror],
    ) -> Result<Vec<String>, Failure> {
        let (kafka_id, mut meant) = (cluster_id(kafka).await?, Vec::new());
        let fitting = Vec::from_iter(mirrors.iter().filter(|one| copies_from(one, &kafka_id, kafka.site())));
        if self.mirror.is_some() || fitting.len() < 2 {
            return Ok(meant);
        }
        let is_meant = |look: MirrorLook| match &self.selection {
            Some(selection) => {
                !selection.choose(look.partitions.iter().map(|one| one.topic.as_str())).is_empty()
            }
            None => {
                look.head.drill.is_none()
                    && look.partitions.iter().any(|one| one.writable || one.failover_accepted)
            }
        };
        for name in fitting.into_iter().map(|mirror| mirror.mirror_name.to_string()) {
            // A mirror whose state is not known stays in, so that its refusal is seen.
            if Box::pin(look_at(kagami, &name, NO_CUTS)).await.ok().is_none_or(is_meant) {
                meant.push(name);
            } else if self.selection.is_none() {
                println!("Mirror {name} has not failed over, so it is left out.");
            }
        }
        Ok(meant)
    }

    async fn push(
        &self,
        kafka: &mut Session,
        kagami: &mut Session,
        mirrors: &[ListedMirror],
        named: Option<String>,
    ) -> Result<(), Failure> {
        let (mirror, exists) = Box::pin(mirror_to(kafka, mirrors, named.clone())).await?;
        let start = Box::pin(self.start(kafka, kagami, &mirror, exists)).await?;
        let name = kafka.site().name();
        let mut shown = Shown::new(name, true);
        let mut running = None;
        if exists && !self.consent.dry_run {
            running = Box::pin(Watched::running(kagami, &mirror, Kind::FailbackToKafka)).await?;
        }
        if running.is_none() && (self.consent.dry_run || self.consent.will_ask()) {
            let checked = Box::pin(start.dry_run(kagami)).await?;
            shown.update(&checked, kagami);
            checked.outcome()?;
            if self.consent.dry_run {
                println!("This was a dry run. Nothing was changed.");
                return Ok(());
            }
            let look_again = async |kagami: &mut Session, _| {
                let checked = Box::pin(start.dry_run(kagami)).await?;
                checked.outcome().map(|()| preview_of(&checked, kagami))
            };
            let preview = preview_of(&checked, kagami);
            Box::pin(self.consent.ask(kagami, ("this cluster's name", name), preview, look_again)).await?;
        }
        let status = kagami.site().status_command();
        interrupt::last_line(format!(
            "If the cluster has accepted the failback, it goes on. To check, run: {status}"
        ));
        let began = Instant::now();
        let watched = Box::pin(start.carry_out(kagami, running, &mut shown)).await?;
        let (partitions, took) = (preview_of(&watched, kagami).partitions(), began.elapsed());
        output::fields(json!({ "pushing": partitions, "took_ms": took.as_millis() as u64 }));
        println!("{} PUSHING after {}.", words::count(partitions, "partition"), words::duration(took));
        let choice = named.map(|name| format!(" {}", words::flag("--mirror", &name)));
        let home = output::next(format!(
            "kagami mirror switchover {} {}{}",
            kafka.site().flags(),
            kagami.site().as_from(),
            choice.unwrap_or_default()
        ));
        let here = kagami.site().name();
        println!(
            "Production still runs at {here}. Do not let producers write to {name} yet. To move production \
             to {name}, run: {home}"
        );
        Ok(())
    }

    async fn start(
        &self,
        kafka: &Session,
        kagami: &mut Session,
        mirror: &str,
        exists: bool,
    ) -> Result<Start, Failure> {
        let mut request = request(Kind::FailbackToKafka, mirror, &Command::begin(kagami, "failback").await);
        request.consent.no_salvage = self.no_salvage;
        request.options.no_padding = self.no_padding;
        request.options.force = if self.force { ALWAYS } else { 0 };
        request.options.peer_name = peer_name(&kafka.site().reference());
        if let Some(selection) = &self.selection {
            let names = topic_names_at(kagami).await?;
            let names = names.iter().map(String::as_str);
            selection.require_matches(names.clone(), &format!("of {}", kagami.site().name()))?;
            let topic = |name: &String| OperationTopic { name: text(name), topic_id: Uuid::nil() };
            request.topics = Some(selection.choose(names).iter().map(topic).collect());
        }
        if exists {
            if !self.configs.is_empty() {
                eprintln!(
                    "warning: mirror {mirror} exists, so --config has no effect. Use `kagami mirror alter`"
                );
            }
            return Ok(Start { request, new_mirror: None });
        }
        if self.selection.is_none() {
            return Err(Failure::refused(format!(
                "{}. Nothing was changed. If that is a new cluster, name the topics with --topic",
                no_mirror(kagami, kafka)
            )));
        }
        let mut configs = kafka.site().mirror_configs_for(kagami.site())?;
        configs.extend(self.configs.clone());
        println!("The push uses the new mirror {mirror} at {}.", kagami.site().name());
        Ok(Start { request, new_mirror: Some(configs) })
    }
}

impl Start {
    /// An operation needs its mirror, so a new mirror exists for the time of the checks.
    async fn dry_run(&self, kagami: &mut Session) -> Result<Watched, Failure> {
        self.create_mirror(kagami).await?;
        let checked = Box::pin(Watched::dry_run(kagami, &self.request)).await;
        self.delete_new_mirror(kagami).await;
        checked
    }

    async fn carry_out(
        &self,
        kagami: &mut Session,
        running: Option<Watched>,
        shown: &mut Shown,
    ) -> Result<Watched, Failure> {
        self.create_mirror(kagami).await?;
        let started = match running {
            Some(running) => Ok(running),
            None => Watched::start(kagami, self.request.clone()).await,
        };
        if matches!(started, Err(Failure::Refused(_))) {
            self.delete_new_mirror(kagami).await;
        }
        let mut watched = started?;
        let followed = Box::pin(follow(kagami, &mut watched, shown)).await;
        if followed.is_err() && !watched.runs() && watched.step() == Step::Checking {
            self.delete_new_mirror(kagami).await;
        }
        followed.map(|()| watched)
    }

    async fn create_mirror(&self, kagami: &mut Session) -> Result<(), Failure> {
        let Some(configs) = &self.new_mirror else { return Ok(()) };
        Box::pin(create_mirror(kagami, &self.request.mirror_name, configs, Purpose::WayBack)).await.map(drop)
    }

    /// The cluster keeps a mirror that anything uses.
    async fn delete_new_mirror(&self, kagami: &mut Session) {
        if self.new_mirror.is_none() {
            return;
        }
        let mirror_name = self.request.mirror_name.clone();
        kagami.go_on_until(kagami.deadline().max(Instant::now() + PEER_PATIENCE));
        let request = DeleteMirrorRequest { mirror_name: mirror_name.clone(), ..Default::default() };
        let answer = Box::pin(kagami.change("the new mirror", request)).await;
        if !answer.is_ok_and(|answer| answer.response.error_code == 0) {
            eprintln!("warning: the new mirror {} may still exist", mirror_name.as_str());
        }
    }
}

async fn follow(kagami: &mut Session, watched: &mut Watched, shown: &mut Shown) -> Result<(), Failure> {
    loop {
        shown.update(watched, kagami);
        if !watched.runs() {
            return watched.outcome();
        }
        watched.advance(kagami).await?;
    }
}

pub async fn cancel_push(
    kafka: &mut Session,
    kagami: &mut Session,
    given: Option<String>,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let mirrors = Box::pin(mirrors_of(kagami)).await?;
    // A lost Kafka is a reason to cancel, so Kafka is asked only if its addresses do not tell the mirror.
    let fitting = mirrors_from(&mirrors, &kafka.site().bootstrap());
    let mirror = match (given, &fitting[..]) {
        (Some(name), _) => name,
        (None, [only]) => only.mirror_name.to_string(),
        (None, _) => match Box::pin(mirror_to(kafka, &mirrors, None)).await? {
            (name, true) => name,
            (_, false) => return Err(Failure::refused(no_mirror(kagami, kafka))),
        },
    };
    let mut request = request(Kind::CancelPush, &mirror, &Command::begin(kagami, "cancel push").await);
    request.validate_only = is_dry_run;
    let name = kafka.site().name();
    let mut watched = match Box::pin(Watched::running(kagami, &mirror, Kind::CancelPush)).await? {
        Some(running) if !is_dry_run => running,
        _ => Watched::start(kagami, request).await?,
    };
    Box::pin(follow(kagami, &mut watched, &mut Shown::new(name, false))).await?;
    let topics = watched.topics();
    if is_dry_run {
        let line = format!("The push of {} to {name} would stop.", words::count(topics.len(), "topic"));
        return dry_run::done(&line, json!({ "cancelled": false }));
    }
    let line = format!(
        "Mirror {mirror} pushes nothing to {name}. The pushed records stay there. To continue the \
             push, run the failback again."
    );
    output::done(&line, json!({ "cancelled": !topics.is_empty() }))
}
