//! The account of a store in Azure Blob Storage: from a broker's keys, and from the variables of Azure's tools.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::reader::Reader;
use super::remote_store::{ENDPOINT, KEY_ID, MACHINE_IDENTITY, SECRET_KEY};
use super::{ConfigError, Properties};
use crate::security::Secret;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AzureAccount {
    pub name: String,
    pub secret: AzureSecret,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AzureSecret {
    /// In base64.
    AccountKey(Secret),
    /// A shared access signature, as the query of a URL.
    SasToken(Secret),
}

impl AzureAccount {
    pub(super) fn read(reader: &Reader<'_>) -> Result<AzureAccount, ConfigError> {
        if reader.boolean(MACHINE_IDENTITY)? {
            let reason = "at Azure, Kagami authenticates only with an account key or a SAS token";
            return Err(ConfigError::inconsistent(MACHINE_IDENTITY, true, reason));
        }
        let required = |key: &str, what: &str, variables: &str| {
            let allowed = format!("az:// needs {what}. For a URL, a command also reads {variables}");
            reader
                .non_empty_text(key)?
                .map(str::trim)
                .ok_or(ConfigError::Missing { key: key.to_owned(), allowed })
        };
        let name = required(KEY_ID, "the storage account's name", "AZURE_STORAGE_ACCOUNT")?;
        // The name becomes a part of a host name.
        if !(3..=24).contains(&name.len())
            || !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'))
        {
            let allowed =
                "allowed is the name of a storage account, of 3 to 24 lower-case letters and digits";
            return Err(ConfigError::invalid(KEY_ID, "[hidden]", allowed));
        }
        let text = required(
            SECRET_KEY,
            "an account key or a SAS token",
            "AZURE_STORAGE_KEY and AZURE_STORAGE_SAS_TOKEN",
        )?;
        let is_token = text.contains('&')
            && text.split('&').all(|pair| pair.contains('='))
            && text.trim_start_matches('?').split('&').any(|pair| pair.starts_with("sig="));
        let secret = if is_token {
            AzureSecret::SasToken(Secret::new(text))
        } else if !text.is_empty() && STANDARD.decode(text).is_ok() {
            AzureSecret::AccountKey(Secret::new(text))
        } else {
            let allowed = "allowed is an account key in base64, or a SAS token such as sv=...&sig=...";
            return Err(ConfigError::invalid(SECRET_KEY, "[hidden]", allowed));
        };
        Ok(AzureAccount { name: name.to_owned(), secret })
    }
}

/// The broker's keys that the variables of Azure's tools give. As there, a connection string wins over the others.
pub fn keys_in(variables: &dyn Fn(&str) -> Option<String>) -> Properties {
    let values = match variables("AZURE_STORAGE_CONNECTION_STRING") {
        Some(text) => of_connection_string(&text),
        None => [
            variables("AZURE_STORAGE_SERVICE_ENDPOINT"),
            variables("AZURE_STORAGE_ACCOUNT"),
            variables("AZURE_STORAGE_KEY").or_else(|| variables("AZURE_STORAGE_SAS_TOKEN")),
        ],
    };
    [ENDPOINT, KEY_ID, SECRET_KEY]
        .into_iter()
        .zip(values)
        .filter_map(|(key, value)| Some((key, value?)))
        .collect()
}

/// The endpoint, the account and the secret.
fn of_connection_string(text: &str) -> [Option<String>; 3] {
    let part = |name: &str| {
        let mut pairs = text.split(';').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    // With a SAS token, only the endpoint names the account: in its path, or else in its host.
    let account = part("AccountName").or_else(|| {
        let (_, place) = part("BlobEndpoint")?.trim_end_matches('/').split_once("://")?;
        place.split_once('/').map(|(_, path)| path).or_else(|| place.split('.').next())
    });
    let endpoint = part("BlobEndpoint").map(str::to_owned).or_else(|| {
        let scheme = part("DefaultEndpointsProtocol").unwrap_or("https");
        Some(format!("{scheme}://{}.blob.{}", account?, part("EndpointSuffix")?))
    });
    let secret = part("AccountKey").or_else(|| part("SharedAccessSignature"));
    [endpoint, account.map(str::to_owned), secret.map(str::to_owned)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::remote_store::{StoreConfig, StoreCredentials, URL};

    fn store(set: &[(&str, &str)]) -> Result<StoreConfig, ConfigError> {
        let mut keys = keys_in(&|name| set.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned()));
        keys.set(URL, "az://backup/paris");
        StoreConfig::for_reading(&keys)
    }

    #[test]
    fn each_form_of_azures_variables_names_the_account() {
        const STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";
        let (account, usual) = (("AZURE_STORAGE_ACCOUNT", "shop"), "shop.blob.core.windows.net/");
        let of_china = "AccountName=shop;AccountKey=YQ==;EndpointSuffix=core.chinacloudapi.cn";
        let of_token = "BlobEndpoint=https://shop.blob.core.windows.net/;SharedAccessSignature=sv=1&sig=a";
        for (set, place, is_token) in [
            (&[account, ("AZURE_STORAGE_KEY", "YQ==")][..], usual, false),
            (&[account, ("AZURE_STORAGE_SAS_TOKEN", "?sig=a&sv=1")], usual, true),
            (
                &[(STRING, of_china), ("AZURE_STORAGE_ACCOUNT", "other")],
                "shop.blob.core.chinacloudapi.cn/",
                false,
            ),
            (&[(STRING, of_token)], usual, true),
            (&[(STRING, "blobendpoint=http://[::1]:10000/shop;accountkey=YQ==;")], "[::1]:10000/shop", false),
        ] {
            let StoreConfig { endpoint, credentials, .. } = store(set).unwrap();
            let StoreCredentials::Azure(found) = credentials else { panic!("{set:?}") };
            assert_eq!(format!("{}{}", endpoint.url.authority(), endpoint.url.path_and_query()), place);
            assert_eq!(
                (found.name.as_str(), matches!(found.secret, AzureSecret::SasToken(_))),
                ("shop", is_token)
            );
        }
        for (set, key) in [
            (&[][..], KEY_ID),
            (&[("AZURE_STORAGE_ACCOUNT", "a.b/canary")], KEY_ID),
            (&[account], SECRET_KEY),
            (&[account, ("AZURE_STORAGE_KEY", "canary!")], SECRET_KEY),
            (&[account, ("AZURE_STORAGE_SERVICE_ENDPOINT", "https://h/?sig=canary")], ENDPOINT),
        ] {
            let error = store(set).unwrap_err();
            assert!(error.key() == key && !error.to_string().contains("canary"), "{set:?}: {error}");
        }
    }
}
