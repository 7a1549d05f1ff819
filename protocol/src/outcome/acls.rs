//! Refusals of changes to ACLs: the same error for each item.

use kafka_protocol::protocol::StrBytes;

use crate::messages::create_acls_response::AclCreationResult;
use crate::messages::delete_acls_response::DeleteAclsFilterResult;
use crate::messages::{CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse};

pub(super) fn create(request: &CreateAclsRequest, code: i16, why: Option<StrBytes>) -> CreateAclsResponse {
    let result = AclCreationResult::default().with_error_code(code).with_error_message(why);
    CreateAclsResponse::default().with_results(vec![result; request.creations.len()])
}

pub(super) fn delete(request: &DeleteAclsRequest, code: i16, why: Option<StrBytes>) -> DeleteAclsResponse {
    let result = DeleteAclsFilterResult::default().with_error_code(code).with_error_message(why);
    DeleteAclsResponse::default().with_filter_results(vec![result; request.filters.len()])
}
