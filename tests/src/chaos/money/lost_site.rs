//! The bank loses its site: first the line fails, and then all processes of the source die. After the failover new
//! tellers begin at the copy. The lost site comes back as the copy, and the next loss strikes the other site.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;
use tokio::time::sleep;

use super::books::Booking;
use super::{Bank, LEDGER, ORDERS, PAUSE, ordered_bookings, read_ledger};
use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::dance::Mode;
use crate::interop::{note, old_programs};
use crate::json_schema;
use crate::proxy::Link;
use crate::random::Random;
use crate::sites::{BERLIN, PARIS, Sites};
use crate::status::await_sync;
use crate::transactional::Version;

const NAMES: [&str; 2] = [PARIS, BERLIN];
const LINE: Link = Link::Distant { delay: Duration::from_millis(10) };
/// From the failure of the line to the death of the source. Meanwhile the source must not acknowledge a commit that
/// the copy cannot finish.
const ALONE: Duration = Duration::from_millis(1_500);
/// Of the tellers under the mirror, before each loss.
const WORK: Duration = Duration::from_secs(5);
/// No request is late here, so version 1 is safe too.
const VERSIONS: [Version; 2] = [Version::Two, Version::One];

/// Under a strict mirror all counts but the first are 0.
#[derive(Default)]
struct Damage {
    /// Transactions at a site that was lost afterwards.
    acknowledged: usize,
    /// Those of them that lacked a booking after the failover.
    incomplete: usize,
    /// Bookings that the auditor had read, and that were missing after the failover.
    vanished: usize,
    /// Orders that had only their debit or only their credit after a failover.
    halved: usize,
    /// Orders, at the end.
    booked_twice: usize,
    /// Bookings that are missing at the end, or have no order.
    wrong: usize,
}

struct Story {
    sites: Sites,
    clusters: [Cluster; 2],
    /// An index of `clusters`.
    source: usize,
    mode: Mode,
    random: Random,
    damage: Damage,
}

/// Returns a line that sums up the run. If anything is damaged, that line is the error. With `old_site`, paris runs the
/// last release.
pub async fn run(seed: u64, losses: usize, mode: Mode, old_site: bool) -> Result<String> {
    let spec = ClusterSpec::new(1, 3).with("log.retention.ms", "-1");
    let at_paris = ClusterSpec { programs: old_site.then(old_programs).transpose()?, ..spec.clone() };
    let (sites, paris, berlin) = Box::pin(Sites::start(at_paris, spec)).await?;
    let (clusters, random) = ([paris, berlin], Random::new(seed));
    let mut story = Story { sites, clusters, source: 0, mode, random, damage: Damage::default() };
    let outcome = Box::pin(story.all(seed, losses)).await;
    if outcome.is_err() {
        show(&story.sites, &story.clusters).await;
    }
    outcome?;
    let Damage { acknowledged, incomplete, vanished, halved, booked_twice, wrong } = story.damage;
    let line = format!(
        "money, {losses} lost sites, mode {}: {incomplete} of {acknowledged} acknowledged transactions incomplete, \
         {booked_twice} orders booked twice, {halved} half transfers, {vanished} bookings vanished after a read, \
         {wrong} bookings missing or without an order at the end",
        mode.value(),
    );
    ensure!([incomplete, vanished, halved, booked_twice, wrong] == [0; 5], "{line}");
    Ok(format!("ok {line}"))
}

impl Story {
    async fn all(&mut self, seed: u64, losses: usize) -> Result<()> {
        let began = Instant::now();
        let mut bank = Bank::open(&mut Client::new(&self.bootstrap()), seed, &VERSIONS).await?;
        self.sites.set_link(LINE);
        let create = format!(
            "mirror create --cluster berlin --mirror dr --source paris --topic {ORDERS} --topic {LEDGER} \
             --config mirror.sync.mode={}",
            self.mode.value(),
        );
        self.sites.kagami(&create).await?;
        for loss in 1..=losses {
            let lost = NAMES[self.source];
            let place = || format!("loss {loss}, of {lost}");
            if loss > 1 {
                self.fail_back().await.with_context(place)?;
            }
            self.await_copy().await.with_context(place)?;
            sleep(WORK).await;
            bank.await_commits().await.with_context(place)?;
            self.lose_source(&mut bank).await.with_context(place)?;
            self.fail_over().await.with_context(place)?;
            self.compare_with_copy(&bank).await.with_context(place)?;
            note(&format!("{:.1?}: {lost} is lost", began.elapsed()));
            bank = Bank::start(self.bootstrap(), seed.wrapping_add(loss as u64), &VERSIONS, PAUSE);
        }
        bank.await_commits().await?;
        bank.stop_orders().await?;
        bank.finish_work().await?;
        let bootstrap = self.bootstrap();
        let (ordered, books) = (ordered_bookings(&bootstrap).await?, read_ledger(&bootstrap).await?);
        self.damage.booked_twice = books.repeated.len();
        self.damage.wrong = ordered.symmetric_difference(&books.bookings).count();
        ensure_no_panic(&self.clusters)
    }

    fn bootstrap(&self) -> String {
        self.clusters[self.source].bootstrap()
    }

    fn nodes(&self, site: usize) -> Vec<i32> {
        [self.clusters[site].controllers(), self.clusters[site].brokers()].concat()
    }

    async fn await_copy(&self) -> Result<()> {
        let copy = NAMES[1 - self.source];
        if self.mode == Mode::Strict {
            await_sync(&self.sites, copy, "in_sync").await?;
        }
        self.sites.kagami(&format!("status --cluster {copy} --wait")).await.map(drop)
    }

    /// The line fails for one broker after the other, so the copy gets only some markers of a transaction.
    async fn lose_source(&mut self, bank: &mut Bank) -> Result<()> {
        let mut brokers = self.clusters[self.source].brokers();
        while !brokers.is_empty() {
            let broker = brokers.swap_remove(self.random.below(brokers.len()));
            self.sites.set_link_to(NAMES[self.source], broker, Link::Silent);
            sleep(Duration::from_millis(self.random.below(100) as u64)).await;
        }
        self.sites.set_link(Link::Silent);
        sleep(ALONE).await;
        bank.until("the staff is well", |_| Ok(())).await?;
        self.nodes(self.source).into_iter().try_for_each(|id| self.clusters[self.source].kill(id))?;
        bank.customer.shutdown().await;
        bank.staff.shutdown().await;
        Ok(())
    }

    async fn fail_over(&mut self) -> Result<()> {
        self.source = 1 - self.source;
        let line = format!("mirror failover --cluster {} --mirror dr --all", NAMES[self.source]);
        let (code, told) = self.sites.json(&line).await?;
        ensure!(code == 0 && told["nothing_lost"] == (self.mode == Mode::Strict), "kagami {line}: {told:#}");
        json_schema::check(told["command"].as_str().context("the output names no command")?, &told);
        if self.mode == Mode::Strict {
            let settled = &told["transactions"];
            ensure!(settled["mixed"] == json!([]), "kagami {line}: {told:#}");
            note(&format!("the failover tells {settled}"));
        }
        Ok(())
    }

    /// Before new tellers begin: they would book a missing order again, and so hide the loss.
    async fn compare_with_copy(&mut self, lost: &Bank) -> Result<()> {
        let books = read_ledger(&self.bootstrap()).await?;
        let (acknowledged, audited) = (lost.shared.acknowledged.borrow(), lost.shared.books.borrow());
        let is_missing = |booking: &Booking| !books.bookings.contains(booking);
        self.damage.acknowledged += acknowledged.len();
        self.damage.incomplete +=
            acknowledged.iter().filter(|bookings| bookings.iter().any(is_missing)).count();
        self.damage.vanished += audited.bookings.difference(&books.bookings).count();
        self.damage.halved += books.unbalanced.len();
        Ok(())
    }

    /// The lost site still has the transactions that were open or waited when it died.
    async fn fail_back(&mut self) -> Result<()> {
        let lost = 1 - self.source;
        self.nodes(lost).into_iter().try_for_each(|id| self.clusters[lost].start_node(id))?;
        self.sites.set_link(LINE);
        let line = format!(
            "mirror failback --cluster {} --mirror dr --from {} --yes",
            NAMES[lost], NAMES[self.source]
        );
        self.sites.run_until(&line, |outcome| outcome.code == 0).await.map(drop)
    }
}

pub(super) fn ensure_no_panic(clusters: &[Cluster; 2]) -> Result<()> {
    for (site, cluster) in clusters.iter().enumerate() {
        for id in [cluster.controllers(), cluster.brokers()].concat() {
            if let Some(line) = cluster.log(id).lines().find(|line| line.contains("panicked")) {
                bail!("node {id} of {}: {line}", NAMES[site]);
            }
        }
    }
    Ok(())
}

pub(super) async fn show(sites: &Sites, clusters: &[Cluster; 2]) {
    for (name, cluster) in NAMES.into_iter().zip(clusters) {
        note(&format!("{name}, with broker 1 in {}:", cluster.data_directory(1).display()));
        if let Ok(outcome) = sites.run(&format!("status --cluster {name}")).await {
            outcome.output.lines().chain(outcome.errors.lines()).for_each(note);
        }
    }
}
