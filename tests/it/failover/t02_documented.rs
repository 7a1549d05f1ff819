//! docs/run/failover.md, as it is written: its commands in order, against two real clusters. Each must print what the
//! page says that it prints. What happens between the commands stands in the page too, as comments
//! `<!-- step: ... -->` that readers do not see.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;

use crate::support::{LIMIT, Side, batch, slots, values};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/run/failover.md");
const TOPIC: &str = "orders";
/// Longer than `mirror.fetch.wait.max.ms`, after which a source answers a Fetch without records.
const FETCH_WAITS: Duration = Duration::from_millis(900);

#[derive(Debug, PartialEq)]
enum Entry {
    Step(String),
    Command { line: String, prints: Vec<String> },
}

fn entries(page: &str) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut in_block = false;
    for line in page.lines() {
        let step = line.strip_prefix("<!-- step: ").and_then(|step| step.strip_suffix(" -->"));
        if let Some(step) = step {
            entries.push(Entry::Step(step.to_owned()));
        } else if line.starts_with("```") {
            in_block = line == "```console";
        } else if in_block && let Some(command) = line.strip_prefix("$ ") {
            entries.push(Entry::Command { line: command.to_owned(), prints: Vec::new() });
        } else if in_block && let Some(Entry::Command { prints, .. }) = entries.last_mut() {
            prints.push(words(line));
        }
    }
    entries
}

/// Columns are as wide as what they hold, and seconds differ from run to run.
fn words(line: &str) -> String {
    let is_seconds = |word: &&str| line.contains(" s ago") && word.parse::<f64>().is_ok();
    line.split_whitespace().filter(|word| !is_seconds(word)).collect::<Vec<_>>().join(" ")
}

struct Sides {
    // Processes before the room that they take.
    paris: Side,
    berlin: Side,
}

impl Sides {
    fn called(&mut self, name: &str) -> Result<&mut Side> {
        match name {
            "paris" => Ok(&mut self.paris),
            "berlin" => Ok(&mut self.berlin),
            _ => bail!("no cluster is called {name}"),
        }
    }

    async fn step(&mut self, step: &str) -> Result<()> {
        let broker = 1;
        match step.split_whitespace().collect::<Vec<_>>()[..] {
            ["write", count, "records", "at", side] => {
                let records = batch(&values(side, count.parse()?));
                self.called(side)?.write(TOPIC, 0, records).await?;
            }
            [group, "commits", offset, "at", side] => {
                let server = self.called(side)?.bootstrap();
                GroupOffset { group, topic: TOPIC }.commit(&server, offset.parse()?, -1).await?;
            }
            [group, "has", offset, "at", side] => {
                let server = self.called(side)?.bootstrap();
                GroupOffset { group, topic: TOPIC }.becomes(&server, offset.parse()?).await?;
            }
            // It still takes two records, which nobody copies.
            ["paris", "is", "lost"] => {
                self.berlin.cluster.pause(broker)?;
                // The Fetch that waits at paris would take the records along: it ends without them first.
                tokio::time::sleep(FETCH_WAITS).await;
                self.paris.write(TOPIC, 0, batch(&["only here", "and here"])).await?;
                self.paris.kill(broker)?;
                self.berlin.cluster.resume(broker)?;
            }
            ["paris", "is", "there", "again"] => {
                self.paris.restart(broker)?;
                self.paris.await_start().await?;
            }
            _ => bail!("no step is called {step:?}"),
        }
        Ok(())
    }

    async fn run(&self, line: &str, prints: &[String]) -> Result<()> {
        let (paris, berlin) = (self.paris.bootstrap(), self.berlin.bootstrap());
        let line_here = line.replace("paris:9092", &paris).replace("berlin:9092", &berlin).replace('\'', "");
        let arguments: Vec<&str> = line_here.split_whitespace().collect();
        let Some(("kagami", arguments)) = arguments.split_first().map(|(first, rest)| (*first, rest)) else {
            bail!("not a command of ours: {line}");
        };
        let (code, output, errors) = self.berlin.run_kagami(arguments).await?;
        // Progress is no part of what a command prints.
        let errors = errors.lines().filter(|line| line.starts_with("kagami: "));
        // That line comes when the source has been silent for two seconds, so a slow machine prints it too.
        let output =
            output.lines().filter(|line| !line.starts_with("What the source took after its last answer"));
        let found: Vec<String> = output.chain(errors).map(words).collect();
        ensure!(found == prints, "{line}\nthe page says  {prints:#?}\nit prints  {found:#?}");
        let fails = prints.iter().any(|line| line.starts_with("kagami: "));
        ensure!(code == i32::from(fails), "{line}: exit code {code}");
        Ok(())
    }
}

#[tokio::test]
async fn the_page_on_failover_is_what_the_commands_do() -> Result<()> {
    let page = std::fs::read_to_string(PAGE).context(PAGE)?;
    let entries = entries(&page);
    ensure!(entries.len() > 15, "the page has lost its commands: {entries:?}");
    let spec = || ClusterSpec::new(1, 1);
    let room = slots::take(&[&spec(), &spec()]).await?;
    let mut sides = Sides { paris: Side::launch(spec())?, berlin: Side::launch(spec())? };
    sides.berlin.hold(room);
    sides.paris.await_start().await?;
    sides.berlin.await_start().await?;
    sides.paris.client.create_topic(TOPIC, 1, 1, &[]).await?;
    sides.paris.write(TOPIC, 0, batch(&values("first", 100))).await?;
    for entry in &entries {
        match entry {
            Entry::Step(step) => sides.step(step).await.with_context(|| step.clone())?,
            // An operator looks again until a round of group offsets has ended.
            Entry::Command { line, prints } if line.contains("mirror describe") => {
                eventually(line, LIMIT, || async { sides.run(line, prints).await.map(Some) }).await?;
            }
            Entry::Command { line, prints } => sides.run(line, prints).await?,
        }
    }
    Ok(())
}
