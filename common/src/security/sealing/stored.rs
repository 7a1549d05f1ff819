//! PURE: the secrets that a metadata image holds.

use thiserror::Error;

use super::keys::{MasterKeys, OpenError, Place};
use crate::metadata::MetadataImage;
use crate::metadata::record::{ConfigMap, ConfigResourceType};
use crate::security::is_secret_key;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{key} cannot be opened: {reason}")]
pub struct ConfigOpenError {
    pub key: String,
    pub reason: OpenError,
}

impl MasterKeys {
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
