//! The mirror's name, as an argument or as `--mirror`. It may be left out where the cluster has only one mirror.

use clap::Args;
use common::config::names_a_secret;
use common::names::has_legal_characters;
use common::words;
use protocol::mirror::list_mirrors::ListedMirror;
use serde_json::json;

use crate::admin::metadata::listing;
use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::site::Site;

#[derive(Args, Clone, Debug)]
pub struct MirrorChoice {
    #[command(flatten)]
    argument: NameArgument,
    /// The mirror; may be left out if the cluster has only one.
    #[arg(long, value_name = "NAME")]
    mirror: Option<String>,
}

// Stands beside a flag `--mirror`. A doc comment would become the text of a verb.
#[derive(Args, Clone, Debug, Default)]
pub struct NameArgument {
    /// The same as --mirror.
    #[arg(id = "name", value_name = "NAME", conflicts_with = "mirror", value_parser = plain_name)]
    pub name: Option<String>,
}

/// A secret with a space and without quotes falls apart into words. Such a word must not be shown or sent as a name.
fn plain_name(word: &str) -> Result<String, &'static str> {
    let mut before = std::env::args_os()
        .map(|other| other.to_string_lossy().into_owned())
        .take_while(|other| other != word);
    if !has_legal_characters(word) || before.any(|other| names_a_secret(&other)) {
        return Err("this is no name of a mirror");
    }
    Ok(word.to_owned())
}

impl MirrorChoice {
    pub fn of(mirror: Option<String>) -> MirrorChoice {
        MirrorChoice { argument: NameArgument::default(), mirror }
    }

    pub fn given(&self) -> Option<String> {
        self.argument.name.clone().or_else(|| self.mirror.clone())
    }

    /// The mirror's name. It also becomes the field `mirror` of the JSON output.
    pub async fn name(&self, session: &mut Session) -> Result<String, Failure> {
        let name = match self.given() {
            Some(name) => name,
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
