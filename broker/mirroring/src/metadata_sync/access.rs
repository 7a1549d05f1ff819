//! The sync job that reads the source's users, quotas, features and broker settings (a *survey*), to find what its
//! applications would lack here after a failover (the *gaps*). It also copies quotas (ADR 93).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::config::Properties;
use common::config::mirror::acls::{MirrorAcls, source_allows_everyone};
use common::config::mirror::quotas::QuotaFilter;
use common::config::mirror::users::is_copied;
use common::ids::{BrokerId, MetadataOffset};
use common::metadata::MetadataImage;
use common::metadata::access::{AccessChanges, AccessGaps, Hidden};
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::security::acl::Policy;
use kagami_mirror::compatibility::access::admission::Admission;
use kagami_mirror::compatibility::access::quotas::{Missed, SourceQuotas};
use kagami_mirror::compatibility::access::siblings::Siblings;
use kagami_mirror::compatibility::access::users::Topics;
use kagami_mirror::compatibility::access::{listeners, rules};
use kagami_mirror::compatibility::broker_settings::groups::EditedGroups;
use kagami_mirror::compatibility::broker_settings::values::Settings;
use parking_lot::Mutex;
use protocol::ApiKey;
use protocol::proto::controller::{ProposeMirrorRequest, propose_mirror_request as wire};
use tokio::time::Instant;
use tracing::{info, warn};

use super::checked::Checked;
use super::last_success::LastSuccess;
use super::remarks::Remarks;
use super::runner::SyncJob;
use super::topics::mirrored;
use crate::context::MirrorDeps;
use crate::source::access::{self as ask, ClusterOperations, Sides, Standby};
use crate::source::{SourceClient, broker_settings};
use crate::state::SourceFailure;

/// Users and quotas change seldom, so the pause between two surveys is so many refresh intervals.
pub const REFRESHES_IN_A_PAUSE: u32 = 3;
/// Features and broker settings are asked for after so many pauses.
const PAUSES_FOR_FEATURES: u32 = 4;
/// A listing that fails so often at a source that answers counts as one that the source cannot give.
const MOST_FAILURES: u32 = 3;
const SHORT_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub struct Report {
    /// `None`: this broker has not surveyed the source yet, so the gaps in the metadata are the newest.
    pub gaps: Option<Arc<AccessGaps>>,
    /// The topics of the newest survey.
    pub checked: Checked,
    /// The beginning of the newest try that has ended.
    pub tried: Option<Instant>,
    pub surveyed: LastSuccess,
    /// An application's password could change at the source without the mirror noticing.
    pub has_separate_passwords: bool,
    /// The source's `allow.everyone.if.no.acl.found`. `None`: it is not known.
    pub source_allows_everyone: Option<bool>,
    /// How often a switchover has asked for a survey.
    pub hurried: usize,
    pub edited_groups: EditedGroups,
}

pub struct AccessSync {
    /// The job has a connection of its own, so that a failed listing does not count as a silent source.
    pub client: SourceClient,
    pub deps: MirrorDeps,
    pub broker: BrokerId,
    pub file: Arc<Properties>,
    /// Its image is replaced for each survey.
    pub standby: Standby,
    /// `None`: this cluster has no authorizer.
    pub policy: Option<Policy>,
    /// Of this broker.
    pub admission: Admission,
    /// `None`: the mirror copies no quotas.
    pub filter: Option<QuotaFilter>,
    /// Whether the readiness check waits for a survey after each new topic.
    pub is_awaited: bool,
    pub interval: Duration,
    pub report: Arc<Mutex<Report>>,
}

#[derive(Default)]
pub struct Memory {
    failures: u32,
    /// What the mirror's user might do on the source cluster at the last survey.
    operations: i32,
    features_asked: Option<Instant>,
    /// Of the source. It is read together with the features.
    admission: Admission,
    /// The SCRAM users of the source's own brokers, which this cluster does not need.
    users_of_brokers: BTreeSet<String>,
    missed: Missed,
    remarks: Remarks,
}

impl SyncJob for AccessSync {
    const NAME: &'static str = "users and quotas";
    type Memory = Memory;

    /// If the source is lost, the last survey still holds. Other jobs report that loss.
    async fn cycle(&self, memory: &mut Memory) -> Result<(), SourceFailure> {
        let (began, image) = (Instant::now(), self.deps.metadata.image());
        let checked = Checked::of(mirrored(&image, &self.client.mirror));
        let topics = Topics::from_iter(mirrored(&image, &self.client.mirror).map(|topic| topic.name.clone()));
        let standby = Standby { image, ..self.standby.clone() };
        let gaps =
            if topics.is_empty() { None } else { Box::pin(self.survey(standby, topics, memory)).await };
        let mut report = self.report.lock();
        report.tried = Some(began);
        if let Some(gaps) = gaps {
            report.surveyed = LastSuccess::now();
            (report.gaps, report.checked) = (Some(Arc::new(gaps)), checked);
        }
        Ok(())
    }

    fn urgent(&self) -> usize {
        self.report.lock().hurried
    }

    fn has_unchecked_topic(&self) -> bool {
        let report = self.report.lock();
        (self.is_awaited || report.gaps.is_none())
            && report.checked.lacks_a_topic(&self.deps.metadata.image(), &self.client.mirror)
    }

    fn source_fails(&self, _: &Memory) -> bool {
        self.client.trouble().is_some()
    }

    fn longest_pause(&self, memory: &Memory) -> Duration {
        let is_retry = (1..MOST_FAILURES).contains(&memory.failures) || self.source_fails(memory);
        if is_retry || self.has_unchecked_topic() { SHORT_PAUSE } else { Duration::MAX }
    }
}

impl AccessSync {
    /// `None`: the source has not answered.
    async fn survey(&self, mut standby: Standby, topics: Topics, memory: &mut Memory) -> Option<AccessGaps> {
        let (client, stored) = (&self.client, standby.image.access.gaps(&self.client.mirror));
        let source = client.metadata(Some(&[])).await.ok()?;
        let operations = Box::pin(ClusterOperations::ask(client)).await;
        // Before the users. A new user usually comes before its ACLs, and would otherwise look like one that is hidden.
        let listing = Box::pin(ask::acls(client, operations)).await;
        let users = Box::pin(ask::users(client, operations, &standby, topics.clone())).await;
        let quotas = Box::pin(ask::quotas(client, operations)).await;
        memory.failures = if users.is_ok() && quotas.is_ok() { 0 } else { memory.failures.saturating_add(1) };
        if (1..MOST_FAILURES).contains(&memory.failures) {
            return None;
        }
        let known = self.report.lock().gaps.clone();
        let mut gaps = AccessGaps::clone(known.as_ref().unwrap_or(&stored));
        let mut scram_users_of_source = None;
        match users.unwrap_or(Err(Hidden::Untold)) {
            Ok(users) => {
                // Each cluster has its own administrators and nodes.
                let privileged = standby.image.acls.privileged_users(self.policy.as_ref());
                // Another mirror that copies a password gives the evidence for it.
                let siblings = configs_of_copying_siblings(&standby.image, &client.mirror);
                self.report.lock().has_separate_passwords =
                    users.with_separate_passwords.iter().any(|user| {
                        !privileged.contains(user.as_str())
                            && !siblings.iter().any(|configs| is_copied(configs, user))
                    });
                (gaps.users, gaps.users_hidden) = (users.gaps, None);
                scram_users_of_source = Some(users.names);
            }
            Err(hidden) => gaps.users_hidden = Some(hidden),
        }
        match quotas.unwrap_or(Err(Hidden::Untold)) {
            Ok(quotas) => {
                self.copy(&quotas, &standby, memory).await;
                standby.image = self.deps.metadata.image();
                (gaps.quotas, gaps.quotas_hidden) = (quotas.gaps(standby.here()), None);
            }
            Err(hidden) => gaps.quotas_hidden = Some(hidden),
        }
        let has_other_permissions = std::mem::replace(&mut memory.operations, operations.0) != operations.0;
        let is_due = |at: Instant| at.elapsed() >= self.interval.saturating_mul(PAUSES_FOR_FEATURES);
        if has_other_permissions || memory.features_asked.is_none_or(is_due) {
            let (own, found) =
                (Settings::of_broker(&standby.image, self.broker, &self.file), &mut gaps.settings);
            let earlier = found.groups.clone();
            Box::pin(broker_settings::survey(client, operations, &source, &own, &standby.configs, found))
                .await;
            self.report.lock().edited_groups.hold_back(&earlier, &mut gaps.settings.groups);
            let (before, admission) = (&gaps.features, &mut memory.admission);
            let features =
                Box::pin(ask::features(client, operations, &source, &standby.offered, before, admission))
                    .await;
            (gaps.features, memory.features_asked) = (features, Some(Instant::now()));
            if let Some(own) = Box::pin(ask::own_gaps(client, operations, &standby.configs, &topics)).await {
                gaps.own = own;
            }
        }
        // A source that lacks the request can check permissions in another way.
        let lists_acls = client.serves(ApiKey::DescribeAcls).await == Ok(true);
        let has_authorizer = listing.as_ref().filter(|_| lists_acls).map(Option::is_some);
        let before = gaps.rules.take();
        gaps.rules = self
            .policy
            .as_ref()
            .map(|here| rules::surveyed(&memory.admission, has_authorizer, here, before.as_ref()));
        if let Some(listing) = listing {
            let (here, policy) = (self.admission.clone(), self.policy.clone());
            let sides =
                Sides { source: memory.admission.clone(), listing, scram_users_of_source, here, policy };
            if let Some(found) = Box::pin(ask::compare_clients(standby.clone(), topics, sides)).await {
                (gaps.clients, memory.users_of_brokers) = found;
            }
        }
        let is_of_brokers = |user: &str| memory.users_of_brokers.contains(user);
        gaps.users.missing.retain(|user| !is_of_brokers(&user.name));
        gaps.clients.retain(|gap| !gap.principal.strip_prefix("User:").is_some_and(is_of_brokers));
        if let Some(lacking) = listeners::gaps(&memory.admission, &self.admission) {
            gaps.features.listeners = lacking;
        }
        self.report.lock().source_allows_everyone =
            memory.admission.allows_everyone().or(source_allows_everyone(&standby.configs));
        let storable = gaps.storable_at(standby.image.metadata_level());
        if storable != *stored {
            self.propose(AccessChanges { gaps: Some(storable), quotas: Vec::new() }, memory).await;
        }
        memory.remarks.next_cycle();
        Some(gaps)
    }

    async fn copy(&self, source: &SourceQuotas, standby: &Standby, memory: &mut Memory) {
        let Some(filter) = &self.filter else { return };
        let Ok(delay_ms) = MirrorAcls::of(&standby.configs).map(|acls| acls.delete_delay_ms) else { return };
        let times = (self.deps.clock.steady_ms(), delay_ms);
        let policy = self.policy.clone().unwrap_or_default();
        let quotas = source.changes(standby.here(), (filter, &policy), &mut memory.missed, times);
        let changes = quotas.len();
        if changes > 0 && self.propose(AccessChanges { gaps: None, quotas }, memory).await {
            info!(mirror = %self.client.mirror, changes, "quotas follow the source");
        }
    }

    /// `false`: the controller has not stored all changes. The next survey proposes the rest again.
    async fn propose(&self, changes: AccessChanges, memory: &mut Memory) -> bool {
        let access =
            wire::Access { mirror: self.client.mirror.to_string(), changes: changes.to_bytes().into() };
        let request = ProposeMirrorRequest { access: Some(access), ..Default::default() };
        let why = match self.deps.controller.propose(request).await {
            Ok(answer) if answer.error_code == 0 => {
                self.deps
                    .metadata
                    .wait_for(MetadataOffset(answer.metadata_offset), super::APPLY_TIMEOUT)
                    .await;
                answer.results.into_iter().next().map(|result| result.error_message).unwrap_or_default()
            }
            Ok(answer) => format!("the controller answers with error {}", answer.error_code),
            Err(why) => why,
        };
        if !why.is_empty() && memory.remarks.is_new(&why) {
            warn!(mirror = %self.client.mirror, %why, "quotas, or the survey of the source, are not stored");
        }
        why.is_empty()
    }
}

fn configs_of_copying_siblings<'a>(image: &'a MetadataImage, mirror: &str) -> Vec<&'a Arc<ConfigMap>> {
    let siblings = Siblings::of(image, mirror, None);
    let copies =
        |name: &str| siblings.contains(name) && !siblings.has_stopped(name) && !image.is_paused(name);
    let names = image.mirrors.keys().filter(|name| copies(name));
    names.filter_map(|name| image.config(ConfigResourceType::Mirror, name)).collect()
}
