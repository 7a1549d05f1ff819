//! CheckMirrorSource: tries a source's connection, credentials and topics, so an operator finds mistakes early. Given
//! configs need the permission to create the mirror, and pass the same checks and host list (ADR 34).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::config::TopicConfig;
use common::config::mirror::synchronous::SyncSettings;
use common::config::mirror::topics::replication_factor;
use common::config::mirror::validate_mirror_configs;
use common::ids::TopicId;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::metadata::synchronous::SyncMode;
use common::mirror_state::REMOVED_SUFFIX;
use common::names::is_valid_topic_name;
use common::process::task::spawn_on;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use common::topic_patterns::TopicPatterns;
use kagami_mirror::compatibility::access::{offers_scram, users};
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::synchronous::step;
use protocol::mirror::check_mirror_source::{BrokerDisk, SourceSurvey, SurveyedTopic, TriedNode};
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::{CheckMirrorSourceRequest, CheckMirrorSourceResponse};
use protocol::rights::{Kind, Verb};
use protocol::{ErrorCode, StrBytes};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::list_source_topics::matching;
use super::{source_code, text};
use crate::api::BrokerContext;
use broker_coordinator::search;
use broker_log::Disk;
use broker_metadata::topic_config_sources;
use broker_mirroring::metadata_sync::acls::uncopied::{not_checked, source_has_acls};
use broker_mirroring::metadata_sync::{coverage, findings};
use broker_mirroring::source::access::{self, ClusterOperations, Standby};
use broker_mirroring::source::reassignments::count_staying_replicas;
use broker_mirroring::source::{SourceClient, SourceMetadata, SourceSettings, policy, start_survey, survey};
use broker_mirroring::state::{FailureKind, SourceFailure};
use broker_mirroring::subsystem::Mirroring;
use broker_mirroring::witness::setup;

/// For each step. It is long enough for the second bootstrap server, if the first bootstrap server hangs.
pub(super) const PATIENCE: Duration = Duration::from_secs(12);
/// Each check, and each plan with given configs, may hold many connections and large answers.
static TURNS: Semaphore = Semaphore::const_new(4);

type Refusal = (ErrorCode, String);

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: CheckMirrorSourceRequest,
) -> CheckMirrorSourceResponse {
    Box::pin(check(call, broker, request)).await.unwrap_or_else(|(code, why)| CheckMirrorSourceResponse {
        error_code: code.code(),
        error_message: Some(text(why)),
        ..Default::default()
    })
}

async fn check(
    call: &Call,
    broker: &BrokerContext,
    request: CheckMirrorSourceRequest,
) -> Result<CheckMirrorSourceResponse, Refusal> {
    let (mirroring, mirror) = (&broker.mirroring, request.mirror_name.as_str());
    let verb = if request.config.is_some() { Verb::Create } else { Verb::Alter };
    call.require(verb, Kind::Mirror, mirror).map_err(|denied| (denied.code(), denied.to_string()))?;
    let turn = take_turn().await?;
    let mirrors = mirroring.manager.mirrors();
    let stored = call.image.mirrors.contains_key(mirror).then(|| mirrors.settings_of(&call.image, mirror));
    // A key that is not given keeps its stored value.
    let filters = request.config.as_deref().map(|given| {
        let stored = call.image.config(ConfigResourceType::Mirror, mirror);
        let stored =
            stored.filter(|_| call.may_quietly(Operation::DescribeConfigs, Resource::Mirror(mirror)));
        stored
            .into_iter()
            .flat_map(|stored| (**stored).clone())
            .chain(values_of(given))
            .collect::<ConfigMap>()
    });
    let settings = match request.config {
        Some(configs) => given_settings(mirror, configs).await?,
        None => stored
            .clone()
            .ok_or_else(|| (ErrorCode::UnknownMirror, format!("there is no mirror '{mirror}'")))?,
    };
    let sync = match &filters {
        Some(values) => SyncSettings::from_values(values),
        None => SyncSettings::of(&call.image, mirror),
    };
    let is_given = filters.is_some();
    let sync_client =
        (sync.mode != SyncMode::Off).then(|| mirrors.trial_client(mirror, &call.image, settings.clone()));
    let names_users = call.sees(Resource::Cluster);
    let wanted = if request.with_survey {
        Some(Wanted {
            tiered_bytes: tiered_partition_bytes(call, broker),
            ..Wanted::of(&request.patterns, filters, names_users).await?
        })
    } else {
        None
    };
    let (login, servers) = (settings.login(), settings.bootstrap_servers.clone());
    let trial = try_source(mirroring.clone(), mirrors.trial_client(mirror, &call.image, settings), wanted);
    // On the mirrors' own runtime: a source that hangs must not hold up the work of this cluster.
    let tried = spawn_on(&mirroring.runtime, "mirror-check", async move { (trial.await, turn).0 }).await;
    let (mut response, listing) =
        tried.map_err(|_| (ErrorCode::UnknownServerError, "the check was given up".to_owned()))?;
    mirrors.note_check(mirror, servers, !response.nodes.is_empty());
    // Only after the source has accepted the login. Otherwise a client could guess the stored password here.
    response.has_same_login = !response.nodes.is_empty()
        && call.may_quietly(Operation::DescribeConfigs, Resource::Mirror(mirror))
        && stored.is_some_and(|stored| stored.login().is_same(&login));
    let surveyed = response.survey.iter_mut().flat_map(|survey| &mut survey.topics);
    for topic in surveyed.filter(|topic| topic.partitions >= 0) {
        let id = listing.topics.get(topic.name.as_str()).and_then(|there| listing.id_of(there));
        topic.obstacle = compare(call, mirror, id, topic).err().map(text);
    }
    if let Some(survey) = &mut response.survey {
        let new = survey.topics.iter().filter(|topic| !topic.exists_here);
        let at_source =
            new.filter_map(|topic| Some(listing.topics.get(topic.name.as_str())?.replication_factor()));
        let here = replication_factor(
            &call.image,
            &broker.config.current().properties,
            at_source.max().unwrap_or(0),
        );
        survey.replication_factor = here.unwrap_or(0);
    }
    if let Some(client) = sync_client.filter(|_| response.survey.is_some()) {
        // A topic that exists here may be on its way back, and is then still a copy at the source.
        let new = response.survey.iter().flat_map(|survey| &survey.topics).filter(|topic| !topic.exists_here);
        let ids =
            new.filter_map(|topic| Some((topic.name.as_str(), listing.topics.get(topic.name.as_str())?.id?)));
        let hold = step::trial(&sync, ids);
        if is_given || !hold.topics.is_empty() {
            let own = mirroring.clone();
            let asking = async move { setup::refusal(&own, &client, hold).await };
            if let Ok(Some(reason)) = spawn_on(&mirroring.runtime, "mirror-check", asking).await {
                return Err((ErrorCode::InvalidConfig, reason.to_string()));
            }
        }
    }
    if call.sees(Resource::Cluster) {
        response.disks = broker.replicas.log_manager().disks().iter().map(described).collect();
        let known = response.disks.iter().filter(|disk| disk.size_bytes > 0);
        let sums = known
            .map(|disk| (disk.size_bytes, disk.free_bytes))
            .reduce(|all, one| (all.0.saturating_add(one.0), all.1.saturating_add(one.1)));
        (response.disk_bytes, response.free_bytes) = sums.unwrap_or((-1, -1));
    }
    Ok(response)
}

/// Local retention, the object that is being uploaded, and the next one. A limit by time needs no room, because it
/// yields when the disk fills up. `None`: this broker uploads nothing.
fn tiered_partition_bytes(call: &Call, broker: &BrokerContext) -> Option<i64> {
    let (config, tiering) = (broker.config.current(), broker.replicas.tiering());
    tiering.objects.as_ref()?;
    let sources = topic_config_sources(&call.image, broker.mirroring.broker, &config.properties, "");
    let retained = TopicConfig::resolve(&sources).local_retention_bytes.max(0);
    Some(retained.saturating_add_unsigned(2 * tiering.object_bytes))
}

pub(super) async fn take_turn() -> Result<SemaphorePermit<'static>, Refusal> {
    let turn = timeout(PATIENCE, TURNS.acquire()).await.ok().and_then(Result::ok);
    turn.ok_or_else(|| (ErrorCode::RequestTimedOut, "this broker checks other sources; try again".to_owned()))
}

pub(super) async fn given_settings(
    mirror: &str,
    configs: Vec<MirrorConfig>,
) -> Result<SourceSettings, Refusal> {
    if !is_valid_topic_name(mirror) || mirror.ends_with(REMOVED_SUFFIX) {
        let why = format!("a mirror name is like a topic name, and does not end in '{REMOVED_SUFFIX}'");
        return Err((ErrorCode::InvalidMirrorName, why));
    }
    let values = values_of(&configs);
    // Some values are regular expressions.
    let read =
        search::bounded(move |_| validate_mirror_configs(&values).map(|()| SourceSettings::of(&values)));
    read.await.ok_or_else(too_slow)?.map_err(|error| (ErrorCode::InvalidConfig, error.to_string()))
}

fn values_of(configs: &[MirrorConfig]) -> ConfigMap {
    let pair =
        |config: &MirrorConfig| (config.name.to_string(), config.value.as_deref().unwrap_or("").to_owned());
    configs.iter().map(pair).collect()
}

fn too_slow() -> Refusal {
    (ErrorCode::InvalidRequest, "the patterns need too much time".to_owned())
}

struct Wanted {
    patterns: TopicPatterns,
    /// The patterns that can be names. A source tells of a missing right only if it is asked for the name.
    names: Vec<Arc<str>>,
    /// The configs that choose topics and ACLs. `None`: they do not change, so `status` tells their gaps.
    filters: Option<ConfigMap>,
    /// The client may learn which users this cluster has.
    names_users: bool,
    /// What a partition of a tiered copy needs on a disk.
    tiered_bytes: Option<i64>,
}

impl Wanted {
    async fn of(
        patterns: &[StrBytes],
        filters: Option<ConfigMap>,
        names_users: bool,
    ) -> Result<Wanted, Refusal> {
        let patterns: Vec<String> = patterns.iter().map(ToString::to_string).collect();
        let names =
            patterns.iter().filter(|name| is_valid_topic_name(name)).map(|name| Arc::from(&**name)).collect();
        let read = search::bounded(move |_| TopicPatterns::new(&patterns)).await.ok_or_else(too_slow)?;
        Ok(Wanted {
            patterns: read.map_err(|error| (ErrorCode::InvalidRequest, error.to_string()))?,
            names,
            filters,
            names_users,
            tiered_bytes: None,
        })
    }

    fn among(self, listing: &SourceMetadata, has_time: &dyn Fn() -> bool) -> Vec<Arc<str>> {
        let found = matching(listing, &self.patterns, has_time);
        let mut names: BTreeSet<Arc<str>> = found.iter().map(|topic| topic.name.as_str().into()).collect();
        // A dot in a name may have been meant for any letter.
        let fits = |pattern: &str, name: &str| {
            pattern.len() == name.len() && pattern.bytes().zip(name.bytes()).all(|(a, b)| a == b || a == b'.')
        };
        let asked = self.names.into_iter().take_while(|_| has_time());
        names.extend(asked.filter(|pattern| !found.iter().any(|topic| fits(pattern, &topic.name))));
        names.into_iter().collect()
    }
}

async fn try_source(
    mirroring: Arc<Mirroring>,
    client: SourceClient,
    wanted: Option<Wanted>,
) -> (CheckMirrorSourceResponse, SourceMetadata) {
    let mut response = CheckMirrorSourceResponse { broker_id: mirroring.broker.0, ..Default::default() };
    let late = |_| SourceFailure::CouldNotAsk(format!("no answer within {} s", PATIENCE.as_secs()));
    let steps = async {
        let found = timeout(PATIENCE, survey::first_contact(&client)).await.map_err(late)??;
        response.nodes = survey::try_nodes(&client, &found).await;
        let Some(wanted) = wanted else { return Ok(found) };
        let surveying = survey_topics(&mirroring, &client, &response.nodes, wanted);
        let (survey, listing) = timeout(PATIENCE, surveying).await.map_err(late)??;
        response.survey = Some(survey);
        Ok(listing)
    };
    let listing = steps.await.unwrap_or_else(|failure: SourceFailure| {
        let is = |kind| matches!(&failure, SourceFailure::Failed(reason) if reason.kind == kind);
        response.is_own_cluster = is(FailureKind::OwnCluster);
        response.has_authentication_failed = is(FailureKind::Authentication);
        response.source_error_code = source_code(&failure).code();
        response.source_error_message = Some(text(failure.to_string()));
        SourceMetadata::default()
    });
    (response, listing)
}

async fn survey_topics(
    mirroring: &Mirroring,
    client: &SourceClient,
    nodes: &[TriedNode],
    wanted: Wanted,
) -> Result<(SourceSurvey, SourceMetadata), SourceFailure> {
    let listing = client.metadata(None).await?;
    let (image, mirror) = (mirroring.cache.image(), client.mirror.clone());
    let of_acls =
        wanted.filters.as_ref().and_then(|filters| mirroring.manager.mirrors().acl_obstacle(filters));
    let (given, known, tiered_bytes) = (wanted.filters.clone(), image.clone(), wanted.tiered_bytes);
    let standby = given
        .clone()
        .filter(|_| wanted.names_users)
        .map(|configs| mirroring.manager.mirrors().standby(client, image.clone(), Arc::new(configs)));
    let chosen = search::bounded(move |has_time| {
        let gaps =
            wanted.filters.as_ref().map(|filters| coverage::of_patterns(&image, &mirror, filters, &listing));
        let own = wanted.filters.iter().flat_map(|filters| coverage::left_out(filters, &listing));
        let left_out = Vec::from_iter(own.map(text));
        (wanted.among(&listing, has_time), findings::bounded(gaps.unwrap_or_default()), left_out, listing)
    });
    let (names, mut gaps, left_out, mut listing) =
        chosen.await.ok_or_else(|| SourceFailure::CouldNotAsk(too_slow().1))?;
    Box::pin(count_staying_replicas(client, &mut listing, names.clone())).await;
    let mut survey = survey::survey(client, nodes, &names, &*mirroring.clock).await?;
    let counting =
        start_survey::count_from_start(client, &known, given.as_ref(), &listing, &mut survey.topics);
    gaps.extend(timeout(PATIENCE / 4, Box::pin(counting)).await.ok().flatten());
    if let Some(bytes) = tiered_bytes {
        // A compacted topic makes no first upload.
        let asking = Box::pin(policy::uncompacted(client, &names));
        let uncompacted = timeout(PATIENCE / 4, asking).await.unwrap_or_default();
        for topic in survey.topics.iter_mut().filter(|topic| uncompacted.contains(topic.name.as_str())) {
            topic.tiered_partition_bytes = bytes;
        }
    }
    if of_acls.is_some() {
        match timeout(PATIENCE / 4, source_has_acls(client)).await {
            Ok(Ok(has_acls)) => gaps.extend(of_acls.filter(|_| has_acls)),
            _ => gaps.push(not_checked()),
        }
    }
    if let Some(standby) = standby.filter(|standby| offers_scram(&standby.offered) && !names.is_empty()) {
        let operations = ClusterOperations(survey.cluster_operations);
        let asking = Box::pin(missing_users(client, operations, &standby, &names));
        gaps.extend(timeout(PATIENCE / 4, asking).await.ok().flatten());
    }
    let sentence =
        |gap: &Reason| gap.topic.as_ref().map_or(gap.to_string(), |topic| format!("{topic}: {gap}"));
    survey.gaps = gaps.iter().map(sentence).map(text).collect();
    survey.left_out = left_out;
    Ok((survey, listing))
}

/// What the readiness check would fail for. It tells the rest as soon as the mirror exists.
async fn missing_users(
    client: &SourceClient,
    operations: ClusterOperations,
    standby: &Standby,
    topics: &[Arc<str>],
) -> Option<Reason> {
    let gaps =
        access::users(client, operations, standby, topics.iter().cloned().collect()).await.ok()?.ok()?.gaps;
    users::reasons(&gaps, standby.here()).into_iter().find(|reason| reason.code == ReasonCode::UsersMissing)
}

/// Notes what this cluster has under the topic's name. The error is why the topic cannot be added.
fn compare(call: &Call, mirror: &str, id: Option<TopicId>, topic: &mut SurveyedTopic) -> Result<(), String> {
    if !call.may_quietly(Operation::AlterConfigs, Resource::Topic(&topic.name)) {
        return Err("you lack the permission ALTER_CONFIGS on this topic name in this cluster".to_owned());
    }
    let id = id.ok_or("the source is just making it")?;
    let Some(here) = call.image.topic(topic.name.as_str()) else { return Ok(()) };
    let copied_by = here.mirror.as_ref().filter(|copy| !copy.removed).map(|copy| &*copy.mirror);
    (topic.exists_here, topic.is_writable_here) = (true, copied_by.is_none());
    match copied_by {
        _ if here.id != id => Err("the name exists here with another id".to_owned()),
        Some(other) if other != mirror => Err("another mirror copies it".to_owned()),
        _ => Ok(()),
    }
}

fn described(disk: &Disk) -> BrokerDisk {
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    let path = disk.directories.first().map(|directory| directory.path().display().to_string());
    BrokerDisk {
        path: path.unwrap_or_default().into(),
        size_bytes: number(disk.size_bytes),
        free_bytes: number(disk.room.free_bytes),
        new_logs: number(disk.room.new_logs),
    }
}
