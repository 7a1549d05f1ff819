//! Runs a page of the manual in a single shell.
//!
//! | block | what the test does |
//! | --- | --- |
//! | `sh` | runs it |
//! | `text`, `toml` | expects its lines, in their order, in the output of the commands before it |
//! | `console` | runs the line `<!-- instead: COMMAND -->` above it, because the block is for another machine |
//!
//! A line `<!-- test: COMMAND -->` in the prose runs too. It causes an event of the story, or checks a claim.
//!
//! With `KAGAMI_REWRITE_DOCS=1`, a `text` block that no longer fits gets the whole output. Then delete the lines that
//! not every run prints.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use regex::Regex;
use tempfile::TempDir;
use tokio::process::Command;

use crate::cluster::binary;
use crate::process;

const FENCE: &str = "```";
const REWRITE: &str = "KAGAMI_REWRITE_DOCS";
/// Most scenarios have a shorter limit of their own.
const LIMIT: Duration = Duration::from_secs(580);
const END_OF_BLOCK: &str = "end-of-block\n";
/// What differs from run to run: times, amounts with a unit, ids, versions, and whether the copy has heard of the
/// source's last write.
const VARIES: [&str; 5] = [
    r"(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d:\d\d(\.\d+)?",
    r"\b[\d.]+ (%|(m?s|bytes|[KMGT]i?B)\b)",
    r"cluster [\w-]{22}",
    r"version [\d.]+, metadata level \d+",
    r"later (is|may be) missing",
];
/// A failed command ends the shell and its nodes.
const PREAMBLE: &str = r#"set -Eeuo pipefail
exec 2>&1
PATH=$PROGRAMS:$PATH
trap 'echo "failed: $BASH_COMMAND"; tail -n 5 ./*.log' ERR
trap 'kill -KILL $(jobs -p) 2>/dev/null || true' EXIT
"#;

#[derive(Default)]
pub struct Page {
    /// Below `docs`.
    pub path: &'static str,
    /// Commands that make what the page expects its reader to have.
    pub setup: String,
    /// Each address of the page, and the address that this run uses in its place.
    pub addresses: Vec<(String, String)>,
}

impl Page {
    pub async fn run(self) -> Result<()> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(self.path);
        // Prose and blocks take turns.
        let mut parts: Vec<String> = fs::read_to_string(&path)?.split(FENCE).map(str::to_owned).collect();
        let mut script = String::new();
        // For each piece of the script, the part that shows its output.
        let mut shown: Vec<Option<usize>> = Vec::new();
        for (index, part) in parts.iter().enumerate() {
            if index % 2 == 0 {
                for command in part.lines().filter_map(|line| comment(line, "test")) {
                    script += &format!("{command}\necho {END_OF_BLOCK}");
                    shown.push(None);
                }
                continue;
            }
            let commands = match part.split_once('\n') {
                Some(("sh", commands)) => commands,
                Some(("console", _)) => stand_in(&parts[index - 1])?,
                Some(("text" | "toml", _)) => {
                    let earlier = shown.last_mut().context("output without a command")?.replace(index);
                    ensure!(earlier.is_none(), "two outputs of one block: {part}");
                    continue;
                }
                _ => bail!("a block that is not sh, text, toml or console: {part}"),
            };
            script += &format!("{commands}\necho {END_OF_BLOCK}");
            shown.push(None);
        }
        ensure!(shown.iter().any(Option::is_some), "the page shows no output");

        let printed = self.output_of(&script).await?;
        let mut outputs = printed.split_terminator(END_OF_BLOCK);
        let (varies, mut is_rewritten) = (Regex::new(&VARIES.join("|"))?, false);
        for index in shown {
            let output = outputs.next().context("the shell ended early")?;
            let Some(index) = index else { continue };
            if let Some(line) = first_missing(&parts[index], output, &varies) {
                let may_rewrite = std::env::var_os(REWRITE).is_some();
                ensure!(may_rewrite, "the page shows {line:?}, but the output is (see {REWRITE}):\n{output}");
                parts[index] = format!("{}\n{output}", parts[index].lines().next().unwrap_or_default());
                is_rewritten = true;
            }
        }
        if is_rewritten {
            fs::write(&path, parts.join(FENCE))?;
        }
        Ok(())
    }

    /// The script and its output both have the addresses of the page.
    async fn output_of(&self, script: &str) -> Result<String> {
        let script = format!("{PREAMBLE}{}\n{script}", self.setup);
        let script = self.addresses.iter().fold(script, |text, (shown, used)| text.replace(shown, used));
        let directory = TempDir::with_prefix("page-")?;
        let mut command = Command::new("bash");
        command
            .args(["-c", &script])
            .current_dir(&directory)
            .env_remove("KAGAMI_CLUSTER")
            .env("PROGRAMS", std::path::absolute(binary("kagami")?)?.with_file_name(""));
        let outcome = process::run("the commands of the page", command, LIMIT).await?;
        ensure!(outcome.code == 0, "exit code {}:\n{}\n{}", outcome.code, outcome.output, outcome.errors);
        let output = outcome.output.replace(&format!("{}/", directory.path().display()), "");
        Ok(self.addresses.iter().fold(output, |text, (shown, used)| text.replace(used, shown)))
    }
}

fn stand_in(prose: &str) -> Result<&str> {
    let command = prose.trim_end().lines().last().and_then(|line| comment(line, "instead"));
    command.context("nothing runs instead of a console block")
}

fn comment<'a>(line: &'a str, kind: &str) -> Option<&'a str> {
    line.strip_prefix(&format!("<!-- {kind}: "))?.strip_suffix(" -->")
}

fn first_missing<'a>(block: &'a str, output: &str, varies: &Regex) -> Option<&'a str> {
    // Columns are as wide as what they hold.
    let steady = |line: &str| varies.replace_all(line, "_").split_whitespace().collect::<Vec<_>>().join(" ");
    let mut printed = output.lines().map(steady);
    block.lines().skip(1).find(|line| !printed.any(|printed| printed == steady(line)))
}
