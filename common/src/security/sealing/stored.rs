//! PURE: opens the secret configs and SCRAM credentials in the metadata, and tells which master key a node lacks.

use base64::prelude::{BASE64_STANDARD, Engine};
use protocol::mirror::credentials::StoredCredential;
use subtle::ConstantTimeEq;
use thiserror::Error;
use zeroize::Zeroizing;

use super::keys::{KeyId, MasterKeys, OpenError, Place, Sealing};
use crate::metadata::MetadataImage;
use crate::metadata::record::{ConfigMap, ConfigResourceType};
use crate::security::is_secret_key;
use crate::security::sasl::{ScramHash, ScramKeys};

#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{key} cannot be opened: {reason}")]
pub struct ConfigOpenError {
    pub key: String,
    pub reason: OpenError,
}

/// How each secret of the image is stored.
pub fn sealings(image: &MetadataImage) -> impl Iterator<Item = Sealing> {
    let configs = image.configs.values().flat_map(|configs| configs.iter());
    let of_configs = configs.filter(|(key, _)| is_secret_key(key)).map(|(_, stored)| Sealing::of(stored));
    of_configs.chain(sealings_of_users(image))
}

pub fn sealings_of_users(image: &MetadataImage) -> impl Iterator<Item = Sealing> {
    image.scram.iter().map(|(_, _, stored)| Sealing::of(&stored.keys))
}

impl MasterKeys {
    /// A key that seals one of these secrets, and is none of these keys.
    pub fn lacking_for(&self, mut secrets: impl Iterator<Item = Sealing>) -> Option<KeyId> {
        secrets.find_map(|sealing| match sealing {
            Sealing::Under(id) if self.ids().all(|own| own != id) => Some(id),
            _ => None,
        })
    }

    /// `None`: the user has no usable credential for this mechanism.
    pub fn open_scram_keys(
        &self,
        image: &MetadataImage,
        hash: ScramHash,
        user: &str,
    ) -> Result<Option<ScramKeys>, OpenError> {
        let Some(credential) = image.scram.get(hash, user) else { return Ok(None) };
        let place =
            Place::scram(image.cluster_id.as_deref().unwrap_or_default(), user, hash.mechanism().name());
        let bytes = BASE64_STANDARD.decode(self.open(place, &credential.keys)?.expose());
        Ok(bytes.ok().and_then(|bytes| ScramKeys::new(hash, &Zeroizing::new(bytes))))
    }

    /// Whether the image holds exactly this credential.
    pub fn finds_credential(&self, image: &MetadataImage, stored: &StoredCredential) -> bool {
        let Some(hash) = ScramHash::from_wire_code(stored.mechanism) else { return false };
        let Some(known) = image.scram.get(hash, &stored.user) else { return false };
        let keys = self.open_scram_keys(image, hash, &stored.user).ok().flatten();
        known.salt[..] == stored.salt.0[..]
            && i64::from(known.iterations) == i64::from(stored.iterations)
            && keys.is_some_and(|keys| bool::from(keys.expose().ct_eq(&stored.keys.0[..])))
    }

    /// All configs of a resource, with the secrets in clear. The caller must not log the result.
    pub fn open_configs(
        &self,
        image: &MetadataImage,
        resource_type: ConfigResourceType,
        name: &str,
    ) -> Result<ConfigMap, ConfigOpenError> {
        let cluster_id = image.cluster_id.as_deref().unwrap_or_default();
        let mut configs =
            image.config(resource_type, name).map(|configs| (**configs).clone()).unwrap_or_default();
        for (key, value) in configs.iter_mut().filter(|(key, _)| is_secret_key(key)) {
            let opened = self.open(Place::config(cluster_id, resource_type, name, key), value);
            let secret = opened.map_err(|reason| ConfigOpenError { key: key.clone(), reason })?;
            *value = secret.expose().to_owned();
        }
        Ok(configs)
    }
}
