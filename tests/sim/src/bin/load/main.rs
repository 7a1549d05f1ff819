//! Puts load on the coordinators of a cluster with one broker, Kafka or Kagami. Each line that it prints is JSON.
//! `scripts/bench/groups.sh` runs it against both.

// This program's output is what it prints.
#![allow(clippy::print_stdout)]

mod acls;
mod bare;
mod classic;
mod consumer;
mod meter;
mod offsets;
mod share;
mod transactions;
mod wire;

use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use serde_json::{Value, json};

const LONGEST_RUN: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Target {
    /// Heartbeats of 10,000 classic groups with 3 members each. Then two floors at the same rate: heartbeats that the
    /// broker refuses without a look at a group, and a bare server in place of the broker.
    P1,
    /// Commits of one partition on 64 connections.
    P2,
    /// Commits of 1,000 partitions a request.
    P3,
    /// 200 members of a classic group join again.
    P4,
    /// One more member joins a consumer group with 200 members and 1,000 partitions.
    P5,
    /// Kagami's assignor in this process: 1,000 members and 10,000 partitions. No broker is asked.
    P6,
    /// The coordinator loads the offsets of p8. Start this while the broker is down, then start the broker.
    P7,
    /// Memory for a million offsets, and for 10,000 idle groups.
    P8,
    /// Memory for 100,000 idle groups, on a new broker. A process grows in steps of up to 2 MiB, and one such step is
    /// 210 bytes for each of the groups of p8.
    P8Groups,
    /// Transactions of one record, by 50 producers and by one producer.
    P9,
    /// 10 members of a share group acknowledge the records of one partition one by one.
    P10,
    /// Checks of rights with 100,000 ACLs, in this process. No broker is asked.
    Acls,
}

#[derive(Parser)]
struct Run {
    #[arg(value_enum)]
    target: Target,
    #[arg(long)]
    bootstrap: String,
    /// The name of the system in the output.
    #[arg(long, default_value = "")]
    label: String,
    /// The broker's process. Without it, the figures of CPU and memory are null.
    #[arg(long)]
    pid: Option<u32>,
    /// A steady load runs this long to warm the broker up, and this long again to be measured.
    #[arg(long, default_value_t = 4)]
    seconds: u32,
    /// Divides the numbers of groups, members, partitions and records by 50, only to see that the program works.
    #[arg(long)]
    smoke: bool,
}

impl Run {
    fn scaled(&self, count: i32) -> i32 {
        if self.smoke { count / 50 } else { count }
    }

    async fn figures(&self) -> Result<Value> {
        match self.target {
            Target::P1 => classic::heartbeats(self).await,
            Target::P2 => offsets::commits(self, 64, 1).await,
            Target::P3 => offsets::commits(self, 4, self.scaled(1_000)).await,
            Target::P4 => classic::rebalances(self).await,
            Target::P5 => consumer::joins(self).await,
            Target::P6 => Ok(consumer::assignments(self)),
            Target::P7 => offsets::loading(self).await,
            Target::P8 => offsets::memory(self).await,
            Target::P8Groups => offsets::many_groups(self).await,
            Target::P9 => Ok(json!({
                "50 producers": transactions::commits(self, 50).await?,
                "1 producer": transactions::commits(self, 1).await?,
            })),
            Target::Acls => Ok(acls::checks(self)),
            Target::P10 => share::deliveries(self).await,
        }
    }
}

/// One thread, so that the other cores belong to the broker.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let run = Run::parse();
    let limit = LONGEST_RUN + Duration::from_secs(8) * run.seconds;
    let figures =
        tokio::time::timeout(limit, run.figures()).await.context("the load did not come to its end")??;
    let target = format!("{:?}", run.target);
    println!("{}", json!({"target": target, "label": run.label, "smoke": run.smoke, "figures": figures}));
    Ok(())
}
