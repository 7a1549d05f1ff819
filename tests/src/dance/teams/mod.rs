//! The dance of several teams. Each team has a mirror of its own between the same two sites, in either direction. No
//! change of sides may touch the topics, the patterns, the mode or the listener of another team.

mod company;
mod orders;

use anyhow::{Context, Result};
pub use company::{Company, Listener, Team};
pub use orders::Move;

pub use super::features::Interface;
use crate::interop::note;
use crate::random::Random;

/// The first two teams always produce at different sites.
fn draw_teams(random: &mut Random) -> Vec<Team> {
    let (has_equal_names, count) = (random.chance(500), 2 + usize::from(random.chance(750)));
    let team = |(place, name)| Team {
        name,
        mirror: if has_equal_names && place < 2 { "dr" } else { name },
        home: if place < 2 { place } else { random.below(2) },
        is_strict: random.chance(400),
        listener: match (random.chance(750), has_equal_names) {
            (false, _) => Listener::None,
            (true, false) => Listener::ByName,
            (true, true) => Listener::WithFirstCluster,
        },
    };
    ["shop", "search", "pay"].into_iter().enumerate().take(count).map(team).collect()
}

/// Returns a line that sums up the dance. An error names the broken promise.
pub async fn run(seed: u64, rounds: usize) -> Result<String> {
    let random = &mut Random::new(seed);
    let teams = draw_teams(random);
    note(&format!("the dance has drawn: {teams:?}"));
    let mut company = Box::pin(Company::start(&teams)).await?;
    company.check().await.context("before the first round")?;
    for round in 1..=rounds {
        let (team, interface) =
            (random.below(teams.len()), [Interface::Command, Interface::Http][random.below(2)]);
        let fences = random.chance(500);
        let order =
            [Move::Switchover, Move::Failback { fences }, Move::Undo { fences }, Move::LoseSite { fences }]
                [random.below(4)];
        let what = format!("round {round}: {order:?} of {}, {interface:?}", teams[team].name);
        note(&what);
        Box::pin(company.carry_out(order, team, interface)).await.context(what.clone())?;
        company.check().await.context(what)?;
    }
    Box::pin(company.go_home(Interface::Command)).await.context("on the way home")?;
    Ok(format!("ok dance of {} teams, seed {seed}: {rounds} rounds", teams.len()))
}
