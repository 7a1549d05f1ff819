//! The calls of an S3 server, or of Azure. `object_store` signs the requests and reads the answers.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use common::config::ConfigError;
use common::config::remote_store::{PutHeaders, StoreConfig, StoreCredentials, StoreKind, URL};
use common::process::task::spawn_on;
use common::security::tls::TlsContext;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStore, PutMode, PutOptions, PutPayload, RetryConfig};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::azure::Azure;
use super::connector::{Connector, MostBytes};
use super::credentials::Credentials;
use super::listing::{PAGE_ENTRIES, Wanted};
use super::proxy::Proxy;
use super::{Call, Counters, Entry, OTHERS_AT_ONCE, PUTS_AT_ONCE, Page, StoreError, error};

pub(super) trait Calls: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Calls for T {}

pub(super) enum Service {
    S3(S3),
    Azure(Arc<Azure>),
}

pub(super) struct S3 {
    pub client: AmazonS3,
    /// For variants of `client`, which share its connections and credentials.
    pub builder: AmazonS3Builder,
    pub lacks_bulk_deletion: AtomicBool,
    credentials: Arc<Credentials>,
}

pub(super) struct Bucket {
    prefix: String,
    pub service: Service,
    calls: Arc<dyn Calls>,
    put_turns: Semaphore,
    pub(super) other_turns: Semaphore,
    runtime: Handle,
}

impl S3 {
    fn new(config: &StoreConfig, credentials: Credentials, connector: Connector) -> object_store::Result<S3> {
        let (credentials, server) = (Arc::new(credentials), &config.endpoint.url);
        let builder = AmazonS3Builder::new()
            .with_credentials(credentials.clone())
            .with_http_connector(connector)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_endpoint(server.to_string())
            .with_region(config.region.as_str())
            .with_bucket_name(config.url.bucket.as_str())
            // Without TLS, only the signed hash keeps the store from accepting bytes that changed on their way.
            .with_unsigned_payload(server.uses_tls());
        let client = client(builder.clone(), &config.put_headers)?;
        Ok(S3 { client, builder, lacks_bulk_deletion: AtomicBool::new(false), credentials })
    }
}

impl Bucket {
    pub fn new(
        config: &StoreConfig,
        runtime: Handle,
        counters: Arc<Counters>,
    ) -> Result<Bucket, ConfigError> {
        let invalid = |why: &str| ConfigError::invalid(URL, &config.url.to_string(), why);
        let tls = config.endpoint.tls.clone().map(TlsContext::client).transpose()?;
        let connector = Connector {
            server: config.endpoint.url.clone(),
            is_azure: config.url.kind == StoreKind::Azure,
            tls: tls.clone(),
            proxy: Proxy::for_server(&config.endpoint.url)?,
            timeout: config.timeout,
            is_read_only: config.is_read_only,
            counters,
            idle: Arc::default(),
        };
        let service = match (&config.credentials, Credentials::of(&config.credentials)) {
            (_, Some(credentials)) => S3::new(config, credentials, connector).map(Service::S3),
            (StoreCredentials::Azure(account), _) => {
                Azure::new(config, account, connector).map(Arc::new).map(Service::Azure)
            }
            (_, None) => return Err(invalid("it needs credentials")),
        };
        let service = service.map_err(|error| invalid(&error.to_string()))?;
        let calls: Arc<dyn Calls> = match &service {
            Service::S3(s3) => Arc::new(s3.client.clone()),
            Service::Azure(azure) => Arc::new(azure.blobs.clone()),
        };
        if let Some(tls) =
            tls.filter(|_| config.endpoint.tls.as_ref().is_some_and(|tls| tls.has_truststore()))
        {
            spawn_on(&runtime, "certificates of the store", tls.watch_files(CancellationToken::new()));
        }
        Ok(Bucket {
            prefix: config.url.prefix.clone(),
            service,
            calls,
            put_turns: Semaphore::new(PUTS_AT_ONCE),
            other_turns: Semaphore::new(OTHERS_AT_ONCE),
            runtime,
        })
    }

    /// One request, which copies none of the parts.
    pub async fn write(&self, key: &str, parts: Vec<Bytes>, may_replace: bool) -> Result<(), StoreError> {
        let (path, payload) = (self.path(key)?, PutPayload::from_iter(parts));
        let options = PutOptions::from(if may_replace { PutMode::Overwrite } else { PutMode::Create });
        self.run(Call::Put, |calls| async move { calls.put_opts(&path, payload, options).await.map(drop) })
            .await
    }

    /// With other headers than the configured ones.
    pub async fn put_with(&self, headers: &PutHeaders, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        let Service::S3(s3) = &self.service else { return self.write(key, vec![bytes], true).await };
        let (path, s3) = (self.path(key)?, client(s3.builder.clone(), headers));
        self.run(Call::Put, |_| async move {
            s3?.put_opts(&path, bytes.into(), PutOptions::default()).await.map(drop)
        })
        .await
    }

    pub async fn read(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        most_bytes: usize,
    ) -> Result<Bytes, StoreError> {
        let path = self.path(key)?;
        self.run(Call::Get, move |calls| async move {
            let mut options = GetOptions { range: range.map(GetRange::Bounded), ..GetOptions::default() };
            options.extensions.insert(MostBytes(most_bytes));
            calls.get_opts(&path, options).await?.bytes().await
        })
        .await
    }

    /// Also gives the token for the next page, if there is one.
    pub async fn page(
        &self,
        wanted: &Wanted,
        token: Option<String>,
    ) -> Result<(Page, Option<String>), StoreError> {
        let is_azure = matches!(self.service, Service::Azure(_));
        let options = PaginatedListOptions {
            offset: wanted.after.as_deref().map(|key| self.full_key(key)),
            delimiter: wanted.is_shallow.then(|| "/".into()),
            // Azure's own pages have 5,000 entries.
            max_keys: wanted.page_entries.or(is_azure.then_some(PAGE_ENTRIES)),
            page_token: token.clone(),
            ..PaginatedListOptions::default()
        };
        let folder = self.full_key(&wanted.folder);
        let asked = folder.clone();
        let listing =
            |calls: Arc<dyn Calls>| async move { calls.list_paginated(Some(asked.as_str()), options).await };
        let listed = self.run(Call::List, listing).await?;
        let next = listed.page_token.filter(|token| !token.is_empty());
        if next.is_some() && next == token {
            return Err(StoreError::Unexpected("its listing does not advance".to_owned()));
        }
        // Some tools mark a folder by an object of the folder's own name, which this leaves out.
        let in_folder = |full: &str| full.starts_with(&folder).then(|| full[self.prefix.len()..].to_owned());
        // Azure's offset is inclusive, and its emulator ignores it.
        let is_due = |key: &String| !is_azure || Some(key) > wanted.after.as_ref();
        let relative = |full: &str| in_folder(full).filter(is_due);
        let objects = listed.result.objects.iter().filter_map(|object| {
            let (size_bytes, modified_ms) = (object.size, object.last_modified.timestamp_millis());
            Some(Entry { key: relative(object.location.as_ref())?, size_bytes, modified_ms })
        });
        let folders =
            listed.result.common_prefixes.iter().filter_map(|folder| relative(&format!("{folder}/")));
        Ok((Page { objects: objects.collect(), folders: folders.collect() }, next))
    }

    pub async fn run<T, F>(&self, call: Call, work: impl FnOnce(Arc<dyn Calls>) -> F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let turns = if call == Call::Put { &self.put_turns } else { &self.other_turns };
        let _turn = turns.acquire().await;
        let task = spawn_on(&self.runtime, "call of the store", work(self.calls.clone()));
        let error = match AbortOnDropHandle::new(task).await {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(error)) => cause_of(&error),
            Err(_) => StoreError::Unexpected("the library cannot read it".to_owned()),
        };
        let Service::S3(s3) = &self.service else { return Err(error) };
        if matches!(error, StoreError::Credentials(_)) {
            s3.credentials.doubt();
        }
        Err(error.for_identity(s3.credentials.identity()))
    }

    fn full_key(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    pub fn path(&self, key: &str) -> Result<Path, StoreError> {
        Path::parse(self.full_key(key))
            .map_err(|invalid| StoreError::Unexpected(error::quote(&invalid.to_string())))
    }
}

fn client(mut builder: AmazonS3Builder, headers: &PutHeaders) -> object_store::Result<AmazonS3> {
    if headers.has_checksum {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(encryption) = headers.encryption {
        builder = builder.with_config("server_side_encryption".parse()?, encryption.name());
    }
    if let Some(key) = &headers.kms_key {
        builder = builder.with_config("sse_kms_key_id".parse()?, key.as_str());
    }
    builder.build()
}

/// Without an error of ours among the causes, the library could not read a successful answer.
pub(super) fn cause_of(failure: &object_store::Error) -> StoreError {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(failure);
    while let Some(next) = cause {
        if let Some(ours) = next.downcast_ref::<StoreError>() {
            return ours.clone();
        }
        cause = next.source();
    }
    StoreError::Unexpected(error::quote(&failure.to_string()))
}
