//! Draws a state of the bucket, a kind of target and an order of commands, and follows only the printed advice.
//! `KAGAMI_SEED` chooses other draws.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::Ipv4Addr;
use std::ops::Range;

use anyhow::{Context, Result, bail, ensure};
use common::security::acl::{Asker, Operation, Policy, Resource};
use serde_json::Value;

use super::super::relay::{Server, acls_of};
use super::losses::without_losses;
use super::source::{ACCESS, BILLING, BILLING_OFFSET, MIXED, ORDERS};
use super::{RESTORE, Scene};

const MOST_REPETITIONS: usize = 6;

#[derive(Clone, Copy, Debug)]
enum Bucket {
    Whole,
    LostSchema,
    LostOrders(&'static str),
    WrongBit,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Target {
    Plain,
    Hosted,
    EarlyRegistry,
    /// It has a topic of its own.
    Stray,
    Imitated(Server),
}

const TARGETS: [Target; 6] = [
    Target::Plain,
    Target::Hosted,
    Target::EarlyRegistry,
    Target::Stray,
    Target::Imitated(Server::Redpanda),
    Target::Imitated(Server::MskServerless),
];

#[derive(Clone, Copy, Debug)]
enum Order {
    AllAtOnce,
    UrgentFirst,
    /// Kafka has deleted records of the rehearsal since.
    Rehearsed,
    TooLate,
    Killed(&'static str),
}

#[derive(Clone, Copy, Debug)]
struct Draw {
    bucket: Bucket,
    target: Target,
    order: Order,
    flags: &'static str,
}

fn draw<T: Copy>(seed: (u64, u64, &str), all: &[T]) -> T {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    all[(hasher.finish() % all.len() as u64) as usize]
}

impl Draw {
    fn of(seed: u64, round: u64) -> Draw {
        let lost = ["order-000", "order-050", "order-119"].map(Bucket::LostOrders);
        let killed =
            ["restore.sent@orders-0", "restore.configured@events", "restore.access"].map(Order::Killed);
        Draw {
            bucket: draw(
                (seed, round, "bucket"),
                &[&[Bucket::Whole, Bucket::LostSchema, Bucket::WrongBit][..], &lost].concat(),
            ),
            // They take turns, so that each seed has them all.
            target: TARGETS[(seed.wrapping_add(round) % TARGETS.len() as u64) as usize],
            order: draw(
                (seed, round, "order"),
                &[&[Order::AllAtOnce, Order::UrgentFirst, Order::Rehearsed, Order::TooLate][..], &killed]
                    .concat(),
            ),
            flags: draw((seed, round, "flags"), &["", "--same-offsets"]),
        }
    }
}

impl Scene {
    pub(super) async fn the_advice_leads_to_all_that_the_applications_need(
        &self,
        rounds: Range<u64>,
    ) -> Result<()> {
        let seed = std::env::var("KAGAMI_SEED").map_or(Ok(1), |seed| seed.parse())?;
        for round in rounds {
            let drawn = Draw::of(seed, round);
            Box::pin(self.play(drawn))
                .await
                .with_context(|| format!("seed {seed}, round {round}: {drawn:?}"))?;
        }
        Ok(())
    }

    /// Repeats the command, each time as it has advised, until it ends with 0. Adds the advised flags to `flags`.
    async fn follow(&self, topic: &str, flags: &mut String) -> Result<Value> {
        for _ in 0..MOST_REPETITIONS {
            let outcome = self.sites.run(&format!("{RESTORE} {topic} {flags} -o json")).await?;
            if outcome.code == -1 {
                continue;
            }
            let told: Value =
                serde_json::from_str(&outcome.output).with_context(|| format!("{outcome:?}"))?;
            let Some(error) = told["error"].as_str().filter(|_| outcome.code != 0) else { return Ok(told) };
            let line_from = |words: &str| error.find(words).and_then(|at| error[at..].lines().next());
            if error.contains("have or had records at the target: orders. If they are left from a rehearsal")
            {
                self.delete_topic(ORDERS).await?;
                continue;
            }
            let switches = ["--no-acls", "--accept-loss"]
                .into_iter()
                .filter(|it| error.contains(it) && !flags.contains(it));
            let excluded = line_from("add --exclude").map(|line| &line["add ".len()..]);
            let advice = Vec::from_iter(switches.chain(excluded).chain(line_from("--shift-offsets")));
            ensure!(!advice.is_empty(), "no advice in {told:#}");
            *flags = format!("{flags} {}", advice.join(" "));
        }
        bail!("the advice does not lead to exit code 0: {flags}")
    }

    async fn play(&self, drawn: Draw) -> Result<()> {
        let s3 = self.begin().await?;
        match drawn.bucket {
            Bucket::Whole => {}
            Bucket::LostSchema => drop(s3.delete(self.saved.object_with("the newest schema")?)?),
            Bucket::LostOrders(value) => drop(s3.delete(self.saved.object_with(value)?)?),
            Bucket::WrongBit => self.flip_a_bit_among_the_orders(&s3)?,
        }
        let (mut flags, mut reports, urgent) =
            (drawn.flags.to_owned(), Vec::new(), format!("--topic {ORDERS}"));
        match drawn.target {
            Target::Plain => {}
            Target::Hosted => self.set_hosted(true)?,
            Target::EarlyRegistry => self.write_as_an_early_registry().await?,
            Target::Stray => drop(self.lyon.client().create_topic("stray", 1, 1, &[]).await?),
            Target::Imitated(server) => self.relay.state().server = server,
        }
        if matches!(drawn.target, Target::Hosted | Target::Imitated(Server::MskServerless)) {
            // These rules never allow a record without a key in a compacted topic.
            flags += &format!(" --exclude {MIXED}");
        }
        match drawn.order {
            Order::AllAtOnce => {}
            Order::UrgentFirst => reports.push(self.follow(&urgent, &mut flags).await?),
            Order::Rehearsed => {
                self.follow(&urgent, &mut flags).await?;
                self.lyon.delete_records(ORDERS, 1, 5).await?;
            }
            Order::TooLate => {
                drop(self.refused("--since 2100-01-01T00:00:00Z", "no record within --since").await?)
            }
            Order::Killed(place) => self.sites.faults().crash(place)?,
        }
        reports.push(self.follow("", &mut flags).await?);
        self.await_retention_check().await?;
        if !flags.contains("--no-acls") {
            self.ensure_orders_were_closed().await?;
        }
        self.relay.state().server = Server::Kafka;
        for told in &reports {
            self.run_printed_commands(told, &["acl ", "quota "]).await?;
            Box::pin(self.ensure_promised(told, &flags)).await.with_context(|| format!("{told:#}"))?;
        }
        if drawn.target == Target::EarlyRegistry {
            self.ensure_has("_schemas", 0, &[(0, "noop-0".to_owned())]).await?;
        }
        // Without requests for ACLs, a target gets only the quota.
        self.await_access(if flags.contains("--no-acls") { 1 } else { ACCESS.len() }).await
    }

    /// At each write and at the end, even if the target let everybody into a topic without ACLs.
    async fn ensure_orders_were_closed(&self) -> Result<()> {
        let (last, mut moments) =
            (acls_of(&self.lyon.bootstrap).await?, std::mem::take(&mut self.relay.state().acls_at_writes));
        ensure!(!moments.is_empty(), "the relay has seen no write");
        ensure!(
            last.iter().all(|(acl, _)| &*acl.principal == "User:shop"),
            "the restoring user has kept an ACL"
        );
        moments.push(last);
        let (policy, address) =
            (Policy { allow_if_no_acl: true, ..Policy::default() }, Ipv4Addr::LOCALHOST.into());
        for acls in &moments {
            let may_read = |principal| {
                policy
                    .decide(acls, Asker { principal, address }, Operation::Read, Resource::Topic(ORDERS))
                    .allows()
            };
            ensure!(
                may_read("User:shop") && !may_read("User:stranger"),
                "the orders were open, or closed to shop"
            );
        }
        Ok(())
    }

    /// Kafka has each record of the plan's topics that the account does not name as lost, and the group its place.
    /// A job that has stored an offset outside Kafka finds the same record there, unless the flags let the topic shift.
    async fn ensure_promised(&self, told: &Value, flags: &str) -> Result<()> {
        let planned = told["restore"]["topics"].as_array().context("no topics")?;
        for (&(topic, partition), saved) in &self.saved.records {
            if !planned.iter().any(|it| it["topic"] == topic) {
                continue;
            }
            let wanted = without_losses(saved, told, &format!("{topic}-{partition}"))?;
            self.ensure_has(topic, partition, &wanted).await?;
            let may_shift = flags.contains(&format!("--shift-offsets {topic}"));
            ensure!(
                may_shift || self.values(topic, partition).await? == wanted,
                "{topic}-{partition} has other offsets"
            );
            if (topic, partition) == (ORDERS, 0) {
                let (offset, _) = BILLING.read(&self.lyon).await?;
                let unread = self.values(ORDERS, 0).await?.iter().filter(|(at, _)| *at >= offset).count();
                let due = wanted.iter().filter(|(at, _)| *at >= BILLING_OFFSET).count();
                ensure!(
                    offset >= 0 && unread == due,
                    "the group at {offset} reads {unread} records, and not {due}"
                );
            }
        }
        Ok(())
    }
}
