//! The command `kagami-chaos` (docs/two-sites/chaos.md). It runs on a machine that has only the package, and perhaps a
//! cluster in use. So its tests need no source tree, no other program, no mount and no fault point.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Parser, Subcommand, value_parser};
use tempfile::TempDir;

use super::{Options, Until, witnessed};
use crate::dance::{self, Choice};
use crate::ports;

const NAME: &str = "kagami-chaos";

/// Breaks temporary Kagami clusters under load, and checks that no acknowledged record is lost
#[derive(Parser)]
#[command(name = NAME, version, after_help = "\
    Each test starts its own clusters on loopback addresses, with their data in $TMPDIR or /tmp.\n\
    It touches no other cluster. The exit code is 0 if the test has passed.\n\
    The manual explains the output: /usr/share/doc/kagami/two-sites/chaos.md")]
pub struct Arguments {
    #[command(subcommand)]
    pub test: Test,
    /// Repeat the faults of an earlier run, which printed its seed in the first line
    #[arg(long, global = true)]
    pub seed: Option<u64>,
    /// `isolate` has replaced the environment.
    #[arg(long, hide = true)]
    isolated: bool,
}

#[derive(Subcommand)]
pub enum Test {
    /// Kill, freeze and disconnect the controllers and the partition leaders
    Quorum {
        /// End after this many faults
        #[arg(long, default_value_t = 20, value_parser = value_parser!(u16).range(1..))]
        faults: u16,
        /// End after this many minutes instead
        #[arg(long, conflicts_with = "faults", value_parser = value_parser!(u16).range(1..))]
        minutes: Option<u16>,
    },
    /// Fail over and back through the HTTP API, while nodes and the network link fail
    Failover {
        /// End after this many failovers
        #[arg(long, default_value_t = 4, value_parser = value_parser!(u16).range(1..))]
        rounds: u16,
    },
    /// Lose a whole site, and let the other site continue with a witness and without an operator
    Witness {
        /// End after this many lost sites
        #[arg(long, default_value_t = 4, value_parser = value_parser!(u16).range(1..))]
        rounds: u16,
    },
}

impl Arguments {
    /// Keeps the run away from the user's variables, cluster files and ports. Returns the new directory of all its
    /// files, which the caller removes.
    pub fn isolate(&self) -> Result<PathBuf> {
        if !self.isolated {
            let own = env::current_exe()?;
            let folder = own.parent().context("this program has no folder")?;
            for program in ["kagami", "kagami-broker", "kagami-controller"].map(|name| folder.join(name)) {
                let path = program.display();
                ensure!(
                    program.is_file(),
                    "{path} is missing. Put {NAME} into the folder of Kagami's programs"
                );
            }
            // Only unsafe code could change the environment of this process, so the program starts again.
            let error = Command::new(&own)
                .arg0(NAME)
                .arg("--isolated")
                .args(env::args_os().skip(1))
                .env_clear()
                .envs(env::var_os("PATH").map(|path| ("PATH", path)))
                .env("TMPDIR", std::path::absolute(env::temp_dir())?)
                .env("KAGAMI_BIN", folder)
                .env("KAGAMI_CLUSTERS", "/dev/null")
                .env("KAGAMI_KEEP", "1")
                .exec();
            return Err(error).with_context(|| format!("cannot start {}", own.display()));
        }
        ports::avoid_other_servers()?;
        let directory = TempDir::with_prefix("kagami-chaos-");
        let directory =
            directory.context("cannot create a directory. Set TMPDIR to a writable folder")?.keep();
        tempfile::env::override_temp_dir(&directory).map_err(|_| anyhow!("a run is isolated only once"))?;
        Ok(directory)
    }
}

impl Test {
    /// Returns the line that sums up the run.
    pub async fn run(self, seed: u64) -> Result<String> {
        match self {
            Test::Quorum { faults, minutes } => {
                let until = minutes.map_or(Until::Faults(faults.into()), |minutes| {
                    Until::Elapsed(Duration::from_secs(60 * u64::from(minutes)))
                });
                let options = Options { seed, until, full_disks: false, kills_only: false, history: None };
                Ok(super::run(&options).await?.line())
            }
            Test::Failover { rounds } => {
                dance::run(seed, Until::Faults(rounds.into()), Choice { plain: true, ..Choice::default() })
                    .await
            }
            Test::Witness { rounds } => witnessed::lose_sites(seed, rounds.into()).await,
        }
    }
}
