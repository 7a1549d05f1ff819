//! `--wait`: shows the partitions that have not reached the wanted state, until none is left.

use cli_support::admin::wait::{Standing, Wanted, watch};
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::terminal::Progress;
use common::words;
use protocol::mirror::cut_detail::NO_CUTS;

pub async fn wait_until(
    session: &mut Session,
    mirror: &str,
    topics: &[String],
    wanted: Wanted,
    quiet: bool,
) -> Result<(), Failure> {
    let mut progress = Progress::begin();
    let mut show = |standing: &Standing| {
        if !quiet {
            progress.show(&format!("waiting for {}", words::some_of(&standing.left)));
        }
    };
    watch(session, mirror, topics, wanted, NO_CUTS, &mut show).await?.0.check()
}
