//! `kagami mirror`: create mirrors, add topics, fail over, look.

mod acls;
mod add;
mod change;
mod describe;
mod gather;
mod group_offsets;
mod missing;
mod plan;
mod remove;
mod selection;
mod wait;

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::failure::Failure;
use crate::target::AnyTarget;

pub use gather::describe_all;
pub use selection::Selection;

#[derive(Subcommand)]
pub enum MirrorCommand {
    /// Create a mirror: a named pull relation from a source cluster.
    Create {
        #[command(flatten)]
        target: AnyTarget,
        #[arg(long)]
        mirror: String,
        /// The source's brokers, HOST:PORT[,HOST:PORT].
        #[arg(long, value_name = "HOST:PORT")]
        source: String,
        /// Client properties for the source; files they name are sent inline as PEM.
        #[arg(long, value_name = "FILE")]
        mirror_config: Option<PathBuf>,
        /// A mirror config; may be repeated.
        #[arg(long = "config", value_name = "KEY=VALUE")]
        configs: Vec<String>,
    },
    /// Change a mirror's configs: rotate a password, correct an address.
    Alter {
        #[command(flatten)]
        target: AnyTarget,
        #[arg(long)]
        mirror: String,
        /// Client properties to set; files they name are sent inline as PEM.
        #[arg(long, value_name = "FILE")]
        mirror_config: Option<PathBuf>,
        /// A mirror config, empty value: back to its default; may be repeated.
        #[arg(long = "config", value_name = "KEY=VALUE", required_unless_present = "mirror_config")]
        configs: Vec<String>,
    },
    /// Mirror topics of the source.
    Add {
        #[command(flatten)]
        target: AnyTarget,
        #[command(flatten)]
        arguments: add::AddArguments,
    },
    /// Fail over: stop mirroring topics and make them writable here.
    Remove {
        #[command(flatten)]
        target: AnyTarget,
        #[command(flatten)]
        selection: RemoveSelection,
        /// Wait until every partition is writable.
        #[arg(long)]
        wait: bool,
    },
    /// Delete a mirror whose topics are all released. The topics stay, with their records.
    Delete {
        #[command(flatten)]
        target: AnyTarget,
        #[arg(long)]
        mirror: String,
    },
    /// List the mirrors.
    List {
        #[command(flatten)]
        target: AnyTarget,
    },
    /// State, offsets and lag of every partition.
    Describe {
        #[command(flatten)]
        target: AnyTarget,
        /// All mirrors when absent.
        #[arg(long)]
        mirror: Option<String>,
        /// A topic, or a regular expression over whole topic names.
        #[arg(long, value_name = "REGEX")]
        topic: Option<String>,
        /// Repeat every second until interrupted.
        #[arg(long)]
        watch: bool,
    },
}

#[derive(Args)]
pub struct RemoveSelection {
    #[arg(long)]
    pub mirror: String,
    /// A topic of the mirror, or a regular expression over whole names; may be repeated. A name that exists means
    /// exactly that topic.
    #[arg(long, value_name = "REGEX", num_args = 1.., required_unless_present = "all")]
    pub topic: Vec<String>,
    /// All topics of the mirror.
    #[arg(long, conflicts_with = "topic")]
    pub all: bool,
}

pub async fn run(command: MirrorCommand) -> Result<(), Failure> {
    match command {
        MirrorCommand::Create { target, mirror, source, mirror_config, configs } => {
            change::create(target, mirror, source, mirror_config, configs).await
        }
        MirrorCommand::Alter { target, mirror, mirror_config, configs } => {
            change::alter(target, mirror, mirror_config, configs).await
        }
        MirrorCommand::Add { target, arguments } => add::add(target, arguments).await,
        MirrorCommand::Delete { target, mirror } => change::delete(target, mirror).await,
        MirrorCommand::Remove { target, selection, wait } => remove::remove(target, selection, wait).await,
        MirrorCommand::List { target } => describe::list(target).await,
        MirrorCommand::Describe { target, mirror, topic, watch } => {
            describe::describe(target, mirror, topic, watch).await
        }
    }
}
