//! A Metadata request creates no topic that would stand in a mirror's way.

use anyhow::{Result, bail};
use kagami_tests::client::{Client, topic_name};
use kagami_tests::eventually::eventually;
use protocol::Response;
use protocol::messages::MetadataRequest;
use protocol::messages::metadata_request::MetadataRequestTopic;

use crate::mirror::await_config;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, MIRROR_RESOURCE, Side, Wanted};

/// Asks for the topics as a producer does, until the last topic exists. Gives the topics that exist then.
async fn use_topics(side: &Side, names: &[&'static str]) -> Result<Vec<&'static str>> {
    eventually("a topic made on first use", LIMIT, || async {
        let topics =
            names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
        let request = MetadataRequest::default()
            .with_topics(Some(topics.collect()))
            .with_allow_auto_topic_creation(true);
        let Response::Metadata(answer) = Client::new(&side.bootstrap()).call_any(request.into(), 12).await?
        else {
            bail!("another answer")
        };
        let known = names.iter().zip(answer.topics).filter(|(_, topic)| topic.error_code == 0);
        let known = Vec::from_iter(known.map(|(name, _)| *name));
        Ok((known.last() == names.last()).then_some(known))
    })
    .await
}

#[tokio::test]
async fn a_pattern_keeps_its_names_free_unless_the_clusters_copy_each_other() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.sites.kagami("mirror create --cluster berlin --mirror dr --source paris --topic 'shop-.*'").await?;
    await_config(&mut stage.berlin, MIRROR_RESOURCE, DR, "mirror.topics.include", "shop-.*").await?;
    assert_eq!(use_topics(&stage.berlin, &["shop-early", "local"]).await?, ["local"]);
    stage.paris.client.create_topic("shop-early", 1, 1, &[]).await?;
    stage.berlin.await_partitions(DR, "shop-early", 1, Wanted::State("MIRRORING")).await?;

    stage
        .sites
        .kagami("mirror create --cluster paris --mirror back --source berlin --topic 'shop-.*'")
        .await?;
    use_topics(&stage.berlin, &["shop-berlin"]).await?;
    stage.paris.await_partitions("back", "shop-berlin", 1, Wanted::State("MIRRORING")).await.map(drop)
}
