//! Where the client file of the mirrors' user is, if a standby and backups of one Kafka share a workstation (ADR 172).
//!
//! Each has its own user at Kafka, but only one can have the source's cluster file. A standby needs that file for the
//! failback. So a backup keeps its credentials in a folder beside it, and only lends them to the cluster file for as
//! long as no standby asks for that.

use std::path::{Path, PathBuf};

use cli_support::failure::Failure;
use cli_support::site::Site;

use super::account::{is_same_client, may_replace, user_in_acls};
use crate::standby::changes;
use crate::standby::file::Standby;
use crate::standby::folder::site_path;
use crate::standby::kafka::{Settings, user_of};

const BACKUPS: &str = "backups";

pub struct ClientFiles {
    pub main: PathBuf,
    /// For a backup: the source's cluster file, unless that has other credentials.
    pub shared: Option<PathBuf>,
    /// For a standby: `main` has the credentials of a backup, which does not need that file.
    pub is_main_lent: bool,
}

struct Client {
    text: String,
    settings: Settings,
}

impl Client {
    /// `None` also for a file with a mistake, which may be that of another standby.
    fn read(path: &Path) -> Option<Client> {
        let text = changes::read(path).ok()??;
        Some(Client { text, settings: Site::of_file("", path.to_owned()).ok()?.mirror_configs().ok()? })
    }

    fn is(&self, other: &Client) -> bool {
        self.text == other.text || is_same_client(&self.settings, &other.settings)
    }
}

impl ClientFiles {
    pub fn of(standby: &Standby) -> Result<ClientFiles, Failure> {
        let of_source = site_path(&standby.source.name)?;
        let (folder, present) = (of_source.with_file_name(BACKUPS), Client::read(&of_source));
        let own = folder.join(format!("{}.properties", standby.name));
        if !standby.is_backup() {
            let backups =
                std::fs::read_dir(&folder).into_iter().flatten().flatten().map(|entry| entry.path());
            let mut backups = backups.filter(|path| *path != own).filter_map(|path| Client::read(&path));
            let is_main_lent = present.is_some_and(|present| {
                user_of(&present.settings) != Some(standby.mirror_user()) && backups.any(|it| it.is(&present))
            });
            return Ok(ClientFiles { main: of_source, shared: None, is_main_lent });
        }
        let is_usable = match (present, Client::read(&own)) {
            (None, _) => !of_source.exists(),
            (Some(present), Some(own)) if may_replace(&present.text) => own.is(&present),
            (Some(present), _) => {
                user_in_acls(&present.settings, standby.mirror_user(), standby.source.user.is_some()).is_ok()
            }
        };
        Ok(ClientFiles { main: own, shared: is_usable.then_some(of_source), is_main_lent: false })
    }
}
