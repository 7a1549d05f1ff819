//! The questions that `init` asks Kafka. They change nothing, and a question without an answer stops nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli_support::admin::observe::now_ms;
use cli_support::admin::offsets::{EARLIEST, LATEST, offsets};
use cli_support::admin::text;
use cli_support::admin::topic_configs::TOPICS_IN_A_REQUEST;
use cli_support::failure::Failure;
use common::config::tiering::REMOTE_STORAGE_ENABLE;
use common::config::topic::copying::DescribedTopic;
use common::config::topic::validate_topic_config;
use common::config::{ConfigSource, Properties};
use common::metadata::record::ConfigResourceType;
use common::security::sasl::Mechanism;
use common::words::some_of;
use kagami_mirror::compatibility::access::admission::Admission;
use kagami_mirror::compatibility::access::mechanisms::mechanisms_for_clients;
use kagami_mirror::compatibility::older_clients::unserved;
use protocol::ApiKey;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::messages::{
    ApiVersionsRequest, BrokerId, DescribeClientQuotasRequest, DescribeConfigsRequest,
    DescribeLogDirsRequest, ListGroupsRequest, TopicName,
};

use super::listeners::Connections;
use super::proposal::Proposal;
use super::settings::{self, Configs};
use super::sizing::{HOUR_SECONDS, Log, Topic};
use crate::standby::file::Standby;
use crate::standby::kafka::{Entrance, Kafka};

const PATIENCE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct Survey {
    /// The largest come first.
    pub topics: Vec<Topic>,
    /// `None`: not known.
    pub users: Option<BTreeSet<String>>,
    pub lists_quotas: bool,
    /// Kafka has an authorizer, and may have super users.
    pub hides_super_users: bool,
    /// The broker settings that the standby takes over.
    pub settings: Configs,
    pub proposal: Proposal,
    pub connections: Connections,
    /// What Kafka has and the standby will lack, and what could not be checked. Each has a code for programs.
    pub limits: Vec<(&'static str, String)>,
}

impl Survey {
    pub async fn make(kafka: &mut Kafka, chosen: &BTreeSet<String>) -> Survey {
        let mut survey = Survey { users: kafka.users().await.ok(), ..Survey::default() };
        Box::pin(survey.add_access(kafka)).await;
        Box::pin(survey.add_broker_features(kafka)).await;
        Box::pin(survey.add_quotas(kafka)).await;
        Box::pin(survey.add_streams_groups(kafka)).await;
        Box::pin(survey.add_request_versions(kafka)).await;
        let storage = Box::pin(survey.add_topic_configs(kafka, chosen)).await;
        survey.topics = Box::pin(measure(kafka, chosen, &storage)).await;
        survey.topics.sort_by_cached_key(|topic| (std::cmp::Reverse(topic.bytes()), topic.name.clone()));
        survey
    }

    /// `file` is the rest of the standby's file.
    pub fn drop_refused_settings(&mut self, file: &str) {
        let accepts = |tried: &Configs| Standby::parse(&format!("{file}{}", settings::tables(tried))).is_ok();
        let refused = some_of(settings::drop_refused(&mut self.settings, accepts));
        if !refused.is_empty() {
            self.limit("broker_settings", format!("Kagami does not accept Kafka's values of these broker settings, so the file lacks them: {refused}."));
        }
    }

    fn limit(&mut self, code: &'static str, sentence: impl Into<String>) {
        self.limits.push((code, sentence.into()));
    }

    fn not_checked(&mut self, what: &str, why: impl std::fmt::Display) {
        self.limit("not_checked", format!("The command could not check {what}: {why}."));
    }

    async fn add_access(&mut self, kafka: &mut Kafka) {
        if [ApiKey::DescribeClientQuotas, ApiKey::DescribeCluster]
            .into_iter()
            .all(|key| kafka.session.lacks(key))
        {
            self.limit(
                "cannot_fence",
                "Kafka is older than 2.6, so Kagami can neither fence it nor fail back to it.",
            );
        }
        match kafka.acls().await {
            Ok(Some(_)) => self.hides_super_users = true,
            Ok(None) => self.limit(
                "no_authorizer",
                "Kafka checks no permissions, but the standby does. `kagami status` will print the ACLs that admit \
                 all clients.",
            ),
            Err(why) => self.not_checked("whether this user sees all topics", why),
        }
        match kafka.entrance().await {
            Ok(Entrance::Scram(_)) => {}
            Ok(Entrance::Anonymous) => self.limit(
                "no_scram",
                "Kafka accepts clients without credentials. At the standby, each application needs TLS and a SCRAM user, \
                 or a listener from [listeners] in the file.",
            ),
            Ok(Entrance::Other) => self.limit(
                "no_scram",
                "`connect` cannot create a SCRAM user for this listener of Kafka, so it will ask you for the mirror's \
                 client file. At the standby, each application needs a SCRAM user, or \
                 a table [authentication.*] in the file.",
            ),
            Err(why) => self.not_checked("whether Kafka offers SCRAM", why),
        }
    }

    async fn add_broker_features(&mut self, kafka: &mut Kafka) {
        let mut configs = match kafka.broker_configs().await {
            Ok(configs) => configs,
            Err(why) => {
                return self
                    .not_checked("Kafka's broker settings and listeners, so the file has none of them", why);
            }
        };
        self.hides_super_users &= Admission::of_described(&configs).hides_super_users();
        settings::rename_older_key(&mut configs);
        let set = Vec::from_iter(configs.into_iter().filter(|entry| {
            entry.config_source != ConfigSource::Default.code()
                || entry.value.as_ref().is_some_and(|value| settings::is_wider_default(&entry.name, value))
        }));
        // Kafka shows no value for a secret, or for a key of which only a synonym is set.
        let shown =
            set.iter().filter_map(|entry| Some((entry.name.to_string(), entry.value.as_ref()?.to_string())));
        let shown = Configs::from_iter(shown);
        self.settings = settings::to_carry(&shown);
        let shown = Properties::from_iter(shown);
        (self.proposal, self.connections) = (Proposal::of(&shown), Connections::of(&shown));
        self.limits.extend(self.connections.limits());
        let ways = Vec::from_iter(self.proposal.ways()).join(" and ");
        if !ways.is_empty() {
            self.limit("mechanism_missing", format!("Kafka accepts {ways}. For the standby to do so too, complete the tables at the file's end."));
        }
        let mut others = BTreeSet::from_iter(mechanisms_for_clients(&set));
        others.retain(|name| !name.is_empty() && Mechanism::parse(name).is_none());
        if !others.is_empty() {
            let names = some_of(others);
            self.limit("mechanism_missing", format!("Kafka offers {names}, which Kagami lacks. Give these clients a SCRAM user, or a certificate."));
        }
        if set.iter().any(|entry| entry.name.as_str() == "delegation.token.secret.key") {
            self.limit(
                "delegation_tokens",
                "Kagami has no delegation tokens. Give the clients that use one their own credentials.",
            );
        }
    }

    async fn add_request_versions(&mut self, kafka: &mut Kafka) {
        kafka.session.renew();
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("kagami"))
            .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
        let answer = kafka.session.call(request).await;
        match answer
            .and_then(|told| Failure::check("versions", told.error_code, None).map(|()| told.api_keys))
        {
            Ok(offered) => {
                let sentence = unserved(offered.iter().map(|api| (api.api_key, api.min_version)));
                self.limits.extend(sentence.map(|sentence| ("older_clients", sentence)));
            }
            Err(why) => self.not_checked("which request versions Kafka offers", why),
        }
    }

    async fn add_quotas(&mut self, kafka: &mut Kafka) {
        let answer = kafka.session.call(DescribeClientQuotasRequest::default()).await;
        let entries = match answer
            .and_then(|told| Failure::check("quotas", told.error_code, None).map(|()| told.entries))
        {
            Ok(entries) => entries.unwrap_or_default(),
            Err(why) => return self.not_checked("the quotas, so the mirror will not copy them", why),
        };
        self.lists_quotas = true;
        let defaults =
            entries.iter().filter(|entry| entry.entity.iter().all(|part| part.entity_name.is_none()));
        if defaults.flat_map(|entry| &entry.values).any(|quota| quota.key.as_str() == "consumer_byte_rate") {
            self.limit(
                "default_quota",
                "Kafka's default consumer_byte_rate also limits the mirror. If the copy falls behind, give the mirror's \
                 user its own quota at Kafka with `kagami quota set`.",
            );
        }
    }

    async fn add_streams_groups(&mut self, kafka: &mut Kafka) {
        kafka.session.renew();
        let (mut groups, mut trouble) = (BTreeSet::new(), None);
        for answer in kafka.session.call_each(&kafka.brokers(), &ListGroupsRequest::default(), PATIENCE).await
        {
            match answer
                .and_then(|(told, _)| Failure::check("groups", told.error_code, None).map(|()| told.groups))
            {
                Ok(listed) => {
                    let streams =
                        listed.iter().filter(|group| group.group_type.eq_ignore_ascii_case("streams"));
                    groups.extend(streams.map(|group| group.group_id.to_string()));
                }
                Err(why) => trouble = Some(why),
            }
        }
        if let Some(why) = trouble {
            self.not_checked("the groups of all brokers", why);
        }
        if !groups.is_empty() {
            let names = some_of(groups);
            self.limit("streams_groups", format!("Kagami has no streams groups. Run these applications with group.protocol=classic: {names}."));
        }
    }

    async fn add_topic_configs(
        &mut self,
        kafka: &mut Kafka,
        chosen: &BTreeSet<String>,
    ) -> BTreeMap<String, Storage> {
        let (mut storage, mut refused) = (BTreeMap::new(), BTreeSet::new());
        kafka.session.renew();
        for names in Vec::from_iter(chosen).chunks(TOPICS_IN_A_REQUEST) {
            let request = configs_request(names.iter().map(|name| name.as_str()));
            let Ok(answer) = kafka.session.call(request).await else { break };
            for result in answer.results.iter().filter(|result| result.error_code == 0) {
                let has = |key: &str, word: &str| {
                    result.configs.iter().any(|entry| {
                        entry.name.as_str() == key
                            && entry.value.as_ref().is_some_and(|value| value.contains(word))
                    })
                };
                let found = Storage {
                    is_compacted: has("cleanup.policy", "compact"),
                    is_tiered: has(REMOTE_STORAGE_ENABLE, "true"),
                };
                storage.insert(result.resource_name.to_string(), found);
                let own = DescribedTopic::of(result).own.into_iter();
                refused.extend(
                    own.filter(|(key, value)| validate_topic_config(key, value).is_err()).map(|(key, _)| key),
                );
            }
        }
        if !refused.is_empty() {
            self.limit("topic_configs", format!("Kagami does not support these topic configs or their values, so the copies will lack them: {}.", some_of(refused)));
        }
        let tiered = some_of(storage.iter().filter(|(_, found)| found.is_tiered).map(|(name, _)| name));
        if !tiered.is_empty() {
            self.not_checked(
                &format!("the size of {tiered}"),
                "Kafka does not report what is in its remote storage",
            );
        }
        let hidden = some_of(chosen.iter().filter(|name| !storage.contains_key(*name)));
        if !hidden.is_empty() {
            self.not_checked(&format!("the configs of {hidden}"), "Kafka does not show them to this user");
        }
        storage
    }
}

struct Storage {
    is_compacted: bool,
    is_tiered: bool,
}

fn configs_request<'a>(names: impl Iterator<Item = &'a str>) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ConfigResourceType::Topic.code())
        .with_configuration_keys(None);
    DescribeConfigsRequest::default()
        .with_resources(names.map(|name| resource.clone().with_resource_name(text(name))).collect())
}

async fn replica_sizes(kafka: &Kafka) -> BTreeMap<(BrokerId, TopicName, i32), u64> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let answers = kafka.session.call_each(&kafka.brokers(), &request, PATIENCE).await;
    let mut sizes = BTreeMap::new();
    for (broker, answer) in kafka.metadata.brokers.iter().zip(answers) {
        for topic in answer.iter().flat_map(|(told, _)| &told.results).flat_map(|directory| &directory.topics)
        {
            for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
                let replica = (broker.node_id, topic.name.clone(), log.partition_index);
                sizes.extend(u64::try_from(log.partition_size).map(|bytes| (replica, bytes)));
            }
        }
    }
    sizes
}

async fn measure(
    kafka: &mut Kafka,
    chosen: &BTreeSet<String>,
    storage: &BTreeMap<String, Storage>,
) -> Vec<Topic> {
    kafka.session.renew();
    let sizes = replica_sizes(kafka).await;
    let listed =
        kafka.metadata.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?, &topic.partitions)));
    let listed = BTreeMap::from_iter(listed.filter(|(name, _)| chosen.contains(name.as_str())));
    let names = listed.keys().copied().collect();
    let at = async |timestamp| {
        offsets(&kafka.session, &kafka.metadata, &names, timestamp).await.unwrap_or_default()
    };
    let hours_ago = |hours: i64| now_ms() - hours * 1_000 * HOUR_SECONDS as i64;
    // The ends come last, so that no other offset lies beyond them.
    let (starts, day, hour, ends) =
        (at(EARLIEST).await, at(hours_ago(24)).await, at(hours_ago(1)).await, at(LATEST).await);
    let mut topics = Vec::new();
    for (name, partitions) in listed {
        let found = storage.get(name.as_str());
        let log = |partition: &MetadataResponsePartition| {
            let key = (name.clone(), partition.partition_index);
            let [start, day_start, hour_start, end] =
                [&starts, &day, &hour, &ends].map(|told| told.get(&key).copied());
            let bytes = sizes.get(&(partition.leader_id, key.0, key.1)).copied();
            Log {
                bytes: bytes.filter(|_| !found.is_some_and(|found| found.is_tiered)),
                start,
                end,
                hour_start,
                day_start,
            }
        };
        let is_compacted = found.map(|found| found.is_compacted);
        topics.push(Topic {
            name: name.to_string(),
            logs: partitions.iter().map(log).collect(),
            is_compacted,
        });
    }
    topics
}
