//! One pair meets a series of faults. Each round begins and ends with an armed standby.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::time::{sleep, timeout};

use super::faults::{Fault, PATIENCE_MS, Role, Series, Step, TIMEOUT_MS};
use super::pair::{NAMES, Pair, Site, Wins, overload};
use super::probes::{PROBES, Probes};
use crate::bootstrap_listeners::{await_closed_at, await_open_at};
use crate::chaos::money::books::Books;
use crate::chaos::money::lost_site::{ensure_no_panic, show};
use crate::chaos::money::{
    Bank, LEDGER, ORDERS, PARTITIONS, PAUSE, ensure_exactly, ordered_bookings, read_ledger,
};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::fault::SECOND_NAME_SERVER_MS;
use crate::interop::note;
use crate::random::Random;
use crate::status::{await_status, roles};
use crate::transactional::Version;
use crate::witness::is_armed;

/// A frozen site gets requests late, and version 1 is not safe then.
const VERSIONS: [Version; 1] = [Version::Two];
/// At full speed the tellers take all processors, and the short timeout then causes lifts without a fault.
const BANK_PAUSE: Duration = Duration::from_millis(500);
/// The tellers give up after a minute.
const SERVES_WITHIN: Duration = Duration::from_secs(30);
/// That includes a stable minute, and the time to copy its records on a busy machine.
const ARMED_WITHIN: Duration = Duration::from_secs(300);
/// Within this time, the standby has seen each earlier claim.
const STEADY: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(500);
const ATTEMPTS: usize = 3;
const PROMISE: &str =
    "both statuses were healthy and armed, so one site must take writes without an operator";

#[derive(Default)]
pub struct Tally {
    pub faults: usize,
    pub repeated: usize,
    pub failovers: usize,
    pub won_by_source: usize,
    pub orders: usize,
    pub probes: usize,
}

struct Story<'a> {
    name: &'a str,
    pair: &'a mut Pair,
    production: Site,
    bank: Bank,
    /// From a failover to its failback: the tellers that still try the old site, and the ledger that the failover left.
    left_behind: Option<(Bank, Books)>,
    probes: Probes,
    /// When the standby was last armed.
    wins: Wins,
    random: Random,
    tally: Tally,
}

pub async fn run(name: &str, seed: u64, series: &Series, is_small: bool) -> Result<Tally> {
    let mut pair = Box::pin(Pair::start(series, is_small)).await?;
    let outcome = Box::pin(async {
        let mut story =
            Story::begin(name, &mut pair, seed, series).await.context("before the first fault")?;
        for (number, fault) in (1..).zip(&series.faults) {
            Box::pin(story.meet(*fault)).await.with_context(|| format!("fault {number}, {}", fault.0))?;
        }
        story.finish().await.context("after the last fault")
    })
    .await;
    if outcome.is_err() {
        show(&pair.sites, &pair.clusters).await;
    }
    ensure_no_panic(&pair.clusters).and(outcome)
}

impl<'a> Story<'a> {
    async fn begin(name: &'a str, pair: &'a mut Pair, seed: u64, series: &Series) -> Result<Story<'a>> {
        let mut client = Client::new(&pair.clusters[0].bootstrap());
        for topic in [ORDERS, LEDGER, PROBES] {
            client.create_topic(topic, PARTITIONS, -1, &[]).await?;
        }
        let mut bank = Bank::start(client.bootstrap(), seed, &VERSIONS, BANK_PAUSE);
        bank.await_commits().await?;
        let mut create = format!(
            "mirror create --cluster berlin --mirror dr --source paris --topic {ORDERS} --topic {LEDGER} \
             --topic {PROBES} --config mirror.sync.mode=strict --config mirror.automatic.failover=on"
        );
        if !series.has_defaults {
            create += &format!(" --config mirror.sync.timeout.ms={TIMEOUT_MS}");
        }
        pair.sites.kagami(&create).await?;
        let mut story = Story {
            name,
            probes: Probes::start(pair.clusters.each_ref().map(Cluster::bootstrap)),
            pair,
            production: 0,
            bank,
            left_behind: None,
            wins: Wins::default(),
            random: Random::new(seed),
            tally: Tally::default(),
        };
        Box::pin(story.settle(true)).await?;
        Ok(story)
    }

    /// On a busy machine, production can lift its hold just before the fault. That round must be safe too, but it
    /// does not show what an armed pair does.
    async fn meet(&mut self, (fault, steps): Fault) -> Result<()> {
        for _ in 0..ATTEMPTS {
            // The checks of the last round took time, and `PROMISE` speaks of the moment before the fault.
            if !self.is_healthy_and_armed().await {
                Box::pin(self.settle(true)).await.context("before the fault")?;
            }
            let (first, began, wins) = (self.production, Instant::now(), self.wins);
            let (mut was_armed, mut served) = (true, String::new());
            for &step in steps {
                was_armed = Box::pin(self.take(step, first, &mut served))
                    .await
                    .with_context(|| format!("{step:?}"))?;
                if !was_armed {
                    break;
                }
            }
            Box::pin(self.settle(true)).await.context("after the repair")?;
            self.judge(steps, first, began, wins).await?;
            let result = match (was_armed, self.production == first, self.wins.source > wins.source) {
                (false, ..) => "early lift",
                (_, false, _) => "failover",
                (.., true) => "lift",
                _ => "no change",
            };
            let took = began.elapsed().as_secs_f64();
            note(&format!("{}: {fault:<32} {result:<10} round {took:5.1} s{served}", self.name));
            if was_armed {
                self.tally.faults += 1;
                return Ok(());
            }
            self.tally.repeated += 1;
        }
        bail!("production has lifted its hold before each of {ATTEMPTS} attempts")
    }

    async fn is_healthy_and_armed(&self) -> bool {
        let (production, standby) =
            tokio::join!(self.pair.status(self.production), self.pair.status(1 - self.production));
        production["healthy"] == true && standby["healthy"] == true && is_armed(&standby)
    }

    /// `first` was production before the fault. `false`: it had lifted its hold already.
    async fn take(&mut self, step: Step, first: Site, served: &mut String) -> Result<bool> {
        let site = |role| if role == Role::Production { first } else { 1 - first };
        match step {
            Step::Kill(role) => self.pair.kill(site(role))?,
            Step::Freeze(role) => self.pair.freeze(site(role))?,
            Step::Revive(role) => self.pair.revive(site(role))?,
            Step::LoseNode(role) => {
                let brokers = self.pair.clusters[site(role)].brokers();
                match self.random.pick(&brokers).filter(|_| brokers.len() >= 3) {
                    Some(broker) => self.pair.lose_node(site(role), broker)?,
                    None => {
                        note(&format!("{}: a small site has no node to spare, and loses none", self.name))
                    }
                }
            }
            Step::LoseNameServer(role) if cfg!(debug_assertions) => {
                self.pair.clusters[site(role)].delay_look_ups(SECOND_NAME_SERVER_MS)?;
            }
            Step::LoseNameServer(_) => note(&format!("{}: a release build loses no name server", self.name)),
            Step::Between(link) => self.pair.sites.set_link(link),
            Step::ToWitness(role, link) => self.pair.to_witness.set(NAMES[site(role)], link),
            Step::KillWitness => self.pair.kill_witness().await?,
            Step::FreezeWitness => self.pair.freeze_witness()?,
            Step::Wait(least, most) => {
                sleep(Duration::from_millis(self.random.between(least, most) as u64)).await
            }
            Step::RollingRestart(role) => self.pair.roll(site(role)).await?,
            Step::Overload => overload().await?,
            Step::Serves(role) => return self.await_service(&[site(role)], served).await,
            Step::OneServes => return self.await_service(&[0, 1], served).await,
            Step::NoneServes => {
                let since = Instant::now();
                sleep(Duration::from_millis(PATIENCE_MS as u64)).await;
                if (0..NAMES.len()).any(|site| self.probes.serving(site, since) > 0) {
                    ensure!(self.has_source_won().await?, "a site acknowledges alone without a win");
                    return Ok(false);
                }
            }
            Step::StandsBack => await_closed_at(&self.pair.clusters[first]).await?,
            Step::ArmsByItself => Box::pin(self.settle(false)).await?,
            Step::NothingClaimed => {
                let wins = self.pair.wins().await?;
                ensure!(wins == self.wins, "the witness had {:?}, and now has {wins:?}", self.wins);
            }
        }
        Ok(true)
    }

    async fn has_source_won(&mut self) -> Result<bool> {
        Ok(self.pair.wins().await?.source > self.wins.source)
    }

    /// Invariants 4 and 5: one of these sites serves while the fault lasts. Returns as `take`.
    async fn await_service(&mut self, sites: &[Site], served: &mut String) -> Result<bool> {
        let since = Instant::now();
        let site = loop {
            if let Some(site) =
                sites.iter().find(|site| self.probes.serving(**site, since) == PARTITIONS as usize)
            {
                break *site;
            }
            if since.elapsed() > SERVES_WITHIN {
                let is_explained = !sites.contains(&self.production) && self.has_source_won().await?;
                ensure!(is_explained, "{PROMISE}, but writes are not acknowledged within {SERVES_WITHIN:?}");
                return Ok(false);
            }
            sleep(PAUSE).await;
        };
        *served = format!(", {} served after {:.1} s", NAMES[site], since.elapsed().as_secs_f64());
        self.pair.await_open(site).await?;
        if site != self.production {
            self.move_bank().await?;
        }
        self.bank.await_commits().await?;
        Ok(true)
    }

    fn bootstrap(&self) -> String {
        self.pair.clusters[self.production].bootstrap()
    }

    /// The ledger is read before new tellers begin: they would book a missing order again, and so hide the loss.
    async fn move_bank(&mut self) -> Result<()> {
        self.production = 1 - self.production;
        self.tally.failovers += 1;
        let books = read_ledger(&self.bootstrap()).await?;
        books.ensure_nothing_twice()?;
        ensure!(books.unbalanced.is_empty(), "the failover has left half transfers: {:?}", books.unbalanced);
        let bank = Bank::start(self.bootstrap(), self.random.number(), &VERSIONS, BANK_PAUSE);
        self.left_behind = Some((std::mem::replace(&mut self.bank, bank), books));
        Ok(())
    }

    /// Does nothing unless production has moved.
    async fn fail_back(&mut self) -> Result<()> {
        let Some((mut bank, books)) = self.left_behind.take() else { return Ok(()) };
        let (new, old) = (NAMES[self.production], NAMES[1 - self.production]);
        await_status(&self.pair.sites, old, |status| roles(status) == ["superseded"]).await?;
        bank.customer.shutdown().await;
        bank.staff.shutdown().await;
        let mut seen = bank.shared.acknowledged.borrow().concat();
        seen.extend(&bank.shared.books.borrow().bookings);
        let lost = seen.iter().find(|booking| !books.bookings.contains(*booking));
        ensure!(lost.is_none(), "{old} has acknowledged or served {lost:?}, and {new} took over without it");
        let line = format!("mirror failback --cluster {old} --mirror dr --from {new} --yes");
        self.pair.sites.run_until(&line, |outcome| outcome.code == 0).await.map(drop)
    }

    /// Invariant 6: after all repairs the pair is armed again, and both sites are healthy.
    async fn settle(&mut self, skips_stable_minute: bool) -> Result<()> {
        self.pair.repair().await?;
        let (began, mut steady) = (Instant::now(), None::<(Wins, Instant)>);
        loop {
            ensure!(
                began.elapsed() < ARMED_WITHIN,
                "the pair is not armed and healthy within {ARMED_WITHIN:?}"
            );
            self.fail_back().await?;
            let (standby, wins, asked) = (1 - self.production, self.pair.wins().await?, Instant::now());
            let status = self.pair.status(standby).await;
            if roles(&status) == ["production"] {
                Box::pin(self.await_service(&[standby], &mut String::new())).await?;
            } else if !is_armed(&status) {
                steady = None;
                let reason = status["mirrors"][0]["sync"]["reason"]["text"].as_str().unwrap_or_default();
                if skips_stable_minute && reason.contains("twice within ten minutes") {
                    self.skip_stable_minute(NAMES[standby]).await?;
                }
            } else if let Some((_, since)) = steady.filter(|(before, _)| *before == wins) {
                if asked.duration_since(since) >= STEADY
                    && status["healthy"] == true
                    && self.pair.status(self.production).await["healthy"] == true
                {
                    self.wins = wins;
                    return Ok(());
                }
            } else {
                steady = Some((wins, asked));
            }
            sleep(POLL).await;
        }
    }

    /// A standby that only observes rejoins at once.
    async fn skip_stable_minute(&self, standby: &str) -> Result<()> {
        for mode in ["observe", "on"] {
            let line = format!(
                "mirror alter --cluster {standby} --mirror dr --config mirror.automatic.failover={mode}"
            );
            self.pair.sites.run_until(&line, |outcome| outcome.code == 0).await?;
            if mode == "observe" {
                await_status(&self.pair.sites, standby, is_armed).await?;
            }
        }
        Ok(())
    }

    /// `first` and `wins` are from the time when the round `began`.
    async fn judge(&mut self, steps: &[Step], first: Site, began: Instant, wins: Wins) -> Result<()> {
        if self.production == first {
            ensure!(self.probes.serving(1 - first, began) == 0, "the standby has acknowledged a write");
        } else {
            ensure!(!steps.contains(&Step::Serves(Role::Production)), "production has moved");
            ensure!(self.wins.standby > wins.standby, "the standby has taken over without a win");
        }
        self.probes.ensure_one_writer(self.production, began)?;
        let kept = timeout(SERVES_WITHIN, self.probes.ensure_kept_by(&self.bootstrap())).await;
        self.tally.probes = kept.context("production does not serve the acknowledged probes")??;
        let clusters = &self.pair.clusters;
        await_open_at(&clusters[self.production], Some(&clusters[1 - self.production])).await?;
        self.bank.await_balance().await
    }

    async fn finish(mut self) -> Result<Tally> {
        let bootstrap = self.bootstrap();
        self.bank.stop_orders().await?;
        self.bank.finish_work().await?;
        let ordered = ordered_bookings(&bootstrap).await?;
        ensure_exactly(&ordered, &read_ledger(&bootstrap).await?)?;
        Ok(Tally { orders: ordered.len() / 2, won_by_source: self.wins.source, ..self.tally })
    }
}
