//! Makes the mirror and its topics follow the command line and Kafka's client file.

use std::collections::BTreeMap;

use cli_support::admin::configs::{Stored, configs_of};
use cli_support::admin::history::Command;
use cli_support::admin::metadata::all_topics;
use cli_support::admin::operation::Operation;
use cli_support::failure::Failure;
use cli_support::mirror::alteration;
use cli_support::mirror::creation::{Purpose, create_mirror};
use cli_support::mirror::wish::is_connection_key;
use cli_support::session::Session;
use common::config::mirror::own_retention::TOPICS as OWN_RETENTION;
use common::config::mirror::purpose;
use common::config::mirror::topics::{EXCLUDE, INCLUDE, stopped_patterns};
use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::words::some_of;
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::mirror::operations::Kind;
use uuid::Uuid;

use super::nodes::Nodes;
use super::origin::shorter_keep;
use super::{Job, MIRROR, PATIENCE, refused};

/// A mirror copies the last three types only if a rule names them.
const KAFKAS_ACLS: &str = "TOPIC,GROUP,TRANSACTIONAL_ID,CLUSTER,USER,DELEGATION_TOKEN";

/// With the credentials that Kafka's file has now.
pub fn configs(job: &Job) -> Result<BTreeMap<String, String>, Failure> {
    let fixed = [
        (purpose::PURPOSE, purpose::BACKUP),
        (INCLUDE, job.choice.include.as_str()),
        ("mirror.quotas.include", "*"),
        ("mirror.acl.include", if job.arguments.no_acls { "NONE" } else { KAFKAS_ACLS }),
        // The earlier points have a deleted ACL, and a short run would never see the end of a delay.
        ("mirror.acl.sync.delete.delay.ms", "0"),
    ];
    let excluded = Some((EXCLUDE, job.choice.exclude.as_str())).filter(|(_, list)| !list.is_empty());
    let all =
        fixed.into_iter().chain(excluded).chain(job.choice.own_retention().map(|list| (OWN_RETENTION, list)));
    job.kafka.mirror_configs_with(all.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// Returns whether the mirror had the same choice of topics before.
pub async fn apply(
    job: &Job,
    nodes: &Nodes,
    local: &mut Session,
    configs: BTreeMap<String, String>,
) -> Result<bool, Failure> {
    local.renew();
    let Some(mut stored) = configs_of(local, MIRROR).await? else {
        return create_mirror(local, MIRROR, &configs, Purpose::Ordinary).await.map(|_| false);
    };
    let (image, delete_older_records) = (nodes.image(), job.arguments.delete_older_records);
    if stopped_patterns(&image, MIRROR).is_some() {
        // Only a new value starts the patterns again after a failover.
        let removal = Stored::from([(INCLUDE.to_owned(), None)]);
        Box::pin(alteration::alter(local, MIRROR, &removal, delete_older_records, None)).await?;
        stored.remove(INCLUDE);
    }
    let copies = image.topics.by_id.values().filter(|topic| topic.is_copy_in(MIRROR));
    let unwanted = Vec::from_iter(copies.filter(|topic| !job.choice.has(&topic.name)));
    let names = some_of(unwanted.iter().map(|topic| &topic.name));
    if !unwanted.is_empty() && !delete_older_records {
        return Err(refused(format!(
            "the backup has topics that --topic and --exclude no longer choose: {names}. Choose them again, or \
             delete them from the backup with --delete-older-records"
        )));
    }
    if stored.contains_key(OWN_RETENTION) && job.choice.keep_ms.is_none() && !delete_older_records {
        return Err(shorter_keep("--keep"));
    }

    // No node shows a secret, so each start sets the secrets again.
    let is_stored =
        |key: &str, value: &String| stored.get(key).is_some_and(|old| old.as_ref() == Some(value));
    let gone = stored
        .keys()
        .filter(|key| is_connection_key(key) || [EXCLUDE, OWN_RETENTION].contains(&key.as_str()));
    let mut changes: Stored =
        gone.filter(|key| !configs.contains_key(*key)).map(|key| (key.clone(), None)).collect();
    changes.extend(
        configs
            .into_iter()
            .filter(|(key, value)| !is_stored(key, value))
            .map(|(key, value)| (key, Some(value))),
    );
    let has_same_topics = !changes.contains_key(INCLUDE) && !changes.contains_key(EXCLUDE);
    // The check of a shorter retention asks Kafka, so it needs the new credentials.
    let (last, first): (Stored, Stored) = changes.into_iter().partition(|(key, _)| key == OWN_RETENTION);
    for changes in [first, last].into_iter().filter(|changes| !changes.is_empty()) {
        local.renew();
        Box::pin(alteration::alter(local, MIRROR, &changes, delete_older_records, None)).await?;
    }
    for topic in &unwanted {
        delete_topic(nodes, local, topic.id).await?;
    }
    if !unwanted.is_empty() {
        println!(
            "Deleted from the backup: {names}. The earlier restore points keep them for the restore window."
        );
    }
    resume(nodes, local).await.map(|()| has_same_topics)
}

/// After a rebuild from the store, or if somebody has paused the mirror.
pub async fn resume(nodes: &Nodes, local: &mut Session) -> Result<(), Failure> {
    if nodes.image().mirrors.get(MIRROR).is_some_and(|mirror| mirror.mode.pause.is_some()) {
        nodes.await_image(|image| !image.is_rebuilding()).await;
        let mut resume = Operation::new(Kind::Resume, MIRROR, Command::new("resume").note());
        // A running backup would have followed Kafka's log start too, and the earlier points keep these records.
        resume.request.consent.delete_older_records = true;
        local.renew();
        Box::pin(resume.start(local)).await?;
    }
    Ok(())
}

pub async fn delete_topic(nodes: &Nodes, local: &mut Session, id: TopicId) -> Result<(), Failure> {
    let topic = DeleteTopicState::default().with_name(None).with_topic_id(id.0);
    let request =
        DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(PATIENCE.as_millis() as i32);
    let created_at = |image: &MetadataImage| image.topic_by_id(id).map(|topic| topic.created_at);
    let before = created_at(&nodes.image());
    local.renew();
    for result in local.change("the copy", request).await?.response.responses {
        Failure::check("the copy", result.error_code, result.error_message.as_deref())?;
    }
    nodes.await_image(|image| created_at(image).is_none() || created_at(image) != before).await;
    Ok(())
}

/// The chosen topics of Kafka whose partitions do not all have a copy yet. It adds those that no pattern will add,
/// because their copy was deleted.
pub async fn add_missing(
    job: &Job,
    nodes: &Nodes,
    local: &mut Session,
    kafka: &mut Session,
) -> Result<Vec<String>, Failure> {
    kafka.renew();
    let (listing, image) = (all_topics(kafka).await?, nodes.image());
    let (mut missing, mut added) = (Vec::new(), Vec::new());
    for topic in listing.topics.iter().filter(|topic| !topic.is_internal) {
        let Some(name) = topic.name.as_ref().map(|it| it.to_string()).filter(|it| job.choice.has(it)) else {
            continue;
        };
        // Kafka before 2.8 has no topic ids.
        let (id, has_id) = (TopicId(topic.topic_id), !topic.topic_id.is_nil());
        match image.topic(&name) {
            Some(copy) if (copy.id == id || !has_id) && copy.partitions.len() >= topic.partitions.len() => {
                continue;
            }
            None if !image.pending_mirror_topics.contains_key(name.as_str())
                && (!has_id || image.deleted_topics.contains(id)) =>
            {
                added.push(name.clone());
            }
            _ => {}
        }
        missing.push(name);
    }
    if !added.is_empty() {
        let add = Operation::new(Kind::Add, MIRROR, Command::new("add").note());
        local.renew();
        Box::pin(add.of_topics(added.iter().map(|name| (name, Uuid::nil()))).send_as_older_request(local))
            .await?;
    }
    Ok(missing)
}
