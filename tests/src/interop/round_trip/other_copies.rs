//! Kafka has a second copy: at a third site, or in another mirror of the same standby.

use anyhow::{Context, Result, ensure};
use common::config::topic::copying::FENCE;
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;
use serde_json::Value;

use super::trip::{FAIL_BACK, FAIL_OVER, GO_HOME, LEAVE};
use super::{Case, Kafka, LIMIT, Side, Trip};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::interop::mirroring::{self, caught_up};
use crate::json_schema;
use crate::transactional::batch_of;

pub(super) fn cases() -> Vec<Case> {
    cases![
        a_third_site_follows_production_from_kafka_and_back_by_its_advice,
        two_mirrors_of_one_kafka_leave_and_go_home_apart,
        two_mirrors_of_one_kafka_fail_over_and_back_with_one_command_each_way,
        a_mirror_at_kafka_is_refused_also_in_a_dry_run
    ]
}

/// Waits until rome fails its check with `source_superseded`, and gives the findings of that mirror.
async fn await_superseded(trip: &Trip, mirror: &str) -> Result<Vec<Value>> {
    eventually("rome reports source_superseded", LIMIT, || async {
        let (code, status) = trip.sites.json("status --cluster rome").await?;
        let all = status["findings"].as_array().into_iter().flatten();
        let found = Vec::from_iter(all.filter(|one| one["mirror"] == mirror).cloned());
        ensure!(code == 1 && found.iter().any(|one| one["code"] == "source_superseded"), "{status}");
        Ok(Some(found))
    })
    .await
}

/// The only command that the status advises, without the name of the program.
async fn advice(trip: &Trip) -> Result<String> {
    let found = await_superseded(trip, "follows").await?;
    let commands = Vec::from_iter(found.iter().filter_map(|one| one["remedy"].as_array()).flatten());
    ensure!(commands.len() == 1, "{found:#?}");
    Ok(commands[0]["command"]
        .as_str()
        .and_then(|line| line.strip_prefix("kagami "))
        .context("no command")?
        .to_owned())
}

async fn follow(trip: &Trip, dry_run: &str) -> Result<()> {
    trip.succeed(dry_run).await?;
    trip.succeed(&dry_run.replace("--dry-run", "--yes")).await.map(drop)
}

async fn await_same(source: &Side, copy: &Side, topic: &str) -> Result<()> {
    caught_up(&mut source.client(), &mut copy.client(), topic, 1, LIMIT).await?;
    let (wanted, found) = (source.records(topic, 0, 0).await?, copy.records(topic, 0, 0).await?);
    ensure!(found == wanted, "{found:?} instead of {wanted:?}");
    Ok(())
}

async fn a_third_site_follows_production_from_kafka_and_back_by_its_advice(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let (cluster, _) =
        mirroring::start(ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000")).await?;
    let rome = Side::new(&cluster.bootstrap());
    trip.name_cluster("rome", &rome.bootstrap)?;
    let (orders, audit) = (trip.topic("orders", 1, &[]).await?, trip.topic("audit", 1, &[]).await?);
    for (mirror, topic) in [("follows", orders), ("stays", audit)] {
        trip.paris.write(topic, 0, "old", 3).await?;
        trip.succeed(&format!(
            "mirror create --cluster rome --mirror {mirror} --source paris --topic {topic}"
        ))
        .await?;
    }
    trip.mirror().await?;
    trip.leave().await?;
    for topic in [orders, audit] {
        trip.berlin.write(topic, 0, "new", 2).await?;
    }
    follow(&trip, &advice(&trip).await?.replace("NAME", "berlin")).await?;
    await_same(&trip.berlin, &rome, orders).await?;
    await_superseded(&trip, "stays").await?;
    let refusal = trip.refused("mirror switchover --cluster rome --mirror stays --from paris --yes").await?;
    ensure!(refusal.contains("another cluster has taken over"), "{refusal}");

    trip.fail_back("").await?;
    let home = trip.sites.kagami(GO_HOME).await?;
    ensure!(home.contains("mirror 'follows' at") && !home.contains("mirror 'stays'"), "{home}");
    follow(&trip, &advice(&trip).await?).await?;
    for topic in [orders, audit] {
        trip.paris.write(topic, 0, "home", 1).await?;
        await_same(&trip.paris, &rome, topic).await?;
    }
    trip.succeed("status --cluster rome --wait").await.map(drop)
}

async fn two_mirrors_of_one_kafka_leave_and_go_home_apart(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let (shop, pay) = (trip.topic("shop", 1, &[]).await?, trip.topic("pay", 1, &[]).await?);
    for (mirror, topic) in [("shop", shop), ("pay", pay)] {
        trip.paris.write(topic, 0, "old", 3).await?;
        trip.succeed(&format!(
            "mirror create --cluster berlin --mirror {mirror} --source paris --topic '{topic}.*'"
        ))
        .await?;
        await_same(&trip.paris, &trip.berlin, topic).await?;
    }
    trip.succeed(&format!("{FAIL_OVER} --mirror pay --fence-source")).await?;
    trip.paris.await_configs(pay, &FENCE).await?;
    trip.paris.write(shop, 0, "still", 1).await?;
    let left = trip.succeed(&format!("{LEAVE} --mirror shop")).await?;
    for topic in [shop, pay] {
        trip.berlin.write(topic, 0, "new", 2).await?;
    }

    let refusal = trip.refused(&format!("{FAIL_BACK} --mirror shop --topic '{shop}|{pay}'")).await?;
    ensure!(refusal.contains("belongs to mirror 'pay'"), "{refusal}");
    let failback =
        left["next"][0].as_str().and_then(|line| line.strip_prefix("kagami ")).context("no advice")?;
    let pushed = trip.succeed(&format!("{failback} --yes")).await?;
    ensure!(pushed["pushing"] == 1, "{pushed}");
    trip.succeed(&format!("{GO_HOME} --mirror shop")).await?;
    trip.paris.await_configs(pay, &FENCE).await?;
    trip.berlin.write(pay, 0, "still", 1).await?;
    trip.succeed("status --cluster berlin --wait").await?;

    trip.fail_back("--mirror pay").await?;
    trip.succeed(&format!("{GO_HOME} --mirror pay")).await?;
    for (mirror, old) in [("shop", shop), ("pay", pay)] {
        for topic in [old, trip.topic(&format!("{mirror}-late"), 1, &[]).await?] {
            trip.paris.write(topic, 0, "home", 1).await?;
            let rows = trip.await_state(topic, "MIRRORING").await?;
            ensure!(rows[0]["mirror"] == mirror, "{rows:?}");
            await_same(&trip.paris, &trip.berlin, topic).await?;
        }
    }
    Ok(())
}

async fn two_mirrors_of_one_kafka_fail_over_and_back_with_one_command_each_way(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let (pay, shop) = (trip.topic("pay", 1, &[]).await?, trip.topic("shop", 1, &[]).await?);
    for (mirror, topic) in [("pay", pay), ("shop", shop)] {
        trip.paris.write(topic, 0, "old", 3).await?;
        trip.succeed(&format!("mirror create {mirror} --cluster berlin --source paris --topic {topic}"))
            .await?;
        await_same(&trip.paris, &trip.berlin, topic).await?;
    }
    let page = trip.sites.kagami(&format!("{FAIL_OVER} --source paris --fence-source")).await?;
    ensure!(page.contains("open it when `kagami status` shows the fence"), "{page}");
    for topic in [pay, shop] {
        // An application that is let in only now has lost the race at its first try.
        let fence = format!("A fence at paris refuses writes to {topic}");
        trip.sites.run_until("status --cluster berlin", |told| told.output.contains(&fence)).await?;
        let late = batch_of(BatchBuilder::new(), &["late".to_owned()]);
        let produced = trip.paris.client().produce(topic, 0, late).await?;
        ensure!(produced.error_code == ErrorCode::MessageTooLarge.code(), "{produced:?}");
        trip.berlin.write(topic, 0, "new", 2).await?;
    }

    let of_topic = trip.fail_back(&format!("--topic {shop} --dry-run")).await?;
    ensure!(of_topic["mirror"] == "shop", "{of_topic}");
    trip.succeed("mirror failback --cluster paris --from berlin --dry-run").await?;
    let pushed = trip.fail_back("").await?;
    json_schema::check("mirror failback", &pushed);
    for (place, topic) in [pay, shop].into_iter().enumerate() {
        ensure!(pushed["per_mirror"][place]["pushing"] == 1, "{pushed}");
        let home = pushed["next"][place].as_str().and_then(|line| line.strip_prefix("kagami "));
        trip.succeed(&format!("{} --yes", home.context("no advice")?)).await?;
        ensure!(trip.paris.write(topic, 0, "home", 1).await? == 5, "Kafka lacks records of {topic}");
    }
    Ok(())
}

async fn a_mirror_at_kafka_is_refused_also_in_a_dry_run(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    for flags in ["--dry-run", "--dry-run --force", ""] {
        let refusal = trip
            .refused(&format!("mirror create --cluster paris --mirror dr --source berlin {flags}"))
            .await?;
        ensure!(refusal.contains("paris is not a Kagami cluster"), "{refusal}");
    }
    std::fs::write(trip.sites.directory().join("mirrors.toml"), "[dr]\nsource = 'berlin'")?;
    trip.refused("mirror apply --cluster paris -f mirrors.toml --dry-run --force").await.map(drop)
}
