//! Failback and switchover if one side is Apache Kafka (docs/outage/return-to-kafka.md). Kafka cannot mirror, so
//! Kagami's leaders produce their records to it (the *push*). Kagami's cluster checks and acts, in a stored *operation*
//! (`kagami_mirror::operation`). The command shows that cluster's preview, asks, and watches.

mod failback;
mod operation;
mod preview;
mod switchover;

use protocol::ApiKey;
use protocol::mirror::list_mirrors::ListedMirror;

pub use self::failback::{Failback, cancel_push};
pub use self::switchover::{go_home, leave};
use super::choice::list_mirrors;
use super::rejoin::failback::mirror_name;
use crate::admin::metadata::cluster_id;
use crate::admin::operation::stores_operations;
use crate::failure::Failure;
use crate::output;
use crate::session::Session;

pub async fn is_kafka(session: &mut Session) -> Result<bool, Failure> {
    cluster_id(session).await?;
    Ok(session.lacks(ApiKey::ListMirrors))
}

/// The mirrors of the cluster that writes to Kafka.
async fn mirrors_of(kagami: &mut Session) -> Result<Vec<ListedMirror>, Failure> {
    let (name, flags) = (kagami.site().name().to_owned(), kagami.site().flags());
    if is_kafka(kagami).await? {
        return Err(Failure::refused(format!(
            "--from must name a Kagami cluster, but {name} runs Apache Kafka"
        )));
    }
    if !stores_operations(kagami).await? {
        let upgrade = output::next(format!("kagami quorum upgrade {flags} --dry-run"));
        return Err(Failure::refused(format!(
            "failing back to Apache Kafka needs metadata level 3 at {name}. Nothing was changed. To see \
             whether the level can be raised, run: {upgrade}"
        )));
    }
    list_mirrors(kagami).await
}

/// The name of the mirror whose source is Kafka, and whether that mirror exists.
async fn mirror_to(
    kafka: &mut Session,
    mirrors: &[ListedMirror],
    given: Option<String>,
) -> Result<(String, bool), Failure> {
    let kafka_id = cluster_id(kafka).await?;
    let name = mirror_name(given, mirrors, kafka.site(), &kafka_id)?;
    let exists = mirrors.iter().any(|mirror| *mirror.mirror_name == *name);
    Ok((name, exists))
}

fn no_mirror(kagami: &Session, kafka: &Session) -> String {
    format!("{} has no mirror whose source is {}", kagami.site().name(), kafka.site().name())
}
