//! A real object store on loopback, with the bucket of `s3`. A script installs it, so a test that starts one is
//! `#[ignore]`, or a scenario of `interop`.

mod garage;
mod minio;
mod seaweedfs;

use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::cluster::{ClusterSpec, signal};
use crate::eventually::eventually;
use crate::ports;
use crate::process::{Group, last_lines, run};
use crate::s3::{BUCKET, KEY_ID, REGION, SECRET, store_properties, with_tiering};

pub use minio::KMS_KEY;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts");
/// On an address of its own.
const PORT: u16 = 9900;
const LIMIT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    Minio,
    /// The bucket has versions, and Object Lock keeps each one for a day. The server has `KMS_KEY`.
    LockedMinio,
    Garage,
    SeaweedFs,
}

pub struct RealStore {
    product: Product,
    program: PathBuf,
    host: String,
    port: u16,
    server: Option<(Group, Child)>,
    data: TempDir,
}

impl RealStore {
    pub async fn start(product: Product) -> Result<RealStore> {
        let (script, program, port) = match product {
            Product::Minio | Product::LockedMinio => ("minio.sh", "minio", PORT),
            Product::Garage => ("garage.sh", "garage", PORT),
            Product::SeaweedFs => ("seaweedfs.sh", "weed", seaweedfs::first_port()?),
        };
        let installed =
            run(script, Command::new(format!("{SCRIPTS}/{script}")), Duration::from_secs(600)).await?;
        let program = PathBuf::from(installed.success(script)?.trim()).join(program);
        let (host, data) = (ports::cluster_host(), tempfile::tempdir()?);
        let mut store = RealStore { product, program, host, port, server: None, data };
        store.launch()?;
        let created = match product {
            Product::Minio | Product::SeaweedFs => store.await_answer("PUT", "", &[]).await,
            Product::LockedMinio => minio::create_locked_bucket(&store).await,
            Product::Garage => garage::create_bucket(&store).await,
        };
        created.with_context(|| store.last_words())?;
        store.await_writes().await?;
        Ok(store)
    }

    /// `kill -9`. The objects stay.
    pub async fn kill(&mut self) -> Result<()> {
        let (group, mut child) = self.server.take().context("the store does not run")?;
        drop(group);
        child.wait().await?;
        Ok(())
    }

    /// A store that hangs accepts connections, and answers nothing.
    pub fn set_hanging(&self, hangs: bool) -> Result<()> {
        let pid = self.server.as_ref().and_then(|(_, child)| child.id()).context("the store does not run")?;
        signal(pid, if hangs { "STOP" } else { "CONT" })
    }

    pub async fn start_again(&mut self) -> Result<()> {
        self.launch()?;
        self.await_writes().await
    }

    pub fn secret(&self) -> &'static str {
        self.credentials().1
    }

    /// The lines that tell a broker of this server.
    pub fn properties(&self) -> Vec<(String, String)> {
        let (mut lines, (id, secret)) = (store_properties(&self.endpoint()), self.credentials());
        let mut own = vec![("access.key.id", id), ("secret.access.key", secret)];
        if self.product == Product::LockedMinio {
            own.extend([("checksum.enable", "true"), ("encryption", "aws:kms"), ("kms.key.id", KMS_KEY)]);
        }
        for (key, value) in own {
            let key = format!("remote.log.store.{key}");
            lines.retain(|(other, _)| *other != key);
            lines.push((key, value.to_owned()));
        }
        lines
    }

    /// As `S3::tiering`.
    pub fn tiering(&self, spec: ClusterSpec) -> ClusterSpec {
        with_tiering(spec, self.properties())
    }

    /// The keys that contain `part`, with the prefix. The bucket must have at most 1,000 objects.
    pub async fn keys(&self, part: &str) -> Result<Vec<String>> {
        self.listed("", "Key", part).await
    }

    /// The keys of a witness's claims. The many objects of its races come last, so they need not fit the page.
    pub async fn claims(&self) -> Result<Vec<String>> {
        let page = self.ask("GET", "?max-keys=400", &[]).await?;
        ensure!(
            page.contains("<IsTruncated>false") || page.contains("/races/"),
            "the page lacks some claims"
        );
        Ok(texts_of(&page, "Key", "/claims/"))
    }

    /// As `keys`, but once for each version and each delete marker.
    pub async fn versions(&self, part: &str) -> Result<Vec<String>> {
        self.listed("?versions=", "Key", part).await
    }

    /// The listing's entry for each object, with its key, time and ETag.
    pub async fn entries(&self) -> Result<Vec<String>> {
        self.listed("", "Contents", "").await
    }

    pub async fn get(&self, key: &str) -> Result<String> {
        self.ask("GET", &format!("/{key}"), &[]).await
    }

    pub async fn put(&self, key: &str, text: &str) -> Result<()> {
        self.ask("PUT", &format!("/{key}"), &["--data", text]).await.map(drop)
    }

    /// The head of the answer to a GET of an object that `keys` has named.
    pub async fn headers_of(&self, key: &str) -> Result<String> {
        let options =
            ["--header", "x-amz-checksum-mode:ENABLED", "--dump-header", "-", "--output", "/dev/null"];
        Ok(self.ask("GET", &format!("/{key}"), &options).await?.to_ascii_lowercase())
    }

    fn endpoint(&self) -> String {
        format!("http://{}:{}", self.host, self.port)
    }

    fn credentials(&self) -> (&'static str, &'static str) {
        if self.product == Product::Garage { (garage::KEY_ID, garage::SECRET) } else { (KEY_ID, SECRET) }
    }

    /// No variable and no file of this machine configures the program.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.env_clear().env("HOME", self.data.path()).current_dir(self.data.path());
        command
    }

    fn launch(&mut self) -> Result<()> {
        let log = File::create(self.data.path().join("log"))?;
        let mut server = match self.product {
            Product::Minio | Product::LockedMinio => minio::server(self),
            Product::Garage => garage::server(self)?,
            Product::SeaweedFs => seaweedfs::server(self)?,
        };
        server.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let child = server.spawn().with_context(|| format!("start {:?}", self.product))?;
        self.server = Some((Group(child.id()), child));
        Ok(())
    }

    /// A server can answer before it can store anything. The object lies outside the prefix of the brokers.
    async fn await_writes(&self) -> Result<()> {
        self.await_answer("PUT", "/ready", &["--data", "yes"]).await.with_context(|| self.last_words())
    }

    fn last_words(&self) -> String {
        last_lines(&std::fs::read_to_string(self.data.path().join("log")).unwrap_or_default())
    }

    async fn listed(&self, query: &str, element: &str, part: &str) -> Result<Vec<String>> {
        let page = self.ask("GET", query, &[]).await?;
        ensure!(page.contains("<IsTruncated>false"), "{:?} has not listed the whole bucket", self.product);
        Ok(texts_of(&page, element, part))
    }

    async fn await_answer(&self, method: &str, rest: &str, options: &[&str]) -> Result<()> {
        let answers = || async { self.ask(method, rest, options).await.map(|_| Some(())) };
        eventually("the store's answer", LIMIT, answers).await
    }

    /// `rest` follows the bucket's name in the URL.
    async fn ask(&self, method: &str, rest: &str, options: &[&str]) -> Result<String> {
        let (mut curl, (id, secret)) = (Command::new("curl"), self.credentials());
        curl.args(["--silent", "--show-error", "--fail", "--noproxy", "*", "--request", method])
            .args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3"), "--user", &format!("{id}:{secret}")])
            .args(["--header", "x-amz-content-sha256:UNSIGNED-PAYLOAD"])
            .args(options)
            .arg(format!("{}/{BUCKET}{rest}", self.endpoint()));
        run("curl", curl, Duration::from_secs(60)).await?.success(&format!("{method} of {BUCKET}{rest}"))
    }
}

fn texts_of(page: &str, element: &str, part: &str) -> Vec<String> {
    let (opening, closing) = (format!("<{element}>"), format!("</{element}>"));
    let texts = page.split(&opening).filter_map(|rest| Some(rest.split_once(&closing)?.0));
    texts.filter(|text| text.contains(part)).map(str::to_owned).collect()
}

impl Drop for RealStore {
    fn drop(&mut self) {
        self.server = None;
        if self.product == Product::SeaweedFs {
            seaweedfs::remove_sockets(self.port);
        }
    }
}
