//! What is made from the help texts: completion for shells, and man pages.

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use cli_support::failure::Failure;
use cli_support::output;
use serde_json::json;

use crate::Cli;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami completion bash > ~/.local/share/bash-completion/completions/kagami",
    "kagami completion fish > ~/.config/fish/completions/kagami.fish",
))]
pub struct CompletionArguments {
    /// The shell.
    shell: Shell,
}

#[derive(Args)]
#[command(after_help = examples!("kagami manual --to man1", "kagami manual --to /usr/local/share/man/man1"))]
pub struct ManualArguments {
    /// Where the pages are written.
    #[arg(long, value_name = "DIRECTORY")]
    to: PathBuf,
}

pub fn completion(arguments: &CompletionArguments) -> Result<(), Failure> {
    // Into memory, because the generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut Cli::command(), "kagami", &mut script);
    let script = String::from_utf8_lossy(&script);
    print!("{script}");
    output::fields(json!({ "script": script }));
    Ok(())
}

pub fn pages(ManualArguments { to }: &ManualArguments) -> Result<(), Failure> {
    let written = std::fs::create_dir_all(to).and_then(|()| clap_mangen::generate_to(Cli::command(), to));
    written.map_err(|error| Failure::refused(format!("cannot write into {}: {error}", to.display())))
}
