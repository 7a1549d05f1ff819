//! Refusals of the requests about SCRAM users and delegation tokens.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use crate::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use crate::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use crate::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, CreateDelegationTokenResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};

/// One result for each user, even if the request names the user twice.
pub fn altered_users(
    request: &AlterUserScramCredentialsRequest,
    result_of: impl Fn(&str) -> (i16, Option<StrBytes>),
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| deletion.name.as_str());
    let users: BTreeSet<_> = deleted.chain(request.upsertions.iter().map(|new| new.name.as_str())).collect();
    let results = users.into_iter().map(|user| {
        let (code, why) = result_of(user);
        AlterUserScramCredentialsResult::default()
            .with_user(StrBytes::from_string(user.to_owned()))
            .with_error_code(code)
            .with_error_message(why)
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

pub(super) fn describe(
    request: &DescribeUserScramCredentialsRequest,
    code: i16,
    why: Option<StrBytes>,
) -> DescribeUserScramCredentialsResponse {
    let result =
        DescribeUserScramCredentialsResult::default().with_error_code(code).with_error_message(why.clone());
    DescribeUserScramCredentialsResponse::default()
        .with_error_code(code)
        .with_error_message(why)
        .with_results(vec![result; request.users.as_ref().map_or(0, Vec::len)])
}

pub(super) fn create_token(version: i16, code: i16) -> CreateDelegationTokenResponse {
    let [kind, name] = ["User", "ANONYMOUS"].map(StrBytes::from_static_str);
    let response = CreateDelegationTokenResponse::default()
        .with_error_code(code)
        .with_principal_type(kind.clone())
        .with_principal_name(name.clone())
        .with_issue_timestamp_ms(-1)
        .with_expiry_timestamp_ms(-1)
        .with_max_timestamp_ms(-1);
    if version < 3 {
        return response;
    }
    response.with_token_requester_principal_type(kind).with_token_requester_principal_name(name)
}
