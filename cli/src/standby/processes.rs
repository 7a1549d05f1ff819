//! The daemons of a trial, as children of the command. None outlives the command, however that ends.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use cli_support::failure::Failure;
use common::process::daemon::SHUTDOWN_DEADLINE;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::nodes::{Node, Role};

const START_DEADLINE: Duration = Duration::from_secs(300);
const PROBE_DEADLINE: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_millis(100);
const LOG_TAIL_BYTES: u64 = 4096;

#[derive(Default)]
pub struct Processes(Vec<Process>);

struct Process {
    node: Node,
    log: PathBuf,
    daemon: Child,
    /// A shell that stops the daemon when its input closes, which happens if the command is killed.
    _guard: Child,
}

impl Processes {
    pub fn start(&mut self, node: &Node, folder: &Path) -> Result<(), Failure> {
        let process = Process::start(node, folder).map_err(|error| {
            Failure::refused(format!(
                "cannot start kagami-{}: {error}. That program must be in the folder of `kagami`, or in PATH",
                node.role.name()
            ))
        })?;
        self.0.push(process);
        Ok(())
    }

    pub fn pids(&self) -> Vec<u32> {
        self.0.iter().filter_map(|process| process.daemon.id()).collect()
    }

    pub async fn await_ready(&mut self) -> Result<(), Failure> {
        let (deadline, mut ready) = (Instant::now() + START_DEADLINE, 0);
        while let Some(process) = self.0.get(ready) {
            if matches!(timeout(PROBE_DEADLINE, process.is_ready()).await, Ok(Ok(true))) {
                ready += 1;
            } else if Instant::now() > deadline {
                return Err(Failure::timed_out(process.report("has not become ready")));
            } else {
                sleep(INTERVAL).await;
            }
            if let Some(report) = self.take_ended() {
                return Err(Failure::refused(report));
            }
        }
        Ok(())
    }

    /// The other nodes go on when one ends, so the operator can try the loss of a node.
    pub async fn watch(&mut self) -> Result<(), Failure> {
        while !self.0.is_empty() {
            match self.take_ended() {
                Some(report) => eprintln!("warning: {report}\nThe next start of the trial brings it back."),
                None => sleep(INTERVAL).await,
            }
        }
        Err(Failure::refused("all nodes of the trial have ended"))
    }

    fn take_ended(&mut self) -> Option<String> {
        let ended = |(index, process): (usize, &mut Process)| Some((index, process.daemon.try_wait().ok()??));
        let (index, status) = self.0.iter_mut().enumerate().find_map(ended)?;
        Some(self.0.remove(index).report(&format!("has ended ({status})")))
    }

    /// The brokers go first, because they need the controllers for a clean stop.
    pub async fn stop(self) -> Result<(), Failure> {
        let (brokers, controllers): (Vec<_>, Vec<_>) =
            self.0.into_iter().partition(|process| process.node.role == Role::Broker);
        let mut result = Ok(());
        for group in [brokers, controllers] {
            group.iter().for_each(Process::terminate);
            for mut process in group {
                let status = timeout(2 * SHUTDOWN_DEADLINE, process.daemon.wait()).await;
                if !matches!(status, Ok(Ok(status)) if is_clean(status)) {
                    result = result.and(Err(Failure::refused(process.report("has not stopped cleanly"))));
                }
            }
        }
        result
    }
}

/// A daemon that has only just started does not handle the signal yet, and has opened no log either.
fn is_clean(status: ExitStatus) -> bool {
    status.success() || std::os::unix::process::ExitStatusExt::signal(&status) == Some(Signal::TERM.as_raw())
}

impl Process {
    fn start(node: &Node, folder: &Path) -> io::Result<Process> {
        let (role, log) = (node.role.name(), folder.join("log"));
        let program = format!("kagami-{role}");
        let beside = Some(std::env::current_exe()?.with_file_name(&program)).filter(|path| path.exists());
        let output = File::options().create(true).append(true).open(&log)?;
        // In a process group of its own, a child does not get the terminal's Ctrl-C, and so stops in its turn.
        let spawn = |command: &mut Command| {
            command
                .stdout(output.try_clone()?)
                .stderr(output.try_clone()?)
                .process_group(0)
                .kill_on_drop(true)
                .spawn()
        };
        let mut command = Command::new(beside.unwrap_or_else(|| program.into()));
        let daemon = spawn(
            command.arg("--config").arg(folder.join(format!("{role}.properties"))).stdin(Stdio::null()),
        )?;
        let pid = daemon.id().ok_or_else(|| io::Error::other("the process has no id"))?;
        let guard = spawn(
            Command::new("/bin/sh").arg("-c").arg(format!("read -r line; kill {pid}")).stdin(Stdio::piped()),
        )?;
        Ok(Process { node: node.clone(), log, daemon, _guard: guard })
    }

    async fn is_ready(&self) -> io::Result<bool> {
        let address = self.node.address(self.node.ports.metrics).to_string();
        let mut stream = TcpStream::connect(&address).await?;
        stream
            .write_all(
                format!("GET /readyz HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes(),
            )
            .await?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).await?;
        Ok(status.ends_with(b" 200"))
    }

    fn terminate(&self) {
        if let Some(pid) = self.daemon.id().and_then(|pid| Pid::from_raw(pid.try_into().ok()?)) {
            // The wait that follows reports a daemon that the signal has not reached.
            let _ = kill_process(pid, Signal::TERM);
        }
    }

    /// The last line of a daemon's log says why it has stopped.
    fn report(&self, what: &str) -> String {
        let last_line = self.last_line().unwrap_or_else(|error| format!("(not readable: {error})"));
        format!("{} {what}. {} ends with:\n  {last_line}", self.node.name(), self.log.display())
    }

    fn last_line(&self) -> io::Result<String> {
        let (mut file, mut tail) = (File::open(&self.log)?, Vec::new());
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_TAIL_BYTES)))?;
        file.take(LOG_TAIL_BYTES).read_to_end(&mut tail)?;
        Ok(String::from_utf8_lossy(&tail).lines().next_back().unwrap_or_default().to_owned())
    }
}
