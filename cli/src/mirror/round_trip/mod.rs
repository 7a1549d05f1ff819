//! Failback and switchover if one side is Apache Kafka (docs/outage/return-to-kafka.md). Kafka cannot mirror, so
//! Kagami's leaders produce their records to it (the *push*). Kagami's cluster checks and acts, in a stored *operation*
//! (`kagami_mirror::operation`). The command shows that cluster's preview, asks, and watches.

mod failback;
mod operation;
mod preview;
mod switchover;

use cli_support::admin::metadata::cluster_id;
use cli_support::failure::Failure;
use cli_support::mirror::choice::list_mirrors;
use cli_support::session::Session;
use protocol::ApiKey;
use protocol::mirror::list_mirrors::ListedMirror;

pub use self::failback::{Failback, cancel_push};
pub use self::switchover::{go_home, leave};
use super::rejoin::failback::mirror_name;

pub async fn is_kafka(session: &mut Session) -> Result<bool, Failure> {
    cluster_id(session).await?;
    Ok(session.lacks(ApiKey::ListMirrors))
}

/// The mirrors of the cluster that writes to Kafka.
async fn mirrors_of(kagami: &mut Session) -> Result<Vec<ListedMirror>, Failure> {
    let name = kagami.site().name().to_owned();
    if is_kafka(kagami).await? {
        return Err(Failure::refused(format!(
            "--from must name a Kagami cluster, but {name} runs Apache Kafka"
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
