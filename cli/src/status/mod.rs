//! `kagami status`: quorum, brokers, disks and mirrors on one screen. `observe` asks, and the other modules are pure.

pub mod advice;
pub mod cluster;
pub mod mirror;
pub mod model;
pub mod observe;
mod page;
#[cfg(test)]
pub mod tests;

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use common::client::QUICK;
use protocol::mirror::describe_mirrors::DescribedMirror;
use tokio::time::{Instant, sleep};

use crate::failure::Failure;
use crate::site::Site;
use crate::target::ServerTarget;
use crate::terminal::Progress;
use crate::{interrupt, output};
use model::Status;
use observe::Observer;

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const WAIT_INTERVAL: Duration = Duration::from_millis(200);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

#[derive(Args)]
#[command(after_help = examples!(
    "kagami status --cluster berlin",
    "kagami status --cluster berlin --wait --timeout 300"
))]
pub struct StatusCommand {
    /// Show the status again each second.
    #[arg(long)]
    watch: bool,
    /// Wait until nothing needs a person. Exit code 3 if --timeout comes first.
    #[arg(long, conflicts_with = "watch")]
    wait: bool,
    #[command(flatten)]
    target: ServerTarget,
}

/// The cluster whose file names a broker of the mirror's source.
pub fn known_source(mirror: &DescribedMirror) -> Option<Site> {
    Site::known_at(mirror.source_bootstrap.as_deref()?)
}

pub async fn run(command: StatusCommand) -> Result<(), Failure> {
    let (site, timeout) = (command.target.site()?, command.target.common.timeout());
    let deadline = Instant::now() + timeout;
    let mut observer = Observer::new(&site, timeout.min(QUICK))?;
    interrupt::last_line("interrupted. `status` changes nothing".to_owned());
    let mut progress = Progress::begin();
    loop {
        let status = Box::pin(observer.look(&known_source)).await;
        if command.wait && !status.is_healthy() && Instant::now() < deadline {
            progress.show(&format!("waiting: {}", first_trouble(&status)));
            sleep(WAIT_INTERVAL).await;
            continue;
        }
        show(&status, command.watch)?;
        if command.watch && !output::has_ended() {
            sleep(WATCH_INTERVAL).await;
            continue;
        }
        return match (status.is_healthy(), command.wait) {
            (true, _) => Ok(()),
            (false, true) => Err(Failure::timed_out(first_trouble(&status))),
            (false, false) => Err(Failure::refused(format!("{} needs a person", site.name()))),
        };
    }
}

fn show(status: &Status, is_repeated: bool) -> Result<(), Failure> {
    if output::is_json() {
        return output::print_json(&page::as_value(status));
    }
    let page = page::text(status);
    match (is_repeated, std::io::stdout().is_terminal()) {
        (true, true) => {
            output::steer(CLEAR_SCREEN);
            println!("{page}");
        }
        (true, false) => println!("{page}\n"),
        (false, _) => println!("{page}"),
    }
    Ok(())
}

fn first_trouble(status: &Status) -> String {
    let finding = status.findings.iter().find(|finding| finding.tone.needs_person());
    let mirror = status.mirrors.iter().find(|mirror| mirror.condition().tone().needs_person());
    let of_mirror = mirror.map(|mirror| format!("mirror {}: {}", mirror.name, advice::headline(mirror)));
    finding.map(|finding| finding.text.clone()).or(of_mirror).unwrap_or_default()
}
