//! PURE: CreateAcls and DeleteAcls. Each item of a request has its own result.

use std::collections::BTreeSet;

use common::metadata::MetadataRecord;
use common::security::acl::{Acl, Acls, Allowance, BadAcl, Filter, MOST_CHANGES, Origin};
use protocol::ErrorCode;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;

use super::config::AlterResults;
use super::result::{ControlError, ControllerResult, refuse};

/// Comparisons of a filter with an ACL in one request. Meanwhile the controller decides nothing else.
const MOST_COMPARISONS: usize = 10_000_000;

impl From<BadAcl> for ControlError {
    fn from(error: BadAcl) -> ControlError {
        ControlError::new(ErrorCode::InvalidRequest, error.to_string())
    }
}

fn too_large<T>() -> Result<T, ControlError> {
    let why =
        format!("one request may change {MOST_CHANGES} ACLs, or fewer long ACLs: send smaller requests");
    refuse(ErrorCode::PolicyViolation, why)
}

pub fn create(
    acls: &Acls,
    max_acls: usize,
    creations: &[AclCreation],
) -> Result<ControllerResult<AlterResults>, ControlError> {
    let mut wanted = BTreeSet::new();
    let mut count = acls.count();
    let mut accept = |creation: &AclCreation| -> Result<(), ControlError> {
        let acl = Acl::of_creation(creation)?;
        acl.check()?;
        if acls.origin(&acl).is_none() && !wanted.contains(&acl) {
            if count >= max_acls {
                let why = format!(
                    "the cluster has {count} ACLs: delete ACLs, or raise max.acls on the controllers"
                );
                return refuse(ErrorCode::PolicyViolation, why);
            }
            count += 1;
        }
        wanted.insert(acl);
        Ok(())
    };
    let results = creations.iter().map(&mut accept).collect();
    let (mut records, mut allowance) = (Vec::new(), Allowance::default());
    for acl in wanted {
        let origin = acls.origin(&acl).cloned().unwrap_or_default();
        if !origin.operator {
            if !allowance.take(&acl) {
                return too_large();
            }
            records.push(MetadataRecord::Acl { acl, origin: Origin { operator: true, ..origin } });
        }
    }
    Ok(ControllerResult::new(records, results))
}

/// For each filter the ACLs that the filter matched.
pub type Deleted = Vec<Result<Vec<Acl>, ControlError>>;

/// All filters see the ACLs as they were before the request.
pub fn delete(acls: &Acls, filters: &[DeleteAclsFilter]) -> Result<ControllerResult<Deleted>, ControlError> {
    let (mut results, mut allowance, mut comparisons) = (Deleted::new(), Allowance::default(), 0);
    for filter in filters {
        let filter = match Filter::of_deletion(filter) {
            Ok(filter) => filter,
            Err(error) => {
                results.push(Err(error.into()));
                continue;
            }
        };
        let mut matched = Vec::new();
        for acl in filter.candidates(acls).inspect(|_| comparisons += 1).filter(|acl| filter.matches(acl)) {
            if !allowance.take(acl) {
                return too_large();
            }
            matched.push(acl.clone());
        }
        if comparisons > MOST_COMPARISONS {
            return refuse(
                ErrorCode::PolicyViolation,
                "too many filters name no resource: send smaller requests",
            );
        }
        results.push(Ok(matched));
    }
    let gone: BTreeSet<&Acl> = results.iter().flatten().flatten().collect();
    let records = gone.into_iter().map(|acl| MetadataRecord::RemoveAcl { acl: acl.clone() }).collect();
    Ok(ControllerResult::new(records, results))
}
