//! Topics that match the mirror's pattern, and are created while production changes sides.

use std::collections::BTreeSet;
use std::time::Duration;

use kagami_tests::client::{Client, topic_name};
use kagami_tests::eventually::eventually;
use protocol::ErrorCode;
use protocol::messages::DeleteTopicsRequest;
use serde_json::json;
use uuid::Uuid;

use super::changes::{cutting, operations};
use super::*;
use crate::support::{LIMIT, Wanted, batch};

const LEFT_BEHIND: &str = "left_behind";

fn texts<'a>(values: impl IntoIterator<Item = &'a Value>) -> BTreeSet<String> {
    values.into_iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn names<const N: usize>(names: [&str; N]) -> BTreeSet<String> {
    names.into_iter().map(str::to_owned).collect()
}

/// The topics of the findings with this code in a plan.
fn named_in(plan: &Value, code: &str) -> BTreeSet<String> {
    let findings = items(&plan["findings"]).iter().filter(|found| found["code"] == code);
    texts(findings.flat_map(|found| items(&found["topics"])))
}

/// Gives the answer of its leader to the first record.
async fn create_and_write(client: &Client, topic: &str) -> Result<ErrorCode> {
    use ErrorCode::{LeaderNotAvailable, NotLeaderOrFollower, UnknownTopicOrPartition};
    client.another().create_topic(topic, 1, 1, &[]).await?;
    eventually("the answer of a leader", LIMIT, || async {
        let produced = client.another().produce(topic, 0, batch(&["new"])).await?;
        let code = ErrorCode::from_peer(produced.error_code);
        Ok((!matches!(code, LeaderNotAvailable | NotLeaderOrFollower | UnknownTopicOrPartition))
            .then_some(code))
    })
    .await
}

impl Site {
    async fn copy_by_pattern(&mut self, via: Via, source: &Site) -> Result<()> {
        self.create(via, source, &[("mirror.topics.include", "orders.*")]).await?;
        self.side.await_partitions(MIRROR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
        self.shows(via, "off", &[]).await
    }

    /// The JSON of a command that must succeed.
    async fn succeed(&self, line: &str) -> Result<Value> {
        let (code, told) = self.command(&format!("mirror {line} --mirror {MIRROR}")).await?;
        ensure!(code == 0, "{line}: {told}");
        Ok(told)
    }

    /// This site is the copy. Gives the topics that have moved, and those that are named because they stay.
    async fn take_over_slowly(&self, via: Via, source: &Site) -> Result<[BTreeSet<String>; 2]> {
        if via == Via::Command {
            let told = self
                .succeed(&format!("switchover --from {} --max-pause 10m", source.side.bootstrap()))
                .await?;
            return Ok([texts(items(&told["topics"])), texts(items(&told["topics_that_stay"]))]);
        }
        let (line, id) = (operations(MIRROR), Uuid::new_v4());
        let at_source = json!({"kind": "switchover_source", "id": id, "duration_ms": 600_000});
        let (at_copy, at_source) = tokio::try_join!(
            Box::pin(self.api.operate(&line, json!({"kind": "switchover_copy", "id": id}), "done")),
            Box::pin(source.api.operate(&line, at_source, "done")),
        )?;
        Ok([texts(items(&at_copy["topics"])), named_in(&at_source["plan"], "topic_stays")])
    }

    /// Waits until the check at this site fails, or no longer fails, for a topic that was left behind.
    async fn tells_of_left_topic(&self, topic: Option<&str>) -> Result<()> {
        let is_told = |mirror: &Value| {
            let left = items(&mirror["reasons"])
                .iter()
                .find(|one| one["code"] == LEFT_BEHIND && one["fails"] == true);
            left.and_then(|one| one["topic"].as_str()) == topic
        };
        self.api.get_until(&format!("/v1/mirrors/{MIRROR}"), is_told).await.map(drop)
    }
}

#[tokio::test]
async fn a_switchover_takes_the_topics_that_are_created_meanwhile_and_names_one_that_is_too_late()
-> Result<()> {
    let told = same(async |Sites { via, paris, berlin }: &mut Sites| {
        let via = *via;
        berlin.copy_by_pattern(via, paris).await?;
        paris.prepare_reverse(via, berlin).await?;
        let (faults, client) = (paris.side.faults(1), paris.side.client.another());
        let moments = [
            ("switchover.before@Set", "orders-early", ErrorCode::None),
            ("switchover.before@Close", "orders-fenced", ErrorCode::NotEnoughReplicas),
            // berlin has taken over.
            ("switchover.before@Preparing", "orders-late", ErrorCode::NotEnoughReplicas),
        ];
        moments.iter().try_for_each(|(place, ..)| faults.hold(place))?;
        let applications = async {
            for (place, topic, expected) in moments {
                faults.reached(place).await?;
                let answer = create_and_write(&client, topic).await?;
                ensure!(answer == expected, "{topic} answers {answer:?}");
                faults.release(place)?;
            }
            Ok(())
        };
        let (told, ()) =
            tokio::try_join!(Box::pin(berlin.take_over_slowly(via, paris)), Box::pin(applications))?;

        for (topic, end) in [("orders-early", 2), ("orders-fenced", 1)] {
            berlin.side.write(topic, 0, batch(&["moved"])).await?;
            paris.side.await_end(topic, 0, end).await?;
        }
        paris.side.write("orders-late", 0, batch(&["stays"])).await?;
        paris.shows(via, "off", &[LEFT_BEHIND]).await?;
        berlin.tells_of_left_topic(Some("orders-late")).await?;
        paris.side.delete_topic("orders-late").await?;
        paris.shows(via, "off", &[]).await?;
        berlin.tells_of_left_topic(None).await?;
        Ok(told)
    })
    .await?;
    assert_eq!(told, [names([TOPIC, "orders-early", "orders-fenced"]), names(["orders-late"])]);
    Ok(())
}

#[tokio::test]
async fn a_strict_switchover_takes_topics_that_are_created_all_the_time() -> Result<()> {
    let created = Vec::from_iter((0..16).map(|number| format!("orders-{number}")));
    let told = same(async |Sites { via, paris, berlin }: &mut Sites| {
        let via = *via;
        let keys = [("mirror.topics.include", "orders.*"), ("mirror.sync.mode", "strict")];
        berlin.create(via, paris, &keys).await?;
        berlin.shows(via, "in_sync", &[]).await?;
        paris.prepare_reverse(via, berlin).await?;
        let (faults, place) = (paris.side.faults(1), "switchover.before@Close");
        // So no topic comes too late, however slow the machine is.
        faults.hold(place)?;
        let client = paris.side.client.another();
        let applications = async {
            let mut pace = tokio::time::interval(Duration::from_millis(200));
            for topic in &created {
                pace.tick().await;
                client.another().create_topic(topic, 1, 1, &[]).await?;
            }
            faults.reached(place).await?;
            faults.release(place)?;
            anyhow::Ok(())
        };
        let (told, ()) =
            tokio::try_join!(Box::pin(berlin.take_over_slowly(via, paris)), Box::pin(applications))?;

        paris.shows(via, "in_sync", &[]).await?;
        for topic in &created {
            berlin.side.write(topic, 0, batch(&["moved"])).await?;
            paris.side.await_end(topic, 0, 1).await?;
        }
        Ok(told)
    })
    .await?;
    assert_eq!(told, [created.into_iter().chain([TOPIC.to_owned()]).collect(), names([])]);
    Ok(())
}

#[tokio::test]
async fn a_failback_takes_the_new_topics_of_production_and_names_those_that_stay() -> Result<()> {
    let told = same(async |Sites { via, paris, berlin }: &mut Sites| {
        let via = *via;
        berlin.copy_by_pattern(via, paris).await?;
        berlin.carry_out(via, MIRROR, "failover --all", json!({"kind": "failover"})).await?;
        for (site, topic) in [(&*berlin, "orders-berlin"), (&*berlin, "other"), (&*paris, "orders-paris")] {
            ensure!(create_and_write(&site.side.client, topic).await? == ErrorCode::None);
        }
        for site in [&*berlin, &*paris] {
            ensure!(create_and_write(&site.side.client, "orders-twice").await? == ErrorCode::None);
        }

        paris.prepare_reverse(via, berlin).await?;
        let told = match via {
            Via::Command => {
                paris.succeed(&format!("failback --from {} --yes", berlin.side.bootstrap())).await?
            }
            Via::Http => paris.api.operate(&operations(MIRROR), cutting("failback"), "done").await?,
        };
        paris.side.await_end("orders-berlin", 0, 1).await?;

        // Each site has its own topic of one name. The advice is to delete that of the old site.
        assert_eq!(named_in(&told["plan"], "other_at_old_source"), names(["orders-twice"]));
        let tells_clash = |mirror: &Value| {
            let mut reasons = items(&mirror["reasons"]).iter();
            reasons.any(|one| one["code"] == "name_clash" && one["topic"] == "orders-twice")
        };
        berlin.api.get_until(&format!("/v1/mirrors/{MIRROR}"), tells_clash).await?;
        // The copy can take the name at once, so nothing waits until the name is gone.
        let deletion = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name("orders-twice")])
            .with_timeout_ms(10_000);
        paris.side.client.another().call_any(deletion.into(), 5).await?;
        paris.side.await_partitions(MIRROR, "orders-twice", 1, Wanted::State("MIRRORING")).await?;
        berlin.side.write("orders-twice", 0, batch(&["production"])).await?;
        paris.side.await_end("orders-twice", 0, 2).await?;

        paris.shows(via, "off", &[LEFT_BEHIND]).await?;
        berlin.tells_of_left_topic(Some("orders-paris")).await?;

        // An exclusion at one site is enough.
        let alter = json!({"kind": "alter", "configs": {"mirror.topics.exclude": "orders-paris"}});
        paris.carry_out(via, MIRROR, "alter --config mirror.topics.exclude=orders-paris", alter).await?;
        paris.shows(via, "off", &[]).await?;
        berlin.tells_of_left_topic(None).await?;
        Ok([texts(items(&told["topics"])), named_in(&told["plan"], "only_at_old_source")])
    })
    .await?;
    assert_eq!(told, [names([TOPIC, "orders-berlin"]), names(["orders-paris"])]);
    Ok(())
}
