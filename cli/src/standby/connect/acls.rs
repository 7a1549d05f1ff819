//! Brings the ACLs of the mirrors' user at Kafka in line with the file.

use std::collections::BTreeSet;
use std::time::Duration;

use cli_support::admin::metadata::metadata;
use cli_support::admin::settling::Settling;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::session::Session;
use common::client::QUICK;
use common::security::acl::{Acl, CLUSTER_NAME, Filter, Operation, ResourceType, wire};
use kagami_mirror::compatibility::access::admission::Admission;
use protocol::messages::{DescribeClusterRequest, DescribeGroupsRequest, GroupId};
use protocol::{ApiKey, ErrorCode};

use super::grants::{Wanted, without_first_acls, without_last_acls};
use crate::acl;
use crate::standby::kafka::Kafka;

/// It explains a denial in Kafka's audit log.
const INVENTED: &str = "kagami-permission-check";
/// Each broker of Kafka learns of a change by itself.
pub const SPREADS_WITHIN: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct AclPlan {
    pub existing: BTreeSet<Acl>,
    pub grant: Wanted,
    pub revoke: Vec<Acl>,
    /// Kafka is known to have `allow.everyone.if.no.acl.found=true`.
    pub is_open: bool,
    /// Kafka hides that key, and is known to have `false`.
    pub is_closed: bool,
}

impl AclPlan {
    /// Drops each change that could close a resource to other clients, or open it to all.
    pub async fn protect_other_clients(
        &mut self,
        kafka: &Kafka,
        as_mirror: &mut Session,
    ) -> Result<(), Failure> {
        if self.grant.is_empty() && self.revoke.is_empty() {
            return Ok(());
        }
        let is_open = allows_everyone(as_mirror, &self.existing).await?;
        if is_open != Some(false) {
            self.grant = without_first_acls(std::mem::take(&mut self.grant), &self.existing);
            self.revoke.retain(|acl| !self.grant.contains_key(acl));
            self.grant.retain(|acl, _| !self.existing.contains(acl));
        }
        self.is_open = is_open == Some(true);
        // If Kafka does not have the key, a stored answer would conceal that it gets one later.
        let is_hidden = |configs: Vec<_>| Admission::of_described(&configs).allows_everyone().is_none();
        self.is_closed = is_open == Some(false) && kafka.broker_configs().await.is_ok_and(is_hidden);
        if self.is_open {
            self.revoke = without_last_acls(&self.revoke, &self.existing);
        }
        Ok(())
    }

    /// A narrower ACL must be there before the wider one goes.
    pub async fn carry_out(&self, kafka: &mut Kafka) -> Result<(), Failure> {
        let granted = Vec::from_iter(self.grant.keys().cloned());
        acl::create(&mut kafka.session, &granted, |_| ()).await?;
        acl::delete(&mut kafka.session, &Vec::from_iter(&self.revoke)).await?;
        let Some(first) = granted.iter().chain(&self.revoke).next() else { return Ok(()) };
        let request = Filter { principal: Some(first.principal.clone()), ..Filter::default() }.listing();
        let settling = Settling::begin(&kafka.session, SPREADS_WITHIN);
        // The standby's brokers check Kafka next, and name a broker that is still behind.
        loop {
            let answers = kafka.session.call_each(&kafka.brokers(), &request, QUICK).await;
            let has_spread = answers.iter().flatten().all(|(answer, _)| {
                let known = BTreeSet::from_iter(wire::listed(answer).flatten().map(|listed| listed.acl));
                granted.iter().all(|acl| known.contains(acl))
                    && !self.revoke.iter().any(|acl| known.contains(acl))
            });
            if has_spread || !settling.wait().await {
                return Ok(());
            }
        }
    }
}

/// Kafka hides the value of `allow.everyone.if.no.acl.found`, so the mirror's user asks for something that has no ACL.
/// `None`: there is no such thing.
async fn allows_everyone(as_mirror: &mut Session, existing: &BTreeSet<Acl>) -> Result<Option<bool>, Failure> {
    let has_no_acl = |kind: ResourceType, name: &str| {
        !existing.iter().any(|acl| acl.resource_type == kind && acl.fits_name(name))
    };
    if has_no_acl(ResourceType::Topic, INVENTED) {
        let topic = metadata(as_mirror, Some(INVENTED)).await?.topics.pop();
        return Ok(topic.map(|topic| topic.error_code != ErrorCode::TopicAuthorizationFailed.code()));
    }
    if has_no_acl(ResourceType::Group, INVENTED) {
        let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text(INVENTED))]);
        let group = as_mirror.call(request).await?.groups.pop();
        return Ok(group.map(|group| group.error_code != ErrorCode::GroupAuthorizationFailed.code()));
    }
    if has_no_acl(ResourceType::Cluster, CLUSTER_NAME) && !as_mirror.lacks(ApiKey::DescribeCluster) {
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        return Ok(wire::allows(
            as_mirror.call(request).await?.cluster_authorized_operations,
            Operation::Describe,
        ));
    }
    Ok(None)
}
