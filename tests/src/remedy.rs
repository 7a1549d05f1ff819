//! Finds the commands that Kagami advises, and runs them as printed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::process::Command;

use crate::cluster::binary;
use crate::eventually::eventually;
use crate::foreign::script;
use crate::process::{self, Outcome};
use crate::secured::{Access, Protocol};

const LIMIT: Duration = Duration::from_secs(90);
/// With these functions, a printed command runs without a change.
const PROGRAMS: &str = r#"kagami() { "$KAGAMI" "$@"; }; command_not_found_handle() { "$KAFKA_TOOL" "$@"; }"#;

/// A shell that knows `kagami` and Kafka's tools.
pub fn shell(line: &str) -> Result<Command> {
    let mut shell = Command::new("bash");
    shell
        .args(["-c", &format!("{PROGRAMS}; {line}")])
        .env("KAGAMI", std::path::absolute(binary("kagami")?)?)
        .env("KAFKA_TOOL", script("kafka/kafka-tool.sh"))
        .env_remove("KAGAMI_CLUSTER");
    Ok(shell)
}

/// As an operator pastes a line into a shell.
pub async fn try_paste(line: &str) -> Result<Outcome> {
    process::run(line, shell(line)?, 2 * LIMIT).await
}

/// The line must succeed.
pub async fn paste(line: &str) -> Result<()> {
    try_paste(line).await?.success(line).map(drop)
}

/// Runs a dry run, and then repeats it in earnest.
pub async fn paste_and_confirm(line: &str) -> Result<()> {
    ensure!(line.contains("--dry-run"), "no dry run: {line}");
    paste(line).await?;
    paste(&line.replace("--dry-run", "--yes")).await
}

/// Runs a line for the administrator of a secured source.
pub async fn paste_at_source(source: &Access, line: &str) -> Result<()> {
    ensure!(line.contains("--command-config admin.properties"), "no credentials: {line}");
    let file = source.command_config(Protocol::SaslSsl, "admin")?;
    paste(&line.replace("admin.properties", &file.to_string_lossy())).await
}

/// The first command below these words, in the text of a status or a preview.
pub fn command_below<'a>(text: &'a str, words: &str) -> Result<&'a str> {
    let (_, below) = text.split_once(words).with_context(|| format!("no {words:?} in {text}"))?;
    let mut paragraph = below.lines().skip(1).take_while(|line| line.starts_with(' ')).map(str::trim);
    paragraph.find(|line| line.starts_with("kagami ")).with_context(|| format!("no command in {text}"))
}

/// The first command of the finding with this code, in the JSON of a status or a plan.
pub fn command_of<'a>(told: &'a Value, code: &str) -> Result<&'a str> {
    let found = told["findings"].as_array().into_iter().flatten().find(|found| found["code"] == code);
    let command = found.and_then(|found| found["remedy"][0]["command"].as_str());
    command.with_context(|| format!("no command for {code} in {told}"))
}

/// Those of the only mirror. Some reasons make no finding in a status.
async fn reasons(here: &Access) -> Result<Vec<Value>> {
    let status: Value = serde_json::from_str(&here.kagami("admin", &["status", "-o", "json"]).await?.output)?;
    let readiness = &status["mirrors"][0]["readiness"];
    ensure!(readiness["ready"].is_boolean(), "{status}");
    readiness["reasons"].as_array().cloned().context("no reasons")
}

/// Waits for a reason with this code whose command has these words.
pub async fn await_command(here: &Access, code: &str, words: &str) -> Result<String> {
    eventually(&format!("{words} for {code}"), LIMIT, || async {
        let all = reasons(here).await?;
        let mut commands =
            all.iter().filter(|one| one["code"] == code).filter_map(|one| one["command"].as_str());
        let command = commands.find(|line| line.contains(words)).with_context(|| format!("{all:?}"))?;
        Ok(Some(command.to_owned()))
    })
    .await
}

pub async fn await_repair(here: &Access, code: &str) -> Result<()> {
    eventually(&format!("the end of {code}"), LIMIT, || async {
        let all = reasons(here).await?;
        ensure!(all.iter().all(|one| one["code"] != code), "{all:?}");
        Ok(Some(()))
    })
    .await
}
