//! `kagami restore` with its defaults. One Kafka is the source and the target. It lets everybody into a topic without
//! ACLs, as MSK does. Each case has its own topics, and its own `kagami backup run`.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use common::process::clock::{Clock as _, SystemClock};
use common::security::acl::{Acl, Operation, Pattern, Resource};
use common::words::rfc3339;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DescribeConfigsRequest,
    DescribeShareGroupOffsetsRequest, GroupId, IncrementalAlterConfigsRequest, OffsetFetchRequest,
};
use protocol::{ApiRequest, ErrorCode, Response};
use serde_json::Value;

use super::relay::{Relay, Server};
use super::{Case, LIMIT, committed, report, run_cases};
use crate::acls;
use crate::client::{Client, text, topic_name};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::interop::note;
use crate::interop::round_trip::Side;
use crate::secured::{Protocol, SecuredKafka, SecuredSpec};
use crate::sites::{Running, Sites};
use crate::transactional::{Producer, Version};

const GROUP_RESOURCE: i8 = 32;
const ISOLATION: (&str, &str) = ("share.isolation.level", "read_committed");
const SCREEN_LINES: usize = 24;

struct Scene {
    secured: SecuredKafka,
    /// For a user without a name.
    kafka: Side,
}

/// A backup of the topics with one prefix.
struct Machine {
    sites: Sites,
    run: String,
    restore: String,
}

pub async fn run() -> Result<()> {
    let spec = SecuredSpec::new(0, 1)
        .with_authorizer()
        .with("allow.everyone.if.no.acl.found", "true")
        .with("auto.create.topics.enable", "false")
        .with("log.cleaner.backoff.ms", "200")
        .with("log.initial.task.delay.ms", "0");
    let secured = SecuredKafka::start(spec).await?;
    let scene = Scene { kafka: Side::new(&secured.bootstrap(Protocol::Plaintext)), secured };
    let cases: [Case<'_>; 10] = [
        ("closed", Box::pin(scene.a_topic_is_closed_before_its_first_record())),
        ("other-name", Box::pin(scene.a_user_whom_the_acls_would_lock_out_changes_nothing())),
        ("costly", Box::pin(scene.only_a_topic_with_costly_gaps_shifts())),
        ("open-transaction", Box::pin(scene.a_group_gets_no_offset_whose_results_the_point_lacks())),
        // Redpanda has no share groups, so this case comes before theirs.
        ("redpanda-source", Box::pin(scene.the_topics_of_redpanda_finish())),
        ("groups", Box::pin(scene.share_groups_and_configs_return_and_a_deleted_group_does_not())),
        ("fixed-policy", Box::pin(scene.a_target_that_compacts_at_once_gets_each_key_at_its_offset())),
        ("at", Box::pin(scene.a_time_chooses_the_point_and_the_result_fits_on_a_screen())),
        ("rehearsal", Box::pin(scene.a_receipt_counts_only_while_the_target_has_all_of_the_point())),
        // This case must be the last, because it leaves Kafka's quota in debt.
        ("quota", Box::pin(scene.the_plan_spends_little_of_the_quota_for_partitions())),
    ];
    run_cases(cases).await
}

impl Machine {
    async fn back_up(&self) -> Result<()> {
        self.sites.kagami(&format!("{} --once", self.run)).await.map(drop)
    }

    async fn start(&self) -> Result<Running> {
        let flags = "--every 2s --override remote.log.restore.window.ms=3600000";
        let mut running = self.sites.spawn(&format!("{} {flags}", self.run))?;
        running.await_text("The backup has caught up").await?;
        Ok(running)
    }

    async fn restore(&self, flags: &str, code: i32) -> Result<Value> {
        report(&self.sites, &format!("{} {flags}", self.restore), code).await
    }

    /// Waits until the newest point began after this call, and some seconds more.
    async fn await_point(&self, later_ms: i64) -> Result<()> {
        let time = rfc3339(SystemClock::new().now_ms() + later_ms);
        eventually("a new point", LIMIT, || async {
            let (_, told) = self.sites.json("backup list store").await?;
            let newest = told["points"].as_array().and_then(|all| all.last()?["time"].as_str());
            Ok((newest > Some(&time)).then_some(()))
        })
        .await
    }
}

fn has(told: &Value, words: &str) -> Result<()> {
    ensure!(told.to_string().contains(words), "no {words:?} in {told:#}");
    Ok(())
}

async fn sees(mut client: Client, topic: &str) -> Result<bool> {
    let told = client.metadata(Some(topic)).await?;
    Ok(told.topics.iter().all(|it| it.error_code != ErrorCode::TopicAuthorizationFailed.code()))
}

impl Scene {
    /// `from` and `to` name Kafka.
    fn machine_between(&self, prefix: &str, from: &str, to: &str) -> Result<Machine> {
        let sites = Sites::without_clusters()?;
        fs::create_dir(sites.directory().join("store"))?;
        let run = format!("backup run --from {from} --to store --directory data --topic '{prefix}.*'");
        Ok(Machine { sites, run, restore: format!("restore --from store --to {to} --directory state --yes") })
    }

    fn machine(&self, prefix: &str) -> Result<Machine> {
        self.machine_between(prefix, &self.file_of("admin")?, &self.kafka.bootstrap)
    }

    fn file_of(&self, user: &str) -> Result<String> {
        self.file_for(Protocol::SaslPlaintext, user)
    }

    fn file_for(&self, protocol: Protocol, user: &str) -> Result<String> {
        let mut settings = self.secured.settings(protocol, user)?;
        settings.insert("bootstrap.servers".to_owned(), self.secured.bootstrap(protocol));
        Ok(self
            .secured
            .write_settings(&format!("{user}-{}.properties", protocol.name()), &settings)?
            .display()
            .to_string())
    }

    async fn create(&self, topic: &str, records: usize) -> Result<()> {
        self.kafka.client().create_topic(topic, 1, 1, &[]).await?;
        self.kafka.write(topic, 0, topic, records).await.map(drop)
    }

    async fn delete(&self, topics: &[&str]) -> Result<()> {
        for topic in topics {
            self.kafka.delete_topic(topic).await?;
            eventually("the deletion", LIMIT, || async {
                Ok(self.kafka.configs(topic).await.is_err().then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    async fn ask<R: ApiRequest>(&self, request: R) -> Result<R::Response> {
        acls::ask(&self.secured, "admin", request).await
    }

    async fn may_read(&self, user: &str, topic: &str) -> Result<bool> {
        sees(self.secured.client(Protocol::SaslPlaintext, user)?, topic).await
    }

    /// Backs up two topics of alice and an open one. Then Kafka loses them, with its ACLs.
    async fn lose_closed_topics(&self, prefix: &str, to: &str) -> Result<Machine> {
        let machine = self.machine_between(prefix, &self.file_of("admin")?, to)?;
        let topics = ["pay-salaries", "pay-taxes", "news"].map(|name| format!("{prefix}{name}"));
        for topic in &topics {
            self.create(topic, 100).await?;
        }
        let of_alice = Acl::allow("User:alice", Operation::Read, Resource::Topic(&format!("{prefix}pay-")));
        acls::set(&self.secured, &[Acl { pattern: Pattern::Prefixed, ..of_alice }]).await?;
        machine.back_up().await?;
        acls::set(&self.secured, &[]).await?;
        self.delete(&topics.each_ref().map(String::as_str)).await?;
        Ok(machine)
    }

    async fn a_topic_is_closed_before_its_first_record(&self) -> Result<()> {
        let machine = self.lose_closed_topics("a-", &self.file_of("bob")?).await?;
        let (salaries, faults, stray) = ("a-pay-salaries", machine.sites.faults(), "a-pay-stray");
        self.create(stray, 1).await?;
        let place = "restore.sent@a-pay-salaries-0";
        faults.hold(place)?;
        let running = machine.sites.spawn(&format!("{} --topic {salaries}", machine.restore))?;
        faults.reached(place).await.with_context(|| running.output() + &running.errors())?;
        let during = (sees(self.kafka.client(), salaries).await?, self.may_read("alice", salaries).await?);
        faults.release(place)?;
        note(&running.finish().await?.success("the urgent topic")?);
        ensure!(during == (false, true), "during the restore: {during:?}");
        ensure!(!self.may_read("bob", salaries).await?, "the restoring user has kept its ACL");

        // By now the first topic is hidden from the restoring user.
        let told = machine.restore("", 0).await?;
        ensure!(told["restore"]["skipped_topics"][0] == salaries, "{told:#}");
        let of_alice = |topic| Acl::allow("User:alice", Operation::Read, Resource::Topic(topic));
        acls::await_exactly(&self.secured, &[of_alice(salaries), of_alice("a-pay-taxes")]).await?;
        let as_alice = self.secured.client(Protocol::SaslPlaintext, "alice")?;
        ensure!(committed(as_alice, salaries, 0, 0).await?.len() == 100);
        for open in ["a-news", stray] {
            ensure!(self.may_read("bob", open).await?, "{open} is closed");
        }
        Ok(())
    }

    async fn a_user_whom_the_acls_would_lock_out_changes_nothing(&self) -> Result<()> {
        // Kafka's rule maps the certificate CN=bob to bob.
        let machine = self.lose_closed_topics("b-", &self.file_for(Protocol::Ssl, "bob")?).await?;
        has(&machine.restore("", 1).await?, "lock this user out")?;
        acls::await_exactly(&self.secured, &[]).await?;
        ensure!(self.kafka.configs("b-news").await.is_err(), "the refused command has created a topic");
        machine.restore("--no-acls", 0).await?;
        acls::await_exactly(&self.secured, &[]).await?;
        ensure!(self.kafka.end("b-pay-salaries", 0).await? == 100);
        Ok(())
    }

    async fn only_a_topic_with_costly_gaps_shifts(&self) -> Result<()> {
        let (machine, costly, cheap) = (self.machine("c-")?, "c-aborted", "c-orders");
        self.create(cheap, 170).await?;
        self.kafka.delete_records(cheap, 0, 50).await?;
        self.create(costly, 1).await?;
        let mut producer = Producer::start(&self.kafka, "writer", Version::Two, 600_000).await?;
        let aborted = vec![String::new(); 75_000];
        for _ in 0..100 {
            producer.send(costly, 0, &aborted).await?;
        }
        producer.end(false).await?;
        self.kafka.write(costly, 0, "last", 1).await?;
        let end = 7_500_003;
        eventually("the marker", LIMIT, || async {
            Ok((self.kafka.end(costly, 0).await? == end).then_some(()))
        })
        .await?;
        machine.back_up().await?;
        self.delete(&[cheap, costly]).await?;

        let told = machine.restore("", 1).await?;
        let command =
            told["next"][0].as_str().and_then(|it| it.strip_prefix("kagami ")).context("no command")?;
        ensure!(command.ends_with("--yes --shift-offsets c-aborted"), "{told:#}");
        ensure!(self.kafka.configs(cheap).await.is_err(), "the refused command has created a topic");
        machine.restore("--same-offsets --dry-run", 0).await?;
        let told = report(&machine.sites, command, 0).await?;
        let shifted = ["backup_start", "backup_end", "start", "end"].map(|key| told["ends"][0][key].as_i64());
        ensure!(shifted == [0, end, 0, 2].map(Some), "{told:#}");
        let stored = committed(self.kafka.client(), cheap, 0, 120).await?;
        ensure!(stored.first() == Some(&(120, "c-orders-120".to_owned())), "{stored:?}");
        Ok(())
    }

    async fn a_group_gets_no_offset_whose_results_the_point_lacks(&self) -> Result<()> {
        // A standby's mirror stops waiting for the results, and its points must be restored as safely.
        for (purpose, orders, invoices) in
            [("backup", "d-orders", "d-invoices"), ("standby", "e-orders", "e-invoices")]
        {
            let machine = self.machine(&orders[..2])?;
            let [billing, newcomer] =
                ["billing", "newcomer"].map(|group| GroupOffset { group, topic: orders });
            self.create(orders, 100).await?;
            self.create(invoices, 100).await?;
            billing.commit(&self.kafka, 100, -1).await?;
            let running = machine.start().await?;
            let file = machine.sites.directory().join("data/client.properties");
            let address = fs::read_to_string(&file)?;
            let address = address
                .lines()
                .find_map(|line| line.strip_prefix("bootstrap.servers="))
                .context("no address")?;
            let configs =
                format!("--config mirror.groups.wait.max.ms=1000 --config mirror.purpose={purpose}");
            let cluster = format!("--bootstrap-server {address} --command-config {}", file.display());
            machine.sites.kagami(&format!("mirror alter backup-run {cluster} {configs}")).await?;
            machine.await_point(0).await?;

            let mut producer = Producer::start(&self.kafka, purpose, Version::Two, 600_000).await?;
            producer.send(invoices, 0, &["open".to_owned()]).await?;
            self.kafka.write(orders, 0, "later", 100).await?;
            self.kafka.write(invoices, 0, "later", 100).await?;
            billing.commit(&self.kafka, 200, -1).await?;
            newcomer.commit(&self.kafka, 200, -1).await?;
            machine.await_point(10_000).await.with_context(|| running.output() + &running.errors())?;
            running.signal("KILL")?;
            running.finish().await?;
            producer.end(false).await?;
            self.delete(&[orders, invoices]).await?;

            fs::write(
                machine.sites.directory().join("window.properties"),
                "remote.log.restore.window.ms=3600000",
            )?;
            has(
                &machine.restore("--from window.properties", 0).await.context(purpose)?,
                "may delete this point",
            )?;
            let ends = [self.kafka.end(orders, 0).await?, self.kafka.end(invoices, 0).await?];
            let offsets = [self.offset_of(billing).await?, self.offset_of(newcomer).await?];
            ensure!(
                (ends, offsets) == ([200, 100], [100, 0]),
                "{purpose}: the ends {ends:?}, the groups {offsets:?}"
            );
        }
        Ok(())
    }

    /// A lowered offset has lost the metadata that `GroupOffset::read` expects.
    async fn offset_of(&self, of: GroupOffset<'_>) -> Result<i64> {
        let request = OffsetFetchRequest::default().with_group_id(GroupId(text(of.group))).with_topics(None);
        let told = of.ask(&self.kafka, request).await?;
        let topic = told.topics.iter().find(|it| it.name.as_str() == of.topic);
        Ok(topic.and_then(|it| it.partitions.first()).map_or(-1, |it| it.committed_offset))
    }

    async fn set_start_offset(&self, group: &str, topic: &str, offset: i64) -> Result<()> {
        let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(offset);
        let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic));
        let request = AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(group)));
        let request = request.with_topics(vec![topic.with_partitions(vec![partition])]);
        // A lookup makes Kafka create the topic of its coordinator.
        GroupOffset { group, topic: "unknown" }.read(&self.kafka).await?;
        eventually("the start offset", LIMIT, || async {
            let told = self.kafka.client().call_any(request.clone().into(), 0).await?;
            ensure!(self.start_offset(group).await? == Some(offset), "{told:?}");
            Ok(Some(()))
        })
        .await
    }

    async fn start_offset(&self, group: &str) -> Result<Option<i64>> {
        let asked = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text(group)));
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked.with_topics(None)]);
        let Response::DescribeShareGroupOffsets(told) =
            self.kafka.client().call_any(request.into(), 0).await?
        else {
            bail!("another answer");
        };
        let partitions = told.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
        Ok(partitions.map(|it| it.start_offset).find(|offset| *offset >= 0))
    }

    async fn set_isolation(&self, group: &str, value: Option<&str>) -> Result<()> {
        let config = AlterableConfig::default().with_name(text(ISOLATION.0)).with_value(value.map(text));
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP_RESOURCE)
            .with_resource_name(text(group));
        let resource = resource.with_configs(vec![config.with_config_operation(value.is_none().into())]);
        self.ask(IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await?;
        eventually("the group's config", LIMIT, || async {
            Ok((self.is_isolated(group).await? == value.is_some()).then_some(()))
        })
        .await
    }

    async fn is_isolated(&self, group: &str) -> Result<bool> {
        let resource = DescribeConfigsResource::default().with_resource_type(GROUP_RESOURCE);
        let resource = resource.with_resource_name(text(group)).with_configuration_keys(None);
        let told = self.ask(DescribeConfigsRequest::default().with_resources(vec![resource])).await?;
        let mut configs = told.results.iter().flat_map(|result| &result.configs);
        Ok(configs.any(|it| (&*it.name, it.value.as_deref()) == (ISOLATION.0, Some(ISOLATION.1))))
    }

    async fn delete_groups(&self, groups: &[&str]) -> Result<()> {
        let names = groups.iter().map(|group| GroupId(text(group))).collect();
        let told = self.ask(DeleteGroupsRequest::default().with_groups_names(names)).await?;
        ensure!(told.results.iter().all(|result| result.error_code == 0), "{told:?}");
        Ok(())
    }

    async fn share_groups_and_configs_return_and_a_deleted_group_does_not(&self) -> Result<()> {
        let (machine, jobs, gone) = (self.machine("f-")?, "f-jobs", "f-gone");
        let (former, reader) =
            (GroupOffset { group: "former", topic: jobs }, GroupOffset { group: "reader", topic: gone });
        self.create(jobs, 100).await?;
        self.create(gone, 10).await?;
        former.commit(&self.kafka, 100, -1).await?;
        reader.commit(&self.kafka, 4, -1).await?;
        self.set_start_offset("workers", jobs, 40).await?;
        self.set_start_offset("retired", jobs, 100).await?;
        self.set_isolation("workers", Some(ISOLATION.1)).await?;
        machine.back_up().await?;
        self.delete_groups(&["former", "retired"]).await?;
        machine.back_up().await?;
        self.delete(&[gone]).await?;
        machine.sites.json(&format!("{} --once", machine.run)).await?;
        self.delete_groups(&["workers"]).await?;
        self.set_isolation("workers", None).await?;
        self.delete(&[jobs]).await?;

        let relay = Relay::start(&self.kafka.bootstrap, Server::Redpanda).await?;
        let line = format!("restore --from store --to {} --topic {jobs} --dry-run", relay.address);
        has(&report(&machine.sites, &line, 1).await?["restore"]["losses"], "workers: it is a share group")?;

        let told = machine.restore(&format!("--topic {jobs} --topic {gone}"), 0).await?;
        let found = (
            self.start_offset("workers").await?,
            self.start_offset("retired").await?,
            self.is_isolated("workers").await?,
        );
        ensure!(found == (Some(40), None, true), "{found:?}: {told:#}");
        has(&told["account"], "group_configs")?;
        ensure!(
            former.read(&self.kafka).await?.0 == -1 && told["restore"]["deleted_groups"][0] == "former",
            "{told:#}"
        );
        reader.becomes(&self.kafka, 4).await
    }

    async fn the_topics_of_redpanda_finish(&self) -> Result<()> {
        let relay = Relay::start(&self.kafka.bootstrap, Server::Redpanda).await?;
        let machine = self.machine_between("g-", &relay.address, &self.kafka.bootstrap)?;
        self.create("g-plain", 3).await?;
        self.kafka.client().create_topic("g-table", 1, 1, &[("cleanup.policy", "compact")]).await?;
        self.kafka.write_keys("g-table", 0, &[("ada", Some("London")), ("grace", None)]).await?;
        machine.back_up().await?;
        self.delete(&["g-plain", "g-table"]).await?;
        let told = machine.restore("", 0).await?;
        ensure!(!told["account"].to_string().contains("left_to_operator"), "{told:#}");
        self.kafka
            .await_configs(
                "g-table",
                &[("cleanup.policy", "compact"), ("delete.retention.ms", "9223372036854")],
            )
            .await
    }

    async fn a_target_that_compacts_at_once_gets_each_key_at_its_offset(&self) -> Result<()> {
        let relay = Relay::start(&self.kafka.bootstrap, Server::MskServerless).await?;
        let (machine, table) =
            (self.machine_between("h-", &self.file_of("admin")?, &relay.address)?, "h-table");
        self.create(table, 7).await?;
        self.kafka.delete_records(table, 0, 7).await?;
        self.kafka.set_configs(table, &[("cleanup.policy", Some("compact"))]).await?;
        let keys = [("ada", Some("Paris")), ("grace", Some("Arlington")), ("ada", Some("London"))];
        self.kafka.write_keys(table, 0, &keys).await?;
        machine.back_up().await?;
        self.delete(&[table]).await?;
        // The markers of the gap and the records get a segment each, and the next marker lets Kafka clean them.
        let eager =
            [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01"), ("segment.ms", "1")];
        self.kafka.client().create_topic(table, 1, 1, &eager).await?;
        let told = machine.restore("", 0).await?;
        let found = committed(self.kafka.client(), table, 0, 8).await?;
        ensure!(
            found == [(8, "Arlington".to_owned()), (9, "London".to_owned())] && told["compared"] == true,
            "{found:?}"
        );
        Ok(())
    }

    async fn a_time_chooses_the_point_and_the_result_fits_on_a_screen(&self) -> Result<()> {
        let (machine, topic, early) = (self.machine("i-")?, "i-orders", rfc3339(SystemClock::new().now_ms()));
        self.create(topic, 3).await?;
        machine.back_up().await?;
        let time = rfc3339(SystemClock::new().now_ms());
        self.kafka.write(topic, 0, "later", 2).await?;
        // The next run has another owner.
        fs::remove_dir_all(machine.sites.directory().join("data"))?;
        machine.back_up().await?;
        self.delete(&[topic]).await?;
        has(&machine.restore(&format!("--at {early}"), 1).await?, "no restore point is from")?;
        let (_, listed) = machine.sites.json(&format!("backup list store --at {time}")).await?;
        ensure!(listed["topics"][0]["offsets"] == 3, "{listed:#}");

        let told = machine.sites.kagami(&format!("{} --at {time}", machine.restore)).await?;
        note(&told);
        ensure!(self.kafka.end(topic, 0).await? == 3, "{told}");
        ensure!(
            told.contains("\nKafka has everything up to ") && told.lines().count() <= SCREEN_LINES,
            "{told}"
        );
        ensure!(["Strimzi", "Streams", "its old copy"].iter().all(|word| !told.contains(word)), "{told}");
        Ok(())
    }

    async fn a_receipt_counts_only_while_the_target_has_all_of_the_point(&self) -> Result<()> {
        let (machine, topic) = (self.machine("j-")?, "j-orders");
        self.create(topic, 100).await?;
        machine.back_up().await?;
        let time = rfc3339(SystemClock::new().now_ms());
        self.kafka.write(topic, 0, "later", 50).await?;
        machine.back_up().await?;
        self.delete(&[topic]).await?;
        machine.restore(&format!("--at {time}"), 0).await?;
        has(&machine.restore("--accept-loss", 1).await?, "left from a rehearsal")?;
        self.delete(&[topic]).await?;
        machine.restore("", 0).await?;
        ensure!(machine.restore("", 0).await?["restore"]["skipped_topics"][0] == topic);
        self.kafka.delete_records(topic, 0, 150).await?;
        has(&machine.restore("--accept-loss", 1).await?, "left from a rehearsal")
    }

    async fn the_plan_spends_little_of_the_quota_for_partitions(&self) -> Result<()> {
        let relay = Relay::start(&self.kafka.bootstrap, Server::Kafka).await?;
        let machine = self.machine_between("k-", &self.file_of("admin")?, &relay.address)?;
        let topics = Vec::from_iter((0..8).map(|number| format!("k-{number}")));
        for topic in &topics {
            self.kafka.client().create_topic(topic, 4, 1, &[]).await?;
            self.kafka.write(topic, 0, "value", 1).await?;
        }
        machine.back_up().await?;
        self.delete(&Vec::from_iter(topics.iter().map(String::as_str))).await?;
        acls::kagami(&self.secured, "quota set --user ANONYMOUS --config controller_mutation_rate=1").await?;
        machine.restore("--dry-run", 0).await?;
        let validated = relay.state().validated_partitions;
        ensure!(validated <= 3, "the plan has validated {validated} partitions");
        let began = tokio::time::Instant::now();
        machine.restore("", 0).await?;
        ensure!(began.elapsed() > Duration::from_secs(10), "Kafka has not throttled the creations");
        Ok(())
    }
}
