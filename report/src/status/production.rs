//! PURE: the one answer to "which site is production?" for a mirror. Headlines, findings and advice read only this.

use kagami_mirror::reason::ReasonCode;
use protocol::mirror::roles::{DescribedRole, Role};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Production {
    /// No broker has reported a role, or the role names a third site.
    #[default]
    Unknown,
    /// This cluster is the standby.
    Source,
    ThisCluster {
        has_standby: bool,
    },
    /// The source has notified this cluster that it has taken over.
    SourceByNotice,
    /// The source has taken over, and only the topics show that, as below metadata level 4.
    SourceByTopics,
    BothClaimIt,
}

impl Production {
    /// The role decides. `is_taken_back` counts only where the role knows of no claim of the source.
    pub fn of(role: Option<&DescribedRole>, source_id: Option<&str>, is_taken_back: bool) -> Production {
        let is_source = |id: &str| !id.is_empty() && Some(id) == source_id;
        match role {
            Some(role) if role.role == Role::Superseded && is_source(&role.peer_cluster_id) => {
                Production::SourceByNotice
            }
            Some(role) if is_source(&role.rival_cluster_id) => Production::BothClaimIt,
            _ if is_taken_back => Production::SourceByTopics,
            Some(role) if role.role == Role::Production => {
                Production::ThisCluster { has_standby: role.has_failed_back }
            }
            Some(role) if role.role == Role::Standby => Production::Source,
            _ => Production::Unknown,
        }
    }

    pub fn is_taken_back(self) -> bool {
        matches!(self, Production::SourceByNotice | Production::SourceByTopics)
    }

    /// The role has a finding that names the source, and says what to do.
    pub fn has_finding(self) -> bool {
        matches!(self, Production::SourceByNotice | Production::BothClaimIt)
    }

    /// Writes at a source that claims production are a sign of that claim, and no fault of their own.
    pub fn explains(self, code: Option<ReasonCode>) -> bool {
        self.has_finding() && matches!(code, Some(ReasonCode::SourceTakesWrites | ReasonCode::TakenBack))
    }
}
