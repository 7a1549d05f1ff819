//! No message and no page advises what deletes records or metadata: a directory that is in the way may be the only
//! copy. The way that keeps it is to put it aside.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use regex::RegexBuilder;

/// What a hurried operator would do with a command line at hand.
const ADVICE: [&str; 3] = [
    r"\bformat(ted)?\s+([\w'`]+\s+){0,5}(anew|again)\b",
    r"\b(delete|remove|wipe|erase|clear|empty|destroy)\s+((the|this|that|its|their|your|all|log|data|old|broker's|controller's)\s+)+(director(y|ies)|folders?|files?|disks?|stores?)\b",
    r"\brm\s+-[rf]+\b",
];

fn files(directory: &Path, extension: &str, found: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path();
        let is_test = path.file_name().is_some_and(|name| name == "tests" || name == "simulation");
        if path.is_dir() && !is_test {
            files(&path, extension, found)?;
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
    Ok(())
}

/// What a program can print: its lines but for comments, with strings that go over several lines put together.
fn printed(source: &str) -> String {
    let lines = source.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    lines.map(|line| line.trim_end_matches('\\')).collect::<Vec<_>>().join(" ")
}

#[test]
fn no_text_advises_what_deletes_the_only_copy() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the workspace")?;
    let mut texts = Vec::new();
    for program in [
        "broker",
        "controller/src",
        "raft-log/src",
        "common/src",
        "reason/src",
        "mirror/src",
        "report/src",
        "cli/src",
        "cli/backup/src",
        "cli/support/src",
    ] {
        let mut sources = Vec::new();
        files(&root.join(program), "rs", &mut sources)?;
        for path in sources {
            texts.push((printed(&fs::read_to_string(&path)?), path));
        }
    }
    let pages = [
        "two-sites/by-hand",
        "two-sites/switch",
        "cluster/nodes",
        "standby/change-and-upgrade",
        "outage/fail-over",
        "outage/drill",
        "outage/return-to-kafka",
    ];
    for page in pages.iter().map(|name| format!("docs/{name}.md")).chain(["README.md".to_owned()]) {
        let path = root.join(page);
        texts.push((fs::read_to_string(&path)?, path));
    }
    let mut found = Vec::new();
    for advice in ADVICE {
        let advice = RegexBuilder::new(advice).case_insensitive(true).build()?;
        for (text, path) in &texts {
            found.extend(advice.find_iter(text).map(|hit| format!("{}: {}", path.display(), hit.as_str())));
        }
    }
    ensure!(found.is_empty(), "name the way that keeps the data instead:\n{}", found.join("\n"));
    // The message of a broker whose controllers were restored to an older copy advised to format its directories.
    let old = "or format this broker's directories anew";
    ensure!(RegexBuilder::new(ADVICE[0]).build()?.is_match(old));
    Ok(())
}
