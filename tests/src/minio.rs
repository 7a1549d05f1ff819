//! A real MinIO on loopback, with the bucket and the credentials of `s3`. `scripts/minio.sh` installs it, so a test
//! that starts one is `#[ignore]`, or a scenario of `interop`.

use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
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
    program: String,
    address: String,
    server: Option<(Group, Child)>,
    data: TempDir,
}

impl Minio {
    pub async fn start() -> Result<Minio> {
        let installed = run("minio.sh", Command::new(INSTALLER), Duration::from_secs(600)).await?;
        let program = format!("{}/minio", installed.success("minio.sh")?.trim());
        let (data, address) = (tempfile::tempdir()?, format!("{}:{PORT}", ports::cluster_host()));
        let mut minio = Minio { endpoint: format!("http://{address}"), program, address, server: None, data };
        minio.launch("PUT").await?;
        Ok(minio)
    }

    /// `kill -9`. The objects stay.
    pub async fn kill(&mut self) -> Result<()> {
        let (group, mut child) = self.server.take().context("MinIO does not run")?;
        drop(group);
        child.wait().await?;
        Ok(())
    }

    pub async fn start_again(&mut self) -> Result<()> {
        self.launch("GET").await
    }

    /// Waits until a request with this method to the bucket succeeds.
    async fn launch(&mut self, method: &str) -> Result<()> {
        let log_path = self.data.path().join("log");
        let log = File::create(&log_path)?;
        let child = Command::new(&self.program)
            .args(["server", "--quiet", "--address", &self.address, "--certs-dir", "certs", "store"])
            .envs([
                ("MINIO_ROOT_USER", KEY_ID),
                ("MINIO_ROOT_PASSWORD", SECRET),
                ("MINIO_SITE_REGION", REGION),
            ])
            .envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")))
            .current_dir(self.data.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .spawn()
            .context("start MinIO")?;
        self.server = Some((Group(child.id()), child));
        let answers = || async { self.ask_bucket(method).await.map(|_| Some(())) };
        let answered = eventually("MinIO's bucket", Duration::from_secs(120), answers).await;
        answered.with_context(|| last_lines(&std::fs::read_to_string(&log_path).unwrap_or_default()))
    }

    /// The lines that tell a broker of this server.
    pub fn properties(&self) -> Vec<(String, String)> {
        store_properties(&self.endpoint)
    }

    /// As `S3::tiering`.
    pub fn tiering(&self, spec: ClusterSpec) -> ClusterSpec {
        with_tiering(spec, self.properties())
    }

    /// The keys that contain `part`, with the prefix. The bucket must have at most 1,000 objects.
    pub async fn keys(&self, part: &str) -> Result<Vec<String>> {
        let page = self.ask_bucket("GET").await?;
        ensure!(page.contains("<IsTruncated>false"), "MinIO has not listed the whole bucket");
        let keys = page.split("<Key>").filter_map(|rest| Some(rest.split_once("</Key>")?.0));
        Ok(keys.filter(|key| key.contains(part)).map(str::to_owned).collect())
    }

    async fn ask_bucket(&self, method: &str) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--noproxy", "*", "--request", method])
            .args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3"), "--user", &format!("{KEY_ID}:{SECRET}")])
            .args([
                "--header",
                "x-amz-content-sha256:UNSIGNED-PAYLOAD",
                &format!("{}/{BUCKET}", self.endpoint),
            ]);
        run("curl", curl, Duration::from_secs(60)).await?.success(&format!("{method} of the bucket"))
    }
}
