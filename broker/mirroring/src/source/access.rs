//! Asks what the source offers to its applications: users, quotas, SASL mechanisms, streams groups and delegation
//! tokens. What this cluster lacks of these is reported, because applications would miss it after a failover (ADR 93).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::config::ConfigSource;
use common::config::mirror::acls::MirrorAcls;
use common::metadata::MetadataImage;
use common::metadata::access::{ClientGap, FeatureGaps, Hidden, OwnGaps, UserGaps};
use common::metadata::image::ConfigMap;
use common::process::concurrent::spawn_blocking;
use common::security::acl::{Acl, Filter, Operation, Policy, wire};
use common::security::sasl::Mechanism;
use futures::{StreamExt, stream};
use kagami_mirror::compatibility::access::admission::Admission;
use kagami_mirror::compatibility::access::clients::{Comparison, Side, indexed, scram_users};
use kagami_mirror::compatibility::access::mechanisms::mechanisms_for_clients;
use kagami_mirror::compatibility::access::quotas::{self, SourceQuotas};
use kagami_mirror::compatibility::access::users::{self, Permissions, Topics};
use kagami_mirror::compatibility::access::{Here, NAMED, counted, own, shown};
use kagami_mirror::reason::kafka_tools::KafkaTools;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::{
    DescribeAclsResponse, DescribeDelegationTokenRequest, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse, ListGroupsRequest,
};
use protocol::{ApiKey, ApiRequest, ErrorCode, StrBytes};
use tokio::time::{Instant, timeout_at};

use super::broker_settings::describe_broker;
use super::client::{SourceClient, unexpected};
use super::metadata::{self, SourceMetadata};
use super::{sight, survey};
use crate::state::SourceFailure;

/// For all questions about features together. They only lead to warnings.
const PATIENCE: Duration = Duration::from_secs(5);
const AT_ONCE: usize = 16;
const FIRST_WITH_GROUP_TYPES: i16 = 5;
const MOST_MECHANISMS: usize = 16;

/// The outer error: the source has not answered.
pub type Told<T> = Result<Result<T, Hidden>, SourceFailure>;

/// Owns what [`Here`] borrows.
#[derive(Clone)]
pub struct Standby {
    pub image: Arc<MetadataImage>,
    pub mirror: Arc<str>,
    pub configs: Arc<ConfigMap>,
    pub offered: Vec<Mechanism>,
    pub tools: KafkaTools,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_if_no_acl: bool,
}

impl Standby {
    pub fn here(&self) -> Here<'_> {
        let Standby { image, mirror, configs, offered, tools, .. } = self;
        Here { image, mirror, configs, offered, tools }
    }
}

/// What the mirror's user may do on the source cluster. A denied request would be a line in the source's audit log
/// after each survey, so the mirror does not send it.
#[derive(Clone, Copy)]
pub struct ClusterOperations(pub i32);

impl ClusterOperations {
    pub async fn ask(client: &SourceClient) -> ClusterOperations {
        ClusterOperations(sight::cluster_operations(client).await.unwrap_or(i32::MIN))
    }

    fn may(self, operation: Operation) -> bool {
        wire::allows(self.0, operation) != Some(false)
    }
}

async fn ask<R: ApiRequest>(
    client: &SourceClient,
    is_allowed: bool,
    request: R,
    error_code: fn(&R::Response) -> i16,
) -> Told<R::Response> {
    if !client.serves(R::KEY).await? {
        return Ok(Err(Hidden::Untold));
    }
    if !is_allowed {
        return Ok(Err(Hidden::Denied));
    }
    let (answer, _) = client.call(request.into()).await?;
    let answer = R::Response::try_from(answer).map_err(|_| unexpected(R::KEY.name()))?;
    match ErrorCode::from_peer(error_code(&answer)) {
        ErrorCode::None => Ok(Ok(answer)),
        ErrorCode::ClusterAuthorizationFailed => Ok(Err(Hidden::Denied)),
        ErrorCode::SecurityDisabled | ErrorCode::UnsupportedVersion => Ok(Err(Hidden::Untold)),
        error => Err(SourceFailure::CouldNotAsk(format!("{}: {}", R::KEY.name(), error.name()))),
    }
}

pub struct UserSurvey {
    pub gaps: UserGaps,
    pub with_separate_passwords: Vec<String>,
    /// Of all SCRAM users of the source.
    pub names: BTreeSet<String>,
}

async fn list_users(
    client: &SourceClient,
    operations: ClusterOperations,
) -> Told<DescribeUserScramCredentialsResponse> {
    let request = DescribeUserScramCredentialsRequest::default().with_users(None);
    ask(client, operations.may(Operation::Describe), request, |told| told.error_code).await
}

fn names_in(answer: &DescribeUserScramCredentialsResponse) -> BTreeSet<String> {
    answer
        .results
        .iter()
        .filter(|told| told.error_code == 0)
        .map(|told| told.user.as_str().to_owned())
        .collect()
}

/// Reads the source's ACLs only if a user is missing.
pub async fn users(
    client: &SourceClient,
    operations: ClusterOperations,
    standby: &Standby,
    topics: Topics,
) -> Told<UserSurvey> {
    let answer = match list_users(client, operations).await? {
        Ok(answer) => answer,
        Err(hidden) => return Ok(Err(hidden)),
    };
    let (gaps, names) = (users::compare(&answer, standby.here()), names_in(&answer));
    let with_separate_passwords = users::with_separate_passwords(&answer, standby.here());
    if gaps.missing.is_empty() {
        return Ok(Ok(UserSurvey { gaps, with_separate_passwords, names }));
    }
    let acls = ask(client, true, Filter::default().listing(), |told| told.error_code).await?.ok();
    let (is_kagami, allow_if_no_acl) = (client.serves(ApiKey::ListMirrors).await?, standby.allow_if_no_acl);
    // A long listing must not hold up the fetchers, which share these threads.
    let judging = spawn_blocking(move || {
        users::judge(gaps, acls.as_ref().map(|acls| Permissions::of(acls, &topics, allow_if_no_acl)))
    });
    let gaps = judging.await.map_err(|error| SourceFailure::CouldNotAsk(error.to_string()))?;
    let gaps = UserGaps { source_is_kagami: is_kagami && !gaps.missing.is_empty(), ..gaps };
    Ok(Ok(UserSurvey { gaps, with_separate_passwords, names }))
}

/// The outer `None`: the source has not listed its ACLs. The inner one: it has no authorizer.
pub async fn acls(
    client: &SourceClient,
    operations: ClusterOperations,
) -> Option<Option<DescribeAclsResponse>> {
    let request = Filter::default().listing();
    match ask(client, operations.may(Operation::Describe), request, |told| told.error_code).await.ok()? {
        Ok(listing) => Some(Some(listing)),
        Err(Hidden::Untold) => Some(None),
        Err(Hidden::Denied) => None,
    }
}

/// Both clusters, apart from what [`Standby`] has.
pub struct Sides {
    pub source: Admission,
    /// `None`: the source has no authorizer.
    pub listing: Option<DescribeAclsResponse>,
    /// `None`: the source has not listed them.
    pub scram_users_of_source: Option<BTreeSet<String>>,
    pub here: Admission,
    /// `None`: this cluster has no authorizer.
    pub policy: Option<Policy>,
}

/// Also gives the SCRAM users of the source's own brokers.
pub async fn compare_clients(
    standby: Standby,
    topics: Topics,
    sides: Sides,
) -> Option<(Vec<ClientGap>, BTreeSet<String>)> {
    // A long listing must not hold up the fetchers, which share these threads.
    let comparing = spawn_blocking(move || {
        let Sides { source, listing, scram_users_of_source, here, policy } = sides;
        let source = source.with_answers(&standby.configs);
        let acls = listing.map(|listing| indexed(wire::listed(&listing).flatten().map(|listed| listed.acl)));
        let (users_here, rules) = (scram_users(&standby.image), MirrorAcls::of(&standby.configs).ok());
        let is_copied = |acl: &Acl| {
            rules
                .as_ref()
                .zip(policy.as_ref())
                .is_some_and(|(rules, policy)| rules.include.admits(acl, policy))
        };
        let comparison = Comparison {
            from: Side {
                admission: &source,
                scram_users: scram_users_of_source.as_ref(),
                acls: acls.as_ref(),
            },
            to: Side {
                admission: &here,
                scram_users: Some(&users_here),
                acls: policy.is_some().then_some(&standby.image.acls),
            },
            topics: &topics,
            configs: &standby.configs,
            mirror_principal: &standby.tools.principal,
            is_carried: &is_copied,
        };
        let mut of_brokers = users::of_brokers(comparison.from, comparison.mirror_principal);
        // An application can share the brokers' user, so a known super user waits for the operator's decision.
        of_brokers.retain(|user| !source.is_super_user(user) || here.is_super_user(user));
        (comparison.gaps_of_standby(), of_brokers)
    });
    comparing.await.ok()
}

/// Whom the source admits, and its SCRAM users. What it has not told in time counts as hidden.
pub async fn admission(client: &SourceClient) -> (Admission, Option<BTreeSet<String>>) {
    let asking = async {
        let operations = ClusterOperations::ask(client).await;
        let users = list_users(client, operations).await.ok().and_then(Result::ok);
        let configs = match client.metadata(Some(&[])).await {
            Ok(source) if operations.may(Operation::DescribeConfigs) => broker_configs(client, &source).await,
            _ => None,
        };
        (configs.map(|set| Admission::of_described(&set)).unwrap_or_default(), users.as_ref().map(names_in))
    };
    timeout_at(Instant::now() + PATIENCE, Box::pin(asking)).await.unwrap_or_default()
}

pub async fn quotas(client: &SourceClient, operations: ClusterOperations) -> Told<SourceQuotas> {
    let request = quotas::request(&client.identity().own_cluster_id);
    let told =
        ask(client, operations.may(Operation::DescribeConfigs), request, |told| told.error_code).await?;
    Ok(told.map(|answer| SourceQuotas::of(&answer)))
}

/// `None`: the source has not answered.
pub async fn own_gaps(
    client: &SourceClient,
    operations: ClusterOperations,
    configs: &ConfigMap,
    topics: &Topics,
) -> Option<OwnGaps> {
    let is_kafka = !client.serves(ApiKey::ListMirrors).await.ok()?;
    let mut gaps =
        OwnGaps { is_too_old_to_fence: client.is_too_old_to_fence().await.ok()?, ..OwnGaps::default() };
    // A source without an authorizer needs no question for a topic that does not exist.
    let is_restricted = client.settings().login().is_secured() || !operations.may(Operation::ClusterAction);
    let examples = if is_restricted { own::examples(configs) } else { Vec::new() };
    let names = Vec::from_iter(topics.iter().filter(|_| is_kafka && is_restricted).chain(&examples).cloned());
    if names.is_empty() {
        return Some(gaps);
    }
    let request = metadata::request(Some(&names)).with_include_topic_authorized_operations(true);
    let asking = timeout_at(Instant::now() + PATIENCE, ask(client, true, request, |_| 0));
    let Ok(Ok(Ok(answer))) = asking.await else { return None };
    let (mut hidden, mut unfenceable) = (Topics::new(), Topics::new());
    for topic in &answer.topics {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        let may_fence =
            wire::allows(topic.topic_authorized_operations, Operation::AlterConfigs) != Some(false);
        match ErrorCode::from_peer(topic.error_code) {
            ErrorCode::TopicAuthorizationFailed => {
                hidden.extend(examples.iter().find(|one| ***one == *name).cloned())
            }
            ErrorCode::None if !may_fence => unfenceable.extend(topics.get(name).cloned()),
            _ => {}
        }
    }
    gaps.hidden_examples = hidden.into_iter().take(NAMED).collect();
    gaps.unfenceable_topics = unfenceable.into_iter().take(NAMED).collect();
    Some(gaps)
}

/// What a question leaves open stays as it is in `before`, and in `admission`.
pub async fn features(
    client: &SourceClient,
    operations: ClusterOperations,
    source: &SourceMetadata,
    offered: &[Mechanism],
    before: &FeatureGaps,
    admission: &mut Admission,
) -> FeatureGaps {
    let (deadline, mut gaps) = (Instant::now() + PATIENCE, before.clone());
    let mut mechanisms = BTreeSet::from_iter(client.sasl_mechanisms());
    let is_kafka = client.serves(ApiKey::ListMirrors).await != Ok(true);
    let may_read_configs = operations.may(Operation::DescribeConfigs);
    let configs = match may_read_configs {
        true => timeout_at(deadline, broker_configs(client, source)).await.ok().flatten(),
        false => None,
    };
    if let Some(configs) = &configs {
        *admission = Admission::of_described(configs);
        mechanisms.extend(mechanisms_for_clients(configs));
        gaps.issues_tokens = configs.iter().any(|entry| entry.name.as_str() == "delegation.token.secret.key");
    } else {
        mechanisms.extend(before.mechanisms.iter().filter(|_| may_read_configs).cloned());
        if is_kafka && let Ok(Some(issues)) = timeout_at(deadline, issues_tokens(client)).await {
            gaps.issues_tokens = issues;
        }
    }
    mechanisms.retain(|name| !name.is_empty() && !offered.iter().any(|own| own.name() == name.as_str()));
    gaps.mechanisms = mechanisms.iter().take(MOST_MECHANISMS).map(|name| shown(name)).collect();
    if is_kafka {
        let (groups, is_whole) = streams_groups(client, source, deadline).await;
        if is_whole || !groups.is_empty() {
            gaps.more_streams_groups = counted(groups.len().saturating_sub(NAMED));
            gaps.streams_groups = groups.into_iter().take(NAMED).collect();
        }
    }
    gaps
}

/// The configs that an operator has set at one broker.
async fn broker_configs(
    client: &SourceClient,
    source: &SourceMetadata,
) -> Option<Vec<DescribeConfigsResourceResult>> {
    use ConfigSource::{DynamicBroker, DynamicDefaultBroker, StaticBroker};
    let (_, result) = describe_broker(client, source).await.filter(|(_, result)| result.error_code == 0)?;
    let mut configs = result.configs;
    let set = [DynamicBroker, DynamicDefaultBroker, StaticBroker].map(|level| level.code());
    configs.retain(|entry| set.contains(&entry.config_source));
    Some(configs)
}

/// Asks for the tokens of nobody. A list of tokens would carry their secrets.
async fn issues_tokens(client: &SourceClient) -> Option<bool> {
    if !client.serves(ApiKey::DescribeDelegationToken).await.ok()? {
        return Some(false);
    }
    let request = DescribeDelegationTokenRequest::default().with_owners(Some(Vec::new()));
    let protocol::Response::DescribeDelegationToken(answer) = client.call(request.into()).await.ok()?.0
    else {
        return None;
    };
    match ErrorCode::from_peer(answer.error_code) {
        ErrorCode::None => Some(true),
        ErrorCode::DelegationTokenAuthDisabled => Some(false),
        _ => None,
    }
}

/// Those whose offsets the mirror is to copy, and whether all brokers have answered.
async fn streams_groups(
    client: &SourceClient,
    source: &SourceMetadata,
    deadline: Instant,
) -> (BTreeSet<String>, bool) {
    let addresses = Vec::from_iter(source.brokers.values().map(|(host, port)| format!("{host}:{port}")));
    let mut unanswered = addresses.len();
    let mut answers =
        stream::iter(addresses).map(|address| streams_groups_at(client, address)).buffer_unordered(AT_ONCE);
    let (settings, mut groups) = (client.settings(), BTreeSet::new());
    while let Ok(Some(told)) = timeout_at(deadline, answers.next()).await {
        unanswered -= usize::from(told.is_some());
        for id in told.unwrap_or_default() {
            if settings.groups.as_ref().is_none_or(|chosen| chosen.is_chosen(&id)) {
                groups.insert(shown(&id));
            }
        }
    }
    (groups, unanswered == 0)
}

async fn streams_groups_at(client: &SourceClient, address: String) -> Option<Vec<String>> {
    if client.version_at(&address, ApiKey::ListGroups).await.ok()?? < FIRST_WITH_GROUP_TYPES {
        return Some(Vec::new());
    }
    let request = ListGroupsRequest::default().with_types_filter(vec![StrBytes::from_static_str("streams")]);
    let answer = survey::ask(client, &address, request).await.filter(|answer| answer.error_code == 0)?;
    let streams = answer.groups.iter().filter(|group| group.group_type.eq_ignore_ascii_case("streams"));
    Some(streams.map(|group| group.group_id.as_str().to_owned()).collect())
}
