//! `kagami remote points --config`: reads the bucket as a broker does, without a cluster.

use std::path::PathBuf;

use broker::tier::points::folders::describe_bucket;
use broker::tier::store::Store;
use common::config::remote_store::URL;
use common::config::{BrokerConfig, Properties};
use common::process::properties_file;
use protocol::restore::DescribeRestorePointsResponse;

use crate::failure::Failure;

fn refused(error: impl ToString) -> Failure {
    Failure::refused(error.to_string())
}

pub async fn describe(
    files: &[PathBuf],
    topic: Option<&str>,
) -> Result<DescribeRestorePointsResponse, Failure> {
    let mut properties = Properties::new();
    for path in files {
        properties.overlay(properties_file::load(path).map_err(refused)?);
    }
    let (config, _) = BrokerConfig::from_properties(&properties).map_err(refused)?;
    let store = config.remote_store.as_ref().ok_or_else(|| refused(format!("--config: {URL} is not set")))?;
    let store = Store::open(store).map_err(refused)?;
    let told = describe_bucket(&store, topic).await.map_err(refused)?;
    Ok(DescribeRestorePointsResponse { window_ms: config.tiering.restore_window_ms, ..told })
}
