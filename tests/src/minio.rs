//! A real MinIO on loopback, with the bucket and the credentials of `s3`. `scripts/minio.sh` installs it, so a test
//! that starts one is `#[ignore]`.

use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::ports;
use crate::process::{Group, last_lines, run};
use crate::s3::{BUCKET, KEY_ID, REGION, SECRET, store_properties, with_tiering};

const INSTALLER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/minio.sh");
/// On an address of its own.
const PORT: u16 = 9900;

pub struct Minio {
    pub endpoint: String,
    _group: Group,
    _child: Child,
    _data: TempDir,
}

impl Minio {
    pub async fn start() -> Result<Minio> {
        let installed = run("minio.sh", Command::new(INSTALLER), Duration::from_secs(600)).await?;
        let program = format!("{}/minio", installed.success("minio.sh")?.trim());
        let (data, address) = (tempfile::tempdir()?, format!("{}:{PORT}", ports::cluster_host()));
        let log_path = data.path().join("log");
        let log = File::create(&log_path)?;
        let child = Command::new(program)
            .args(["server", "--quiet", "--address", &address, "--certs-dir", "certs", "store"])
            .envs([
                ("MINIO_ROOT_USER", KEY_ID),
                ("MINIO_ROOT_PASSWORD", SECRET),
                ("MINIO_SITE_REGION", REGION),
            ])
            .envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")))
            .current_dir(data.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .spawn()
            .context("start MinIO")?;
        let endpoint = format!("http://{address}");
        let minio = Minio { endpoint, _group: Group(child.id()), _child: child, _data: data };
        let created = eventually("MinIO's bucket", Duration::from_secs(120), || minio.create_bucket()).await;
        created.with_context(|| last_lines(&std::fs::read_to_string(&log_path).unwrap_or_default()))?;
        Ok(minio)
    }

    /// The lines that tell a broker of this server.
    pub fn properties(&self) -> Vec<(String, String)> {
        store_properties(&self.endpoint)
    }

    /// As `S3::tiering`.
    pub fn tiering(&self, spec: ClusterSpec) -> ClusterSpec {
        with_tiering(spec, self.properties())
    }

    async fn create_bucket(&self) -> Result<Option<()>> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--noproxy", "*", "--request", "PUT"])
            .args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3"), "--user", &format!("{KEY_ID}:{SECRET}")])
            .args([
                "--header",
                "x-amz-content-sha256:UNSIGNED-PAYLOAD",
                &format!("{}/{BUCKET}", self.endpoint),
            ]);
        run("curl", curl, Duration::from_secs(60)).await?.success("create the bucket")?;
        Ok(Some(()))
    }
}
