//! DescribeUserScramCredentials (KIP-554): mechanisms and iterations, never salts or keys.

use std::collections::BTreeMap;

use common::metadata::scram::ScramUsers;
use common::security::sasl::ScramHash;
use common::service::Call;
use protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use protocol::mirror::credentials::COPIED_BY_TAG;
use protocol::{ErrorCode, StrBytes};

use super::BrokerContext;

pub async fn handle(
    call: &Call,
    _: &BrokerContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let users = &call.image.scram;
    let mut mentions = BTreeMap::<&str, usize>::new();
    for user in request.users.iter().flatten() {
        *mentions.entry(user.name.as_str()).or_default() += 1;
    }
    if mentions.is_empty() {
        mentions.extend(users.iter().map(|(_, user, _)| (&**user, 1)));
    }
    let results = mentions.into_iter().map(|(user, mentions)| describe(users, user, mentions));
    DescribeUserScramCredentialsResponse::default().with_results(results.collect())
}

fn describe(users: &ScramUsers, user: &str, mentions: usize) -> DescribeUserScramCredentialsResult {
    let info = |hash: ScramHash| {
        let iterations = i32::try_from(users.get(hash, user)?.iterations).unwrap_or(i32::MAX);
        let mut info = CredentialInfo::default().with_mechanism(hash.wire_code()).with_iterations(iterations);
        if let Some(mirror) = users.copied_by(hash, user) {
            info.unknown_tagged_fields.insert(COPIED_BY_TAG, mirror.to_owned().into());
        }
        Some(info)
    };
    let infos: Vec<_> = ScramHash::ALL.into_iter().filter_map(info).collect();
    let result =
        DescribeUserScramCredentialsResult::default().with_user(StrBytes::from_string(user.to_owned()));
    let (code, why) = if mentions > 1 {
        (ErrorCode::DuplicateResource, "the request names the user twice")
    } else if infos.is_empty() {
        (ErrorCode::ResourceNotFound, "the user has no SCRAM credential")
    } else {
        return result.with_credential_infos(infos);
    };
    result.with_error_code(code.code()).with_error_message(Some(StrBytes::from_static_str(why)))
}
