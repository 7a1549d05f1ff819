//! Nothing is cut unseen: `failover`, `failover --undo`, `failback`, their salvage files, and `topic dump`.

mod compacted;
mod dump;
mod failback;
mod failover;
mod following;
mod grown;
mod older;
mod room;
mod stale;
mod undo;
mod wrong_side;

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use kagami_tests::sites::{Running, salvage_directory};
use kagami_tests::small_disk::SmallDisk;
use kagami_tests::{json_schema, salvage};
use serde_json::Value;

use super::Stage;
use crate::support::Side;

/// A terminal mixes a question with the result, so the result goes to this file.
const ANSWER_FILE: &str = "answer.json";

/// The JSON output of `kagami mirror VERB ...`, which must end with `code`.
async fn action(stage: &Stage, line: &str, code: i32) -> Result<Value> {
    let (found, value) = stage.sites.json(&format!("mirror {line}")).await?;
    ensure!(found == code, "{line}: exit code {found}: {value:#}");
    json_schema::check(&format!("mirror {}", line.split(' ').next().unwrap_or_default()), &value);
    Ok(value)
}

async fn ensure_refused(stage: &Stage, line: &str, code: i32, words: &str) -> Result<()> {
    let outcome = stage.sites.run(&format!("mirror {line}")).await?;
    ensure!(outcome.code == code && outcome.errors.contains(words), "{line}: {outcome:?}");
    Ok(())
}

/// On a terminal the command shows `words` and asks for the mirror's name. A wrong name ends the command.
async fn ensure_asks(stage: &Stage, line: &str, words: &str) -> Result<()> {
    let mut asking = stage.sites.spawn_on_terminal(&format!("mirror {line}"))?;
    let page = asking.await_text("Type the mirror's name").await?;
    ensure!(page.contains(words), "{line}: {page}");
    asking.type_keys("wrong\n").await?;
    let outcome = asking.finish().await?;
    ensure!(outcome.code == 1 && outcome.output.contains("the answer was not dr"), "{line}: {outcome:?}");
    Ok(())
}

#[derive(Clone, Copy)]
enum Caller {
    /// Has no terminal, and gets no question.
    Script,
    /// Types the mirror's name when the command asks.
    Person,
}

async fn start(stage: &Stage, caller: Caller, line: &str) -> Result<Running> {
    let line = format!("mirror {line} -o json > {ANSWER_FILE}");
    match caller {
        Caller::Script => stage.sites.spawn(&line),
        Caller::Person => {
            let mut asking = stage.sites.spawn_on_terminal(&line)?;
            asking.await_text("Type the mirror's name").await?;
            asking.type_keys("dr\n").await?;
            Ok(asking)
        }
    }
}

/// The JSON output of a command from `start`, which must succeed.
async fn finish(stage: &Stage, verb: &str, running: Running) -> Result<Value> {
    let outcome = running.finish().await?;
    let output = fs::read_to_string(stage.sites.directory().join(ANSWER_FILE))?;
    ensure!(outcome.code == 0, "{verb}: {outcome:?}: {output}");
    let value = serde_json::from_str(&output)?;
    json_schema::check(&format!("mirror {verb}"), &value);
    Ok(value)
}

fn saved(side: &Side, broker: i32, topic: &str, partition: i32) -> Result<Vec<u8>> {
    Ok(salvage::batches(&salvage_directory(&side.cluster, broker), topic, partition)?)
}

/// Broker 1 cannot save partition 0 of a topic. Without the right to mount a small file system, a file stands where
/// the directory belongs.
struct FullDisk {
    ballast: PathBuf,
    _mounted: Option<SmallDisk>,
}

impl FullDisk {
    fn under(side: &Side, topic: &str) -> Result<FullDisk> {
        let directory = salvage_directory(&side.cluster, 1).join(format!("{topic}-0"));
        fs::create_dir(&directory)?;
        let mounted = SmallDisk::mount(directory.clone(), 256 << 10)?;
        let ballast = match mounted {
            Some(_) => directory.join("ballast"),
            None => fs::remove_dir(&directory).map(|()| directory)?,
        };
        fs::write(&ballast, vec![1; 256 << 10])?;
        Ok(FullDisk { ballast, _mounted: mounted })
    }

    fn make_room(&self) -> Result<()> {
        Ok(fs::remove_file(&self.ballast)?)
    }
}
