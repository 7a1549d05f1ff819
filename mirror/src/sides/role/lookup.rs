//! PURE: finds the pair, and so the role, that a request from another cluster's mirror is about. The sites may use
//! different names for a pair, so the request's topics count too (rules.md#pairs-stay-apart).

use std::collections::BTreeSet;
use std::sync::Arc;

use common::config::mirror::topics::StandingPatterns;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::pairs::MirrorPair;
use common::metadata::roles::{Cause, FirstSource, Role, SiteRole};
use protocol::mirror::roles::AlterSiteRoleRequest;

use super::naming::Naming;
use super::{MOST_SAMPLES, last_mirror, mirrors_of, role_of, source_of, unstored};
use crate::sides::rebuilt::awaits_unfence;

pub struct AskedPair {
    /// If no role is stored, this is the role that a notice would replace.
    pub role: SiteRole,
    pub is_stored: bool,
    /// The mirror of this pair with which this cluster copies from the asker.
    pub partner: Option<Arc<str>>,
}

pub fn of_request(image: &MetadataImage, request: &AlterSiteRoleRequest) -> AskedPair {
    let samples =
        request.sample_topics.iter().take(MOST_SAMPLES).filter_map(|name| image.topic(name.as_str()));
    let samples = samples.map(|topic| &**topic).collect();
    let lookup = Lookup { image, request, asker: request.peer_cluster_id.as_str(), samples };
    if lookup.asker.is_empty() {
        return lookup.of_operator();
    }
    let local = lookup.mirror_of_topics().or_else(|| lookup.named_mirror());
    // The stored end and the topics disagree only while two pairs are merged. The name of the pair then decides.
    let parted = image.roles.named(&request.mirror_name).filter(|role| image.roles.is_merged(role));
    let found = [lookup.stored_for_asker(), local.and_then(|mirror| role_of(image, mirror)), parted]
        .into_iter()
        .flatten();
    let stored = (found.min_by_key(|role| *role.name != *request.mirror_name))
        .or_else(|| image.roles.begun_as(&request.mirror_name, lookup.first_source()))
        .or_else(|| lookup.owner_of_new_topics());
    let role = stored.cloned().unwrap_or_else(|| lookup.new_role(local));
    let own = role.pair.as_ref().and_then(|pair| pair.local.as_deref());
    let is_partner = |mirror: &&str| {
        lookup.copies_from_asker(mirror)
            && image.roles.of_local(mirror).is_none_or(|its| its.key() == role.key())
    };
    let partner = own.into_iter().chain(local).find(is_partner).map(Arc::from);
    AskedPair { role, is_stored: stored.is_some(), partner }
}

/// A request that this cluster makes itself on behalf of its copy has only one name.
pub(super) fn senders_mirror(request: &AlterSiteRoleRequest) -> &str {
    request.asking.as_ref().map_or(&request.mirror_name, |asking| &asking.name).as_str()
}

struct Lookup<'a> {
    image: &'a MetadataImage,
    request: &'a AlterSiteRoleRequest,
    asker: &'a str,
    /// The topics of the asking mirror, as this cluster has them.
    samples: Vec<&'a TopicImage>,
}

impl<'a> Lookup<'a> {
    /// An operator gives only a name, and means the pair that needs an overruling.
    fn of_operator(&self) -> AskedPair {
        let name = self.request.mirror_name.as_str();
        let naming = Naming::stored(self.image);
        let all = self.image.roles.own.values().map(|role| &**role);
        let stored = all.filter(|&role| naming.is_meant(role.into(), name)).min_by_key(|role| {
            (
                role.role != Role::Superseded && role.rival.is_none() && !awaits_unfence(self.image, role),
                role.role == Role::Production,
                *role.name != *name,
            )
        });
        let role = stored.cloned().unwrap_or_else(|| self.new_role(Some(name)));
        AskedPair { role, is_stored: stored.is_some(), partner: None }
    }

    fn copies_from_asker(&self, mirror: &str) -> bool {
        match source_of(self.image, mirror) {
            "" => self.image.roles.of_local(mirror).is_some_and(|role| *role.peer_cluster_id == *self.asker),
            source => source == self.asker,
        }
    }

    fn stored_for_asker(&self) -> Option<&'a SiteRole> {
        let all = self.image.roles.own.values().map(Arc::as_ref);
        all.filter(|role| role.has_remote(self.asker, senders_mirror(self.request)))
            .min_by_key(|role| *role.name != *self.request.mirror_name)
    }

    /// A third site joins a pair only under one of its names.
    fn mirror_of_topics(&self) -> Option<&'a str> {
        let (image, name) = (self.image, self.request.mirror_name.as_str());
        let has_name = |mirror: &str| {
            mirror == name || image.roles.of_local(mirror).is_some_and(|role| role.has_name(name))
        };
        let mirrors = BTreeSet::from_iter(self.samples.iter().filter_map(|&topic| last_mirror(image, topic)));
        let fitting =
            mirrors.into_iter().filter(|(mirror, source)| *source == self.asker || has_name(mirror));
        fitting.map(|(mirror, _)| mirror).min_by_key(|mirror| !has_name(mirror))
    }

    /// What the asker reports counts only where no topic decides, as at a site that was formatted anew.
    fn named_mirror(&self) -> Option<&'a str> {
        let named = match &self.request.asking {
            Some(asking) => asking.partner.as_deref(),
            None => Some(self.request.mirror_name.as_str()).filter(|name| self.copies_from_asker(name)),
        };
        named.filter(|name| {
            self.samples.is_empty()
                && (self.copies_from_asker(name) || !self.image.mirrors.contains_key(*name))
        })
    }

    fn first_source(&self) -> FirstSource {
        let is_source = !self.samples.is_empty() && self.samples.iter().all(|topic| topic.mirror.is_none());
        match self.request.asking.as_ref().map(|asking| asking.first_source.as_seen_by_peer()) {
            None | Some(FirstSource::Unknown) if is_source => FirstSource::ThisCluster,
            reported => reported.unwrap_or_default(),
        }
    }

    /// Before the failback, the patterns of a prepared reverse mirror bring the topics that were created here since the
    /// failover.
    fn owner_of_new_topics(&self) -> Option<&'a SiteRole> {
        self.samples.first()?;
        self.image.roles.own.values().map(Arc::as_ref).find(|role| {
            role.cause == Cause::TakeOver
                && !role.has_failed_back
                && *role.peer_cluster_id == *self.asker
                && self.samples.iter().all(|topic| topic.created_at > role.since)
                && mirrors_of(self.image, role)
                    .filter_map(|mirror| StandingPatterns::configured(self.image, mirror))
                    .any(|patterns| self.samples.iter().all(|topic| patterns.fits(&topic.name)))
        })
    }

    fn new_role(&self, local: Option<&str>) -> SiteRole {
        let (image, asked) = (self.image, self.request.mirror_name.as_str());
        let existing = local.filter(|mirror| image.mirrors.contains_key(*mirror));
        let name = existing.unwrap_or(asked);
        let first_source = match existing {
            None => self.first_source(),
            Some(_) if name == asked => FirstSource::Unknown,
            Some(_) => FirstSource::Peer,
        };
        SiteRole {
            name: name.into(),
            role: existing.map_or(Role::Production, |mirror| unstored(image, mirror)),
            peer_cluster_id: existing.map_or("", |mirror| source_of(image, mirror)).into(),
            pair: Some(MirrorPair {
                local: local.map(Arc::from),
                ..MirrorPair::begin(image, name, first_source)
            }),
            ..SiteRole::default()
        }
    }
}
