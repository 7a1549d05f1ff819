//! `kagami runbook`: the pages of docs/runbooks are part of the program, because a disaster may take the internet too.

use clap::Args;
use clap::builder::PossibleValuesParser;
use cli_support::failure::Failure;
use cli_support::output;
use serde_json::json;

macro_rules! runbooks {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../docs/runbooks/", $name, ".md")))),*]
    };
}

const RUNBOOKS: &[(&str, &str)] = runbooks![
    "source-lost",
    "copy-lost",
    "witness",
    "failback-kafka",
    "failback",
    "site-lost",
    "cluster-lost",
    "backup-fails",
    "backup-lost",
    "backup-attacked",
    "partition-failed",
    "not-ready",
    "failover-waits",
    "drill",
    "certificate-expired",
    "node-down",
    "quorum-lost",
    "records-deleted",
    "disk-full",
    "upgrade",
];

#[derive(Args)]
#[command(after_help = examples!("kagami runbook", "kagami runbook source-lost"))]
pub struct RunbookArgs {
    /// Without a name, the command lists all runbooks.
    #[arg(value_parser = PossibleValuesParser::new(RUNBOOKS.iter().map(|(name, _)| *name)))]
    name: Option<String>,
}

/// A runbook as plain text. The first line is its title.
pub fn text(name: &str) -> Option<String> {
    let (_, page) = RUNBOOKS.iter().find(|(known, _)| *known == name)?;
    let (mut text, mut in_block) = (String::new(), false);
    // The comments are for the test that runs the page.
    for line in page.lines().filter(|line| !line.is_empty() && !line.starts_with("<!--")) {
        if line.starts_with("```") {
            in_block = !in_block;
        } else if in_block {
            text += &format!("    {line}\n");
        } else if let Some(heading) = line.strip_prefix("## ") {
            text += &format!("\n{}\n", heading.to_uppercase());
        } else {
            text += &format!("{}\n", line.trim_start_matches("### ").trim_start_matches("# "));
        }
    }
    Some(text)
}

pub fn run(RunbookArgs { name }: RunbookArgs) -> Result<(), Failure> {
    let chosen = RUNBOOKS.iter().filter(|(known, _)| name.as_deref().is_none_or(|name| name == *known));
    let pages = chosen.filter_map(|(name, _)| Some((*name, text(name)?)));
    let title = |text: &str| text.lines().next().unwrap_or_default().to_owned();
    if output::is_json() {
        let rows = pages.map(|(name, text)| json!({ "name": name, "title": title(&text), "text": text }));
        return output::print_json(&rows.collect());
    }
    if name.is_some() {
        pages.for_each(|(_, text)| println!("{}", text.trim_end()));
    } else {
        let rows = pages.map(|(name, text)| vec![name.to_owned(), title(&text)]);
        output::print_table(&["runbook", "title"], rows.collect());
    }
    Ok(())
}
