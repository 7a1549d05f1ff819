//! The manual's sections on a failover, the failback to Kagami and the undo: their commands, against two real clusters.
//! Each must print what the page says that it prints. What happens between the commands stands in the page too, as
//! comments `<!-- step: ... -->` that readers do not see.

use anyhow::{Context, Result, bail, ensure};
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{PARIS, Sites};
use regex::Regex;

use crate::recovery::Stage;
use crate::support::{Side, batch, values};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");
/// A page and a heading in it. Each section continues the example of the section before it.
const SECTIONS: [(&str, &str); 3] = [
    ("outage/fail-over.md", "Read the report"),
    ("two-sites/switch.md", "Fail back"),
    ("outage/drill.md", "Undo a failover"),
];
const TOPIC: &str = "orders";
/// Times, durations and sizes.
const VARIES: &str = r"([\d-]{10} )?[\d:]{8} UTC|after .* m?s\.$|\d+ bytes";

#[derive(Debug, PartialEq)]
pub enum Entry {
    Step(String),
    Command { line: String, prints: Vec<String> },
}

pub fn entries(page: &str) -> Vec<Entry> {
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
pub fn words(line: &str) -> String {
    let is_seconds = |word: &&str| line.contains(" s ago") && word.parse::<f64>().is_ok();
    line.split_whitespace().filter(|word| !is_seconds(word)).collect::<Vec<_>>().join(" ")
}

struct Sides {
    sites: Sites,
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
            [side, "ends", "at", offset] => self.called(side)?.await_end(TOPIC, 0, offset.parse()?).await?,
            ["berlin", "copies", "the", "topic"] => {
                self.run("kagami mirror create --cluster berlin --mirror dr --source paris:9092", &[])
                    .await?;
                self.run("kagami mirror add --cluster berlin --topic 'orders.*' --wait", &[]).await?;
                self.run("kagami mirror verify --cluster berlin --mirror dr", &[]).await?;
            }
            // It still takes two records, which nobody copies.
            ["paris", "is", "lost"] => {
                self.sites.set_link(Link::Refused);
                self.paris.kill(broker)?;
                self.paris.restart(broker)?;
                self.paris.write(TOPIC, 0, batch(&["only here", "and here"])).await?;
                self.paris.kill(broker)?;
            }
            ["paris", "is", "there", "again"] => {
                self.sites.set_link(Link::Open);
                self.paris.restart(broker)?;
                self.paris.await_start().await?;
            }
            _ => bail!("no step is called {step:?}"),
        }
        Ok(())
    }

    async fn run(&self, line: &str, prints: &[String]) -> Result<()> {
        let arguments =
            line.strip_prefix("kagami ").with_context(|| format!("not a command of ours: {line}"))?;
        let output =
            self.sites.kagami(&arguments.replace("paris:9092", &self.sites.far_address(PARIS))).await?;
        let varies = Regex::new(VARIES)?;
        let mut found = output.lines().map(words);
        for expected in prints {
            let is_there =
                found.any(|found| varies.replace_all(&found, "") == varies.replace_all(expected, ""));
            ensure!(is_there, "{line}\nthe page says  {expected}\nit prints\n{output}");
        }
        Ok(())
    }
}

#[tokio::test]
async fn the_page_on_failover_is_what_the_commands_do() -> Result<()> {
    let mut page = String::new();
    for (name, heading) in SECTIONS {
        let text = std::fs::read_to_string(format!("{FOLDER}/{name}")).context(name)?;
        let (_, rest) = text.split_once(&format!("\n## {heading}\n")).context(heading)?;
        page += rest.split_once("\n## ").map_or(rest, |(section, _)| section);
    }
    let entries = entries(&page);
    ensure!(entries.len() > 15, "the page has lost its commands: {entries:?}");
    let Stage { sites, paris, berlin } = Stage::small().await?;
    let mut sides = Sides { sites, paris, berlin };
    sides.paris.client.create_topic(TOPIC, 1, 1, &[]).await?;
    sides.paris.write(TOPIC, 0, batch(&values("first", 100))).await?;
    for entry in &entries {
        match entry {
            Entry::Step(step) => sides.step(step).await.with_context(|| step.clone())?,
            Entry::Command { line, prints } => sides.run(line, prints).await?,
        }
    }
    Ok(())
}
