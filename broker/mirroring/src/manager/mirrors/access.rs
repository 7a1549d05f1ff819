//! Runs the job that reads the source's users, quotas and features (the *survey*), and reports what applications would
//! lack in this cluster after a failover (ADR 93).

use std::sync::Arc;
use std::time::Duration;

use common::config::mirror::quotas::QuotaFilter;
use common::metadata::MetadataImage;
use common::metadata::access::AccessGaps;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::process::task::spawn_on;
use kagami_mirror::compatibility::access::admission::Admission;
use kagami_mirror::compatibility::access::rules::Rules;
use kagami_mirror::compatibility::access::{listeners, offers_scram, reasons, reasons_after_failover};
use kagami_mirror::reason::evidence::Observation;
use kagami_mirror::reason::{Reason, ReasonCode};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tokio_util::sync::DropGuard;

use super::{Mirrors, SyncHandle};
use crate::metadata_sync::access::{AccessSync, REFRESHES_IN_A_PAUSE, Report};
use crate::metadata_sync::acls::uncopied::all_clients_refused;
use crate::metadata_sync::checked::Checked;
use crate::metadata_sync::runner::Runner;
use crate::metadata_sync::topics::mirrored;
use crate::source::SourceClient;
use crate::source::access::Standby;

/// A switchover accepts a survey of this age, and waits so long for a newer one.
const FRESH: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct AccessHandle {
    /// Other settings get a new job, and the report stays.
    pub(super) job: Option<DropGuard>,
    is_awaited: bool,
    pub(super) report: Arc<Mutex<Report>>,
    wake: Arc<Notify>,
}

impl AccessHandle {
    pub(super) fn observation(&self, refresh_interval: Duration) -> Observation {
        let report = self.report.lock();
        match &report.gaps {
            _ if !self.is_awaited => Observation::NotUsed,
            Some(gaps) if gaps.users_hidden.is_some() => Observation::Unavailable,
            _ => report.surveyed.observation(refresh_interval.saturating_mul(REFRESHES_IN_A_PAUSE)),
        }
    }

    pub(super) fn has_separate_passwords(&self) -> bool {
        self.report.lock().has_separate_passwords
    }

    /// `None`: the broker settings are known, and no new topic can lead to a finding that the check must wait for.
    pub(super) fn checked(&self) -> Option<Checked> {
        let report = self.report.lock();
        (self.is_awaited || report.gaps.is_none()).then(|| report.checked.clone())
    }
}

impl Mirrors {
    pub fn standby(
        &self,
        client: &SourceClient,
        image: Arc<MetadataImage>,
        configs: Arc<ConfigMap>,
    ) -> Standby {
        Standby {
            image,
            mirror: client.mirror.clone(),
            configs,
            offered: self.config.sasl_mechanisms.clone(),
            tools: client.settings().tools(),
            allow_if_no_acl: self.config.own_rights.as_ref().is_some_and(|own| own.policy.allow_if_no_acl),
        }
    }

    /// Starts the job, or tells it that the metadata has changed.
    pub(super) fn survey_access(&self, name: &Arc<str>, image: &MetadataImage, sync: &mut SyncHandle) {
        if sync.access.job.is_some() {
            return sync.access.wake.notify_one();
        }
        let has_source = image.mirrors.get(name).is_some_and(|mirror| mirror.source_cluster_id.is_some());
        let Some(configs) = image.config(ConfigResourceType::Mirror, name).filter(|_| has_source) else {
            return;
        };
        let (client, filter) = (self.own_client(name, image), QuotaFilter::of(configs));
        let (stop, access) = (sync.stop.child_token(), &mut sync.access);
        access.is_awaited = offers_scram(&self.config.sasl_mechanisms) || filter.is_some();
        // The last survey has left out the users that were excluded then.
        access.report.lock().checked = Checked::default();
        let interval = self.config.refresh_interval.saturating_mul(REFRESHES_IN_A_PAUSE);
        let job = AccessSync {
            standby: self.standby(&client, Arc::default(), configs.clone()),
            client,
            deps: self.deps.clone(),
            policy: self.config.own_rights.as_ref().map(|own| own.policy.clone()),
            admission: Admission::of_file(&self.config.file),
            filter,
            broker: self.config.broker,
            file: self.config.file.clone(),
            is_awaited: access.is_awaited,
            interval,
            report: access.report.clone(),
        };
        let runner = Runner { mirror: name.clone(), interval, wake: access.wake.clone(), stop: stop.clone() };
        spawn_on(&self.runtime, "mirror-access", runner.run(job));
        access.job = Some(stop.drop_guard());
    }

    /// For the mirror's coordinator. A pause, a drill and a failover end the job, so the stored gaps count then.
    pub fn access_reasons(
        &self,
        name: &str,
        image: &MetadataImage,
        may_describe_cluster: bool,
    ) -> Vec<Reason> {
        let surveyed = self
            .running
            .lock()
            .get(name)
            .and_then(|one| one.sync.as_ref()?.access.report.lock().gaps.clone());
        let gaps = surveyed.unwrap_or_else(|| image.access.gaps(name));
        if *gaps == AccessGaps::default() {
            return Vec::new();
        }
        let (Some(client), Some(configs)) =
            (self.start_client(name, image), image.config(ConfigResourceType::Mirror, name))
        else {
            return Vec::new();
        };
        let standby = self.standby(&client, Arc::new(image.clone()), configs.clone());
        let is_drill = image.mirrors.get(name).is_some_and(|mirror| mirror.mode.drill.is_some());
        let found = match is_drill || mirrored(image, name).next().is_some() {
            true => {
                let own = Admission::of_file(&self.config.file);
                let of_listeners = listeners::reasons(&gaps.features.listeners, &own, configs);
                [reasons(&gaps, standby.here()), of_listeners, self.rule_reasons(&gaps, &standby)].concat()
            }
            false => reasons_after_failover(&gaps, standby.here()),
        };
        let shown = |reason: Reason| match may_describe_cluster
            || reason.code == ReasonCode::NotChecked
            || reason.detail.is_empty()
        {
            true => reason,
            false => Reason::new(reason.code, "the details need DESCRIBE on the cluster"),
        };
        found.into_iter().map(shown).collect()
    }

    /// The present ACLs decide, so a doubt ends at once, and without the source.
    fn rule_reasons(
        &self,
        gaps: &AccessGaps,
        Standby { image, mirror, configs, .. }: &Standby,
    ) -> Vec<Reason> {
        let (Some(source), Some(own)) = (&gaps.rules, &self.config.own_rights) else { return Vec::new() };
        let topics = mirrored(image, mirror).map(|topic| topic.name.clone()).collect();
        let here = Rules { acls: &image.acls, policy: &own.policy, topics: &topics, configs };
        here.doubts(source).iter().map(|doubt| doubt.reason(mirror)).collect()
    }

    pub fn refusal_by_peers(&self, may_describe_cluster: bool) -> Option<Reason> {
        self.config.own_rights.as_ref()?.refusal(self.config.broker, may_describe_cluster)
    }

    /// The findings about users and ACLs that an unreachable source does not explain.
    pub fn lasting_access_findings(&self, name: &str, image: &MetadataImage) -> Vec<ReasonCode> {
        let refused = all_clients_refused(image, name, self.config.own_rights.as_deref());
        let reasons = self.access_reasons(name, image, false).into_iter().chain(refused);
        let mut codes = Vec::from_iter(reasons.map(|reason| reason.code));
        if let Some(sync) = self.running.lock().get(name).and_then(|one| one.sync.as_ref())
            && sync.checks_acls()
        {
            codes.extend(sync.acls_report.lock().last_answered.as_deref().unwrap_or(&[ReasonCode::NotKnown]));
        }
        codes
    }

    /// A user or a quota that the source has got since the last survey counts for a switchover too.
    pub async fn await_fresh_access(&self, name: &str) {
        let handles = self.running.lock().get(name).and_then(|one| {
            let access = &one.sync.as_ref()?.access;
            (access.job.is_some() && access.is_awaited).then(|| (access.report.clone(), access.wake.clone()))
        });
        let Some((report, wake)) = handles else { return };
        let began = Instant::now();
        let is_fresh = || report.lock().tried.is_some_and(|tried| tried + FRESH >= began);
        if !is_fresh() {
            report.lock().hurried += 1;
            wake.notify_one();
        }
        while !is_fresh() && began.elapsed() < FRESH {
            sleep(Duration::from_millis(10)).await;
        }
    }
}
