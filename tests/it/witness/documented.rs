//! The commands of the manual's page, and the lines that it shows of their output.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;

use super::fixture::{ORDERS, alter_line, start};
use crate::failover::t02_documented::{Entry, entries, words};
use crate::structure::root;
use crate::support::LIMIT;
use crate::synchronous::lose;

/// `...` stands for any text.
fn has_line(output: &str, shown: &str) -> bool {
    output.lines().map(words).any(|printed| {
        let mut parts = shown.split("...").map(str::trim);
        parts.try_fold(printed.as_str(), |rest, part| Some(rest.split_once(part)?.1)).is_some()
    })
}

#[tokio::test]
async fn the_page_on_the_witness_is_what_the_commands_do() -> Result<()> {
    let entries = entries(&std::fs::read_to_string(root().join("docs/two-sites/rpo-0.md"))?);
    ensure!(entries.len() >= 5, "the page has lost its commands: {entries:?}");
    let (mut stage, _witness) = start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("off", 4_000)).await?;
    for entry in &entries {
        match entry {
            Entry::Step(step) => {
                ensure!(step == "paris is lost", "no step is called {step:?}");
                lose(&mut stage.paris)?;
            }
            Entry::Command { line, prints } => {
                eventually(line, LIMIT, || async {
                    let output = stage.sites.kagami(line.trim_start_matches("kagami ")).await?;
                    ensure!(
                        prints.iter().all(|shown| has_line(&output, shown)),
                        "{prints:#?}, but:\n{output}"
                    );
                    Ok(Some(()))
                })
                .await?;
            }
        }
    }
    Ok(())
}
