//! Each input is read as a source's listing of users, of ACLs for these users, of quotas, and of configs.

use bytes::Bytes;
use common::config::Properties;
use common::config::mirror::quotas::QuotaFilter;
use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::metadata::access::{AccessChanges, AccessGaps, MissingUser};
use common::metadata::image::ConfigMap;
use common::security::acl::{Acl, Operation, Policy, Resource};
use common::security::sasl::{Mechanism, ScramHash};
use kagami_mirror::compatibility::access::admission::Admission;
use kagami_mirror::compatibility::access::quotas::{Missed, SourceQuotas};
use kagami_mirror::compatibility::access::users::{self, Permissions, Topics};
use kagami_mirror::compatibility::access::{Here, reasons};
use kagami_mirror::compatibility::broker_settings::findings;
use kagami_mirror::compatibility::broker_settings::groups::Choice;
use kagami_mirror::compatibility::broker_settings::values::{self, Settings};
use kagami_mirror::reason::kafka_tools::KafkaTools;
use protocol::message::decode_response_body;
use protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use protocol::messages::{
    DescribeClientQuotasResponse, DescribeConfigsResponse, DescribeUserScramCredentialsResponse,
};
use protocol::{ApiKey, Response, encode_response};

use crate::fuzz::{Target, Trail, bound};
use kagami_tests::acls::listing;

const LISTINGS: [(ApiKey, i16); 4] = [
    (ApiKey::DescribeUserScramCredentials, 0),
    (ApiKey::DescribeAcls, 3),
    (ApiKey::DescribeClientQuotas, 1),
    (ApiKey::DescribeConfigs, 4),
];

pub struct SourceListings(QuotaFilter, Settings);

impl Default for SourceListings {
    fn default() -> SourceListings {
        let own = Settings::of_broker(&MetadataImage::default(), BrokerId(1), &Properties::new());
        SourceListings(QuotaFilter::parse("*").expect("a valid rule"), own)
    }
}

impl Target for SourceListings {
    fn seeds(&self) -> Vec<Vec<u8>> {
        let user = DescribeUserScramCredentialsResult::default()
            .with_user("a".into())
            .with_credential_infos(vec![CredentialInfo::default().with_mechanism(2)]);
        let entity = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
        let value = ValueData::default().with_key("consumer_byte_rate".into()).with_value(5.0);
        let quota = EntryData::default().with_entity(vec![entity]).with_values(vec![value]);
        let configs = [("listeners", "A://h:1,SSL://h:2"), ("listener.security.protocol.map", "A:SASL_SSL")];
        let configs = configs.map(|(key, value)| {
            DescribeConfigsResourceResult::default().with_name(key.into()).with_value(Some(value.into()))
        });
        let broker = DescribeConfigsResult::default().with_configs(configs.into());
        let config = |key: &'static str, source: i8| {
            DescribeConfigsResourceResult::default()
                .with_name(key.into())
                .with_value(Some("2".into()))
                .with_config_source(source)
        };
        let configs = vec![config("log.retention.hours", 4), config("share.delivery.count.limit", 8)];
        let described = DescribeConfigsResult::default().with_resource_name("g".into()).with_configs(configs);
        let answers: [Response; 4] = [
            DescribeUserScramCredentialsResponse::default().with_results(vec![user]).into(),
            listing(&[Acl::allow("User:a", Operation::Read, Resource::Topic("orders"))]).into(),
            DescribeClientQuotasResponse::default().with_entries(Some(vec![quota])).into(),
            DescribeConfigsResponse::default().with_results(vec![described, broker]).into(),
        ];
        let seeds = answers
            .iter()
            .zip(LISTINGS)
            .map(|(answer, (key, version))| encode_response(answer, key, version));
        seeds.flatten().map(Vec::from).collect()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        bound(1 << 20, 1_024, input)
    }

    fn longest_input_bytes(&self) -> usize {
        400
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (image, tools) = (MetadataImage::default(), KafkaTools::default());
        let configs = ConfigMap::from([("mirror.sync.mode".to_owned(), "strict".to_owned())]);
        let here =
            Here { image: &image, mirror: "m", configs: &configs, offered: &Mechanism::ALL, tools: &tools };
        let (mut trail, mut gaps, mut quotas) = (Trail::default(), AccessGaps::default(), Vec::new());
        for (key, version) in LISTINGS {
            match trail.result(decode_response_body(key, version, Bytes::copy_from_slice(input))) {
                Some(Response::DescribeUserScramCredentials(answer)) => {
                    gaps.users = users::compare(&answer, here)
                }
                Some(Response::DescribeAcls(answer)) => {
                    let topics = Topics::from(["orders".into()]);
                    let user =
                        MissingUser { name: "a".into(), hashes: vec![ScramHash::Sha512], is_needed: true };
                    gaps.users.missing.push(user);
                    gaps.users =
                        users::judge(gaps.users.clone(), Some(Permissions::of(&answer, &topics, true)));
                }
                Some(Response::DescribeClientQuotas(answer)) => {
                    let source = SourceQuotas::of(&answer);
                    quotas = source.changes(here, (&self.0, &Policy::default()), &mut Missed::new(), (0, 0));
                    gaps.quotas = source.gaps(here);
                }
                Some(Response::DescribeConfigs(answer)) => {
                    answer.results.iter().for_each(|result| drop(Admission::of_described(&result.configs)));
                    if let Some(result) = answer.results.first() {
                        gaps.settings.brokers = values::gaps(&result.configs, &self.1);
                    }
                    Choice::of(&["g"].into(), &gaps.settings).note(&answer, &configs, &mut gaps.settings);
                }
                _ => continue,
            }
            trail.accept();
        }
        let mut found = reasons(&gaps, here);
        found.extend(findings::of_broker(&gaps.settings, &self.1, &configs));
        found.extend(findings::of_groups(&gaps.settings, &image, &configs));
        trail.size(found.len() + quotas.len());
        assert!(found.iter().all(|reason| !reason.detail.contains(char::is_control)), "{found:?}");
        assert!(quotas.iter().all(|quota| quota.entity.ip.is_none()), "{quotas:?}");
        // The metadata log must be able to hold whatever a source says.
        let changes = AccessChanges { gaps: Some(gaps), quotas };
        assert_eq!(AccessChanges::from_bytes(&changes.to_bytes()), Some(changes));
        trail
    }
}
