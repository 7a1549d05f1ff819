//! `--wait`: shows the partitions that have not reached the wanted state, until none is left.

use protocol::mirror::cut_detail::NO_CUTS;

use crate::admin::wait::{Standing, Wanted, watch};
use crate::failure::Failure;
use crate::session::Session;
use crate::terminal::Progress;
use crate::words;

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
