//! ExportScramCredentials: the keys of SCRAM users, for a mirror of another cluster (ADR 94).

use common::config::BrokerConfig;
use common::process::concurrent::spawn_blocking;
use common::security::acl::{Operation, Resource};
use common::service::{Call, Principal};
use protocol::ErrorCode;
use protocol::mirror::credentials::{CredentialName, Hidden, StoredCredential};
use protocol::mirror::{ExportScramCredentialsRequest, ExportScramCredentialsResponse};

use crate::api::BrokerContext;
use broker_metadata::own_rights::privileged_users;

type Exported = Result<ExportScramCredentialsResponse, (ErrorCode, String)>;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ExportScramCredentialsRequest,
) -> ExportScramCredentialsResponse {
    let (call, config) = (call.clone(), broker.config.current());
    // To open many sealed keys takes too long for a thread that serves sockets.
    let exported = spawn_blocking(move || export(&call, &config, &request.asker_cluster_id)).await;
    let exported = exported.unwrap_or_else(|error| Err((ErrorCode::UnknownServerError, error.to_string())));
    exported.unwrap_or_else(|(code, why)| ExportScramCredentialsResponse {
        error_code: code.code(),
        error_message: Some(why.into()),
        ..Default::default()
    })
}

fn export(call: &Call, config: &BrokerConfig, asker: &str) -> Exported {
    if !call.checks_rights() {
        let why = "a cluster without an authorizer gives out no credentials";
        return Err((ErrorCode::SecurityDisabled, why.to_owned()));
    }
    if !config.security.tls.contains_key(&*call.session.caller.listener) {
        return Err((
            ErrorCode::SecurityDisabled,
            "a listener without TLS gives out no credentials".to_owned(),
        ));
    }
    let (image, of_file) = (&call.image, privileged_users(config));
    let mut privileged = image.acls.privileged_users(None);
    privileged.extend(of_file.iter().map(|user| user.as_str()));
    let mut response = ExportScramCredentialsResponse::default();
    for (hash, user, credential) in image.scram.iter() {
        // Otherwise two mirrors in opposite directions would bring a deleted user back.
        let copied_by = image.scram.copied_by(hash, user).and_then(|mirror| image.mirrors.get(mirror));
        if copied_by.is_some_and(|mirror| mirror.source_cluster_id.as_deref() == Some(asker)) {
            continue;
        }
        let name = CredentialName { user: user.to_string().into(), mechanism: hash.wire_code() };
        if privileged.contains(&**user) {
            response.privileged.push(name);
        } else if !call.is_granted(Operation::Read, Resource::User(Principal::user(user).as_str())) {
            response.denied.push(name);
        } else if let Ok(Some(keys)) = config.security.master_keys.open_scram_keys(image, hash, user) {
            response.credentials.push(StoredCredential {
                user: name.user,
                mechanism: name.mechanism,
                iterations: i32::try_from(credential.iterations).unwrap_or(i32::MAX),
                salt: Hidden(credential.salt.clone().into()),
                keys: Hidden(keys.expose().to_vec().into()),
            });
        } else {
            let why = format!("the broker cannot decrypt the keys of the user {user}: check its master keys");
            return Err((ErrorCode::UnknownServerError, why));
        }
    }
    Ok(response)
}
