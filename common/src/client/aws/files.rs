//! The files of AWS's tools, which reqsign parses. It would take an unreadable file for an empty one, and so lead to
//! another identity. So it gets both files from here, as they were at one moment.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;

use futures::FutureExt as _;
use reqsign_aws_v4::{Profile, SharedConfig};
use reqsign_core::{Context, FileRead};

use super::environment;
use crate::process::properties_file::read_text;

/// Each variable, and the path that counts without it.
const CONFIG: (&str, &str) = ("AWS_CONFIG_FILE", "~/.aws/config");
const CREDENTIALS: (&str, &str) = ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials");

/// Each path with its text. Any other file comes from the disk.
#[derive(Clone, Default)]
pub(super) struct Files(Vec<(String, String)>);

/// `None`: neither a variable nor the profile has the setting.
pub struct S3Settings {
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub ca_bundle: Option<String>,
}

/// Where AWS's tools would look for S3 on this machine. It asks no server.
pub fn s3_settings() -> Result<S3Settings, String> {
    let context = Context::new().with_env(environment(None));
    let files = Files::read(&context)?;
    let profiles = files.profiles(&context);
    let of_profile = |key: &str| profiles.iter().find_map(|it| it.get(key).filter(|value| !value.is_empty()));
    let setting =
        |name: &str, key: &str| context.env_var(name).or_else(|| of_profile(key).map(str::to_owned));
    let of_service = || {
        // reqsign shows only profiles, but each section of a credentials file is one.
        let as_profile = SharedConfig::new().with_credentials_file(files.0.first()?.0.as_str());
        let section = files
            .load(as_profile.with_profile(format!("services {}", of_profile("services")?)), &context)
            .ok()?;
        let mut pairs = section.get("s3")?.lines().filter_map(|line| line.split_once('='));
        pairs.find(|(key, _)| key.trim() == "endpoint_url").map(|(_, url)| url.trim().to_owned())
    };
    let of_variables = context.env_var("AWS_ENDPOINT_URL_S3").or_else(|| context.env_var("AWS_ENDPOINT_URL"));
    let endpoint = of_variables.or_else(of_service).or_else(|| of_profile("endpoint_url").map(str::to_owned));
    let ignores = setting("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls");
    Ok(S3Settings {
        endpoint: endpoint.filter(|_| !ignores.is_some_and(|word| word.eq_ignore_ascii_case("true"))),
        region: setting("AWS_REGION", "region"),
        ca_bundle: setting("AWS_CA_BUNDLE", "ca_bundle"),
    })
}

impl Files {
    pub fn read(context: &Context) -> Result<Files, String> {
        let mut files = Files::default();
        for (variable, usual) in [CONFIG, CREDENTIALS] {
            let named = context.env_var(variable);
            let Some(path) = context.expand_home_dir(named.as_deref().unwrap_or(usual)) else { continue };
            let text = match read_text(Path::new(&path)) {
                Ok(text) => text,
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    String::new()
                }
                // A service often has a home directory that it may not enter.
                Err(_) if named.is_none() && std::fs::metadata(&path).is_err() => String::new(),
                Err(error) => return Err(format!("cannot read {path}: {error}")),
            };
            files.0.push((path.clone(), text));
            // The error of the library has the line, but not the file.
            let alone = SharedConfig::new().with_config_file(&path).with_credentials_file(&path);
            files.load(alone, context).map_err(|error| format!("cannot read {path}: {error}"))?;
        }
        Ok(files)
    }

    /// The chosen profile under each of its names. In the config file, AWS's tools put a name with a space in quotes.
    pub fn profiles(&self, context: &Context) -> Vec<Profile> {
        let name = context.env_var("AWS_PROFILE").unwrap_or_default();
        let load = |quote| {
            self.load(SharedConfig::new().with_profile(format!("{quote}{name}{quote}")), context).ok()
        };
        ["", "'", "\""].into_iter().filter_map(load).collect()
    }

    fn load(&self, config: SharedConfig, context: &Context) -> Result<Profile, String> {
        let loaded = config.load(&context.clone().with_file_read(self.clone())).now_or_never();
        loaded.ok_or("the file has not been read")?.map_err(|error| error.to_string())
    }
}

impl FileRead for Files {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        if let Some((_, text)) = self.0.iter().find(|(known, _)| known == path) {
            return Ok(text.clone().into_bytes());
        }
        let path = path.to_owned();
        let read = tokio::task::spawn_blocking(move || read_text(Path::new(&path))).await;
        Ok(read.map_err(io::Error::other)??.into_bytes())
    }
}

impl fmt::Debug for Files {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}
