//! A cluster is rebuilt from an old restore point of either site, while both sites still run (ADR 134).

use std::collections::BTreeMap;
use std::sync::Arc;

use common::metadata::operations::Kind;
use common::metadata::rebuilt::Rebuilt;
use common::metadata::roles::SiteRole;
use common::metadata::synchronous::{InSync, SyncMode, SyncRequest};
use common::metadata::{MetadataImage, MetadataRecord};
use controller::control::mirror::rebuilt::quiet;
use controller::control::mirror::topics::pause_and_drill::resume;
use kagami_mirror::sides::role::{self, asking};
use kagami_mirror::sides::source_fence::order;
use kagami_mirror::synchronous::claim::failover_claim;
use kagami_tests::client::text;
use protocol::mirror::AlterSiteRoleRequest;
use protocol::mirror::roles::RoleAction;
use uuid::Uuid;

use super::network::Link;
use super::site::{MIRROR, NAMES, Site, asker};
use super::{Checked, Mutation, World};

const CLAIMS_NOTHING: &str = "a rebuilt cluster contacts nobody and claims nothing before an operator's step";
/// The place of the rebuilt cluster among the sites. It has the cluster id of its original.
const REBUILT: usize = 2;

/// A standby becomes strict and in sync, and a site that has taken over orders a fence.
fn requests_to_source(site: &Site) -> Vec<MetadataRecord> {
    let copies = role::copies(&site.image, site.mirror);
    let topics =
        BTreeMap::from_iter(copies.filter_map(|topic| Some((topic.id, topic.mirror.as_ref()?.association))));
    if topics.is_empty() {
        let failover = site.half(Uuid::nil(), Kind::Failover, &site.failed_over(), true);
        return Vec::from_iter(order::given(&site.image, &failover, &|_, _| true));
    }
    let mode = SyncMode::Strict;
    let request = SyncRequest { mode, topics: topics.clone(), is_accepted: true, ..Default::default() };
    let in_sync = InSync { mode, topics, ..Default::default() };
    vec![
        MetadataRecord::SyncRequest { mirror: site.mirror.into(), request: Some(Arc::new(request)) },
        MetadataRecord::InSync { mirror: site.mirror.into(), in_sync: Some(Arc::new(in_sync)) },
    ]
}

impl World {
    /// A second ending of each seed. `at_rest` are the two sites before the first ending.
    pub(super) fn rebuild_beside(&mut self, at_rest: Vec<Site>) -> Checked {
        let (production, original) = (self.production, at_rest[self.random.below(2)].clone());
        let (name, episode) = (original.name, self.random.below(original.backups.len()));
        self.note(|| {
            format!("instead, {name} is rebuilt in {} from its point after episode {episode}", NAMES[REBUILT])
        });
        let point = original.backups[episode].clone();
        self.sites = at_rest;
        self.sites.push(original);
        self.late.clear();
        (self.is_exclusive, self.stays_open) = (true, Some(production));
        self.rebuild(point)?;
        self.settle(|world| world.require_only(production))?;
        if self.random.chance(500) {
            self.resume_rebuilt()?;
            self.settle(|world| world.require_only(production))?;
        }

        self.note(|| "the operator takes both other sites for lost".to_owned());
        self.set_link(Link::Cut);
        self.is_exclusive = false;
        if self.sites[REBUILT].copies().is_empty() {
            let request = AlterSiteRoleRequest {
                action: RoleAction::Overrule,
                mirror_name: text(MIRROR),
                ..Default::default()
            };
            self.act(
                REBUILT,
                "is unfenced by force",
                self.judge(REBUILT, &request, false).map(|it| it.records),
            )?;
        } else {
            self.fail_over(REBUILT)?;
            self.release_failover(REBUILT)?;
        }
        self.require_open(REBUILT)?;

        self.is_exclusive = true;
        self.rebuild(self.sites[REBUILT].image.clone())?;
        self.settle(|world| world.require_only(production))
    }

    fn rebuild(&mut self, point: MetadataImage) -> Checked {
        let (mutation, site) = (self.mutation, &mut self.sites[REBUILT]);
        let rebuilt = Arc::new(Rebuilt { point_offset: point.offset, ..Rebuilt::default() });
        site.go_on_from(point, false);
        let mut records = requests_to_source(site);
        records.extend(
            (mutation != Some(Mutation::RebuildLeavesNoMark)).then_some(MetadataRecord::Rebuilt { rebuilt }),
        );
        site.apply(records);
        let mut records = quiet(&site.image, 0);
        records.retain(|record| mutation.is_none_or(|mutation| !leaves_out(mutation, record)));
        site.apply(records);
        site.start();
        self.step(|| format!("{} starts after its rebuild", NAMES[REBUILT]))?;

        let (image, mirror) = (&self.sites[REBUILT].image, self.sites[REBUILT].mirror);
        let claim = failover_claim(image, mirror, |_| true);
        let faults = [
            (asking::is_due(image, mirror), "it tells its source of its role"),
            (image.operations.running().next().is_some(), "it goes on with a switchover"),
            (!image.fence_orders.is_empty(), "it would fence its source"),
            (claim.is_some_and(|claim| claim.nothing_lost), "its failover would report that nothing is lost"),
            (!image.synchronous.requests.is_empty(), "it would ask its source to wait"),
        ];
        faults.into_iter().try_for_each(|(is_so, what)| self.require(!is_so, CLAIMS_NOTHING, what))
    }

    fn resume_rebuilt(&mut self) -> Checked {
        let site = &self.sites[REBUILT];
        if !site.image.mirrors.contains_key(site.mirror) {
            return Ok(());
        }
        let forged = site.role().filter(|_| self.is(Mutation::ResumeAffirmsRole));
        let forged = forged.map(|role| SiteRole { is_affirmed: true, ..role.clone() }.record());
        let resumed = resume(&site.image, &asker("resume", Uuid::nil()), 0, site.mirror);
        self.act(
            REBUILT,
            "resumes its mirror",
            resumed.map(|records| records.into_iter().chain(forged).collect()),
        )?;
        let site = &self.sites[REBUILT];
        self.require(!asking::notifies(&site.image, site.mirror), CLAIMS_NOTHING, "it repeats an old notice")
    }
}

fn leaves_out(mutation: Mutation, record: &MetadataRecord) -> bool {
    use MetadataRecord as R;
    matches!(
        (mutation, record),
        (Mutation::RebuildPausesNothing, R::MirrorMode { .. })
            | (Mutation::RebuildKeepsOperations, R::MirrorOperation { .. })
            | (Mutation::RebuildKeepsProof, R::SyncRequest { .. } | R::InSync { .. })
            | (Mutation::RebuildKeepsFenceOrder, R::FenceOrder { .. })
            | (Mutation::RebuildKeepsEarlierStep, R::SiteRole { .. })
    )
}
