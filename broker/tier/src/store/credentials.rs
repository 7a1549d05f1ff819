//! The keys that sign each S3 request: from the broker's config, or from the machine's cloud identity. Without this
//! provider, `object_store` would ask the cloud's metadata address by itself.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use common::client::{MachineIdentity, NoKeys};
use common::config::remote_store::StoreCredentials;
use common::security::sasl::iam::AwsKeys;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

use super::error::StoreError;

pub(super) enum Credentials {
    Keys(AwsKeys),
    OfMachine(MachineIdentity),
}

impl Credentials {
    pub fn of(config: &StoreCredentials) -> Option<Credentials> {
        match config {
            StoreCredentials::Keys(keys) => Some(Credentials::Keys(keys.clone())),
            StoreCredentials::MachineIdentity => Some(Credentials::OfMachine(MachineIdentity::default())),
            StoreCredentials::Azure(_) | StoreCredentials::Unneeded => None,
        }
    }

    /// `None`: the broker's file names the keys.
    pub fn identity(&self) -> Option<Arc<str>> {
        match self {
            Credentials::Keys(_) => None,
            Credentials::OfMachine(identity) => identity.name(),
        }
    }

    /// The store has refused the keys.
    pub fn doubt(&self) {
        if let Credentials::OfMachine(identity) = self {
            identity.doubt();
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}

#[async_trait]
impl CredentialProvider for Credentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let keys = match self {
            Credentials::Keys(keys) => keys.clone(),
            Credentials::OfMachine(identity) => {
                identity.keys().await.map_err(|NoKeys { why, is_passing }| {
                    let source = Box::new(StoreError::NoIdentity { why, is_passing });
                    object_store::Error::Generic { store: "S3", source }
                })?
            }
        };
        Ok(Arc::new(AwsCredential {
            key_id: keys.id,
            secret_key: keys.secret.expose().to_owned(),
            token: keys.session_token.map(|token| token.expose().to_owned()),
        }))
    }
}
