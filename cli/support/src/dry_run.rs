//! What the dry runs share. Where Kafka's request has no way to only validate, the command reads what it needs: an
//! older node would skip a new tagged field, and would make the change.

use common::security::acl::Operation;
use common::security::acl::wire::allows;
use protocol::ErrorCode;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use serde_json::Value;

use crate::failure::Failure;
use crate::output;
use crate::session::Session;

pub const HELP: &str = "Make the checks, show what would happen, and change nothing";

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub fn done(line: &str, value: Value) -> Result<(), Failure> {
    output::done(&format!("{line} Dry run: nothing was changed."), value)
}

/// Refuses a user who may not alter the cluster. The answer also lists fenced brokers if `with_fenced` says so.
pub async fn require_alter(
    session: &mut Session,
    with_fenced: bool,
) -> Result<DescribeClusterResponse, Failure> {
    let request = DescribeClusterRequest::default()
        .with_endpoint_type(if session.are_controllers() { CONTROLLERS } else { BROKERS })
        .with_include_fenced_brokers(with_fenced && !session.are_controllers())
        .with_include_cluster_authorized_operations(true);
    let cluster = session.call(request).await?;
    Failure::check("the cluster", cluster.error_code, cluster.error_message.as_deref())?;
    if allows(cluster.cluster_authorized_operations, Operation::Alter) == Some(false) {
        let code = ErrorCode::ClusterAuthorizationFailed.code();
        return Err(Failure::code(
            "the cluster",
            code,
            Some("this user lacks the permission ALTER on the cluster"),
        ));
    }
    Ok(cluster)
}
