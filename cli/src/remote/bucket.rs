//! `kagami remote points --config`: reads the bucket as a broker does, without a cluster.

use std::path::PathBuf;

use broker_tier::points::folders::describe_bucket;
use broker_tier::store::Store;
use cli_support::failure::Failure;
use cli_support::store_name::{store_in, window_in};
use protocol::restore::DescribeRestorePointsResponse;

fn refused(error: impl ToString) -> Failure {
    Failure::refused(error.to_string())
}

pub async fn describe(
    files: &[PathBuf],
    topic: Option<&str>,
) -> Result<DescribeRestorePointsResponse, Failure> {
    let store = Store::open(&store_in(files, "--config")?).map_err(refused)?;
    let told = describe_bucket(&store, topic).await.map_err(refused)?;
    Ok(DescribeRestorePointsResponse { window_ms: window_in(files), ..told })
}
