//! Two sites, `paris` and `berlin`: a cluster at each, a link between them that can be cut, and the operator's command.
//!
//! Each broker has two listeners. Its own site uses the first listener, and so do the clients of a test. The other
//! site reaches the second listener through the link. Each site has its own cluster files, and a command runs at the
//! site that its first `--cluster` names. So a cut link separates the other site from the command as well.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{Instant, sleep, timeout};

use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec, LinkKind, binary, signal};
use crate::fault::Faults;
use crate::ports;
use crate::process::{Group, Outcome};
use crate::proxy::{Link, Proxy};

pub const PARIS: &str = "paris";
pub const BERLIN: &str = "berlin";
/// The listener for the other site, and the front of its link. The broker's id is added to both ports.
pub const FAR_PORT: i32 = 9800;
const FAR_FRONT_PORT: i32 = 9850;
const LIMIT: Duration = Duration::from_secs(90);

/// The cluster files of both sites, and the link between the sites.
pub struct Sites {
    directory: TempDir,
    /// Each with the site and the id of the broker that it leads to.
    links: Vec<(&'static str, i32, Proxy)>,
    /// In front of each controller, if the site has `ClusterSpec::linked_quorum`.
    quorum_links: Vec<(&'static str, Proxy)>,
}

/// A broker's `mirror.salvage.dir`.
pub fn salvage_directory(cluster: &Cluster, broker: i32) -> PathBuf {
    cluster.properties(broker).with_file_name("salvage")
}

impl Sites {
    /// Returns the clusters of paris and of berlin too. All their brokers serve.
    pub async fn start(paris: ClusterSpec, berlin: ClusterSpec) -> Result<(Sites, Cluster, Cluster)> {
        let mut sites = Sites::without_clusters()?;
        let mut paris = sites.format(PARIS, BERLIN, paris).await?;
        let mut berlin = sites.format(BERLIN, PARIS, berlin).await?;
        Sites::launch(&mut [&mut paris, &mut berlin]).await?;
        Ok((sites, paris, berlin))
    }

    /// Starts all nodes of formatted clusters, and waits until all brokers serve.
    pub async fn launch(clusters: &mut [&mut Cluster]) -> Result<()> {
        for cluster in clusters.iter_mut() {
            for id in [cluster.controllers(), cluster.brokers()].concat() {
                cluster.start_node(id)?;
            }
        }
        for cluster in clusters {
            for id in cluster.brokers() {
                let mut client = Client::new(&cluster.broker_address(id));
                let started = client.await_brokers(cluster.brokers().len(), LIMIT).await;
                started.with_context(|| format!("the log of broker {id}: {}", cluster.log(id)))?;
            }
        }
        Ok(())
    }

    /// Leads the link to a broker of a site that the test starts itself.
    pub async fn add_link(&mut self, site: &'static str, broker: i32, front: &str, back: &str) -> Result<()> {
        self.links.push((site, broker, Proxy::start(front, back).await?));
        Ok(())
    }

    /// For a test that starts its own clusters, and writes their cluster files.
    pub fn without_clusters() -> Result<Sites> {
        let directory = TempDir::with_prefix("kagami-sites-")?;
        Ok(Sites { directory, links: Vec::new(), quorum_links: Vec::new() })
    }

    /// The cluster of a site, with its link and its cluster files. No node runs yet.
    pub async fn format(
        &mut self,
        site: &'static str,
        other: &str,
        mut spec: ClusterSpec,
    ) -> Result<Cluster> {
        // With a short session, a busy machine fences healthy brokers, and then commands refuse their work.
        // But a test that kills a leader may wait a whole session for the next leader.
        let session_ms = if spec.brokers == 1 { "9000" } else { "4000" };
        spec.properties.entry("broker.session.timeout.ms".to_owned()).or_insert(session_ms.to_owned());
        let own_salvage = spec.properties.get("mirror.salvage.dir").cloned();
        let linked_quorum = spec.linked_quorum;
        let cluster = Cluster::format(spec)?;
        for link in cluster.links() {
            if linked_quorum && link.kind == LinkKind::Quorum {
                self.quorum_links.push((site, Proxy::start(&link.front, &link.back).await?));
            }
        }
        for id in cluster.brokers() {
            let near = cluster.broker_address(id);
            let [back, front] =
                [FAR_PORT, FAR_FRONT_PORT].map(|port| ports::address(cluster.host(), (port + id) as u16));
            self.add_link(site, id, &front, &back).await?;
            let salvage = salvage_directory(&cluster, id);
            fs::create_dir_all(&salvage)?;
            cluster.set_properties(
                id,
                &[
                    ("listeners", &format!("PLAINTEXT://{near},FAR://{back}")),
                    ("advertised.listeners", &format!("PLAINTEXT://{near},FAR://{front}")),
                    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT"),
                    ("inter.broker.listener.name", "PLAINTEXT"),
                    ("mirror.salvage.dir", own_salvage.as_deref().unwrap_or(&salvage.to_string_lossy())),
                ],
            )?;
        }
        self.write_cluster_file(site, site, &cluster.bootstrap())?;
        self.write_cluster_file(other, site, &self.far_address(site))?;
        Ok(cluster)
    }

    /// Commands run in this directory, so a test can put their files here.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The fault points of all commands.
    pub fn faults(&self) -> Faults {
        Faults::new(self.directory())
    }

    /// `KAGAMI_CLUSTERS` at a site.
    pub fn cluster_files(&self, at: &str) -> PathBuf {
        self.directory().join(format!("at-{at}"))
    }

    pub fn write_cluster_file(&self, at: &str, name: &str, bootstrap: &str) -> Result<()> {
        let files = self.cluster_files(at);
        fs::create_dir_all(&files)?;
        Ok(fs::write(files.join(format!("{name}.properties")), format!("bootstrap.servers={bootstrap}\n"))?)
    }

    /// The brokers of a site, as the other site reaches them.
    pub fn far_address(&self, site: &str) -> String {
        let links = self.links.iter().filter(|(to, ..)| *to == site);
        links.map(|(.., proxy)| proxy.address()).collect::<Vec<_>>().join(",")
    }

    /// Changes the whole link, in both directions.
    pub fn set_link(&self, link: Link) {
        self.links.iter().for_each(|(.., proxy)| proxy.set(link));
    }

    /// Changes only the way from the other site to one broker.
    pub fn set_link_to(&self, site: &str, broker: i32, link: Link) {
        let links = self.links.iter().filter(|(to, id, _)| (*to, *id) == (site, broker));
        links.for_each(|(.., proxy)| proxy.set(link));
    }

    /// Changes the way to all controllers of a site. Brokers and controllers share that way.
    pub fn set_quorum_link(&self, site: &str, link: Link) {
        self.quorum_links.iter().filter(|(of, _)| *of == site).for_each(|(_, proxy)| proxy.set(link));
    }

    /// Runs `kagami LINE` without a terminal. A shell reads the line, so quotes work.
    pub async fn run(&self, line: &str) -> Result<Outcome> {
        self.spawn(line)?.finish().await
    }

    /// The output of a command that must succeed.
    pub async fn kagami(&self, line: &str) -> Result<String> {
        let Outcome { code, output, errors } = self.run(line).await?;
        ensure!(code == 0, "kagami {line}: exit code {code}:\n{output}{errors}");
        Ok(output)
    }

    /// Adds `-o json`. Returns the exit code and the output, which must be one JSON value and nothing else.
    pub async fn json(&self, line: &str) -> Result<(i32, Value)> {
        let outcome = self.run(&format!("{line} -o json")).await?;
        let value =
            serde_json::from_str(&outcome.output).with_context(|| format!("kagami {line}: {outcome:?}"))?;
        Ok((outcome.code, value))
    }

    /// Runs a command that must end with this exit code, and then the last command that it prints, until that succeeds.
    /// Returns the arguments of the printed command.
    pub async fn follow_advice(&self, line: &str, code: i32) -> Result<String> {
        let advises = |told: &Outcome| told.code == code && told.errors.contains(" kagami ");
        let errors = self.run_until(line, advises).await?.errors;
        let advice = errors.rsplit(" kagami ").next().unwrap_or_default().trim_end();
        self.run_until(advice, |told| told.code == 0).await?;
        Ok(advice.to_owned())
    }

    /// Repeats a command until its outcome is as wanted.
    pub async fn run_until(&self, line: &str, is_wanted: impl Fn(&Outcome) -> bool) -> Result<Outcome> {
        let deadline = Instant::now() + LIMIT / 2;
        loop {
            let outcome = self.run(line).await?;
            if is_wanted(&outcome) {
                return Ok(outcome);
            }
            ensure!(Instant::now() < deadline, "kagami {line} never gave what was wanted; last: {outcome:?}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// The id of a complete restore point of berlin that was begun after this call.
    pub async fn await_next_point(&self) -> Result<i64> {
        let line = "remote points --cluster berlin -o json";
        let complete = |told: &Outcome| {
            let told: Value = serde_json::from_str(&told.output).unwrap_or_default();
            let points = told["points"].as_array().into_iter().flatten();
            let points = points.filter(|point| point["moment"]["complete"] == true);
            Vec::from_iter(points.filter_map(|point| point["point"].as_i64()))
        };
        let before = complete(&self.run_until(line, |told| told.code == 0).await?).pop();
        // The first new point may have been under way already.
        let second = |told: &Outcome| complete(told).into_iter().filter(|id| Some(*id) > before).nth(1);
        second(&self.run_until(line, |told| second(told).is_some()).await?).context("no point")
    }

    /// Starts `kagami LINE` without a terminal.
    pub fn spawn(&self, line: &str) -> Result<Running> {
        let mut shell = Command::new("sh");
        shell.stdin(Stdio::null());
        self.spawn_with(shell, line)
    }

    /// Starts `kagami LINE` on a terminal. All that the terminal shows counts as output.
    pub fn spawn_on_terminal(&self, line: &str) -> Result<Running> {
        let mut script = Command::new("script");
        script
            .args(["--quiet", "--return", "--flush", "/dev/null"])
            .env("SHELL", "/bin/sh")
            .stdin(Stdio::piped());
        self.spawn_with(script, line)
    }

    fn spawn_with(&self, mut command: Command, line: &str) -> Result<Running> {
        let named = line.split_whitespace().skip_while(|word| *word != "--cluster").nth(1);
        let site = if named == Some(PARIS) { PARIS } else { BERLIN };
        let said = TempDir::new_in(self.directory())?;
        let program = binary("kagami")?;
        let mut child = command
            .args(["-c", &format!("exec '{}' {line}", program.display())])
            .env("KAGAMI_CLUSTERS", self.cluster_files(site))
            .env("KAGAMI_FAULTS", self.faults().directory())
            .env_remove("KAGAMI_CLUSTER")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .current_dir(self.directory())
            .stdout(File::create(said.path().join("output"))?)
            .stderr(File::create(said.path().join("errors"))?)
            .process_group(0)
            .spawn()
            .with_context(|| format!("start kagami {line}"))?;
        Ok(Running {
            line: line.to_owned(),
            keyboard: child.stdin.take(),
            group: Group(child.id()),
            child,
            said,
        })
    }
}

/// A command that was started. The command is killed when this handle goes.
pub struct Running {
    line: String,
    keyboard: Option<ChildStdin>,
    group: Group,
    child: Child,
    said: TempDir,
}

impl Running {
    /// Standard output so far.
    pub fn output(&self) -> String {
        self.read("output")
    }

    /// Standard error so far.
    pub fn errors(&self) -> String {
        self.read("errors")
    }

    fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.said.path().join(name)).unwrap_or_default()).into_owned()
    }

    pub fn has_ended(&mut self) -> bool {
        let ended = !matches!(self.child.try_wait(), Ok(None));
        if ended {
            self.group.0 = None;
        }
        ended
    }

    /// Waits until the command has printed the text to one of its outputs. Returns all that it has printed.
    pub async fn await_text(&mut self, text: &str) -> Result<String> {
        let deadline = Instant::now() + LIMIT;
        loop {
            let is_over = self.has_ended() || Instant::now() > deadline;
            let said = self.output() + &self.errors();
            if said.contains(text) {
                return Ok(said);
            }
            ensure!(!is_over, "kagami {} did not print {text:?}:\n{said}", self.line);
            sleep(Duration::from_millis(3)).await;
        }
    }

    /// Types on the terminal: `\n` is Enter, `\x03` is Ctrl-C, `\x04` is Ctrl-D.
    pub async fn type_keys(&mut self, keys: &str) -> Result<()> {
        let keyboard = self.keyboard.as_mut().context("the command has no terminal")?;
        Ok(keyboard.write_all(keys.as_bytes()).await?)
    }

    /// Sends `INT`, `KILL`, `STOP` or another signal to a command without a terminal.
    pub fn signal(&self, name: &str) -> Result<()> {
        signal(self.child.id().context("the command has ended")?, name)
    }

    /// Waits for the end. If a signal killed the command, the exit code is -1.
    pub async fn finish(mut self) -> Result<Outcome> {
        let Ok(status) = timeout(LIMIT, self.child.wait()).await else {
            bail!("kagami {} did not end within {LIMIT:?}:\n{}{}", self.line, self.output(), self.errors());
        };
        self.group.0 = None;
        Ok(Outcome { code: status?.code().unwrap_or(-1), output: self.output(), errors: self.errors() })
    }
}
