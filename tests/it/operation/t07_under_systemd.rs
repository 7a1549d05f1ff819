//! What the units of the package rely on: `--check`, exit code 2, and READY=1.

use std::fs;
use std::os::unix::net::UnixDatagram;

use anyhow::{Result, ensure};
use kagami_tests::cluster::{Cluster, ClusterSpec, binary};
use kagami_tests::{http, process};
use tempfile::TempDir;
use tokio::process::Command;

use crate::support::{LIMIT, Side, slots};

#[tokio::test]
async fn a_check_hides_secrets_and_only_a_fault_that_stays_gives_exit_code_2() -> Result<()> {
    let side = Side::start(ClusterSpec::new(1, 1)).await?;
    let empty = TempDir::new()?;
    let unformatted =
        format!("log.dirs={}\nquorum.listener={}:0", empty.path().display(), side.cluster.host());
    let secrets = "ssl.key.password=canary\nlistener.name.a.plain.sasl.jaas.config=canary\nmy.token=canary";
    for (program, node) in [("kagami-broker", 1), ("kagami-controller", 101)] {
        let file = empty.path().join("node.properties");
        for (lines, of_check, of_start) in [
            // The node runs, so its lock and its ports are taken. That can pass.
            (secrets, 0, 1),
            ("node.id=many", 2, 2),
            ("a=\\u12", 2, 2),
            (&unformatted, 2, 2),
        ] {
            fs::write(&file, fs::read_to_string(side.cluster.properties(node))? + lines)?;
            for (flag, code) in [(Some("--check"), of_check), (None, of_start)] {
                let mut command = Command::new(binary(program)?);
                command.arg("--config").arg(&file).args(flag);
                let outcome = process::run(program, command, LIMIT).await?;
                ensure!(outcome.code == code, "{program} {flag:?} with {lines}: {outcome:?}");
                ensure!(!format!("{outcome:?}").contains("canary"), "{outcome:?}");
                for shown in [&format!("node.id={node}\n"), "ssl.key.password=[hidden]", "max.acls=200000"] {
                    ensure!(code != 0 || outcome.output.contains(shown), "no {shown}: {outcome:?}");
                }
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_daemon_tells_systemd_when_it_is_ready() -> Result<()> {
    let directory = TempDir::new()?;
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(LIMIT))?;
    let next = || -> Result<String> {
        let mut message = [0; 512];
        let length = socket.recv(&mut message)?;
        Ok(String::from_utf8_lossy(&message[..length]).into_owned())
    };
    let spec = ClusterSpec::new(1, 1).with_environment("NOTIFY_SOCKET", &path.to_string_lossy());
    let _room = slots::take(&[&spec]).await?;
    let mut cluster = Cluster::format(spec.with("broker.session.timeout.ms", "30000"))?;
    cluster.start_node(1)?;
    assert_eq!(next()?, "STATUS=not registered with a controller yet\n");
    cluster.start_node(101)?;
    for _ in 0..2 {
        while !next()?.contains("READY=1") {}
    }
    ensure!(http::get(&cluster.metrics_address(1), "/readyz").await?.is_ok(), "READY=1 came too early");
    cluster.stop(1)?;
    assert_eq!(next()?, "STOPPING=1\n");
    Ok(())
}
