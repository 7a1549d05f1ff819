//! The flags that give a node its configuration. The daemons and the commands that work on a node's disk share them.

use std::path::PathBuf;

use clap::Args;
use thiserror::Error;

use super::properties_file::{self, PropertiesFileError};
use crate::config::{Properties, PropertiesError};

#[derive(Args, Clone)]
pub struct NodeFiles {
    /// The node's properties file. May be repeated: later files win.
    #[arg(long = "config", value_name = "FILE", required = true)]
    config: Vec<PathBuf>,
    /// Takes the place of a key of the files. May be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

#[derive(Debug, Error)]
pub enum NodeFilesError {
    #[error(transparent)]
    File(#[from] PropertiesFileError),
    #[error(transparent)]
    Override(#[from] PropertiesError),
}

impl NodeFiles {
    pub fn load(&self) -> Result<Properties, NodeFilesError> {
        let mut properties = Properties::new();
        for path in &self.config {
            properties.overlay(properties_file::load(path)?);
        }
        for key_value in &self.overrides {
            properties.set_override(key_value)?;
        }
        Ok(properties)
    }

    pub(super) fn are_regular(&self) -> bool {
        self.config.iter().all(|path| path.is_file())
    }

    pub fn names(&self) -> String {
        Vec::from_iter(self.config.iter().map(|path| path.display().to_string())).join(" with ")
    }
}
