//! docs/run/secure.md as it is written. The `sh` blocks run in a single shell. The lines of a `text` block must be in
//! the output of the `sh` block before it, in their order.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio::process::Command;

use crate::cluster::binary;
use crate::{ports, process};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/run/secure.md");
const LIMIT: Duration = Duration::from_secs(280);
const END_OF_BLOCK: &str = "end-of-block";
/// A failed command ends the shell and its nodes.
const PREAMBLE: &str = r#"set -Eeuo pipefail
PATH=$PROGRAMS:$PATH
trap 'echo "failed: $BASH_COMMAND" >&2; tail -n 5 ./*.log >&2' ERR
trap 'kill -KILL $(jobs -p) 2>/dev/null || true' EXIT
"#;

pub async fn run() -> Result<()> {
    let page = std::fs::read_to_string(PAGE)?.replace("127.0.0.1", &ports::cluster_host());
    let mut script = PREAMBLE.to_owned();
    let mut expected: Vec<&str> = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        if let Some(commands) = block.strip_prefix("sh\n") {
            script += &format!("{commands}echo {END_OF_BLOCK}\n");
            expected.push("");
        } else {
            let lines = block.strip_prefix("text\n").context("a block that is neither sh nor text")?;
            *expected.last_mut().context("output without a command")? = lines;
        }
    }
    ensure!(expected.iter().any(|lines| !lines.is_empty()), "the page shows no output");

    let directory = TempDir::with_prefix("secure-")?;
    let mut command = Command::new("bash");
    command
        .args(["-c", &script])
        .current_dir(&directory)
        .env("PROGRAMS", binary("kagami")?.with_file_name(""));
    let outcome = process::run("the commands of the page", command, LIMIT).await?;
    ensure!(outcome.code == 0, "exit code {}:\n{}\n{}", outcome.code, outcome.output, outcome.errors);
    let mut outputs = outcome.output.split(END_OF_BLOCK);
    for lines in expected {
        let output = outputs.next().context("the shell ended early")?;
        let mut printed = output.lines();
        for line in lines.lines() {
            ensure!(printed.any(|printed| printed.trim() == line), "the page shows {line:?}, but:\n{output}");
        }
    }
    Ok(())
}
