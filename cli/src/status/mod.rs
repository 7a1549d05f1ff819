//! `kagami status`: quorum, brokers, disks and mirrors on one screen, with a *finding* for each problem and its fix.
//! `admin::observe` asks, `kagami_report::status` decides, and `headline` and `page` display.

pub mod headline;
mod page;
#[cfg(test)]
pub mod tests;

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use cli_support::admin::observe::Observer;
use cli_support::failure::Failure;
use cli_support::site::Site;
use cli_support::target::AnyTarget;
use cli_support::terminal::Progress;
use cli_support::{interrupt, output};
use common::client::QUICK;
use common::words;
use kagami_mirror::reason::evidence::{Observation, Question};
use kagami_report::json::StatusPage;
use kagami_report::status::Status;
use kagami_report::status::mirror::Kind;
use protocol::mirror::describe_mirrors::DescribedMirror;
use tokio::time::{Instant, sleep};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const WAIT_INTERVAL: Duration = Duration::from_millis(200);
/// What delays the first run of a check may pass or last, and no broker can tell which. So `--wait` gives it this time.
const FIRST_ROUND_PATIENCE: Duration = Duration::from_secs(10);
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
    /// Wait until nothing needs attention. Exit code 3 if --timeout comes first.
    #[arg(long, conflicts_with = "watch")]
    wait: bool,
    /// Also require that this mirror copies all its topics. Without this flag, a finished failover counts as healthy.
    #[arg(long, value_name = "MIRROR", conflicts_with = "watch")]
    copying: Option<String>,
    #[command(flatten)]
    target: AnyTarget,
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
    let mut healthy_since = None;
    loop {
        let status = Box::pin(observer.look(&known_source)).await;
        healthy_since = status.is_healthy().then(|| healthy_since.unwrap_or_else(Instant::now));
        let not_copying = command.copying.as_deref().and_then(|name| not_copying(&status, name));
        let awaited = awaited(&status, healthy_since.map(|since| since.elapsed())).or(not_copying.clone());
        if let Some(awaited) = awaited.filter(|_| command.wait && Instant::now() < deadline) {
            progress.show(&format!("waiting: {awaited}"));
            sleep(WAIT_INTERVAL).await;
            continue;
        }
        show(&status, command.watch)?;
        if command.watch && !output::has_ended() {
            sleep(WATCH_INTERVAL).await;
            continue;
        }
        return match (status.is_healthy(), command.wait) {
            (true, true) => not_copying.map_or(Ok(()), |why| Err(Failure::timed_out(why))),
            (true, false) => not_copying.map_or(Ok(()), |why| Err(Failure::refused(why))),
            (false, true) => Err(Failure::timed_out(first_trouble(&status))),
            (false, false) => Err(Failure::refused(format!("{} needs attention", site.name()))),
        };
    }
}

fn show(status: &Status, is_repeated: bool) -> Result<(), Failure> {
    if output::is_json() {
        return output::print_json(&StatusPage::of(status).into());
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

/// What `--wait` waits for. `healthy_for` is `None` while something needs attention.
pub fn awaited(status: &Status, healthy_for: Option<Duration>) -> Option<String> {
    let Some(healthy_for) = healthy_for else { return Some(first_trouble(status)) };
    if healthy_for >= FIRST_ROUND_PATIENCE || status.mirrors.is_empty() {
        return None;
    }
    if let Some(mirror) = status.mirrors.iter().find(|mirror| mirror.lacks_first_round()) {
        return Some(format!("mirror {}: the first offset sync has not finished", mirror.name));
    }
    // The first restore point takes minutes.
    let answers = status.answers().into_iter().filter(|answer| answer.question != Question::Backup);
    let (kind, _) = answers
        .flat_map(|answer| answer.evidence)
        .find(|(_, observation)| matches!(observation, Observation::Awaited { .. }))?;
    Some(format!("no {} yet", kind.text()))
}

/// Why a healthy cluster does not meet `--copying`.
fn not_copying(status: &Status, name: &str) -> Option<String> {
    let Some(mirror) = status.mirrors.iter().find(|mirror| mirror.name == name) else {
        return Some(format!("{} shows no mirror {name}", status.access.name));
    };
    match mirror.count(Kind::Writable) {
        0 => mirror.groups.is_empty().then(|| format!("mirror {name} has no topic")),
        writable => Some(format!(
            "mirror {name} does not copy {} after a failover",
            words::count(writable, "partition")
        )),
    }
}

fn first_trouble(status: &Status) -> String {
    let Some(finding) = status.findings().into_iter().next() else { return String::new() };
    let mirror = finding.mirror.as_ref().map(|name| format!("mirror {name}: ")).unwrap_or_default();
    format!("{mirror}{}", finding.sentence()).replace(char::is_control, " ")
}
