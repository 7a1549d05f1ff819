//! MinIO, on one disk.

use anyhow::Result;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tokio::process::Command;

use super::{Product, RealStore};
use crate::s3::{KEY_ID, REGION, SECRET};

pub const KMS_KEY: &str = "history";
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                    <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";

pub(super) fn server(store: &RealStore) -> Command {
    let (mut server, address) = (store.command(), format!("{}:{}", store.host, store.port));
    server
        .args(["server", "--quiet", "--address", &address, "--certs-dir", "certs", "store"])
        .envs([("MINIO_ROOT_USER", KEY_ID), ("MINIO_ROOT_PASSWORD", SECRET), ("MINIO_SITE_REGION", REGION)])
        .envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")));
    if store.product == Product::LockedMinio {
        server.env("MINIO_KMS_SECRET_KEY", format!("{KMS_KEY}:{}", BASE64_STANDARD.encode([7; 32])));
    }
    server
}

pub(super) async fn create_locked_bucket(store: &RealStore) -> Result<()> {
    store.await_answer("PUT", "", &["--header", "x-amz-bucket-object-lock-enabled:true"]).await?;
    store.await_answer("PUT", "?object-lock=", &["--data", LOCK]).await
}
