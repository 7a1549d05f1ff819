//! Sources without topic ids: Kafka 2.1, and Kafka 3.9 with ZooKeeper and an old protocol between its brokers.

mod recreation;
mod sarama;
mod site;
mod verbs;

use anyhow::{Result, ensure};

use self::recreation::{SURVIVORS, WATCH};
use self::site::{Site, batch};
use crate::eventually::eventually;
use crate::sites::Sites;

pub async fn kafka_2_1() -> Result<()> {
    let mut site =
        Site::start("2.1.1", &[("authorizer.class.name", "kafka.security.auth.SimpleAclAuthorizer")]).await?;
    Box::pin(verbs::each_verb_works(&mut site)).await?;
    Box::pin(recreation::only_a_topic_that_is_made_anew_fails(&mut site)).await?;
    Box::pin(recreation::a_copy_that_starts_at_the_end_notices_a_new_topic(&mut site)).await?;
    Box::pin(a_kafka_whose_followers_check_sizes_is_not_fenced(&mut site)).await
}

async fn a_kafka_whose_followers_check_sizes_is_not_fenced(site: &mut Site) -> Result<()> {
    const NAME: &str = "unfenced";
    site.create(NAME, 1, &[]).await?;
    site.write(NAME, 0, batch("k")).await?;
    site.create_mirror(NAME, &format!("--topic {NAME}")).await?;
    site.await_equal(NAME).await?;
    let switchover = format!("switchover --from {} --yes", site.kafka.bootstrap());
    let outcome = site.mirror_verb(&switchover, NAME).await;
    ensure!(outcome.as_ref().is_err_and(|why| why.to_string().contains("before Kafka 2.6")), "{outcome:?}");

    site.mirror_verb("failover --all --fence-source --yes", NAME).await?;
    let (sites, status) = (
        Sites::without_clusters()?,
        format!("status --bootstrap-server {} -o json", site.cluster.bootstrap()),
    );
    sites.run_until(&status, |told| told.output.contains("could not be fenced: before Kafka 2.6")).await?;
    site.write(NAME, 0, batch("k")).await
}

pub async fn kafka_3_9_gains_ids() -> Result<()> {
    let properties = [
        ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer"),
        ("inter.broker.protocol.version", "2.7"),
    ];
    let mut site = Site::start("3.9.1", &properties).await?;
    Box::pin(verbs::each_verb_works(&mut site)).await?;
    Box::pin(recreation::only_a_topic_that_is_made_anew_fails(&mut site)).await?;
    Box::pin(the_mirror_goes_on_and_uses_the_new_ids(&mut site)).await?;
    Box::pin(sarama::goes_on_after_a_failover(&mut site)).await
}

async fn the_mirror_goes_on_and_uses_the_new_ids(site: &mut Site) -> Result<()> {
    let same = batch("k");
    site.create("twin", 1, &[]).await?;
    site.write("twin", 0, same.clone()).await?;
    site.mirror_verb("add --topic twin --wait", WATCH).await?;
    let stand_in = site.here.topic_id("twin").await?;

    site.kafka.restart_with("inter.broker.protocol.version=3.9").await?;
    site.source = site.source.another();
    eventually("the source's ids are recorded", site::LIMIT, || async {
        Ok(site.cluster.log(1).contains("the source has given its topics ids").then_some(()))
    })
    .await?;
    for topic in SURVIVORS {
        site.write(topic, 0, batch("k")).await?;
        site.await_equal(topic).await?;
    }
    ensure!(site.here.topic_id("twin").await? == stand_in && site.source.topic_id("twin").await? != stand_in);
    site.create("young", 1, &[]).await?;
    site.write("young", 0, batch("k")).await?;
    site.mirror_verb("add --topic young --topic twin --wait", WATCH).await?;
    ensure!(site.here.topic_id("young").await? == site.source.topic_id("young").await?);
    site.kagami(&format!("mirror verify --mirror {WATCH} --topic twin|young")).await?;

    // The new topic begins with the very batch of the old topic, so only the recorded id tells them apart.
    site.cluster.kill(1)?;
    site.make_anew("twin", 1, &[]).await?;
    site.write("twin", 0, same.clone()).await?;
    site.write("twin", 0, batch("k")).await?;
    site.restart_broker().await?;
    site.await_failure("twin", 0, "the source made a new one").await?;
    ensure!(site.here.fetch("twin", 0, 0, false).await?.records.len() == same.len());
    Ok(())
}
