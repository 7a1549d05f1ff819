//! `--mirror`, which may be left out where the cluster has only one mirror.

use clap::Args;
use protocol::mirror::list_mirrors::ListedMirror;
use serde_json::json;

use crate::admin::metadata::listing;
use crate::failure::Failure;
use crate::session::Session;
use crate::site::Site;
use crate::{output, words};

#[derive(Args, Clone, Debug)]
pub struct MirrorChoice {
    /// The mirror; may be left out if the cluster has only one.
    #[arg(long, value_name = "NAME")]
    pub mirror: Option<String>,
}

impl MirrorChoice {
    /// The mirror's name. It also becomes the field `mirror` of the JSON output.
    pub async fn name(&self, session: &mut Session) -> Result<String, Failure> {
        let name = match &self.mirror {
            Some(name) => name.clone(),
            None => the_only(&list_mirrors(session).await?, session.site().name())?,
        };
        output::fields(json!({ "mirror": name }));
        Ok(name)
    }
}

fn the_only(mirrors: &[ListedMirror], cluster: &str) -> Result<String, Failure> {
    match mirrors {
        [only] => Ok(only.mirror_name.to_string()),
        [] => Err(Failure::refused(format!("{cluster} has no mirror that this user may see"))),
        _ => Err(Failure::usage(format!(
            "{cluster} has the mirrors {}. Choose with --mirror",
            words::some_of(mirrors.iter().map(|mirror| &*mirror.mirror_name))
        ))),
    }
}

pub async fn list_mirrors(session: &mut Session) -> Result<Vec<ListedMirror>, Failure> {
    Ok(listing(session, "mirrors").await?.mirrors)
}

/// Before its first contact, a mirror knows only the addresses of its source.
pub fn copies_from(mirror: &ListedMirror, cluster_id: &str, site: &Site) -> bool {
    match mirror.source_cluster_id.as_deref() {
        Some(id) => id == cluster_id,
        None => *mirror.source_bootstrap == *site.bootstrap(),
    }
}
