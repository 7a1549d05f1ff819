//! How the mutations change what a site is told, and what it stores.

use common::metadata::MetadataRecord;
use common::metadata::roles::{Cause, Role, SiteRole};
use kagami_tests::client::text;
use protocol::mirror::AlterSiteRoleRequest;
use protocol::mirror::roles::RoleAction;

use super::network::Link;
use super::{Mutation, World};

impl World {
    pub(super) fn forged_request(
        &self,
        to: usize,
        mut request: AlterSiteRoleRequest,
    ) -> AlterSiteRoleRequest {
        let (Some(mutation), Some(old)) = (self.mutation, self.sites[to].role()) else { return request };
        match (mutation, request.action, old.role) {
            (Mutation::NoticeIsNotSent, RoleAction::Notice, _) => request.action = RoleAction::Look,
            (Mutation::NoticeClosesEarly, RoleAction::Notice, _) => request.is_listener_open = true,
            (Mutation::LateNoticeWins, RoleAction::Notice, Role::Production) => {
                request.generation = request.generation.max(old.generation + 1);
            }
            (Mutation::SourceIgnoresGeneration, RoleAction::Confirm, Role::Production) => {
                request.generation = 0
            }
            (Mutation::AnyStandbyWithdraws, RoleAction::Confirm, Role::Superseded) => {
                request.peer_cluster_id = text(&old.peer_cluster_id);
            }
            _ => {}
        }
        request
    }

    /// `None`: the record is left out.
    pub(super) fn forged_record(&self, site: usize, record: MetadataRecord) -> Option<MetadataRecord> {
        let (Some(mutation), MetadataRecord::SiteRole { role: Some(new), .. }) = (self.mutation, &record)
        else {
            return Some(record);
        };
        let mut new = SiteRole::clone(new);
        new.is_affirmed &= mutation != Mutation::StepAffirmsNothing;
        let Some(old) = self.sites[site].role() else {
            if let Some(notice) = new.notice.as_mut() {
                notice.keeps_listener |= mutation == Mutation::NoticeOpensListener;
            }
            return Some(new.record());
        };
        match (mutation, old.cause, new.cause) {
            (Mutation::ConfirmationKeepsWait, ..) if new.since == old.since => {
                new.confirmed_at = old.confirmed_at
            }
            _ if new.since == old.since => {}
            (Mutation::FailoverNeedsSource, _, Cause::TakeOver) if self.link == Link::Cut => return None,
            (Mutation::UndoKeepsRole, Cause::TakeOver, Cause::Copy)
            | (Mutation::FailbackKeepsRole, Cause::Notice, Cause::Copy)
            | (Mutation::SealKeepsRole, _, Cause::Seal)
            | (Mutation::LiftKeepsStandby, Cause::Seal, Cause::Return) => return None,
            (Mutation::UndoKeepsGeneration, Cause::TakeOver, Cause::Copy)
            | (Mutation::UnfenceKeepsGeneration, Cause::Seal, Cause::Return) => {
                new.generation = old.generation
            }
            (Mutation::SealTakesGeneration, _, Cause::Seal) => new.generation += 1,
            (Mutation::NoticeEndsWait, _, Cause::Notice) => new.confirmed_at = new.since,
            _ => {}
        }
        Some(new.record())
    }
}
