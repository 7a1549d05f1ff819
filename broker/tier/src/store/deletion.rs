//! Deletes objects in bulk, or one by one where the store cannot do that.

use std::sync::atomic::Ordering::Relaxed;

use common::process::concurrent::join_all;
use futures::StreamExt;
use object_store::ObjectStore;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use tracing::info;

use super::bucket::{Bucket, S3, Service, cause_of};
use super::{Call, StoreError};

/// S3's limit for one request.
const KEYS_IN_BULK: usize = 1_000;
/// Leaves most turns to the readers.
const SINGLES_AT_ONCE: usize = 16;

impl Bucket {
    pub async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        for keys in keys.chunks(KEYS_IN_BULK) {
            let paths: Vec<Path> = keys.iter().map(|key| self.path(key)).collect::<Result<_, _>>()?;
            match &self.service {
                Service::S3(s3) => self.delete_at_s3(s3, &paths).await?,
                Service::Azure(azure) => self.delete_each(&paths, |path| azure.clone().delete(path)).await?,
            }
        }
        Ok(())
    }

    async fn delete_at_s3(&self, s3: &S3, paths: &[Path]) -> Result<(), StoreError> {
        let mut answer = None;
        if !s3.lacks_bulk_deletion.load(Relaxed) {
            match self.request_deletion(delete_all(s3.client.clone(), paths.to_vec())).await {
                // Stores do not agree on how to say that they lack the request.
                Err(StoreError::Unexpected(words)) => answer = Some(words),
                Err(StoreError::Refused(said)) => answer = Some(said.to_string()),
                outcome => return outcome,
            }
        }
        let single =
            s3.builder.clone().with_disable_bulk_delete(true).build().map_err(|error| cause_of(&error))?;
        self.delete_each(paths, |path| delete_all(single.clone(), vec![path])).await?;
        if let Some(answer) = answer {
            s3.lacks_bulk_deletion.store(true, Relaxed);
            info!(answer, "the object store has no bulk deletion, so this broker deletes one by one");
        }
        Ok(())
    }

    async fn delete_each<F>(&self, paths: &[Path], delete: impl Fn(Path) -> F) -> Result<(), StoreError>
    where
        F: Future<Output = object_store::Result<()>> + Send + 'static,
    {
        for paths in paths.chunks(SINGLES_AT_ONCE) {
            let requests: Vec<_> =
                paths.iter().map(|path| self.request_deletion(delete(path.clone()))).collect();
            join_all(requests).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    async fn request_deletion<F>(&self, request: F) -> Result<(), StoreError>
    where
        F: Future<Output = object_store::Result<()>> + Send + 'static,
    {
        match self.run(Call::Delete, |_| request).await {
            Err(StoreError::Missing(_)) => Ok(()),
            outcome => outcome,
        }
    }
}

async fn delete_all(s3: AmazonS3, paths: Vec<Path>) -> object_store::Result<()> {
    let mut results = s3.delete_stream(futures::stream::iter(paths).map(Ok).boxed());
    while let Some(result) = results.next().await {
        result?;
    }
    Ok(())
}
